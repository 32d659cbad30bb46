//! All Raft groups of a shard: the I/O around [`crate::driver::Driver`].
//!
//! Owns: the loop that passes durable frames, proposals and ticks to the driver, and carries out
//! its effects: calls of machines and messages to other replicas. There is one per shard; the
//! handle is cheap to clone and `!Send`. Assumes: nothing else consumes the log's durable frames.
//! Never does: keep the driver borrowed while it calls a machine, or across an await.
//!
//! Raft cannot give back an entry that it has accepted. Data is therefore proposed only while the
//! log has space for it. If the log fails, no decision can be made durable any more: the loop ends,
//! every call is refused, and whoever waits in [`Groups::failure`] stops the process.

mod checksums;
mod overtaken;
mod replica_recovery;
mod space;
mod ticks;
mod transfer;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use raft_proto::eraftpb::{ConfState, Message};
use rt::{Instant, Mutation, Notify, Shard, Task};
use wal::{FrameNumber, GroupId, Index, Owner, RecoveredReplica, ReplicaId, Term, Wal, WalError};

pub use self::space::AcceptsRecords;
pub use self::transfer::TransferOutcome;
use crate::catch_up::{CatchUp, Ration};
use crate::driver::{
    Awaited, Broken, Call, Claim, Driver, DriverOptions, Effects, Fetch, Follower, JournalError,
    MachineRef, MembershipError, MembershipStep, OpenError, Opened, Outgoing, ProposeError,
    ReadError, Response, Status, TakeOver, TermsFetch, WalJournal,
};
use crate::{
    payload_of, ArchiveRef, Descriptor, EntryKind, PayloadError, Proposal, StagingRef, Wanted,
    DESCRIPTOR_BYTES,
};

/// An iteration runs at once when so many bytes are proposed, so that the space that was seen in the
/// log is still there when they are written. The limit is half a record of the log if that is less.
const ITERATION_MAX_BYTES: u64 = 1 << 20;

/// Upper bound of what the edges of a staged payload take in the log.
const EDGES_MAX_BYTES: usize = 3 * 4096;

/// Approximate log bytes that an entry needs besides its payload.
const RECORD_BYTES: usize = DESCRIPTOR_BYTES + wal::format::RECORD_HEADER_BYTES;

/// Settings of a shard's groups.
#[derive(Debug, Clone)]
pub struct GroupsOptions {
    pub driver: DriverOptions,
    /// The unit of election timeouts and heartbeats.
    pub tick: Duration,
}

impl Default for GroupsOptions {
    fn default() -> Self {
        GroupsOptions { driver: DriverOptions::default(), tick: Duration::from_millis(100) }
    }
}

/// Sends messages to other replicas. It must not block, and drops what it cannot send.
pub trait Outbound {
    fn send(&self, messages: Vec<Outgoing>);

    /// Takes an append, a snapshot or their response with the slices of all its payloads, or returns false
    /// to get it through [`Outbound::send`]. It is called within an iteration, so it must not call the groups.
    fn send_at_once(&self, _group: GroupId, _message: &Message, _payloads: &[&Bytes]) -> bool {
        false
    }
}

/// The groups of a shard; see the module's text.
#[derive(Clone)]
pub struct Groups {
    inner: Rc<Inner>,
}

struct Inner {
    shard: Shard,
    wal: Wal,
    tick: Duration,
    driver: RefCell<Driver>,
    catch_up: RefCell<CatchUp>,
    /// When the throttle for catching up is reconsidered.
    catch_up_at: Cell<Instant>,
    watches_overtaken: Cell<bool>,
    overload: ticks::Overload,
    /// See [`Groups::restrict_records`].
    accepts_records: RefCell<Option<AcceptsRecords>>,
    /// Notified when an iteration has something to do.
    work: Notify,
    /// Notified when a group may need ticks.
    clock: Notify,
    /// Notified when entries were committed.
    commits: Notify,
    iteration_max_bytes: u64,
    /// The log bytes of the entries proposed since the last iteration.
    proposed_bytes: Cell<u64>,
    /// See [`Groups::limit_controls`].
    control_max_bytes: Cell<u64>,
    /// See [`Groups::close`].
    announces_space: Cell<bool>,
    closed: Cell<bool>,
    failed: RefCell<Option<String>>,
    failure: Notify,
    tasks: RefCell<Vec<Task<()>>>,
}

