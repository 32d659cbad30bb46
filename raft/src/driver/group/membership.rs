//! Changes of a group's membership: which ones may be proposed, and how a committed one is applied.
//!
//! A replica is added as a learner and promoted when it has caught up. A change of several steps
//! uses a joint configuration, which raft-rs leaves automatically. Only one change is in progress
//! at a time. A leader cannot be removed: its leadership must be transferred first. A replica may
//! still be elected while its removal is being committed. It then steps down before it applies the
//! change, because raft-rs would panic otherwise.

use std::collections::BTreeSet;

use prost::Message as _;
use raft_proto::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState};
use raft_rs::{Changer, Progress, ProgressState, StateRole};
use wal::{GroupId, HardState, Index, RecordRef, ReplicaId, Term};

use super::{Group, Iteration, Recent};
use crate::driver::journal::JournalError;
use crate::driver::log::membership_data;
use crate::driver::{MembershipError, MembershipStep};
use crate::entry::MEMBERSHIP_MAX_BYTES;
use crate::{META_REPLICAS_MAX, REPLICAS_MAX};

impl Group {
    /// Whether this replica is the only voter, so that it elects itself and commits alone.
    pub(super) fn is_sole_voter(&self) -> bool {
        self.log().sole_voter() == Some(self.owner.replica.0)
    }

    /// Whether this replica is the only one of its group, learners included.
    pub(super) fn is_alone(&self) -> bool {
        self.is_sole_voter() && self.membership().learners.is_empty()
    }

    pub(crate) fn membership(&self) -> &ConfState {
        &self.log().membership().1
    }

    /// Whether the replicas that the newest change has removed may lose their data. A voter that does not
    /// have the change on disk, or does not know that it is committed, still needs their votes. So a majority
    /// must know it, and of the others none may have the change: it could have more entries than they have.
    /// False while a further change is proposed, since the membership is about to be another one.
    pub(super) fn needs_no_removed(&self) -> bool {
        let (index, ConfState { voters, voters_outgoing, .. }) = self.log().membership();
        let others = || self.others().filter(|(id, _)| voters.contains(id));
        let knows = |progress: &Progress| progress.committed_index >= index.0;
        let has = |progress: &Progress| progress.recent_active && progress.matched >= index.0;
        let informed = 1 + others().filter(|(_, progress)| knows(progress)).count();
        self.new_change.is_none()
            && !self.raw.raft.has_pending_conf()
            && voters_outgoing.is_empty()
            && 2 * informed > voters.len()
            && others().all(|(_, progress)| knows(progress) || !has(progress))
    }

    /// The commit index for responses to a leader, which take it as a promise: this replica has all membership
    /// changes up to there on disk, and knows after a restart that they are committed.
    pub(super) fn with_changes_durable(&self, commit: u64) -> u64 {
        let applied = Index(self.raw.raft.raft_log.applied);
        let is_written = self.new_change.map(|(_, first)| first);
        let first = is_written.or_else(|| self.log().first_change(applied, Index(commit)));
        first.map_or(commit, |first| commit.min(first.0 - 1))
    }

    /// Proposes a change. The change is complete when the membership shows it and is no longer
    /// joint.
    pub(crate) fn propose_membership(
        &mut self,
        steps: &[MembershipStep],
    ) -> Result<(Index, Term), MembershipError> {
        self.check_leads()?;
        let is_joint = !self.membership().voters_outgoing.is_empty();
        if is_joint || self.raw.raft.has_pending_conf() {
            return Err(MembershipError::UnderWay);
        }
        if steps.is_empty() {
            return Err(MembershipError::Impossible("it has no steps".to_owned()));
        }
        self.check_steps(steps)?;
        self.check_count(steps)?;
        let changes = steps.iter().map(MembershipStep::change).collect();
        let change = ConfChangeV2 { changes, ..ConfChangeV2::default() };
        let changer = &mut Changer::new(self.raw.raft.prs());
        let outcome = match change.enter_joint() {
            Some(auto_leave) => changer.enter_joint(auto_leave, &change.changes),
            None => changer.simple(&change.changes),
        };
        outcome.map_err(|error| MembershipError::Impossible(error.to_string()))?;
        let data = change.encode_to_vec();
        if data.len() > MEMBERSHIP_MAX_BYTES {
            return Err(MembershipError::TooManySteps);
        }
        Ok(self.step_change(data.into())?)
    }

    /// A joint membership contains all replicas from before and after the change, and must not
    /// exceed the limit.
    fn check_count(&self, steps: &[MembershipStep]) -> Result<(), MembershipError> {
        let ConfState { voters, learners, .. } = self.membership();
        let mut replicas: BTreeSet<u64> = voters.iter().chain(learners).copied().collect();
        replicas.extend(steps.iter().map(|step| step.replica().0));
        let promoted = steps.iter().filter(|step| matches!(step, MembershipStep::Voter(_))).count();
        let has_space = self.owner.group == GroupId(0)
            && replicas.len() <= META_REPLICAS_MAX
            && voters.len() + promoted <= REPLICAS_MAX;
        match replicas.len() <= REPLICAS_MAX || has_space {
            true => Ok(()),
            false => Err(MembershipError::TooManyReplicas),
        }
    }

