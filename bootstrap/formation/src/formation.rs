//! [`Formation`]: the state machine with its events and stages.
//!
//! `gate.rs` decides which nodes can form a cluster, `voting.rs` contains the ballots,
//! `reports.rs` the log messages. Time is counted in ticks, so two machines in the same situation
//! are equal. The exhaustive search in the tests depends on that.

use std::collections::BTreeMap;
use std::time::Duration;

use thiserror::Error;
use uuid::Uuid;
use wal::NodeId;

use crate::cluster::Cluster;
use crate::config::{Config, ConfigError, InitialMembers};
use crate::effects::{Decision, Effects};
use crate::gate::Seen;
use crate::message::{Body, Message, Sender};
use crate::named::{Named, NAMED_MIN};
use crate::peers::PeerSet;
use crate::reports::{Reports, Trouble};
use crate::stored::{Ballot, Stored};
use crate::voting::Proposal;

/// The time between two calls of [`Formation::tick`].
pub const TICK: Duration = Duration::from_millis(100);

/// Periods in ticks, and the deliberate fault of a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Rules {
    /// The interval of hellos to every peer.
    pub poll: u8,
    /// A peer is unreachable if nothing has arrived from it for this time.
    pub silence: u8,
    /// How long a reachable majority waits for the remaining nodes.
    pub settle: u8,
    /// How long a node waits for each reachable node with a lower id, which may propose first.
    pub turn: u8,
    /// How long a node waits for another node's ballot.
    pub hold: u8,
    /// The time limit of a node's own ballot; it is longer after failed ones.
    pub ballot: u8,
    /// The fewest nodes that a directory must name.
    pub named_min: u8,
    pub mutation: Option<Mutation>,
}

impl Rules {
    const SHIPPED: Rules = Rules {
        poll: 5,
        silence: 16,
        settle: 10,
        turn: 10,
        hold: 20,
        ballot: 10,
        named_min: NAMED_MIN as u8,
        mutation: None,
    };
}

/// A node that is silent for so long is forgotten.
pub const MEMORY_MS: u128 = TICK.as_millis() * Rules::SHIPPED.silence as u128;

/// Deliberate faults that the tests must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Mutation {
    /// A promise is sent but not stored.
    PromiseInMemory,
    /// A majority of the reachable nodes is enough, instead of one of the whole list.
    QuorumOfReachable,
    /// The gate accepts peers with other lists.
    AnyList,
    /// A proposer ignores earlier votes.
    VotesIgnored,
    /// A node votes again after it has lost its disk.
    AnyUuid,
    /// A majority of the expected nodes is enough to begin.
    PartialList,
    /// A node forms a cluster although nobody responds at an address.
    GapsIgnored,
    /// A directory may name any number of nodes.
    FewNamed,
    /// A node votes although its view of the directory has just changed.
    UnsteadyView,
    /// A node that has voted drops nodes which the directory names no more.
    ListShrinks,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Stage {
    /// The gate is closed.
    Waiting,
    /// A majority is reachable; the remaining nodes have this many ticks left.
    Settling {
        left: u8,
    },
    /// The gate is open, and another node may propose first. `waited` counts ticks without a
    /// ballot.
    Open {
        waited: u16,
    },
    Proposing(Box<Proposal>),
    /// The cluster exists, but this node has not joined it yet.
    Joining(Cluster),
    /// `members` are the current members of the cluster.
    Member {
        cluster: Cluster,
        members: BTreeMap<NodeId, Uuid>,
    },
}

/// What a node does not know about others that are not listed, as sentences for operators.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Gaps {
    /// Why there may be nodes that it has not heard of: nobody responds at an address, for example.
    pub unknown: Vec<String>,
    /// Why others may not find this node. They may hear from it all the same.
    pub unlisted: Vec<String>,
}

/// The formation of a cluster, from the view of one node.
///
/// [`Formation::start`] begins; then [`Formation::receive`] and [`Formation::tick`] in any order, as
/// long as the process runs: members respond to nodes that start later.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Formation {
    pub(crate) config: Config,
    pub(crate) list: PeerSet,
    pub(crate) stored: Stored,
    /// Nodes from which something has arrived recently, including others with this node's own id.
    pub(crate) seen: BTreeMap<NodeId, Seen>,
    /// Node ids and their UUIDs according to other nodes, if they differ from what this node has
    /// seen.
    pub(crate) reported_uuids: BTreeMap<NodeId, Uuid>,
    /// An operator has asked for a cluster.
    pub(crate) released: bool,
    /// See [`Formation::set_barred`].
    pub(crate) barred: bool,
    /// See [`Formation::welcome_successors`].
    welcomes_successors: bool,
    pub(crate) stage: Stage,
    /// The highest ballot that this node knows and has not promised.
    pub(crate) ahead: Ballot,
    /// How many ticks this node still waits for another node's ballot.
    pub(crate) hold: u8,
    /// The number of failed ballots of this node.
    pub(crate) failed: u8,
    pub(crate) until_poll: u8,
    pub(crate) gaps: Gaps,
    pub(crate) named: Named,
    pub(crate) reports: Reports,
    pub(crate) rules: Rules,
}

