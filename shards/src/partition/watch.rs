//! Tells a fetch which of its partitions have changed, so that it reads no others.
//!
//! A [`Watch`] belongs to a fetch session or to a single request, on the connection's shard. A
//! partition on any shard subscribes it before a read, and marks it once at its next change. The
//! mark is set before the producer gets its response, so no later request can miss the records.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::task::Poll;

use futures_util::task::AtomicWaker;

/// Two bits for each partition, by its index in the session or request.
pub(crate) struct Watch {
    changed: Box<[AtomicU64]>,
    subscribed: Box<[AtomicU64]>,
    waker: AssertUnwindSafe<AtomicWaker>,
}

impl Watch {
    pub(crate) fn new(partitions: usize) -> Arc<Watch> {
        let bits = || (0..partitions.div_ceil(64)).map(|_| AtomicU64::new(0)).collect();
        Arc::new(Watch { changed: bits(), subscribed: bits(), waker: Default::default() })
    }

    /// The partition must be read again.
    pub(crate) fn mark(&self, index: usize) {
        self.changed[index / 64].fetch_or(bit(index), SeqCst);
    }

    /// Clears the marks, and returns their indexes.
    pub(crate) fn take(&self) -> Vec<usize> {
        let mut indexes = Vec::new();
        for (at, word) in self.changed.iter().enumerate().filter(|it| it.1.load(SeqCst) != 0) {
            let mut bits = word.swap(0, SeqCst);
            while bits != 0 {
                indexes.push(at * 64 + bits.trailing_zeros() as usize);
                bits &= bits - 1;
            }
        }
        indexes
    }

    /// Resolves when there is a mark.
    pub(crate) async fn changed(&self) {
        let poll = poll_fn(|context| {
            self.waker.register(context.waker());
            match self.changed.iter().any(|word| word.load(SeqCst) != 0) {
                true => Poll::Ready(()),
                false => Poll::Pending,
            }
        });
        poll.await;
        self.waker.take();
    }
}

/// The subscriptions of one partition. Its end is a change too.
#[derive(Default)]
pub(super) struct Watchers(Vec<(Weak<Watch>, usize)>);

impl Watchers {
    pub(crate) fn subscribe(&mut self, watch: &Arc<Watch>, index: usize) {
        if watch.subscribed[index / 64].fetch_or(bit(index), SeqCst) & bit(index) != 0 {
            return;
        }
        if self.0.len() == self.0.capacity() {
            self.0.retain(|(watch, _)| watch.strong_count() > 0);
            // Without spare capacity, each subscription could cause another sweep.
            self.0.reserve(self.0.len());
        }
        self.0.push((Arc::downgrade(watch), index));
    }

    pub(crate) fn notify(&mut self) {
        for (watch, index) in self.0.drain(..) {
            let Some(watch) = watch.upgrade() else { continue };
            watch.subscribed[index / 64].fetch_and(!bit(index), SeqCst);
            watch.mark(index);
            watch.waker.wake();
        }
    }
}

impl Drop for Watchers {
    fn drop(&mut self) {
        self.notify();
    }
}

fn bit(index: usize) -> u64 {
    1 << (index % 64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quiet_partition_collects_neither_repeated_nor_abandoned_subscriptions() {
        let mut watchers = Watchers::default();
        let session = Watch::new(100);
        for _ in 0..100 {
            watchers.subscribe(&session, 70);
            watchers.subscribe(&Watch::new(1), 0);
        }
        assert!(watchers.0.len() <= 8 && session.take().is_empty());
        watchers.notify();
        assert_eq!([session.take(), session.take()], [vec![70], vec![]]);
        watchers.subscribe(&session, 70);
        drop(watchers);
        assert_eq!(session.take(), [70]);
    }
}
