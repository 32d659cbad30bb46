//! Makes a replica the only voter of a group that has lost its majority for good.
//!
//! The replica moves to a term that the group has never reached, appends the changes that remove all others, and
//! applies them without a majority. Replicas that are added later replay these entries. Every step can be repeated
//! after a crash; the work is done when the log has an entry of a later term. Assumes: all other replicas are given
//! up. Entries that only they had are lost.

use prost::Message as _;
use raft_rs::eraftpb::{ConfChangeV2, Entry};
use raft_rs::INVALID_ID;
use wal::{Index, RecordRef, Term};

use super::{Group, Iteration};
use crate::driver::journal::JournalError;
use crate::driver::log::{membership_data, raft_entry};
use crate::membership::leaving_one;
use crate::EntryKind;

impl Group {
    /// Returns whether there is something to do. The next iteration tries it once.
    pub(crate) fn rule_alone(&mut self, term: Term) -> bool {
        self.rules_from = (self.raw.raft.raft_log.last_term() <= term.0).then_some(term);
        self.rules_from.is_some()
    }

    pub(super) fn become_sole_voter(
        &mut self,
        term: Term,
        iteration: &mut Iteration<'_>,
    ) -> Result<(), JournalError> {
        let (log, last) = (&self.raw.raft.raft_log, self.log().last());
        let is_written = log.last_term() == term.0 && self.log().membership().0 > last;
        // No record may wait: a checkpoint with the new membership could overtake it.
        let is_busy = !self.in_flight.is_empty() || log.persisted != last.0 || self.is_switching();
        if is_written || is_busy || log.last_term() > term.0 {
            return Ok(());
        }
        self.install = None;
        let (since, known) = self.log().membership().clone();
        let own = self.owner.replica;
        let later = (since.max(self.log().checkpoint()).0 + 1..=last.0).map(Index);
        let later = later.filter_map(|index| self.log().slot(index));
        let later = later.filter(|slot| slot.kind == EntryKind::Membership).map(membership_data);
        let entry = |(index, change): (u64, ConfChangeV2)| {
            raft_entry(Index(index), term, EntryKind::Membership, change.encode_to_vec().into())
        };
        let changes = leaving_one(own, known.clone(), later);
        let entries: Vec<Entry> = (last.0 + 1..).zip(changes).map(entry).collect();
        let raft = &mut self.raw.raft;
        raft.become_follower(raft.term.max(term.0), INVALID_ID);
        raft.raft_log.append(&entries);
        self.drain(iteration)?;

        // The entry after the last one is empty: a leader begins with it.
        let index = self.log().last().next();
        for change in leaving_one(own, known, std::iter::empty()) {
            let membership =
                self.raw.apply_conf_change(&change).expect("each step is a legal change");
            self.raw.mut_store().set_membership(index, membership);
        }
        let (owner, body) = (self.owner, self.membership().encode_to_vec());
        self.append(iteration, RecordRef::Membership { owner, index, term, body: &[&body] })?;
        self.campaign = true;
        self.redraw(iteration.random);
        Ok(())
    }
}
