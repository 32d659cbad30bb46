//! One Raft group on this shard: the node of raft-rs, and its output that is not durable yet.
//!
//! Owns: the order of writes and messages within a group. A Ready is written to the journal in this
//! order: term and vote, truncation, entries, commit index. Its messages, and the report to raft-rs
//! that it is durable, wait for the frames that contain it. Assumes: the driver calls
//! [`Group::handle_ready`] after every event and before the next proposal, and
//! [`Group::frame_durable`] for every frame with a record of this group, in order. Never does:
//! step, propose or campaign between `ready()` and `advance_append_async`.
//!
//! Tests on a healthy disk cannot show a violation of these rules:
//! - `on_persist_ready(n)` covers every earlier number too. A Ready without writes is therefore
//!   reported together with the group's latest record that is not durable, or at once if all are
//!   durable.
//! - A membership change takes effect when it is committed. So the commit index is written after
//!   the entries whenever it has changed, and is acknowledged with them. A change is written only
//!   after the log states that the previous change is committed. Otherwise a replica that restarts
//!   in between would elect and commit with a membership that is two changes old, whose majority
//!   need not overlap with that of the newest one.
//! - A leadership is announced only when its term and vote are durable.
//! - Entries are removed from memory only when raft-rs has no message left that may carry them.
//!
//! `group/messages.rs` decides when a message may be sent.

mod archived;
mod elections;
mod install;
mod membership;
mod messages;
mod oversized;
mod pace;
mod proofs;
mod reads;
mod receipts;
mod recent;
mod records;
mod rest;
mod revival;
mod staged;
mod stall;
mod status;
mod transfer;

use std::collections::VecDeque;

use bytes::Bytes;
use raft_rs::eraftpb::{Entry, EntryType, Message, MessageType};
use raft_rs::{Config, Progress, RawNode, Ready, StateRole};
use wal::{FrameNumber, HardState, Index, Owner, RecordRef, ReplicaId, Term};

use self::archived::Fetches;
pub(crate) use self::archived::WantedEntries;
use self::install::Install;
use self::messages::Held;
pub(crate) use self::pace::Load;
use self::reads::Reads;
use self::receipts::Receipts;
use self::recent::Recent;
use self::records::{RecordNumber, Records};
use self::rest::{Received, Rest};
use self::transfer::Transfer;
use super::effects::{Call, Effects, MachineRef};
use super::journal::{Journal, JournalError};
use super::log::GroupLog;
use super::recover::Recovered;
use super::rest::Absences;
use super::{Broken, DriverOptions, ProposeError};
use crate::entry::{self, Descriptor, EntryKind};
use crate::{Committed, Leadership, Proposal, RaftHead, StagingRef};

/// The driver's state that a group may use during a turn.
pub(crate) struct Turn<'a> {
    pub journal: &'a mut dyn Journal,
    pub effects: &'a mut Effects,
    pub random: &'a mut dyn FnMut() -> u64,
    /// Frames that are not durable yet, each with the groups that have records in it.
    pub touched: &'a mut VecDeque<(FrameNumber, Vec<usize>)>,
    /// Entries wait until staged payloads before them are written.
    pub waits: bool,
    /// Approximate log bytes needed by waiting entries.
    pub waiting_bytes: &'a mut u64,
    /// The load of all groups of the shard.
    pub load: &'a mut Load,
    /// Archived entries that followers lack.
    pub wanted: &'a mut Vec<WantedEntries>,
    /// Followers for which no archived entries are read. `None` while clients wait for a follower.
    pub(super) full_disks: Option<&'a Absences>,
    pub options: &'a DriverOptions,
    pub is_stalled: bool,
    /// New leaders give their terms a mark.
    pub marks_terms: bool,
    pub broken: Broken,
}

/// The payload of an entry that raft-rs has accepted and not yet returned in a Ready.
struct Pending {
    index: u64,
    term: u64,
    payload: Vec<Bytes>,
    proposed: bool,
}

/// All Readies up to `number` are durable when `record` is.
struct InFlight {
    number: u64,
    record: RecordNumber,
}

