//! Decides when the messages of a group may be sent.
//!
//! - A leader's messages are sent at once, unless its own term and vote are not durable yet. That
//!   happens because a sole voter becomes leader inside `campaign`, and because one Ready can
//!   contain a whole election.
//! - Votes and acknowledgements of entries are promises: they are sent when everything that the
//!   group has written before them is durable.
//! - All other messages of followers and candidates are sent as soon as their term is durable. So
//!   heartbeats are usually answered at once, and a slow disk causes no election.

use raft_rs::eraftpb::{Entry, EntryType, Message, MessageType};
use wal::Index;

use super::records::RecordNumber;
use super::Group;
use crate::driver::effects::{Effects, Outgoing, OutgoingPayload};
use crate::driver::log::SlotPayload;
use crate::transport;

/// Messages that must not be sent yet.
#[derive(Default)]
pub(super) struct Held {
    /// Messages that wait for a record. Record numbers rise from front to back.
    with_record: Vec<(RecordNumber, Outgoing)>,
    /// Messages that wait for the newest term and vote.
    with_vote: Vec<Outgoing>,
}

impl Held {
    pub fn release_memory(&mut self) {
        self.with_record.shrink_to_fit();
        self.with_vote.shrink_to_fit();
    }

    /// Releases the messages that may be sent now that all records up to `durable` are durable.
    pub fn release(
        &mut self,
        durable: RecordNumber,
        vote: Option<RecordNumber>,
        messages: &mut Vec<Outgoing>,
    ) {
        if vote.is_none() {
            messages.append(&mut self.with_vote);
        }
        let released = self.with_record.iter().take_while(|(with, _)| *with <= durable).count();
        messages.extend(self.with_record.drain(..released).map(|(_, message)| message));
    }
}

impl Group {
    /// Sends messages as soon as term and vote are durable.
    pub(super) fn send(&mut self, messages: Vec<Outgoing>, effects: &mut Effects) {
        match self.vote_record {
            Some(_) => self.held.with_vote.extend(messages),
            None => effects.messages.extend(messages),
        }
    }

    /// Sends the messages of a follower or candidate; promises wait until `record` is durable.
    pub(super) fn send_promises(
        &mut self,
        record: Option<RecordNumber>,
        messages: Vec<Outgoing>,
        effects: &mut Effects,
    ) {
        let Some(record) = record else { return self.send(messages, effects) };
        let (promises, others): (Vec<_>, Vec<_>) =
            messages.into_iter().partition(|outgoing| self.is_promise(&outgoing.message));
        self.held.with_record.extend(promises.into_iter().map(|promise| (record, promise)));
        self.send(others, effects);
    }

    /// Whether a message promises that more than its term is durable.
    pub(super) fn is_promise(&self, message: &Message) -> bool {
        match message.msg_type() {
            MessageType::MsgRequestVote | MessageType::MsgRequestVoteResponse => true,
            MessageType::MsgAppendResponse => {
                !message.reject && message.index > self.raw.raft.raft_log.persisted
            }
            _ => false,
        }
    }

    /// Selects and completes the messages of a Ready. Appends of a term that ended within this turn
    /// are dropped, because they may refer to truncated entries. Raft handles that like a message
    /// lost by the network.
    pub(super) fn outgoing(&self, messages: Vec<Message>) -> Vec<Outgoing> {
        if messages.is_empty() {
            return Vec::new();
        }
        let term = self.raw.raft.term;
        let stands = |message: &Message| {
            message.msg_type() != MessageType::MsgAppend || message.term == term
        };
        let split = |message| transport::split_append(message, self.message_max_bytes);
        let outgoing = |mut message: Message| {
            let payloads =
                message.entries.iter().map(|entry| self.payload_to_send(entry)).collect();
            if message.msg_type() == MessageType::MsgAppend {
                self.add_marks(&mut message);
                self.ask_for_receipt(&mut message);
            }
            Outgoing { from: self.owner, payloads, message }
        };
        let standing = messages.into_iter().filter(stands).map(|message| self.correct(message));
        standing.flat_map(split).map(outgoing).collect()
    }

    /// Corrects what raft-rs gets wrong in a message, and adds what it does not know.
    fn correct(&self, mut message: Message) -> Message {
        match message.msg_type() {
            MessageType::MsgAppend => self.rejoin(&mut message),
            kind @ MessageType::MsgHeartbeat => message.reject_hint = self.rest_offer(kind),
            kind @ MessageType::MsgHeartbeatResponse => {
                message.index = self.installing();
                message.reject_hint = self.rest_offer(kind);
            }
            _ => {}
        }
        let is_answer = matches!(
            message.msg_type(),
            MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse
        );
        if is_answer {
            message.commit = self.with_changes_durable(message.commit);
        }
        message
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

    fn payload_to_send(&self, entry: &Entry) -> OutgoingPayload {
        let nothing = OutgoingPayload::Memory(Vec::new());
        if entry.entry_type() != EntryType::EntryNormal || entry.data.is_empty() {
            return nothing;
        }
        let index = Index(entry.index);
        let Some(slot) = self.log().slot(index) else {
            let payload = self.log().fetched().payload(index);
            let payload = payload.expect("raft-rs sends only entries of the log or of the archive");
            return OutgoingPayload::Memory(vec![payload.clone()]);
        };
        match &slot.payload {
            _ if slot.descriptor.length == 0 => nothing,
            SlotPayload::Gathered(slices) => OutgoingPayload::Memory(slices.clone()),
            SlotPayload::Durable(bytes) => OutgoingPayload::Memory(vec![bytes.clone()]),
            SlotPayload::Logged { .. } => OutgoingPayload::Wal(index, slot.term),
        }
    }
}
