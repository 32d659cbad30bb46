//! Makes a connection wait before it reads its next request, where the wait holds no request memory.
//!
//! A connection waits for the end of a throttle, and while the memory that is left is reserved for
//! producers whose batches do not wait long. Its request stays in the socket meanwhile. Produce requests
//! that have been read, and can neither end nor fail, leave the shard's budget when others need it.
//! A connection that holds no more than its share of the memory never waits or fails for others.

use std::future::{poll_fn, Future};
use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::Duration;

use kafka_protocol::messages::ApiKey;
use rt::{Either, Mutation};

use super::{Connection, HANGUP_WATCH_AFTER};
use crate::frames::{Ended, FrameReader, Idleness};
use crate::pipeline::Entry;

/// A producer counts as slow after a response that took this long. With less, a busy disk would keep
/// all producers from the reserve; with more, those of a lagging partition would use it.
const SLOW_RESPONSE: Duration = Duration::from_secs(1);
/// Produce requests linger after this time. By then a stalled partition has refused what it can, and
/// it refuses new batches before they fill the reserve of prompt producers.
pub const PRODUCE_LINGERS_AFTER: Duration = Duration::from_millis(3500);
const LINGER_CHECK: Duration = Duration::from_millis(250);
/// After this time in the checks of a Produce request, the connection watches for its client to leave.
const SLOW_CHECKS: Duration = Duration::from_millis(100);

impl Connection {
    /// A client that leaves sends its batches again, so the checks of a Produce request must learn of that.
    pub(super) async fn await_checks(&self, mut checks: crate::LocalFuture<()>, is_awaited: bool) {
        if self.shard.timeout(SLOW_CHECKS, &mut checks).await.is_ok() {
            return;
        }
        let closed = Box::pin(self.stream.socket().closed());
        if let Either::Right(()) = rt::either(&mut checks, closed).await {
            if is_awaited {
                self.note_hang_up();
            }
            checks.await;
        }
        self.context.retry_order().broker_was_slow();
    }

