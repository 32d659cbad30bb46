//! Counts the client connections of this node and enforces their limits.
//!
//! The shards share these counts in memory: connections per shard and per address, updated when a
//! connection is opened or closed, under a lock that nothing else takes. This file decides; the
//! accept loop acts. A connection beyond a limit is closed at once, where Kafka leaves it in the
//! kernel's queue: so the client notices and can try another broker.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use rt::{Instant, Rate, RateLimiter, ShardId};

use crate::config::{ConnectionLimits, ConnectionRefusal};
use crate::shard::Broker;

/// The counts of one node, shared by all of its shards.
#[derive(Clone)]
pub(crate) struct ConnectionCounts(Arc<Mutex<Counts>>);

pub(crate) struct Counts {
    /// Invariant: the sum of these is the sum of `addresses`.
    pub(crate) shards: Vec<u32>,
    /// Only addresses with a connection.
    addresses: BTreeMap<IpAddr, u32>,
    creation: RateLimiter,
}

impl ConnectionCounts {
    /// The counts of the node to which this shard belongs.
    pub(crate) fn of(broker: &Broker) -> ConnectionCounts {
        let shards = broker.shard().count();
        broker.shard().common(|| ConnectionCounts::new(shards))
    }

    fn new(shards: u16) -> ConnectionCounts {
        let (shards, addresses) = (vec![0; usize::from(shards)], BTreeMap::new());
        ConnectionCounts(Arc::new(Mutex::new(Counts {
            shards,
            addresses,
            creation: RateLimiter::default(),
        })))
    }

