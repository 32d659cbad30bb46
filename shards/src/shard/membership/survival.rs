//! Whether the cluster would go on if a rack were lost now, as this node sees it. Any shard.
//!
//! Only nodes that are up and replicas that are in sync count. So the answer for the other racks is no while one is down,
//! and until it has caught up.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{GroupId, Image, NodeId};

use crate::config::{BrokerView, TopicConfig};
use crate::shard::Broker;

/// What the loss of a rack would do.
pub(crate) struct RackLoss<'a> {
    pub rack: &'a str,
    pub nodes: BTreeSet<NodeId>,
    /// Whether most voters of the metadata would be left.
    pub metadata_survives: bool,
    /// Partitions that would refuse records with acks=all.
    pub partitions_at_risk: usize,
}

impl RackLoss<'_> {
    pub fn is_survived(&self) -> bool {
        self.metadata_survives && self.partitions_at_risk == 0
    }
}

/// One for each rack that a node names, by name. `in_sync` gives the nodes with in-sync replicas of a partition.
pub(crate) fn losses<'a>(
    broker: &Broker,
    image: &'a Image,
    in_sync: impl Fn(GroupId) -> Vec<NodeId>,
) -> Vec<RackLoss<'a>> {
    let mut racks = BTreeMap::<&str, BTreeSet<NodeId>>::new();
    for node in image.brokers() {
        if let Some(rack) = &node.rack {
            racks.entry(rack).or_default().insert(node.id);
        }
    }
    let left = |of: &[NodeId], lost: &BTreeSet<NodeId>| {
        of.iter().filter(|node| !lost.contains(node) && broker.nodes().is_alive(**node)).count()
    };
    let voters = broker.nodes().voters(image);
    let loss = |(rack, nodes)| {
        let metadata_survives = left(&voters, &nodes) > voters.len() / 2;
        RackLoss { rack, nodes, metadata_survives, partitions_at_risk: 0 }
    };
    let mut losses: Vec<RackLoss<'a>> = racks.into_iter().map(loss).collect();
    if losses.is_empty() {
        return losses;
    }
    let view = BrokerView::new(&broker.options().settings, image);
    for topic in image.topics() {
        let minimum = TopicConfig::min_insync_replicas(&topic.configs, &view);
        for partition in &topic.partitions {
            let (in_sync, needed) = (in_sync(partition.group), partition.needed_in_sync(minimum));
            for loss in &mut losses {
                loss.partitions_at_risk += usize::from(left(&in_sync, &loss.nodes) < needed);
            }
        }
    }
    losses
}
