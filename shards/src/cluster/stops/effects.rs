//! What a stop does to one Raft group, and whether waiting could avoid that. Pure; any shard.
//!
//! A group gives a [`Service`] if enough of its voters count for it, are in sync and reach each other.
//! A stop must wait if the group may give a service now, would not afterwards, and tolerates the stop
//! of a node when all is well. So doubt about a node always argues for waiting.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use metadata::{NodeId, Partition};

use crate::shard::nodes::links::Links;
use crate::shard::nodes::view::{NodeView, Reason, Service};

/// The nodes and their links at the time of a check.
pub(super) struct Cluster {
    /// A node that is missing is not registered.
    pub views: BTreeMap<NodeId, NodeView>,
    pub links: Links,
    /// The nodes that have not stored the latest metadata.
    pub outdated: BTreeSet<NodeId>,
    /// The nodes that ask, and the others that have a grant.
    pub stopping: BTreeSet<NodeId>,
}

pub(super) struct Group {
    /// The nodes with a usable replica. Those that a reassignment adds or removes may have no vote.
    pub nodes: Vec<NodeId>,
    /// The nodes whose replica is offline.
    pub offline: Vec<NodeId>,
    /// The voters that keep up.
    pub in_sync: Vec<NodeId>,
    pub leader: Option<NodeId>,
    pub voters: usize,
    /// The number of voters before or after a reassignment, whichever is higher.
    pub usual_voters: usize,
    /// `min.insync.replicas`.
    pub minimum: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Nothing,
    Unavoidable,
    /// It stays available only through nodes that clients may not find yet.
    Unresolvable,
    /// Without a cause, too many of its nodes ask together.
    Avoidable(BTreeSet<Cause>),
}

/// What a stop waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    Node(NodeId, Reason),
    Offline(NodeId),
    Outdated(NodeId),
    Lagging(NodeId),
    Link([NodeId; 2]),
}

/// Each service, with the `min.insync.replicas` that it has to meet. Writes with `acks=1` need none.
pub(super) fn demands(minimum: usize) -> impl Iterator<Item = (Service, usize)> {
    let with_minimum = (minimum > 1).then_some((Service::Writes, minimum));
    Service::ALL.into_iter().map(|service| (service, 1)).chain(with_minimum)
}

impl Cluster {
    pub(crate) fn view(&self, node: NodeId) -> NodeView {
        self.views.get(&node).copied().unwrap_or(NodeView::GONE)
    }

    pub(crate) fn effect(&self, group: &Group) -> Effect {
        let mut effect = Effect::Nothing;
        for (service, minimum) in demands(group.minimum) {
            let needed = |voters| Partition::needed_of(voters, minimum);
            let Some(causes) = self.loss(group, service, needed(group.voters)) else {
                continue;
            };
            if group.usual_voters > needed(group.usual_voters) {
                return Effect::Avoidable(causes);
            }
            effect = Effect::Unavoidable;
        }
        let counting =
            group.in_sync.iter().filter(|it| self.fault(group, **it, Service::Reads).is_none());
        let (moved, known): (Vec<NodeId>, Vec<NodeId>) =
            counting.partition(|node| self.view(**node).has(Reason::NewAddress));
        let is_unresolvable = !moved.is_empty()
            && !known.is_empty()
            && known.iter().all(|node| self.stopping.contains(node));
        match effect {
            Effect::Nothing if is_unresolvable => Effect::Unresolvable,
            effect => effect,
        }
    }

    /// None if the stop does not take this service from the group.
    fn loss(&self, group: &Group, service: Service, needed: usize) -> Option<BTreeSet<Cause>> {
        // Replicas that are out of sync are catching up, or are electing a leader.
        let possible = || group.nodes.iter().filter(|it| self.view(**it).may_count_for(service));
        if possible().count() < needed || !possible().any(|node| self.stopping.contains(node)) {
            return None;
        }
        let (mut left, mut causes) = (Vec::new(), BTreeSet::new());
        let all = group.nodes.iter().chain(&group.offline);
        for node in all.filter(|node| !self.stopping.contains(node)) {
            match self.fault(group, *node, service) {
                Some(cause) => _ = causes.insert(cause),
                None => left.push(*node),
            }
        }
        causes.extend(self.links.join(&left, group.leader, needed).err()?.map(Cause::Link));
        Some(causes)
    }

