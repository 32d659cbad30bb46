//! What a cluster keeps in a bucket, and how it is written, read, checked and collected.
//!
//! No object is ever overwritten. *Restore points* are the only record of what the bucket holds: applied one after the other,
//! they give the [`Catalog`]. FORMAT.md specifies the bytes. This crate knows no partition and no other node; the
//! broker decides what is uploaded and when. A [`Store`] and a [`Reader`] belong to one shard, and a catalog is shared.

mod catalog;
mod error;
pub mod format;
pub mod garbage_collection;
pub mod heartbeat;
pub mod history;
mod manifests;
mod reading;
pub mod replay;
mod salvage;
mod search;
mod store;
pub mod time;
pub mod verify;
mod writing;

pub use catalog::{Catalog, PartitionKey, Topic};
pub use error::Error;
pub use reading::{Read, Reader, ReaderStats};
pub use store::{Operation, Store, StoreStats};
pub use writing::{Chunk, Object, PackBuilder, SegmentBuilder};
