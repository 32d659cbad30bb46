//! The group driver: all Raft groups of one shard as one synchronous state machine.
//!
//! Order of calls: any events (`open`, `create`, `propose`, `receive`, `tick`, `durable`, ...),
//! then [`Driver::iterate`], which writes the records of all ready groups to the journal, then
//! [`Driver::take_effects`]. The caller carries out the effects while the driver is not borrowed.
//! [`Driver::durable`] must be called for every frame, in order. Never does: wait, read a clock or
//! a disk, or visit a group that had no event.
//!
//! If the journal fails during an iteration, the driver returns the error and must not be used any more.
//! A panic inside raft-rs is not caught.

mod checksums;
mod effects;
mod feeding;
mod fetched;
mod group;
mod journal;
mod log;
mod logger;
mod quiescence;
mod receipts;
mod recover;
mod replica_recovery;
mod sending;
mod space;
mod status;
mod ticks;
mod types;
mod wheel;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use raft_rs::eraftpb::{ConfState, MessageType};
use rt::local::oneshot::Receiver;
use wal::{
    Corruption, FrameNumber, GroupId, HardState, Index, Owner, RecordRef, RecoveredReplica,
    ReplicaId, Term,
};

pub use effects::{
    Awaited, Call, Effects, Fetch, MachineRef, Outgoing, OutgoingPayload, Response, TakeOver,
    TermsFetch,
};
pub use group::claims::Claim;
pub(crate) use group::Pending;
use group::{Group, Iteration, Load, WantedEntries};
pub(crate) use journal::WalJournal;
pub use journal::{Journal, JournalError, Placed};
use quiescence::Absences;
pub(crate) use recover::known_membership;
pub use recover::{is_voter, Fence};
use sending::Sending;
use ticks::Ticks;
pub(crate) use ticks::FEW_GROUPS;
pub use types::{
    Broken, DriverOptions, Follower, MembershipError, MembershipStep, OpenError, Opened,
    ProposeError, ReadError, Status, TransferError,
};
pub use wheel::TICK_SLOTS;

use crate::catch_up::Ration;
use crate::terms::Terms;
use crate::transport::Incoming;
use crate::{
    ArchiveRef, ArchivedEntry, Descriptor, EntryKind, PayloadRead, Proposal, RaftHead, StagingRef,
    REPLICAS_MAX,
};

enum Member {
    Running(Box<Group>),
    Fenced(Owner, Fence),
}

/// All groups of a shard.
pub struct Driver {
    options: DriverOptions,
    random: Box<dyn FnMut() -> u64>,
    logger: slog::Logger,
    broken: Broken,
    members: Vec<Option<Member>>,
    free: Vec<usize>,
    keys: rt::IdMap<GroupId, usize>,
    ready: Vec<usize>,
    touched: VecDeque<(FrameNumber, Vec<usize>)>,
    ticks: Ticks,
    effects: Effects,
    pub(crate) sending: Sending,
    receipts: Vec<MachineRef>,
    pub(crate) checksums: checksums::Checksums,
    /// The commit indexes that followers have lately reached before this leader's disk.
    pub(crate) overtaken: BTreeMap<GroupId, Index>,
    /// Entries wait until staged payloads before them are written. False once the driver is closed.
    waits: bool,
    /// Approximate log bytes needed by waiting entries.
    waiting_bytes: u64,
    load: Load,
    /// Archived entries that followers lack and that are not being read yet.
    wanted: Vec<WantedEntries>,
    /// The number of archive reads in progress.
    fetching: u64,
    ration: Ration,
    /// See [`Driver::hurry`].
    hurried: BTreeSet<GroupId>,
    budgets: BTreeMap<u32, feeding::Budget>,
    full_disks: Absences,
    /// See [`Driver::enable_term_nonces`].
    uses_term_nonces: bool,
    /// Payload bytes proposed to groups whose followers are sent archived entries.
    written_behind_bytes: u64,
    /// What archives have ever read for followers.
    read_behind_bytes: u64,
    is_stalled: bool,
    absences: Absences,
    /// The smallest payload that any group's staging area accepts.
    staged_min_bytes: u32,
    /// See [`Driver::limit_proposals`].
    proposal_max_bytes: u64,
}

