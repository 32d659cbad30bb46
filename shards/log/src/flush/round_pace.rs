//! Spreads the writes of a flush round over time, so that they do not delay the write-ahead logs.
//!
//! A frame of the log is durable only after the disk has finished what it was given before. The
//! logs of a partition's replicas get a batch at the same time, so their rounds are due at the same
//! time too. If the nodes share a disk, rounds at full speed delayed frames by 50 to 110 ms. The
//! amount that is written causes the delay, not the number of syncs.
//!
//! Nobody waits for most rounds. Such a round writes short pieces, one after the other, in three
//! quarters of the time in which its data has arrived; half of that time is too fast. It becomes
//! faster if much more arrives meanwhile, and goes on at full speed when the log is short of space,
//! when the broker stops, and when a partition is to be removed. One per shard.

use std::cell::Cell;
use std::io;
use std::time::Duration;

use rt::{Buf, File};

use crate::context::LogContext;

/// The size of a write in a round that takes its time.
const PIECE_BYTES: u64 = 128 << 10;
/// The longest pause after such a write: a round notices after this time that it must hurry.
const PAUSE_MAX: Duration = Duration::from_millis(50);
/// If the data of a round has arrived within less time, throughput matters more than latency.
const GATHERED_MIN: Duration = Duration::from_secs(1);

/// The current round.
#[derive(Default)]
pub(crate) struct RoundPace {
    /// How much it has to write, and in which time; zero: at full speed.
    bytes: Cell<u64>,
    time: Cell<Duration>,
    /// What has arrived since it began.
    arrived_bytes: Cell<u64>,
}

impl RoundPace {
    /// A round begins for which nobody waits. Its data has arrived within this time.
    pub fn spread(&self, bytes: u64, gathered: Duration) {
        let is_fast = gathered < GATHERED_MIN;
        self.time.set(if is_fast { Duration::ZERO } else { gathered * 3 / 4 });
        self.bytes.set(bytes.max(1));
        self.arrived_bytes.set(0);
    }

    /// A batch was committed.
    pub fn arrived(&self, length: u32) {
        self.arrived_bytes.set(self.arrived_bytes.get() + u64::from(length));
    }

    /// The round ends, or must go on at full speed.
    pub fn hurry(&self) {
        self.time.set(Duration::ZERO);
    }
}

impl LogContext {
    /// The maximum size of the next write of the round.
    pub(super) fn round_write_bytes(&self) -> u64 {
        let most = self.options.write_bytes as u64;
        if self.takes_its_time() {
            most.min(PIECE_BYTES)
        } else {
            most
        }
    }

    /// Writes a piece of the round.
    pub(super) async fn write_for_round(
        &self,
        file: &File,
        buf: Buf,
        position: u64,
    ) -> io::Result<()> {
        let length = buf.len() as u64;
        let permits = if self.takes_its_time() { self.options.writes_in_flight.max(1) } else { 1 };
        let _turn = self.writes.acquire(permits).await;
        self.keep_round_buffer(file.write_at(buf, position).await?);
        let pause = self.pause_after(length);
        if !pause.is_zero() {
            self.shard.sleep(pause).await;
        }
        Ok(())
    }

    fn takes_its_time(&self) -> bool {
        !self.pause_after(PIECE_BYTES).is_zero()
    }

    /// The time to wait after a write of `length` bytes.
    fn pause_after(&self, length: u64) -> Duration {
        let pace = &self.round_pace;
        if pace.time.get().is_zero() || self.round.has_waiters() || self.crowding.is_urgent() {
            return Duration::ZERO;
        }
        // The data of this round and the data that arrives meanwhile must both fit into the cache.
        let limit = self.options.dirty_bytes.max(1);
        let left = limit.saturating_sub(pace.arrived_bytes.get()) as f64 / limit as f64;
        let share = length as f64 / pace.bytes.get() as f64 * (2.0 * left).min(1.0);
        pace.time.get().mul_f64(share).min(PAUSE_MAX)
    }
}
