//! Whether the cluster would go on if a rack were lost now, as this node sees it. Any shard.
//!
//! Only replicas count that are in sync, on nodes that are up and have space. So the result for the other racks is no while one is down,
//! and until it has caught up.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{GroupId, Image, NodeId, Partition, Reassignment, META_GROUP};

use crate::cluster::placement::Racks;
use crate::config::spare_replicas::demandable;
use crate::config::{BrokerView, TopicConfig};
use crate::shard::leaders::reach::links_of;
use crate::shard::nodes::links::Links;
use crate::shard::nodes::view::Service;
use crate::shard::Broker;

/// The topics that are named for each rack.
const TOPICS_MAX: usize = 10;

/// What the loss of a rack would do.
pub(crate) struct RackLoss<'a> {
    pub rack: &'a str,
    pub nodes: BTreeSet<NodeId>,
    /// Whether most voters of the metadata would be left, and reach each other.
    pub metadata_survives: bool,
    /// Partitions that would refuse records with acks=all.
    pub partitions_at_risk: usize,
    /// The first of their topics.
    pub topics_at_risk: Vec<&'a str>,
}

impl<'a> RackLoss<'a> {
    pub(crate) fn is_survived(&self) -> bool {
        self.metadata_survives && self.partitions_at_risk == 0
    }

    /// Counts a partition. Those of one topic follow each other.
    fn note_risk(&mut self, topic: &'a str) {
        self.partitions_at_risk += 1;
        if self.topics_at_risk.len() < TOPICS_MAX && self.topics_at_risk.last() != Some(&topic) {
            self.topics_at_risk.push(topic);
        }
    }
}

/// Whom the voters of the metadata reach. They are asked only if there is a rack to lose.
pub(crate) async fn links(broker: &Broker) -> Links {
    let image = broker.image();
    match broker.nodes().network().is_some() && !Racks::of(&image).is_empty() {
        true => links_of(broker, broker.nodes().voters(&image)).await,
        false => Links::default(),
    }
}

/// One for each rack that a node names, by name. `in_sync` gives the nodes with in-sync replicas of a partition.
pub(crate) fn losses<'a>(
    broker: &Broker,
    image: &'a Image,
    links: &Links,
    in_sync: impl Fn(GroupId) -> Vec<NodeId>,
) -> Vec<RackLoss<'a>> {
    let mut racks = BTreeMap::<&str, BTreeSet<NodeId>>::new();
    for node in image.brokers() {
        if let Some(rack) = &node.rack {
            racks.entry(rack).or_default().insert(node.id);
        }
    }
    let voters = broker.nodes().voters(image);
    let controller = broker.cluster().leader_of(META_GROUP);
    let writing = broker.cluster().nodes_that(|view| view.counts_for(Service::Writes));
    let loss = |(rack, nodes): (_, BTreeSet<NodeId>)| {
        let left = Vec::from_iter(voters.iter().copied().filter(|node| !nodes.contains(node)));
        let metadata_survives = links.join(&left, controller, voters.len() / 2 + 1).is_ok();
        RackLoss {
            rack,
            nodes,
            metadata_survives,
            partitions_at_risk: 0,
            topics_at_risk: Vec::new(),
        }
    };
    let mut losses: Vec<RackLoss<'a>> = racks.into_iter().map(loss).collect();
    if losses.is_empty() {
        return losses;
    }
    let view = BrokerView::new(&broker.options().settings, image);
    for topic in image.topics() {
        let minimum = TopicConfig::min_insync_replicas(&topic.configs, &view);
        for partition in &topic.partitions {
            let mut able = in_sync(partition.group);
            let needed = needed(partition, &able, demandable(image, partition.group, minimum));
            able.retain(|node| writing.contains(node));
            for loss in &mut losses {
                let left = able.iter().filter(|node| !loss.nodes.contains(node)).count();
                if left < needed {
                    loss.note_risk(&topic.name);
                }
            }
        }
    }
    losses
}

/// How many replicas a write needs.
fn needed(partition: &Partition, in_sync: &[NodeId], minimum: usize) -> usize {
    partition.needed_in_sync(minimum).max(likely_voters(partition, in_sync) / 2 + 1)
}

/// In a reassignment, new replicas that are in sync vote beside the old ones. Only the leader knows for sure.
pub(crate) fn likely_voters(partition: &Partition, in_sync: &[NodeId]) -> usize {
    let voters = |reassignment: &Reassignment| {
        reassignment.from.iter().chain(in_sync).collect::<BTreeSet<_>>().len()
    };
    partition.reassignment.as_ref().map_or(partition.replicas.len(), voters)
}

#[cfg(test)]
mod tests {
    use metadata::Replica;
    use wal::{ReplicaId, Term};

    use super::*;

    #[test]
    fn a_reassignment_needs_a_majority_of_old_and_new_voters() {
        let nodes = |ids: &[i32]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
        let replica = |id: i32| Replica { id: ReplicaId(id as u64), node: NodeId(id) };
        let partition = Partition {
            group: GroupId(7),
            first_term: Term(1),
            replicas: [3, 1, 2, 4, 5].map(replica).to_vec(),
            first_voters: Vec::new(),
            reassignment: Some(Reassignment {
                began: 9,
                from: nodes(&[3, 1, 2]),
                to: nodes(&[3, 4, 5]),
            }),
        };
        assert_eq!(needed(&partition, &nodes(&[1, 2, 3]), 1), 2);
        assert_eq!(needed(&partition, &nodes(&[1, 2, 3, 4]), 1), 3);
    }
}
