//! The longest record batch that every node of the cluster accepts.
//!
//! A batch that does not fit into a file of the write-ahead log is staged, so it may be as long as a request. Release
//! 26be897 cannot take such a batch, nor anything after it. So nodes tell each other what their logs hold
//! ([`crate::shard::node_requests`]). The lowest limit holds for the metadata and the records of coordinators, and for all batches while
//! the format level allows that release to return. One per shard.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use metadata::{Image, NodeId, REPLICA_RECOVERY_LEVEL};
use net::registry::FRAME_MAX_BYTES;

use crate::config::{batches, BrokerView};
use crate::shard::{Broker, META_SHARD};

#[derive(Default)]
pub(crate) struct BatchLimits {
    /// What the other nodes accept. It still holds while a node is down.
    told: RefCell<BTreeMap<NodeId, u64>>,
    /// The node with the lowest limit and that limit, if it is lower than this node's own.
    lowest: Cell<Option<(NodeId, u64)>>,
    /// The limit of which the log has warned last.
    warned_of: Cell<u64>,
}

impl BatchLimits {
    pub(crate) fn note(&self, node: NodeId, batch_max_bytes: u64) {
        self.told.borrow_mut().insert(node, batch_max_bytes);
    }

    /// The lowest limit of another node, if it is lower than this node's own.
    pub(crate) fn lowest_bytes(&self) -> Option<u64> {
        self.lowest.get().map(|(_, bytes)| bytes)
    }

    /// Finds the lowest limit of the cluster's nodes.
    fn update(&self, image: &Image, own_bytes: u64) {
        let told = self.told.borrow();
        let members = told.iter().filter(|(node, _)| image.broker(**node).is_some());
        let lower = members.filter(|(_, bytes)| **bytes < own_bytes);
        let lowest = lower.min_by_key(|(_, bytes)| **bytes).map(|(node, bytes)| (*node, *bytes));
        self.lowest.set(lowest);
    }
}

impl Broker {
    /// The longest record batch that all nodes accept, even if a topic allows more.
    pub(crate) fn batch_max_bytes(&self) -> u64 {
        if self.nodes().network().is_none() || self.image().format_level() >= REPLICA_RECOVERY_LEVEL
        {
            return FRAME_MAX_BYTES.into();
        }
        let lowest = self.nodes().batch_limits().lowest_bytes();
        lowest.unwrap_or_else(|| self.own_batch_max_bytes())
    }

    pub(crate) fn own_batch_max_bytes(&self) -> u64 {
        self.options().batch_max_bytes(self.shard().count())
    }

    /// Applies the limits that the nodes of the cluster have told.
    pub(crate) fn limit_batches(&self) {
        let (image, limits) = (self.image(), self.nodes().batch_limits());
        let before = limits.lowest.get();
        limits.update(&image, self.own_batch_max_bytes());
        let changed = limits.lowest.get().filter(|lowest| Some(*lowest) != before);
        if let Some((node, bytes)) = changed.filter(|_| self.shard().id() == META_SHARD) {
            tracing::debug!("the WAL of node {node} limits metadata entries to {bytes} bytes");
        }
        let max_bytes = self.batch_max_bytes();
        self.groups().limit_proposals(max_bytes);
        self.groups().limit_controls(limits.lowest_bytes().unwrap_or(u64::MAX));
        let is_lowered = max_bytes < FRAME_MAX_BYTES.into() && image.is_formed();
        if !is_lowered || self.shard().id() != META_SHARD || limits.warned_of.get() == max_bytes {
            return;
        }
        let view = BrokerView::new(&self.options().settings, &image);
        let beyond = batches::beyond(&image, &view, max_bytes);
        if !beyond.is_empty() {
            limits.warned_of.set(max_bytes);
            let node = limits.lowest.get().map_or(self.node_id(), |(node, _)| node);
            tracing::warn!(
                "below format level {REPLICA_RECOVERY_LEVEL}, node {node} accepts batches of up to {max_bytes} bytes, because of \
                 its wal_budget_bytes and number of shards. These topics allow larger ones, which are refused with \
                 MESSAGE_TOO_LARGE: {}. Upgrade all nodes, and run `chronik-server cluster upgrade`",
                beyond.join(", ")
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use metadata::{Command, State};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn the_lowest_limit_of_all_members_holds() {
        let (mut state, limits) = (State::new(), BatchLimits::default());
        for node in [1, 2] {
            let (node, node_uuid) = (NodeId(node), Uuid::from_u128(node as u128));
            let command =
                Command::RegisterBroker { node, node_uuid, endpoints: Vec::new(), rack: None };
            state.apply(command, 0).unwrap();
        }
        let lowest = |own_bytes| {
            limits.update(&state.image(), own_bytes);
            limits.lowest.get()
        };
        assert_eq!(lowest(900), None);
        limits.note(NodeId(1), 800);
        limits.note(NodeId(2), 500);
        // It does not belong to the cluster any more.
        limits.note(NodeId(3), 100);
        assert_eq!(lowest(900), Some((NodeId(2), 500)));
        assert_eq!(lowest(500), None);
    }
}
