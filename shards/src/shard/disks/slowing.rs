//! Slows down the producers of partitions whose compaction cannot keep up.
//!
//! The shard of a partition sets its rate (`backlog`), and the shard of a connection charges it. As
//! under a quota, a batch is accepted and acknowledged at once, and its connection is muted afterwards.
//! So a slowed producer holds no memory. A connection waits only for its own bytes, at an even share of
//! the rate, so a light producer is hardly delayed beside heavy ones. Only Produce requests are
//! charged, and never markers, offset commits or replication. One per shard; the rates are shared.

use std::cell::{OnceCell, RefCell};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rt::{Instant, RateLimiter, Shard};
use wal::GroupId;

/// A producer may be ahead of its rate by this much, so that one within it is never muted.
const BURST: Duration = Duration::from_secs(1);
/// Five requests in flight, each muted for this long, still meet the clients' default timeout of 30 s.
const MUTED_MAX: Duration = Duration::from_secs(5);
/// A partition is reported for this long after a producer was muted, so that the report is steady.
const REPORTED_FOR: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(crate) struct Slowing {
    shared: OnceCell<Arc<Shared>>,
    /// The partitions of this shard that have a rate.
    own: RefCell<Vec<GroupId>>,
}

#[derive(Debug, Default)]
struct Shared {
    /// Spares the lock while no partition has a rate.
    has_rates: AtomicBool,
    rates: Mutex<Rates>,
}

#[derive(Debug, Default)]
struct Rates {
    by_group: BTreeMap<GroupId, Rate>,
    muted_at: BTreeMap<GroupId, Instant>,
}

#[derive(Debug)]
struct Rate {
    bytes_per_s: f64,
    limiter: RateLimiter,
    /// The ends of the waits that it has caused.
    waits: BinaryHeap<Reverse<Instant>>,
}

impl Rate {
    /// Returns for how long the connection must wait.
    fn charge(&mut self, bytes: usize, now: Instant) -> Duration {
        let cost = Duration::from_secs_f64(bytes as f64 / self.bytes_per_s.max(1.0));
        self.limiter.charge(now, cost);
        self.limiter.forgive_after(now + BURST + MUTED_MAX);
        let ahead = self.limiter.used_until().saturating_since(now);
        while self.waits.peek().is_some_and(|Reverse(end)| *end <= now) {
            self.waits.pop();
        }
        // The connections that wait divide the rate evenly. A light one seldom waits, and so
        // leaves the rest of its share to the others.
        let sharers = self.waits.len() as u32 + 1;
        let wait = ahead.saturating_sub(BURST).min(cost.saturating_mul(sharers));
        self.waits.push(Reverse(now + wait));
        wait
    }
}

impl Slowing {
    /// Replaces the rates of this shard's partitions, in bytes a second.
    pub(crate) fn limit(&self, shard: &Shard, own: BTreeMap<GroupId, f64>) {
        let before = self.own.replace(own.keys().copied().collect());
        if before.is_empty() && own.is_empty() {
            return;
        }
        let mut rates = self.rates(shard);
        for group in before.iter().filter(|group| !own.contains_key(group)) {
            rates.by_group.remove(group).expect("only this shard removes its rates");
        }
        for (group, bytes_per_s) in own {
            let new =
                Rate { bytes_per_s, limiter: RateLimiter::default(), waits: BinaryHeap::new() };
            rates.by_group.entry(group).or_insert(new).bytes_per_s = bytes_per_s;
        }
        rates.muted_at.retain(|_, at| shard.now() < *at + REPORTED_FOR);
        self.shared(shard).has_rates.store(!rates.by_group.is_empty(), Relaxed);
    }

    /// Charges the batches of a request, each with its size. Returns for how long to mute the connection.
    pub(crate) fn charge(
        &self,
        shard: &Shard,
        batches: impl Iterator<Item = (GroupId, usize)>,
    ) -> Duration {
        if !self.shared(shard).has_rates.load(Relaxed) {
            return Duration::ZERO;
        }
        let (mut rates, now, mut longest) = (self.rates(shard), shard.now(), Duration::ZERO);
        for (group, bytes) in batches {
            let Some(rate) = rates.by_group.get_mut(&group) else { continue };
            let wait = rate.charge(bytes, now);
            if !wait.is_zero() {
                rates.muted_at.insert(group, now);
                longest = longest.max(wait);
            }
        }
        longest
    }

    /// The partitions of the whole node whose producers were slowed down a moment ago.
    pub(crate) fn slowed(&self, shard: &Shard) -> Vec<GroupId> {
        let mut rates = self.rates(shard);
        rates.muted_at.retain(|_, at| shard.now() < *at + REPORTED_FOR);
        rates.muted_at.keys().copied().collect()
    }

    fn rates(&self, shard: &Shard) -> MutexGuard<'_, Rates> {
        self.shared(shard).rates.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn shared(&self, shard: &Shard) -> &Shared {
        self.shared.get_or_init(|| shard.common(Arc::<Shared>::default))
    }
}
