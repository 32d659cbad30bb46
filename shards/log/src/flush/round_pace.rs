//! Spreads the writes of a flush round over time, so that they do not delay the write-ahead logs.
//!
//! A frame of the log is durable only after the disk has finished what it was given before. The
//! logs of a partition's replicas get a batch at the same time, so their rounds are due at the same
//! time too. If the nodes share a disk, rounds at full speed delayed frames by 50 to 110 ms. The
//! amount that is written causes the delay, not the number of syncs.
//!
//! Most rounds are paced: they write one piece after the other, a little faster than records arrive.
//! Under a light load, a round takes at most three quarters of the time that its data took to arrive.
//! A round runs at full speed while it is behind, when the log is short of space, when the broker
//! stops, and when a partition is to be removed. One per shard.

use std::cell::Cell;
use std::io;
use std::time::Duration;

use rt::{Buf, File, Instant};

use crate::context::{DirtyList, LogContext};
use crate::types::PartitionIdentity;

/// One paced write carries this many seconds of the round's planned rate. Writes of a fixed small size cost a busy
/// shard a quarter of its throughput.
const PIECE_SECONDS: f64 = 0.02;
/// The lower limit of that size.
const PIECE_MIN_BYTES: u64 = 128 << 10;
/// A round may start early at this many dirty bytes, so that a busy shard writes continuously.
const EARLY_BYTES: u64 = 8 << 20;
/// An early round also needs this average for each dirty partition, because each partition costs a sync.
const EARLY_PARTITION_BYTES: u64 = 256 << 10;
/// The same for a round that keeps WAL files, whose only cost is its syncs.
const KEEPING_PARTITION_BYTES: u64 = 2 << 20;
/// The longest pause after such a write: a round notices after this time that it must hurry.
const PAUSE_MAX: Duration = Duration::from_millis(50);
/// The bytes of writing that a committed byte earns.
const EARNED: f64 = 1.25;
/// A round is behind if it has earned this part of the bytes that start one.
const BEHIND_DIVISOR: u64 = 4;
/// A node flushes about this many partitions per `dirty_age` for their age alone, ...
const PARTITIONS_PER_AGE: usize = 128;
/// ... unless their records would get older than this multiple of it.
const AGES_MAX: usize = 12;
/// A round with this much time for each of many partitions spreads their syncs too.
const SLOW_PARTITION: Duration = Duration::from_millis(5);

/// The current round.
#[derive(Default)]
pub(crate) struct RoundPace {
    /// None at full speed.
    plan: Cell<Option<Plan>>,
    /// Since it began.
    arrived_bytes: Cell<u64>,
    written_bytes: Cell<u64>,
}

#[derive(Clone, Copy)]
struct Plan {
    began: Instant,
    /// The slowest speed.
    bytes_per_second: f64,
    gathered: Duration,
}

impl RoundPace {
    /// A round begins for which nobody waits. Its data has arrived within this time.
    pub fn spread(&self, began: Instant, bytes: u64, gathered: Duration) {
        let seconds = 0.75 * gathered.as_secs_f64();
        let plan = || Plan { began, bytes_per_second: bytes.max(1) as f64 / seconds, gathered };
        self.plan.set((seconds > 0.0).then(plan));
        self.arrived_bytes.set(0);
        self.written_bytes.set(0);
    }

    /// A batch was committed.
    pub fn arrived(&self, length: u32) {
        self.arrived_bytes.set(self.arrived_bytes.get() + u64::from(length));
    }

    /// The round ends, or must go on at full speed.
    pub fn hurry(&self) {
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
        dirty.bytes >= enough || (self.crowding.needs_round() && helps())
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

    /// Returns true if the round has time to flush its `count` partitions in small groups. In that
    /// case, it first waits until the next group is due.
    pub(super) async fn pace_slow_partitions(
        &self,
        count: usize,
        next: &PartitionIdentity,
    ) -> bool {
        let has_time = |plan: Plan| plan.gathered >= SLOW_PARTITION * count as u32;
        let is_slow = self.ages(count) > 1 && self.round_pace.plan.get().is_some_and(has_time);
        loop {
            match self.pause().filter(|_| is_slow && !self.dirty.borrow().is_prompt) {
                Some(pause) if !pause.is_zero() => self.shard.sleep(pause).await,
                pause => return pause.is_some(),
            }
            self.note_progress(next);
        }
    }

    /// The maximum size of the next write of the round.
    pub(super) fn round_write_bytes(&self) -> u64 {
        let most = self.options.write_bytes as u64;
        let plan = self.round_pace.plan.get().filter(|_| self.pause().is_some());
        let piece =
            |plan: Plan| PIECE_MIN_BYTES.max((plan.bytes_per_second * PIECE_SECONDS) as u64);
        plan.map_or(most, piece).min(most)
    }

    /// Writes a piece of the round.
    pub(super) async fn write_for_round(
        &self,
        identity: &PartitionIdentity,
        file: &File,
        buf: Buf,
        position: u64,
    ) -> io::Result<Buf> {
        let (length, written) = (buf.len() as u64, &self.round_pace.written_bytes);
        // Short writes of many partitions would not keep up one after the other.
        let is_alone =
            self.pause().is_some_and(|pause| !pause.is_zero() || length >= PIECE_MIN_BYTES);
        let permits = if is_alone { self.options.writes_in_flight.max(1) } else { 1 };
        let _turn = self.writes(identity).acquire(permits).await;
        let buf = self.disk_budget.write(file, buf, position, self.pause().is_none()).await?;
        self.note_progress(identity);
        written.set(written.get() + length);
        if let Some(pause) = self.pause().filter(|pause| !pause.is_zero()) {
            self.shard.sleep(pause).await;
        }
        Ok(buf)
    }

    /// The time until the round may write again. None if it must go at full speed.
    fn pause(&self) -> Option<Duration> {
        let pace = &self.round_pace;
        let Plan { began, bytes_per_second, .. } = pace.plan.get()?;
        if self.round.has_waiters() || self.crowding.is_urgent() {
            return None;
        }
        let by_time = bytes_per_second * self.shard.now().saturating_since(began).as_secs_f64();
        let by_arrivals = EARNED * pace.arrived_bytes.get() as f64;
        let written = pace.written_bytes.get() as f64;
        // The data of this round and the data that arrives meanwhile must both fit into the cache.
        if by_arrivals - written > (self.options.dirty_bytes / BEHIND_DIVISOR) as f64 {
            return None;
        }
        let ahead = (written - by_time.max(by_arrivals)).max(0.0);
        Some(Duration::from_secs_f64((ahead / bytes_per_second).min(PAUSE_MAX.as_secs_f64())))
    }
}