pub(crate) struct Group {
    key: usize,
    owner: Owner,
    machine: MachineRef,
    raw: RawNode<GroupLog>,
    /// The record of the newest membership, until it is durable, and the first change that only it includes.
    new_change: Option<(RecordNumber, Index)>,
    pending: VecDeque<Pending>,
    pending_bytes: u64,
    /// Payload bytes of the entries above the applied index, without those of `pending`.
    uncommitted_bytes: u64,
    records: Records,
    /// Record numbers rise from front to back.
    in_flight: VecDeque<InFlight>,
    held: Held,
    /// The record of the newest term or vote, until it is durable.
    vote_record: Option<RecordNumber>,
    /// The term, vote and commit index that were written last.
    written: HardState,
    checkpoints: VecDeque<(FrameNumber, Index)>,
    /// Entries up to here are durable in segments.
    flushed: Index,
    fetches: Fetches,
    /// This group's part of the shard's load.
    load: Load,
    is_paced: bool,
    reads: Reads,
    receipts: Receipts,
    recent: Recent,
    transfer: Option<Transfer>,
    install: Option<Install>,
    announced: Leadership,
    /// The last term that this replica has led, and the index of its first entry.
    led: (u64, Index),
    persisted: Index,
    /// Where long payloads are staged, if the group has a staging area.
    staging: Option<StagingRef>,
    /// The record of the last truncation, until it is durable. A restart before that would still
    /// replay the pointers of the truncated entries, so their staged payloads must not be
    /// overwritten.
    truncation: Option<RecordNumber>,
    election_ticks: usize,
    /// How many more times it campaigns without waiting for an election timeout.
    attempts: u8,
    message_max_bytes: u64,
    entry_max_bytes: u64,
    /// The term, role and leader at the time when the election timeout was drawn.
    standing: (u64, StateRole, u64),
    campaign: bool,
    /// See [`Group::rule_alone`].
    rules_from: Option<Term>,
    /// The entry that the next turn removes for the leader of this term (`group/oversized.rs`).
    conflict: Option<(Index, Term)>,
    /// Why the latest entries from a leader were refused.
    refusal: Option<&'static str>,
    pub queued: bool,
    /// The wheel in which it is (`ticks.rs`).
    pub lane: Option<u8>,
    /// It has had entries since its last rest, or was told to campaign.
    pub is_active: bool,
    /// Counts the calls of [`Group::be_patient`].
    patient_ticks: u8,
    /// It exchanges no heartbeats and needs no ticks.
    rests: bool,
    rest: Rest,
    /// See [`DriverOptions::rest_ticks`].
    rest_ticks: usize,
}

impl Group {
    /// Makes the group of a recovered or new replica. A sole voter campaigns in its first turn.
    pub fn new(
        key: usize,
        owner: Owner,
        recovered: Recovered,
        machine: MachineRef,
        (options, logger, absences): (&DriverOptions, &slog::Logger, &Absences),
    ) -> Group {
        let Recovered { log, hard_state, applied } = recovered;
        let uncommitted_bytes = log.bytes_between(log.checkpoint(), log.last());
        let persisted = log.last();
        let logger = logger.new(slog::o!("group" => owner.group.0));
        let config = config(owner.replica, applied, options);
        let raw = RawNode::new(&config, log, &logger)
            .expect("recovery has checked everything that raft-rs could refuse");
        let mut group = Group {
            key,
            owner,
            machine,
            raw,
            new_change: None,
            pending: VecDeque::new(),
            pending_bytes: 0,
            uncommitted_bytes,
            records: Records::default(),
            in_flight: VecDeque::new(),
            held: Held::default(),
            vote_record: None,
            written: hard_state,
            checkpoints: VecDeque::new(),
            flushed: applied,
            fetches: Fetches::default(),
            load: Load::default(),
            is_paced: false,
            reads: Reads::default(),
            receipts: Receipts::default(),
            recent: Recent::default(),
            transfer: None,
            install: None,
            announced: Leadership {
                term: Term(0),
                leader: None,
                is_leader: false,
                first_index: None,
            },
            led: (0, Index(0)),
            persisted,
            staging: None,
            truncation: None,
            election_ticks: options.election_ticks,
            attempts: 0,
            message_max_bytes: options.message_max_bytes,
            entry_max_bytes: options.entry_max_bytes,
            standing: (hard_state.term.0, StateRole::Follower, 0),
            campaign: false,
            rules_from: None,
            conflict: None,
            refusal: None,
            queued: false,
            lane: None,
            is_active: false,
            patient_ticks: 0,
            rests: false,
            rest: Rest::new(absences),
            rest_ticks: options.rest_ticks,
        };
        group.campaign = group.is_sole_voter();
        group
    }