/// An operator's mistake that prevents the start.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum StartError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(
        "this data directory took part in the founding of a cluster as node {voted}, and node_id is \
         {configured}: set node_id = {voted}, or start with another data directory"
    )]
    OtherNode { voted: NodeId, configured: NodeId },
    #[error(
        "the file `founding` belongs to another data directory: restore the directory from a backup of \
         one node, or move it aside and start with an empty one"
    )]
    OtherDirectory,
    #[error(
        "this node voted in the founding of a cluster with the peers {voted}, and [[peers]] is now \
         {configured}: set the former list again on every node until the cluster is founded, and \
         change it then"
    )]
    OtherList { voted: PeerSet, configured: PeerSet },
    #[error(
        "this node voted in the founding of a cluster with the nodes {voted}, and bootstrap_expect is \
         now {expected}: set it to {} again until the cluster is founded", .voted.len()
    )]
    OtherCount { voted: PeerSet, expected: u16 },
    #[error(
        "this node voted in the founding of a cluster with the nodes {voted}, and is now to join \
         another one: start it with its former settings, or with an empty data directory"
    )]
    HasVoted { voted: PeerSet },
}

impl Formation {
    /// Starts with the contents of the file `founding` in the data directory, if it exists.
    pub fn start(
        config: Config,
        stored: Option<Stored>,
    ) -> Result<(Formation, Effects), StartError> {
        Formation::start_with(config, stored, Rules::SHIPPED)
    }

    pub(crate) fn start_with(
        config: Config,
        stored: Option<Stored>,
        rules: Rules,
    ) -> Result<(Formation, Effects), StartError> {
        config.check()?;
        let stored = stored.unwrap_or_else(|| Stored::new(&config));
        check_stored(&config, &stored)?;
        let list = match config.initial_members {
            // The list with which this node has voted, if it has.
            InitialMembers::Expected(_) | InitialMembers::Named => stored.list,
            InitialMembers::Listed | InitialMembers::Others => config.list(),
        };
        let mut formation = Formation {
            list,
            seen: BTreeMap::new(),
            reported_uuids: BTreeMap::new(),
            released: false,
            barred: false,
            welcomes_successors: false,
            stage: Stage::Waiting,
            ahead: Ballot::default(),
            hold: 0,
            failed: 0,
            until_poll: rules.poll,
            gaps: config.gaps.clone(),
            named: Named::default(),
            reports: Reports::default(),
            rules,
            config,
            stored,
        };
        let mut out = Effects::default();
        match formation.stored.cluster.clone() {
            Some(cluster) => {
                let (node, uuid) = (formation.config.node, formation.config.uuid);
                out.decision = cluster.names(node, uuid).then(|| Decision::Form(cluster.clone()));
                formation.become_member(cluster);
            }
            None => {
                formation.report_waiting(&mut out);
                formation.say_hello(&mut out);
                formation.advance(&mut out);
            }
        }
        Ok((formation, out))
    }

    /// Takes a message of another node.
    pub fn receive(&mut self, message: Message) -> Effects {
        let mut out = Effects::default();
        let Message { from, to, body } = message;
        let (me, request) = (self.config.node, body.is_request());
        if from.uuid == self.config.uuid {
            // A hello of this very node, to an address that leads back.
            self.report(Trouble::OtherAddress { asked: to, responder: me }, &mut out);
            return out;
        }
        let response = if from.cluster_name != self.config.cluster_name {
            let (node, name) = (from.node, from.cluster_name.clone());
            self.report(Trouble::OtherName { node, name }, &mut out);
            Some(Body::Here { asked: to })
        } else {
            self.hear(&from);
            if self.look() {
                // Nobody waits for the next hello.
                self.say_hello(&mut out);
            }
            match to == me || to == from.node {
                true => self.handle(&from, body, &mut out),
                false => Some(Body::Here { asked: to }),
            }
        };
        out.reply = response.filter(|_| request).map(|body| self.message(from.node, body));
        self.advance(&mut out);
        out
    }

