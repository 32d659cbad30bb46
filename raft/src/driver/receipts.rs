//! Which entries a majority has received; see `group/receipts.rs`.

use wal::{GroupId, Index, Term};

use super::{Driver, MachineRef};

impl Driver {
    /// Sets whether this replica, while it leads, asks its followers for receipts.
    pub fn set_asks_for_receipts(&mut self, group: GroupId, is_asking: bool) {
        if let Ok((_, group)) = self.running(group) {
            group.set_asks_for_receipts(is_asking);
        }
    }

    /// The last entry that a majority is known to have received while this replica leads in `term`.
    pub fn received(&self, group: GroupId, term: Term) -> Option<Index> {
        self.group(group)?.received(term)
    }

    /// The machines whose groups have got a receipt since the last call.
    pub fn take_receipts(&mut self) -> Vec<MachineRef> {
        std::mem::take(&mut self.receipts)
    }
}
