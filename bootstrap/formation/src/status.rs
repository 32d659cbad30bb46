//! The state of a formation for operators: which nodes were found, which are missing, and what to
//! do.

use std::fmt;

use wal::NodeId;

use crate::cluster::ClusterRef;
use crate::config::InitialMembers;
use crate::formation::{Formation, Stage};
use crate::gate::PeerState;
use crate::peers::{Address, PeerSet};

/// The phase of a node that forms or joins a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Too few nodes take part.
    Waiting,
    /// Enough nodes take part, and they agree on the initial members.
    Agreeing,
    /// The cluster exists, and this node is joining it.
    Joining(ClusterRef),
    Member(ClusterRef),
}

/// The status of a formation. `Display` prints several lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub node: NodeId,
    pub phase: Phase,
    /// The nodes in this node's list of peers, or those that it has found.
    pub list: PeerSet,
    /// How many initial members there are to be.
    pub expected: usize,
    /// Whether this node only joins a cluster that exists, and forms none.
    pub joins: bool,
    /// Whether it forms one only when an operator asks for it.
    pub held: bool,
    /// How many of them must take part.
    pub needed: usize,
    /// The peers of the list; empty for a member, which does not contact them any more.
    pub peers: Vec<(NodeId, Address, PeerState)>,
    /// Problems and how to solve them, as whole sentences.
    pub troubles: Vec<String>,
}

impl Formation {
    pub fn status(&self) -> Status {
        let phase = match &self.stage {
            Stage::Waiting | Stage::Settling { .. } => Phase::Waiting,
            Stage::Open { .. } | Stage::Proposing(_) => Phase::Agreeing,
            Stage::Joining(cluster) => Phase::Joining(cluster.reference()),
            Stage::Member { cluster, .. } => Phase::Member(cluster.reference()),
        };
        let state = |node| match self.peer_state(node) {
            // It has found the same nodes, and only waits for more, like this one.
            PeerState::Looking(theirs) if theirs == self.list => PeerState::Reachable,
            state => state,
        };
        let peer = |node| Some((node, self.address_of(node)?.clone(), state(node)));
        let mut status = Status {
            node: self.config.node,
            phase,
            list: self.list,
            expected: self.initial_members(),
            joins: self.config.initial_members == InitialMembers::Others,
            held: self.is_held(),
            needed: self.needed(),
            peers: self.list.iter().filter_map(peer).collect(),
            troubles: Vec::new(),
        };
        match phase {
            Phase::Waiting | Phase::Agreeing => {
                let troubles = self.troubles().into_iter().chain(self.delays());
                status.troubles = troubles.map(|trouble| trouble.to_string()).collect();
            }
            Phase::Joining(_) | Phase::Member(_) => status.peers.clear(),
        }
        status
    }
}

impl Status {
    /// The peers that take part, this node included.
    pub(crate) fn found(&self) -> PeerSet {
        let takes_part = |state| matches!(state, PeerState::This | PeerState::Reachable);
        self.peers.iter().filter(|(.., state)| takes_part(*state)).map(|(node, ..)| *node).collect()
    }

    /// The status on one line.
    pub(crate) fn sentence(&self) -> String {
        let (found, list, needed) = (self.found(), self.list, self.needed);
        let mut text = match list.len() == self.expected {
            _ if self.joins => "no node of the cluster has been found yet".to_owned(),
            _ if self.held => format!(
                "no cluster yet: found {found} of {list}, and `chronik-server cluster init` founds it"
            ),
            true => format!("no cluster yet: found {found} of {list}, {needed} are needed"),
            false => format!("no cluster yet: found {list}, {needed} nodes are needed"),
        };
        for (node, address, state) in &self.peers {
            if *state == PeerState::Missing {
                text += &format!("; node {node} cannot be reached at {}", raft_address(address));
            }
        }
        for trouble in &self.troubles {
            text += "; ";
            text += trouble;
        }
        text
    }
}

pub(crate) fn raft_address(address: &Address) -> String {
    match address.host.contains(':') {
        true => format!("[{}]:{}", address.host, address.raft_port),
        false => format!("{}:{}", address.host, address.raft_port),
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (node, found, list) = (self.node, self.found().len(), self.list);
        let expected = self.expected;
        match self.phase {
            Phase::Waiting if self.joins => {
                writeln!(f, "node {node} looks for a node of the cluster that it is to join")?
            }
            Phase::Waiting if self.held => writeln!(
                f,
                "node {node} waits for `chronik-server cluster init`: {found} of {expected} nodes found"
            )?,
            Phase::Waiting => writeln!(
                f,
                "node {node} waits for a quorum: {found} of {expected} nodes found, {} needed",
                self.needed
            )?,
            Phase::Agreeing => writeln!(f, "node {node} founds a cluster with the peers {list}")?,
            Phase::Joining(cluster) => writeln!(f, "node {node} joins cluster {}", cluster.id)?,
            Phase::Member(cluster) => writeln!(f, "node {node} belongs to cluster {}", cluster.id)?,
        }
        for (node, address, state) in &self.peers {
            writeln!(f, "  node {node} at {}: {}", raft_address(address), state.text())?;
        }
        self.troubles.iter().try_for_each(|trouble| writeln!(f, "  {trouble}"))
    }
}

impl PeerState {
    /// What the status says of a peer in this state.
    pub fn text(&self) -> &'static str {
        match self {
            PeerState::This => "this node",
            PeerState::Reachable => "found",
            PeerState::Missing => "cannot be reached: start it, or correct its address",
            PeerState::Member(_) => "belongs to a cluster",
            PeerState::OtherList(_) => "has another list of peers",
            PeerState::Looking(_) => "has not found the same nodes yet",
            PeerState::OtherUuid(_) => "has another data directory than before",
            PeerState::Twice => "presents itself from two places",
        }
    }
}
