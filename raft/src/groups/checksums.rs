//! Reads entries again that followers have refused, and tells what was found of corrupt payloads.
//!
//! `driver/group/checksums.rs` has the rules. On the groups' shard.

use std::time::Duration;

use wal::{GroupId, Index, Owner};

use super::Groups;

/// If no frame has become durable for this long, those that wait are verified after their writes.
/// That costs nothing under load, and covers the time for which a hanging disk keeps them in memory.
pub(super) const VERIFY_AFTER: Duration = Duration::from_millis(500);

impl Groups {
    /// How often followers on this shard have refused a corrupt entry.
    pub fn refused_entries(&self) -> u64 {
        self.inner.driver.borrow().checksums.refusals
    }

    /// Whether a follower cannot catch up, because the next entry has only arrived corrupt.
    pub fn lacks_refused(&self, group: GroupId) -> bool {
        self.inner.driver.borrow().lacks_refused(group)
    }

    /// The replicas that have been found since the last call to have a corrupt entry on their disk.
    pub fn take_corrupt(&self) -> Vec<(Owner, Index)> {
        std::mem::take(&mut self.inner.driver.borrow_mut().checksums.corrupt).into_iter().collect()
    }

    /// For the simulator: changes the durable payloads that a group has in memory.
    pub fn edit_payloads(&self, group: GroupId, edit: &dyn Fn(&mut [u8])) {
        self.inner.driver.borrow_mut().edit_payloads(group, edit);
    }

    /// Starts the read that the last message has asked for, if it was a refusal.
    pub(super) fn reread_refused(&self) {
        let Some((owner, index, term)) = self.inner.driver.borrow_mut().checksums.reread.take()
        else {
            return;
        };
        let groups = self.clone();
        let reread = async move {
            // If a checkpoint has passed the entry, its copy in memory is gone too.
            if let Some(read) = groups.read_payload(owner, index).await.transpose() {
                groups.inner.driver.borrow_mut().reread(owner, index, term, read.ok());
            }
        };
        self.inner.shard.spawn(reread).detach();
    }
}
