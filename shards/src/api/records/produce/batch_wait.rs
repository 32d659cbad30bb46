//! Ends the waits of a batch early when others need its request memory.
//!
//! A batch holds memory on the shard of its connection until it has its response. Backpressure is
//! enough while its partition commits, however slowly. But a stalled partition returns nothing, so its
//! batches fail with a retriable error while their connection must yield that memory, unless a retry
//! would duplicate them. Runs on the partition's shard.

use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use rt::Instant;

use super::append::Appender;
use crate::partition::backlog::stalls::{Acks, STALL};
use crate::partition::PartitionRef;

/// How often a batch that waits checks whether it must give way. A shorter wait costs no check.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// What a batch waits for.
#[derive(Clone, Copy)]
pub(super) enum Cause<'a> {
    Partition(&'a PartitionRef),
    /// A coordinator or a certain replica. It counts as stalled once the batch has waited that long.
    Other,
}

/// The waits of one batch.
pub(super) struct BatchWait<'a> {
    appender: &'a Appender<'a>,
    must_yield: &'a AtomicBool,
    acks: Acks,
    since: Instant,
    next_check: Instant,
    /// Cleared when a batch without idempotence is in the log.
    may_give_way: bool,
    /// Once it is set, no wait takes any time.
    pub gives_way: bool,
}

impl<'a> BatchWait<'a> {
    pub(crate) fn new(
        appender: &'a Appender<'a>,
        must_yield: &'a AtomicBool,
        acks: Acks,
        since: Instant,
    ) -> Self {
        let next_check = since + CHECK_INTERVAL;
        BatchWait {
            appender,
            must_yield,
            acks,
            since,
            next_check,
            may_give_way: true,
            gives_way: false,
        }
    }

    /// Event: the batch is in the log. It may have got there just after it was to give way.
    pub(crate) fn appended(&mut self, is_idempotent: bool) {
        (self.may_give_way, self.gives_way) = (is_idempotent, false);
    }

    /// The result of a wait. None at `until`, or when the batch gives way.
    pub(crate) async fn wait<T>(
        &mut self,
        cause: Cause<'_>,
        until: Instant,
        mut event: impl Future<Output = T> + Unpin,
    ) -> Option<T> {
        loop {
            // The event may have happened during the check, so it is polled once more.
            let next = until.min(self.next_check);
            match self.appender.shard.timeout_at(next, &mut event).await {
                Ok(result) => return Some(result),
                Err(_) if next == until || self.gives_way => return None,
                Err(_) => self.check(cause),
            }
        }
    }

    fn check(&mut self, cause: Cause<'_>) {
        let Appender { shard, backlog, .. } = self.appender;
        let now = shard.now();
        let is_stalled = match cause {
            Cause::Partition(partition) => {
                backlog.note_waiting(&partition.borrow(), self.acks, now);
                backlog.is_stalled(&partition.borrow(), self.acks, now)
            }
            Cause::Other => now >= self.since + STALL,
        };
        self.gives_way = is_stalled && self.may_give_way && self.must_yield.load(Relaxed);
        if !self.gives_way {
            self.next_check = now + CHECK_INTERVAL;
        }
    }
}
