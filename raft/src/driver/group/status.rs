//! The status of a group, and the progress of its followers while this replica leads.

use raft_rs::{Progress, ProgressState};
use wal::{Index, ReplicaId, Term};

use super::Group;
use crate::driver::{logger, Follower, Status};

impl Group {
    pub(crate) fn status(&self) -> Status {
        let raft = &self.raw.raft;
        Status {
            replica: self.owner.replica,
            term: self.announced.term,
            leader: self.announced.leader,
            is_leader: self.announced.is_leader,
            commit: Index(raft.raft_log.committed),
            applied: Index(raft.raft_log.applied),
            persisted: Index(raft.raft_log.persisted),
            first_index: self.log().first(),
            last_index: Index(raft.raft_log.last_index()),
            entries_in_memory: self.log().len(),
            uncommitted_bytes: self.uncommitted_bytes + self.pending_bytes,
            needs_no_removed: self.announced.is_leader && self.needs_no_removed(),
            role: logger::role_name(raft.state),
            fence: None,
        }
    }

    /// The term of the last entry, and why entries from a leader are refused.
    pub(crate) fn standing(&self) -> (Term, Option<&'static str>) {
        let corrupt = self.lacks_refused().then_some("the leader sends a corrupt record batch");
        (Term(self.raw.raft.raft_log.last_term()), self.refusal.or(corrupt))
    }

    pub(crate) fn followers(&self) -> Vec<Follower> {
        if !self.announced.is_leader {
            return Vec::new();
        }
        let first = self.log().first();
        let follower = |(id, progress): (u64, &Progress)| Follower {
            replica: ReplicaId(id),
            is_voter: self.membership().voters.contains(&id),
            matched: Index(progress.matched),
            next: Index(progress.next_idx),
            commit: Index(progress.committed_index),
            is_active: progress.recent_active,
            needs_snapshot: progress.state == ProgressState::Snapshot
                || Index(progress.next_idx) < first,
        };
        let mut followers: Vec<Follower> = self.others().map(follower).collect();
        followers.sort_by_key(|follower| follower.replica);
        followers
    }
}
