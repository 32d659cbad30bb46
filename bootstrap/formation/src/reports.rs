//! The log messages of a formation.
//!
//! Scripts wait for some of these messages, so their text must not change. A problem is logged when
//! it appears and once a minute while it lasts, with a hint how to solve it.

use std::collections::BTreeMap;
use std::fmt;

use uuid::Uuid;
use wal::NodeId;

use crate::cluster::ClusterRef;
use crate::config::InitialMembers;
use crate::effects::{Effects, Level};
use crate::formation::{Formation, Stage};
use crate::gate::PeerState;
use crate::peers::PeerSet;
use crate::status::raft_address;

/// Ticks until a problem is logged again.
const REPEAT_TICKS: u16 = 600;
/// Ticks until the log says for the first time which nodes are missing: 5 s.
const FIRST_TICKS: u16 = 50;
/// Ticks until a missing cluster is logged: 30 s.
const DELAY_TICKS: u16 = 300;
/// The maximum number of known problems, since other nodes can cause any number of them.
const TROUBLES_MAX: usize = 256;

/// The state of the log messages. Nothing else depends on it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Reports {
    reachable: PeerSet,
    quorum: bool,
    waited: u16,
    /// The first report was made.
    began: bool,
    /// Ticks until each problem may be logged again.
    told: BTreeMap<Trouble, u16>,
}

/// A problem that an operator must solve.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Trouble {
    OtherName {
        node: NodeId,
        name: String,
    },
    OtherAddress {
        asked: NodeId,
        responder: NodeId,
    },
    OtherList {
        node: NodeId,
        theirs: PeerSet,
        ours: PeerSet,
    },
    OtherCount {
        node: NodeId,
        theirs: u16,
        ours: usize,
    },
    Looking {
        node: NodeId,
        theirs: PeerSet,
        ours: PeerSet,
    },
    Needed {
        node: NodeId,
    },
    /// One of [`Gaps`](crate::Gaps), or a view of the directory that differs.
    Gap {
        text: String,
    },
    OtherUuid {
        node: NodeId,
    },
    Twice {
        node: NodeId,
        /// Where they say that they are.
        places: [String; 2],
    },
    OwnIdTwice {
        node: NodeId,
    },
    OwnIdTaken {
        node: NodeId,
        known: Uuid,
    },
    OtherCluster {
        node: NodeId,
        theirs: ClusterRef,
        ours: ClusterRef,
    },
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Trouble::OtherName { node, name } => write!(
                f,
                "node {node} looks for a cluster named `{name}`, which is not this one: correct \
                 cluster_name, or the addresses in [[peers]]"
            ),
            Trouble::OtherAddress { asked, responder } => write!(
                f,
                "node {responder} responds at the address of node {asked}: correct that address in \
                 [[peers]], or the node_id of one of them"
            ),
            Trouble::OtherList { node, theirs, ours } => write!(
                f,
                "node {node} has the peers {theirs}, and this node has {ours}: no cluster is \
                 founded until [[peers]] is the same on every node"
            ),
            Trouble::OtherCount { node, theirs, ours } => write!(
                f,
                "node {node} expects {theirs} founding members, and this node {ours}: no cluster is \
                 founded until bootstrap_expect is the same on every node"
            ),
            Trouble::Looking { node, theirs, .. } if !theirs.contains(*node) => write!(
                f,
                "node {node} is not ready: it waits until somebody responds at every address that it has found, \
                 or until its service records have stayed the same; its own log says why"
            ),
            Trouble::Looking { node, theirs, ours } => write!(
                f,
                "node {node} has found the nodes {theirs}, and this node {ours}: no cluster is founded \
                 until all have found the same"
            ),
            Trouble::Needed { node } => write!(
                f,
                "node {node} was there when the founding began, which cannot end without it: start it again. If \
                 its data directory is lost, empty those of the other nodes too: they hold no records yet"
            ),
            Trouble::Gap { text } => f.write_str(text),
            Trouble::OtherUuid { node } => write!(
                f,
                "node {node} has another UUID than before: its data directory was lost or replaced, so \
                 it does not count as node {node}. Give it its old data directory back, or a node_id \
                 that was never used; in a cluster, `chronik-server cluster remove {node} --replace` frees \
                 the id"
            ),
            Trouble::Twice { node, places: [one, other] } => write!(
                f,
                "two nodes present themselves as node {node}, at {one} and at {other}, and none of them \
                 counts: give each its own node_id"
            ),
            Trouble::OwnIdTwice { node } => write!(
                f,
                "another node presents itself as node {node} too, and this node founds nothing \
                 beside it: give each its own node_id"
            ),
            Trouble::OwnIdTaken { node, known } => write!(
                f,
                "the other nodes know node {node} with the UUID {known}, and this one has another: \
                 its data directory was lost or replaced, or its node_id belongs to another node. \
                 Start it with its old data directory, or with a node_id that was never used; in a \
                 cluster, `chronik-server cluster remove {node} --replace` frees the id"
            ),
            Trouble::OtherCluster { node, theirs, ours } => write!(
                f,
                "node {node} belongs to cluster {} (epoch {}), and this node to {} (epoch {}): one \
                 of them has a data directory from elsewhere, or a wrong address in [[peers]]",
                theirs.id, theirs.epoch, ours.id, ours.epoch
            ),
        }
    }
}

impl Reports {
    pub(crate) fn tick(&mut self) {
        self.told.retain(|_, left| {
            *left -= 1;
            *left > 0
        });
    }
}

