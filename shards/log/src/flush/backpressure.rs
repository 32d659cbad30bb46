//! Bounds the memory of batches that wait for a flush round, which the cache cannot free.
//!
//! Until a batch is in its segment, the partition, its Raft group and the write-ahead log each keep
//! a record of it. For short batches these take far more than the batch. So their number starts a
//! round too, and at the limit the shard takes no more records from clients. Leaders get backpressure only at twice
//! that, because they need far longer to go on. Only partitions that fill a block
//! count, because no round could free the others. One per shard.

use std::cell::Cell;
use std::rc::Rc;

use rt::Notify;
use wal::Backpressure;

use crate::context::LogContext;

/// What the three layers keep of one entry, with the spare capacity of their queues.
const ENTRY_BYTES: u64 = 640;
/// These entries of each partition do not count. Otherwise many slow partitions would each be written for a block or two.
const FREE_ENTRIES: u64 = 32;
const LIMIT_MIN: u64 = 8192;

pub(crate) struct FlushBackpressure {
    entries: Cell<u64>,
    limit: u64,
    /// Notified when `entries` passes one of the two limits, in either direction.
    changed: Notify,
}

impl FlushBackpressure {
    pub(crate) fn new(budget_bytes: u64) -> Rc<FlushBackpressure> {
        let limit = (budget_bytes / ENTRY_BYTES).max(LIMIT_MIN);
        Rc::new(FlushBackpressure { entries: Cell::new(0), limit, changed: Notify::new() })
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

    fn backpressure(&self) -> Backpressure {
        match self.entries.get() / self.limit {
            0 => Backpressure::Off,
            1 => Backpressure::Clients,
            _ => Backpressure::All,
        }
    }
}

/// The entries of one partition. They stop counting when it is dropped.
pub(crate) struct UnflushedEntries {
    all: Rc<FlushBackpressure>,
    entries: Cell<u64>,
}

impl UnflushedEntries {
    pub(crate) fn of(all: &Rc<FlushBackpressure>) -> UnflushedEntries {
        UnflushedEntries { all: Rc::clone(all), entries: Cell::new(0) }
    }

    /// Those that count.
    pub(crate) fn entries(&self) -> u64 {
        self.entries.get()
    }

    pub(crate) fn set(&self, entries: u64) {
        let entries = entries.saturating_sub(FREE_ENTRIES);
        let (all, before) = (&self.all, self.all.backpressure());
        all.entries.set(all.entries.get() - self.entries.replace(entries) + entries);
        if all.backpressure() != before {
            all.changed.notify_one();
        }
    }
}

impl Drop for UnflushedEntries {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl LogContext {
    /// Whose records the shard must not take now, because too many batches wait for a round.
    pub fn backpressure(&self) -> Backpressure {
        self.flush_backpressure.backpressure()
    }

    /// Resolves when [`Self::backpressure`] may have changed. There must be only one listener.
    pub async fn backpressure_changes(&self) {
        self.flush_backpressure.changed.notified().await;
    }
}
