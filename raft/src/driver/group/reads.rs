//! Reads that must not be stale (ReadIndex).
//!
//! A leader may have been replaced without knowing it. Before it responds to a read, it asks a majority
//! whether it still leads. One round serves all reads that wait when it begins; later reads wait
//! for the next round. A sole voter responds at once. A leader that has not committed an entry of
//! its own term does not know the commit index yet, so the round waits for that entry. Never does:
//! respond before the machine has received all entries up to the index in the response.

use raft_rs::{ReadState, StateRole};
use rt::local::oneshot::{Receiver, Sender};
use wal::Index;

use super::Group;
use crate::driver::effects::{Effects, Response};
use crate::driver::ReadError;

/// The reads of a group that have no response yet.
#[derive(Default)]
pub(super) struct Reads {
    /// Reads that wait for the next round.
    waiting: Vec<Asker>,
    round: Option<Round>,
    rounds: u64,
}

type Asker = Sender<Result<Index, ReadError>>;

struct Round {
    number: u64,
    term: u64,
    /// The commit index at the beginning of the round. Set when a majority has confirmed the
    /// leadership.
    index: Option<Index>,
    askers: Vec<Asker>,
}

impl Group {
    /// Asks for the index that a read must reflect. The machine has received all entries up to that
    /// index when the response comes.
    pub(crate) fn read_index(&mut self) -> Receiver<Result<Index, ReadError>> {
        let (asker, response) = rt::oneshot();
        let raft = &self.raw.raft;
        if !self.leads() {
            let _ = asker.send(Err(self.not_leader()));
        } else if self.is_sole_voter() && raft.commit_to_current_term() {
            // The machine receives entries before their proposers are told, so it already reflects
            // every acknowledged write.
            let _ = asker.send(Ok(Index(raft.raft_log.applied)));
        } else {
            self.reads.waiting.push(asker);
        }
        response
    }

    pub(crate) fn is_read(&self) -> bool {
        !self.reads.waiting.is_empty() || self.reads.round.is_some()
    }

    /// Begins a round if reads are waiting. Returns whether raft-rs has new messages.
    pub(super) fn begin_reads(&mut self) -> bool {
        let Reads { waiting, round, rounds } = &mut self.reads;
        let begins = round.is_none() && !waiting.is_empty();
        if !begins || !self.raw.raft.commit_to_current_term() {
            return false;
        }
        *rounds += 1;
        let (number, term) = (*rounds, self.raw.raft.term);
        *round = Some(Round { number, term, index: None, askers: std::mem::take(waiting) });
        self.raw.read_index(number.to_le_bytes().to_vec());
        true
    }

    /// A majority has confirmed that this replica leads.
    pub(super) fn reads_confirmed(&mut self, states: Vec<ReadState>) {
        for state in states {
            let round = self.reads.round.as_mut();
            if let Some(round) = round.filter(|r| r.number.to_le_bytes()[..] == state.request_ctx) {
                round.index = Some(Index(state.index));
            }
        }
    }

    /// Responds to the reads whose index is applied, or all of them if the leadership is lost.
    pub(super) fn respond_to_reads(&mut self, effects: &mut Effects) {
        let term = self.raw.raft.term;
        let lost = !self.leads() || self.reads.round.as_ref().is_some_and(|r| r.term != term);
        if lost {
            let error = self.not_leader();
            let round = self.reads.round.take().map(|round| round.askers).unwrap_or_default();
            let askers = round.into_iter().chain(std::mem::take(&mut self.reads.waiting));
            effects.responses.extend(askers.map(|asker| Response::Read(asker, Err(error))));
            return;
        }
        let applied = Index(self.raw.raft.raft_log.applied);
        let is_done = |round: &mut Round| round.index.is_some_and(|index| index <= applied);
        if let Some(Round { askers, .. }) = self.reads.round.take_if(is_done) {
            effects.responses.extend(askers.into_iter().map(|a| Response::Read(a, Ok(applied))));
        }
    }

    pub(super) fn leads(&self) -> bool {
        let raft = &self.raw.raft;
        self.announced.is_leader
            && raft.state == StateRole::Leader
            && raft.term == self.announced.term.0
    }

    fn not_leader(&self) -> ReadError {
        let leader = self.announced.leader.filter(|leader| *leader != self.owner.replica);
        ReadError::NotLeader { leader }
    }
}