    /// Takes the time: [`TICK`] has passed. Missed ticks are not repeated.
    pub fn tick(&mut self) -> Effects {
        let mut out = Effects::default();
        self.reports.tick();
        if matches!(self.stage, Stage::Joining(_) | Stage::Member { .. }) {
            return out;
        }
        self.age();
        self.look();
        self.until_poll = self.until_poll.saturating_sub(1);
        if self.until_poll == 0 {
            self.until_poll = self.rules.poll;
            self.say_hello(&mut out);
        }
        // The proposer of the highest ballot may be unreachable.
        let caller = self.stored.promised.max(self.ahead).node;
        self.hold = if self.seen.contains_key(&caller) { self.hold.saturating_sub(1) } else { 0 };
        let waited_max = self.initial_members() as u16 * u16::from(self.rules.turn);
        match &mut self.stage {
            Stage::Settling { left } => *left = left.saturating_sub(1),
            Stage::Open { waited } if self.hold == 0 => *waited = (*waited + 1).min(waited_max),
            Stage::Proposing(proposal) if proposal.left > 1 => proposal.left -= 1,
            Stage::Proposing(_) => {
                self.failed = self.failed.saturating_add(1);
                self.stage = Stage::Open { waited: 0 };
            }
            _ => {}
        }
        self.advance(&mut out);
        self.report_delay(&mut out);
        out
    }

    /// There are new addresses at which a node may be: it hears from this one at once.
    pub fn look_again(&mut self) -> Effects {
        let mut out = Effects::default();
        if !matches!(self.stage, Stage::Joining(_) | Stage::Member { .. }) {
            self.say_hello(&mut out);
        }
        out
    }

    /// Sets what is not known about other nodes. If there may be some of which this one has not heard, it
    /// begins and joins no ballot unless the nodes are listed: there may be a cluster already.
    pub fn set_gaps(&mut self, gaps: Gaps) {
        let may_be_incomplete = self.may_be_incomplete();
        self.gaps = gaps;
        if may_be_incomplete && !self.may_be_incomplete() {
            // The others wait for this node.
            self.until_poll = 1;
        }
    }

    /// While it is barred, this node begins and joins no ballot, and still learns of a cluster. The caller has
    /// signs that a cluster exists whose members are not among the peers, or cannot respond to this node.
    pub fn set_barred(&mut self, barred: bool) {
        self.barred = barred;
    }

    /// From now on this member tells a node with the id of another one, and a new UUID, that the cluster exists. The
    /// metadata decide whether it may take that one's place.
    pub fn welcome_successors(&mut self) {
        self.welcomes_successors = true;
    }

    /// Whether there may be nodes that this one has not heard of.
    pub(crate) fn may_be_incomplete(&self) -> bool {
        let has_gaps = !self.gaps.unknown.is_empty() && !self.is_mutated(Mutation::GapsIgnored);
        self.is_guess() && (has_gaps || self.is_named() && !self.is_view_ready())
    }

    /// Whether this node waits for an operator. One that has voted knows that somebody was asked.
    pub fn is_held(&self) -> bool {
        let has_voted = self.stored.promised != Ballot::default();
        let is_waiting = self.stage == Stage::Waiting;
        self.config.manual && is_waiting && !self.released && !has_voted
    }

    /// An operator has asked for a cluster: this node forms it with the others, if there is none.
    pub fn release(&mut self) -> Effects {
        let mut out = Effects::default();
        self.released = true;
        if !matches!(self.stage, Stage::Joining(_) | Stage::Member { .. }) {
            self.report_waiting(&mut out);
            self.advance(&mut out);
        }
        out
    }

    /// An operator has asked this node to join a cluster that exists, instead of forming one. False if it has
    /// voted in a formation, or has a cluster.
    pub fn only_join(&mut self) -> bool {
        let has_voted = self.stored.promised != Ballot::default();
        let has_cluster = matches!(self.stage, Stage::Joining(_) | Stage::Member { .. });
        if has_voted || has_cluster {
            return false;
        }
        self.config.initial_members = InitialMembers::Others;
        self.stage = Stage::Waiting;
        true
    }

    /// The cluster that this node belongs to, as it was formed.
    pub fn cluster(&self) -> Option<&Cluster> {
        match &self.stage {
            Stage::Member { cluster, .. } => Some(cluster),
            _ => None,
        }
    }

