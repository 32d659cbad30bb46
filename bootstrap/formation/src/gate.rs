//! The gate: decides with which nodes a node can form a cluster, and whether it may form one at
//! all.
//!
//! A peer counts if something has arrived from it recently, it has the same list of peers, and its
//! UUID is the known one. If a single reachable node has another list, the gate stays closed, since
//! majorities of two different lists may not overlap.
//!
//! Without a list of peers, each node's list is a guess until it votes: of all nodes that it has heard
//! of, as many as form the cluster, those with the lowest ids. Others may have heard of other nodes, so
//! a ballot begins only when all nodes of the list have the same one, and somebody has responded at every
//! address. Whoever votes keeps its list for good. No cluster is proposed until *all* nodes of the list
//! have promised: then none of them can form another one with nodes that this one has not heard of.
//! From then on a majority is enough. `named.rs` has the rules for a list that a directory gives.

use std::collections::BTreeMap;

use uuid::Uuid;
use wal::NodeId;

use crate::cluster::ClusterRef;
use crate::config::InitialMembers;
use crate::formation::{Formation, Mutation, Stage};
use crate::message::{Body, Sender};
use crate::peers::{Address, PeerSet};
use crate::stored::Ballot;

/// The last message of a reachable node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Seen {
    pub uuid: Uuid,
    pub address: Address,
    /// Ticks since its last message.
    pub silent: u8,
    pub list: PeerSet,
    pub expected: u16,
    pub cluster: Option<ClusterRef>,
    pub rival: Option<Rival>,
}

/// Another reachable node with the same id.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Rival {
    pub address: Address,
    /// Ticks since its last message.
    pub silent: u8,
}

/// What the list of another node means for this one.
enum Agreement {
    Same,
    /// One of them is not complete.
    NotYet,
    Other,
}

/// The state of a peer, as another node sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerState {
    /// This node itself.
    This,
    /// It takes part.
    Reachable,
    Missing,
    /// It belongs to a cluster.
    Member(ClusterRef),
    OtherList(PeerSet),
    /// It has not found the same nodes yet.
    Looking(PeerSet),
    /// It had this UUID before, so its earlier votes are lost.
    OtherUuid(Uuid),
    /// Two nodes use this id.
    Twice,
}

impl Formation {
    /// How many nodes are needed to decide a ballot.
    pub(crate) fn majority(&self) -> usize {
        match self.is_mutated(Mutation::QuorumOfReachable) {
            true => self.electorate().len() / 2 + 1,
            false => self.initial_members() / 2 + 1,
        }
    }

    /// How many nodes must take part before one of them begins a ballot, and promise before it proposes
    /// a cluster. A vote for a cluster shows that all nodes of the list have promised.
    pub(crate) fn needed(&self) -> usize {
        let needs_all = self.is_found() && self.stored.accepted.is_none();
        match needs_all && !self.is_mutated(Mutation::PartialList) {
            true => self.initial_members(),
            false => self.majority(),
        }
    }

    /// How many initial members there are to be.
    pub(crate) fn initial_members(&self) -> usize {
        match self.config.initial_members {
            InitialMembers::Expected(count) => count.into(),
            InitialMembers::Named => self.named_initial_members(),
            InitialMembers::Listed | InitialMembers::Others => self.list.len(),
        }
    }

    /// Whether the initial members must find each other, because nobody lists them.
    fn is_found(&self) -> bool {
        matches!(self.config.initial_members, InitialMembers::Expected(_) | InitialMembers::Named)
    }

    /// Whether this node's list of peers is what it has heard of.
    pub(crate) fn is_guess(&self) -> bool {
        let has_voted = self.stored.promised != Ballot::default();
        self.is_found() && !has_voted
    }

    /// Brings the list up to date if it may still change. True if it has changed.
    pub(crate) fn look(&mut self) -> bool {
        let before = self.list;
        if self.is_named() {
            self.follow_view();
        } else if self.is_guess() {
            let found: PeerSet = self.seen.keys().copied().chain([self.config.node]).collect();
            self.list = found.iter().take(self.initial_members()).collect();
        }
        self.list != before
    }

    /// Takes over the list of a node that begins a ballot, and so keeps it for good.
    pub(crate) fn adopt_list(&mut self, from: &Sender) {
        let theirs = from.list;
        let is_complete =
            theirs.len() == self.initial_members() && theirs.len() == from.expected.into();
        let adopts = self.is_guess() && !self.is_named();
        if adopts && is_complete && theirs.contains(self.config.node) {
            self.list = theirs;
        }
    }

    fn compare(&self, node: NodeId, seen: &Seen) -> Agreement {
        let (ours, theirs, count) = (self.list, seen.list, self.initial_members());
        let is_complete = ours.len() == count || self.is_mutated(Mutation::PartialList);
        let is_found = self.is_found();
        match is_found && !self.is_guess() {
            _ if self.is_mutated(Mutation::AnyList) => Agreement::Same,
            _ if usize::from(seen.expected) != count => Agreement::Other,
            _ if ours == theirs && is_complete => Agreement::Same,
            // A node outside of this view, with another one, may form a second cluster.
            _ if self.is_named() && !ours.contains(node) && !theirs.is_subset(ours) => {
                Agreement::Other
            }
            _ if self.is_named() => Agreement::NotYet,
            // It takes over the list of this node, unless it has voted with another one.
            true => Agreement::Same,
            false if is_found => Agreement::NotYet,
            false => Agreement::Other,
        }
    }

