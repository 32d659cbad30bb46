//! When a replica campaigns: election timeouts, and what the caller knows of a group without a leader.

use raft_rs::eraftpb::MessageType;
use raft_rs::{ProgressState, StateRole, INVALID_ID};

use super::Group;

/// How many more times a replica campaigns, one tick after the other, if it was told that there is no leader.
const ATTEMPTS: u8 = 5;
/// Heartbeats are omitted only if an election timeout has at least this many.
const HEARTBEATS_MIN: usize = 5;

impl Group {
    /// Called before a tick while messages may be late. It multiplies the timeouts that would depose
    /// a leader whose node is up, and those that would abandon an election, by these factors.
    pub(crate) fn extend_timeouts(&mut self, with_leader: u8, with_election: u8) {
        self.quiesce_soon();
        let raft = &self.raw.raft;
        let has_leader = raft.leader_id != INVALID_ID;
        let factor = match raft.state {
            StateRole::PreCandidate => 1,
            // A transfer stops appends, so it must end in time.
            _ if raft.lead_transferee.is_some() => 1,
            _ if has_leader && !self.is_absent(raft.leader_id) => with_leader,
            _ if !has_leader && raft.term > raft.raft_log.last_term() => with_election,
            _ => 1,
        };
        self.extended_ticks = (self.extended_ticks + 1) % factor;
        if self.extended_ticks != 0 {
            let elapsed = &mut self.raw.raft.election_elapsed;
            *elapsed = elapsed.saturating_sub(1);
        }
    }

    pub(crate) fn tick(&mut self, random: &mut dyn FnMut() -> u64) -> bool {
        if !self.may_campaign() {
            return false;
        }
        self.recent.tick(self.raw.raft.raft_log.committed);
        let heir = self.heir_if_check_is_due();
        self.give_up_silent();
        if self.attempts > 0 && self.raw.raft.state == StateRole::PreCandidate {
            self.attempts -= 1;
            self.raw.raft.election_elapsed = self.election_ticks;
        }
        self.count_quiet();
        let something = self.raw.tick();
        if self.is_leader() {
            self.omit_heartbeats();
        }
        if let Some(heir) = heir.filter(|_| !self.is_leader()) {
            // Others may still hear a leader that does not hear them, and would wait until its heartbeats are
            // overdue.
            self.raw.raft.send_timeout_now(heir);
        }
        self.redraw(random);
        something
    }

    /// A follower needs no heartbeat if it has acknowledged an entry that is newer than the previous
    /// tick. So its leader is silent for at most one tick longer than the heartbeat interval.
    fn omit_heartbeats(&mut self) {
        let raft = &mut self.raw.raft;
        let last = std::mem::replace(&mut self.last_at_tick, raft.raft_log.last_index());
        let is_busy = last < self.last_at_tick && last >= self.led.1 .0;
        let has_margin = raft.election_timeout() >= HEARTBEATS_MIN * raft.heartbeat_timeout();
        if !(is_busy && has_margin && raft.heartbeat_elapsed() == 0) {
            return;
        }
        let mut messages = std::mem::take(&mut raft.msgs);
        messages.retain(|message| {
            let follower = raft.prs().get(message.to).filter(|it| it.recent_active);
            // A context belongs to a read.
            message.msg_type() != MessageType::MsgHeartbeat
                || !message.context.is_empty()
                || !follower
                    .is_some_and(|it| it.state == ProgressState::Replicate && it.matched > last)
        });
        raft.msgs = messages;
    }

    /// Ends the leadership of a replica that does not hear from a majority.
    pub(crate) fn step_down_for_successor(&mut self) {
        let Some(heir) = self.most_advanced().filter(|_| self.is_leader()) else { return };
        let term = self.raw.raft.term;
        self.raw.raft.become_follower(term, INVALID_ID);
        // Until the next tick draws another one.
        self.raw.raft.set_randomized_election_timeout(self.election_ticks);
        self.raw.raft.send_timeout_now(heir);
    }

    /// The most advanced of the other voters, if this leader checks in the next tick whether it still hears
    /// from a majority.
    fn heir_if_check_is_due(&self) -> Option<u64> {
        self.is_check_due().then(|| self.most_advanced()).flatten()
    }

    /// The most advanced of the other voters.
    pub(super) fn most_advanced(&self) -> Option<u64> {
        let voters = &self.membership().voters;
        let others = self.others().filter(|(id, _)| voters.contains(id));
        others.max_by_key(|(id, progress)| (progress.matched, *id)).map(|(id, _)| id)
    }

    /// Campaigns in the next iteration, without waiting for an election timeout.
    pub(crate) fn campaign(&mut self) {
        self.campaign = true;
        self.is_active = true;
    }

    /// Treats the election timeout as expired: this replica gives its vote to others at once, and
    /// campaigns itself after this number of ticks. It repeats its campaign in the following ticks,
    /// because other replicas may still believe that there is a leader.
    pub(crate) fn campaign_after(&mut self, ticks: usize) {
        let raft = &mut self.raw.raft;
        if raft.state == StateRole::Follower {
            let base = raft.election_timeout();
            self.election_ticks = base + ticks.min(base - 1);
            raft.set_randomized_election_timeout(self.election_ticks);
            raft.election_elapsed = base;
            self.attempts = ATTEMPTS;
        }
    }

    /// Whether raft-rs can campaign now. A sole voter is elected as soon as it campaigns, and
    /// raft-rs panics if a new leader's log is not fully durable, or if a snapshot is not applied
    /// yet.
    pub(super) fn may_campaign(&self) -> bool {
        let raft = &self.raw.raft;
        let is_durable = raft.raft_log.persisted == raft.raft_log.last_index();
        let is_leader = raft.state == StateRole::Leader;
        (is_leader || is_durable || !self.is_sole_voter()) && !self.is_switching()
    }

    /// Whether followers learn at once what is committed, not with the next entry or heartbeat.
    pub(crate) fn set_tells_commits(&mut self, tells: bool) {
        self.raw.raft.skip_bcast_commit(!tells);
    }

    /// Draws an election timeout from the shard's generator, in place of the one that raft-rs has
    /// drawn.
    pub(crate) fn draw(&mut self, random: &mut dyn FnMut() -> u64) {
        let raft = &mut self.raw.raft;
        let base = raft.election_timeout();
        self.election_ticks = base + (random() % base as u64) as usize;
        raft.set_randomized_election_timeout(self.election_ticks);
    }

    /// Replaces the election timeout that raft-rs draws from its own generator whenever it resets
    /// its state. Called after every step that may cause a reset. If term, role or leader have
    /// changed, a new timeout is drawn from the shard's generator; otherwise the previous one is
    /// restored. So raft-rs' generator never influences a run.
    pub(super) fn redraw(&mut self, random: &mut dyn FnMut() -> u64) {
        let raft = &mut self.raw.raft;
        let standing = (raft.term, raft.state, raft.leader_id);
        if standing == self.standing {
            raft.set_randomized_election_timeout(self.election_ticks);
        } else {
            self.standing = standing;
            self.draw(random);
        }
    }
}