impl Driver {
    /// A driver without groups. `random` is the shard's generator.
    pub fn new(options: DriverOptions, random: Box<dyn FnMut() -> u64>) -> Driver {
        Driver {
            options,
            random,
            logger: logger::root(),
            broken: Broken::default(),
            members: Vec::new(),
            free: Vec::new(),
            keys: rt::IdMap::default(),
            ready: Vec::new(),
            touched: VecDeque::new(),
            ticks: Ticks::default(),
            effects: Effects::default(),
            sending: Sending::default(),
            receipts: Vec::new(),
            checksums: Default::default(),
            overtaken: BTreeMap::new(),
            waits: true,
            waiting_bytes: 0,
            load: Load::default(),
            wanted: Vec::new(),
            fetching: 0,
            ration: Ration::Unlimited,
            hurried: BTreeSet::new(),
            budgets: BTreeMap::new(),
            full_disks: Absences::default(),
            uses_term_nonces: false,
            written_behind_bytes: 0,
            read_behind_bytes: 0,
            is_stalled: false,
            absences: Absences::default(),
            staged_min_bytes: u32::MAX,
            proposal_max_bytes: options.entry_max_bytes,
        }
    }

    /// Sets which deliberate faults are active from now on.
    pub fn set_broken(&mut self, broken: Broken) {
        self.broken = broken;
    }

    // Events: opening and removing groups.

    /// Opens a replica that the write-ahead log has recovered. A sole voter campaigns in the next
    /// iteration.
    pub fn open(
        &mut self,
        owner: Owner,
        replica: &RecoveredReplica,
        machine: MachineRef,
    ) -> Result<Opened, OpenError> {
        if replica.tombstone {
            return Err(OpenError::Removed(owner));
        }
        match recover::recover(replica) {
            Ok(recovered) => {
                self.insert(owner, recovered, machine)?;
                Ok(Opened::Running)
            }
            Err(fence) => {
                let key = self.free_key(owner)?;
                self.members[key] = Some(Member::Fenced(owner, fence.clone()));
                Ok(Opened::Fenced(fence))
            }
        }
    }

    /// Creates a new replica. Every voter of the group is created with the same `voters`, `index`
    /// and `term`; its first entry follows `index`. A replica that is added later begins without
    /// voters at index 0 and term 0: it cannot be elected, and waits until a leader offers it a
    /// snapshot. Returns the frame with which the replica is durable.
    pub fn create(
        &mut self,
        journal: &mut dyn Journal,
        owner: Owner,
        voters: &[ReplicaId],
        (index, term): (Index, Term),
        machine: MachineRef,
    ) -> Result<FrameNumber, OpenError> {
        if voters.len() > REPLICAS_MAX {
            return Err(OpenError::TooManyReplicas(voters.len()));
        }
        let head = RaftHead {
            hard_state: HardState { term, vote: ReplicaId(0), commit: index },
            membership_index: index,
            membership: ConfState::from((voters.iter().map(|voter| voter.0), [])),
            terms: Terms::since(index, term),
        };
        let head = head.encode();
        let replica = RecoveredReplica {
            checkpoint: Some((index, term, head.clone().into())),
            ..RecoveredReplica::default()
        };
        let recovered = recover::recover(&replica).expect("a new checkpoint is valid");
        if self.keys.contains_key(&owner.group) {
            return Err(OpenError::Exists(owner));
        }
        let body: &[&[u8]] = &[&head];
        let placed = journal.append(RecordRef::First { owner, index, term, body })?;
        self.insert(owner, recovered, machine)?;
        Ok(placed.frame)
    }

    /// Removes a replica for good. Its machine is not called again. Returns the frame with which
    /// its tombstone is durable, or `None` if there is no such replica.
    pub fn remove(
        &mut self,
        journal: &mut dyn Journal,
        owner: Owner,
    ) -> Result<Option<FrameNumber>, JournalError> {
        let Some(&key) = self.keys.get(&owner.group) else { return Ok(None) };
        if self.member(key).map(Member::owner) != Some(owner) {
            return Ok(None);
        }
        let placed = journal.append(RecordRef::Tombstone { owner })?;
        self.keys.remove(&owner.group);
        self.hurried.remove(&owner.group);
        self.end(key, None);
        self.free.push(key);
        Ok(Some(placed.frame))
    }

