//! Shares the result of a long computation among those who ask for it.
//!
//! It stays on one shard.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use rt::{Instant, Semaphore, Shard};

/// A value that one caller computes for all, so that ten consoles cost no more than one.
pub(crate) struct Cached<T> {
    value: RefCell<Option<Rc<T>>>,
    /// None if the value must be computed again.
    computed_at: Cell<Option<Instant>>,
    is_outdated: Cell<bool>,
    turn: Semaphore,
}

impl<T> Default for Cached<T> {
    fn default() -> Cached<T> {
        let (value, computed_at, is_outdated) = Default::default();
        Cached { value, computed_at, is_outdated, turn: Semaphore::new(1) }
    }
}

impl<T> Cached<T> {
    pub(crate) async fn or_else(
        &self,
        shard: &Shard,
        age_max: Duration,
        compute: impl Future<Output = T>,
    ) -> Rc<T> {
        let _turn = self.turn.acquire(1).await;
        if self.is_outdated.take() {
            self.computed_at.set(None);
        }
        let is_fresh = self.computed_at.get().is_some_and(|at| shard.now() < at + age_max);
        if let Some(value) = self.last().filter(|_| is_fresh) {
            return value;
        }
        let value = Rc::new(compute.await);
        self.value.replace(Some(value.clone()));
        self.computed_at.set(Some(shard.now()));
        value
    }

    /// The last value, however old.
    pub(crate) fn last(&self) -> Option<Rc<T>> {
        self.value.borrow().clone()
    }

    /// This also holds for a value that is being computed.
    pub(crate) fn outdate(&self) {
        self.is_outdated.set(true);
    }
}
