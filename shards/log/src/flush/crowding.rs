//! Bounds the memory of batches that wait for a flush round, which the cache cannot free.
//!
//! Until a batch is in its segment, the partition, its Raft group and the write-ahead log each keep
//! a record of it. For short batches these take far more than the batch. So their number starts a
//! round too, and at the limit the shard takes no more records from clients. Leaders are held back only at twice
//! that, because they need far longer to go on. Only partitions that fill a block
//! count, because no round could free the others. One per shard.

use std::cell::Cell;
use std::rc::Rc;

use rt::Notify;
use wal::HeldBack;

use crate::context::LogContext;

/// What the three layers keep of one entry, with the spare room of their queues.
const ENTRY_BYTES: u64 = 640;
/// These entries of each partition do not count. Otherwise many slow partitions would each be written for a block or two.
const FREE_ENTRIES: u64 = 32;
const LIMIT_MIN: u64 = 8192;

pub(crate) struct Crowding {
    entries: Cell<u64>,
    limit: u64,
    /// Notified when `entries` passes one of the two limits, in either direction.
    changed: Notify,
}

impl Crowding {
    pub(crate) fn new(budget_bytes: u64) -> Rc<Crowding> {
        let limit = (budget_bytes / ENTRY_BYTES).max(LIMIT_MIN);
        Rc::new(Crowding { entries: Cell::new(0), limit, changed: Notify::new() })
    }

    pub(crate) fn needs_round(&self) -> bool {
        self.entries.get() >= self.round_entries()
    }

    /// The number that starts a round.
    pub(crate) fn round_entries(&self) -> u64 {
        self.limit / 4
    }

    /// Whether the round must not take its time.
    pub(crate) fn is_urgent(&self) -> bool {
        self.entries.get() >= self.limit / 2
    }

    fn held_back(&self) -> HeldBack {
        match self.entries.get() / self.limit {
            0 => HeldBack::Nobody,
            1 => HeldBack::Clients,
            _ => HeldBack::Everybody,
        }
    }
}

/// The entries of one partition. They stop counting when it is dropped.
pub(crate) struct Crowd {
    all: Rc<Crowding>,
    entries: Cell<u64>,
}

impl Crowd {
    pub(crate) fn of(all: &Rc<Crowding>) -> Crowd {
        Crowd { all: Rc::clone(all), entries: Cell::new(0) }
    }

    /// Those that count.
    pub(crate) fn entries(&self) -> u64 {
        self.entries.get()
    }

    pub(crate) fn set(&self, entries: u64) {
        let entries = entries.saturating_sub(FREE_ENTRIES);
        let (all, before) = (&self.all, self.all.held_back());
        all.entries.set(all.entries.get() - self.entries.replace(entries) + entries);
        if all.held_back() != before {
            all.changed.notify_one();
        }
    }
}

impl Drop for Crowd {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl LogContext {
    /// Whose records the shard must not take now, because too many batches wait for a round.
    pub fn held_back(&self) -> HeldBack {
        self.crowding.held_back()
    }

    /// Resolves when [`Self::held_back`] may have changed. There must be only one listener.
    pub async fn crowding_changes(&self) {
        self.crowding.changed.notified().await;
    }
}
