//! Coordinators: the state that clients share through the broker.
//!
//! [`consumer_groups`]: who is a member of a group, who reads what, and how far they have read.
//! [`transactions`]: which producer holds a transactional id, and how its transaction ends.
//! Each group and each id lives on the shard that leads its partition of an internal topic. Decisions
//! are in synchronous state machines; the broker provides the log to which they write ([`journal`]).

pub mod consumer_groups;
mod flexible;
pub mod journal;
mod led;
pub mod pattern;
pub mod transactions;
mod wire;

use rt::{Instant, Shard};

pub use wire::by_topic;

/// Every recovery that may lose entries of a Raft group skips this many terms. No lost replica has seen so
/// many elections, and the skip shows in the log where entries may be missing.
pub const TERMS_SKIPPED: u64 = 1_000;

/// Whether a recovery may lie between two leader epochs of a partition.
pub fn follows_recovery(earlier_epoch: i32, later_epoch: i32) -> bool {
    i64::from(later_epoch) - i64::from(earlier_epoch) >= TERMS_SKIPPED as i64
}

/// The time of an event: monotonic for sessions and rebalances, wall clock for what is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Now {
    pub mono: Instant,
    pub wall_ms: i64,
}

impl Now {
    fn on(shard: &Shard) -> Now {
        Now { mono: shard.now(), wall_ms: shard.wall_ms() }
    }
}

/// The partition of `__consumer_offsets` that keeps a group (and, of `__transaction_state`, a
/// transactional id): Java's `String.hashCode`, its absolute value, modulo the partitions. The
/// one value without an absolute value counts as 0.
pub fn partition_of(id: &str, partitions: i32) -> i32 {
    let hash = id
        .encode_utf16()
        .fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    hash.checked_abs().unwrap_or(0) % partitions.max(1)
}
