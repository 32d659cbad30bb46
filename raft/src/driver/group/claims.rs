//! Reads that are confirmed outside the group, which can stay quiescent.
//!
//! The argument is that of ReadIndex (`reads.rs`). A leader notes its term and commit index, and then asks
//! the other voters whether they still follow it in that term. If a majority does, no later leader had been
//! elected when it took the note. The caller carries the requests, for many groups at once. No clock is used.

use raft_rs::StateRole;
use wal::{Index, ReplicaId, Term};

use super::Group;

/// What a leader knows when a read begins. Only responses to later requests confirm it.
#[derive(Clone, Copy, Debug)]
pub struct Claim {
    pub leader: ReplicaId,
    pub term: Term,
    commit: Index,
}

impl Group {
    /// None unless this replica leads, and knows the commit index.
    pub(crate) fn claim(&self) -> Option<Claim> {
        let raft = &self.raw.raft;
        let (term, commit) = (Term(raft.term), Index(raft.raft_log.committed));
        let claim = Claim { leader: self.owner.replica, term, commit };
        (self.leads() && raft.commit_to_current_term()).then_some(claim)
    }

    /// This replica, if it follows that leader in that term. It has then voted in no later term.
    pub(crate) fn witness(&self, leader: ReplicaId, term: Term) -> Option<ReplicaId> {
        let raft = &self.raw.raft;
        let standing = (raft.state, raft.leader_id, raft.term);
        (standing == (StateRole::Follower, leader.0, term.0)).then_some(self.owner.replica)
    }

    /// Whether the witnesses are a majority with this replica, and the machine has the entries of the claim.
    pub(crate) fn is_confirmed(&self, claim: Claim, witnesses: &[ReplicaId]) -> bool {
        let agrees = |id: &&u64| **id == claim.leader.0 || witnesses.contains(&ReplicaId(**id));
        let has_majority = |voters: &[u64]| 2 * voters.iter().filter(agrees).count() > voters.len();
        let (raft, membership) = (&self.raw.raft, self.membership());
        self.leads()
            && (self.owner.replica, raft.term) == (claim.leader, claim.term.0)
            && raft.raft_log.applied >= claim.commit.0
            && has_majority(&membership.voters)
            && (membership.voters_outgoing.is_empty() || has_majority(&membership.voters_outgoing))
    }
}
