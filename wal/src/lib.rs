//! The write-ahead log of a shard: one durable write for all its Raft groups at once.
//!
//! Call [`Wal::open`] first: it recovers the log and returns its contents, which are durable then.
//! Then append records with [`Wal::append`]. All records that are appended while a frame is being
//! written form the next frame; [`Wal::next_durable`] returns frames when they are durable. Bodies
//! are opaque. A record is live until a later record replaces it: a checkpoint replaces entries, a
//! tombstone replaces a whole replica. Before the oldest file is recycled, its live records are
//! written again.
//!
//! FORMAT.md specifies the bytes on disk. This crate knows nothing of Kafka, and of Raft only
//! group, replica, index and term. Everything but [`layout`], [`probe`] and [`inspect`] belongs to
//! one shard.

pub mod ages;
mod background;
mod buffers;
mod builder;
mod confirming;
mod core;
pub mod directories;
mod error;
mod fields;
mod files;
pub mod format;
mod frame_scan;
mod group_commit;
mod histograms;
mod import;
mod index;
mod index_map;
pub mod inspect;
mod inventory;
mod keep;
mod kept_entries;
pub mod layout;
pub mod offline;
mod options;
pub mod probe;
mod progress;
mod reached;
mod read_cache;
pub mod read_errors;
mod record;
mod recover;
mod recycle;
pub mod repair;
mod replay;
mod salvage;
mod types;
mod wal;
mod writer;

pub use crate::core::{DurableFrame, Placed, WalStats};
pub use builder::PREFIX_BYTES;
pub use error::{DiskError, WalError};
pub use fields::{FieldError, Fields};
pub use format::Pointer;
pub use frame_scan::{LostFrames, Scan, ScannedFrame, Step, Stretch, Verdict};
pub use histograms::WalHistograms;
pub use import::Import;
pub use keep::KeptFile;
pub use kept_entries::{KeptEntries, KeptEntry};
pub use options::{Flush, WalOptions, BODY_ALWAYS_TAKEN_BYTES};
pub use progress::ReplayProgress;
pub use record::{Corruption, PayloadDurable, RecordRef, Tail};
pub use recover::{Recovered, RecoveredEntry, RecoveredReplica, RecoveryReport};
pub use types::{
    shard_of, Backpressure, FileSequence, FrameNumber, GroupId, HardState, Identity, Index,
    Location, NodeId, Owner, ReplicaId, Term,
};
pub use wal::{Pressure, Wal};
