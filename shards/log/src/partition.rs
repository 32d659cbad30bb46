//! [`PartitionLog`]: the log of one partition.
//!
//! `commit` adds committed batches, which can be read at once. Flush rounds write them to segment
//! files in the background (`Flusher`). Belongs to one shard; cheap to clone. No borrow of the
//! state is held across an await.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::{Rc, Weak};

use bytes::Bytes;
use rt::Semaphore;
use thiserror::Error;
use wal::read_errors::retry_transient;
use wal::{Index, Term};

use super::checkpoint::LogCheckpoint;
use super::codec::FormatError;
use super::compaction::{self, READERS_MAX};
use super::context::LogContext;
use super::epochs::EpochStart;
use super::state::{ClosedSegment, LogState};
use super::state_file;
use super::syncs::Syncs;
use super::types::{LogEntry, Offset, PartitionIdentity, Payload, SegmentConfig};
use crate::flush::backpressure::UnflushedEntries;
use crate::flush::staged_batches::{StagedEntry, StagingFile};
use crate::read::record_times::RecordTimes;
use crate::read::segment_identity::check_active;
use crate::read::ReadError;
use crate::segment::map::SegmentMap;
use crate::store::files::{file_name, parse_name, parse_state_name, FileKind};

/// Why a partition's log cannot be opened.
#[derive(Debug, Error)]
pub enum OpenError {
    /// The checkpoint's bytes are corrupt or from a newer release.
    #[error("checkpoint of the log: {0}")]
    Checkpoint(#[from] FormatError),
    /// A file that the checkpoint names is missing or corrupt.
    #[error("segment {base_offset} of the log: {what}")]
    Segment {
        /// Which segment.
        base_offset: Offset,
        /// What is wrong with it.
        what: String,
    },
    /// The file with epochs and producers that the checkpoint names is missing or corrupt.
    #[error("file {name} of the log, with its epochs and producers: {what}")]
    StateFile {
        /// Which file.
        name: String,
        /// What is wrong with it.
        what: String,
    },
    /// The directory cannot be read.
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

/// A partition's log, and the caller's part of its checkpoint.
pub struct OpenedLog {
    /// The log. The caller must commit the entries from `flushed.next()` on again.
    pub log: PartitionLog,
    /// Raft index up to which nothing needs to be replayed.
    pub flushed: Index,
    /// Its term.
    pub flushed_term: Term,
    /// The chunks that `CheckpointSink::producers` gave, the oldest first.
    pub producers: Vec<Bytes>,
}

/// The log of one partition. Cheap to clone.
#[derive(Clone)]
pub struct PartitionLog {
    pub(super) inner: Rc<PartitionInner>,
}

pub(super) struct PartitionInner {
    pub identity: PartitionIdentity,
    pub context: Rc<LogContext>,
    pub state: RefCell<LogState>,
    pub config: RefCell<SegmentConfig>,
    pub removed: Cell<bool>,
    /// Its part of the shard's dirty bytes; `None` while it is not in the list.
    dirty: Cell<Option<u64>>,
    /// It stays out of that list while its disk hangs.
    pub is_deferred: Cell<bool>,
    /// It had no segment when it was opened, and has not been in that list since.
    is_new: Cell<bool>,
    pub is_mirror: Cell<bool>,
    /// See [`PartitionLog::set_unread`].
    pub is_unread: Cell<bool>,
    /// The number of its newest run in the shard's tail.
    pub tail_run: Cell<u64>,
    /// Its entries that a round would free.
    pub unflushed_entries: UnflushedEntries,
    /// Segment files that no checkpoint names. They are removed before anything is written.
    pub strays: RefCell<Strays>,
    /// Directories of earlier generations may exist. They are removed before anything is written.
    pub has_older: Cell<bool>,
    /// Directories of later generations may remain from a process that ended while it made them.
    pub has_leftovers: Cell<bool>,
    /// Of this log and of those that were to take its place.
    pub newest_generation: Cell<u32>,
    /// Held while a log is made that is to take its place.
    pub succession: Semaphore,
    /// The disk had no space for that log just now.
    pub lacks_space: Cell<bool>,
    /// Held while files of a segment are created, extended, truncated or removed.
    pub files_turn: Semaphore,
    /// Held by readers, so that compaction replaces no segment under them.
    pub readers: Semaphore,
    /// Held by compaction and the filling of holes, and by writes of staged batches. A move to another directory takes all permits.
    pub compacting: Semaphore,
    pub staging: Semaphore,
    /// An earlier process may have left the directories of such a move.
    pub may_have_moved: Cell<bool>,
    /// False if its directory cannot have hard links to the WAL's files.
    pub can_link: Cell<bool>,
    /// A durable checkpoint says that the segments below this offset are closed.
    pub settled: Cell<Offset>,
    /// The results of the syncs of its files.
    pub syncs: Syncs,
    /// The segment file that has the preallocation of the state.
    pub preallocated_file: RefCell<Option<Rc<StagingFile>>>,
    /// Space for staging is being allocated.
    pub preallocating: Cell<bool>,
    /// The entry of which it was last asked whether it would be staged, and the time in milliseconds.
    pub asked: Cell<Option<(Index, i64)>>,
    /// Segments whose index was rebuilt by this process. If a read still fails, the segment is
    /// corrupt.
    pub rebuilt: RefCell<BTreeSet<Offset>>,
    /// Held while an index file is read, and while a segment is scanned for its index, so that
    /// readers share that work. Rounds wait only for the first.
    pub index_load: Semaphore,
    pub index_scan: Semaphore,
    /// A task was started that fills the gap in the index of the active segment.
    pub fills_gap: Cell<bool>,
    pub record_times: RefCell<RecordTimes>,
    /// See [`PartitionLog::take_failed_read`].
    pub failed_read: RefCell<Option<ReadError>>,
}

/// Which files are not named by a checkpoint.
pub(super) enum Strays {
    /// All files of the directory, except for segments with staged batches: the partition has no
    /// checkpoint.
    All,
    /// These segments, except for those with staged batches.
    These(Vec<Offset>),
}

impl PartitionLog {
    /// Creates the log of a partition without a checkpoint, which has no records. `before` and
    /// `term` are the group's first index and term; its entries begin after them. `staged`: the
    /// entries with staged batches.
    pub fn create(
        context: &Rc<LogContext>,
        identity: PartitionIdentity,
        config: SegmentConfig,
        before: Index,
        term: Term,
        staged: &[StagedEntry],
    ) -> PartitionLog {
        let mut state = LogState::new(before, term, context.shard.wall_ms());
        state.restore_pins(staged);
        PartitionLog::with(context, identity, config, state, Strays::All)
    }

    /// Opens the log of a partition that has a checkpoint. Lists its directory, and reads its state
    /// file, if there is one, and the `.map` and one block of the active segment. All other files
    /// are read when they are needed. `staged`: the entries to be replayed whose batches are
    /// staged.
    pub async fn open(
        context: &Rc<LogContext>,
        identity: PartitionIdentity,
        config: SegmentConfig,
        checkpoint: &Bytes,
        staged: &[StagedEntry],
    ) -> Result<OpenedLog, OpenError> {
        // After an error the replica counts as corrupt.
        let attempt = || async {
            match PartitionLog::try_open(context, identity, config.clone(), checkpoint, staged)
                .await
            {
                Err(OpenError::Io(error)) => Err(error),
                opened => Ok(opened),
            }
        };
        retry_transient(&context.shard, attempt).await?
    }

    async fn try_open(
        context: &Rc<LogContext>,
        identity: PartitionIdentity,
        config: SegmentConfig,
        checkpoint: &Bytes,
        staged: &[StagedEntry],
    ) -> Result<OpenedLog, OpenError> {
        let checkpoint = LogCheckpoint::decode(checkpoint, Some(&identity))?;
        let identity = PartitionIdentity { generation: checkpoint.generation, ..identity };
        let (epochs, producers) = state_file::restore(context, &identity, &checkpoint).await?;
        let mut state = LogState::restore(&checkpoint, epochs, context.shard.wall_ms());
        state.restore_pins(staged);
        state.note_compacted(compaction::recover(context, &identity, &checkpoint).await?);
        let strays = find_segments(context, &identity, &mut state).await?;
        if state.active.is_some() {
            restore_map(context, &identity, &mut state).await?;
        }
        if let Some(active) = &state.active {
            check_active(context, &identity, active).await?;
        }
        let log = PartitionLog::with(context, identity, config, state, Strays::These(strays));
        Ok(OpenedLog {
            log,
            flushed: checkpoint.flushed_index,
            flushed_term: checkpoint.flushed_term,
            producers,
        })
    }

    pub(super) fn with(
        context: &Rc<LogContext>,
        identity: PartitionIdentity,
        config: SegmentConfig,
        state: LogState,
        strays: Strays,
    ) -> PartitionLog {
        let inner = PartitionInner {
            identity,
            context: Rc::clone(context),
            settled: Cell::new(state.closed_end()),
            is_new: Cell::new(state.active.is_none() && state.closed.is_empty()),
            readers: Semaphore::new(READERS_MAX),
            compacting: Semaphore::new(READERS_MAX),
            staging: Semaphore::new(READERS_MAX),
            may_have_moved: Cell::new(true),
            can_link: Cell::new(true),
            state: RefCell::new(state),
            config: RefCell::new(config),
            removed: Cell::new(false),
            dirty: Cell::new(None),
            is_deferred: Cell::new(false),
            is_mirror: Cell::new(false),
            is_unread: Cell::new(false),
            tail_run: Cell::new(0),
            unflushed_entries: UnflushedEntries::of(&context.flush_backpressure),
            strays: RefCell::new(strays),
            has_older: Cell::new(identity.generation > 0),
            has_leftovers: Cell::new(true),
            newest_generation: Cell::new(identity.generation),
            succession: Semaphore::new(1),
            lacks_space: Cell::new(false),
            files_turn: Semaphore::new(1),
            syncs: Syncs::default(),
            preallocated_file: RefCell::default(),
            preallocating: Cell::new(false),
            asked: Cell::new(None),
            rebuilt: RefCell::default(),
            index_load: Semaphore::new(1),
            index_scan: Semaphore::new(1),
            fills_gap: Cell::new(false),
            record_times: RefCell::default(),
            failed_read: RefCell::default(),
        };
        PartitionLog { inner: Rc::new(inner) }
    }

    /// The partition's group is running: from now on, rounds may write, and remove files that its
    /// checkpoint does not name. Before that, nothing on the disk may change, because the partition
    /// may still turn out to be corrupt, and its producers are not known yet and would be missing
    /// in a checkpoint.
    pub fn resume(&self) {
        self.inner.note_dirty();
    }

    /// Takes committed entries, in Raft order and without a gap; they can be read at once.
    ///
    /// # Panics
    /// On a gap or an overlap of indexes or offsets: that is a bug, and no state may be built on it.
    pub fn commit(&self, entries: impl IntoIterator<Item = LogEntry>) {
        let context = &self.inner.context;
        let now_ms = context.shard.wall_ms();
        for entry in entries {
            if let LogEntry::Batch(batch) = &entry {
                context.round_debt.arrived(batch.length, batch.staged.is_some());
            }
            let in_memory = match &entry {
                LogEntry::Batch(batch) => match &batch.payload {
                    Payload::Memory { .. } => Some((batch.base_offset, batch.length)),
                    Payload::Wal(_) => None,
                },
                LogEntry::Bare { .. } => None,
            };
            self.inner.state.borrow_mut().commit(entry, now_ms);
            if let Some((base_offset, length)) = in_memory {
                context.tail.borrow_mut().add(&self.inner, base_offset, length);
            }
        }
        self.inner.note_dirty();
        context.shrink();
    }

    /// The caller has replaced its producer state, so the next checkpoint stores all of it instead of
    /// its changes.
    pub fn replace_producers(&self) {
        let mut state = self.inner.state.borrow_mut();
        state.outdated_state = state.state_file.map(|file| file.number);
    }

    /// The settings of new segments, from now on.
    pub fn set_config(&self, config: SegmentConfig) {
        *self.inner.config.borrow_mut() = config;
    }

    /// A mirror does not roll small segments by the time of old batches, except for its last one.
    /// So its history does not stay in the active segment, which is never compacted.
    pub fn set_mirror(&self, is_mirror: bool) {
        self.inner.is_mirror.set(is_mirror);
    }

    /// While nobody is expected to read this log, rounds cache it only in memory that is to spare.
    pub fn set_unread(&self, is_unread: bool) {
        self.inner.is_unread.set(is_unread);
    }

    /// Loads its state into the CPU's caches.
    pub fn prefetch(&self) {
        rt::prefetch::<PartitionInner>(&self.inner);
    }

    /// Which partition it is.
    pub fn identity(&self) -> &PartitionIdentity {
        &self.inner.identity
    }

    /// The first offset that may be read from this log. See also [`PartitionLog::remote_start`].
    pub fn log_start(&self) -> Offset {
        self.inner.state.borrow().log_start
    }

    /// The offset of the next committed record: the high watermark.
    pub fn log_end(&self) -> Offset {
        self.inner.state.borrow().next_offset
    }

    /// Whether it begins with a recent batch that needs no read of the WAL either.
    pub fn is_in_memory(&self, offset: Offset) -> bool {
        let state = self.inner.state.borrow();
        state.batch_at(offset).is_some_and(|it| matches!(it.payload, Payload::Memory { .. }))
    }

    /// Raft index and term of the last committed entry.
    pub fn last_entry(&self) -> (Index, Term) {
        let state = self.inner.state.borrow();
        (state.last_index, state.last_term)
    }

    /// The Raft index of the last batch that is completely in segment files.
    pub fn flushed(&self) -> Index {
        self.inner.state.borrow().flushed.index
    }

    /// Bytes of batches between the oldest segment and the log end.
    pub fn size_bytes(&self) -> u64 {
        let state = self.inner.state.borrow();
        let closed: u64 = state.closed.iter().map(|segment| segment.length).sum();
        let active = state.active.as_ref().map_or(0, |active| active.sealed.0);
        let pending: u64 = state.pending().map(|batch| u64::from(batch.length)).sum();
        closed + active + pending
    }

    /// Number of segment files.
    #[cfg(test)]
    pub(crate) fn segments(&self) -> usize {
        let state = self.inner.state.borrow();
        state.closed.len() + usize::from(state.active.is_some())
    }

    /// The epoch history, oldest first.
    pub fn epochs(&self) -> Vec<EpochStart> {
        self.inner.state.borrow().epochs.entries().to_vec()
    }

    /// The epoch of the record at `offset`, if the history reaches that far back.
    pub fn epoch_at(&self, offset: Offset) -> Option<i32> {
        self.inner.state.borrow().epochs.epoch_at(offset)
    }

    /// The newest epoch that wrote a record.
    #[cfg(test)]
    pub(crate) fn last_epoch(&self) -> Option<i32> {
        self.inner.state.borrow().epochs.last_epoch()
    }

    /// OffsetForLeaderEpoch: see `EpochList::end_offset`. `current` is the leader's epoch and
    /// `log_end` the end that the caller shows.
    pub fn epoch_end(&self, asked: i32, current: i32, log_end: Offset) -> Option<(i32, Offset)> {
        let state = self.inner.state.borrow();
        state.epochs.end_offset(asked, current, state.log_start, log_end)
    }

    /// The partition goes offline: from now on, none of its files is written, truncated or removed.
    /// Current reads end with an error.
    pub fn abandon(&self) {
        self.inner.removed.set(true);
        self.inner.leave_dirty_list();
    }

    /// The replica is gone for good: removes its directories. Current reads end with an error. Waits
    /// for the current round, and for the end of a copy from another replica.
    pub async fn remove(&self) -> std::io::Result<()> {
        self.inner.removed.set(true);
        let context = &self.inner.context;
        let copy = self.inner.succession.acquire(1).await;
        // Later rounds leave it out, and must not wait for its disk.
        drop(context.between_rounds(self.identity()).await);
        // Freeing is slow, so release both locks first. Other tasks take them before they check `removed`.
        drop((copy, self.inner.files_turn.acquire(1).await));
        self.inner.leave_dirty_list();
        context.files.free_large_files(&self.inner.identity).await?;
        let _copy = self.inner.succession.acquire(1).await;
        let _turn = self.inner.files_turn.acquire(1).await;
        context.files.remove_replica(&self.inner.identity).await
    }
}

impl LogContext {
    /// Whether a replica that was never opened has segments, in any of its directories.
    pub async fn has_segments(&self, identity: &PartitionIdentity) -> std::io::Result<bool> {
        let listed = self.files.list_all(identity).await?;
        let is_ours = |name| parse_name(name).is_some() || parse_state_name(name).is_some();
        Ok(listed.iter().any(|entry| is_ours(&entry.name)))
    }

    /// Removes the directories of a replica that was never opened, and is gone for good.
    pub async fn remove_unopened(&self, identity: &PartitionIdentity) -> std::io::Result<()> {
        drop(self.between_rounds(identity).await);
        if self.files.dir(identity).await.is_ok() {
            self.files.free_large_files(identity).await?;
        }
        self.files.remove_replica(identity).await
    }
}

impl PartitionInner {
    /// Adds the partition to the next round, if it needs one.
    pub(crate) fn note_dirty(self: &Rc<Self>) {
        let (writable, retired) = {
            let state = self.state.borrow();
            (state.writable_bytes(), state.has_retired() || self.has_older.get())
        };
        self.count_unflushed_entries();
        if writable > 0 || retired {
            self.enter_dirty_list(writable, retired);
        }
    }

    pub(crate) fn count_unflushed_entries(&self) {
        let state = self.state.borrow();
        let is_writable = state.writable_bytes() > 0 && !self.removed.get();
        self.unflushed_entries.set(if is_writable {
            state.last_index.0 - state.flushed.index.0
        } else {
            0
        });
    }

    /// Adds the partition to the next round if a batch begins a new segment by its time. Otherwise a
    /// log that fills no block would never have a closed segment.
    pub(crate) fn request_roll(self: &Rc<Self>) {
        let state = self.state.borrow();
        let times = || state.pending().map(|batch| batch.max_timestamp);
        let first = state.active.as_ref().map(|active| active.first_timestamp).or(times().next());
        let age_ms = times().max().zip(first).map(|(last, first)| last.saturating_sub(first));
        if age_ms > Some(self.config.borrow().segment_ms) {
            self.enter_dirty_list(state.writable_bytes(), true);
        }
    }

    fn enter_dirty_list(self: &Rc<Self>, writable: u64, is_prompt: bool) {
        if self.removed.get() || self.is_deferred.get() {
            return;
        }
        let context = &self.context;
        let mut dirty = context.dirty.borrow_mut();
        match self.dirty.replace(Some(writable)) {
            Some(before) => dirty.bytes = dirty.bytes - before + writable,
            None => {
                dirty.bytes += writable;
                dirty.partitions.push_back(Rc::downgrade(self));
                if self.is_new.replace(false) && context.files.disks.count() > 1 {
                    let PartitionIdentity { topic, partition, .. } = self.identity;
                    context.files.disks.placement.expect((topic, partition));
                }
            }
        }
        if dirty.since.is_none() {
            dirty.since = Some(context.shard.now());
            context.wakeup.notify_one();
        }
        if context.has_enough_for_round(&dirty) || (is_prompt && !dirty.is_prompt) {
            dirty.is_prompt |= is_prompt;
            context.wakeup.notify_one();
        }
    }

    /// The partition was removed: its bytes do not count as dirty any more. The next round removes
    /// it from the list.
    fn leave_dirty_list(&self) {
        self.unflushed_entries.set(0);
        if let Some(bytes) = self.dirty.take() {
            self.context.dirty.borrow_mut().bytes -= bytes;
        }
    }

    /// Whether a round will soon copy the batch with this offset.
    pub(crate) fn will_write(&self, offset: Offset) -> bool {
        let state = self.state.borrow();
        offset >= state.flushed.next_offset && state.writable_bytes() > 0 && !self.removed.get()
    }
}

/// Removes partitions from the dirty list, and returns those that still exist.
pub(super) fn take_dirty(context: &LogContext) -> Vec<Rc<PartitionInner>> {
    let listed = context.dirty.take().partitions;
    let living: Vec<_> = listed.iter().filter_map(Weak::upgrade).collect();
    for partition in &living {
        partition.dirty.set(None);
    }
    living
}

/// Reads the list of segments into `state.closed`. Returns the segments that no checkpoint names.
/// State files that no checkpoint names are obsolete.
async fn find_segments(
    context: &LogContext,
    identity: &PartitionIdentity,
    state: &mut LogState,
) -> Result<Vec<Offset>, OpenError> {
    let end = state.active.as_ref().map_or(state.flushed.next_offset, |a| a.base_offset);
    let (mut strays, mut active_length) = (Vec::new(), None);
    let named = state.state_file.map(|file| file.number);
    for entry in context.files.list(identity).await? {
        if let Some(number) = parse_state_name(&entry.name).filter(|number| Some(*number) != named)
        {
            state.last_state_number = state.last_state_number.max(number);
            state.obsolete_state.push(number);
        }
        let Some((base_offset, FileKind::Segment)) = parse_name(&entry.name) else { continue };
        if base_offset < end {
            let (next_offset, length) = (end, entry.len);
            let (facts, known) = (None, false);
            state.closed.push(ClosedSegment { base_offset, next_offset, length, facts, known });
        } else if state.active.is_some() && base_offset == end {
            active_length = Some(entry.len);
        } else {
            strays.push(base_offset);
        }
    }
    // The listing is sorted by name, and names of one width sort as the offsets do.
    for at in 1..state.closed.len() {
        state.closed[at - 1].next_offset = state.closed[at].base_offset;
    }
    // Closed segments are known only by their files, which may be on a disk that is offline.
    let has_none = state.active.is_none() && state.closed.is_empty() && state.log_start < end;
    if has_none && context.may_be_on_offline_disk(identity.owner) {
        let what = "the file is missing".to_owned();
        return Err(OpenError::Segment { base_offset: state.log_start, what });
    }
    if let Some(active) = &state.active {
        let what = match active_length {
            None => "the file is missing".to_owned(),
            Some(length) if length < active.written.0 => {
                format!("it has {length} bytes, but {} were sealed", active.written)
            }
            Some(_) => return Ok(strays),
        };
        return Err(OpenError::Segment { base_offset: active.base_offset, what });
    }
    Ok(strays)
}

/// Reads the `.map` of the active segment, and ignores entries that the checkpoint does not
/// include.
async fn restore_map(
    context: &LogContext,
    identity: &PartitionIdentity,
    state: &mut LogState,
) -> Result<(), OpenError> {
    let flushed = state.flushed.index;
    let Some(active) = &mut state.active else { return Ok(()) };
    let base_offset = active.base_offset;
    let corrupt = |what: String| OpenError::Segment { base_offset, what: format!("map: {what}") };
    let dir = context.files.dir(identity).await?;
    let bytes = dir.read(&file_name(base_offset, FileKind::Map)).await?;
    let map = SegmentMap::decode(&bytes, Some(identity)).map_err(|e| corrupt(e.to_string()))?;
    if map.base_offset != base_offset || map.first_index != active.first_index {
        return Err(corrupt("is another segment's".to_owned()));
    }
    let known = map.bare.len();
    active.first_crc = map.first_crc;
    active.bare = map.bare;
    active.bare.retain(|entry| entry.index < flushed);
    active.map_stale = map.closed.is_some() || active.bare.len() != known;
    Ok(())
}