    /// Fences a running replica: it takes no further part in its group, and its machine is not
    /// called again. Its records stay in the log.
    pub fn fence(&mut self, owner: Owner, reason: String) {
        let Some(&key) = self.keys.get(&owner.group) else { return };
        if self.member(key).map(Member::owner) == Some(owner) {
            self.end(key, Some(Member::Fenced(owner, Fence::GivenUp(reason))));
        }
    }

    fn end(&mut self, key: usize, successor: Option<Member>) {
        if let Some(Some(Member::Running(group))) = self.members.get(key) {
            self.waiting_bytes -= group.waiting_bytes();
            self.load.replace(group.load(), Load::default());
            self.effects.messages.extend(group.farewell());
            // An iteration may have left calls that the caller has not taken yet.
            self.effects.calls.retain(|(machine, _)| !group.has_machine(machine));
        }
        self.members[key] = successor;
        self.ticks.remove(key);
        self.ready.retain(|ready| *ready != key);
    }

    /// From now on, long payloads of a group are written to `staging`.
    pub fn set_staging(&mut self, group: GroupId, staging: StagingRef) {
        self.staged_min_bytes = self.staged_min_bytes.min(staging.min_bytes());
        if let Ok((_, group)) = self.running(group) {
            group.set_staging(staging);
        }
    }

    /// Sets where entries below a group's checkpoint can be read.
    pub fn set_archive(&mut self, group: GroupId, archive: ArchiveRef) {
        if let Ok((_, group)) = self.running(group) {
            group.set_archive(archive);
        }
    }

    // Events: proposals, messages, time and finished I/O.

    /// Appends an entry to a group that this replica leads. It keeps this index and term unless the
    /// machine is told of a truncation.
    pub fn propose(
        &mut self,
        group: GroupId,
        proposal: &Proposal<'_>,
    ) -> Result<(Index, Term), ProposeError> {
        let (is_stalled, mut load) = (self.is_stalled, self.load);
        let entry_max_bytes = match self.must_stage(group, proposal)? {
            true => self.proposal_max_bytes,
            false => self.proposal_max_bytes.min(self.options.entry_max_bytes),
        };
        let options = DriverOptions { entry_max_bytes, ..self.options };
        let (key, group) = self.running(group).map_err(refusal)?;
        rt::prefetch(group);
        group.check_disk(is_stalled)?;
        let placed = group.propose(proposal, &options, &mut load)?;
        if group.feeds_followers() {
            self.written_behind_bytes += load.uncommitted_bytes - self.load.uncommitted_bytes;
        }
        self.load = load;
        self.unquiesce(key);
        self.queue_ordinary(key);
        Ok(placed)
    }

    /// Whether the payload is too long for the log. Fails if it cannot be staged now either. An iteration must
    /// follow such a proposal at once.
    pub(crate) fn must_stage(
        &self,
        group: GroupId,
        proposal: &Proposal<'_>,
    ) -> Result<bool, ProposeError> {
        let bytes: usize = proposal.payload.iter().map(Bytes::len).sum();
        if bytes as u64 <= self.options.entry_max_bytes || self.group(group).is_none() {
            return Ok(false);
        }
        let is_allowed = bytes as u64 <= self.proposal_max_bytes
            && proposal.kind == EntryKind::Data
            && self.is_long(group, bytes);
        let length = u32::try_from(bytes).ok().filter(|_| is_allowed);
        let length = length.ok_or(ProposeError::TooLarge)?;
        let descriptor = Descriptor { length, ..proposal.descriptor };
        self.would_stage(group, proposal.kind, descriptor)
            .then_some(true)
            .ok_or(ProposeError::StagingFull)
    }

    /// Whether a message has a payload that is too long for the log. An iteration must precede and follow it.
    pub(crate) fn is_oversized(&self, incoming: &Incoming) -> bool {
        incoming.payloads.iter().any(|it| it.len() as u64 > self.options.entry_max_bytes)
    }

