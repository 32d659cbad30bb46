//! Limits the rate at which replicas are copied. One [`Throttle`] per shard enforces all settings.
//!
//! A setting only says which partitions it covers, as a [`Limit`]: `settings.rs` has those of `cluster
//! rebalance` and the balancer, and `kafka.rs` Kafka's. The leaders enforce it, through the read budgets
//! of their Raft groups. Each shard takes the share of the copying partitions that it leads.

mod kafka;
pub(crate) mod settings;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use metadata::GroupId;

use crate::shard::Broker;

/// The shares are recomputed after this time, and unused bytes are lost. With more, a shard whose
/// leaderships have changed keeps a wrong share for longer; with less, long lists cost more CPU time.
const INTERVAL: Duration = Duration::from_millis(200);
/// The bytes of an interval are granted in slices, because producers would wait behind one burst.
const SLICES: u32 = 16;

/// A replica that was asked for a chunk of a snapshot keeps its share for this long.
const SNAPSHOT_PAUSE_MAX: Duration = Duration::from_secs(2);

/// The keys of the read budgets. Those of Kafka's followers come after that of its leader.
const REBALANCE_KEY: u32 = 0;
const KAFKA_LEADER_KEY: u32 = 1;
const BALANCER_KEY: u32 = u32::MAX;

/// One rate, and the partitions that share it.
struct Limit {
    key: u32,
    bytes_per_second: u64,
    /// The partitions that it covers, on all shards and nodes.
    groups: Vec<GroupId>,
    /// Those of them that have something to copy.
    copying: Vec<GroupId>,
    /// What producers write comes on top, so that the copy of a busy partition ends too.
    adds_produced: bool,
}

#[derive(Default)]
pub(crate) struct Throttle {
    /// The version of the image that `kafka` and `rates` are from.
    version: u64,
    kafka: Vec<kafka::Setting>,
    /// This shard's bytes per second, by the key of the budget.
    rates: BTreeMap<u32, f64>,
    /// What had been produced at the last division, to the partitions for which that counts.
    produced: BTreeMap<GroupId, u64>,
}

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker, throttle: Rc<RefCell<Throttle>>) {
    let mut granted_at = broker.shard().now();
    loop {
        throttle.borrow_mut().divide(&broker);
        let began = broker.shard().now();
        let slices =
            if throttle.borrow().rates.values().any(|rate| *rate > 0.0) { SLICES } else { 1 };
        for slice in 1..=slices {
            let now = broker.shard().now();
            // A pause must not be made up for with a burst.
            let time = (now - std::mem::replace(&mut granted_at, now)).min(2 * INTERVAL);
            for (key, rate) in throttle.borrow().rates.iter().filter(|(_, rate)| **rate > 0.0) {
                broker.groups().raise_read_budget(*key, (rate * time.as_secs_f64()).ceil() as u64);
            }
            broker.shard().sleep_until(began + INTERVAL * slice / slices).await;
        }
    }
}

impl Throttle {
    /// Covers the reassignments of a new image at once. To be called before any of them begins.
    pub(crate) fn cover(&mut self, broker: &Broker) {
        if self.version != broker.image().version() {
            self.divide(broker);
        }
    }

    fn divide(&mut self, broker: &Broker) {
        let image = broker.image();
        if std::mem::replace(&mut self.version, image.version()) != image.version() {
            self.kafka = kafka::configured(&image, broker.node_id());
        }
        let of_reassignments =
            [settings::of_rebalance(&image), settings::of_balancer(broker, &image)];
        let of_kafka = self.kafka.iter().map(|setting| setting.limit(broker, &image));
        let limits = Vec::from_iter(of_reassignments.into_iter().flatten().chain(of_kafka));
        let (ended, before) = (std::mem::take(&mut self.rates), std::mem::take(&mut self.produced));
        let is_here = |group: &GroupId| broker.shard_of(*group) == broker.shard().id();
        let leads = |group: &GroupId| is_here(group) && sends(broker, *group);
        for Limit { key, bytes_per_second, groups, copying, adds_produced } in limits {
            // Those that others lead are covered too, because this shard may lead them soon.
            let groups = BTreeSet::from_iter(groups.into_iter().filter(is_here));
            let led = Vec::from_iter(copying.iter().copied().filter(leads));
            let share = led.len() as f64 / copying.len().max(1) as f64;
            self.rates.insert(key, bytes_per_second as f64 * share);
            let mut extra_bytes = 0;
            for group in led.into_iter().filter(|_| adds_produced) {
                let Some(partition) = broker.partition(group) else { continue };
                let produced = partition.borrow().traffic().bytes_in.get();
                self.produced.insert(group, produced);
                extra_bytes += before.get(&group).map_or(0, |last| produced.saturating_sub(*last));
            }
            broker.groups().limit_reads(key, groups, extra_bytes);
        }
        for key in ended.into_keys().filter(|key| !self.rates.contains_key(key)) {
            broker.groups().limit_reads(key, BTreeSet::new(), 0);
        }
    }
}

/// Whether this node is the source of a partition's copies. A follower keeps fetching a snapshot from
/// the replica that has offered it, even if that no longer leads.
fn sends(broker: &Broker, group: GroupId) -> bool {
    let asked_at = || broker.partition(group)?.borrow().snapshot_asked_at;
    broker.cluster().led_in(group).is_some()
        || asked_at().is_some_and(|at| broker.shard().now() < at + SNAPSHOT_PAUSE_MAX)
}
