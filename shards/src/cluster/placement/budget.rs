//! The disk space that a plan may use on each node, and the sizes of the partitions that it places.
//!
//! `membership/budget.rs` measures both. Pure; any shard.

use std::collections::BTreeMap;

use metadata::{GroupId, NodeId};

use crate::shard::disks::headroom::{Headroom, Margin};

/// The default has no limits.
#[derive(Debug, Default)]
pub(crate) struct Budget {
    /// A node that is missing has no known limit.
    pub headrooms: BTreeMap<NodeId, Headroom>,
    /// A partition that is missing fits only such a node.
    pub sizes: BTreeMap<GroupId, u64>,
}

impl Budget {
    /// For replicas that start empty, which fit anywhere, but should avoid these nodes.
    pub(crate) fn avoiding(nodes: impl Iterator<Item = NodeId>) -> Budget {
        Budget {
            headrooms: nodes.map(|node| (node, Headroom::NONE)).collect(),
            ..Budget::default()
        }
    }

    pub(super) fn fits(&self, group: GroupId, node: NodeId) -> bool {
        let Some(headroom) = self.headrooms.get(&node) else { return true };
        self.sizes.get(&group).is_some_and(|&bytes| {
            bytes == 0
                || bytes < headroom.least_spare_bytes
                    && headroom.after(bytes).keeps(Margin::Planned)
        })
    }

    /// Whether other nodes should be preferred to this one, for a replica of a partition or for an empty one.
    pub(super) fn is_tight(&self, group: Option<GroupId>, node: NodeId) -> bool {
        let bytes = group.and_then(|group| self.sizes.get(&group)).copied().unwrap_or(0);
        self.headrooms
            .get(&node)
            .is_some_and(|headroom| !headroom.after(bytes).keeps(Margin::Preferred))
    }

    /// Whether a node's replicas, with a copy of this partition, take at most this part of its space.
    pub(super) fn stays_within(&self, fill_max: f64, group: GroupId, node: NodeId) -> bool {
        let bytes = self.sizes.get(&group).copied().unwrap_or(0);
        let fits = |headroom: &Headroom| {
            let capacity = headroom.held_bytes as f64 + headroom.spare_bytes as f64;
            headroom.after(bytes).held_bytes as f64 <= fill_max * capacity
        };
        bytes == 0 || self.headrooms.get(&node).is_none_or(fits)
    }

    pub(super) fn take(&mut self, group: GroupId, node: NodeId) {
        let bytes = self.sizes.get(&group).copied().unwrap_or(0);
        self.headrooms.entry(node).and_modify(|headroom| *headroom = headroom.after(bytes));
    }
}
