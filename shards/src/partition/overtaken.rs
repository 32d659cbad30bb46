//! Acknowledges batches that are durable on a majority while the leader's own disk stalls.
//!
//! The leader can serve them only after its own fsync. Until then, Fetch responses include them in
//! the high watermark, so that no consumer concludes that it has read everything.

use wal::Index;

use super::{Partition, Wait};

#[derive(Default)]
pub(super) struct Overtaken {
    /// The last entry that was known to be committed during a stall of this leadership.
    pub committed: Index,
    pub last_transactional: Index,
    /// The end of the committed batches that have been acknowledged.
    end_offset: i64,
    /// The end of those that follow no open transaction.
    stable_offset: i64,
}

impl Partition {
    /// Waits until the entry is durable on a majority, which may lack this replica.
    pub(crate) fn wait_for_majority(&mut self, index: Index) -> Wait {
        self.waiters.wait_for_majority(index, self.committed_index.max(self.overtaken.committed))
    }

    pub(super) fn note_commits_elsewhere(&mut self) {
        let (group, term) = (self.identity.owner.group, self.check_open().ok());
        if let Some(index) = term.and_then(|it| self.groups.committed_elsewhere(group, it)) {
            self.overtaken.committed = index;
            self.waiters.on_majority(index);
        }
    }

    pub(crate) fn note_acknowledged(&mut self, appended: &super::Appended, records: u32) {
        if appended.index <= self.overtaken.committed && self.has_led_since(appended) {
            let end = appended.base_offset + i64::from(records);
            self.overtaken.end_offset = self.overtaken.end_offset.max(end);
            if self.last_stable_offset() == self.high_watermark()
                && self.overtaken.last_transactional <= self.committed_index
            {
                self.overtaken.stable_offset = self.overtaken.end_offset;
            }
            self.waiters.watchers.notify();
        }
    }

    /// The high watermark and the last stable offset, including all acknowledged batches.
    pub(crate) fn reported_ends(&self) -> (i64, i64) {
        let Overtaken { end_offset, stable_offset, .. } = self.overtaken;
        (self.high_watermark().max(end_offset), self.last_stable_offset().max(stable_offset))
    }
}
