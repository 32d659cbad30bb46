//! One Raft group on this shard: the node of raft-rs, and its output that is not durable yet.
//!
//! Owns: the order of writes and messages within a group. Its output is written to the journal in this
//! order: term and vote, truncation, entries, commit index. Its messages, and the report to raft-rs
//! that it is durable, wait for the frames that contain it. Assumes: the driver calls
//! [`Group::handle_ready`] after every event and before the next proposal, and
//! [`Group::frame_durable`] for every frame with a record of this group, in order.
//!
//! Tests on a healthy disk cannot show a violation of these rules:
//! - A promise waits for the group's latest record, even if its own iteration has written nothing.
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
mod checksums;
pub(super) mod claims;
mod elections;
mod flow_control;
mod install;
mod membership;
mod messages;
mod output;
mod oversized;
mod proofs;
mod quiescence;
mod reads;
mod receipts;
mod recent;
mod records;
mod staged;
mod stall;
mod status;
mod transfer;
mod unclean_recovery;

use std::collections::VecDeque;

use bytes::Bytes;
use raft_rs::eraftpb::{Entry, EntryType, Message, MessageType};
use raft_rs::{Config, Progress, RawNode, StateRole};
use smallvec::SmallVec;
use wal::{FrameNumber, HardState, Index, Owner, RecordRef, ReplicaId, Term};

use self::archived::Fetches;
pub(crate) use self::archived::WantedEntries;
pub(crate) use self::flow_control::Load;
use self::install::Install;
use self::messages::Held;
use self::output::InFlight;
use self::quiescence::{Quiescence, Received};
use self::reads::Reads;
use self::receipts::Receipts;
use self::recent::Recent;
use self::records::{RecordNumber, Records};
use self::transfer::Transfer;
use super::effects::{Call, Effects, MachineRef};
use super::journal::{Journal, JournalError};
use super::log::{GroupLog, Slices};
use super::quiescence::Absences;
use super::recover::Recovered;
use super::sending::Sending;
use super::{Broken, DriverOptions, ProposeError};
use crate::entry::{self, Descriptor, EntryKind};
use crate::spares::{self, Spares};
use crate::{Committed, Leadership, Proposal, RaftHead, StagingRef};

/// What a machine assumes before its first call.
const UNKNOWN: Leadership =
    Leadership { term: Term(0), leader: None, is_leader: false, first_index: None };

/// The driver's state that a group may use during an iteration.
pub(crate) struct Iteration<'a> {
    pub journal: &'a mut dyn Journal,
    pub effects: &'a mut Effects,
    pub sending: &'a mut Sending,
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
    /// New leaders give their terms a nonce.
    pub uses_term_nonces: bool,
    pub broken: Broken,
}

/// The payload of an entry that raft-rs has accepted since the last iteration.
pub(crate) struct Pending {
    index: u64,
    term: u64,
    payload: Slices,
    proposed: bool,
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
    in_flight: SmallVec<InFlight, 2>,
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
    is_throttled: bool,
    reads: Reads,
    receipts: Receipts,
    recent: Recent,
    transfer: Option<Transfer>,
    install: Option<Box<Install>>,
    announced: Leadership,
    /// The last term that this replica has led, and the index of its first entry.
    led: (u64, Index),
    persisted: Index,
    /// Where long payloads are staged, if the group has a staging area.
    staging: Option<StagingRef>,
    staged_min_bytes: u32,
    is_rationed: bool,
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
    /// The entry that the next iteration removes for the leader of this term (`group/oversized.rs`).
    conflict: Option<(Index, Term)>,
    /// Why the latest entries from a leader were refused.
    refusal: Option<&'static str>,
    /// The index and term of the last entry that has arrived corrupt.
    refused: Option<(u64, u64)>,
    crc_from_bytes: Option<usize>,
    pub queued: bool,
    /// Something other than a proposal, an append, its response or a durable frame has happened since
    /// the last iteration, or is still in progress.
    pub is_unusual: bool,
    /// The wheel in which it is (`ticks.rs`).
    pub lane: Option<u8>,
    /// It has had entries since it last quiesced, or was told to campaign.
    pub is_active: bool,
    /// Counts the calls of [`Group::extend_timeouts`].
    extended_ticks: u8,
    /// The last entry at the previous tick of a leader.
    last_at_tick: u64,
    /// It exchanges no heartbeats and needs no ticks.
    is_quiesced: bool,
    quiescence: Quiescence,
    /// See [`DriverOptions::quiesce_ticks`].
    quiesce_ticks: usize,
}

