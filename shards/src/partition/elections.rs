//! Partitions whose leadership on this shard has changed since somebody looked. Shared by all
//! partitions of a shard that have replicas on several nodes.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use rt::Notify;
use wal::GroupId;

#[derive(Clone)]
pub struct Elections {
    changed: Rc<RefCell<BTreeSet<GroupId>>>,
    wakeup: Notify,
}

impl Elections {
    pub(crate) fn new() -> Elections {
        Elections { changed: Rc::default(), wakeup: Notify::new() }
    }

    pub(super) fn note(&self, group: GroupId) {
        self.changed.borrow_mut().insert(group);
        self.wakeup.notify_one();
    }

    /// Waits for changes and takes them. What they are, the partitions say.
    pub(crate) async fn next(&self) -> BTreeSet<GroupId> {
        self.wakeup.notified().await;
        std::mem::take(&mut self.changed.borrow_mut())
    }
}

impl Default for Elections {
    fn default() -> Elections {
        Elections::new()
    }
}