    pub(crate) fn counts(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    /// Counts one more connection of `address`, on the shard with the fewest; if several have the
    /// fewest, `here` is preferred.
    pub(crate) fn admit(
        &self,
        here: ShardId,
        address: IpAddr,
        limits: &ConnectionLimits,
    ) -> Result<Admitted, ConnectionRefusal> {
        let mut counts = self.counts();
        let total: u32 = counts.shards.iter().sum();
        if total >= limits.total_max {
            return Err(ConnectionRefusal::Total { max: limits.total_max });
        }
        let of_address = counts.addresses.get(&address).copied().unwrap_or(0);
        let max = limits.of_address(&address);
        if of_address >= max {
            return Err(ConnectionRefusal::Address { max });
        }
        let shard = counts.least(here);
        counts.shards[usize::from(shard.0)] += 1;
        counts.addresses.insert(address, of_address + 1);
        drop(counts);
        Ok(Admitted { connections: self.clone(), shard, address })
    }

    /// Whether a connection may move between these shards. A few may follow their partitions; many
    /// connections of one partition would leave all the work to its shard.
    pub(crate) fn allows_move(&self, from: ShardId, to: ShardId) -> bool {
        let counts = self.counts();
        counts.shards[usize::from(to.0)] <= 2 * counts.shards[usize::from(from.0)]
    }

    /// How long the next connection has to wait for `max.connection.creation.rate`; if zero, the
    /// connection is counted.
    pub(crate) fn creation_delay(&self, now: Instant, rate_max: u32) -> Duration {
        if rate_max == i32::MAX as u32 {
            return Duration::ZERO;
        }
        // A rate of 0 would refuse every connection forever, also those of the operator's tools.
        let rate = Rate::per_second(rate_max.max(1));
        let creation = &self.counts().creation;
        match creation.admits(now, rate) {
            true => Duration::ZERO,
            false => creation.delay(now, rate),
        }
    }
}

impl Counts {
    fn least(&self, here: ShardId) -> ShardId {
        let here_count = self.shards[usize::from(here.0)];
        let least = (0u16..).zip(&self.shards).min_by_key(|(_, count)| **count);
        least.filter(|(_, count)| **count < here_count).map_or(here, |(shard, _)| ShardId(shard))
    }
}

/// A connection that counts until this is dropped.
pub(crate) struct Admitted {
    connections: ConnectionCounts,
    /// The shard that must serve it.
    pub shard: ShardId,
    address: IpAddr,
}

impl Admitted {
    /// Counts the connection on another shard from now on.
    pub(crate) fn move_to(&mut self, to: ShardId) {
        let mut counts = self.connections.counts();
        counts.shards[usize::from(self.shard.0)] -= 1;
        counts.shards[usize::from(to.0)] += 1;
        self.shard = to;
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        let mut counts = self.connections.counts();
        counts.shards[usize::from(self.shard.0)] -= 1;
        if let Some(count) = counts.addresses.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                counts.addresses.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: ShardId = ShardId(0);

    fn limits(total_max: u32, per_address_max: u32) -> ConnectionLimits {
        let (overrides, rate_max) = (BTreeMap::new(), i32::MAX as u32);
        ConnectionLimits { total_max, per_address_max, overrides, rate_max }
    }

    fn address(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    #[test]
    fn each_limit_refuses_and_a_connection_that_goes_makes_space() {
        let (connections, limits) = (ConnectionCounts::new(2), limits(3, 2));
        let first = connections.admit(HERE, address(1), &limits).expect("the first");
        let _second = connections.admit(HERE, address(1), &limits).expect("the second");
        let refusal = |last| connections.admit(HERE, address(last), &limits).err();
        assert_eq!(refusal(1), Some(ConnectionRefusal::Address { max: 2 }));
        let _other = connections.admit(HERE, address(2), &limits).expect("another address");
        assert_eq!(refusal(3), Some(ConnectionRefusal::Total { max: 3 }));
        drop(first);
        assert_eq!(refusal(1), None);
        assert_eq!(connections.counts().addresses.len(), 2, "what was refused is not counted");
    }

    #[test]
    fn an_override_beats_the_limit_of_all_addresses() {
        let connections = ConnectionCounts::new(1);
        let mut limits = limits(10, 0);
        limits.overrides.insert(address(7), 1);
        assert_eq!(
            connections.admit(HERE, address(1), &limits).err(),
            Some(ConnectionRefusal::Address { max: 0 })
        );
        let _kept = connections.admit(HERE, address(7), &limits).expect("one of one");
        assert_eq!(
            connections.admit(HERE, address(7), &limits).err(),
            Some(ConnectionRefusal::Address { max: 1 })
        );
    }

    #[test]
    fn connections_go_to_the_shard_with_the_fewest() {
        let (connections, limits) = (ConnectionCounts::new(3), limits(100, 100));
        let shards: Vec<u16> = (0..6)
            .map(|_| {
                let admitted = connections.admit(ShardId(1), address(1), &limits).expect("room");
                let shard = admitted.shard.0;
                std::mem::forget(admitted);
                shard
            })
            .collect();
        assert_eq!(shards, [1, 0, 2, 1, 0, 2]);
    }

    #[test]
    fn only_some_connections_move_to_the_same_shard() {
        let (connections, limits) = (ConnectionCounts::new(2), limits(100, 100));
        let admit = |_| connections.admit(HERE, address(1), &limits).expect("room");
        let mut all: Vec<_> = (0..24).map(admit).collect();
        for admitted in all.iter_mut().filter(|admitted| admitted.shard == HERE) {
            if connections.allows_move(HERE, ShardId(1)) {
                admitted.move_to(ShardId(1));
            }
        }
        assert_eq!(connections.counts().shards, [7, 17]);
        drop(all);
        assert_eq!(connections.counts().shards, [0, 0]);
    }

    #[test]
    fn a_rate_lets_a_second_of_them_through_and_then_one_at_a_time() {
        let connections = ConnectionCounts::new(1);
        let start = Instant::ZERO;
        assert!((0..10).all(|_| connections.creation_delay(start, 10).is_zero()));
        let wait = connections.creation_delay(start, 10);
        assert_eq!(wait, Duration::from_millis(100));
        assert!(connections.creation_delay(start + wait, 10).is_zero());
        assert!(!connections.creation_delay(start + wait, 10).is_zero());
        assert!(
            (0..1000).all(|_| connections.creation_delay(start, i32::MAX as u32).is_zero()),
            "no limit"
        );
    }
}
