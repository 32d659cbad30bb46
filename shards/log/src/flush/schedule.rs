//! When a flush round is due, and the debt with which it asks the disk's scheduler.
//!
//! A round should write a little faster than records arrive, and end within the time that its records
//! took to arrive. Its debt says how far it is behind either. One per shard.

use std::cell::Cell;
use std::time::Duration;

use rt::Instant;

use crate::context::{DirtyList, LogContext};

/// A round may start early at this many dirty bytes, so that a busy shard writes continuously.
const EARLY_BYTES: u64 = 8 << 20;
/// An early round also needs this average for each dirty partition, because each partition costs a sync.
const EARLY_PARTITION_BYTES: u64 = 256 << 10;
/// The same for a round that keeps WAL files, whose only cost is its syncs.
const KEEPING_PARTITION_BYTES: u64 = 2 << 20;
/// A node flushes about this many partitions per `dirty_age` for their age alone, ...
const PARTITIONS_PER_AGE: usize = 128;
/// ... unless their records would get older than this multiple of it.
const AGES_MAX: usize = 12;
/// Staged bytes are divided by this number before they add to the debt.
const STAGED_DIVISOR: u64 = 4;
/// The least debt of a round for which the removal or the move of a partition waits.
const AWAITED_DEBT: f64 = 0.6;

#[derive(Default)]
pub(crate) struct RoundDebt {
    /// When the current round began, and how long it may take. `None` if it must hurry.
    plan: Cell<Option<(Instant, Duration)>>,
    /// Five quarters of the bytes that have arrived during rounds, less those that were written.
    behind_bytes: Cell<u64>,
    /// The staged bytes that have arrived during this round. A round writes only their edges, but a
    /// start must read all that no checkpoint includes.
    staged_bytes: Cell<u64>,
}

impl RoundDebt {
    /// A batch was committed.
    pub(crate) fn arrived(&self, length: u32, is_staged: bool) {
        if is_staged {
            self.staged_bytes.update(|bytes| bytes + u64::from(length));
        } else if self.plan.get().is_some() {
            self.behind_bytes.update(|bytes| bytes + u64::from(length) * 5 / 4);
        }
    }

    pub(crate) fn written(&self, length: u64) {
        self.behind_bytes.update(|bytes| bytes.saturating_sub(length));
    }

    /// The round ends, or clients would soon wait for it.
    pub(crate) fn hurry(&self) {
        self.plan.set(None);
    }
}

impl LogContext {
    /// Whether the dirty bytes or the number of waiting batches make a round due.
    pub(crate) fn has_enough_for_round(&self, dirty: &DirtyList) -> bool {
        let partitions = dirty.partitions.len() as u64;
        let usual = self.options.dirty_bytes;
        let enough = match self.keeping.get() {
            Some(it) => usual.max(it.round_max_bytes.min(partitions * KEEPING_PARTITION_BYTES)),
            None => usual.min(EARLY_BYTES.max(partitions * EARLY_PARTITION_BYTES)),
        };
        // No round frees the batches of a hanging disk.
        let helps = || dirty.bytes >= EARLY_PARTITION_BYTES || !self.has_deferred();
        dirty.bytes >= enough || (self.flush_backpressure.needs_round() && helps())
    }

    /// When the age of the dirty partitions makes a round due.
    pub(super) fn due_at(&self, dirty: &DirtyList) -> Option<Instant> {
        let ages = if dirty.is_prompt { 1 } else { self.ages(dirty.partitions.len()) };
        dirty.since.map(|since| since + self.options.dirty_age * ages)
    }

    fn ages(&self, partitions: usize) -> u32 {
        let on_node = partitions * usize::from(self.shard.count());
        (on_node / PARTITIONS_PER_AGE).clamp(1, AGES_MAX) as u32
    }

    /// A round begins for which nobody waits.
    pub(super) fn plan_round(&self) {
        let dirty = self.dirty.borrow();
        let now = self.shard.now();
        let gathered = dirty.since.map_or(Duration::ZERO, |since| now - since);
        self.round_debt.plan.set(Some((now, gathered.max(self.options.dirty_age))));
        self.round_debt.staged_bytes.set(0);
        // What the last round was behind carries over, so that a steady load has a steady rate.
        self.round_debt
            .behind_bytes
            .update(|bytes| bytes.min(dirty.bytes).min(self.behind_max_bytes()));
    }

    /// The debt of the current round. From 1 on, it must hurry.
    pub(super) fn present_debt(&self) -> f64 {
        let plan = self.round_debt.plan.get().filter(|_| !self.flush_backpressure.is_urgent());
        let Some((began, time)) = plan else { return 1.0 };
        let RoundDebt { behind_bytes, staged_bytes, .. } = &self.round_debt;
        let behind_bytes = behind_bytes.get() + staged_bytes.get() / STAGED_DIVISOR;
        let by_bytes = behind_bytes as f64 / self.behind_max_bytes() as f64;
        let by_time =
            (self.shard.now() - began).as_nanos() as f64 / (2 * time.as_nanos()).max(1) as f64;
        let least = if self.round.has_waiters() { AWAITED_DEBT } else { 0.0 };
        by_bytes.max(by_time).max(least)
    }

    /// The batches of this round and those that arrive meanwhile must both fit into the cache.
    fn behind_max_bytes(&self) -> u64 {
        (self.options.dirty_bytes / 2).max(1)
    }
}
