//! Limits the memory of the newest batches of all partitions, which are slices of WAL frames.
//!
//! They leave oldest first, because many partitions share a frame, which is freed as a whole. A
//! partition's batches of about the same time form a *run*, and leave together. A batch that leaves before
//! its flush round must be read back from the WAL, which slows the round further. So the tail
//! then grows at the expense of the chunks. One per shard.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::rc::{Rc, Weak};

use crate::partition::PartitionInner;
use crate::store::slabs::CacheBudget;
use crate::types::Offset;

/// The memory of a batch without its bytes: its place in a queue, that queue's spare capacity, and
/// its header in the frame.
const BATCH_OVERHEAD_BYTES: u64 = 320;
/// The size without growth. Chunks hold the same records with less bookkeeping.
pub(crate) const TAIL_MAX_BYTES: u64 = 128 << 20;
/// It grows by up to this multiple of its size, and this part of the shard's chunks.
const GROWTH_FACTOR: u64 = 3;
const GROWTH_DIVISOR: u64 = 4;
/// Runs end whenever this part of the tail has been added.
const RUN_DIVISOR: u64 = 32;

pub(crate) struct Tail {
    runs: VecDeque<Run>,
    /// The numbers of the oldest run, and of the first that still takes batches. They begin at 1.
    first: u64,
    first_open: u64,
    open_bytes: u64,
    bytes: u64,
    pub base_bytes: u64,
    /// It counts as used in `budget`.
    growth_bytes: u64,
    budget: CacheBudget,
    shards: u64,
}

struct Run {
    partition: Weak<PartitionInner>,
    base_offsets: RangeInclusive<Offset>,
    bytes: u64,
}

impl Tail {
    pub(crate) fn new(base_bytes: u64, budget: CacheBudget, shards: u64) -> Tail {
        let (runs, open_bytes, bytes, growth_bytes) = Default::default();
        Tail {
            runs,
            first: 1,
            first_open: 1,
            open_bytes,
            bytes,
            base_bytes,
            growth_bytes,
            budget,
            shards,
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn add(&mut self, partition: &Rc<PartitionInner>, base_offset: Offset, length: u32) {
        let bytes = u64::from(length) + BATCH_OVERHEAD_BYTES;
        let next = self.first + self.runs.len() as u64;
        self.bytes += bytes;
        self.open_bytes += bytes;
        if self.open_bytes > self.base_bytes / RUN_DIVISOR {
            (self.first_open, self.open_bytes) = (next, bytes);
        }
        if partition.tail_run.get() >= self.first_open.max(self.first) {
            let run = &mut self.runs[(partition.tail_run.get() - self.first) as usize];
            run.base_offsets = *run.base_offsets.start()..=base_offset;
            run.bytes += bytes;
            return;
        }
        partition.tail_run.set(next);
        let (partition, base_offsets) = (Rc::downgrade(partition), base_offset..=base_offset);
        self.runs.push_back(Run { partition, base_offsets, bytes });
    }

    /// Removes the oldest batches until the rest fit beside `other_bytes`. No partition may be borrowed.
    pub(crate) fn shrink(&mut self, other_bytes: u64, may_grow: bool) {
        for _ in 0..self.runs.len() {
            let needed_bytes = (self.bytes + other_bytes).saturating_sub(self.base_bytes);
            if needed_bytes <= self.growth_bytes {
                return;
            }
            let Run { partition, base_offsets, .. } = &self.runs[0];
            let partition = partition.upgrade();
            let is_needed = |it: &Rc<PartitionInner>| it.will_write(*base_offsets.end());
            if may_grow
                && partition.as_ref().is_some_and(is_needed)
                && needed_bytes <= self.growth_max_bytes()
            {
                return self.set_growth(needed_bytes);
            }
            let run = self.runs.pop_front().expect("it was read above");
            self.first += 1;
            match partition.is_none_or(|it| it.state.borrow_mut().evict(&run.base_offsets)) {
                true => self.bytes -= run.bytes,
                false => self.runs.push_back(run),
            }
        }
    }

    /// Takes a step towards a lower limit of the cache. Returns whether the caller must shrink it.
    pub(crate) fn follow_budget(&mut self) -> bool {
        let excess_bytes = self.growth_bytes.saturating_sub(self.growth_max_bytes());
        self.set_growth(
            self.growth_bytes - excess_bytes.min(self.base_bytes.div_ceil(RUN_DIVISOR)),
        );
        excess_bytes > 0
    }

    fn growth_max_bytes(&self) -> u64 {
        (self.budget.limit_bytes() / self.shards / GROWTH_DIVISOR)
            .min(GROWTH_FACTOR * self.base_bytes)
    }

    fn set_growth(&mut self, bytes: u64) {
        self.budget.add_used(bytes.saturating_sub(self.growth_bytes));
        self.budget.remove_used(self.growth_bytes.saturating_sub(bytes));
        self.growth_bytes = bytes;
    }
}

impl Drop for Tail {
    fn drop(&mut self) {
        self.set_growth(0);
    }
}
