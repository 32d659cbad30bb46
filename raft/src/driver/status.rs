//! What the driver reports about its groups.

use raft_rs::eraftpb::ConfState;
use wal::{GroupId, Index, Owner, ReplicaId, Term};

use super::{Claim, Driver, Follower, Group, Member, Status};
use crate::ArchiveRef;

impl Driver {
    /// Whether an iteration has anything to do.
    pub fn is_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    pub(crate) fn ready_count(&self) -> usize {
        self.ready.len()
    }

    pub fn status(&self, group: GroupId) -> Option<Status> {
        match self.member(*self.keys.get(&group)?)? {
            Member::Running(group) => Some(group.status()),
            Member::Fenced(owner, fence) => Some(Status {
                replica: owner.replica,
                term: Term(0),
                leader: None,
                is_leader: false,
                commit: Index(0),
                applied: Index(0),
                persisted: Index(0),
                first_index: Index(0),
                last_index: Index(0),
                entries_in_memory: 0,
                uncommitted_bytes: 0,
                needs_no_removed: false,
                role: "fenced",
                fence: Some(fence.clone()),
            }),
        }
    }

    /// Whether a snapshot is replacing the data of a replica: its entries may be gone from the journal,
    /// and its machine does not know it yet.
    pub(crate) fn is_switching(&self, group: GroupId) -> bool {
        self.group(group).is_some_and(Group::is_switching)
    }

    /// The term of an entry that can be sent to other replicas.
    pub(crate) fn term_of(&self, group: GroupId, index: Index) -> Option<Term> {
        self.group(group)?.term_of(index)
    }

    /// The archive of a replica, if it has one.
    pub(crate) fn archive(&self, owner: Owner) -> Option<ArchiveRef> {
        let group = self.group(owner.group).filter(|group| group.owner() == owner)?;
        group.archive().cloned()
    }

    /// The progress of the other replicas of a group. Empty if this replica does not lead the
    /// group.
    pub fn followers(&self, group: GroupId) -> Vec<Follower> {
        self.group(group).map(Group::followers).unwrap_or_default()
    }

    pub(crate) fn claim(&self, group: GroupId) -> Option<Claim> {
        self.group(group)?.claim()
    }

    pub(crate) fn witness(
        &self,
        group: GroupId,
        leader: ReplicaId,
        term: Term,
    ) -> Option<ReplicaId> {
        self.group(group)?.witness(leader, term)
    }

    pub(crate) fn is_confirmed(
        &self,
        group: GroupId,
        claim: Claim,
        witnesses: &[ReplicaId],
    ) -> bool {
        self.group(group).is_some_and(|group| group.is_confirmed(claim, witnesses))
    }

    /// The replicas of a group, as of the last entry that this replica has applied.
    pub fn membership(&self, group: GroupId) -> Option<&ConfState> {
        Some(self.group(group)?.membership())
    }
}