    /// Why the replica on a node cannot be relied on while the others are away.
    fn fault(&self, group: &Group, node: NodeId, service: Service) -> Option<Cause> {
        match self.view(node).counts_for(service) {
            Err(reason) => Some(Cause::Node(node, reason)),
            Ok(()) if group.offline.contains(&node) => Some(Cause::Offline(node)),
            Ok(()) if self.outdated.contains(&node) => Some(Cause::Outdated(node)),
            Ok(()) => (!group.in_sync.contains(&node)).then_some(Cause::Lagging(node)),
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Cause::Node(node, reason) => write!(out, "node {node}, which {reason}"),
            Cause::Offline(node) => write!(out, "node {node}, which has an offline replica"),
            Cause::Outdated(node) => write!(out, "node {node}, which lacks the latest metadata"),
            Cause::Lagging(node) => write!(out, "node {node}, which is not in sync"),
            Cause::Link([one, other]) => write!(out, "nodes {one} and {other} to reach each other"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a replica: in `s`ync, `l`agging, `d`own, `u`nreachable, or in sync with a disk
    /// that is `f`ull, `h`angs or is `b`usy. Capitals stop.
    fn group(letters: &str, minimum: usize) -> (Cluster, Group) {
        let nodes = Vec::from_iter((0..letters.len() as i32).map(NodeId));
        let is = |node: &NodeId, some: &str| some.contains(&letters[node.0 as usize..][..1]);
        let those = |some| nodes.iter().copied().filter(move |node| is(node, some));
        let view = |node: &NodeId| {
            let view = NodeView::default()
                .with(Reason::Stopped, is(node, "dD"))
                .with(Reason::Unreachable, is(node, "uU"))
                .with(Reason::FullDisk, is(node, "fF"))
                .with(Reason::HangingDisk, is(node, "hH"))
                .with(Reason::SlowDisk, is(node, "hHbB"));
            (*node, view)
        };
        let cluster = Cluster {
            views: nodes.iter().map(view).collect(),
            links: Links::without(nodes.len() as i32, &[]),
            outdated: BTreeSet::new(),
            stopping: those("SLDUFHB").collect(),
        };
        let (in_sync, voters) = (those("sSfFhHbB").collect(), nodes.len());
        let (offline, leader) = (Vec::new(), None);
        (cluster, Group { nodes, offline, in_sync, leader, voters, usual_voters: voters, minimum })
    }

    fn described((cluster, group): &(Cluster, Group)) -> String {
        match cluster.effect(group) {
            Effect::Avoidable(causes) => causes.first().map_or("several".into(), Cause::to_string),
            effect => format!("{effect:?}"),
        }
    }

    #[test]
    fn a_stop_waits_only_if_waiting_helps() {
        for (letters, minimum, expected) in [
            ("Sss", 2, "Nothing"),
            ("Ssd", 2, "node 2, which is down"),
            ("Ssl", 2, "node 2, which is not in sync"),
            ("Lss", 2, "Nothing"),
            ("Dsl", 2, "Nothing"),
            ("Lll", 2, "node 1, which is not in sync"),
            ("Sdd", 2, "Nothing"),
            ("SSs", 2, "several"),
            ("Ssssd", 3, "Nothing"),
            ("Ssssd", 4, "node 4, which is down"),
            ("S", 1, "Unavoidable"),
            ("Ss", 2, "Unavoidable"),
            ("Sss", 3, "Unavoidable"),
            ("Uss", 2, "Nothing"),
            ("Usd", 2, "node 2, which is down"),
            ("Sud", 2, "node 1, which cannot be reached"),
            ("Ssh", 2, "node 2, which has a disk that hangs"),
            ("Shd", 2, "node 1, which has a disk that hangs"),
            ("Hss", 2, "Nothing"),
            ("Ssf", 2, "node 2, which has a full disk"),
            ("Fff", 2, "Nothing"),
            ("Ffd", 2, "node 2, which is down"),
            ("Ssb", 2, "node 2, which has a slow disk"),
            ("Bbb", 2, "Nothing"),
        ] {
            assert_eq!(described(&group(letters, minimum)), expected, "{letters}, {minimum}");
        }
    }

    #[test]
    fn the_replicas_that_are_left_must_reach_each_other() {
        let mut partitioned = group("Sss", 1);
        partitioned.0.links = Links::without(3, &[(1, 2)]);
        assert_eq!(described(&partitioned), "nodes 1 and 2 to reach each other");
    }

    #[test]
    fn a_copy_does_not_make_a_single_replica_tolerant() {
        let mut reassigning = group("Sl", 1);
        (reassigning.1.voters, reassigning.1.usual_voters) = (1, 1);
        assert_eq!(described(&reassigning), "Unavoidable");
    }
}
