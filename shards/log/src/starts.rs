//! Where a partition begins, and where this log does. They differ if only the bucket has the first records.
//!
//! Both move only by committed control entries, never back, and never after the log end. A start applies entries again
//! that its checkpoint reflects, so each move must be harmless then. Files below this log's start are removed after the
//! next checkpoint. Belongs to one shard.

use crate::partition::PartitionLog;
use crate::types::Offset;

impl PartitionLog {
    /// The records below an offset are deleted, here and in the bucket.
    pub fn set_log_start(&self, offset: Offset) {
        let moved = {
            let mut state = self.inner.state.borrow_mut();
            let moved = state.drop_below(offset);
            let (local, before) = (state.log_start, state.remote_start);
            state.remote_start =
                state.remote_start.map(|it| it.max(offset)).filter(|it| *it < local);
            moved || state.remote_start != before
        };
        if moved {
            self.inner.note_dirty();
        }
    }

    /// The records below an offset are read from the bucket from now on.
    pub fn set_local_log_start(&self, offset: Offset) {
        let before = self.remote_start().unwrap_or(self.log_start());
        if self.inner.state.borrow_mut().drop_below(offset) {
            self.inner.state.borrow_mut().remote_start = Some(before);
            self.inner.note_dirty();
        }
    }

    /// Where the partition begins, if that is below [`PartitionLog::log_start`].
    pub fn remote_start(&self) -> Option<Offset> {
        self.inner.state.borrow().remote_start
    }
}
