//! Decides when the messages of a group may be sent.
//!
//! - A leader's messages are sent at once, unless its own term and vote are not durable yet. That
//!   happens because a sole voter becomes leader inside `campaign`, and because one iteration can
//!   contain a whole election.
//! - Votes and acknowledgements of entries are promises: they are sent when everything that the
//!   group has written before them is durable.
//! - All other messages of followers and candidates are sent as soon as their term is durable. So
//!   heartbeats usually get a response at once, and a slow disk causes no election.

use bytes::Bytes;
use raft_rs::eraftpb::{Entry, EntryType, Message, MessageType};
use smallvec::SmallVec;
use wal::Index;

use super::records::RecordNumber;
use super::{Group, Iteration};
use crate::driver::effects::{Effects, Outgoing, OutgoingPayload};
use crate::driver::log::SlotPayload;
use crate::driver::sending::Sending;
use crate::spares::{self, Spares};
use crate::transport;

/// Messages that must not be sent yet.
#[derive(Default)]
pub(super) struct Held {
    /// These two wait for a record. Record numbers rise from front to back.
    acknowledgements: SmallVec<(RecordNumber, Acknowledgement), 2>,
    votes: Vec<(RecordNumber, Message)>,
    /// Messages that wait for the newest term and vote.
    with_vote: Vec<Outgoing>,
}

/// The fields of an append response that is no rejection.
#[derive(Clone, Copy)]
pub(super) struct Acknowledgement {
    pub to: u64,
    pub term: u64,
    pub index: u64,
    commit: u64,
}

impl Held {
    pub(crate) fn release_memory(&mut self) {
        self.acknowledgements.shrink_to_fit();
        self.votes.shrink_to_fit();
        self.with_vote.shrink_to_fit();
    }
}

impl Group {
    /// Gives raft-rs a list for the messages that it is about to create.
    pub(super) fn expect_messages(&mut self) {
        if self.raw.raft.msgs.capacity() == 0 {
            self.raw.raft.msgs = spares::MESSAGES.with(Spares::take);
        }
    }

    /// Sends the messages that raft-rs has created. Promises wait until `record` is durable.
    pub(super) fn send_messages(
        &mut self,
        record: Option<RecordNumber>,
        iteration: &mut Iteration<'_>,
    ) {
        let mut messages = std::mem::take(&mut self.raw.raft.msgs);
        let (record, mut newest) = (record.filter(|_| !self.is_leader()), None);
        for message in &mut messages {
            if iteration.is_stalled && self.is_silenced(message) {
                continue;
            }
            self.correct(message);
            let Message { to, term, index, commit, reject, .. } = *message;
            match (message.msg_type(), record) {
                (MessageType::MsgAppend, _) => self.send_append(message, iteration),
                (MessageType::MsgAppendResponse, Some(record))
                    if !reject && index > self.raw.raft.raft_log.persisted =>
                {
                    let acknowledgement = Acknowledgement { to, term, index, commit };
                    self.held.acknowledgements.push((record, acknowledgement));
                    newest = Some(acknowledgement);
                }
                (
                    MessageType::MsgRequestVote | MessageType::MsgRequestVoteResponse,
                    Some(record),
                ) => {
                    self.held.votes.push((record, std::mem::take(message)));
                }
                _ => self.send(message, iteration.sending, iteration.effects),
            }
        }
        spares::MESSAGES.with(|spares| spares.keep(messages));
        // A driver that is stalled or closed may never write the entries.
        if let Some(newest) = newest.filter(|_| iteration.waits && !iteration.is_stalled) {
            self.send_receipt(newest, iteration);
        }
    }

    /// An append of a term that ended within this iteration is dropped, because it may refer to truncated
    /// entries. Raft handles that like a message lost by the network.
    fn send_append(&mut self, message: &mut Message, iteration: &mut Iteration<'_>) {
        if message.term != self.raw.raft.term {
            return;
        }
        self.rejoin(message);
        let max_bytes = self.message_max_bytes;
        let mut send = |part: &mut Message| {
            self.add_nonces(part);
            self.ask_for_receipt(part);
            self.send(part, iteration.sending, iteration.effects);
        };
        match message.entries.len() > 1 && transport::payloads_length(message) > max_bytes {
            true => transport::split_append(std::mem::take(message), max_bytes)
                .iter_mut()
                .for_each(send),
            false => send(message),
        }
    }

    /// Sends a message as soon as term and vote are durable.
    pub(super) fn send(
        &mut self,
        message: &mut Message,
        sending: &mut Sending,
        effects: &mut Effects,
    ) {
        match self.vote_record {
            Some(_) => self.held.with_vote.push(self.outgoing(message)),
            None => self.send_now(message, sending, effects),
        }
    }

