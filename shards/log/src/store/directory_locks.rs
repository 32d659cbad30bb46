//! Keeps the creation and the removal of a partition's directories apart.
//!
//! The replicas of a partition share its directory, so they share a lock. Different partitions do
//! not, because a holder may wait for a hanging disk. Belongs to one shard.

use std::cell::RefCell;
use std::collections::BTreeSet;

use rt::Notify;

use crate::types::PartitionIdentity;

/// A topic and the number of a partition.
type Key = ([u8; 16], i32);

#[derive(Default)]
pub(crate) struct DirectoryLocks {
    held: RefCell<BTreeSet<Key>>,
    released: Notify,
}

pub(crate) struct Held<'a> {
    locks: &'a DirectoryLocks,
    keys: BTreeSet<Key>,
}

impl DirectoryLocks {
    /// Takes all the locks at once, and holds none while it waits.
    pub(crate) async fn acquire(&self, identities: &[PartitionIdentity]) -> Held<'_> {
        let keys = BTreeSet::from_iter(identities.iter().map(|it| (it.topic, it.partition)));
        while !self.held.borrow().is_disjoint(&keys) {
            self.released.notified().await;
        }
        self.held.borrow_mut().extend(&keys);
        Held { locks: self, keys }
    }
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        for key in &self.keys {
            assert!(self.locks.held.borrow_mut().remove(key), "a lock has one holder");
        }
        self.locks.released.notify_all();
    }
}
