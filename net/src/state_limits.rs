//! Limits what clients can make a node keep. All shards count in the same [`StateLimit`].
//!
//! Each owner of such state counts it in a [`Share`], and asks the state limit before a client's request adds to it. State
//! from a replay or from a leader is counted but never refused, so a node always starts and follows. Two shards may be
//! granted the same remaining bytes, so a limit can be exceeded by one request for each shard.
//!
//! Users who hold little have a reserve beyond the limit. State that a failover, a replay or a restore puts beyond the
//! limit is *overflow*, which does not use up that reserve: nobody could refuse it, and those users cannot delete it.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed};
use std::sync::Arc;

use crate::holders::{Holder, Holders};

/// Log filters of users name this target.
const LOG_TARGET: &str = "chronik_net::allowances";

/// A user holds little up to this part of a limit. With half of it, a team with one large group would
/// not count; with twice, fewer teams would fit into the reserve.
const LITTLE_DIVISOR: u64 = 32;
/// Each failover or restart renews the reserve, so it ends at this multiple of the limit. A node that
/// takes over from two others, each with its whole reserve in use, holds a little more than four.
const RESERVE_END_FACTOR: u64 = 5;

/// The state limits of a node. They are unlimited until they are set.
#[derive(Clone)]
pub struct StateLimits {
    pub partitions: StateLimit,
    pub metadata: StateLimit,
    pub groups: StateLimit,
    pub transactions: StateLimit,
    pub producers: StateLimit,
    pub aborted: StateLimit,
}

impl StateLimits {
    pub fn of(shard: &rt::Shard) -> StateLimits {
        shard.common(StateLimits::unlimited)
    }

