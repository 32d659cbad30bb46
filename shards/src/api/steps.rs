//! Keeps a handler that visits many topics or partitions from blocking its shard.

use std::future::Future;
use std::task::{Context, Poll, Waker};

use super::Admin;

/// About a millisecond of work.
const STEPS_AT_ONCE: usize = 1024;

/// The steps for describing the configurations of one resource.
pub(super) const CONFIGS: usize = 40;

#[derive(Default)]
pub(super) struct Steps(usize);

impl Steps {
    /// Counts steps of about a microsecond, and lets other tasks run when it is time.
    pub async fn take(&mut self, admin: &impl Admin, count: usize) {
        self.0 += count;
        if self.0 >= STEPS_AT_ONCE {
            self.0 = 0;
            admin.yield_now().await;
        }
    }
}

/// Collects items that each take so many steps to make.
pub(super) async fn collect<T>(
    admin: &impl Admin,
    items: impl Iterator<Item = T>,
    weight: impl Fn(&T) -> usize,
) -> Vec<T> {
    let mut all = Vec::new();
    let mut steps = Steps::default();
    for item in items {
        steps.take(admin, weight(&item)).await;
        all.push(item);
    }
    all
}

/// Runs a handler that waits for nothing but its steps, for the public functions that are not async.
pub(super) fn at_once<T>(handler: impl Future<Output = T>) -> T {
    let mut handler = std::pin::pin!(handler);
    loop {
        if let Poll::Ready(response) =
            handler.as_mut().poll(&mut Context::from_waker(Waker::noop()))
        {
            return response;
        }
    }
}