    /// After [`Decision::Join`]: the cluster has admitted this node, which remembers that from now on.
    pub fn joined(&mut self) -> Effects {
        let mut out = Effects::default();
        if let Stage::Joining(cluster) = self.stage.clone() {
            self.stored.cluster = Some(cluster.clone());
            self.save(&mut out);
            self.become_member(cluster);
        }
        out
    }

    /// Sets the current voters and learners according to `__meta`, including initial members that
    /// never started. Until this is called, the initial members count.
    pub fn set_members(&mut self, now: BTreeMap<NodeId, Uuid>) {
        if let Stage::Member { members, .. } = &mut self.stage {
            *members = now;
        }
    }

    fn handle(&mut self, from: &Sender, body: Body, out: &mut Effects) -> Option<Body> {
        match &self.stage {
            Stage::Member { .. } => return self.respond_as_member(from, out),
            Stage::Joining(cluster) => {
                let is_initial_member = cluster.names(from.node, from.uuid);
                return Some(match is_initial_member {
                    true => Body::Formed { cluster: cluster.clone(), is_initial_member },
                    // A node can only join through a member.
                    false => Body::Here { asked: self.config.node },
                });
            }
            _ => {}
        }
        match body {
            Body::Hello => return Some(self.greeting(from)),
            Body::Prepare { ballot, electorate } => {
                return Some(self.vote_in(from, ballot, electorate, out))
            }
            Body::Accept { ballot, cluster } => {
                return Some(self.vote_for(from, ballot, cluster, out))
            }
            Body::Here { asked } if asked != from.node => {
                self.report(Trouble::OtherAddress { asked, responder: from.node }, out);
            }
            Body::Here { .. } => {}
            Body::Promise { ballot, accepted } => self.take_promise(from, ballot, accepted, out),
            Body::Accepted { ballot } => self.take_vote(from, ballot, out),
            Body::Behind { promised } => self.fall_behind(promised),
            Body::Formed { cluster, is_initial_member } => {
                self.learn(from, cluster, is_initial_member, out)
            }
            Body::OtherUuid { node, known } => self.note_reported_uuid(from, node, known),
            Body::Invite { cluster } if self.is_held() => {
                self.join(cluster, from.node, out);
                return Some(Body::Admit);
            }
            Body::Invite { .. } => return Some(Body::Here { asked: self.config.node }),
            // A node that is no member has nothing to say about it.
            Body::Admit | Body::Apply { .. } => {
                return Some(Body::Here { asked: self.config.node })
            }
            Body::Admitted { .. } | Body::Removed | Body::Waits { .. } => {}
        }
        None
    }

    /// The response of a member to a node that looks for a cluster.
    fn respond_as_member(&mut self, from: &Sender, out: &mut Effects) -> Option<Body> {
        let Stage::Member { cluster, members } = &self.stage else { return None };
        let here = Body::Here { asked: self.config.node };
        let (node, ours) = (from.node, cluster.reference());
        let Some(theirs) = from.cluster else {
            let known = members.get(&node).copied();
            let other = known.filter(|known| *known != from.uuid);
            if let Some(known) = other.filter(|_| !self.welcomes_successors) {
                self.report(Trouble::OtherUuid { node }, out);
                return Some(Body::OtherUuid { node, known });
            }
            let is_initial_member = known == Some(from.uuid) && cluster.names(node, from.uuid);
            return Some(Body::Formed { cluster: cluster.clone(), is_initial_member });
        };
        if theirs != ours {
            self.report(Trouble::OtherCluster { node, theirs, ours }, out);
        }
        Some(here)
    }

    /// A member has reported that the cluster exists.
    fn learn(
        &mut self,
        from: &Sender,
        cluster: Cluster,
        is_initial_member: bool,
        out: &mut Effects,
    ) {
        if !self.is_peer(from.node) {
            return;
        }
        match cluster.uuid_of(self.config.node) {
            _ if !is_initial_member => self.join(cluster, from.node, out),
            Some(uuid) if uuid == self.config.uuid => self.form(cluster, out),
            Some(uuid) => self.note_reported_uuid(from, self.config.node, uuid),
            None => {}
        }
    }

    /// The nodes have agreed on a cluster, and this node is an initial member.
    pub(crate) fn form(&mut self, cluster: Cluster, out: &mut Effects) {
        self.report_quorum(cluster.members.len(), out);
        self.stored.cluster = Some(cluster.clone());
        self.save(out);
        self.become_member(cluster.clone());
        out.decision = Some(Decision::Form(cluster));
    }

