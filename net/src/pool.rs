//! The part of a node's budget from which its busy shards borrow.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::Arc;

/// Any shard may hold a clone.
#[derive(Clone, Default)]
pub struct Pool {
    size: usize,
    lent: Arc<AtomicUsize>,
}

impl Pool {
    pub fn new(size: usize) -> Pool {
        Pool { size, lent: Arc::default() }
    }

    pub(crate) fn free(&self) -> usize {
        self.size.saturating_sub(self.lent.load(Relaxed))
    }

    /// Lends as much as is free, up to `wanted`.
    pub fn lend(&self, wanted: usize) -> Loan {
        let part = |lent| wanted.min(self.size.saturating_sub(lent));
        let (Ok(lent) | Err(lent)) =
            self.lent.try_update(Relaxed, Relaxed, |lent| Some(lent + part(lent)));
        Loan { pool: self.clone(), amount: part(lent) }
    }

    /// Lends all that is wanted if anything is free, so one loan can exceed the size.
    pub(crate) fn overdraw(&self, wanted: usize) -> Option<Loan> {
        let more = |lent| (lent < self.size).then_some(lent + wanted);
        self.lent.try_update(Relaxed, Relaxed, more).ok()?;
        Some(Loan { pool: self.clone(), amount: wanted })
    }

    pub(crate) fn size(&self) -> usize {
        self.size
    }

    /// Changes what one borrower has, even beyond the size.
    pub(crate) fn replace(&self, old: usize, new: usize) {
        let lent = self.lent.fetch_add(new.wrapping_sub(old), Relaxed);
        assert!(lent >= old, "a pool gets back only what it has lent");
    }
}

/// Returns to its pool when it is dropped.
pub struct Loan {
    pool: Pool,
    amount: usize,
}

impl Loan {
    pub fn amount(&self) -> usize {
        self.amount
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.pool.replace(self.amount, 0);
    }
}
