//! Keeps the copies of segments from filling the disk.
//!
//! Others write to the same disk, so the free space is checked again after every few megabytes. It
//! reserves nothing. Belongs to one shard.

use crate::partition::PartitionInner;

/// The free space is checked whenever this much was written.
const STEP_BYTES: u64 = 8 << 20;

pub(crate) struct Space<'a> {
    log: &'a PartitionInner,
    free_bytes_min: u64,
    /// How many bytes may be written before the free space is checked again.
    unchecked_bytes: u64,
}

impl Space<'_> {
    pub(crate) fn new(log: &PartitionInner, free_bytes_min: u64) -> Space<'_> {
        Space { log, free_bytes_min, unchecked_bytes: 0 }
    }

    /// How many bytes may be written now.
    pub(crate) async fn usable_bytes(&self) -> u64 {
        let PartitionInner { context, identity, .. } = self.log;
        context.files.available_bytes_for(identity).await.saturating_sub(self.free_bytes_min)
    }

    /// Counts bytes that are to be written. False if the disk has no space for them.
    pub(crate) async fn take(&mut self, bytes: u64) -> bool {
        if self.unchecked_bytes < bytes {
            self.unchecked_bytes = self.usable_bytes().await.min(bytes + STEP_BYTES);
        }
        let fits = bytes <= self.unchecked_bytes;
        self.unchecked_bytes = self.unchecked_bytes.saturating_sub(bytes);
        fits
    }
}