/// The longest payload of an entry in a log whose record bodies have at most `body_max_bytes`
/// bytes.
pub const fn payload_max_bytes(body_max_bytes: u64) -> u64 {
    body_max_bytes - DESCRIPTOR_BYTES as u64
}

impl Groups {
    pub fn shard(&self) -> &Shard {
        &self.inner.shard
    }

    /// Creates the handle without any groups. Nothing happens before [`Groups::start`].
    pub fn new(shard: &Shard, wal: Wal, mut options: GroupsOptions) -> Groups {
        let body_max_bytes = wal.body_max_bytes();
        let entry_max_bytes = &mut options.driver.entry_max_bytes;
        *entry_max_bytes = (*entry_max_bytes).min(payload_max_bytes(body_max_bytes));
        let generator = shard.clone();
        let mut driver = Driver::new(options.driver, Box::new(move || generator.random()));
        driver.feed(Ration::Nothing);
        let inner = Inner {
            shard: shard.clone(),
            wal,
            tick: options.tick,
            driver: RefCell::new(driver),
            catch_up: RefCell::new(CatchUp::new(shard, &options.driver)),
            catch_up_at: Cell::new(Instant::FAR),
            watches_overtaken: Cell::new(false),
            overload: ticks::Overload::default(),
            accepts_records: RefCell::default(),
            work: Notify::new(),
            clock: Notify::new(),
            commits: Notify::new(),
            iteration_max_bytes: ITERATION_MAX_BYTES.min(body_max_bytes / 2),
            proposed_bytes: Cell::new(0),
            control_max_bytes: Cell::new(u64::MAX),
            announces_space: Cell::new(false),
            closed: Cell::new(false),
            failed: RefCell::default(),
            failure: Notify::new(),
            tasks: RefCell::default(),
        };
        Groups { inner: Rc::new(inner) }
    }

    /// Starts the loop. Groups that were opened before this call campaign together, in one frame.
    pub fn start(&self) {
        let shard = &self.inner.shard;
        let tasks = vec![
            shard.spawn(watch_log(self.inner.clone())),
            shard.spawn(run_iterations(LetGo(self.inner.clone()))),
            shard.spawn(ticks::follow(self.inner.clone())),
        ];
        *self.inner.tasks.borrow_mut() = tasks;
    }

    /// Refuses proposals from now on. When this returns, the log has every entry that was accepted
    /// before; the entries are durable once the log has stopped in order. Machines are called until
    /// then.
    pub fn close(&self) {
        self.inner.closed.set(true);
        run(&self.inner);
        let journal = &mut WalJournal(&self.inner.wal);
        let closed = self.inner.driver.borrow_mut().close(journal);
        let _ = self.inner.judge(closed);
    }

    /// Sets where messages to other replicas go. Without it they are dropped.
    pub fn set_outbound(&self, outbound: Rc<dyn Outbound>) {
        self.inner.driver.borrow_mut().sending.outbound = Some(outbound);
    }

    // Opening and removing groups.

    /// Opens a replica that the log has recovered.
    pub fn open(
        &self,
        owner: Owner,
        replica: &RecoveredReplica,
        machine: MachineRef,
    ) -> Result<Opened, OpenError> {
        self.check_log()?;
        let opened = self.inner.driver.borrow_mut().open(owner, replica, machine)?;
        self.wake();
        Ok(opened)
    }

