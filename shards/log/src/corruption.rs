//! Finds batches that have changed in memory, so that their copies on disk are used instead.
//!
//! Each task that makes a lasting copy of a cached batch verifies all of it. A consumer verifies the
//! checksum itself, so only the fields that it does not cover are checked for consumers. A batch
//! that is corrupt on disk too is reported, as for any reader. Belongs to one shard.

use std::fmt::Display;

use crate::context::LogContext;
use crate::partition::{PartitionInner, PartitionLog};
use crate::segment::batch::{BatchFault, BatchHead};
use crate::state::Slices;
use crate::types::{CommittedBatch, Offset, Payload};

impl LogContext {
    /// How often this shard has found a batch changed in memory.
    pub fn corrupt_in_memory(&self) -> u64 {
        self.corrupt_in_memory.get()
    }
}

impl PartitionLog {
    /// Reports that a batch of this partition has changed in memory.
    pub fn note_corrupt_memory(&self, which: &dyn Display) {
        self.inner.note_corrupt_memory(which);
    }

    /// For the simulator: changes the batches in the tail, and the chunks.
    pub fn edit_cached(&self, edit: &dyn Fn(&mut [u8])) {
        let PartitionInner { state, context, identity, .. } = &*self.inner;
        for batch in &mut state.borrow_mut().tail {
            if let Payload::Memory { bytes, .. } = &mut batch.payload {
                let mut copy = bytes.to_vec();
                edit(&mut copy);
                *bytes = copy.into();
            }
        }
        for part in state.borrow().parts() {
            context.files.edit_chunks(identity, part.base_offset, edit);
        }
    }
}

impl PartitionInner {
    pub(crate) fn note_corrupt_memory(&self, which: &dyn Display) {
        self.context.corrupt_in_memory.update(|count| count + 1);
        tracing::error!(
            "a record batch of {} has changed in memory ({which}); this node's memory is suspect, so \
             test it, and restart the node",
            self.identity.path()
        );
    }

    /// Removes a corrupt batch from the tail. False if it has no copy on disk.
    pub(crate) fn evict_corrupt(&self, base_offset: Offset) -> bool {
        self.note_corrupt_memory(&format_args!("offset {base_offset}"));
        self.state.borrow_mut().evict(&(base_offset..=base_offset))
    }
}

impl CommittedBatch {
    /// Checks that these bytes are this batch.
    pub(crate) fn verify(&self, bytes: &[u8]) -> Result<(), BatchFault> {
        self.verify_for(Slices::Batches, bytes)
    }

    /// The same, as far as this kind of read needs it.
    pub(crate) fn verify_for(&self, slices: Slices, bytes: &[u8]) -> Result<(), BatchFault> {
        let head = BatchHead::parse(bytes)?;
        if head.base_offset != self.base_offset {
            let (found, expected) = (head.base_offset.0, self.base_offset.0);
            Err(BatchFault::BaseOffset { found, expected })
        } else if u64::try_from(head.epoch) != Ok(self.term.0) {
            Err(BatchFault::Epoch { found: head.epoch, expected: self.term.0 as i32 })
        } else if head.length != self.length {
            Err(BatchFault::Length)
        } else if slices == Slices::Batches {
            head.verify_crc(bytes)
        } else {
            Ok(())
        }
    }
}