    /// Where a node is reached: a listed one as listed, another one as it says.
    pub(crate) fn address_of(&self, node: NodeId) -> Option<&Address> {
        let listed = self.config.peers.iter().find(|peer| peer.node == node);
        let listed = listed.map(|peer| &peer.address);
        listed.or_else(|| self.seen.get(&node).map(|seen| &seen.address))
    }

    /// Whether a node may tell this one about the cluster: any may if they are not listed.
    pub(crate) fn is_peer(&self, node: NodeId) -> bool {
        self.config.initial_members != InitialMembers::Listed || self.list.contains(node)
    }

    /// The nodes that can take part, including this one.
    pub(crate) fn electorate(&self) -> BTreeMap<NodeId, Uuid> {
        let reachable = |node: &NodeId| self.peer_state(*node) == PeerState::Reachable;
        let peers = self.list.iter().filter(reachable);
        let this = (self.config.node, self.config.uuid);
        peers.map(|node| (node, self.seen[&node].uuid)).chain([this]).collect()
    }

    /// Whether this node must not form a cluster or vote, however many nodes are reachable.
    pub(crate) fn is_blocked(&self) -> bool {
        let me = self.config.node;
        let forbids = |node: &NodeId| {
            matches!(self.peer_state(*node), PeerState::OtherList(_) | PeerState::Member(_))
        };
        self.barred
            || self.seen.contains_key(&me)
            || self.reported_uuids.contains_key(&me)
            || self.seen.keys().any(forbids)
    }

    pub(crate) fn peer_state(&self, node: NodeId) -> PeerState {
        if node == self.config.node {
            return PeerState::This;
        }
        let Some(seen) = self.seen.get(&node) else { return PeerState::Missing };
        let agreement = self.compare(node, seen);
        if let Some(known) = self.other_uuid(node, seen.uuid) {
            PeerState::OtherUuid(known)
        } else if let Some(cluster) = seen.cluster {
            PeerState::Member(cluster)
        } else if matches!(agreement, Agreement::Other) {
            PeerState::OtherList(seen.list)
        } else if matches!(agreement, Agreement::NotYet) {
            PeerState::Looking(seen.list)
        } else if seen.rival.is_some() {
            PeerState::Twice
        } else {
            PeerState::Reachable
        }
    }

    /// The known UUID of `node`, if it differs from this one.
    pub(crate) fn other_uuid(&self, node: NodeId, uuid: Uuid) -> Option<Uuid> {
        if self.is_mutated(Mutation::AnyUuid) {
            return None;
        }
        let known = [self.stored.known.get(&node), self.reported_uuids.get(&node)];
        known.into_iter().flatten().find(|known| **known != uuid).copied()
    }

    /// Records the sender of a message.
    pub(crate) fn hear(&mut self, from: &Sender) {
        // Who only joins has no part in a formation, and must not keep others from it.
        let joins = from.expected == 0 && from.cluster.is_none();
        if joins || matches!(self.stage, Stage::Member { .. } | Stage::Joining(_)) {
            return;
        }
        let strange = self.other_uuid(from.node, from.uuid).is_some();
        let before = self.seen.get(&from.node);
        let before_strange =
            before.is_some_and(|seen| self.other_uuid(from.node, seen.uuid).is_some());
        let rival = match before {
            // The node with the known UUID is reachable too, and only that one counts.
            Some(_) if strange && !before_strange => return,
            Some(seen) if seen.uuid == from.uuid => seen.rival.clone(),
            Some(seen) if strange == before_strange => {
                Some(Rival { address: seen.address.clone(), silent: seen.silent })
            }
            _ => None,
        };
        let (uuid, list, expected) = (from.uuid, from.list, from.expected);
        let (address, cluster) = (from.address.clone(), from.cluster);
        let seen = Seen { uuid, address, silent: 0, list, expected, cluster, rival };
        self.seen.insert(from.node, seen);
    }

    /// Counts a tick, and forgets nodes without recent messages.
    pub(crate) fn age(&mut self) {
        let silence = self.rules.silence;
        self.seen.retain(|_, seen| {
            seen.silent += 1;
            if let Some(rival) = &mut seen.rival {
                rival.silent = rival.silent.saturating_add(1);
            }
            seen.rival.take_if(|rival| rival.silent >= silence);
            seen.silent < silence
        });
    }

    /// The response to a hello.
    pub(crate) fn greeting(&self, from: &Sender) -> Body {
        match self.stored.known.get(&from.node) {
            Some(known) if *known != from.uuid && !self.is_mutated(Mutation::AnyUuid) => {
                Body::OtherUuid { node: from.node, known: *known }
            }
            _ => Body::Here { asked: self.config.node },
        }
    }

    /// Another node knows `node` with a different UUID.
    pub(crate) fn note_reported_uuid(&mut self, from: &Sender, node: NodeId, known: Uuid) {
        let mine = node == self.config.node && known == self.config.uuid;
        if mine || !self.is_peer(from.node) || !self.is_peer(node) {
            return;
        }
        self.reported_uuids.insert(node, known);
        let counts = |electorate: &BTreeMap<_, _>| electorate.get(&node) != Some(&known);
        if matches!(&self.stage, Stage::Proposing(proposal) if counts(&proposal.electorate)) {
            // This node's ballot includes a node that may have lost its votes.
            self.stage = Stage::Open { waited: 0 };
        }
    }
}
