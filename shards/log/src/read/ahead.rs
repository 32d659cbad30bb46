//! Reads ahead for consumers that go through segments, because direct reads have no page cache.
//!
//! When a read begins where a recent one of the same size has ended, the following read is started at
//! once, and runs while the client handles the answer. Its result is kept for a second at most, and is
//! dropped if compaction has changed the log: the list of aborted transactions would not match it any
//! more. A failed read is dropped too, and the consumer's own read finds the error. One per shard.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use std::time::Duration;

use rt::{Instant, Task};

use super::{ReadAnswer, ReadRequest};
use crate::compaction::Compacted;
use crate::context::LogContext;
use crate::partition::{PartitionInner, PartitionLog};
use crate::types::Offset;

/// For how long the next read of a consumer is expected. Results are dropped within twice this time.
const EXPECTED_FOR: Duration = Duration::from_millis(500);
/// The most reads that are expected.
const EXPECTED_MAX: usize = 64;
/// Reads ahead take at most this part of the shard's cache budget, in addition to the cache.
const CACHE_DIVISOR: u64 = 4;

#[derive(Default)]
pub(crate) struct ReadAhead {
    /// The oldest first.
    expected: RefCell<VecDeque<Expected>>,
    is_swept: Cell<bool>,
}

/// A read that a consumer will probably ask for.
struct Expected {
    partition: Weak<PartitionInner>,
    from: Offset,
    max_bytes: u64,
    until: Instant,
    /// The state of the log before the read.
    compacted: Compacted,
    /// Set if it was started.
    answer: Option<Task<Option<ReadAnswer>>>,
}

impl PartitionLog {
    /// As [`Self::read`], for a consumer, whose next read may be made in advance.
    pub async fn read_in_sequence(
        &self,
        request: ReadRequest,
    ) -> Result<ReadAnswer, super::ReadError> {
        if self.is_recent(request.from) {
            return self.read(request).await;
        }
        let expected = self.take_expected(&request);
        let (is_sequel, compacted) = (expected.is_some(), expected.as_ref().map(|it| it.compacted));
        let ahead = match expected.and_then(|it| it.answer) {
            Some(answer) => answer.await,
            None => None,
        };
        let is_valid = |it: &ReadAnswer| {
            let is_there = !self.inner.removed.get() && self.log_start() <= request.from;
            let is_unchanged = compacted == Some(self.compacted());
            is_there && is_unchanged && !it.batches.is_empty() && it.next_offset <= request.up_to
        };
        let answer = match ahead.filter(is_valid) {
            Some(answer) => answer,
            None => self.read(request).await?,
        };
        let from = answer.next_offset;
        if answer.from_disk && from < request.up_to && !self.is_recent(from) {
            // A batch above the limit would not be read ahead.
            let starts = is_sequel && answer.bytes <= request.max_bytes;
            self.expect(ReadRequest { from, at_least_one: false, ..request }, starts);
        }
        Ok(answer)
    }

    fn take_expected(&self, request: &ReadRequest) -> Option<Expected> {
        let context = &self.inner.context;
        let mut expected = context.read_ahead.expected.borrow_mut();
        let place = expected.iter().position(|it| {
            (it.from, it.max_bytes) == (request.from, request.max_bytes)
                && it.partition.as_ptr() == Rc::as_ptr(&self.inner)
        })?;
        expected.remove(place)
    }

    /// Notes the next read of a consumer, and starts it if it may and there is memory for it.
    fn expect(&self, request: ReadRequest, starts: bool) {
        let context = &self.inner.context;
        let (ahead, shard) = (&context.read_ahead, &context.shard);
        let mut expected = ahead.expected.borrow_mut();
        if expected.len() >= EXPECTED_MAX {
            return;
        }
        let ReadRequest { from, max_bytes, .. } = request;
        let started = expected.iter().filter(|it| it.answer.is_some()).map(|it| it.max_bytes);
        let fits = started.sum::<u64>() + max_bytes <= context.options.cache_bytes / CACHE_DIVISOR;
        let log = self.clone();
        let answer =
            (starts && fits).then(|| shard.spawn(async move { log.read(request).await.ok() }));
        let (partition, until) = (Rc::downgrade(&self.inner), shard.now() + EXPECTED_FOR);
        let compacted = self.compacted();
        expected.push_back(Expected { partition, from, max_bytes, until, compacted, answer });
        if !ahead.is_swept.replace(true) {
            shard.spawn(sweep(Rc::clone(context))).detach();
        }
    }
}

/// Drops the reads for which no consumer has come, until none is expected any more.
async fn sweep(context: Rc<LogContext>) {
    let ahead = &context.read_ahead;
    while !ahead.expected.borrow().is_empty() {
        context.shard.sleep(EXPECTED_FOR).await;
        let now = context.shard.now();
        ahead.expected.borrow_mut().retain(|it| it.until > now);
    }
    ahead.is_swept.set(false);
}
