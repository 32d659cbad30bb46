//! The bottom layer of the log: disks, directories, open files and the cache.
//!
//! It is the only way to a segment's bytes. It knows files by their names and bytes by their
//! positions, and nothing of partition state, flushing or compaction. Only `rebuild` reads the
//! headers of batches. Of this crate the store imports
//! only `types`. `tests/layering.rs` checks both rules. Belongs to one shard.

pub(crate) mod cache;
pub(crate) mod debt;
mod directory_locks;
pub(crate) mod disks;
pub(crate) mod files;
pub(crate) mod holes;
pub(crate) mod placement;
pub(crate) mod reader;
pub(crate) mod rebuild;
pub(crate) mod reclaim;
pub(crate) mod slabs;
pub(crate) mod spans;
mod stock;
mod switch;