    fn send_now(&self, message: &mut Message, sending: &mut Sending, effects: &mut Effects) {
        let mut slices = SmallVec::<&Bytes, 16>::new();
        let mut payloads = message.entries.iter().map(|entry| self.payload_to_send(entry));
        let is_in_memory = payloads.all(|payload| payload.map(|it| slices.extend(it)).is_some());
        if !(is_in_memory && sending.at_once(self.owner.group, message, &slices)) {
            sending.later(self.outgoing(message), effects);
        }
    }

    fn outgoing(&self, message: &mut Message) -> Outgoing {
        let payload = |entry| match self.payload_to_send(entry) {
            Some(slices) => OutgoingPayload::Memory(
                slices.iter().filter(|it| !it.is_empty()).cloned().collect(),
            ),
            None => OutgoingPayload::Wal(Index(entry.index), wal::Term(entry.term)),
        };
        let payloads = message.entries.iter().map(payload).collect();
        Outgoing { from: self.owner, payloads, message: std::mem::take(message) }
    }

    /// Sends the messages that have waited for the records up to `durable`. Of a leader's
    /// acknowledgements, the last one says it all.
    pub(super) fn release_held(
        &mut self,
        durable: RecordNumber,
        sending: &mut Sending,
        effects: &mut Effects,
    ) {
        if self.vote_record.is_none() {
            self.held.with_vote.drain(..).for_each(|outgoing| sending.later(outgoing, effects));
        }
        while self.held.votes.first().is_some_and(|(record, _)| *record <= durable) {
            let (_, mut vote) = self.held.votes.remove(0);
            self.send_now(&mut vote, sending, effects);
        }
        let held = &self.held.acknowledgements;
        let count = held.partition_point(|(record, _)| *record <= durable);
        for run in held[..count]
            .chunk_by(|(_, a), (_, b)| a.term == b.term && a.to == b.to && a.index <= b.index)
        {
            let (_, Acknowledgement { to, term, index, commit }) = run[run.len() - 1];
            // Only the leader of a later term can have replaced the entry.
            assert!(
                index <= self.log().last_durable().0 || term < self.raw.raft.term,
                "{}: entry {index} is acknowledged before it is durable",
                self.owner
            );
            let (msg_type, from) = (MessageType::MsgAppendResponse as i32, self.owner.replica.0);
            let mut message =
                Message { msg_type, from, to, term, index, commit, ..Message::default() };
            self.send_now(&mut message, sending, effects);
        }
        self.held.acknowledgements.drain(..count);
    }

    /// Corrects what raft-rs gets wrong in a message, and adds what it does not know.
    fn correct(&self, message: &mut Message) {
        match message.msg_type() {
            kind @ MessageType::MsgHeartbeat => message.reject_hint = self.quiesce_offer(kind),
            kind @ MessageType::MsgHeartbeatResponse => {
                message.index = self.installing();
                message.reject_hint = self.quiesce_offer(kind);
            }
            _ => {}
        }
        let is_response = matches!(
            message.msg_type(),
            MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse
        );
        if is_response {
            message.commit = self.with_changes_durable(message.commit);
        }
    }

    /// Corrects the position of an append. With `batch_append`, raft-rs adds entries to an append
    /// that is not sent yet, even if that append is empty and has another position. After a
    /// rejection the entries may begin far below it. The message would then claim that they follow
    /// an entry which they do not follow, and the follower would panic.
    fn rejoin(&self, message: &mut Message) {
        if let Some(first) = message.entries.first() {
            let before = Index(first.index - 1);
            if message.index != before.0 {
                let term = self.log().term_of(before).expect("entries to send are in the log");
                (message.index, message.log_term) = (before.0, term.0);
            }
        }
    }

    /// `None` if it must be read from the log.
    fn payload_to_send(&self, entry: &Entry) -> Option<&[Bytes]> {
        if entry.entry_type() != EntryType::EntryNormal || entry.data.is_empty() {
            return Some(&[]);
        }
        let index = Index(entry.index);
        let Some(slot) = self.log().slot(index) else {
            let payload = self.log().fetched().payload(index);
            let payload = payload.expect("raft-rs sends only entries of the log or of the archive");
            return Some(std::slice::from_ref(payload));
        };
        assert_eq!(slot.term.0, entry.term, "entry {index} is sent with its own payload");
        match &slot.payload {
            _ if slot.descriptor.length == 0 => Some(&[]),
            SlotPayload::Gathered(slices) => Some(slices),
            SlotPayload::Durable(bytes) => Some(std::slice::from_ref(bytes)),
            SlotPayload::Logged { .. } => None,
        }
    }
}
