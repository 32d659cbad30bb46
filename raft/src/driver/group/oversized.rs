//! How a follower takes an entry whose payload is too long for a record of its log.
//!
//! Such a payload must be staged, and raft-rs cannot give an entry back. So raft-rs gets the entry only if the
//! staging area has space for it now. Otherwise it gets the message without that entry, and the leader sends it again.
//! Assumes an iteration directly before and directly after such a message.

use bytes::Bytes;
use raft_rs::eraftpb::{EntryType, Message, MessageType};
use raft_rs::StateRole;
use wal::{Index, Term};

use super::super::journal::JournalError;
use super::{Group, Iteration};
use crate::entry;

impl Group {
    pub(super) fn first_oversized(&self, payloads: &[Bytes]) -> Option<usize> {
        payloads.iter().position(|payload| payload.len() as u64 > self.entry_max_bytes)
    }

    /// Shortens a message to the entries that this replica can store now. An oversized one must come alone.
    pub(super) fn keep_storable(&mut self, message: &mut Message, payloads: &mut Vec<Bytes>) {
        let Some(at) = self.first_oversized(payloads).filter(|_| self.staging.is_some()) else {
            return;
        };
        let kept = if at == 0 && self.can_take_first(message) { 1 } else { at };
        message.entries.truncate(kept);
        payloads.truncate(kept);
    }

    fn can_take_first(&mut self, message: &Message) -> bool {
        let (log, first) = (&self.raw.raft.raft_log, &message.entries[0]);
        let follows = message.msg_type() == MessageType::MsgAppend
            && message.term >= self.raw.raft.term
            && message.index >= log.committed
            && log.match_term(message.index, message.log_term);
        if !follows || first.entry_type() != EntryType::EntryNormal {
            return false;
        }
        if first.index > log.last_index() {
            let decoded = entry::decode(&first.data);
            return decoded.is_some_and(|(kind, descriptor)| self.would_stage(kind, descriptor));
        }
        let has_it = log.match_term(first.index, first.term);
        self.conflict = (!has_it).then_some((Index(first.index), Term(message.term)));
        has_it
    }

    /// Removes the entry that has the index of an oversized one, and all after it. raft-rs would do that only
    /// together with the append, but nothing can be staged before the truncation is durable.
    pub(super) fn cut_conflict(
        &mut self,
        iteration: &mut Iteration<'_>,
    ) -> Result<(), JournalError> {
        let Some((from, term)) = self.conflict.take() else { return Ok(()) };
        let (raft, log) = (&self.raw.raft, &self.raw.raft.raft_log);
        let still_holds = raft.term == term.0
            && raft.state == StateRole::Follower
            && (log.committed + 1..=log.last_index()).contains(&from.0);
        if !still_holds {
            return Ok(());
        }
        assert!(log.unstable.entries.is_empty(), "the turn has written all entries");
        self.truncate(from, iteration)?;
        let log = &mut self.raw.raft.raft_log;
        log.unstable.offset = from.0;
        log.persisted = log.persisted.min(from.previous().0);
        Ok(())
    }
}
