//! Receipts: a follower reports entries that it has appended, before they are durable.
//!
//! raft-rs never sees a receipt, so commits stay durable. A replica's vote reflects its entries in
//! memory. So an entry that a majority has received is lost only if one of them crashes before
//! its fsync.

use bytes::Bytes;
use raft_rs::eraftpb::{Message, MessageType};
use wal::{Index, Term};

use super::messages::Acknowledgement;
use super::{Group, Iteration};
use crate::driver::effects::MachineRef;

/// The `context` of an append that asks for a receipt, and of that receipt.
const RECEIPT: &[u8] = &[1];

#[derive(Default)]
pub(super) struct Receipts {
    /// As a leader: whether it asks, and the newest receipt of each follower.
    is_asking: bool,
    newest: Vec<Receipt>,
    /// As a follower: the term of the last append if that has asked, or else 0.
    asked_in_term: u64,
    /// A committed entry for which this replica's own disk has taken too long.
    overdue: Index,
}

struct Receipt {
    from: u64,
    term: u64,
    index: u64,
}

impl Group {
    pub(crate) fn set_asks_for_receipts(&mut self, is_asking: bool) {
        self.receipts.is_asking = is_asking;
    }

    /// The last entry that a majority has received while this replica leads in `term`. `None`
    /// before it has committed an entry of that term, and during a membership change.
    pub(crate) fn received(&self, term: Term) -> Option<Index> {
        let raft = &self.raw.raft;
        let leads = self.is_leader() && raft.term == term.0 && raft.commit_to_current_term();
        if !leads || raft.has_pending_conf() || !self.membership().voters_outgoing.is_empty() {
            return None;
        }
        let reach = |voter: &u64| {
            let mut newest = self.receipts.newest.iter();
            let receipt = newest.find(|it| (it.from, it.term) == (*voter, term.0));
            let own = (*voter == raft.id).then(|| raft.raft_log.last_index());
            own.max(receipt.map(|it| it.index)).max(raft.prs().get(*voter).map(|it| it.matched))
        };
        let voters = &self.membership().voters;
        let all = voters.iter().filter_map(reach);
        let has_majority =
            |index: &u64| 2 * all.clone().filter(|other| other >= index).count() > voters.len();
        all.clone().filter(has_majority).max().map(Index)
    }

    /// The commit index of a leader whose followers have reached it without its own disk.
    pub(crate) fn overtaken_at(&self) -> Option<Index> {
        let log = &self.raw.raft.raft_log;
        (self.is_leader() && log.committed > log.persisted).then_some(Index(log.committed))
    }

    /// Returns the machine to tell if the disk still lacks this entry, or another overdue one.
    pub(crate) fn note_overdue(&mut self, index: Index) -> Option<MachineRef> {
        self.receipts.overdue = self.receipts.overdue.max(index);
        self.committed_elsewhere(Term(self.raw.raft.term)).map(|_| self.machine.clone())
    }

    /// The commit index while this replica leads in `term`, and its disk is overdue.
    pub(crate) fn committed_elsewhere(&self, term: Term) -> Option<Index> {
        let raft = &self.raw.raft;
        let is_overdue = raft.term == term.0 && raft.raft_log.persisted < self.receipts.overdue.0;
        self.overtaken_at().filter(|_| is_overdue)
    }

    /// Looks at each incoming message. For a receipt, returns the machine to tell.
    pub(crate) fn take_receipt(&mut self, message: &Message) -> Option<MachineRef> {
        let Message { from, term, reject_hint: index, .. } = *message;
        let is_marked = message.context == RECEIPT;
        match message.msg_type() {
            MessageType::MsgAppend => {
                self.receipts.asked_in_term = if is_marked { term } else { 0 }
            }
            MessageType::MsgAppendResponse if is_marked => {
                let raft = &self.raw.raft;
                if term == raft.term && index <= raft.raft_log.last_index() {
                    let newest = &mut self.receipts.newest;
                    newest.retain(|it| it.from != from && raft.prs().get(it.from).is_some());
                    newest.push(Receipt { from, term, index });
                }
                return Some(self.machine.clone());
            }
            _ => {}
        }
        None
    }

    pub(super) fn ask_for_receipt(&self, append: &mut Message) {
        if self.receipts.is_asking {
            append.context = Bytes::from_static(RECEIPT);
        }
    }

    /// Sends the receipt for an acknowledgement that must wait for the disk, if its leader has asked.
    pub(super) fn send_receipt(&mut self, waiting: Acknowledgement, iteration: &mut Iteration<'_>) {
        let Acknowledgement { to, term, index: reject_hint, .. } = waiting;
        if term == self.receipts.asked_in_term {
            let (msg_type, from) = (MessageType::MsgAppendResponse as i32, self.owner.replica.0);
            let context = Bytes::from_static(RECEIPT);
            let mut message =
                Message { msg_type, from, to, term, reject_hint, context, ..Message::default() };
            self.send(&mut message, iteration.sending, iteration.effects);
        }
    }
}
