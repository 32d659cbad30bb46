//! Cuts the CPU work of compaction into short steps, between which requests run.
//!
//! Unlike in an [`rt::Yielder`], the clock ends a step, because cache misses and page faults decide what a record
//! costs. Work is counted in bytes of copying, only to read the clock rarely and to end steps in the simulator too.
//! Work that cannot be cut goes to a thread. Belongs to one shard.

use std::sync::Arc;
use std::time::Duration;

use rt::{Instant, Shard};

const STEP: Duration = Duration::from_micros(100);
const STEP_MAX_BYTES: usize = 512 << 10;
/// The work between two readings of the clock.
const CHECK_BYTES: usize = 16 << 10;

pub(super) struct Steps<'a> {
    pub shard: &'a Shard,
    /// Above 0.5, steps grow as the disk's operations do. A saturated shard runs one step each
    /// millisecond, and short ones would let the disk fill up.
    pub debt: f64,
    began: Instant,
    bytes: usize,
    checked_bytes: usize,
}

impl Steps<'_> {
    pub(crate) fn new(shard: &Shard) -> Steps<'_> {
        Steps { shard, debt: 0.0, began: shard.now(), bytes: 0, checked_bytes: 0 }
    }

    /// Counts work that is about to be done, and lets requests run first if the step is over.
    #[inline]
    pub(crate) async fn before(&mut self, bytes: usize) {
        self.bytes += bytes;
        if self.bytes >= self.checked_bytes + CHECK_BYTES && self.is_over() {
            self.end().await;
        }
    }

    /// The same for a call of a codec, which can be slow even for a few bytes.
    pub(crate) async fn before_codec(&mut self) {
        self.before(CHECK_BYTES).await;
    }

    pub(crate) async fn end(&mut self) {
        self.shard.yield_until_idle().await;
        (self.began, self.bytes, self.checked_bytes) = (self.shard.now(), 0, 0);
    }

    fn is_over(&mut self) -> bool {
        self.checked_bytes = self.bytes;
        let factor = 1_u32 << (10.0 * self.debt - 5.0).clamp(0.0, 5.0) as u32;
        self.bytes >= STEP_MAX_BYTES * factor as usize
            || self.shard.now() >= self.began + STEP * factor
    }
}

/// Runs `job` on a thread for blocking work, or on the shard if no thread can be started.
pub(super) async fn on_thread<T: Send + 'static>(
    shard: &Shard,
    job: impl Fn() -> T + Send + Sync + 'static,
) -> T {
    let job = Arc::new(job);
    let shared = Arc::clone(&job);
    shard.blocking(move || shared()).await.unwrap_or_else(|_| job())
}
