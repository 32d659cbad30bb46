//! When a group quiesces: its replicas exchange no heartbeats and count no ticks, until something happens.
//!
//! Once nothing has happened for a while, and every replica has all entries and knows that they are
//! committed, the leader adds an *offer* to its heartbeats. A follower that is in the same state accepts it
//! in its response and stops ticking. When all have accepted, the leader stops too. A quiesced replica
//! still has a leader: it votes for nobody else until it has ticked for an election timeout.
//!
//! Every event of a replica wakes it. If that is not a message of its leader, it tells the leader, which
//! then sends heartbeats again. A quiesced replica notices no failure by itself. So the caller must call
//! [`crate::driver::Driver::wake_all`] whenever a connection from another node has ended: everything that
//! node has offered or accepted is void then, since it may have lost it.
//!
//! A leader does not quiesce while a replica does not respond, unless the node of that replica is known to be
//! down. It needs a majority that has accepted: no other replica can be elected without one of them, which
//! would tell this leader first.

use raft_rs::eraftpb::{Message, MessageType};
use raft_rs::StateRole;
use wal::{Index, Owner, ReplicaId};

use super::Group;
use crate::driver::effects::Outgoing;
use crate::driver::quiescence::Absences;

/// How far a group is on its way to quiescence. The number of an offer is in the field `reject_hint`, which
/// raft-rs does not use in heartbeats and their responses.
pub(super) struct Quiescence {
    absences: Absences,
    /// Ticks of a leader since something has happened.
    quiet_ticks: usize,
    /// The offer that this leader makes, or that this follower has accepted last.
    offer: u64,
    /// The followers that have accepted the offer.
    accepted: Vec<u64>,
}

impl Quiescence {
    pub(crate) fn new(absences: &Absences) -> Quiescence {
        Quiescence { absences: absences.clone(), quiet_ticks: 0, offer: 0, accepted: Vec::new() }
    }
}

/// What a message needs to be judged after raft-rs has taken it.
pub(super) struct Received {
    kind: MessageType,
    from: u64,
    term: u64,
    offer: u64,
}

impl Received {
    pub(crate) fn new(message: &Message) -> Received {
        let (kind, offer) = (message.msg_type(), message.reject_hint);
        Received { kind, from: message.from, term: message.term, offer }
    }
}

impl Group {
    /// Whether the replica is quiesced.
    pub(crate) fn is_quiesced(&self) -> bool {
        self.is_quiesced
    }

    /// Whether every replica that is not absent has all entries and knows that they are committed.
    fn is_settled(&self) -> bool {
        let raft = &self.raw.raft;
        let last = raft.raft_log.last_index();
        self.announced.is_leader
            && self.in_flight.is_empty()
            && raft.raft_log.committed == last
            && raft.lead_transferee.is_none()
            && !self.is_read()
            && self.membership().voters_outgoing.is_empty()
            && raft.prs().iter().all(|(id, progress)| {
                let has_all = progress.matched == last && progress.committed_index == last;
                has_all || self.is_absent(*id)
            })
    }

    pub(super) fn is_absent(&self, replica: u64) -> bool {
        let Owner { group, replica: own } = self.owner;
        replica != own.0 && self.quiescence.absences.include(group, ReplicaId(replica))
    }

    /// Whether all replicas that are not absent have accepted the offer, and are a majority with this one.
    fn is_accepted(&self) -> bool {
        let (accepted, voters) = (&self.quiescence.accepted, &self.membership().voters);
        let own = self.owner.replica.0;
        let agreed = voters.iter().filter(|id| **id == own || accepted.contains(id)).count();
        let mut others = self.others();
        2 * agreed > voters.len()
            && others.all(|(id, _)| accepted.contains(&id) || self.is_absent(id))
    }

    /// Releases memory that only a busy group needs. A replica that is absent is sent what it lacks from
    /// the log.
    pub(crate) fn release_memory(&mut self) {
        let applied = Index(self.raw.raft.raft_log.applied);
        self.raw.mut_store().release_up_to(applied);
        self.in_flight.shrink_to_fit();
        self.checkpoints.shrink_to_fit();
        self.records.release_memory();
        self.held.release_memory();
        self.raw.mut_store().release_memory();
        let raft = &mut self.raw.raft;
        raft.msgs.shrink_to_fit();
        raft.maybe_free_inflight_buffers();
    }

    /// Something has happened: the replica ticks again. Returns a message for its leader if that may be quiesced
    /// still.
    pub(crate) fn wake(&mut self) -> Option<Outgoing> {
        let was_quiesced = std::mem::replace(&mut self.is_quiesced, false);
        self.disturb();
        let raft = &self.raw.raft;
        let follows = raft.state == StateRole::Follower && raft.leader_id != 0;
        (was_quiesced && follows).then(|| self.greeting(raft.leader_id))
    }

    /// Wakes the replica because other nodes may have failed. A quiesced leader asks at once who is there; one
    /// that is not quiesced yet forgets who has accepted its offer.
    pub(crate) fn look_around(&mut self) -> Option<Outgoing> {
        if self.is_quiesced {
            self.raw.raft.ping();
        }
        self.wake()
    }

