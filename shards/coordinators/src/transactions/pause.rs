//! Keeps the coordinators of a shard from committing for a moment, so that a backup finds no transaction half applied.
//!
//! Only the decision to commit waits. Transactions still begin, write and abort: a restore aborts all that are open.
//! A pause ends by itself if nobody ends it.

use std::cell::Cell;

use rt::{Instant, Notify, Shard};

pub(super) struct Pause {
    shard: Shard,
    until: Cell<Option<Instant>>,
    ended: Notify,
}

impl Pause {
    pub(crate) fn new(shard: &Shard) -> Pause {
        Pause { shard: shard.clone(), until: Cell::new(None), ended: Notify::new() }
    }

    pub(crate) fn begin(&self, until: Instant) {
        self.until.set(Some(until));
    }

    /// Returns whether it has lasted until now.
    pub(crate) fn end(&self) -> bool {
        self.ended.notify_all();
        self.until.take().is_some_and(|until| self.shard.now() < until)
    }

    pub(crate) async fn wait(&self) {
        while let Some(until) = self.until.get().filter(|until| self.shard.now() < *until) {
            rt::either(self.ended.notified(), self.shard.sleep_until(until)).await;
        }
    }
}
