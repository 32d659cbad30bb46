//! Sums over all topics, which each change keeps current, so that nobody scans the topics for them.
//!
//! They follow from the topics alone, and are in no snapshot. Maps have no entries of 0. Pure.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{GroupId, NodeId};
use crate::image::{Partition, Topic};
use crate::sizes;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The memory of the topics, as [`sizes`] estimates it.
    pub(crate) bytes: usize,
    /// The replicas on each node, with those that are about to leave it.
    pub replicas: BTreeMap<NodeId, usize>,
    /// The replicas that each node is to keep.
    pub wanted: BTreeMap<NodeId, usize>,
    /// How many partitions of clients' topics each node is the preferred leader of.
    pub leads: BTreeMap<NodeId, usize>,
    /// By leader and node: in how many of the leader's partitions the node is to keep a replica.
    pub follows: BTreeMap<(NodeId, NodeId), usize>,
    /// In how many of them it has the second replica, which leads when the leader fails.
    pub inherits: BTreeMap<(NodeId, NodeId), usize>,
    /// The partitions whose replicas move or are re-replicated.
    pub reassigning: BTreeSet<GroupId>,
}

impl Tally {
    /// One version of a topic takes the place of another.
    pub(crate) fn replace(&mut self, old: Option<&Topic>, new: Option<&Topic>) {
        self.bytes -= old.map_or(0, sizes::of_whole_topic);
        self.bytes += new.map_or(0, sizes::of_whole_topic);
        for (topic, other, step) in [(old, new, -1), (new, old, 1)] {
            let Some(topic) = topic else { continue };
            for (number, partition) in topic.partitions.iter().enumerate() {
                if other.and_then(|other| other.partitions.get(number)) != Some(partition) {
                    self.count(partition, topic.is_internal(), step);
                }
            }
        }
    }

    pub(crate) fn count(&mut self, partition: &Partition, is_internal: bool, step: isize) {
        partition.replicas.iter().for_each(|replica| add(&mut self.replicas, replica.node, step));
        if let Some(preferred) = partition.replicas.first().filter(|_| !is_internal) {
            add(&mut self.leads, preferred.node, step);
        }
        let nodes = partition.wanted_nodes();
        nodes.iter().for_each(|node| add(&mut self.wanted, *node, step));
        if let [leader, followers @ ..] = &nodes[..] {
            followers.iter().for_each(|node| add(&mut self.follows, (*leader, *node), step));
        }
        if let [leader, heir, ..] = nodes[..] {
            add(&mut self.inherits, (leader, heir), step);
        }
        if step > 0 && partition.reassignment.is_some() {
            self.reassigning.insert(partition.group);
        } else {
            self.reassigning.remove(&partition.group);
        }
    }
}

fn add<K: Ord + Copy>(counts: &mut BTreeMap<K, usize>, key: K, step: isize) {
    let count = counts.entry(key).or_default();
    *count = count.checked_add_signed(step).expect("a count never falls below zero");
    if *count == 0 {
        counts.remove(&key);
    }
}
