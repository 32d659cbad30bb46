//! Initial members that nobody has counted beforehand: all nodes that a directory, such as DNS, names.
//!
//! Nodes may have different views of the directory, and each view may change. A node's list is the nodes of its own
//! view. It is ready to vote when the view is steady, names enough nodes, and all of them have responded. As with an
//! expected number, no cluster is proposed until *all* nodes of the list have promised with the same list.
//!
//! A node that has voted never drops a node from its list, but it may add some, so that a directory which grows
//! during a ballot stops nobody. That is safe: if two lists share a node, then the later one of that node contains
//! the proposer of the earlier one, whose promise either reports its cluster or ends its ballot.

use crate::config::InitialMembers;
use crate::formation::{Formation, Mutation, Stage};
use crate::gate::PeerState;
use crate::peers::PeerSet;

/// Fewer nodes in a directory are more likely the first part of a cluster than all of it.
pub const NAMED_MIN: u16 = 3;

/// One node's view of the directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Named {
    /// The nodes that have responded at its addresses. This node is among them if an address leads to it.
    pub nodes: PeerSet,
    /// How many nodes it names, including those that have not responded.
    pub count: u16,
    /// It has not changed for so long that no other node should have an older view.
    pub is_steady: bool,
}

impl Formation {
    /// Sets the current view. It has an effect only with [`InitialMembers::Named`].
    pub fn set_named(&mut self, named: Named) {
        let (was_ready, list) = (self.is_view_ready(), self.list);
        self.named = named;
        self.look();
        if self.list != list || self.is_view_ready() != was_ready {
            // The others wait for this node, or must stop counting on it.
            self.until_poll = 1;
        }
    }

    /// Whether a directory gives the initial members.
    pub(crate) fn is_named(&self) -> bool {
        self.config.initial_members == InitialMembers::Named
    }

    /// Whether the nodes of the current view may form a cluster.
    pub(crate) fn is_view_ready(&self) -> bool {
        let Named { nodes, count, is_steady } = self.named;
        let is_enough = count >= self.rules.named_min.into() || self.is_mutated(Mutation::FewNamed);
        let is_steady = is_steady || self.is_mutated(Mutation::UnsteadyView);
        is_enough && is_steady && nodes.len() == count.into()
    }

    /// How many initial members there are to be.
    pub(crate) fn named_initial_members(&self) -> usize {
        match self.is_guess() && !self.is_view_ready() {
            true => self.named.count.max(self.rules.named_min.into()).into(),
            false => self.list.len(),
        }
    }

    /// The nodes that do not fit this node's view, as sentences for operators.
    pub(crate) fn other_views(&self) -> Vec<String> {
        let (count, ours) = (self.initial_members(), self.list);
        let seen = self.seen.iter().filter(|_| self.is_named());
        let texts = seen.filter_map(|(node, seen)| match self.peer_state(*node) {
            PeerState::OtherList(theirs) => Some(format!(
                "node {node} expects {} founding members and has found {theirs}, and this node {count} and \
                 {ours}: no cluster is founded until all nodes read the same service records, or have the same \
                 bootstrap_expect",
                seen.expected
            )),
            PeerState::Member(_) if !ours.contains(*node) => Some(format!(
                "node {node} belongs to a cluster, so this node founds none: add a service record for node \
                 {node}, through which this node can join"
            )),
            _ => None,
        });
        texts.collect()
    }

    /// Brings the list up to date with the view.
    pub(crate) fn follow_view(&mut self) {
        let (nodes, voted) = (self.named.nodes, self.stored.list);
        let keeps_all = voted.is_subset(nodes) || self.is_mutated(Mutation::ListShrinks);
        let grows = keeps_all && self.is_view_ready() && self.gaps.unknown.is_empty();
        let list = if self.is_guess() || grows { nodes } else { voted };
        if list != self.list && matches!(self.stage, Stage::Proposing(_)) {
            // A ballot belongs to the list with which it began.
            self.stage = Stage::Waiting;
        }
        self.list = list;
    }
}