impl Group {
    /// Makes the group of a recovered or new replica. A sole voter campaigns in its first iteration.
    pub(crate) fn new(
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
        let raw = RawNode::new(&config(owner.replica, applied, options), log, &logger)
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
            in_flight: SmallVec::new(),
            held: Held::default(),
            vote_record: None,
            written: hard_state,
            checkpoints: VecDeque::new(),
            flushed: applied,
            fetches: Fetches::default(),
            load: Load::default(),
            is_throttled: false,
            reads: Reads::default(),
            receipts: Receipts::default(),
            recent: Recent::default(),
            transfer: None,
            install: None,
            announced: UNKNOWN,
            led: (0, Index(0)),
            persisted,
            staging: None,
            staged_min_bytes: 0,
            is_rationed: false,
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
            refused: None,
            crc_from_bytes: options.crc_from_bytes,
            queued: false,
            is_unusual: true,
            lane: None,
            is_active: false,
            extended_ticks: 0,
            last_at_tick: u64::MAX,
            is_quiesced: false,
            quiescence: Quiescence::new(absences),
            quiesce_ticks: options.quiesce_ticks,
        };
        group.campaign = group.is_sole_voter();
        group
    }

    pub(crate) fn owner(&self) -> Owner {
        self.owner
    }

    /// Whether the group needs ticks. A replica without others needs them only until it is elected.
    pub(crate) fn needs_ticks(&self) -> bool {
        let decides_alone = self.is_alone() && self.raw.raft.state == StateRole::Leader;
        !self.is_quiesced && !decides_alone
    }

    // Events.

    pub(crate) fn propose(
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
        let is_data = proposal.kind == EntryKind::Data;
        let lacks_memory = is_data
            && length > flow_control::SHORT_ENTRY_BYTES
            && load.uncommitted_bytes > options.memory_max_bytes.saturating_add(load.spilled_bytes);
        if (waiting_bytes > 0 && is_full) || lacks_memory {
            return Err(ProposeError::TooMuchUncommitted);
        }
        if is_data && !self.disk_has_space(length.into()) {
            return Err(ProposeError::DiskBehind);
        }
        let descriptor = Descriptor { length, ..proposal.descriptor };
        let data = rt::short_lived_copy(&entry::encode(proposal.kind, &descriptor));
        self.expect_entries();
        // A proposal would be sent at once, and take one of each follower's messages in flight.
        let raft = &mut self.raw.raft;
        let is_member = raft.promotable() || raft.prs().get(raft.id).is_some();
        if !(is_member && raft.append_entry(&mut [Entry { data, ..Entry::default() }])) {
            return Err(ProposeError::NotLeader { leader: None });
        }
        let placed = (Index(raft.raft_log.last_index()), Term(raft.term));
        self.pending_bytes += u64::from(length);
        self.load.uncommitted_bytes += u64::from(length);
        load.uncommitted_bytes += u64::from(length);
        let payload = match proposal.payload {
            [only] => [only.clone(), Bytes::new()],
            [first, second] => [first.clone(), second.clone()],
            others => [others.concat().into(), Bytes::new()],
        };
        let (Index(index), Term(term)) = placed;
        self.pending.push_back(Pending { index, term, payload, proposed: true });
        Ok(placed)
    }

    /// Gives the group lists for new entries, until the end of its iteration.
    fn expect_entries(&mut self) {
        self.log().prefetch_end();
        let entries = &mut self.raw.raft.raft_log.unstable.entries;
        if entries.capacity() == 0 && self.pending.capacity() == 0 {
            *entries = spares::ENTRIES.with(Spares::take);
            self.pending = spares::PENDING.with(Spares::take).into();
        }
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
    /// has one payload per entry. Returns `false` if the message must wake the replica.
    pub(crate) fn step(
        &mut self,
        mut message: Message,
        mut payloads: Vec<Bytes>,
        random: &mut dyn FnMut() -> u64,
    ) -> bool {
        let kind = message.msg_type();
        self.keep_storable(&mut message, &mut payloads);
        if let Err(reason) = self.admit(&message, &payloads) {
            let (owner, from) = (self.owner, message.from);
            // A leader that was replaced without knowing it sends such messages too, and is not corrupt.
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
        match kind {
            MessageType::MsgSnapshot if !self.offered(&mut message) => return false,
            MessageType::MsgHeartbeatResponse => self.watch_offer(&message),
            MessageType::MsgAppend => {
                self.expect_entries();
                self.expect_messages();
            }
            _ => {}
        }
        for (entry, payload) in message.entries.iter().zip(payloads.drain(..)) {
            if payload.is_empty() {
                continue;
            }
            self.pending_bytes += payload.len() as u64;
            let (index, term, payload) = (entry.index, entry.term, [payload, Bytes::new()]);
            self.pending.push_back(Pending { index, term, payload, proposed: false });
        }
        spares::PAYLOADS.with(|spares| spares.keep(payloads));
        if let Err(error) = self.raw.step(message) {
            tracing::debug!(owner = %self.owner, %error, ?kind, "raft-rs has refused a message");
        }
        self.redraw(random);
        self.quiesces_after(received)
    }

    pub(crate) fn report_unreachable(&mut self, replica: ReplicaId) {
        self.raw.report_unreachable(replica.0);
    }

    // The iteration.

    /// Writes the output of raft-rs to the journal, sends its messages, and adds calls to the effects.
    pub(crate) fn handle_ready(
        &mut self,
        iteration: &mut Iteration<'_>,
    ) -> Result<(), JournalError> {
        if self.is_unusual {
            self.place_entries(iteration)?;
            self.go_on_installing(iteration.effects);
        }
        if self.is_leader() && !self.is_alone() && self.pending.iter().any(|it| it.proposed) {
            self.expect_messages();
            self.raw.raft.bcast_append();
        }
        self.drain(iteration)?;
        // Ordinary events can lead to these.
        self.is_unusual |= self.campaign || self.conflict.is_some();
        if self.is_unusual {
            self.handle_unusual(iteration)?;
        }
        self.forget_pending(iteration.effects);
        self.announce(iteration.effects);
        if self.apply_flow_control(iteration) {
            self.drain(iteration)?;
        }
        if self.is_unusual || self.flushed > self.log().checkpoint() || self.log().needs_archive() {
            self.end_transfer(iteration.effects);
            self.forget_sent();
            self.want_entries(iteration);
            self.want_terms(iteration.effects);
            self.is_unusual = self.install.is_some() || self.transfer.is_some() || self.is_read();
        }
        Ok(())
    }

    fn handle_unusual(&mut self, iteration: &mut Iteration<'_>) -> Result<(), JournalError> {
        self.cut_conflict(iteration)?;
        if let Some(term) = self.rules_from.take() {
            self.become_sole_voter(term, iteration)?;
        }
        // Only after the first drain, which applies committed membership changes.
        if self.campaign && self.may_campaign() {
            self.campaign = false;
            if self.raw.raft.promotable() {
                if let Err(error) = self.raw.campaign() {
                    tracing::warn!(owner = %self.owner, %error, "cannot campaign");
                }
                self.redraw(iteration.random);
                self.drain(iteration)?;
            }
        }
        if self.is_read() {
            self.respond_to_reads(iteration.effects);
            if self.begin_reads() {
                self.drain(iteration)?;
            }
        }
        Ok(())
    }

    /// Drops the entries that raft-rs has not returned by now, because it has replaced them.
    fn forget_pending(&mut self, effects: &mut Effects) {
        let entries = &mut self.raw.raft.raft_log.unstable.entries;
        assert!(entries.is_empty(), "the turn has written all entries");
        if entries.capacity() == 0 && self.pending.capacity() == 0 {
            return;
        }
        spares::ENTRIES.with(|spares| spares.keep(std::mem::take(entries)));
        let lost = self.pending.iter().filter(|pending| pending.proposed).map(|lost| lost.index);
        if let Some(first) = lost.min() {
            effects.calls.push((self.machine.clone(), Call::Truncated(Index(first))));
        }
        spares::PENDING.with(|spares| spares.keep(std::mem::take(&mut self.pending).into()));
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
    pub(crate) fn frame_durable(
        &mut self,
        frame: FrameNumber,
        bytes: &Bytes,
        sending: &mut Sending,
        effects: &mut Effects,
    ) {
        self.raw.mut_store().frame_durable(frame, bytes);
        let durable = self.records.durable_with(frame);
        if self.report_durable(durable) {
            self.correct_persisted();
        }
        for waiting in [&mut self.vote_record, &mut self.truncation] {
            *waiting = waiting.filter(|waiting| *waiting > durable);
        }
        self.new_change = self.new_change.filter(|(record, _)| *record > durable);
        self.release_held(durable, sending, effects);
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
        // A frame may become durable between the election and the iteration that sets `led`.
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
    fn deliver(&mut self, iteration: &mut Iteration<'_>) -> Result<(), JournalError> {
        let Some(last) = self.to_deliver().next_back() else { return Ok(()) };
        let mut committed = spares::COMMITTED.with(Spares::take);
        for index in self.to_deliver().map(Index) {
            let slot = self.log().slot(index).expect("committed entries are above the checkpoint");
            let (term, kind, descriptor) = (slot.term, slot.kind, slot.descriptor);
            let pointer = slot.pointer.as_deref().copied();
            let location = slot.placed.expect("committed entries are durable here").location;
            self.uncommitted_bytes -= u64::from(descriptor.length);
            if kind == EntryKind::Membership {
                self.change_membership(index, iteration)?;
            }
            // Only a leader with other replicas may have to send the payload later.
            let sends = self.raw.raft.state == StateRole::Leader && !self.is_alone();
            let release = kind != EntryKind::Membership && !sends;
            let payload = self.raw.mut_store().payload(index, release);
            let committed_entry =
                Committed { index, term, kind, descriptor, payload, pointer, location };
            committed.push(committed_entry);
        }
        self.applied_up_to(last);
        iteration.effects.calls.push((self.machine.clone(), Call::Committed(committed)));
        Ok(())
    }

    /// Writes a checkpoint: entries up to `index` are durable in segments. They are removed from
    /// memory when the checkpoint is durable and no message carries them. Returns `None` if this
    /// replica has meanwhile taken over newer data from another one.
    pub(crate) fn checkpoint(
        &mut self,
        index: Index,
        term: Term,
        application: &[u8],
        iteration: &mut Iteration<'_>,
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
        let placed = iteration.journal.append(record)?;
        self.touch(placed.frame, iteration);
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

    pub(crate) fn has_machine(&self, machine: &MachineRef) -> bool {
        std::rc::Rc::ptr_eq(&self.machine, machine)
    }

    pub(crate) fn prefetch_log(&self) {
        self.log().prefetch_end();
    }

    pub(crate) fn term_of(&self, index: Index) -> Option<Term> {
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
