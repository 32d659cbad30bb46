//! Keeps the operator's limit for copies of segments, and says how late they are.
//!
//! The copies that run at the same time share that limit. Belongs to one shard.

use std::time::Duration;

use rt::{throttle, Instant};

use super::steps::Steps;
use crate::context::LogContext;

/// The work between two chances for requests to run.
const STEP_BYTES: u64 = 64 << 10;
/// A copy that has run for this long is late, even if nothing waits behind it.
const LATE_AFTER: Duration = Duration::from_secs(3600);

pub(crate) struct Throttle<'a> {
    context: &'a LogContext,
    pub(super) steps: Steps<'a>,
    bytes_per_s: u64,
    began: Instant,
    /// The end of the last step, and the bytes that were read or written since.
    since: Instant,
    bytes: u64,
}

impl Throttle<'_> {
    pub(crate) fn new(context: &LogContext, bytes_per_s: u64) -> Throttle<'_> {
        context.copies.set(context.copies.get() + 1);
        let (now, steps) = (context.shard.now(), Steps::new(&context.shard));
        Throttle { context, steps, bytes_per_s, began: now, since: now, bytes: 0 }
    }

    pub(crate) fn lateness(&self) -> f64 {
        (self.context.shard.now() - self.began).div_duration_f64(LATE_AFTER)
    }

    /// Counts bytes that were read or written.
    pub(crate) async fn after(&mut self, bytes: u64) {
        self.bytes += bytes;
        if self.bytes >= STEP_BYTES {
            let shard = &self.context.shard;
            throttle(shard, self.since, self.bytes * self.context.copies.get(), self.bytes_per_s)
                .await;
            self.steps.end().await;
            (self.since, self.bytes) = (shard.now(), 0);
        }
    }
}

impl Drop for Throttle<'_> {
    fn drop(&mut self) {
        self.context.copies.set(self.context.copies.get() - 1);
    }
}