    /// Waits until the next frame has begun to arrive, and may be read.
    pub(super) async fn await_frame(&self, frames: &mut FrameReader) -> Result<(), Ended> {
        let is_muted = || {
            self.context.muted_until.get().is_some()
                && !self.shard.is_mutated(Mutation::ThrottledReadsAhead)
        };
        if is_muted() {
            // Otherwise the next read would take as many bytes as the last frame had.
            frames.shrink();
        }
        frames.first_bytes(self).await?;
        let waited_since = frames.waited_since.take();
        self.pipelines.update(|before| before || waited_since.is_none() || !self.is_idle());
        let order = self.context.retry_order();
        // A request that is here before a refusal has left proves no quiet, however late it is read.
        let waited_since = waited_since.filter(|_| !order.has_untold());
        // Until the client learns of a refusal, all that it sends to that partition would be refused.
        let will_respond = || !self.is_idle() && self.pipeline.borrow().stopped.is_none();
        let is_told = |_: &mut Context<'_>| match order.has_untold() && will_respond() {
            true => Poll::Pending,
            false => Poll::Ready(()),
        };
        poll_fn(is_told).await;
        order.next_arrives(waited_since, self.pipelines.get(), || self.shard.now());
        if is_muted() {
            frames.shrink();
            Box::pin(self.stay_muted()).await?;
        }
        if self.must_pause_reading(frames) {
            frames.shrink();
            Box::pin(self.unless_client_leaves(self.pause_reading(frames))).await?;
        }
        frames.set_slow(self.slow_since.get().is_some());
        Ok(())
    }

    /// Waits for the end of a throttle, which may be far away, unless the client leaves. A request waits here
    /// only if the one before it has caused the throttle while it was being read.
    pub(super) async fn stay_muted(&self) -> Result<(), Ended> {
        let Some(until) = self.context.muted_until.take() else { return Ok(()) };
        self.unless_client_leaves(self.shard.sleep_until(until)).await
    }

    /// Waits while requests stay in the socket, where the client may give up on them.
    async fn unless_client_leaves(&self, wait: impl Future<Output = ()>) -> Result<(), Ended> {
        let gone = async {
            self.shard.sleep(HANGUP_WATCH_AFTER).await;
            self.stream.socket().closed().await;
            self.context.retry_order().client_has_left();
            // A producer with acks=0 leaves while its last requests wait here.
            self.shard.sleep(self.network.limits.linger).await;
        };
        match rt::either(wait, gone).await {
            Either::Left(()) => Ok(()),
            Either::Right(()) => Err(Ended::Eof),
        }
    }

    fn must_pause_reading(&self, frames: &FrameReader) -> bool {
        self.slow_since.get().is_some()
            && self.network.memory.needs_backpressure()
            && self.exceeds_share(frames.next_length())
    }

    /// Whether the connection holds too much with a further request of this size. One small request
    /// never does, so heartbeats pass.
    fn exceeds_share(&self, next_bytes: usize) -> bool {
        self.pipeline.borrow().bytes() + next_bytes > self.network.fair_share_bytes()
            && !self.shard.is_mutated(Mutation::UnboundedBacklog)
    }

    /// Decides whether the connection's batches must yield their memory.
    pub(super) fn judge_holdings(&self, next_bytes: usize) {
        let must_yield = self.network.memory.is_wanted() && self.exceeds_share(next_bytes);
        self.context.must_yield.store(must_yield, Relaxed);
    }

    /// A producer waits at most as long as it has been slow, so one late response costs it little. The
    /// second limit is for a client that gives up, which cannot be noticed behind its unread request.
    async fn pause_reading(&self, frames: &FrameReader) {
        let now = self.shard.now();
        let slow_for = now.saturating_since(self.slow_since.get().unwrap_or(now));
        let until = now + slow_for.min(self.network.limits.linger);
        while self.must_pause_reading(frames) && self.shard.now() < until {
            // The writing half has this polled again after each response.
            let over = poll_fn(|_| match self.must_pause_reading(frames) {
                true => Poll::Pending,
                false => Poll::Ready(()),
            });
            let changed = rt::either(self.network.memory.freed(), over);
            let _ = self.shard.timeout_at(until, changed).await;
        }
    }

    /// Called while the oldest request is a Produce that waits. One timer serves all requests.
    pub(super) fn poll_lingering(
        &self,
        oldest: &mut Entry,
        timer: &mut rt::Sleep,
        context: &mut Context<'_>,
    ) {
        let network = &self.network;
        while Pin::new(&mut *timer).poll(context).is_ready() {
            let now = self.shard.now();
            timer.reset(now + LINGER_CHECK);
            self.judge_holdings(0);
            if now < oldest.started + PRODUCE_LINGERS_AFTER
                || self.shard.is_mutated(Mutation::UnboundedBacklog)
            {
                continue;
            }
            // Even if the pool is full, others must get the overdraft.
            oldest.charge.return_overdraft();
            let mut pipeline = self.pipeline.borrow_mut();
            let all = [&mut *oldest].into_iter().chain(pipeline.queued());
            for entry in all.filter(|it| it.loan.is_none() && network.memory.is_wanted()) {
                entry.loan = network.lingering.overdraw(entry.charge.bytes());
                if entry.loan.is_some() {
                    entry.charge = network.memory.charge(0);
                }
            }
        }
    }

    /// Event: responses were written, of which this is the oldest.
    pub(super) fn note_speed(&self, oldest: &Entry, now: rt::Instant) {
        if oldest.api.key == ApiKey::Produce {
            let is_late = now.saturating_since(oldest.started) >= SLOW_RESPONSE;
            let is_slow = self.context.was_refused.take() || is_late;
            self.slow_since.update(|since| since.or(Some(oldest.started)).filter(|_| is_slow));
        }
    }
}