    fn unlimited() -> StateLimits {
        let (holders, mut indexes) = (Holders::default(), 0..crate::holders::LIMITS);
        let mut named = |setting, remedy| {
            let index = indexes.next().expect("a holder has an amount for each allowance");
            StateLimit::named(setting, remedy, (holders.clone(), index))
        };
        StateLimits {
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

    pub fn all(&self) -> [&StateLimit; 6] {
        let StateLimits { partitions, metadata, groups, transactions, producers, aborted } = self;
        [partitions, metadata, groups, transactions, producers, aborted]
    }
}

#[derive(Clone, Debug)]
pub struct StateLimit(Arc<Counts>);

#[derive(Debug)]
struct Counts {
    setting: &'static str,
    /// What an operator can do instead of raising the setting.
    remedy: &'static str,
    max: AtomicU64,
    used: AtomicU64,
    /// The part of `used` that arrived beyond the limit without a grant. At most `used - max`.
    overflow: AtomicU64,
    refusals: AtomicU64,
    holders: Holders,
    /// The place of this state limit among the amounts of a holder.
    index: usize,
}

/// Who wants more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claimant {
    New,
    /// It may go a quarter beyond the limit, so that newcomers cannot stop the applications that run already.
    Known,
}

impl Default for StateLimit {
    fn default() -> StateLimit {
        StateLimit::named("", "", Default::default())
    }
}

impl StateLimit {
    fn named(
        setting: &'static str,
        remedy: &'static str,
        (holders, index): (Holders, usize),
    ) -> StateLimit {
        let [max, used, overflow, refusals] = [u64::MAX, 0, 0, 0].map(AtomicU64::new);
        let counts = Counts { setting, remedy, max, used, overflow, refusals, holders, index };
        StateLimit(Arc::new(counts))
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
    pub fn is_nearly_full(&self) -> bool {
        self.excess() > 0
    }

    /// What is used beyond nine tenths of the limit. The last tenth takes new work while space is made for it.
    pub fn excess(&self) -> u64 {
        self.used().saturating_sub(self.max() / 10 * 9)
    }

    /// Whether this much more may be kept.
    pub fn has_space(&self, more: usize, claimant: Claimant) -> bool {
        let reserve = if claimant == Claimant::Known { self.max() / 4 } else { 0 };
        more == 0 || self.used().saturating_add(more as u64) <= self.max().saturating_add(reserve)
    }

    /// Whether this much more may be kept. A refusal is counted, and logged more and more rarely.
    pub fn admits(&self, more: usize, claimant: Claimant) -> bool {
        if self.has_space(more, claimant) {
            return true;
        }
        let (max, setting, remedy) = (self.max(), self.setting(), self.0.remedy);
        let count = self.0.refusals.fetch_add(1, Relaxed) + 1;
        if count.is_power_of_two() || count.is_multiple_of(100_000) {
            tracing::warn!(target: LOG_TARGET,
                "a client is refused because of {setting} = {max} ({count} times since the start): \
                 raise the setting, or {remedy}"
            );
        }
        false
    }

    /// The same, with a further reserve if the user holds little. So no user takes a whole limit, and
    /// one that is alone still gets all of it.
    pub fn admits_for(&self, more: usize, claimant: Claimant, holder: Option<&Holder>) -> bool {
        let holds_little = |it| self.is_little(self.held_by(it).saturating_add(more as u64));
        (holder.is_some_and(holds_little) && self.has_small_reserve(more, claimant))
            || self.admits(more, claimant)
    }

    /// Like [`StateLimit::admits`] for known state whose user is not known here. Overflow does not
    /// count, so the caller must count what it keeps with [`Share::set_granted`].
    pub fn admits_despite_overflow(&self, more: usize) -> bool {
        self.fits_reserve(more, 4) || self.admits(more, Claimant::Known)
    }

    /// Whether a user with this amount holds little.
    pub fn is_little(&self, amount: u64) -> bool {
        amount <= self.max() / LITTLE_DIVISOR
    }

    /// Whether this much more fits into the reserve of the users who hold little.
    pub fn has_small_reserve(&self, more: usize, claimant: Claimant) -> bool {
        let fits = |sixteenths| self.fits_reserve(more, sixteenths);
        let is_hoarder = |it: &Holder| self.held_by(it) > self.max() / 2;
        // New state leaves space for known state, of which a hoarder may have taken the usual reserve.
        match claimant {
            Claimant::Known => fits(6),
            Claimant::New => fits(2) || (fits(5) && self.holders().all().iter().any(is_hoarder)),
        }
    }

    /// Whether grants would exceed the limit by at most this many sixteenths of it.
    fn fits_reserve(&self, more: usize, sixteenths: u64) -> bool {
        let (max, after) = (self.max(), self.used().saturating_add(more as u64));
        let granted = after.saturating_sub(self.0.overflow.load(Relaxed));
        granted <= max.saturating_add(max / 16 * sixteenths)
            && after <= max.saturating_mul(RESERVE_END_FACTOR)
    }

    /// A share has changed from one amount to another.
    fn count(&self, (from, to): (usize, usize), is_granted: bool) {
        let change = (to as u64).wrapping_sub(from as u64);
        let after = self.0.used.fetch_add(change, Relaxed).wrapping_add(change);
        let growth = if is_granted { 0 } else { to.saturating_sub(from) as u64 };
        let arrived = growth.min(after.saturating_sub(self.max()));
        // `used` is read again, or this could cut off what another shard has added meanwhile.
        let settle = |before: u64| {
            let overflow = (before + arrived).min(self.used().saturating_sub(self.max()));
            (overflow != before).then_some(overflow)
        };
        let _ = self.0.overflow.try_update(AcqRel, Acquire, settle);
    }

    pub fn holders(&self) -> &Holders {
        &self.0.holders
    }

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
    of: StateLimit,
    amount: usize,
    /// The parts of `amount` that users hold, the last one to act last. The rest is nobody's.
    held: Vec<(Holder, usize)>,
}

impl Share {
    pub fn state_limit(&self) -> &StateLimit {
        &self.of
    }

    pub fn amount(&self) -> usize {
        self.amount
    }

    /// Touches nothing that other shards use unless the amount changes. Growth counts as granted if
    /// it counts for a user.
    pub fn set(&mut self, amount: usize) {
        self.change(amount, !self.held.is_empty());
    }

    /// The same for growth that the state limit has admitted, whether or not it counts for a user.
    pub fn set_granted(&mut self, amount: usize) {
        self.change(amount, true);
    }

    /// The same for growth that comes from a leader. It counts for no user.
    pub fn set_replicated(&mut self, amount: usize) {
        self.change(amount, false);
    }

    fn change(&mut self, amount: usize, is_granted: bool) {
        if amount != self.amount {
            self.of.count((self.amount, amount), is_granted);
            if is_granted {
                self.give_to_last(amount.saturating_sub(self.amount));
            }
            self.shrink_held_to(amount);
            self.amount = amount;
        }
    }

