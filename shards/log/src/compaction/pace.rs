//! Limits how fast segments are copied, so that clients come first.
//!
//! While records are committed on this node, a copy takes short steps and rests after each of them.
//! Otherwise it only lets other tasks run, and keeps the operator's limit. The copies that run at the
//! same time share that limit.

use std::time::Duration;

use rt::Instant;

use crate::context::LogContext;

/// The size of a read or a write while records are committed, and the work between two rests.
const SHORT_STEP_BYTES: u64 = 64 << 10;
const LONG_STEP_BYTES: u64 = 2 << 20;
/// The rest after a step, as a multiple of its duration.
const REST_FACTOR: u32 = 4;
const REST_MAX: Duration = Duration::from_millis(20);

pub(crate) struct Pace<'a> {
    context: &'a LogContext,
    bytes_per_s: u64,
    /// The end of the last rest, and the bytes that were read or written since.
    since: Instant,
    bytes: u64,
}

impl Pace<'_> {
    pub fn new(context: &LogContext, bytes_per_s: u64) -> Pace<'_> {
        context.copies.set(context.copies.get() + 1);
        Pace { context, bytes_per_s: bytes_per_s.max(1), since: context.shard.now(), bytes: 0 }
    }

    pub fn step_bytes(&self) -> u64 {
        step_bytes(self.context)
    }

    /// Counts bytes that were read or written, and rests if that is due.
    pub async fn after(&mut self, bytes: u64) {
        self.bytes += bytes;
        if self.bytes < SHORT_STEP_BYTES {
            return;
        }
        let shard = &self.context.shard;
        let taken = shard.now().saturating_since(self.since);
        let bytes = self.bytes * self.context.copies.get();
        let allowed = Duration::from_secs_f64(bytes as f64 / self.bytes_per_s as f64);
        let mut rest = allowed.saturating_sub(taken);
        if self.context.activity.is_busy() {
            rest = rest.max((taken * REST_FACTOR).min(REST_MAX));
        }
        match rest.is_zero() {
            true => shard.yield_now().await,
            false => shard.sleep(rest).await,
        }
        (self.since, self.bytes) = (shard.now(), 0);
    }
}

impl Drop for Pace<'_> {
    fn drop(&mut self) {
        self.context.copies.set(self.context.copies.get() - 1);
    }
}

/// The size of the next read or write.
pub(super) fn step_bytes(context: &LogContext) -> u64 {
    match context.activity.is_busy() {
        true => SHORT_STEP_BYTES,
        false => LONG_STEP_BYTES,
    }
}