    /// Creates a new replica. Every voter of the group is created with the same `voters`, `index`
    /// and `term`; its first entry follows `index`. A replica that is added later begins without
    /// voters, at index 0 and term 0, and waits until a leader offers it a snapshot. Returns the
    /// frame with which the replica is durable ([`Groups::wait_durable`]).
    pub fn create(
        &self,
        owner: Owner,
        voters: &[ReplicaId],
        index: Index,
        term: Term,
        machine: MachineRef,
    ) -> Result<FrameNumber, OpenError> {
        self.check_log()?;
        let journal = &mut WalJournal(&self.inner.wal);
        let mut driver = self.inner.driver.borrow_mut();
        let created = driver.create(journal, owner, voters, (index, term), machine);
        drop(driver);
        if let Err(OpenError::Journal(JournalError::Failed(reason))) = &created {
            self.inner.fail(reason);
        }
        self.wake();
        created
    }

    /// Removes a replica for good; its machine is not called again. Returns the frame with which
    /// its tombstone is durable, or `None` if there is no such replica.
    pub fn remove(&self, owner: Owner) -> Result<Option<FrameNumber>, JournalError> {
        self.check_log()?;
        let journal = &mut WalJournal(&self.inner.wal);
        let removed = self.inner.driver.borrow_mut().remove(journal, owner);
        self.inner.judge(removed)
    }

    /// Fences a replica that cannot continue: it takes no further part in its group. Its records
    /// stay in the log.
    pub fn fence(&self, owner: Owner, reason: &str) {
        self.inner.driver.borrow_mut().fence(owner, reason.to_owned());
        // Nothing else may happen on this shard, and the other replicas must learn of it.
        self.wake();
    }

    /// From now on, long payloads of a group are written to `staging` instead of the log.
    pub fn set_staging(&self, group: GroupId, staging: StagingRef) {
        self.inner.driver.borrow_mut().set_staging(group, staging);
    }

    /// Sets where entries below a group's checkpoint can be read. Followers that lack them are sent
    /// them from there.
    pub fn set_archive(&self, group: GroupId, archive: ArchiveRef) {
        self.inner.driver.borrow_mut().set_archive(group, archive);
    }

    // Work.

    /// Appends an entry to a group that this replica leads. The entry is committed when the machine
    /// receives this index with this term. It will never be committed if the machine is told that
    /// this index was truncated.
    pub fn propose(
        &self,
        group: GroupId,
        proposal: Proposal<'_>,
    ) -> Result<(Index, Term), ProposeError> {
        let inner = &self.inner;
        inner.check_open()?;
        let payload_bytes: usize = proposal.payload.iter().map(Bytes::len).sum();
        if proposal.kind != EntryKind::Data && payload_bytes as u64 > inner.control_max_bytes.get()
        {
            return Err(ProposeError::TooLarge);
        }
        let long =
            proposal.kind == EntryKind::Data && inner.driver.borrow().is_long(group, payload_bytes);
        if long {
            // The staging area decides by the entries before this one, and must see the same
            // entries when the payload is placed. So earlier entries are written first.
            inner.write();
        }
        let checked = inner.driver.borrow().must_stage(group, &proposal);
        if checked == Err(ProposeError::StagingFull) {
            self.announce_space();
        }
        checked?;
        let logged_bytes = match long && inner.would_stage(group, &proposal, payload_bytes) {
            true => EDGES_MAX_BYTES,
            false => payload_bytes,
        };
        let bytes = inner.proposed_bytes.get() + (logged_bytes + RECORD_BYTES) as u64;
        let waiting = inner.driver.borrow().waiting_bytes();
        if proposal.kind == EntryKind::Data && !inner.wal.has_data_space(waiting + bytes) {
            return Err(ProposeError::LogFull);
        }
        let placed = inner.driver.borrow_mut().propose(group, &proposal);
        if placed == Err(ProposeError::DiskBehind) {
            self.announce_space();
        }
        let placed = placed?;
        inner.proposed_bytes.set(bytes);
        if bytes >= inner.iteration_max_bytes || long {
            inner.write();
        }
        inner.work.notify_one();
        Ok(placed)
    }

