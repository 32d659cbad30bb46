//! Limits what clients can make a node keep. All shards count in the same [`Allowance`].
//!
//! Each owner of such state counts it in a [`Share`], and asks the allowance before a client's request adds to it. State
//! from a replay or from a leader is counted but never refused, so a node always starts and follows. Two shards may be
//! granted the same remaining bytes, so a limit can be exceeded by one request for each shard.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::Arc;

/// The allowances of a node. They have no limits until those are set.
#[derive(Clone)]
pub struct Allowances {
    pub partitions: Allowance,
    pub metadata: Allowance,
    pub groups: Allowance,
    pub transactions: Allowance,
    pub producers: Allowance,
    pub aborted: Allowance,
}

impl Allowances {
    pub fn of(shard: &rt::Shard) -> Allowances {
        shard.common(|| Allowances {
            partitions: Allowance::named(
                "partitions_max",
                "delete unused topics with `chronik-server topic delete`",
            ),
            metadata: Allowance::named(
                "metadata_max_bytes",
                "run `chronik-server topic delete`, `acl delete`, `user delete` or `quota delete`",
            ),
            groups: Allowance::named(
                "groups_max_bytes",
                "delete unused groups with `chronik-server group delete`",
            ),
            transactions: Allowance::named(
                "transactions_max_bytes",
                "lower transactional_id_expiration_ms; `chronik-server transaction list` shows the ids",
            ),
            producers: Allowance::named(
                "producers_max",
                "let applications reuse their producers; idle ones expire after ten minutes",
            ),
            aborted: Allowance::named(
                "aborted_transactions_max",
                "delete old records of transactional topics with `chronik-server topic trim`",
            ),
        })
    }

    pub fn all(&self) -> [&Allowance; 6] {
        let Allowances { partitions, metadata, groups, transactions, producers, aborted } = self;
        [partitions, metadata, groups, transactions, producers, aborted]
    }
}

#[derive(Clone, Debug)]
pub struct Allowance(Arc<Counts>);

#[derive(Debug)]
struct Counts {
    setting: &'static str,
    /// What an operator can do instead of raising the setting.
    remedy: &'static str,
    max: AtomicU64,
    used: AtomicU64,
    refusals: AtomicU64,
}

/// Who wants more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claimant {
    New,
    /// It may go a quarter beyond the limit, so that newcomers cannot stop the applications that run already.
    Known,
}

impl Default for Allowance {
    fn default() -> Allowance {
        Allowance::named("", "")
    }
}

impl Allowance {
    fn named(setting: &'static str, remedy: &'static str) -> Allowance {
        let (max, used, refusals) = (u64::MAX.into(), 0.into(), 0.into());
        Allowance(Arc::new(Counts { setting, remedy, max, used, refusals }))
    }

    /// The name of the setting that gives the limit.
    pub fn setting(&self) -> &'static str {
        self.0.setting
    }

    pub fn set_max(&self, max: u64) {
        self.0.max.store(max, Relaxed);
    }

    pub fn max(&self) -> u64 {
        self.0.max.load(Relaxed)
    }

    pub fn used(&self) -> u64 {
        self.0.used.load(Relaxed)
    }

    pub fn refusals(&self) -> u64 {
        self.0.refusals.load(Relaxed)
    }

    /// Whether finished state should give way.
    #[doc(hidden)]
    pub fn is_crowded(&self) -> bool {
        self.excess() > 0
    }

    /// What is used beyond nine tenths of the limit. The last tenth takes new work while room is made for it.
    #[doc(hidden)]
    pub fn excess(&self) -> u64 {
        self.used().saturating_sub(self.max() / 10 * 9)
    }

    /// Whether this much more may be kept.
    #[doc(hidden)]
    pub fn has_room(&self, more: usize, claimant: Claimant) -> bool {
        let reserve = if claimant == Claimant::Known { self.max() / 4 } else { 0 };
        more == 0 || self.used().saturating_add(more as u64) <= self.max().saturating_add(reserve)
    }

    /// Whether this much more may be kept. A refusal is counted, and logged more and more rarely.
    pub fn admits(&self, more: usize, claimant: Claimant) -> bool {
        if self.has_room(more, claimant) {
            return true;
        }
        let (max, setting, remedy) = (self.max(), self.setting(), self.0.remedy);
        let count = self.0.refusals.fetch_add(1, Relaxed) + 1;
        if count.is_power_of_two() || count.is_multiple_of(100_000) {
            tracing::warn!(
                "a client is refused because of {setting} = {max} ({count} times since the start): \
                 raise the setting, or {remedy}"
            );
        }
        false
    }

    pub fn share(&self, amount: usize) -> Share {
        let mut share = Share { of: self.clone(), amount: 0 };
        share.set(amount);
        share
    }
}

/// Counts until it is dropped.
#[derive(Debug, Default)]
pub struct Share {
    of: Allowance,
    amount: usize,
}

impl Share {
    pub fn allowance(&self) -> &Allowance {
        &self.of
    }

    pub fn amount(&self) -> usize {
        self.amount
    }

    /// Touches nothing that other shards use unless the amount changes.
    pub fn set(&mut self, amount: usize) {
        if amount != self.amount {
            let change = (amount as u64).wrapping_sub(self.amount as u64);
            self.of.0.used.fetch_add(change, Relaxed);
            self.amount = amount;
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_add_up_and_known_claimants_have_a_reserve() {
        let allowance = Allowance::default();
        allowance.set_max(100);
        let (mut first, second) = (allowance.share(70), allowance.share(30));
        assert!(!allowance.admits(1, Claimant::New));
        assert!(allowance.admits(25, Claimant::Known) && !allowance.admits(26, Claimant::Known));
        first.set(500);
        assert!(allowance.admits(0, Claimant::New));
        first.set(10);
        drop(second);
        assert_eq!((allowance.used(), allowance.refusals()), (10, 2));
    }
}
