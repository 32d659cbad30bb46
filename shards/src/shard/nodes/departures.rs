//! Which nodes are gone or about to stop, and for how long Metadata still lists them. One per shard.
//!
//! Java's share consumers wait for their old leader for as long as it is listed, so these times are
//! short. librdkafka needs longer ones (`api/topics/metadata.rs`).

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metadata::NodeId;
use replication::PeerChange;
use rt::Instant;

use super::view::DOWN_AFTER;

/// For a node that does not respond, to which requests may wait: the default of Kafka's `broker.session.timeout.ms`.
pub(crate) const SILENT_LISTED_FOR: Duration = Duration::from_secs(9);
/// For a node that drains or whose process has ended. Requests to it fail at once.
pub(crate) const STOPPED_LISTED_FOR: Duration = Duration::from_secs(1);
/// A node that drains repeats its announcement, so one that expires cannot outlast a restart.
const DRAINING_EXPIRES_AFTER: Duration = Duration::from_secs(2);
/// A node that returns right after it has drained is listed unless it refuses a connection by then.
/// That covers three attempts, because the first ones can reach a listener that is closing.
const RETURN_DOUBTED_FOR: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct Departures {
    /// None for a node that is up. Nodes that were never up are missing.
    listed_until: RefCell<BTreeMap<NodeId, Option<Instant>>>,
    /// When each node has last said that it drains.
    draining: RefCell<BTreeMap<NodeId, Instant>>,
    /// When each node has last come up.
    up_since: RefCell<BTreeMap<NodeId, Instant>>,
    /// When this shard has first seen each member, with its present data directory.
    known: RefCell<BTreeMap<NodeId, Instant>>,
    /// Members that have the id of an earlier one.
    replacements: RefCell<BTreeSet<NodeId>>,
}

impl Departures {
    pub(crate) fn note(&self, node: NodeId, change: PeerChange, now: Instant) {
        match change {
            PeerChange::Up => {
                self.listed_until.borrow_mut().insert(node, None);
                self.up_since.borrow_mut().insert(node, now);
            }
            // The last messages of a stopping node can follow the end of one of its connections, so
            // that it seems to return. That must not list it for another second.
            PeerChange::Refused if self.last_announcement(node, now).is_some() => {
                self.unlist(node, now)
            }
            PeerChange::Refused => self.unlist(node, now + STOPPED_LISTED_FOR),
            PeerChange::Closed | PeerChange::Silent => self.unlist(node, now + SILENT_LISTED_FOR),
        }
    }

    /// A node that runs, which may be this one, is about to stop.
    pub(crate) fn note_draining(&self, node: NodeId, now: Instant) {
        self.draining.borrow_mut().insert(node, now);
        self.listed_until.borrow_mut().entry(node).or_default();
        self.unlist(node, now + STOPPED_LISTED_FOR);
    }

    fn unlist(&self, node: NodeId, at_last: Instant) {
        if let Some(until) = self.listed_until.borrow_mut().get_mut(&node) {
            *until = Some(until.map_or(at_last, |earlier| earlier.min(at_last)));
        }
    }

    pub(crate) fn is_draining(&self, node: NodeId, now: Instant) -> bool {
        self.last_announcement(node, now).is_some_and(|at| !self.has_returned_after(node, at))
            || self.may_be_closing(node, now)
    }

    /// Whether a node has announced its shutdown, and has not been seen since. That expires, because it
    /// may have restarted where this node does not reach it.
    pub(crate) fn has_shut_down(&self, node: NodeId, now: Instant) -> bool {
        let announced = self.draining.borrow().get(&node).copied();
        announced.is_some_and(|at| now < at + DOWN_AFTER && !self.has_returned_after(node, at))
    }

    fn may_be_closing(&self, node: NodeId, now: Instant) -> bool {
        self.last_announcement(node, now).is_some()
            && self.up_since.borrow().get(&node).is_some_and(|up| now < *up + RETURN_DOUBTED_FOR)
    }

    /// When a node has last said that it drains, unless that has expired.
    fn last_announcement(&self, node: NodeId, now: Instant) -> Option<Instant> {
        self.draining.borrow().get(&node).copied().filter(|at| now < *at + DRAINING_EXPIRES_AFTER)
    }

    pub(crate) fn has_returned_after(&self, node: NodeId, time: Instant) -> bool {
        self.up_since.borrow().get(&node).is_some_and(|since| *since > time)
    }

    pub(crate) fn note_new(&self, member: NodeId, now: Instant) {
        if self.known.borrow_mut().insert(member, now).is_some() {
            self.replacements.borrow_mut().insert(member);
        }
    }

    /// When a member was admitted in place of an earlier one, if this shard has seen both.
    pub(crate) fn replaced_at(&self, member: NodeId) -> Option<Instant> {
        self.known_since(member).filter(|_| self.replacements.borrow().contains(&member))
    }

    /// Since when this shard could have heard of a member.
    pub(crate) fn known_since(&self, member: NodeId) -> Option<Instant> {
        self.known.borrow().get(&member).copied()
    }

    /// Whether a node is up, or was a short while ago.
    pub(crate) fn is_shown(&self, node: NodeId, now: Instant) -> bool {
        !self.may_be_closing(node, now)
            && self
                .listed_until
                .borrow()
                .get(&node)
                .is_some_and(|until| until.is_none_or(|it| now < it))
    }
}