    /// Proposes a change of the voters and learners of a group that this replica leads. The change
    /// is complete when the membership shows it and is no longer joint.
    pub fn propose_membership(
        &self,
        group: GroupId,
        steps: &[MembershipStep],
    ) -> Result<(Index, Term), MembershipError> {
        self.inner.check_open()?;
        let placed = self.inner.driver.borrow_mut().propose_membership(group, steps)?;
        self.wake();
        Ok(placed)
    }

    /// Makes a replica campaign now.
    pub fn campaign(&self, group: GroupId) {
        self.inner.driver.borrow_mut().campaign(group);
        self.wake();
    }

    /// The caller knows that a group has no leader. A follower does not wait for the election timeout
    /// then: it votes for others at once, and campaigns after so many ticks.
    pub fn campaign_after(&self, group: GroupId, ticks: usize) {
        self.inner.driver.borrow_mut().campaign_after(group, ticks);
        self.wake();
    }

    /// Says which replicas are on nodes that are down: the others of their groups may quiesce without them. When
    /// such a node is back, its groups must be woken. Can be set once.
    pub fn note_absences(&self, is_absent: impl Fn(GroupId, ReplicaId) -> bool + 'static) {
        self.inner.driver.borrow_mut().note_absences(is_absent);
    }

    /// From now on, longer payloads are not proposed: the logs of other replicas may have shorter records.
    pub fn limit_proposals(&self, max_bytes: u64) {
        self.inner.driver.borrow_mut().limit_proposals(max_bytes);
    }

    /// Releases memory that only a busy group needs. Groups that quiesce do so themselves.
    pub fn release_memory(&self, group: GroupId) {
        self.inner.driver.borrow_mut().release_memory(group);
    }

    /// The caller knows that a leader does not hear from a majority: it steps down at once, and asks another
    /// replica to campaign, which may still hear it.
    pub fn step_down_for_successor(&self, group: GroupId) {
        self.inner.driver.borrow_mut().step_down_for_successor(group);
        self.wake();
    }

    /// Sets whether clients wait until a follower of this group has caught up, which is not slowed down then.
    pub fn hurry(&self, group: GroupId, clients_wait: bool) {
        if self.inner.driver.borrow_mut().hurry(group, clients_wait) {
            self.wake();
        }
    }

    /// From now on the leader of a group tells the others of each commit at once. Otherwise they learn of
    /// it with the next entry or heartbeat, which costs no message of its own.
    pub fn tell_commits(&self, group: GroupId) {
        self.inner.driver.borrow_mut().tell_commits(group);
    }

    /// Switches [`Self::tell_commits`] on or off.
    pub fn set_tells_commits(&self, group: GroupId, tells: bool) {
        self.inner.driver.borrow_mut().set_tells_commits(group, tells);
    }

    /// See [`Driver::set_asks_for_receipts`].
    pub fn set_asks_for_receipts(&self, group: GroupId, is_asking: bool) {
        self.inner.driver.borrow_mut().set_asks_for_receipts(group, is_asking);
    }

    /// See [`Driver::received`]. `None` while the disk is stalled, which would put ever more at risk.
    pub fn received(&self, group: GroupId, term: Term) -> Option<Index> {
        self.inner
            .driver
            .borrow()
            .received(group, term)
            .filter(|_| self.inner.wal.stalled().is_none())
    }

    /// Resolves when the group's machine reflects everything that was acknowledged to any client,
    /// on any node, before this call. A majority must confirm that this replica still leads; one
    /// round serves all calls of an iteration. A sole voter gets a response at once.
    pub async fn read_index(&self, group: GroupId) -> Result<Index, ReadError> {
        if self.inner.check_open().is_err() {
            return Err(ReadError::Closed);
        }
        let response = self.inner.driver.borrow_mut().read_index(group);
        if self.inner.driver.borrow().is_ready() {
            self.wake();
        }
        response.await.unwrap_or(Err(ReadError::Closed))
    }