    pub fn owner(&self) -> Owner {
        self.owner
    }

    /// Whether the group needs ticks. A replica without others needs them only until it is elected.
    pub fn needs_ticks(&self) -> bool {
        let decides_alone = self.is_alone() && self.raw.raft.state == StateRole::Leader;
        !self.rests && !decides_alone
    }

    // Events.

    pub fn propose(
        &mut self,
        proposal: &Proposal<'_>,
        options: &DriverOptions,
        load: &mut Load,
    ) -> Result<(Index, Term), ProposeError> {
        assert!(
            matches!(proposal.kind, EntryKind::Data | EntryKind::Control(_)),
            "only data and control entries can be proposed, not {:?}",
            proposal.kind
        );
        self.check_leads()?;
        let length_bytes: usize = proposal.payload.iter().map(Bytes::len).sum();
        let length = u32::try_from(length_bytes).map_err(|_| ProposeError::TooLarge)?;
        if u64::from(length) > options.entry_max_bytes {
            return Err(ProposeError::TooLarge);
        }
        let with_this = |bytes: u64| bytes + u64::from(length);
        let waiting_bytes = self.uncommitted_bytes + self.pending_bytes;
        let is_full = with_this(waiting_bytes) > options.uncommitted_max_bytes
            || with_this(load.uncommitted_bytes) > options.shard_uncommitted_max_bytes;
        if waiting_bytes > 0 && is_full {
            return Err(ProposeError::TooMuchUncommitted);
        }
        let descriptor = Descriptor { length, ..proposal.descriptor };
        let data = rt::short_lived_copy(&entry::encode(proposal.kind, &descriptor));
        // A proposal would be sent at once, and take one of each follower's messages in flight.
        let raft = &mut self.raw.raft;
        let is_member = raft.prs().get(raft.id).is_some();
        if !(is_member && raft.append_entry(&mut [Entry { data, ..Entry::default() }])) {
            return Err(ProposeError::NotLeader { leader: None });
        }
        let placed = (Index(raft.raft_log.last_index()), Term(raft.term));
        self.pending_bytes += u64::from(length);
        self.load.uncommitted_bytes += u64::from(length);
        load.uncommitted_bytes += u64::from(length);
        let (index, term, payload) = (placed.0 .0, placed.1 .0, proposal.payload.to_vec());
        self.pending.push_back(Pending { index, term, payload, proposed: true });
        Ok(placed)
    }

    fn check_leads(&self) -> Result<(), ProposeError> {
        let leads = self.announced.is_leader
            && self.raw.raft.state == StateRole::Leader
            && self.raw.raft.term == self.announced.term.0
            && self.raw.raft.lead_transferee.is_none();
        leads.then_some(()).ok_or(ProposeError::NotLeader { leader: self.announced.leader })
    }

    /// Proposes a membership change. Returns its index and term.
    fn step_change(&mut self, data: Bytes) -> Result<(Index, Term), ProposeError> {
        let index = self.raw.raft.raft_log.last_index() + 1;
        let entry =
            Entry { entry_type: EntryType::EntryConfChangeV2 as i32, data, ..Entry::default() };
        let message = Message {
            msg_type: MessageType::MsgPropose as i32,
            from: self.owner.replica.0,
            entries: vec![entry],
            ..Message::default()
        };
        let stepped = self.raw.raft.step(message);
        stepped.map_err(|_| ProposeError::NotLeader { leader: None })?;
        Ok((Index(index), Term(self.raw.raft.term)))
    }