    /// Proposes a membership change to a group that this replica leads. The change is complete when
    /// [`Driver::membership`] shows it and is no longer joint.
    pub fn propose_membership(
        &mut self,
        group: GroupId,
        steps: &[MembershipStep],
    ) -> Result<(Index, Term), MembershipError> {
        let is_stalled = self.is_stalled;
        let (key, group) = self.running(group).map_err(refusal)?;
        group.check_disk(is_stalled)?;
        let placed = group.propose_membership(steps)?;
        self.wake(key);
        Ok(placed)
    }

    /// Handles a message from another node. The transport has checked its form; this checks that it
    /// is addressed to the replica on this node. Gives the replica if the message proves that it has forgotten what
    /// it had acknowledged: it must be fenced.
    /// The CRC-32C of all payloads in a row, if the transport knows it, saves reading them.
    pub fn receive(
        &mut self,
        incoming: Incoming,
        payloads_crc: Option<u32>,
    ) -> Option<(Owner, Corruption)> {
        let Incoming { group, mut message, mut payloads } = incoming;
        let Ok((key, group)) = self.running(group) else { return None };
        rt::prefetch(group);
        let owner = group.owner();
        if message.to != owner.replica.0 {
            tracing::debug!(%owner, to = message.to, "message for another replica");
            return None;
        }
        if let Some(machine) = group.take_receipt(&message) {
            self.receipts.push(machine);
            return None;
        }
        if let Some(corruption) = group.proof_of_loss(&message) {
            return Some((owner, corruption));
        }
        let is_append =
            matches!(message.msg_type(), MessageType::MsgAppend | MessageType::MsgAppendResponse);
        group.is_unusual |= !is_append || message.reject;
        if let Some((index, term)) = group.corrupt_refused(&message) {
            self.checksums.reread = Some((owner, index, term));
        } else if group.refuse_corrupt(&mut message, &mut payloads, payloads_crc) {
            self.checksums.refusals += 1;
        }
        if !group_at(&mut self.members, key)?.step(message, payloads, &mut self.random) {
            self.unquiesce(key);
        }
        self.queue_ordinary(key);
        self.note_if_overtaken(key);
        None
    }

    /// Sets the longest payload that is proposed, which every other replica must be able to store. At first it
    /// is what a record of this log holds. Entries of other leaders are accepted as far as they can be stored.
    pub fn limit_proposals(&mut self, max_bytes: u64) {
        self.proposal_max_bytes = max_bytes;
    }

    /// Sets whether the journal is stalled, that is, does not finish its writes. While it is,
    /// groups with other voters refuse proposals, and their leaders stop sending heartbeats. Each
    /// leader asks the most advanced of the other voters to take over at once; if that fails, the
    /// others elect a leader.
    pub fn set_stalled(&mut self, is_stalled: bool) {
        if std::mem::replace(&mut self.is_stalled, is_stalled) || !is_stalled {
            return;
        }
        for key in 0..self.members.len() {
            if group_at(&mut self.members, key).is_some_and(Group::transfer_to_most_advanced) {
                self.wake(key);
            }
        }
    }

    /// Makes a replica campaign without waiting for an election timeout.
    pub fn campaign(&mut self, group: GroupId) {
        if let Ok((key, group)) = self.running(group) {
            group.campaign();
            self.wake(key);
        }
    }

    /// The caller knows that a group has no leader. A follower does not wait for the election timeout
    /// then: it votes for others at once, and campaigns after so many ticks.
    pub(crate) fn campaign_after(&mut self, group: GroupId, ticks: usize) {
        if let Ok((key, group)) = self.running(group) {
            group.campaign_after(ticks);
            self.wake(key);
        }
    }

    /// The caller knows that a leader does not hear from a majority: it steps down at once, and asks another
    /// replica to campaign, which may still hear it.
    pub fn step_down_for_successor(&mut self, group: GroupId) {
        if let Ok((key, group)) = self.running(group) {
            group.step_down_for_successor();
            self.wake(key);
        }
    }