    /// Begins a read that wakes no replica. The caller then asks the others for their [`Groups::witness`], until
    /// [`Groups::is_confirmed`] gives the guarantee of [`Groups::read_index`].
    pub fn claim(&self, group: GroupId) -> Option<Claim> {
        self.inner.check_open().ok()?;
        self.inner.driver.borrow().claim(group)
    }

    /// This shard's replica of the group, if it follows that leader in that term.
    pub fn witness(&self, group: GroupId, leader: ReplicaId, term: Term) -> Option<ReplicaId> {
        self.inner.check_open().ok()?;
        self.inner.driver.borrow().witness(group, leader, term)
    }

    /// The witnesses must have been asked after the claim was made.
    pub fn is_confirmed(&self, group: GroupId, claim: Claim, witnesses: &[ReplicaId]) -> bool {
        self.inner.driver.borrow().is_confirmed(group, claim, witnesses)
    }

    /// Reports that messages to a replica were or will be lost.
    pub fn report_unreachable(&self, group: GroupId, replica: ReplicaId) {
        self.inner.driver.borrow_mut().report_unreachable(group, replica);
        self.wake();
    }

    /// Writes a checkpoint: all entries of the group up to `index`, whose entry has `term`, are
    /// durable in its segments. Returns the frame with which the checkpoint is durable, or `None`
    /// if the group no longer exists or has switched to a newer checkpoint.
    ///
    /// If the machine has not received the entry at `index` yet, or if that entry has another term.
    pub fn checkpoint(
        &self,
        group: GroupId,
        index: Index,
        term: Term,
        application: &[u8],
    ) -> Result<Option<FrameNumber>, JournalError> {
        self.check_log()?;
        let journal = &mut WalJournal(&self.inner.wal);
        let mut driver = self.inner.driver.borrow_mut();
        let written = driver.checkpoint(journal, group, (index, term), application);
        drop(driver);
        self.inner.judge(written)
    }

    /// Waits until a frame and all before it are durable.
    pub async fn wait_durable(&self, frame: FrameNumber) -> Result<(), WalError> {
        self.inner.wal.wait_durable(frame).await
    }

    /// Reads the payload of an entry from the log or from its staged place. `None` if a checkpoint
    /// has passed the entry.
    pub async fn read_payload(
        &self,
        owner: Owner,
        index: Index,
    ) -> Result<Option<Bytes>, PayloadError> {
        let inner = &self.inner;
        let staged = inner.driver.borrow().read_staged(owner.group, index);
        let Some(read) = staged else {
            let body = inner.wal.read_entry(owner, index).await?;
            return Ok(body.as_ref().map(payload_of));
        };
        match read.await {
            Ok(payload) => Ok(Some(payload)),
            Err(_) if inner.wal.locate(owner, index).is_none() => Ok(None),
            Err(what) => Err(PayloadError::Staged(index, what)),
        }
    }

