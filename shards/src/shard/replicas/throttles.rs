//! Kafka's replication throttles, which `kafka-reassign-partitions.sh --throttle` sets. One task per shard.
//!
//! A broker's `leader.replication.throttled.rate` limits what it sends to lagging followers, and its
//! `follower.replication.throttled.rate` what it receives while it lags. Each applies to the replicas that their
//! topic lists as throttled. Leaders enforce both: each shard gets the share of the lagging partitions that it leads.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metadata::{ConfigResource, Image, NodeId};
use wal::GroupId;

use crate::shard::Broker;

const INTERVAL: Duration = Duration::from_millis(250);
/// The keys of a rate and of its list of replicas.
const LEADER: (&str, &str) =
    ("leader.replication.throttled.rate", "leader.replication.throttled.replicas");
const FOLLOWER: (&str, &str) =
    ("follower.replication.throttled.rate", "follower.replication.throttled.replicas");
/// The key of the leader's budget among those of the Raft groups. The followers' budgets come after it.
const LEADER_BUDGET: u32 = 1;

/// One rate of one node.
struct Throttle {
    bytes_per_second: u64,
    /// The node whose follower replicas are throttled. `None` for the leader replicas of this node.
    follower: Option<NodeId>,
    groups: BTreeSet<GroupId>,
}

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    let (mut throttles, mut version) = (BTreeMap::<u32, Throttle>::new(), 0);
    loop {
        broker.shard().sleep(INTERVAL).await;
        let image = broker.image();
        if std::mem::replace(&mut version, image.version()) != image.version() {
            let before = std::mem::replace(&mut throttles, configured(&image, broker.node_id()));
            for key in before.into_keys().filter(|key| !throttles.contains_key(key)) {
                broker.groups().limit_reads_of(key, BTreeSet::new(), 0);
            }
        }
        for (key, throttle) in &throttles {
            throttle.allow(&broker, &image, *key);
        }
    }
}

fn configured(image: &Image, own: NodeId) -> BTreeMap<u32, Throttle> {
    let leader = (LEADER_BUDGET, Throttle::of(image, LEADER, own, None));
    let followers = image.brokers().map(|it| {
        (
            LEADER_BUDGET + 1 + it.id.0.unsigned_abs(),
            Throttle::of(image, FOLLOWER, it.id, Some(it.id)),
        )
    });
    followers.chain([leader]).filter_map(|(key, throttle)| Some((key, throttle?))).collect()
}

impl Throttle {
    fn of(
        image: &Image,
        (rate_key, list_key): (&str, &str),
        node: NodeId,
        follower: Option<NodeId>,
    ) -> Option<Throttle> {
        let rate = |resource| image.configs(&resource)?.get(rate_key)?.parse().ok();
        let bytes_per_second =
            rate(ConfigResource::Broker(node)).or_else(|| rate(ConfigResource::AllBrokers))?;
        let mut groups = BTreeSet::new();
        for topic in image.topics() {
            let Some(list) = topic.configs.get(list_key) else { continue };
            let listed = list.split(',').filter_map(|replica| {
                let (partition, broker) = replica.split_once(':')?;
                (broker.parse() == Ok(node.0))
                    .then(|| topic.partitions.get(partition.parse::<usize>().ok()?))?
            });
            let all = topic.partitions.iter().filter(|_| list == "*");
            groups.extend(listed.chain(all).map(|partition| partition.group));
        }
        Some(Throttle { bytes_per_second, follower, groups })
    }

    /// Gives this shard its bytes for the next interval.
    fn allow(&self, broker: &Broker, image: &Image, key: u32) {
        let (mut limited, mut lagging, mut lagging_here) = (BTreeSet::new(), 0, 0);
        for found in self.groups.iter().filter_map(|group| image.partition_by_group(*group)) {
            let (partition, group) = (found.partition, found.partition.group);
            let leads = broker.led_in(group).is_some();
            let in_sync = broker.in_sync(image, group);
            let lags = match self.follower {
                Some(node) => partition.is_on(node) && !in_sync.contains(&node),
                None => leads && in_sync.len() < partition.replicas.len(),
            };
            // A reassignment may begin within the interval.
            let may_lag = self.follower.is_none_or(|node| !in_sync.contains(&node));
            let is_here = broker.shard_of(group) == broker.shard().id();
            limited.extend((is_here && may_lag).then_some(group));
            lagging += u32::from(lags);
            lagging_here += u32::from(lags && leads && is_here);
        }
        let share = f64::from(lagging_here) / f64::from(lagging.max(1));
        let bytes = self.bytes_per_second as f64 * share * INTERVAL.as_secs_f64();
        broker.groups().limit_reads_of(key, limited, bytes.ceil() as u64);
    }
}
