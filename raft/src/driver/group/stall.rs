//! Lets another replica lead while the disk of the leader does not respond.
//!
//! The leader's own entries would not become durable, and its heartbeats would prevent an election.
//! So it asks the most advanced follower to take over. Meanwhile it refuses proposals, and sends
//! heartbeats and entries only to that follower. If no follower takes over, the leader gets no more
//! responses and steps down after an election timeout.

use raft_rs::eraftpb::{Message, MessageType};
use raft_rs::StateRole;

use super::Group;
use crate::driver::ProposeError;

impl Group {
    pub(crate) fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// Refuses proposals that another replica could accept. A sole voter's proposals wait for its
    /// disk.
    pub(crate) fn check_disk(&self, is_stalled: bool) -> Result<(), ProposeError> {
        match is_stalled && !self.is_sole_voter() {
            true => Err(ProposeError::Stalled),
            false => Ok(()),
        }
    }

    /// Asks the most advanced of the other voters to take over. Returns `false` if there is none.
    pub(crate) fn transfer_to_most_advanced(&mut self) -> bool {
        let own = self.owner.replica.0;
        let raft = &self.raw.raft;
        let reached = |voter: &u64| {
            let progress = raft.prs().get(*voter).filter(|progress| progress.recent_active);
            progress.map(|progress| (progress.matched, *voter))
        };
        let others = self.membership().voters.iter().filter(|voter| **voter != own);
        let heir = others.filter_map(reached).max().filter(|_| self.is_leader());
        if let Some((_, heir)) = heir {
            self.raw.transfer_leader(heir);
        }
        heir.is_some()
    }

    /// Whether other replicas would recognise this one as a working leader by this message.
    pub(super) fn is_silenced(&self, message: &Message) -> bool {
        self.is_leader()
            && self.raw.raft.lead_transferee != Some(message.to)
            && matches!(message.msg_type(), MessageType::MsgAppend | MessageType::MsgHeartbeat)
    }

    /// Whether this leader checks in the next tick which replicas have responded for an election timeout.
    pub(super) fn is_check_due(&self) -> bool {
        let raft = &self.raw.raft;
        self.is_leader() && raft.election_elapsed + 1 >= raft.election_timeout()
    }

    /// Marks followers as unreachable that have not responded for an election timeout. Messages in
    /// flight to them no longer count, and the leader asks for the end of their log before it sends
    /// more.
    pub(super) fn give_up_silent(&mut self) {
        if !self.is_check_due() {
            return;
        }
        let silent = self.others().filter(|(_, other)| !other.recent_active);
        let silent: Vec<u64> = silent.map(|(id, _)| id).collect();
        silent.into_iter().for_each(|id| self.raw.report_unreachable(id));
    }
}