    /// Reads the payload of an [`crate::driver::OutgoingPayload::Wal`]: from the archive's memory,
    /// from the log, or from the archive if a checkpoint has passed the entry meanwhile. `None` if
    /// this replica has no intact copy of the entry; the message must not be sent then.
    pub async fn read_to_send(
        &self,
        owner: Owner,
        index: Index,
        term: Term,
    ) -> Result<Option<Bytes>, PayloadError> {
        let archive = || self.inner.driver.borrow().archive(owner);
        let uses_cache = !self.inner.shard.is_mutated(Mutation::RereadWalBlocks);
        let mut payload = archive().filter(|_| uses_cache).and_then(|it| it.cached(index, term));
        if payload.is_none() {
            payload = self.read_payload(owner, index).await?;
            // Releases before 0.7.0 have stored corrupt payloads in intact records.
            let mut driver = self.inner.driver.borrow_mut();
            if payload.as_ref().is_some_and(|it| driver.is_corrupt(owner, index, term, it)) {
                driver.checksums.corrupt.insert(owner, index);
                return Ok(None);
            }
        }
        if let Some(archive) = archive().filter(|_| payload.is_none()) {
            let read = archive.read(Wanted { from: index, last: index, max_bytes: 0 }).await;
            payload = match read {
                Ok(entries) => entries.into_iter().next().map(|entry| entry.payload),
                // Retention has deleted it meanwhile.
                Err(_) if index <= archive.start() => None,
                Err(what) => return Err(PayloadError::Archived(index, what)),
            };
        }
        // The entry may have been replaced by another one during the read.
        let stands = self.inner.driver.borrow().term_of(owner.group, index) == Some(term);
        Ok(payload.filter(|_| stands))
    }

    // Getters.

    /// Whether machines are to have this deliberate fault.
    pub fn is_mutated(&self, mutation: Mutation) -> bool {
        self.inner.shard.is_mutated(mutation)
    }

    pub fn status(&self, group: GroupId) -> Option<Status> {
        self.inner.driver.borrow().status(group)
    }

    /// Whether a group is quiesced: nothing has happened in it for a while, and its replicas exchange no
    /// heartbeats.
    pub fn is_quiesced(&self, group: GroupId) -> bool {
        self.inner.driver.borrow().is_quiesced(group)
    }

    /// The groups with several replicas that are not quiesced.
    pub fn awake(&self) -> Vec<GroupId> {
        self.inner.driver.borrow().awake()
    }

    /// Whether a snapshot is replacing the data of a replica: its entries may be gone from the log, and
    /// its machine does not know it yet.
    pub fn is_switching(&self, group: GroupId) -> bool {
        self.inner.driver.borrow().is_switching(group)
    }

    /// The progress of the other replicas of a group. Empty if this replica does not lead the
    /// group.
    pub fn followers(&self, group: GroupId) -> Vec<Follower> {
        self.inner.driver.borrow().followers(group)
    }

    /// The voters and learners of a group, as of the last entry that this replica has applied.
    pub fn membership(&self, group: GroupId) -> Option<ConfState> {
        self.inner.driver.borrow().membership(group).cloned()
    }

    /// Resolves when entries are committed. A group that refused proposals because of too many
    /// uncommitted bytes may accept them then.
    pub async fn commits(&self) {
        self.inner.commits.notified().await;
    }

    /// Resolves when the log has failed, with the reason. The process must stop then.
    pub async fn failure(&self) -> String {
        loop {
            let notified = self.inner.failure.notified();
            if let Some(reason) = self.inner.failed.borrow().clone() {
                return reason;
            }
            notified.await;
        }
    }

    fn wake(&self) {
        self.inner.work.notify_one();
    }

    fn check_log(&self) -> Result<(), JournalError> {
        match &*self.inner.failed.borrow() {
            Some(reason) => Err(JournalError::Failed(reason.clone())),
            None => Ok(()),
        }
    }
}

/// Passes durable frames to the driver, in order.
async fn watch_log(inner: Rc<Inner>) {
    let mut durable_at = inner.shard.now();
    loop {
        match inner.wal.next_durable().await {
            Ok(frame) => {
                let before = std::mem::replace(&mut durable_at, inner.shard.now());
                if durable_at >= before + checksums::VERIFY_AFTER {
                    inner.driver.borrow_mut().verify_waiting_frames();
                }
                inner.driver.borrow_mut().durable(frame.number, &frame.bytes);
                run(&inner);
            }
            Err(WalError::Stopped) => return,
            Err(error) => return inner.fail(&error.to_string()),
        }
    }
}