    /// Transfers the leadership to another replica, which is brought up to date first. The outcome
    /// is sent with [`Effects::responses`].
    pub fn transfer_leader(
        &mut self,
        group: GroupId,
        to: ReplicaId,
    ) -> Result<Receiver<Result<(), TransferError>>, TransferError> {
        let (key, group) = self.running(group).map_err(refusal)?;
        let outcome = group.transfer_leader(to)?;
        self.wake(key);
        Ok(outcome)
    }

    /// From now on the leader of a group tells the others of each commit at once. Otherwise they learn of
    /// it with the next entry or heartbeat, which costs no message of its own.
    pub(crate) fn tell_commits(&mut self, group: GroupId) {
        self.set_tells_commits(group, true);
    }

    pub(crate) fn set_tells_commits(&mut self, group: GroupId, tells: bool) {
        if let Ok((_, group)) = self.running(group) {
            group.set_tells_commits(tells);
        }
    }

    /// Asks for the index that a read must reflect. The machine has received all entries up to that
    /// index when the response comes: at once for a sole voter, otherwise with [`Effects::responses`].
    pub fn read_index(&mut self, group: GroupId) -> Receiver<Result<Index, ReadError>> {
        let (key, group) = match self.running(group) {
            Ok(found) => found,
            Err(is_fenced) => {
                let (asker, response) = rt::oneshot();
                let error = if is_fenced { ReadError::Fenced } else { ReadError::UnknownGroup };
                let _ = asker.send(Err(error));
                return response;
            }
        };
        let response = group.read_index();
        if group.is_read() {
            self.wake(key);
        }
        response
    }

    /// Reports that a message to a replica was or will be lost. The leader then asks the replica
    /// for the end of its log before it sends more entries.
    pub fn report_unreachable(&mut self, group: GroupId, replica: ReplicaId) {
        if let Ok((key, group)) = self.running(group) {
            group.report_unreachable(replica);
            self.queue(key);
        }
    }

    /// Writes a checkpoint: entries of `group` up to `index` are durable in its segments.
    /// `application` is the machine's own part of the checkpoint. Returns the frame with which the
    /// checkpoint is durable, or `None` if there is no such replica or if it has taken over newer
    /// data meanwhile.
    pub fn checkpoint(
        &mut self,
        journal: &mut dyn Journal,
        group: GroupId,
        (index, term): (Index, Term),
        application: &[u8],
    ) -> Result<Option<FrameNumber>, JournalError> {
        let Ok((key, _)) = self.running(group) else { return Ok(None) };
        let written = self.with(key, journal, |group, iteration| {
            group.checkpoint(index, term, application, iteration)
        })?;
        Ok(written.flatten())
    }

    /// A frame is durable. `bytes` are its contents, in which [`Placed::position`] is a position.
    pub fn durable(&mut self, frame: FrameNumber, bytes: &Bytes) {
        while self.touched.front().is_some_and(|(touched, _)| *touched <= frame) {
            let Some((touched, keys)) = self.touched.pop_front() else { break };
            assert_eq!(touched, frame, "frame {touched} was not reported as durable");
            // Each machine will be told what is durable, and most of them what is committed.
            self.effects.calls.reserve(2 * keys.len());
            for (at, &key) in keys.iter().enumerate() {
                self.prefetch(&keys[at..]);
                if frame <= self.checksums.delayed {
                    self.fence_if_corrupt(key, frame, bytes);
                }
                // The group may have been removed and its key reused. The frame means nothing to
                // the new group.
                if let Some(Some(Member::Running(group))) = self.members.get_mut(key) {
                    group.frame_durable(frame, bytes, &mut self.sending, &mut self.effects);
                    self.queue_ordinary(key);
                }
            }
        }
    }

    /// A payload of [`Effects::payloads`] is written, or writing it has failed.
    pub(crate) fn payload_arrived(&mut self, owner: Owner, index: Index) {
        let Ok((key, group)) = self.running(owner.group) else { return };
        if group.owner() == owner {
            group.payload_arrived(index);
            self.queue(key);
        }
    }