    pub(crate) fn join(&mut self, cluster: Cluster, through: NodeId, out: &mut Effects) {
        self.stage = Stage::Joining(cluster.clone());
        out.decision = Some(Decision::Join { cluster, through });
    }

    fn become_member(&mut self, cluster: Cluster) {
        let mut members: BTreeMap<_, _> =
            cluster.members.iter().map(|member| (member.node, member.uuid)).collect();
        members.insert(self.config.node, self.config.uuid);
        self.stage = Stage::Member { cluster, members };
    }

    /// Continues to the next stage if the situation allows it.
    fn advance(&mut self, out: &mut Effects) {
        if matches!(self.stage, Stage::Joining(_) | Stage::Member { .. }) {
            return;
        }
        let electorate = self.electorate();
        let reachable = match self.is_guess() {
            true => self.list.iter().chain([self.config.node]).collect(),
            false => electorate.keys().copied().collect(),
        };
        self.report_peers(reachable, out);
        if self.config.initial_members == InitialMembers::Others {
            return;
        }
        let is_initial_member = self.list.contains(self.config.node);
        let forms_cluster = is_initial_member && !self.may_be_incomplete() && !self.is_held();
        let open = !self.is_blocked() && forms_cluster && electorate.len() >= self.needed();
        if open && self.stage == Stage::Waiting {
            self.stage = Stage::Settling { left: self.rules.settle };
        }
        if !open && matches!(self.stage, Stage::Settling { .. } | Stage::Open { .. }) {
            self.stage = Stage::Waiting;
            self.report_waiting(out);
        }
        let complete = electorate.len() == self.initial_members();
        if matches!(self.stage, Stage::Settling { left } if left == 0 || complete) {
            self.stage = Stage::Open { waited: 0 };
            self.report_quorum(electorate.len(), out);
        }
        let lower = electorate.keys().filter(|node| **node < self.config.node).count() as u16;
        let turn = lower * u16::from(self.rules.turn);
        if matches!(self.stage, Stage::Open { waited } if self.hold == 0 && waited >= turn) {
            self.propose(electorate, out);
        }
    }

    fn say_hello(&self, out: &mut Effects) {
        if self.config.initial_members != InitialMembers::Listed {
            out.hello = Some(self.message(self.config.node, Body::Hello));
            return;
        }
        for node in self.list.iter().filter(|node| *node != self.config.node) {
            out.send.push((node, self.message(node, Body::Hello)));
        }
    }

    /// A message in the name of this node.
    pub fn message(&self, to: NodeId, body: Body) -> Message {
        let cluster = match &self.stage {
            Stage::Member { cluster, .. } => Some(cluster.reference()),
            _ => None,
        };
        // Without its own id in it, the list is another one than that of all others.
        let in_list = |node: &NodeId| *node != self.config.node || !self.may_be_incomplete();
        let from = Sender {
            cluster_name: self.config.cluster_name.clone(),
            node: self.config.node,
            uuid: self.config.uuid,
            address: self.config.address().clone(),
            list: self.list.iter().filter(in_list).collect(),
            expected: match self.config.initial_members {
                InitialMembers::Others => 0,
                _ => self.initial_members() as u16,
            },
            cluster,
        };
        Message { from, to, body }
    }

    pub(crate) fn save(&self, out: &mut Effects) {
        out.persist = Some(self.stored.clone());
    }

    /// Always false outside of tests.
    pub(crate) fn is_mutated(&self, mutation: Mutation) -> bool {
        cfg!(test) && self.rules.mutation == Some(mutation)
    }
}

/// Checks that node, data directory and list of peers are those with which the node has voted.
fn check_stored(config: &Config, stored: &Stored) -> Result<(), StartError> {
    let (voted, configured) = (stored.list, config.list());
    let has_voted = stored.promised != Ballot::default();
    if stored.uuid != config.uuid {
        return Err(StartError::OtherDirectory);
    }
    if stored.node != config.node {
        return Err(StartError::OtherNode { voted: stored.node, configured: config.node });
    }
    match config.initial_members {
        _ if stored.cluster.is_some() => Ok(()),
        InitialMembers::Listed if voted != configured => {
            Err(StartError::OtherList { voted, configured })
        }
        InitialMembers::Expected(expected) if has_voted && voted.len() != expected.into() => {
            Err(StartError::OtherCount { voted, expected })
        }
        InitialMembers::Others if has_voted => Err(StartError::HasVoted { voted }),
        _ => Ok(()),
    }
}
