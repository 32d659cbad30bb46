//! Short lists that each entry needs for a moment, kept for the next entry.
//!
//! That saves an allocation, and the list that was used last is still in the CPU's caches.

use std::cell::RefCell;

use bytes::Bytes;
use raft_proto::eraftpb::{Entry, Message};

use crate::driver::Pending;
use crate::Committed;

/// So a thread keeps at most 320 KiB of each kind.
const LISTS_MAX: usize = 256;
const LIST_MAX_BYTES: usize = 1280;

thread_local! {
    pub(crate) static MESSAGES: Spares<Message> = const { Spares::new() };
    pub(crate) static ENTRIES: Spares<Entry> = const { Spares::new() };
    pub(crate) static PENDING: Spares<Pending> = const { Spares::new() };
    pub(crate) static PAYLOADS: Spares<Bytes> = const { Spares::new() };
    pub(crate) static COMMITTED: Spares<Committed> = const { Spares::new() };
}

pub(crate) struct Spares<T>(RefCell<Vec<Vec<T>>>);

impl<T> Spares<T> {
    const fn new() -> Self {
        Spares(RefCell::new(Vec::new()))
    }

    /// An empty list.
    pub(crate) fn take(&self) -> Vec<T> {
        self.0.borrow_mut().pop().unwrap_or_default()
    }

    pub(crate) fn keep(&self, mut list: Vec<T>) {
        list.clear();
        let mut lists = self.0.borrow_mut();
        let bytes = list.capacity() * size_of::<T>();
        if (1..=LIST_MAX_BYTES).contains(&bytes) && lists.len() < LISTS_MAX {
            lists.push(list);
        }
    }
}
