//! The runtime of Chronik: executors, tasks, timers, files, sockets and shard-to-shard channels.
//!
//! This is the only crate that uses glommio, reads a clock, draws a random number, opens a file or
//! a socket, or starts a thread. Everything above it does so through a [`Shard`]. One set of
//! concrete types has two backends: Linux ([`uring`], on io_uring or on epoll) and a seeded simulator
//! ([`sim`]). Every build contains both. The backend is chosen when a shard is created, and costs the production
//! path one predictable branch per operation. Tasks, timers, channels and futures are the
//! same code in both.
//!
//! Futures and handles are `!Send`: they stay on one shard. The types that may cross shards are
//! [`ShardChannels`], [`thread_channel`], [`RateLimiter`], [`AcceptedStream`] and `bytes::Bytes`.

mod access;
mod allocator;
mod atomics;
mod buf;
mod checksum;
mod datagrams;
pub mod disk;
mod epoll;
mod error;
mod fs;
mod huge_pages;
mod id_map;
mod linux;
pub mod local;
mod mail;
mod mutation;
mod net;
mod objects;
mod pending_io;
mod pool;
mod prefetch;
pub mod preflight;
mod process;
mod rate_limit;
mod ring;
mod select;
mod services;
mod shard;
mod shard_channels;
mod short_bytes;
pub mod signals;
pub mod sim;
mod task;
pub mod thread_channel;
mod time;
pub mod uring;
mod yielding;

pub use access::{explain_denial, is_writable};
pub use allocator::Allocator;
pub use buf::{Buf, BLOCK_BYTES};
pub use checksum::{crc32c_append, crc32c_join};
pub use datagrams::DatagramSocket;
pub use error::{os_code, BlockingError, Elapsed};
pub use fs::{Dir, DirEntry, File, FileOptions, Mapped, Space};
pub use huge_pages::restrict_huge_pages;
pub use id_map::IdMap;
pub use local::channel::{bounded, channel};
pub use local::oneshot::oneshot;
pub use local::{Gate, GateGuard, Notify, Permit, Semaphore};
pub use mutation::Mutation;
pub use net::{AcceptedStream, ListenOptions, Listener, Stream};
pub use objects::{AwsSigner, ObjectError, ObjectProgress, ObjectRequest, Objects};
pub use pending_io::PendingIo;
pub use prefetch::prefetch;
pub use preflight::{keep_freed_memory, raise_open_files};
pub use process::ProcessUsage;
pub use rate_limit::{throttle, Rate, RateLimiter};
pub use select::{either, first, join_all, Either};
pub use services::{Service, Services};
pub use shard::{Shard, ShardId, ShardStats};
pub use shard_channels::{Port, Sender, ShardChannels};
pub use short_bytes::short_lived_copy;
pub use task::Task;
pub use time::{Instant, Sleep};
pub use uring::IoBackend;
pub use yielding::Yielder;
