//! What the tasks that visit all replicas of a shard must know about each disk.
//!
//! A disk is a place in the list of [`LogContext::new`]. Nothing here does I/O, so a hanging disk
//! delays no caller. Belongs to one shard.

use std::sync::Arc;

use crate::context::LogContext;
use crate::store::debt::Ledger;
use crate::types::PartitionIdentity;

impl LogContext {
    /// The ledger of each disk.
    pub fn ledgers(&self) -> &[Arc<Ledger>] {
        &self.files.ledgers
    }

    /// The disk of a replica. One whose directory is not known yet counts for the first.
    pub fn known_disk(&self, identity: &PartitionIdentity) -> usize {
        self.files.disk(identity).unwrap_or(0)
    }

    /// Whether an operation of this shard has been waiting for seconds, while this disk made no progress.
    pub fn disk_hangs(&self, disk: usize) -> bool {
        self.files.disks.hangs(disk)
    }
}