    /// Handles a message from another replica, which [`crate::transport`] has checked. `payloads`
    /// has one payload per entry. Returns `false` if the message must end the replica's rest.
    pub fn step(
        &mut self,
        mut message: Message,
        mut payloads: Vec<Bytes>,
        random: &mut dyn FnMut() -> u64,
    ) -> bool {
        let kind = message.msg_type();
        self.keep_storable(&mut message, &mut payloads);
        if let Err(reason) = self.admit(&message, &payloads) {
            let (owner, from) = (self.owner, message.from);
            // A leader that was replaced without knowing it sends such messages too, and is not damaged.
            let is_current = message.term >= self.raw.raft.term;
            if is_current && self.refusal.replace(reason) != Some(reason) {
                tracing::error!(%owner, from, ?kind, reason, "message refused");
            }
            return false;
        }
        if !message.entries.is_empty() {
            self.refusal = None;
        }
        self.notice_candidate(&message);
        let received = Received::new(&message);
        let message = match kind {
            MessageType::MsgSnapshot => match self.offered(message) {
                Some(message) => message,
                None => return false,
            },
            _ => message,
        };
        if kind == MessageType::MsgHeartbeatResponse {
            self.watch_offer(&message);
        }
        for (entry, payload) in message.entries.iter().zip(payloads) {
            if payload.is_empty() {
                continue;
            }
            self.pending_bytes += payload.len() as u64;
            let (index, term, payload) = (entry.index, entry.term, vec![payload]);
            self.pending.push_back(Pending { index, term, payload, proposed: false });
        }
        if let Err(error) = self.raw.step(message) {
            tracing::debug!(owner = %self.owner, %error, ?kind, "raft-rs has refused a message");
        }
        self.redraw(random);
        self.rests_after(received)
    }

    pub fn report_unreachable(&mut self, replica: ReplicaId) {
        self.raw.report_unreachable(replica.0);
    }

    // The turn.

    /// Writes everything that raft-rs has ready to the journal, and adds its messages and calls to
    /// the effects.
    pub fn handle_ready(&mut self, turn: &mut Turn<'_>) -> Result<(), JournalError> {
        self.place_entries(turn)?;
        self.go_on_installing(turn.effects);
        if self.is_leader() && self.pending.iter().any(|it| it.proposed) {
            self.raw.raft.bcast_append();
        }
        self.drain(turn)?;
        self.cut_conflict(turn)?;
        if let Some(term) = self.rules_from.take() {
            self.become_sole_voter(term, turn)?;
        }
        // Only after the first drain, which applies committed membership changes.
        if self.campaign && self.may_campaign() {
            self.campaign = false;
            if self.raw.raft.promotable() {
                if let Err(error) = self.raw.campaign() {
                    tracing::warn!(owner = %self.owner, %error, "cannot campaign");
                }
                self.redraw(turn.random);
                self.drain(turn)?;
            }
        }
        if self.is_read() {
            self.answer_reads(turn.effects);
            if self.begin_reads() {
                self.drain(turn)?;
            }
        }
        self.forget_pending(turn.effects);
        self.announce(turn.effects);
        self.end_transfer(turn.effects);
        if self.pace(turn) {
            self.drain(turn)?;
        }
        self.forget_sent();
        self.want_entries(turn);
        self.want_terms(turn.effects);
        Ok(())
    }

    fn drain(&mut self, turn: &mut Turn<'_>) -> Result<(), JournalError> {
        while self.raw.has_ready() {
            let ready = self.raw.ready();
            self.handle_one(ready, turn)?;
        }
        Ok(())
    }

    fn handle_one(&mut self, mut ready: Ready, turn: &mut Turn<'_>) -> Result<(), JournalError> {
        let number = ready.number();
        let entries = ready.take_entries();
        let mut wrote = self.write_vote(&ready, &entries, turn)?;
        if !ready.snapshot().is_empty() {
            wrote = Some(self.switch(ready.snapshot(), turn)?);
        }
        if !entries.is_empty() {
            wrote = Some(self.write_entries(entries, turn)?);
        }
        let promises = self.outgoing(ready.take_persisted_messages());
        let mut messages = self.outgoing(ready.take_messages());
        if turn.is_stalled {
            self.silence(&mut messages);
        } else if turn.waits {
            // A driver that is stalled or closed may never write the entries.
            messages.extend(self.receipt_for(&promises));
        }
        self.reads_confirmed(ready.take_read_states());
        let committed = ready.take_committed_entries();
        self.raw.advance_append_async(ready);

        let latest = self.in_flight.back().map(|unfinished| unfinished.record);
        let early = wrote.is_none() && turn.broken.empty_ready_reported_early;
        let record = if early { None } else { wrote.or(latest) };
        match record {
            Some(record) => self.report_with(record, number),
            None => self.raw.on_persist_ready(number),
        }
        let acknowledged_with = record.filter(|_| !turn.broken.acknowledge_early);
        if !(promises.is_empty() && messages.is_empty()) {
            self.send_promises(acknowledged_with, promises, turn.effects);
            self.send(messages, turn.effects);
        }
        self.announce(turn.effects);
        self.deliver(committed, turn)
    }