/// Runs an iteration whenever there are proposals, messages or new groups.
async fn run_iterations(groups: LetGo) {
    let LetGo(inner) = &groups;
    loop {
        inner.work.notified().await;
        // Other runnable tasks may add to the same iteration, and so to the same frame.
        inner.shard.yield_now().await;
        run(inner);
    }
}

/// Breaks the reference cycle between the groups and their machines. The loop that owns this value
/// lives as long as the shard, so the cycle is broken however the shard ends: by a stop, a crash or
/// a panic, even before the first iteration.
struct LetGo(Rc<Inner>);

impl Drop for LetGo {
    fn drop(&mut self) {
        self.0.closed.set(true);
        let nobody = Driver::new(DriverOptions::default(), Box::new(|| 0));
        // Dropped while nothing is borrowed, because machines may call the groups when they are
        // dropped.
        drop(self.0.driver.replace(nobody));
        drop(self.0.accepts_records.take());
    }
}

/// Runs iterations and carries out their effects until there is nothing left to do.
fn run(inner: &Rc<Inner>) {
    loop {
        inner.write();
        inner.feed_followers();
        let effects = inner.driver.borrow_mut().take_effects();
        if effects.is_empty() {
            overtaken::watch(inner);
            let machines = inner.driver.borrow_mut().take_receipts();
            return machines.iter().for_each(|machine| machine.borrow_mut().got_receipt());
        }
        inner.carry_out(effects);
    }
}

/// Lets followers have more when it is due.
async fn feed_later(inner: Rc<Inner>, due: Instant) {
    inner.shard.sleep_until(due).await;
    if inner.catch_up_at.get() == due {
        inner.catch_up_at.set(Instant::FAR);
        run(&inner);
    }
}

/// Waits until the archive has read entries for followers, and passes them to the driver.
async fn await_entries(inner: Rc<Inner>, fetch: Fetch) {
    let Fetch { owner, from, entries } = fetch;
    let response = entries.await;
    inner.driver.borrow_mut().fetched(owner, from, response);
    run(&inner);
}

/// Waits until the archive has read the terms of old entries, and passes them to the driver.
async fn await_terms(inner: Rc<Inner>, fetch: TermsFetch) {
    let TermsFetch { owner, terms } = fetch;
    let response = terms.await;
    inner.driver.borrow_mut().terms_read(owner, response);
    run(&inner);
}

/// Waits until the archive has prepared the data of another replica, and tells the driver.
async fn await_data(inner: Rc<Inner>, take_over: TakeOver) {
    let TakeOver { owner, index, prepared } = take_over;
    let response = prepared.await;
    inner.driver.borrow_mut().taken_over(owner, index, response);
    run(&inner);
}

/// Waits until a staged payload is written, and tells the driver, whose entries wait for it.
async fn await_payload(inner: Rc<Inner>, awaited: Awaited) {
    let Awaited { owner, index, payload, told } = awaited;
    if let Ok(response) = payload.await {
        // The receiver is gone if the replica was removed.
        let _ = told.send(response);
    }
    inner.driver.borrow_mut().payload_arrived(owner, index);
    run(&inner);
}

impl Inner {
    /// Runs one iteration: writes records to the log, and leaves the effects to the caller.
    fn write(&self) {
        if self.failed.borrow().is_some() {
            return;
        }
        self.proposed_bytes.set(0);
        let mut driver = self.driver.borrow_mut();
        if !driver.is_ready() {
            return;
        }
        driver.set_broken(Broken {
            empty_ready_reported_early: self.shard.is_mutated(Mutation::EmptyReadyReportedEarly),
            skip_vote_sync: self.shard.is_mutated(Mutation::SkipVoteSync),
            pointer_before_payload: self.shard.is_mutated(Mutation::PointerBeforePayload),
            acknowledge_early: self.shard.is_mutated(Mutation::FollowerAcknowledgesEarly),
            // Only the tests of the driver use this one.
            skip_commit_index: false,
            reuse_place_early: self.shard.is_mutated(Mutation::ReusePlaceEarly),
        });
        let iterated = driver.iterate(&mut WalJournal(&self.wal));
        let is_ticking = driver.is_ticking();
        drop(driver);
        match iterated {
            Ok(()) => {}
            // The length of entries and memberships is checked before they are accepted, and all
            // other records have a fixed length.
            Err(error @ JournalError::TooLong { .. }) => {
                panic!("a record that was accepted earlier is refused: {error}")
            }
            Err(error) => self.fail(&error.to_string()),
        }
        if is_ticking {
            self.clock.notify_one();
        }
    }

