//! What a message proves about this replica or its sender, before raft-rs sees it.
//!
//! Raft assumes that no replica forgets what it has acknowledged. A data directory that was restored from a copy has.
//! The replica that finds this out is fenced.

use bytes::Bytes;
use raft_rs::eraftpb::{Entry, EntryType, Message, MessageType};
use wal::{Corruption, Index, Term};

use super::Group;
use crate::driver::log::data;
use crate::{Descriptor, EntryKind};

impl Group {
    /// What this replica has forgotten, if the message proves it. A leader never names a commit index that this
    /// replica has not acknowledged, and committed entries are never cut.
    pub(crate) fn proof_of_loss(&self, message: &Message) -> Option<Corruption> {
        let log = &self.raw.raft.raft_log;
        let judge = |acknowledged: u64, last: u64| {
            let (acknowledged, last) = (Index(acknowledged), Index(last));
            (acknowledged > last).then_some(Corruption::Forgotten { acknowledged, last })
        };
        match message.msg_type() {
            MessageType::MsgAppend => return self.proof_of_fork(message),
            MessageType::MsgHeartbeat => return judge(message.commit, log.last_index()),
            MessageType::MsgAppendResponse if message.term == self.raw.raft.term => {}
            _ => return None,
        }
        if !self.is_sole_voter() {
            // Others have elected this leader, so it is intact.
            return None;
        }
        if !message.reject {
            return judge(message.index, log.last_index());
        }
        // A follower's entry in this place has another term, and is committed.
        let (place, term) = (message.reject_hint, message.log_term);
        let is_other = term != 0 && log.term(place).is_ok_and(|own| own != 0 && own != term);
        if is_other && place <= message.commit {
            return judge(message.commit, place.saturating_sub(1));
        }
        None
    }

    /// The term in which a leader's log differs from what this replica must keep. A leader has all committed
    /// entries, and a term has one leader.
    fn proof_of_fork(&self, append: &Message) -> Option<Corruption> {
        let (log, nonces) = (&self.raw.raft.raft_log, self.log().nonces());
        if append.term < self.raw.raft.term {
            return None;
        }
        let (before, own) = (append.reject_hint as u32, (append.reject_hint >> 32) as u32);
        let nonces_of_leader = [(append.log_term, before), (append.term, own)];
        let other = nonces_of_leader
            .into_iter()
            .find(|(term, nonce)| nonces.contradict(Term(*term), *nonce));
        let replaced = || {
            let entries = append.entries.iter().map(|entry| (entry.index, entry.term));
            let places = std::iter::once((append.index, append.log_term)).chain(entries);
            places.take_while(|(index, _)| *index <= log.committed).find_map(|(index, term)| {
                log.term(index).ok().filter(|own| term != 0 && ![0, term].contains(own))
            })
        };
        // Nobody has elected a sole voter, so it is the one that has forgotten. It sees that in the response.
        let replaced = || replaced().filter(|_| self.membership().voters != [append.from]);
        let term = other.map(|(term, _)| term).or_else(replaced)?;
        Some(Corruption::Diverged { term: Term(term) })
    }

    /// Adds the nonces of the leader's term, and of the entry before the new ones. raft-rs does not use the field
    /// `reject_hint` of an append, and has made the leader's first entry without a nonce.
    pub(super) fn add_nonces(&self, append: &mut Message) {
        let nonces = self.log().nonces();
        let (before, own) = (nonces.of(Term(append.log_term)), nonces.of(Term(append.term)));
        append.reject_hint = u64::from(own) << 32 | u64::from(before);
        let is_first = |entry: &&mut Entry| {
            entry.data.is_empty() && entry.entry_type() == EntryType::EntryNormal
        };
        for entry in append.entries.iter_mut().filter(is_first) {
            let descriptor =
                Descriptor { crc: nonces.of(Term(entry.term)), ..Descriptor::default() };
            entry.data = data(EntryKind::Empty, &descriptor, Bytes::new);
        }
    }

    /// Refuses messages over which raft-rs would panic, and which only a replica with a corrupt log
    /// would send.
    pub(super) fn admit(&self, message: &Message, payloads: &[Bytes]) -> Result<(), &'static str> {
        if self.staging.is_none() && self.first_oversized(payloads).is_some() {
            return Err("an entry does not fit into a record of this log; raise wal_budget_bytes");
        }
        let log = &self.raw.raft.raft_log;
        let beyond = |index: u64| index > log.last_index();
        match message.msg_type() {
            MessageType::MsgAppendResponse if !message.reject && beyond(message.index) => {
                Err("an acknowledgement has an index beyond the end of the leader's log")
            }
            MessageType::MsgAppend
                if message.index >= log.committed && message.log_term < log.commit_info().1 =>
            {
                Err("the entry before the new ones has a lower term than the committed entries")
            }
            MessageType::MsgTimeoutNow if !self.may_campaign() => {
                Err("raft-rs cannot campaign while a part of the log is not durable")
            }
            _ => Ok(()),
        }
    }
}
