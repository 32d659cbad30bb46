//! Limits what clients can make a node keep. All shards count in the same [`Allowance`].
//!
//! Each owner of such state counts it in a [`Share`], and asks the allowance before a client's request adds to it. State
//! from a replay or from a leader is counted but never refused, so a node always starts and follows. Two shards may be
//! granted the same remaining bytes, so a limit can be exceeded by one request for each shard.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::Arc;

use crate::holders::{Holder, Holders};

/// A user holds little up to this part of a limit. With half of it, a team with one large group would
/// not count; with twice, fewer teams would fit into the reserve.
const LITTLE_DIVISOR: u64 = 32;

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
        shard.common(Allowances::unlimited)
    }

    fn unlimited() -> Allowances {
        let (holders, mut indexes) = (Holders::default(), 0..crate::holders::LIMITS);
        let mut named = |setting, remedy| {
            let index = indexes.next().expect("a holder has an amount for each allowance");
            Allowance::named(setting, remedy, (holders.clone(), index))
        };
        Allowances {
            partitions: named(
                "partitions_max",
                "delete unused topics with `chronik-server topic delete`",
            ),
            metadata: named(
                "metadata_max_bytes",
                "run `chronik-server topic delete`, `acl delete`, `user delete` or `quota delete`",
            ),
            groups: named(
                "groups_max_bytes",
                "delete unused groups with `chronik-server group delete`",
            ),
            transactions: named(
                "transactions_max_bytes",
                "lower transactional_id_expiration_ms; `chronik-server transaction list` shows the ids",
            ),
            producers: named(
                "producers_max",
                "let applications reuse their producers; idle ones expire after ten minutes",
            ),
            aborted: named(
                "aborted_transactions_max",
                "delete old records of transactional topics with `chronik-server topic trim`",
            ),
        }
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
    holders: Holders,
    /// The place of this allowance among the amounts of a holder.
    index: usize,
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
        Allowance::named("", "", Default::default())
    }
}

impl Allowance {
    fn named(
        setting: &'static str,
        remedy: &'static str,
        (holders, index): (Holders, usize),
    ) -> Allowance {
        let (max, used, refusals) = (u64::MAX.into(), 0.into(), 0.into());
        Allowance(Arc::new(Counts { setting, remedy, max, used, refusals, holders, index }))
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

    /// The same, with a further reserve if the user holds little. So no user takes a whole limit, and
    /// one that is alone still gets all of it.
    #[doc(hidden)]
    pub fn admits_for(&self, more: usize, claimant: Claimant, holder: Option<&Holder>) -> bool {
        let (max, after) = (self.max(), |now: u64| now.saturating_add(more as u64));
        let holds_little = holder.is_some_and(|it| self.is_little(after(self.held_by(it))));
        let fits =
            |sixteenths: u64| after(self.used()) <= max.saturating_add(max / 16 * sixteenths);
        let has_hoarder = || self.holders().all().iter().any(|it| self.held_by(it) > max / 2);
        // New state leaves room for known state, of which a hoarder may have taken the usual reserve.
        let is_reserved = || match claimant {
            Claimant::Known => fits(6),
            Claimant::New => self.has_small_reserve(more) || (fits(5) && has_hoarder()),
        };
        (holds_little && is_reserved()) || self.admits(more, claimant)
    }

    /// Whether a user with this amount holds little.
    #[doc(hidden)]
    pub fn is_little(&self, amount: u64) -> bool {
        amount <= self.max() / LITTLE_DIVISOR
    }

    /// Whether this much new state of a user who holds little fits into the eighth beyond the limit.
    #[doc(hidden)]
    pub fn has_small_reserve(&self, more: usize) -> bool {
        self.used().saturating_add(more as u64) <= self.max().saturating_add(self.max() / 8)
    }

    #[doc(hidden)]
    pub fn holders(&self) -> &Holders {
        &self.0.holders
    }

    #[doc(hidden)]
    pub fn held_by(&self, holder: &Holder) -> u64 {
        holder.amount(self.0.index)
    }

    pub fn share(&self, amount: usize) -> Share {
        let mut share = Share { of: self.clone(), amount: 0, held: Vec::new() };
        share.set(amount);
        share
    }
}

/// Counts until it is dropped.
#[derive(Debug, Default)]
pub struct Share {
    of: Allowance,
    amount: usize,
    /// The parts of `amount` that users hold, the last one to act last. The rest is nobody's.
    held: Vec<(Holder, usize)>,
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
            if !self.held.is_empty() {
                self.divide(amount);
            }
            self.amount = amount;
        }
    }

    /// The user for whom growth counts.
    #[doc(hidden)]
    pub fn holder(&self) -> Option<&Holder> {
        self.held.last().map(|(holder, _)| holder)
    }

    /// From now on, growth counts for this user.
    #[doc(hidden)]
    pub fn grow_for(&mut self, holder: &Holder) {
        let place = self.held.iter().position(|(known, _)| known.is(holder));
        let own = place.map_or_else(|| (holder.clone(), 0), |place| self.held.remove(place));
        self.held.retain(|(_, amount)| *amount > 0);
        self.held.reserve_exact(1);
        self.held.push(own);
    }

    /// The same, and so does the part that is nobody's.
    #[doc(hidden)]
    pub fn adopt(&mut self, holder: &Holder) {
        self.grow_for(holder);
        self.give_to_last(self.amount - self.held_amount());
    }

    /// Old state goes first, which is nobody's part and then that of the users who acted longest ago.
    fn divide(&mut self, amount: usize) {
        self.give_to_last(amount.saturating_sub(self.amount));
        let mut excess = self.held_amount().saturating_sub(amount);
        for (holder, own) in &mut self.held {
            let taken = excess.min(*own);
            holder.subtract(self.of.0.index, taken);
            (*own, excess) = (*own - taken, excess - taken);
        }
    }

    fn give_to_last(&mut self, more: usize) {
        if let Some((holder, own)) = self.held.last_mut().filter(|_| more > 0) {
            holder.add(self.of.0.index, more);
            *own += more;
        }
    }

    fn held_amount(&self) -> usize {
        self.held.iter().map(|(_, amount)| amount).sum()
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
    fn a_user_who_holds_little_has_a_reserve_that_no_other_can_take() {
        let allowance = Allowance::default();
        allowance.set_max(320);
        let [big, small] = ["big", "small"].map(|user| allowance.holders().named(user));
        let mut share = allowance.share(20);
        share.grow_for(&big);
        share.set(400);
        assert!(!allowance.admits_for(1, Claimant::Known, Some(&big)));
        assert!(allowance.admits_for(10, Claimant::New, Some(&small)));
        share.adopt(&small);
        assert_eq!([&big, &small].map(|it| allowance.held_by(it)), [380, 20]);
        assert!(!allowance.admits_for(1, Claimant::New, Some(&small)));
        share.set(25);
        assert_eq!([&big, &small].map(|it| allowance.held_by(it)), [5, 20]);
        drop(share);
        assert_eq!([&big, &small].map(|it| allowance.held_by(it)), [0, 0]);
    }

    #[test]
    fn new_state_of_many_small_users_leaves_room_for_known_state() {
        let allowance = Allowance::default();
        allowance.set_max(320);
        let (small, _others) = (allowance.holders().named("small"), allowance.share(360));
        assert!(!allowance.admits_for(1, Claimant::New, Some(&small)));
        assert!(allowance.admits(40, Claimant::Known));
    }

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