    fn report_with(&mut self, record: RecordNumber, number: u64) {
        match self.in_flight.back_mut() {
            Some(back) if back.record == record => back.number = number,
            _ => self.in_flight.push_back(InFlight { number, record }),
        }
    }

    /// Writes term and vote if they changed, before entries of that term.
    fn write_vote(
        &mut self,
        ready: &Ready,
        entries: &[Entry],
        turn: &mut Turn<'_>,
    ) -> Result<Option<RecordNumber>, JournalError> {
        let Some(state) = ready.hs() else { return Ok(None) };
        let (term, vote) = (Term(state.term), ReplicaId(state.vote));
        if (term, vote) == (self.written.term, self.written.vote) {
            return Ok(None);
        }
        // The commit index may include entries of this Ready, which may be written to a later
        // frame.
        let reach = entries.first().map_or(self.log().last().0, |first| first.index - 1);
        let commit = Index(state.commit.min(reach)).max(self.written.commit);
        self.written = HardState { term, vote, commit };
        let record = RecordRef::HardState { owner: self.owner, state: self.written };
        let number = self.append(turn, record)?;
        if turn.broken.skip_vote_sync {
            return Ok(None);
        }
        self.vote_record = Some(number);
        Ok(Some(number))
    }

    /// Writes entries, and then the commit index if it has changed. A changed commit index alone
    /// does not justify a frame. A replica without others needs no commit index: it finds its
    /// committed entries again when it is elected after a restart.
    fn write_entries(
        &mut self,
        entries: Vec<Entry>,
        turn: &mut Turn<'_>,
    ) -> Result<RecordNumber, JournalError> {
        let first = Index(entries[0].index);
        if first <= self.log().last() {
            self.truncate(first, turn)?;
        }
        for entry in entries {
            self.write_entry(entry, turn)?;
        }
        if !self.is_alone() {
            self.write_commit(self.log().last(), turn)?;
        }
        Ok(self.records.last())
    }

    /// Removes the entries from `first` on from the log.
    fn truncate(&mut self, first: Index, turn: &mut Turn<'_>) -> Result<(), JournalError> {
        let term = Term(self.raw.raft.term);
        let truncate = RecordRef::Truncate { owner: self.owner, from: first, term };
        let number = self.append(turn, truncate)?;
        if let Some(staging) = &self.staging {
            staging.truncated(first);
            self.truncation = (!turn.broken.reuse_place_early).then_some(number);
        }
        self.uncommitted_bytes -= self.raw.mut_store().truncate(first);
        self.persisted = self.persisted.min(first.previous());
        turn.effects.calls.push((self.machine.clone(), Call::Truncated(first)));
        Ok(())
    }

    /// Writes the commit index if it has changed, limited to `reach`.
    fn write_commit(&mut self, reach: Index, turn: &mut Turn<'_>) -> Result<(), JournalError> {
        let commit = Index(self.raw.raft.raft_log.committed).min(reach);
        if commit > self.written.commit && !turn.broken.skip_commit_index {
            self.written.commit = commit;
            self.queue_state(self.written, turn);
            self.place_entries(turn)?;
        }
        Ok(())
    }

    fn write_entry(&mut self, entry: Entry, turn: &mut Turn<'_>) -> Result<(), JournalError> {
        let (index, term) = (Index(entry.index), Term(entry.term));
        let (kind, mut descriptor, slices) = self.take_apart(entry);
        let length_bytes: usize = slices.iter().map(Bytes::len).sum();
        assert_eq!(length_bytes, descriptor.length as usize, "payload of entry {index}");
        if kind == EntryKind::Membership {
            self.write_commit(index.previous(), turn)?;
        }
        self.is_active |= kind != EntryKind::Empty;
        let staged = self.stage(index, kind, descriptor, &slices);
        let leads = self.raw.raft.state == StateRole::Leader && term.0 == self.raw.raft.term;
        if leads && self.led.0 != term.0 {
            self.led = (term.0, index);
            if turn.marks_terms && kind == EntryKind::Empty {
                descriptor.crc = ((turn.random)() as u32).max(1);
            }
            // It does not know yet which of its entries are committed.
            self.recent = Recent::since(index.0 - 1);
        }
        self.uncommitted_bytes += u64::from(descriptor.length);
        let pointer = staged.as_ref().map(|staged| (staged.pointer, staged.bytes.clone()));
        self.raw.mut_store().push(term, kind, descriptor, slices, pointer);
        self.queue_entry(index, staged, turn);
        self.place_entries(turn)
    }