    /// The user for whom growth counts.
    pub fn holder(&self) -> Option<&Holder> {
        self.held.last().map(|(holder, _)| holder)
    }

    /// From now on, growth counts for this user.
    pub fn grow_for(&mut self, holder: &Holder) {
        let place = self.held.iter().position(|(known, _)| known.is(holder));
        let own = place.map_or_else(|| (holder.clone(), 0), |place| self.held.remove(place));
        self.held.retain(|(_, amount)| *amount > 0);
        self.held.reserve_exact(1);
        self.held.push(own);
    }

    /// The same, and so does the part that is nobody's.
    pub fn adopt(&mut self, holder: &Holder) {
        self.grow_for(holder);
        self.give_to_last(self.amount - self.held_amount());
    }

    /// Old state goes first, which is nobody's part and then that of the users who acted longest ago.
    fn shrink_held_to(&mut self, amount: usize) {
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
        let state_limit = StateLimit::default();
        state_limit.set_max(320);
        let [big, small] = ["big", "small"].map(|user| state_limit.holders().named(user));
        let mut share = state_limit.share(20);
        share.grow_for(&big);
        share.set(400);
        assert!(!state_limit.admits_for(1, Claimant::Known, Some(&big)));
        assert!(state_limit.admits_for(10, Claimant::New, Some(&small)));
        share.adopt(&small);
        assert_eq!([&big, &small].map(|it| state_limit.held_by(it)), [380, 20]);
        assert!(!state_limit.admits_for(1, Claimant::New, Some(&small)));
        share.set(25);
        assert_eq!([&big, &small].map(|it| state_limit.held_by(it)), [5, 20]);
        drop(share);
        assert_eq!([&big, &small].map(|it| state_limit.held_by(it)), [0, 0]);
    }

    #[test]
    fn new_state_of_many_small_users_leaves_space_for_known_state() {
        let state_limit = StateLimit::default();
        state_limit.set_max(320);
        let (small, mut others) = (state_limit.holders().named("small"), state_limit.share(0));
        others.set_granted(360);
        assert!(!state_limit.admits_for(1, Claimant::New, Some(&small)));
        assert!(state_limit.admits(40, Claimant::Known));
    }

    #[test]
    fn a_failover_leaves_the_reserve_as_it_was() {
        let state_limit = StateLimit::default();
        state_limit.set_max(320);
        let [big, small] = ["big", "small"].map(|user| state_limit.holders().named(user));
        let admits = |more, claimant, user| state_limit.admits_for(more, claimant, Some(user));
        let (mut own, mut others) = (state_limit.share(0), state_limit.share(0));
        own.grow_for(&big);
        own.set(320);
        let loaded = state_limit.share(160);
        assert!(admits(10, Claimant::New, &small) && !admits(1, Claimant::Known, &big));
        // The reserve is no larger either, and what is given back is free again.
        others.set_granted(115);
        assert!(admits(5, Claimant::Known, &small) && !admits(6, Claimant::Known, &small));
        others.set_granted(0);
        assert!(admits(10, Claimant::Known, &small) && state_limit.admits_despite_overflow(80));
        drop(loaded);
        others.set_granted(120);
        assert!(!admits(1, Claimant::Known, &small), "the overflow has left with its state");
    }

    #[test]
    fn a_follower_charges_no_user_and_the_reserve_has_an_end() {
        let state_limit = StateLimit::default();
        state_limit.set_max(320);
        let (small, mut share) = (state_limit.holders().named("small"), state_limit.share(0));
        share.grow_for(&small);
        share.set(2);
        share.set_replicated(1599);
        assert_eq!(state_limit.held_by(&small), 2);
        let admits = |more| state_limit.admits_for(more, Claimant::New, Some(&small));
        assert!(admits(1) && !admits(2));
    }

    #[test]
    fn shares_add_up_and_known_claimants_have_a_reserve() {
        let state_limit = StateLimit::default();
        state_limit.set_max(100);
        let (mut first, second) = (state_limit.share(70), state_limit.share(30));
        assert!(!state_limit.admits(1, Claimant::New));
        assert!(
            state_limit.admits(25, Claimant::Known) && !state_limit.admits(26, Claimant::Known)
        );
        first.set(500);
        assert!(state_limit.admits(0, Claimant::New));
        first.set(10);
        drop(second);
        assert_eq!((state_limit.used(), state_limit.refusals()), (10, 2));
    }
}
