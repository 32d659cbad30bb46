//! Limits the records that wait in the WAL for one disk, so that a slow one cannot take it from the others.
//!
//! Each disk has a count of bytes. An entry adds to it when it enters the WAL, and each segment write
//! subtracts, so a disk at its limit takes records at its own speed. The count is an estimate, which
//! truncations and deletions leave too high. So every round recounts it, and a high count makes a
//! round due. The WAL's own disk has no limit unless it hangs: all partitions of the shard wait for
//! it anyway. One per shard.
//!
//! Staged batches wait in memory, which the disks share too. So they have a count and a limit of their own.

use std::cell::RefCell;
use std::collections::BTreeMap;

use rt::disk::Work;

use super::lanes::Lane;
use crate::context::LogContext;
use crate::partition::{PartitionInner, PartitionLog};
use crate::types::PartitionIdentity;

/// Entries up to this size have a quarter more space, so that transaction markers pass a bulk load.
const SHORT_BYTES: u64 = 1 << 10;

#[derive(Default)]
pub(crate) struct Unflushed {
    logged: RefCell<BTreeMap<Lane, u64>>,
    /// By disk: the bytes of the staged batches that are not durable yet. This count is exact.
    staged: RefCell<BTreeMap<usize, u64>>,
}

impl Unflushed {
    fn of(&self, lane: Lane) -> u64 {
        self.logged.borrow().get(&lane).copied().unwrap_or(0)
    }

    pub(super) fn add(&self, lane: Lane, bytes: u64) {
        *self.logged.borrow_mut().entry(lane).or_default() += bytes;
    }

    pub(super) fn subtract(&self, lane: Lane, bytes: u64) {
        self.logged.borrow_mut().entry(lane).and_modify(|it| *it = it.saturating_sub(bytes));
    }

    /// Forgets the counts of all lanes but these.
    pub(super) fn retain(&self, is_running: impl Fn(&Lane) -> bool) {
        self.logged.borrow_mut().retain(|lane, _| is_running(lane));
    }

    fn staged_on(&self, disk: usize) -> u64 {
        self.staged.borrow().get(&disk).copied().unwrap_or(0)
    }

    pub(super) fn begin_staged(&self, disk: usize, bytes: u64) {
        *self.staged.borrow_mut().entry(disk).or_default() += bytes;
    }

    pub(super) fn end_staged(&self, disk: usize, bytes: u64) {
        self.staged.borrow_mut().entry(disk).and_modify(|it| *it -= bytes);
    }
}

impl LogContext {
    /// Whether producers wait until a disk has written their earlier records.
    pub fn has_disk_at_limit(&self) -> bool {
        let max_bytes = self.options.unflushed_max_bytes;
        let counts = self.unflushed.logged.borrow();
        counts.iter().any(|(lane, bytes)| !self.is_home(*lane) && *bytes >= max_bytes)
    }

    /// Whether a disk on which no lane works has used half of its limit.
    pub(super) fn has_disk_for_round(&self) -> bool {
        self.unflushed.logged.borrow().iter().any(|(lane, bytes)| {
            *bytes > self.options.unflushed_max_bytes / 2
                && !self.is_home(*lane)
                && !self.lanes.is_running(*lane)
        })
    }

    /// Whether this is the disk of the shard's WAL.
    pub(super) fn is_home(&self, lane: Lane) -> bool {
        lane == Some(self.files.disks.placement.home.get())
    }

    /// The lane whose count has this partition's entries.
    pub(super) fn lane_of(&self, identity: &PartitionIdentity) -> Lane {
        self.running_lane(identity).unwrap_or_else(|| self.files.disk(identity))
    }

    /// What a short entry counts for, so that one disk cannot reach the limit of `backpressure` either.
    fn entry_least_bytes(&self) -> u64 {
        self.options.unflushed_max_bytes / self.flush_backpressure.round_entries()
    }
}

impl PartitionInner {
    /// What its committed entries count for. Staged batches are not in the WAL.
    pub(super) fn unflushed_bytes(&self) -> u64 {
        let state = self.state.borrow();
        let logged = state.pending().filter(|batch| batch.staged.is_none());
        let logged_bytes: u64 = logged.map(|batch| u64::from(batch.length)).sum();
        let by_number = self.unflushed_entries.entries() * self.context.entry_least_bytes();
        logged_bytes.min(state.writable_bytes()).max(by_number)
    }

    /// The next operation of its round. Near the limit of its disk, producers would soon wait for it.
    pub(super) fn round_work(&self) -> Work {
        let context = &self.context;
        let is_near_limit = |lane| {
            !context.is_home(lane)
                && context.unflushed.of(lane) > context.options.unflushed_max_bytes / 4 * 3
        };
        match context.running_lane(&self.identity).is_some_and(is_near_limit) {
            true => Work::flush(1.0),
            false => Work::flush(context.present_debt()),
        }
    }
}

impl PartitionLog {
    /// Otherwise there is no limit, and the next two calls are needless.
    pub fn has_several_disks(&self) -> bool {
        self.inner.context.files.disks.count() > 1
    }

    /// Whether its disk takes an entry of this size now. No task is woken when that changes.
    pub fn disk_has_space(&self, bytes: u64) -> bool {
        // Only retention frees a full disk, and its entries would wait behind a refused one.
        (self.has_space_in_wal(bytes) && self.has_space_in_memory(bytes))
            || self.inner.context.stats.get().disk_full
    }

    fn has_space_in_wal(&self, bytes: u64) -> bool {
        let PartitionInner { context, identity, .. } = &*self.inner;
        let (lane, max_bytes) = (context.lane_of(identity), context.options.unflushed_max_bytes);
        let reserve_bytes = if bytes <= SHORT_BYTES { max_bytes / 4 } else { 0 };
        context.unflushed.of(lane) < max_bytes + reserve_bytes
            || (context.is_home(context.files.disk(identity)) && !context.lane_hangs(lane))
    }

    fn has_space_in_memory(&self, bytes: u64) -> bool {
        let PartitionInner { context, identity, .. } = &*self.inner;
        let has_space = |disk| {
            context.is_home(Some(disk))
                || context.unflushed.staged_on(disk) < context.options.staged_waiting_max_bytes
        };
        bytes < u64::from(self.staged_min_bytes()) || has_space(context.known_disk(identity))
    }

    /// Event: a batch of this size has entered the WAL.
    pub fn note_logged(&self, bytes: u64) {
        let PartitionInner { context, identity, unflushed_entries, .. } = &*self.inner;
        let least_bytes =
            if unflushed_entries.entries() > 0 { context.entry_least_bytes() } else { 0 };
        context.unflushed.add(context.lane_of(identity), bytes.max(least_bytes));
        if context.has_disk_for_round() {
            context.wakeup.notify_one();
        }
    }

    /// Whether it has no space, and waiting is useless because a disk hangs.
    pub fn is_stuck(&self) -> bool {
        let PartitionInner { context, identity, .. } = &*self.inner;
        // A lane also stands still on a busy disk. One with a move can wait for any disk.
        context.running_lane(identity).is_some_and(|lane| context.lane_hangs(lane))
            && !self.disk_has_space(u64::MAX)
            && (0..context.files.disks.count()).any(|disk| context.disk_hangs(disk))
    }
}