    /// Sends followers that were away more of what they lack, if clients leave space for it.
    fn feed_followers(self: &Rc<Self>) {
        let mut catch_up = self.catch_up.borrow_mut();
        let Some(backlog) = self.driver.borrow().backlog() else { return catch_up.is_over() };
        let now = self.shard.now();
        self.driver.borrow_mut().feed(catch_up.ration(now, backlog));
        if let Some(due) = catch_up.due().filter(|due| *due > now && *due < self.catch_up_at.get())
        {
            self.catch_up_at.set(due);
            self.shard.spawn(feed_later(Rc::clone(self), due)).detach();
        }
    }

    /// Checks that proposals are still accepted.
    fn check_open(&self) -> Result<(), ProposeError> {
        match self.failed.borrow().is_some() {
            true => Err(ProposeError::LogFailed),
            false if self.closed.get() => Err(ProposeError::Closed),
            false => Ok(()),
        }
    }

    fn would_stage(&self, group: GroupId, proposal: &Proposal<'_>, payload_bytes: usize) -> bool {
        let Ok(length) = u32::try_from(payload_bytes) else { return false };
        let descriptor = Descriptor { length, ..proposal.descriptor };
        self.driver.borrow().would_stage(group, proposal.kind, descriptor)
    }

    fn carry_out(self: &Rc<Self>, effects: Effects) {
        let Effects { calls, messages, payloads, fetches, terms, take_overs, responses } = effects;
        // First, because a machine may cause another iteration, whose messages must follow these.
        let outbound = self.driver.borrow().sending.outbound.clone();
        if let Some(outbound) = outbound.filter(|_| !messages.is_empty()) {
            outbound.send(messages);
        }
        for awaited in payloads {
            self.shard.spawn(await_payload(Rc::clone(self), awaited)).detach();
        }
        for fetch in fetches {
            self.shard.spawn(await_entries(Rc::clone(self), fetch)).detach();
        }
        for fetch in terms {
            self.shard.spawn(await_terms(Rc::clone(self), fetch)).detach();
        }
        for take_over in take_overs {
            self.shard.spawn(await_data(Rc::clone(self), take_over)).detach();
        }
        let committed = calls.iter().any(|(_, call)| matches!(call, Call::Committed(_)));
        let mut calls = calls.into_iter().peekable();
        while let Some((machine, call)) = calls.next() {
            if let Some((next, Call::Committed(_))) = calls.peek() {
                rt::prefetch(&**next);
            }
            call.make(&machine);
        }
        responses.into_iter().for_each(Response::give);
        if committed {
            self.catch_up.borrow().committed(self.shard.now());
            self.commits.notify_all();
        }
    }

    fn judge<T>(&self, result: Result<T, JournalError>) -> Result<T, JournalError> {
        if let Err(JournalError::Failed(reason)) = &result {
            self.fail(reason);
        }
        result
    }

    fn fail(&self, reason: &str) {
        let mut failed = self.failed.borrow_mut();
        if failed.is_none() {
            tracing::error!(shard = %self.shard.id(), reason, "the write-ahead log failed");
            *failed = Some(reason.to_owned());
            drop(failed);
            self.failure.notify_all();
        }
    }
}
