//! Chooses the node for another replica of a partition. New partitions, removals of nodes, the repair of racks
//! and topics that grow all ask here. Pure; any shard.
//!
//! In this order, the choice prefers: a rack with few replicas of the partition, a node that is not nearly full, for a new
//! partition a node with few replicas of its topic, a node with few replicas in all,
//! a node that follows this leader in few partitions, and the next higher id. So the work of a node
//! that fails is shared by all others. A node without a rack counts as a rack of its own. A copy must fit the budget.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use metadata::{GroupId, Image, NodeId, Tally};

use super::budget::Budget;

/// The racks of the nodes that have one.
#[derive(Default)]
pub(crate) struct Racks<'a>(BTreeMap<NodeId, &'a str>);

impl<'a> Racks<'a> {
    pub(crate) fn of(image: &'a Image) -> Racks<'a> {
        Racks(image.brokers().filter_map(|it| Some((it.id, it.rack.as_deref()?))).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn name(&self, node: NodeId) -> Option<&'a str> {
        self.0.get(&node).copied()
    }

    /// How many of `nodes` are in the rack of a node, if it has one.
    pub(crate) fn beside(&self, node: NodeId, nodes: &[NodeId]) -> usize {
        let rack = self.0.get(&node);
        nodes.iter().filter(|it| rack.is_some() && self.0.get(it) == rack).count()
    }

    /// Whether one rack has most of these nodes.
    pub(crate) fn has_majority(&self, nodes: &[NodeId]) -> bool {
        nodes.iter().any(|node| 2 * self.beside(*node, nodes) > nodes.len())
    }

    /// Whether a partition on these nodes could be in more of a cluster's racks. With three racks or more, also
    /// whether most of its replicas are in one: a record that it acknowledges may be in that rack alone.
    pub(crate) fn is_concentrated(&self, nodes: &[NodeId], rack_count: usize) -> bool {
        let possible = nodes.len().min(rack_count);
        self.count(nodes) < possible || possible >= 3 && self.has_majority(nodes)
    }

    /// In how many racks these nodes are.
    pub(crate) fn count(&self, nodes: &[NodeId]) -> usize {
        (0..nodes.len()).filter(|at| self.beside(nodes[*at], &nodes[..*at]) == 0).count()
    }
}

/// How the replicas of a cluster are distributed, with the choices that were made since.
#[derive(Default)]
pub(crate) struct Spread<'a> {
    pub(super) racks: Racks<'a>,
    pub(super) budget: Budget,
    replicas: BTreeMap<NodeId, usize>,
    /// The replicas of the topic that is getting new partitions.
    pub(super) of_topic: Option<BTreeMap<NodeId, usize>>,
    /// In how many partitions of a leader a node has a replica.
    follows: BTreeMap<(NodeId, NodeId), usize>,
    /// In how many of them it has the second replica, which leads when the leader fails.
    inherits: BTreeMap<(NodeId, NodeId), usize>,
}

impl<'a> Spread<'a> {
    pub(crate) fn of(image: &'a Image, budget: Budget) -> Spread<'a> {
        let Tally { wanted, follows, inherits, .. } = image.tally();
        let (replicas, follows, inherits) = (wanted.clone(), follows.clone(), inherits.clone());
        Spread { racks: Racks::of(image), budget, replicas, of_topic: None, follows, inherits }
    }

    /// One of `able` for an empty partition that is on `nodes`, its leader first. None if all of them have it.
    pub(super) fn choose_for_empty(&mut self, nodes: &[NodeId], able: &[NodeId]) -> Option<NodeId> {
        self.best(None, nodes, able)
    }

    /// The same for a copy of an existing partition. None also if it fits on none of them.
    pub(super) fn choose(
        &mut self,
        group: GroupId,
        nodes: &[NodeId],
        able: &[NodeId],
    ) -> Option<NodeId> {
        let fitting = able.iter().copied().filter(|node| self.budget.fits(group, *node));
        let chosen = self.best(Some(group), nodes, &fitting.collect::<Vec<_>>())?;
        self.budget.take(group, chosen);
        Some(chosen)
    }

    fn best(
        &mut self,
        group: Option<GroupId>,
        nodes: &[NodeId],
        able: &[NodeId],
    ) -> Option<NodeId> {
        let leader = nodes.first().copied();
        let rank = |node: &NodeId| {
            let in_rack = self.racks.beside(*node, nodes);
            let follows = leader.and_then(|leader| self.follows.get(&(leader, *node)));
            let replicas = self.replicas.get(node);
            (
                in_rack,
                self.budget.is_tight(group, *node),
                self.of_topic.as_ref().and_then(|counts| counts.get(node).copied()),
                replicas.copied().unwrap_or(0),
                follows.copied().unwrap_or(0),
                Some(*node) < leader,
                *node,
            )
        };
        let chosen = able.iter().copied().filter(|node| !nodes.contains(node)).min_by_key(rank)?;
        self.count(nodes, chosen);
        Some(chosen)
    }

    /// Moves replicas that share their rack to nodes of `able` in racks that have none, or at least two fewer if their rack
    /// has a majority. Returns whether any has moved.
    pub(crate) fn widen(&mut self, group: GroupId, nodes: &mut [NodeId], able: &[NodeId]) -> bool {
        let before = nodes.to_vec();
        // The first replica stays, so that leaders remain balanced. Full nodes give theirs away first.
        let mut places: Vec<usize> = (1..nodes.len()).collect();
        places.sort_by_key(|at| Reverse((self.replicas.get(&nodes[*at]).copied(), *at)));
        for at in places {
            let shared = self.racks.beside(nodes[at], nodes);
            if shared < 2 {
                continue;
            }
            let others_max = if 2 * shared > nodes.len() { shared - 2 } else { 0 };
            let free: Vec<NodeId> = able
                .iter()
                .copied()
                .filter(|it| self.racks.beside(*it, nodes) <= others_max)
                .collect();
            if let Some(new) = self.choose(group, nodes, &free) {
                self.replicas.entry(nodes[at]).and_modify(|count| *count -= 1);
                nodes[at] = new;
            }
        }
        nodes != before
    }

    /// Counts a replica on `node`, after those on `before`.
    pub(super) fn count(&mut self, before: &[NodeId], node: NodeId) {
        *self.replicas.entry(node).or_default() += 1;
        if let Some(counts) = &mut self.of_topic {
            *counts.entry(node).or_default() += 1;
        }
        if let Some(leader) = before.first() {
            *self.follows.entry((*leader, node)).or_default() += 1;
        }
    }

    /// Orders the followers of a new partition, so that the second replica is chosen round-robin.
    pub(super) fn order(&mut self, nodes: &mut [NodeId]) {
        let Some((leader, followers)) = nodes.split_first_mut() else { return };
        let inherits = |node: NodeId| self.inherits.get(&(*leader, node)).copied().unwrap_or(0);
        followers.sort_by_key(|node| (inherits(*node), *node < *leader, *node));
        if let [leader, heir, ..] = nodes {
            *self.inherits.entry((*leader, *heir)).or_default() += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Three replicas of each partition on nodes 1, 2, ... in these racks. Leaders are assigned round-robin.
    fn placed(racks: &[&'static str], partitions: usize) -> Vec<metadata::Assignment> {
        let all: Vec<NodeId> = (1..=racks.len() as i32).map(NodeId).collect();
        let racks =
            all.iter().copied().zip(racks.iter().copied()).filter(|(_, rack)| !rack.is_empty());
        let mut spread = Spread { racks: Racks(racks.collect()), ..Spread::default() };
        let leaders: Vec<NodeId> = all.iter().copied().cycle().take(partitions).collect();
        leaders.iter().for_each(|leader| spread.count(&[], *leader));
        let place = |leader: NodeId| {
            let mut nodes = vec![leader];
            while nodes.len() < 3 {
                nodes.push(spread.choose_for_empty(&nodes, &all).unwrap());
            }
            spread.order(&mut nodes);
            nodes
        };
        leaders.into_iter().map(place).collect()
    }

    #[test]
    fn every_rack_has_a_replica_and_its_nodes_share_them() {
        let placed = placed(&["a", "a", "a", "b", "b", "b", "c", "c", "c"], 9);
        for nodes in &placed {
            assert_eq!(nodes.iter().map(|node| (node.0 - 1) / 3).collect::<BTreeSet<_>>().len(), 3);
        }
        for node in (1..=9).map(NodeId) {
            assert_eq!(
                placed.iter().filter(|nodes| nodes.contains(&node)).count(),
                3,
                "{placed:?}"
            );
        }
    }

    #[test]
    fn no_rack_keeps_a_majority_of_five_replicas() {
        let all: Vec<NodeId> = (0..9).map(NodeId).collect();
        let racks = all.iter().map(|node| (*node, ["a", "b", "c"][node.0 as usize / 3]));
        let mut spread = Spread { racks: Racks(racks.collect()), ..Spread::default() };
        let mut nodes = [0, 1, 2, 3, 6].map(NodeId);
        assert!(spread.racks.has_majority(&nodes) && spread.widen(GroupId(1), &mut nodes, &all));
        assert!(
            !spread.racks.has_majority(&nodes) && !spread.widen(GroupId(1), &mut nodes, &all),
            "{nodes:?}"
        );
    }

    #[test]
    fn all_other_nodes_follow_a_leader_and_take_over_from_it() {
        for count in [3, 6] {
            let placed = placed(&vec![""; count], 20 * count);
            for leader in (1..=count as i32).map(NodeId) {
                let led = || placed.iter().filter(|nodes| nodes[0] == leader);
                let followers: BTreeSet<_> = led().flat_map(|nodes| &nodes[1..]).collect();
                let heirs: BTreeSet<_> = led().map(|nodes| nodes[1]).collect();
                assert_eq!((followers.len(), heirs.len()), (count - 1, count - 1), "{placed:?}");
            }
        }
    }
}