    fn check_steps(&self, steps: &[MembershipStep]) -> Result<(), MembershipError> {
        let mut voters: BTreeSet<u64> = self.membership().voters.iter().copied().collect();
        for step in steps {
            match *step {
                MembershipStep::Voter(replica) => {
                    if voters.insert(replica.0) && !self.has_caught_up(replica) {
                        return Err(MembershipError::LagsBehind(replica));
                    }
                }
                MembershipStep::Learner(replica) | MembershipStep::Remove(replica) => {
                    voters.remove(&replica.0);
                }
            }
        }
        match voters.contains(&self.owner.replica.0) {
            true => Ok(()),
            false => Err(MembershipError::LeaderLeaves),
        }
    }

    /// Whether a replica can acknowledge new entries soon after it becomes a voter. After a lost message
    /// raft-rs probes it until it acknowledges another entry, which in an idle group is this change.
    pub(crate) fn has_caught_up(&self, replica: ReplicaId) -> bool {
        let raft = &self.raw.raft;
        raft.prs().get(replica.0).is_some_and(|progress| {
            progress.state != ProgressState::Snapshot
                && progress.matched > 0
                && progress.matched >= self.recent.committed()
        })
    }

    /// Tells raft-rs which entries are applied. raft-rs may then propose to leave a joint
    /// configuration without sending that entry to anybody, so it is sent here.
    pub(super) fn applied_up_to(&mut self, index: u64) {
        let last = self.raw.raft.raft_log.last_index();
        self.raw.advance_apply_to(index);
        if self.raw.raft.raft_log.last_index() > last {
            self.raw.raft.bcast_append();
        }
    }

    /// Applies a committed membership change, unless the recovered membership already includes it.
    /// The new membership is in the log before any vote under it is given or won.
    pub(super) fn change_membership(
        &mut self,
        index: Index,
        iteration: &mut Iteration<'_>,
    ) -> Result<(), JournalError> {
        if index <= self.log().membership().0 {
            return Ok(());
        }
        let slot = self.log().slot(index).expect("entries are in memory while they are delivered");
        let (term, data) = (slot.term, membership_data(slot));
        let change = ConfChangeV2::decode(data)
            .expect("membership changes are decoded before they are appended");
        if self.raw.raft.state == StateRole::Leader && self.leaves_with(&change) {
            self.step_down();
        }
        match self.raw.apply_conf_change(&change) {
            Ok(membership) => self.raw.mut_store().set_membership(index, membership),
            Err(error) => {
                tracing::warn!(owner = %self.owner, %error, "membership change failed");
                return Ok(());
            }
        }
        self.recent = Recent::since(index.0);
        // No other replica can be elected, so a new sole voter campaigns at once.
        self.campaign |= self.is_sole_voter() && self.raw.raft.state != StateRole::Leader;
        self.redraw(iteration.random);
        let (owner, body) = (self.owner, self.membership().encode_to_vec());
        let record = RecordRef::Membership { owner, index, term, body: &[&body] };
        let mut number = self.append(iteration, record)?;
        if index > self.written.commit {
            self.written = HardState { commit: index, ..self.written };
            number = self.append(iteration, RecordRef::HardState { owner, state: self.written })?;
        }
        let first = self.new_change.map_or(index, |(_, first)| first);
        self.new_change = Some((number, first));
        Ok(())
    }

    /// Whether this replica is no longer a voter after a change.
    fn leaves_with(&self, change: &ConfChangeV2) -> bool {
        let own = self.owner.replica.0;
        if change.leave_joint() {
            return !self.membership().voters.contains(&own);
        }
        let is_voter = |step: &ConfChangeSingle| step.change_type() == ConfChangeType::AddNode;
        let last = change.changes.iter().rfind(|step| step.node_id == own);
        change.enter_joint().is_none() && last.is_some_and(|step| !is_voter(step))
    }

    /// Ends this replica's leadership, and asks the most advanced of the other voters to campaign.
    fn step_down(&mut self) {
        let heir = self.most_advanced();
        let raft = &mut self.raw.raft;
        if let Some(heir) = heir {
            raft.send_timeout_now(heir);
        }
        let term = raft.term;
        raft.become_follower(term, 0);
    }
}

impl MembershipStep {
    fn replica(&self) -> ReplicaId {
        let (Self::Learner(replica) | Self::Voter(replica) | Self::Remove(replica)) = self;
        *replica
    }

    fn change(&self) -> ConfChangeSingle {
        let kind = match self {
            MembershipStep::Learner(_) => ConfChangeType::AddLearnerNode,
            MembershipStep::Voter(_) => ConfChangeType::AddNode,
            MembershipStep::Remove(_) => ConfChangeType::RemoveNode,
        };
        raft_proto::new_conf_change_single(self.replica().0, kind)
    }
}
