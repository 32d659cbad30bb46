//! New assignments for existing partitions: with another node in place of one, or with more nodes.
//!
//! Each result counts in the [`Spread`], so the partitions of one plan go to different nodes. None
//! means that no node of `able` is suitable and has space. Pure; any shard.

use metadata::{Assignment, GroupId, NodeId, Partition};

use super::{Racks, Spread};

impl Spread<'_> {
    /// Another node takes the place of `node`, also as the preferred leader or as the spare.
    pub(crate) fn replaced(
        &mut self,
        partition: &Partition,
        node: NodeId,
        able: &[NodeId],
    ) -> Option<Assignment> {
        let mut nodes = partition.wanted_nodes();
        let place = nodes.iter().position(|other| *other == node)?;
        nodes.remove(place);
        nodes.insert(place, self.successor(partition.group, node, &nodes, able)?);
        Some(nodes)
    }

    /// The same for a node that may return, so its substitute must not weaken the rack tolerance.
    pub(crate) fn without_dead(
        &mut self,
        partition: &Partition,
        node: NodeId,
        able: &[NodeId],
    ) -> Option<Assignment> {
        let mut nodes = partition.wanted_nodes();
        nodes.retain(|other| *other != node);
        let substitutes = self.racks.substitutes(partition, node, able);
        // It comes last, so that the partition keeps its leader.
        nodes.push(self.successor(partition.group, node, &nodes, &substitutes)?);
        Some(nodes)
    }

    /// If possible, a node with which the partition survives the loss of the same racks as with `old`.
    fn successor(
        &mut self,
        group: GroupId,
        old: NodeId,
        staying: &[NodeId],
        able: &[NodeId],
    ) -> Option<NodeId> {
        let racks = &self.racks;
        let keeps_racks = |node: &NodeId| {
            racks.name(*node) == racks.name(old)
                || racks.beside(*node, staying) < racks.beside(old, staying).max(1)
        };
        let preferred = Vec::from_iter(able.iter().copied().filter(keeps_racks));
        self.choose(group, staying, &preferred).or_else(|| self.choose(group, staying, able))
    }

    /// Gives the partition this number of replicas. A `leader` comes first, and the others follow by id.
    pub(crate) fn grown(
        &mut self,
        partition: &Partition,
        replicas: usize,
        leader: Option<NodeId>,
        able: &[NodeId],
    ) -> Option<Assignment> {
        let mut nodes = partition.wanted_nodes();
        while nodes.len() < replicas {
            nodes.push(self.choose(partition.group, &nodes, able)?);
        }
        if let Some(leader) = leader {
            nodes.sort_by_key(|node| (*node < leader, *node));
        }
        Some(nodes)
    }

    /// Where a partition begins empty: on those of its nodes that are able, and on others in place
    /// of the rest.
    pub(crate) fn emptied(&mut self, partition: &Partition, able: &[NodeId]) -> Assignment {
        let mut nodes = partition.wanted_nodes();
        let replicas = nodes.len();
        nodes.retain(|node| able.contains(node));
        while nodes.len() < replicas {
            let Some(node) = self.choose_for_empty(&nodes, able) else { break };
            nodes.push(node);
        }
        nodes
    }
}

impl Racks<'_> {
    /// The nodes that can replace `node` without leaving the partition in fewer racks, or giving
    /// one rack a majority of its replicas.
    pub(crate) fn substitutes(
        &self,
        partition: &Partition,
        node: NodeId,
        able: &[NodeId],
    ) -> Vec<NodeId> {
        let before = partition.wanted_nodes();
        let is_suitable = |target: &NodeId| {
            let after =
                Vec::from_iter(before.iter().map(|old| if *old == node { *target } else { *old }));
            !before.contains(target)
                && self.count(&after) >= self.count(&before)
                && (!self.has_majority(&after) || self.has_majority(&before))
        };
        able.iter().copied().filter(is_suitable).collect()
    }
}
