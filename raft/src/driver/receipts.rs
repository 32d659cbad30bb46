//! Which entries a majority has received, or made durable before the leader; see `group/receipts.rs`.

use std::collections::BTreeMap;

use wal::{GroupId, Index, Term};

use super::{group_at, Driver, MachineRef};

impl Driver {
    /// Sets whether this replica, while it leads, asks its followers for receipts.
    pub(crate) fn set_asks_for_receipts(&mut self, group: GroupId, is_asking: bool) {
        if let Ok((_, group)) = self.running(group) {
            group.set_asks_for_receipts(is_asking);
        }
    }

    /// The last entry that a majority is known to have received while this replica leads in `term`.
    pub(crate) fn received(&self, group: GroupId, term: Term) -> Option<Index> {
        self.group(group)?.received(term)
    }

    pub(crate) fn committed_elsewhere(&self, group: GroupId, term: Term) -> Option<Index> {
        self.group(group)?.committed_elsewhere(term)
    }

    /// Follows each message to a group.
    pub(super) fn note_if_overtaken(&mut self, key: usize) {
        let Some(group) = group_at(&mut self.members, key) else { return };
        let Some(index) = group.overtaken_at() else { return };
        self.overtaken.insert(group.owner().group, index);
        self.receipts.extend(group.note_overdue(Index(0)));
    }

    /// These groups were overtaken a while ago.
    pub(crate) fn note_overdue(&mut self, overtaken: BTreeMap<GroupId, Index>) {
        for (group, index) in overtaken {
            let machine = self.running(group).ok().and_then(|it| it.1.note_overdue(index));
            self.receipts.extend(machine);
        }
    }

    /// The machines whose groups have got a receipt since the last call.
    pub(crate) fn take_receipts(&mut self) -> Vec<MachineRef> {
        std::mem::take(&mut self.receipts)
    }
}
