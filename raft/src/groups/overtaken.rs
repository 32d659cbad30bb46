//! Tells a leader's machine of commits that its own stalled disk keeps it from applying.

use std::rc::Rc;
use std::time::Duration;

use wal::{GroupId, Index, Term};

use super::{run, Groups, Inner};

/// A disk that is behind the majority for less than this is not stalled.
const OVERDUE_AFTER: Duration = Duration::from_millis(10);

impl Groups {
    /// While this replica leads in `term` and its disk stalls: the last entry that is durable on a
    /// majority. [`crate::Machine::got_receipt`] announces changes.
    pub fn committed_elsewhere(&self, group: GroupId, term: Term) -> Option<Index> {
        self.inner.driver.borrow().committed_elsewhere(group, term)
    }
}

/// Looks again later at the groups that have been overtaken.
pub(super) fn watch(inner: &Rc<Inner>) {
    if inner.driver.borrow().overtaken.is_empty() || inner.watches_overtaken.replace(true) {
        return;
    }
    let overtaken = std::mem::take(&mut inner.driver.borrow_mut().overtaken);
    let (shard, inner) = (&inner.shard, Rc::downgrade(inner));
    let due = shard.sleep(OVERDUE_AFTER);
    let later = async move {
        due.await;
        let Some(inner) = inner.upgrade() else { return };
        inner.watches_overtaken.set(false);
        inner.driver.borrow_mut().note_overdue(overtaken);
        run(&inner);
    };
    shard.spawn(later).detach();
}