    /// The last messages of a replica that is about to end. The followers of a leader, which may be quiesced although
    /// it is not, elect another one. The leader of a quiesced follower sees that it does not respond.
    pub(crate) fn farewell(&self) -> Vec<Outgoing> {
        let (is_leader, leader) = (self.is_leader(), self.raw.raft.leader_id);
        let others = self.others().map(|(id, _)| id);
        let told = others.filter(|id| is_leader || (self.is_quiesced && *id == leader));
        told.map(|id| self.greeting(id)).collect()
    }

    /// A message that has no effect but to wake its receiver.
    fn greeting(&self, to: u64) -> Outgoing {
        let message = Message {
            msg_type: MessageType::MsgHeartbeatResponse as i32,
            from: self.owner.replica.0,
            to,
            term: self.raw.raft.term,
            commit: self.written.commit.0,
            ..Message::default()
        };
        Outgoing { from: self.owner, message, payloads: Vec::new() }
    }

    fn disturb(&mut self) {
        self.quiescence.quiet_ticks = 0;
        if self.is_leader() {
            self.quiescence.offer += 1;
            self.quiescence.accepted = Vec::new();
        }
    }

    /// An idle leader makes its offer with the next heartbeat, if the group is settled by then.
    pub(super) fn quiesce_soon(&mut self) {
        if !self.is_active {
            self.quiescence.quiet_ticks = self.quiesce_ticks;
        }
    }

    /// To be called with every tick.
    pub(super) fn count_quiet(&mut self) {
        if self.quiesce_ticks == 0 || !self.is_leader() {
            return;
        }
        match self.is_settled() {
            true => self.quiescence.quiet_ticks += 1,
            false => self.disturb(),
        }
    }

    /// What a heartbeat or its response says about quiescing; 0 for nothing.
    pub(super) fn quiesce_offer(&self, kind: MessageType) -> u64 {
        let says = match kind {
            MessageType::MsgHeartbeat => {
                self.quiesce_ticks > 0 && self.quiescence.quiet_ticks >= self.quiesce_ticks
            }
            _ => self.is_quiesced && !self.is_leader(),
        };
        if says {
            self.quiescence.offer
        } else {
            0
        }
    }

    /// Decides whether the replica quiesces after a message. Returns `false` if the message wakes it.
    pub(super) fn quiesces_after(&mut self, received: Received) -> bool {
        let Received { kind, from, term, offer } = received;
        let raft = &self.raw.raft;
        let is_current = term == raft.term;
        match kind {
            MessageType::MsgHeartbeat if is_current && from == raft.leader_id => {
                self.is_quiesced = offer != 0 && self.may_quiesce();
                self.quiescence.offer = offer;
                true
            }
            MessageType::MsgHeartbeatResponse if is_current && self.is_leader() => {
                let accepts = offer != 0 && offer == self.quiescence.offer;
                self.quiescence.accepted.retain(|id| *id != from);
                if !accepts {
                    // An awake follower needs heartbeats.
                    return !self.is_quiesced;
                }
                self.quiescence.accepted.push(from);
                if self.is_accepted() {
                    self.is_quiesced = self.is_settled();
                    // Others may ask meanwhile who responds.
                    let accepted = &self.quiescence.accepted;
                    let all = self.raw.raft.mut_prs().iter_mut();
                    let responding = all.filter(|(id, _)| accepted.contains(id));
                    responding.for_each(|(_, progress)| progress.recent_active = true);
                }
                true
            }
            _ => {
                // The leader itself needs not be told that it has woken this replica.
                self.is_quiesced &= from != raft.leader_id;
                false
            }
        }
    }

    /// Whether this follower has everything that its leader has, as far as it knows, and all of it is
    /// durable.
    fn may_quiesce(&self) -> bool {
        let raft = &self.raw.raft;
        let last = raft.raft_log.last_index();
        self.quiesce_ticks > 0
            && raft.state == StateRole::Follower
            && raft.raft_log.committed == last
            && raft.raft_log.persisted == last
            && self.in_flight.is_empty()
            && self.vote_record.is_none()
            && self.install.is_none()
            && !self.campaign
    }

    /// A replica that asks for votes does not lead. So the one that this replica believes to lead has
    /// restarted or given up, and its followers need not wait for an election timeout. Neither
    /// need those that are still quiesced although their leader's node is down.
    pub(super) fn notice_candidate(&mut self, message: &Message) {
        let is_orphan = self.is_quiesced && self.is_absent(self.raw.raft.leader_id);
        let raft = &mut self.raw.raft;
        let asks = matches!(
            message.msg_type(),
            MessageType::MsgRequestPreVote | MessageType::MsgRequestVote
        );
        let is_gone = message.from == raft.leader_id || is_orphan;
        if asks && is_gone && raft.state == StateRole::Follower && message.term > raft.term {
            raft.election_elapsed = raft.election_elapsed.max(raft.election_timeout());
        }
    }
}