    /// The kind, descriptor and payload of an entry that raft-rs has returned in a Ready.
    fn take_apart(&mut self, entry: Entry) -> (EntryKind, Descriptor, Vec<Bytes>) {
        if entry.entry_type() != EntryType::EntryNormal {
            let length = entry.data.len() as u32;
            let slices = if length == 0 { Vec::new() } else { vec![entry.data] };
            return (EntryKind::Membership, Descriptor { length, ..Descriptor::default() }, slices);
        }
        if entry.data.is_empty() {
            // A leader's first entry.
            return (EntryKind::Empty, Descriptor::default(), Vec::new());
        }
        let (kind, descriptor) = entry::decode(&entry.data)
            .expect("descriptors are our own or checked by the transport");
        let payload = self.take_pending(entry.index, entry.term);
        (kind, descriptor, payload.unwrap_or_default())
    }

    fn take_pending(&mut self, index: u64, term: u64) -> Option<Vec<Bytes>> {
        // raft-rs returns entries in the order in which it got them. Entries that it has replaced
        // meanwhile may still precede them here.
        let matches = |pending: &Pending| (pending.index, pending.term) == (index, term);
        let at = self.pending.iter().position(matches)?;
        self.pending.remove(at).map(|pending| pending.payload)
    }

    /// Drops the entries that raft-rs has not returned by now, because it has replaced them.
    fn forget_pending(&mut self, effects: &mut Effects) {
        let lost = self.pending.iter().filter(|pending| pending.proposed).map(|lost| lost.index);
        if let Some(first) = lost.min() {
            effects.calls.push((self.machine.clone(), Call::Truncated(Index(first))));
        }
        self.pending.clear();
        self.pending_bytes = 0;
    }

    /// Releases what was kept for messages. Called when raft-rs has no message left to send.
    fn forget_sent(&mut self) {
        let (flushed, is_alone) = (self.flushed, self.is_alone());
        let log = self.raw.mut_store();
        log.compact(flushed);
        log.fetched_mut().forget();
        if !is_alone {
            log.find_start();
        }
    }

    // Becoming durable.

    /// A frame with records of this group is durable.
    pub fn frame_durable(&mut self, frame: FrameNumber, bytes: &Bytes, effects: &mut Effects) {
        self.raw.mut_store().frame_durable(frame, bytes);
        let durable = self.records.durable_with(frame);
        let mut reported = None;
        while self.in_flight.front().is_some_and(|unfinished| unfinished.record <= durable) {
            reported = self.in_flight.pop_front().map(|unfinished| unfinished.number);
        }
        if let Some(number) = reported {
            self.raw.on_persist_ready(number);
            self.correct_persisted();
        }
        for waiting in [&mut self.vote_record, &mut self.truncation] {
            *waiting = waiting.filter(|waiting| *waiting > durable);
        }
        self.new_change = self.new_change.filter(|(record, _)| *record > durable);
        self.held.release(durable, self.vote_record, &mut effects.messages);
        self.end_switch(durable, effects);
        while let Some((_, index)) =
            self.checkpoints.front().filter(|(written, _)| *written <= frame)
        {
            self.flushed = self.flushed.max(*index);
            self.checkpoints.pop_front();
        }
        self.announce(effects);
        let persisted = Index(self.raw.raft.raft_log.persisted);
        if persisted > self.persisted {
            self.persisted = persisted;
            effects.calls.push((self.machine.clone(), Call::Persisted(persisted)));
        }
    }

    /// Tells the machine if the leadership has changed.
    fn announce(&mut self, effects: &mut Effects) {
        let raft = &self.raw.raft;
        let durable = self.vote_record.is_none();
        // A frame may become durable between the election and the turn that sets `led`.
        let is_leader = raft.state == StateRole::Leader && durable && self.led.0 == raft.term;
        let known = raft.leader_id != 0 && (raft.leader_id != raft.id || is_leader);
        let leadership = Leadership {
            term: Term(raft.term),
            leader: known.then_some(ReplicaId(raft.leader_id)),
            is_leader,
            first_index: is_leader.then_some(self.led.1),
        };
        // A restart may forget a term that is not durable yet, and use it again, so it is not
        // announced. But the end of this replica's leadership is announced at once, because its
        // disk may be slow.
        let leads = raft.state == StateRole::Leader && raft.term == self.announced.term.0;
        let leadership = match durable {
            true => leadership,
            false if self.announced.is_leader && !leads => {
                Leadership { leader: None, is_leader: false, first_index: None, ..self.announced }
            }
            false => self.announced,
        };
        if leadership != self.announced {
            self.announced = leadership;
            effects.calls.push((self.machine.clone(), Call::Leadership(leadership)));
        }
    }

