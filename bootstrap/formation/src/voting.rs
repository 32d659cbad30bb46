//! The ballots: single-decree Paxos on the initial cluster.
//!
//! Only the votes of a ballot's *electorate* count: the nodes that the proposer could reach, with
//! their UUIDs. Voters remember these UUIDs, and refuse a ballot that contains another UUID for a
//! known node. So if a node votes, loses its disk and returns, its new votes do not count as long
//! as a node that remembers it is reachable. A majority always refers to the whole list of peers,
//! not to the reachable nodes.

use std::collections::BTreeMap;

use uuid::Uuid;
use wal::NodeId;

use crate::cluster::{Cluster, Member};
use crate::effects::Effects;
use crate::formation::{Formation, Mutation, Stage};
use crate::gate::PeerState;
use crate::message::{Body, Sender};
use crate::peers::PeerSet;
use crate::stored::Ballot;

/// A ballot of this node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Proposal {
    pub ballot: Ballot,
    pub electorate: BTreeMap<NodeId, Uuid>,
    /// The same nodes, which are to be the initial members if nobody has voted before.
    pub members: Vec<Member>,
    /// The nodes that have promised to vote in this ballot and in no lower one.
    pub promised: PeerSet,
    /// The latest earlier vote of any of them.
    pub last_vote: Option<(Ballot, Cluster)>,
    /// The proposed cluster, once a majority has promised.
    pub cluster: Option<Cluster>,
    pub accepted: PeerSet,
    /// Ticks until the ballot fails.
    pub left: u8,
}

/// The time limit of a ballot increases with at most this many failed ones.
const FAILED_MAX: u8 = 4;

impl Formation {
    /// Begins a ballot.
    pub(crate) fn propose(&mut self, electorate: BTreeMap<NodeId, Uuid>, out: &mut Effects) {
        let round = self.stored.promised.max(self.ahead).round + 1;
        if round > Ballot::ROUND_MAX {
            return;
        }
        let (node, uuid) = (self.config.node, self.config.uuid);
        let ballot = Ballot { round, node, uuid };
        self.promise(ballot, &electorate);
        self.save(out);
        for peer in electorate.keys().copied().filter(|peer| *peer != node) {
            let body = Body::Prepare { ballot, electorate: electorate.clone() };
            out.send.push((peer, self.message(peer, body)));
        }
        let member = |(node, uuid): (&NodeId, &Uuid)| {
            let address = self.address_of(*node).expect("it takes part, so it was heard").clone();
            Member { node: *node, uuid: *uuid, address }
        };
        self.stage = Stage::Proposing(Box::new(Proposal {
            ballot,
            members: electorate.iter().map(member).collect(),
            electorate,
            promised: PeerSet::from_iter([node]),
            last_vote: self.stored.accepted.clone(),
            cluster: None,
            accepted: PeerSet::default(),
            left: self.rules.ballot * (1 + self.failed.min(FAILED_MAX)),
        }));
        self.count_promises(out);
    }

    /// Another node begins a ballot.
    pub(crate) fn vote_in(
        &mut self,
        from: &Sender,
        ballot: Ballot,
        electorate: BTreeMap<NodeId, Uuid>,
        out: &mut Effects,
    ) -> Body {
        for (node, uuid) in &electorate {
            let known = self.stored.known.get(node).filter(|known| *known != uuid);
            if let Some(known) = known.filter(|_| !self.is_mutated(Mutation::AnyUuid)) {
                return Body::OtherUuid { node: *node, known: *known };
            }
        }
        self.adopt_list(from);
        let invited = electorate.get(&self.config.node) == Some(&self.config.uuid);
        let same_list = from.list == self.list || self.is_mutated(Mutation::AnyList);
        let takes_part = same_list && self.peer_state(from.node) == PeerState::Reachable;
        let must_wait = self.is_blocked() || self.may_be_incomplete();
        if !invited || !takes_part || !is_of(ballot, from) || must_wait {
            return Body::Here { asked: self.config.node };
        }
        if ballot < self.stored.promised {
            return Body::Behind { promised: self.stored.promised };
        }
        if ballot > self.stored.promised {
            self.promise(ballot, &electorate);
            if !self.is_mutated(Mutation::PromiseInMemory) {
                self.save(out);
            }
            self.wait_for_other_ballot();
        }
        Body::Promise { ballot, accepted: self.stored.accepted.clone() }
    }

    /// Another node asks for a vote in its ballot.
    pub(crate) fn vote_for(
        &mut self,
        from: &Sender,
        ballot: Ballot,
        cluster: Cluster,
        out: &mut Effects,
    ) -> Body {
        if ballot < self.stored.promised {
            return Body::Behind { promised: self.stored.promised };
        }
        // If this node has not promised this ballot, it may have lost its votes.
        if ballot > self.stored.promised || !is_of(ballot, from) {
            return Body::Here { asked: self.config.node };
        }
        if self.stored.accepted.as_ref().map(|(last, _)| *last) != Some(ballot) {
            self.stored.accepted = Some((ballot, cluster));
            self.save(out);
            self.wait_for_other_ballot();
        }
        Body::Accepted { ballot }
    }

