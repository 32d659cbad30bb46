//! Divides the node's budgets among its shards.
//!
//! Load is skewed, so an even share of 64 would starve a busy shard while the others use nothing.
//! With more than two shards, a quarter of each budget is a pool from which any shard can borrow.

use net::pool::{Loan, Pool};
use rt::Shard;

/// A budget whose size can change is divided as this many parts.
const PARTS: usize = 1 << 20;

#[derive(Clone)]
pub(crate) struct Budget {
    /// What each shard has for certain.
    pub own: usize,
    pub pool: Pool,
}

#[derive(Clone)]
pub(crate) struct Budgets {
    /// In bytes.
    pub requests: Budget,
    /// For requests and responses that linger: another quarter of the request memory.
    pub lingering: Pool,
    pub fetch_sessions: Budget,
    compaction: Budget,
}

impl Budgets {
    /// All shards of a node must pass the same sizes.
    pub(crate) fn of(shard: &Shard, request_bytes: usize, fetch_sessions: usize) -> Budgets {
        let shards = usize::from(shard.count());
        let divide = |all: usize| {
            let pooled = if shards > 2 { all / 4 } else { 0 };
            Budget { own: ((all - pooled) / shards).max(1), pool: Pool::new(pooled) }
        };
        shard.common(|| Budgets {
            requests: divide(request_bytes),
            lingering: Pool::new(request_bytes / 4),
            fetch_sessions: divide(fetch_sessions),
            compaction: divide(PARTS),
        })
    }

    /// The parts of the node's limits for compaction that a compaction pass may use while it holds the loan.
    pub(crate) fn of_compaction(&self, limits: [u64; 2]) -> ([u64; 2], Loan) {
        let loan = self.compaction.pool.lend(PARTS);
        let parts = (self.compaction.own + loan.amount()) as u128;
        (limits.map(|limit| (u128::from(limit) * parts / PARTS as u128) as u64), loan)
    }
}
