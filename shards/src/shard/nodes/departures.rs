//! Since when other nodes are gone. One per shard.
//!
//! Clients are shown such a node for a while, as Kafka shows a broker until its session ends. If a coordinator
//! leaves the list of brokers while requests to it are under way, transactions of librdkafka hang for good.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metadata::NodeId;
use rt::Instant;

/// The default of Kafka's `broker.session.timeout.ms`.
const SHOWN_FOR: Duration = Duration::from_secs(9);

#[derive(Default)]
pub struct Departures {
    /// None for a node that is up. Nodes that were never up are missing.
    left: RefCell<BTreeMap<NodeId, Option<Instant>>>,
    /// When this shard has first seen each member, with its present data folder.
    known: RefCell<BTreeMap<NodeId, Instant>>,
    /// Members that have the id of an earlier one.
    replacements: RefCell<BTreeSet<NodeId>>,
}

impl Departures {
    pub fn note(&self, node: NodeId, is_up: bool, now: Instant) {
        let mut nodes = self.left.borrow_mut();
        if is_up {
            nodes.insert(node, None);
        } else if let Some(since) = nodes.get_mut(&node) {
            since.get_or_insert(now);
        }
    }

    pub fn note_new(&self, member: NodeId, now: Instant) {
        if self.known.borrow_mut().insert(member, now).is_some() {
            self.replacements.borrow_mut().insert(member);
        }
    }

    /// When a member was admitted in place of an earlier one, if this shard has seen both.
    pub fn replaced_at(&self, member: NodeId) -> Option<Instant> {
        self.known_since(member).filter(|_| self.replacements.borrow().contains(&member))
    }

    /// Since when this shard could have heard of a member.
    pub fn known_since(&self, member: NodeId) -> Option<Instant> {
        self.known.borrow().get(&member).copied()
    }

    /// Whether a node is up, or was a short while ago.
    pub fn is_shown(&self, node: NodeId, now: Instant) -> bool {
        let is_recent = |since: Instant| now.saturating_since(since) < SHOWN_FOR;
        self.left.borrow().get(&node).is_some_and(|since| since.is_none_or(is_recent))
    }
}