    pub(crate) fn take_promise(
        &mut self,
        from: &Sender,
        ballot: Ballot,
        accepted: Option<(Ballot, Cluster)>,
        out: &mut Effects,
    ) {
        let Some(proposal) = self.proposal(from, ballot) else { return };
        proposal.promised.insert(from.node);
        if let Some(cluster) = proposal.cluster.clone() {
            // The majority was reached earlier, but this vote still helps.
            let accept = self.message(from.node, Body::Accept { ballot, cluster });
            return out.send.push((from.node, accept));
        }
        let vote_of = |vote: &Option<(Ballot, Cluster)>| vote.as_ref().map(|(ballot, _)| *ballot);
        if vote_of(&accepted) > vote_of(&proposal.last_vote) {
            proposal.last_vote = accepted;
        }
        self.count_promises(out);
    }

    pub(crate) fn take_vote(&mut self, from: &Sender, ballot: Ballot, out: &mut Effects) {
        let Some(proposal) = self.proposal(from, ballot) else { return };
        if proposal.cluster.is_some() && proposal.promised.contains(from.node) {
            proposal.accepted.insert(from.node);
            self.count_votes(out);
        }
    }

    /// Another node has promised a higher ballot than this node's.
    pub(crate) fn fall_behind(&mut self, promised: Ballot) {
        if matches!(&self.stage, Stage::Proposing(proposal) if proposal.ballot < promised) {
            self.ahead = self.ahead.max(promised);
            self.wait_for_other_ballot();
        }
    }

    /// This node's ballot, if it is `ballot` and counts the sender.
    fn proposal(&mut self, from: &Sender, ballot: Ballot) -> Option<&mut Proposal> {
        match &mut self.stage {
            Stage::Proposing(proposal) => {
                let counts = proposal.electorate.get(&from.node) == Some(&from.uuid);
                (counts && proposal.ballot == ballot).then_some(&mut **proposal)
            }
            _ => None,
        }
    }

    fn promise(&mut self, ballot: Ballot, electorate: &BTreeMap<NodeId, Uuid>) {
        self.stored.promised = ballot;
        self.stored.list = self.list;
        self.stored.known.extend(electorate);
    }

    /// Waits for another node's ballot.
    fn wait_for_other_ballot(&mut self) {
        self.hold = self.rules.hold;
        if matches!(self.stage, Stage::Proposing(_) | Stage::Open { .. }) {
            self.stage = Stage::Open { waited: 0 };
        }
    }

    fn count_promises(&mut self, out: &mut Effects) {
        let (needed, majority, me) = (self.needed(), self.majority(), self.config.node);
        let votes_count = !self.is_mutated(Mutation::VotesIgnored);
        let Stage::Proposing(proposal) = &mut self.stage else { return };
        let needed = if proposal.last_vote.is_some() { majority } else { needed };
        if proposal.promised.len() < needed {
            return;
        }
        let ballot = proposal.ballot;
        assert_eq!(
            self.stored.promised, ballot,
            "a node that promises another ballot gives up its \
                                                  own"
        );
        let cluster = match proposal.last_vote.take().filter(|_| votes_count) {
            Some((_, cluster)) => cluster,
            None => {
                let members = proposal.members.clone();
                Cluster { id: self.config.cluster_id, epoch: Cluster::FIRST_EPOCH, members }
            }
        };
        proposal.cluster = Some(cluster.clone());
        proposal.accepted.insert(me);
        let voters = proposal.promised;
        self.stored.accepted = Some((ballot, cluster.clone()));
        self.save(out);
        for node in voters.iter().filter(|node| *node != me) {
            let body = Body::Accept { ballot, cluster: cluster.clone() };
            out.send.push((node, self.message(node, body)));
        }
        self.count_votes(out);
    }

    fn count_votes(&mut self, out: &mut Effects) {
        let needed = self.majority();
        let Stage::Proposing(proposal) = &mut self.stage else { return };
        let Some(cluster) = proposal.cluster.take_if(|_| proposal.accepted.len() >= needed) else {
            return;
        };
        let me = self.config.node;
        let others: Vec<_> = cluster.nodes().iter().filter(|node| *node != me).collect();
        match cluster.names(me, self.config.uuid) {
            true => self.form(cluster.clone(), out),
            // An earlier proposer did not know this node.
            false => self.join(cluster.clone(), others.first().copied().unwrap_or(me), out),
        }
        for node in others {
            let body = Body::Formed { cluster: cluster.clone(), is_initial_member: true };
            out.send.push((node, self.message(node, body)));
        }
    }
}

fn is_of(ballot: Ballot, sender: &Sender) -> bool {
    (ballot.node, ballot.uuid) == (sender.node, sender.uuid)
}