impl Formation {
    pub(crate) fn report(&mut self, trouble: Trouble, out: &mut Effects) {
        let told = &mut self.reports.told;
        if !told.contains_key(&trouble) && told.len() < TROUBLES_MAX {
            out.say(Level::Warn, &trouble);
            told.insert(trouble, REPEAT_TICKS);
        }
    }

    /// What keeps nodes that are not listed from finding each other. It is normal for a moment.
    pub(crate) fn delays(&self) -> Vec<Trouble> {
        let (found, is_guess) = (self.list, self.is_guess());
        let needs_all = !is_guess && self.needed() > self.majority();
        let delay = |node: NodeId| match self.peer_state(node) {
            PeerState::Looking(theirs) if (is_guess || self.is_named()) && theirs != found => {
                Some(Trouble::Looking { node, theirs, ours: found })
            }
            PeerState::Missing | PeerState::OtherUuid(_) if needs_all => {
                Some(Trouble::Needed { node })
            }
            _ => None,
        };
        let gaps = self.gaps.unknown.iter().chain(&self.gaps.unlisted).cloned();
        let gaps = gaps.chain(self.other_views());
        gaps.map(|text| Trouble::Gap { text }).chain(found.iter().filter_map(delay)).collect()
    }

    /// The problems that prevent this node, or another one, from taking part.
    pub(crate) fn troubles(&self) -> Vec<Trouble> {
        let (me, ours) = (self.config.node, self.list);
        let other_count = |node: &NodeId| {
            let theirs = self.seen[node].expected;
            let (node, ours) = (*node, self.initial_members());
            let differs = self.config.initial_members != InitialMembers::Listed
                && usize::from(theirs) != ours;
            differs.then_some(Trouble::OtherCount { node, theirs, ours })
        };
        let of_peer = |node: NodeId| match self.peer_state(node) {
            // Views differ for a moment whenever the directory changes: that is one of the delays.
            PeerState::OtherList(_) if self.is_named() => None,
            PeerState::OtherList(_) if other_count(&node).is_some() => other_count(&node),
            PeerState::OtherList(theirs) => Some(Trouble::OtherList { node, theirs, ours }),
            PeerState::OtherUuid(_) => Some(Trouble::OtherUuid { node }),
            PeerState::Twice => self.twins(node),
            PeerState::This => Some(Trouble::OwnIdTwice { node }),
            PeerState::Reachable
            | PeerState::Looking(_)
            | PeerState::Missing
            | PeerState::Member(_) => None,
        };
        let taken = self.reported_uuids.get(&me);
        let taken = taken.map(|known| Trouble::OwnIdTaken { node: me, known: *known });
        self.seen.keys().copied().filter_map(of_peer).chain(taken).collect()
    }

    fn twins(&self, node: NodeId) -> Option<Trouble> {
        let seen = &self.seen[&node];
        let rival = &seen.rival.as_ref()?.address;
        let mut places = [&seen.address, rival].map(raft_address);
        // Whoever has called last is the first.
        places.sort();
        Some(Trouble::Twice { node, places })
    }

    pub(crate) fn report_waiting(&mut self, out: &mut Effects) {
        self.reports.quorum = false;
        if self.config.initial_members == InitialMembers::Others {
            return out.say(Level::Info, "Waiting for a node of the cluster...");
        }
        if self.is_held() {
            return out.say(
                Level::Info,
                "Waiting for `chronik-server cluster init`, or for a cluster to join...",
            );
        }
        let (needed, of) = (self.needed(), self.initial_members());
        out.say(Level::Info, format_args!("Waiting for quorum (need {needed}/{of} nodes)..."));
    }

    /// Logs which peers became reachable or unreachable, and the problems of others.
    pub(crate) fn report_peers(&mut self, reachable: PeerSet, out: &mut Effects) {
        let of = self.initial_members();
        let mut told = self.reports.reachable;
        told.insert(self.config.node);
        for node in told.iter().filter(|node| !reachable.contains(*node)) {
            out.say(Level::Warn, format_args!("Peer {node} cannot be reached any more"));
        }
        told = told.iter().filter(|node| reachable.contains(*node)).collect();
        for node in reachable.iter() {
            if !told.contains(node) {
                told.insert(node);
                let count = told.len();
                out.say(Level::Info, format_args!("Peer {node} reachable ({count}/{of})"));
            }
        }
        self.reports.reachable = told;
        for trouble in self.troubles() {
            self.report(trouble, out);
        }
    }

    pub(crate) fn report_quorum(&mut self, alive: usize, out: &mut Effects) {
        if !self.reports.quorum {
            self.reports.quorum = true;
            let of = self.initial_members();
            out.say(Level::Info, format_args!("Quorum achieved! {alive}/{of} peers alive"));
        }
    }

    /// Logs every 30 s that there is no cluster yet, and why.
    pub(crate) fn report_delay(&mut self, out: &mut Effects) {
        self.reports.waited += 1;
        let decided = matches!(self.stage, Stage::Joining(_) | Stage::Member { .. });
        if decided {
            return;
        }
        if self.reports.waited >= FIRST_TICKS && !self.reports.began {
            self.reports.began = true;
            out.say(Level::Info, self.status().sentence());
        }
        if self.reports.waited < DELAY_TICKS {
            return;
        }
        self.reports.waited = 0;
        let forms_cluster =
            self.config.initial_members != InitialMembers::Others && !self.is_held();
        if forms_cluster && matches!(self.stage, Stage::Waiting) {
            out.say(Level::Error, "Failed to reach quorum within 30s");
        }
        out.say(Level::Warn, self.status().sentence());
    }
}