    /// The archive has read the entries of one of [`Effects::fetches`], or has failed to.
    pub fn fetched(
        &mut self,
        owner: Owner,
        from: Index,
        response: Result<Vec<ArchivedEntry>, String>,
    ) {
        self.fetching = self.fetching.saturating_sub(1);
        let lengths = response.iter().flatten().map(|entry| entry.payload.len() as u64);
        self.count_read(owner.group, lengths.sum());
        self.begin_fetches();
        let Ok((key, group)) = self.running(owner.group) else { return };
        if group.owner() == owner {
            group.fetched(from, response);
            self.queue(key);
        }
    }

    /// The archive has read the terms of one of [`Effects::terms`], or has failed to.
    pub fn terms_read(&mut self, owner: Owner, response: Result<Vec<(Term, Index)>, String>) {
        let Ok((key, group)) = self.running(owner.group) else { return };
        if group.owner() == owner {
            group.terms_read(response);
            self.queue(key);
        }
    }

    /// The archive has prepared the data of one of [`Effects::take_overs`], or has failed to.
    pub fn taken_over(&mut self, owner: Owner, index: Index, response: Result<Bytes, String>) {
        let Ok((key, group)) = self.running(owner.group) else { return };
        if group.owner() == owner {
            group.taken_over(index, response);
            self.queue(key);
        }
    }

    /// Writes all waiting entries to the journal. From now on no entry waits.
    pub(crate) fn close(&mut self, journal: &mut dyn Journal) -> Result<(), JournalError> {
        self.waits = false;
        for key in 0..self.members.len() {
            self.with(key, journal, |group, iteration| group.place_all(iteration))?;
        }
        Ok(())
    }

    /// Approximate log bytes needed by entries that wait for staged payloads.
    pub(crate) fn waiting_bytes(&self) -> u64 {
        self.waiting_bytes
    }

    /// Whether a payload of this length may go to the group's staging area.
    pub(crate) fn is_long(&self, group: GroupId, payload_bytes: usize) -> bool {
        payload_bytes >= self.staged_min_bytes as usize
            && self.group(group).is_some_and(|group| group.is_long(payload_bytes))
    }

    /// Whether an entry that is proposed now, directly after an iteration, would be staged.
    pub(crate) fn would_stage(
        &self,
        group: GroupId,
        kind: EntryKind,
        descriptor: Descriptor,
    ) -> bool {
        self.group(group).is_some_and(|group| group.would_stage(kind, descriptor))
    }

    /// Starts reading the payload of an entry if it is staged.
    pub(crate) fn read_staged(&self, group: GroupId, index: Index) -> Option<PayloadRead> {
        self.group(group)?.read_staged(index)
    }

    // The iteration.

    /// Writes the records of all ready groups to the journal, in one frame if they fit.
    pub fn iterate(&mut self, journal: &mut dyn Journal) -> Result<(), JournalError> {
        let mut ready = std::mem::take(&mut self.ready);
        self.effects.calls.reserve(ready.len());
        for (at, &key) in ready.iter().enumerate() {
            self.prefetch(&ready[at..]);
            self.with(key, journal, |group, iteration| {
                group.queued = false;
                group.handle_ready(iteration)
            })?;
            self.place_in_wheel(key);
        }
        // The list keeps its memory.
        ready.clear();
        ready.append(&mut self.ready);
        self.ready = ready;
        self.begin_fetches();
        Ok(())
    }

    /// Takes the effects that the caller must carry out now.
    pub fn take_effects(&mut self) -> Effects {
        self.sending.has_waiting = false;
        std::mem::take(&mut self.effects)
    }

    // Helpers.

    fn insert(
        &mut self,
        owner: Owner,
        recovered: recover::Recovered,
        machine: MachineRef,
    ) -> Result<(), OpenError> {
        let key = self.free_key(owner)?;
        let surroundings = (&self.options, &self.logger, &self.absences);
        let mut group = Group::new(key, owner, recovered, machine, surroundings);
        group.draw(&mut self.random);
        self.members[key] = Some(Member::Running(Box::new(group)));
        self.wake(key);
        Ok(())
    }