    /// Passes committed entries to the machine, and applies the membership changes among them.
    fn deliver(&mut self, entries: Vec<Entry>, turn: &mut Turn<'_>) -> Result<(), JournalError> {
        let Some(last) = entries.last().map(|last| last.index) else { return Ok(()) };
        let mut committed = Vec::with_capacity(entries.len());
        for entry in entries {
            let index = Index(entry.index);
            let slot = self.log().slot(index).expect("committed entries are above the checkpoint");
            let (kind, descriptor, pointer) = (slot.kind, slot.descriptor, slot.pointer);
            let location = slot.placed.expect("committed entries are durable here").location;
            self.uncommitted_bytes -= u64::from(descriptor.length);
            if kind == EntryKind::Membership {
                self.change_membership(index, turn)?;
            }
            // Only a leader with other replicas may have to send the payload later.
            let sends = self.raw.raft.state == StateRole::Leader && !self.is_alone();
            let release = kind != EntryKind::Membership && !sends;
            let payload = self.raw.mut_store().payload(index, release);
            let term = Term(entry.term);
            let committed_entry =
                Committed { index, term, kind, descriptor, payload, pointer, location };
            committed.push(committed_entry);
        }
        self.applied_up_to(last);
        turn.effects.calls.push((self.machine.clone(), Call::Committed(committed)));
        Ok(())
    }

    /// Writes a checkpoint: entries up to `index` are durable in segments. They are removed from
    /// memory when the checkpoint is durable and no message carries them. Returns `None` if this
    /// replica has meanwhile taken over newer data from another one.
    pub fn checkpoint(
        &mut self,
        index: Index,
        term: Term,
        application: &[u8],
        turn: &mut Turn<'_>,
    ) -> Result<Option<FrameNumber>, JournalError> {
        if index < self.log().checkpoint() {
            return Ok(None);
        }
        let applied = self.raw.raft.raft_log.applied;
        assert!(
            index.0 <= applied,
            "the checkpoint at {index} is above the last applied entry {applied}"
        );
        assert_eq!(self.log().term_of(index), Some(term), "term of the checkpoint at {index}");
        let head = self.head(index).encode();
        let owner = self.owner;
        let body: &[&[u8]] = &[&head, application];
        // A checkpoint does not include entries that wait, so it need not wait behind them.
        let record = RecordRef::Checkpoint { owner, index, term, body };
        let placed = turn.journal.append(record)?;
        self.touch(placed.frame, turn);
        self.checkpoints.push_back((placed.frame, index));
        Ok(Some(placed.frame))
    }

    fn head(&self, index: Index) -> RaftHead {
        let commit = Index(self.raw.raft.raft_log.committed).min(self.last_placed());
        RaftHead {
            hard_state: HardState { commit, ..self.written },
            membership_index: self.log().membership().0,
            membership: self.membership().clone(),
            terms: self.log().terms_up_to(index),
        }
    }

    // Getters and helpers.

    pub fn term_of(&self, index: Index) -> Option<Term> {
        self.log().term_of(index)
    }

    /// The progress of the other replicas. Meaningful only while this replica leads.
    fn others(&self) -> impl Iterator<Item = (u64, &Progress)> {
        let own = self.owner.replica.0;
        let all = self.raw.raft.prs().iter().map(|(id, progress)| (*id, progress));
        all.filter(move |(id, _)| *id != own)
    }

    fn log(&self) -> &GroupLog {
        self.raw.store()
    }
}

fn config(replica: ReplicaId, applied: Index, options: &DriverOptions) -> Config {
    Config {
        id: replica.0,
        applied: applied.0,
        election_tick: options.election_ticks,
        heartbeat_tick: options.heartbeat_ticks,
        max_size_per_msg: options.message_max_bytes,
        max_inflight_msgs: options.messages_in_flight_max,
        check_quorum: true,
        pre_vote: true,
        skip_bcast_commit: true,
        batch_append: true,
        ..Config::default()
    }
}
