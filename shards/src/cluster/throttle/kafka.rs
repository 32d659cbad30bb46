//! Kafka's replication throttles, which `kafka-reassign-partitions.sh --throttle` sets. Any shard.
//!
//! A broker's `leader.replication.throttled.rate` limits what it sends to lagging followers, and its
//! `follower.replication.throttled.rate` what it receives while it lags. Each applies to the replicas that their
//! topic lists as throttled.

use std::collections::BTreeSet;

use metadata::{ConfigResource, Image, NodeId};
use wal::GroupId;

use super::{sends, Limit, KAFKA_LEADER_KEY};
use crate::shard::Broker;

/// The keys of a rate and of its list of replicas.
const LEADER: (&str, &str) =
    ("leader.replication.throttled.rate", "leader.replication.throttled.replicas");
const FOLLOWER: (&str, &str) =
    ("follower.replication.throttled.rate", "follower.replication.throttled.replicas");

/// One rate of one node.
pub(super) struct Setting {
    bytes_per_second: u64,
    /// The node whose follower replicas are throttled. `None` for the leader replicas of this node.
    follower: Option<NodeId>,
    groups: BTreeSet<GroupId>,
}

pub(super) fn configured(image: &Image, own: NodeId) -> Vec<Setting> {
    let followers = image.brokers().map(|it| Setting::of(image, FOLLOWER, it.id, Some(it.id)));
    followers.chain([Setting::of(image, LEADER, own, None)]).flatten().collect()
}

impl Setting {
    fn of(
        image: &Image,
        (rate_key, list_key): (&str, &str),
        node: NodeId,
        follower: Option<NodeId>,
    ) -> Option<Setting> {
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
        Some(Setting { bytes_per_second, follower, groups })
    }

    pub(crate) fn limit(&self, broker: &Broker, image: &Image) -> Limit {
        let (mut groups, mut copying) = (Vec::new(), Vec::new());
        for found in self.groups.iter().filter_map(|group| image.partition_by_group(*group)) {
            let (partition, group) = (found.partition, found.partition.group);
            let in_sync = broker.cluster().in_sync(image, group);
            let lags = match self.follower {
                Some(node) if in_sync.contains(&node) => continue,
                Some(node) => partition.is_on(node),
                None => in_sync.len() < partition.replicas.len() && sends(broker, group),
            };
            groups.push(group);
            copying.extend(lags.then_some(group));
        }
        let key = KAFKA_LEADER_KEY + self.follower.map_or(0, |node| 1 + node.0.unsigned_abs());
        Limit {
            key,
            bytes_per_second: self.bytes_per_second,
            groups,
            copying,
            adds_produced: false,
        }
    }
}