    fn free_key(&mut self, owner: Owner) -> Result<usize, OpenError> {
        if self.keys.contains_key(&owner.group) {
            return Err(OpenError::Exists(owner));
        }
        let key = self.free.pop().unwrap_or_else(|| {
            self.members.push(None);
            self.members.len() - 1
        });
        self.keys.insert(owner.group, key);
        Ok(key)
    }

    fn member(&self, key: usize) -> Option<&Member> {
        self.members.get(key)?.as_ref()
    }

    fn group(&self, group: GroupId) -> Option<&Group> {
        match self.member(*self.keys.get(&group)?)? {
            Member::Running(group) => Some(group),
            Member::Fenced(..) => None,
        }
    }

    /// Finds a running group. `Err(true)` if it is fenced, `Err(false)` if it does not exist.
    fn running(&mut self, group: GroupId) -> Result<(usize, &mut Group), bool> {
        let key = *self.keys.get(&group).ok_or(false)?;
        match self.members.get_mut(key) {
            Some(Some(Member::Running(group))) => Ok((key, group)),
            Some(Some(Member::Fenced(..))) => Err(true),
            _ => Err(false),
        }
    }

    /// Marks a group that had an event: the next iteration handles it, and it ticks again.
    fn wake(&mut self, key: usize) {
        self.unquiesce(key);
        self.queue(key);
    }

    fn unquiesce(&mut self, key: usize) {
        if let Some(greeting) = group_at(&mut self.members, key).and_then(Group::wake) {
            self.effects.messages.push(greeting);
        }
    }

    /// Prefetches for the groups after the first. The address of a log is in its group, so groups go first.
    fn prefetch(&self, keys: &[usize]) {
        let member = |at: usize| self.member(*keys.get(at)?);
        if let Some(Member::Running(group)) = member(1) {
            group.prefetch_log();
        }
        if let Some(Member::Running(group)) = member(2) {
            rt::prefetch::<Group>(group);
        }
    }

    fn queue(&mut self, key: usize) {
        group_at(&mut self.members, key).into_iter().for_each(|group| group.is_unusual = true);
        self.queue_ordinary(key);
    }

    /// For the events of an ordinary append; see [`Group::is_unusual`].
    fn queue_ordinary(&mut self, key: usize) {
        let Some(Some(Member::Running(group))) = self.members.get_mut(key) else { return };
        if !std::mem::replace(&mut group.queued, true) {
            self.ready.push(key);
        }
    }

    fn with<T>(
        &mut self,
        key: usize,
        journal: &mut dyn Journal,
        act: impl FnOnce(&mut Group, &mut Iteration<'_>) -> Result<T, JournalError>,
    ) -> Result<Option<T>, JournalError> {
        let Some(Some(Member::Running(group))) = self.members.get_mut(key) else { return Ok(None) };
        // These faults report records as durable too early, so they must not meet entries that
        // wait.
        let early = self.broken.pointer_before_payload || self.broken.empty_ready_reported_early;
        let mut iteration = Iteration {
            journal,
            effects: &mut self.effects,
            sending: &mut self.sending,
            random: &mut self.random,
            touched: &mut self.touched,
            waits: self.waits && !early,
            waiting_bytes: &mut self.waiting_bytes,
            load: &mut self.load,
            wanted: &mut self.wanted,
            full_disks: (!self.hurried.contains(&group.owner().group)).then_some(&self.full_disks),
            options: &self.options,
            is_stalled: self.is_stalled,
            uses_term_nonces: self.uses_term_nonces,
            broken: self.broken,
        };
        act(group, &mut iteration).map(Some)
    }
}

fn group_at(members: &mut [Option<Member>], key: usize) -> Option<&mut Group> {
    match members.get_mut(key) {
        Some(Some(Member::Running(group))) => Some(group),
        _ => None,
    }
}

/// Why a group does not accept proposals, from the error of [`Driver::running`].
fn refusal(is_fenced: bool) -> ProposeError {
    match is_fenced {
        true => ProposeError::Fenced,
        false => ProposeError::UnknownGroup,
    }
}

impl Member {
    fn owner(&self) -> Owner {
        match self {
            Member::Running(group) => group.owner(),
            Member::Fenced(owner, _) => *owner,
        }
    }
}
