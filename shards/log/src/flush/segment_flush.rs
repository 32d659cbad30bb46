//! Flush rounds write the committed batches of all partitions of a shard to their segments.
//!
//! A round takes the partitions in groups, so that it needs few open files. For each group it
//! writes the segments (several partitions concurrently, with few writes in flight), syncs
//! every file that it has written, replaces the changed `.map`s, writes state that is too long for
//! a checkpoint to a file (`state_file`), then writes the checkpoints, and when those are durable
//! removes obsolete files. Nothing is removed before its replacement is durable, so after a crash
//! at any point the last checkpoint is valid. There is one flusher per shard.
//!
//! If the disk is full or no more files can be opened, the affected part of the round ends; the data is safe in the WAL, and the
//! next round tries again. Files below the log start are removed all the same. After any other error of
//! a write or a sync, the caller stops the process.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use rt::{Either, Shard};
use thiserror::Error;
use wal::{Index, Owner, Term};

use super::lanes::Lane;
use super::segment_writes::{apply, sync_partition, write_partition};
use crate::checkpoint::CHECKPOINT_MAX_BYTES;
use crate::context::LogContext;
use crate::partition::{take_dirty, PartitionInner};
use crate::state_file::Kept;
use crate::syncs::is_full;
use crate::types::{Local, PartitionIdentity};

/// The number of partitions that a round processes concurrently. More of them would not make a
/// round faster, but delay the writes of the log: their p99 is 1 to 6 ms beside 4 files, and 8 to
/// 73 ms beside 32. One `syncfs` for all files would also wait for the writes of other programs.
const WIDTH: usize = 4;
/// A round of more partitions than this writes little to each and mostly waits for syncs, so it uses the second width.
const MANY_PARTITIONS: usize = 4096;
const WIDTH_FOR_MANY: usize = 16;
/// The most partitions in a group. Their files are open at once, and their state is updated before
/// other tasks run, which takes some microseconds for each.
const GROUP_MAX: usize = 64;
/// The errors of a process and of a host that have too many open files.
const TOO_MANY_FILES: [i32; 2] = [24, 23];
/// The pause after a round that found the disk full.
pub(super) const FULL_DISK_PAUSE: Duration = Duration::from_secs(1);

/// The part of a group's next checkpoint that describes its log.
#[derive(Debug, Clone)]
pub struct FlushedCheckpoint {
    /// The partition.
    pub identity: PartitionIdentity,
    /// Raft index up to which everything is in sealed segment bytes or below the log start.
    pub index: Index,
    /// Its term.
    pub term: Term,
    /// For `PartitionLog::open`, opaque to the caller.
    pub bytes: Bytes,
}

/// Changes of a partition's producer state.
#[derive(Debug, Clone)]
pub struct ProducerChanges {
    /// Opaque here. `PartitionLog::open` returns all chunks in order.
    pub bytes: Bytes,
    /// Changes by entries up to this one are in this chunk or an earlier one.
    pub up_to: Index,
    /// There was no later change at the time of the request.
    pub complete: bool,
    /// The size of the whole state in one chunk.
    pub state_bytes: usize,
}

/// Stores checkpoints; implemented by the broker with the Raft driver.
pub trait CheckpointSink {
    /// A committed batch of this partition cannot be read, so the partition must be taken offline.
    fn give_up(&self, owner: Owner, reason: String);

    /// The changes of the current producer state by entries after `after`: the oldest changes
    /// first, in at most `bytes_max` bytes. Entries after the checkpoint will be replayed on top of
    /// it, so the state must know which entries it includes.
    fn producers(&self, owner: Owner, after: Index, bytes_max: usize) -> ProducerChanges;

    /// Writes the checkpoints together; resolves when they are durable. Returns those that the WAL
    /// has refused: their previous checkpoints remain valid.
    fn checkpoint(
        &self,
        checkpoints: Vec<FlushedCheckpoint>,
    ) -> Local<'static, Result<Vec<Owner>, String>>;
}

/// Why flushing failed. The process must stop, except after [`FlushError::Lost`].
#[derive(Debug, Error)]
pub enum FlushError {
    /// A write or a sync failed, and not because the disk is full. Earlier writes may be lost and
    /// must never be reported as durable.
    #[error("flushing segments: {0}")]
    Poisoned(#[from] io::Error),
    /// The checkpoint could not be made durable.
    #[error("writing checkpoints: {0}")]
    Checkpoint(String),
    /// A committed batch can no longer be read back from the WAL.
    #[error("partition {partition} of topic {topic}: {what}")]
    Lost {
        /// Directory name of the topic.
        topic: String,
        /// Number of the partition.
        partition: i32,
        /// What was missing.
        what: String,
    },
}

/// What a round did.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RoundReport {
    /// Checkpoints handed out.
    pub checkpoints: usize,
    /// Segment bytes written.
    pub bytes: u64,
    /// Partitions that met a full disk, or could not open a file.
    pub full: usize,
}

/// Runs the rounds of one shard. Cheap to clone.
#[derive(Clone)]
pub struct Flusher {
    context: Rc<LogContext>,
    sink: Rc<dyn CheckpointSink>,
    control: Rc<Control>,
}

#[derive(Default)]
struct Control {
    pressed: Cell<bool>,
    stopping: Cell<bool>,
    /// What the current round has lacked, and what the one before has.
    lacks: Cell<Lacks>,
    lacked: Cell<Lacks>,
    /// The results of the lanes that have ended since the last round.
    report: RefCell<RoundReport>,
    error: Cell<Option<FlushError>>,
}

#[derive(Clone, Copy, Default)]
struct Lacks {
    space: bool,
    files: bool,
}

impl Flusher {
    /// For the partitions of `context`.
    pub fn new(context: &Rc<LogContext>, sink: Rc<dyn CheckpointSink>) -> Self {
        Flusher { context: Rc::clone(context), sink, control: Rc::default() }
    }

    /// Runs rounds as they fall due, until `stop`; the last one is done before it returns.
    pub async fn run(&self) -> Result<(), FlushError> {
        loop {
            if let Some(fault) = self.context.take_fault() {
                return Err(FlushError::Poisoned(fault));
            }
            self.check_lanes()?;
            let stopping = self.control.stopping.get();
            if stopping || self.due() {
                let urgent = self.control.pressed.replace(false) || stopping;
                if !urgent {
                    self.context.plan_round();
                }
                let report = self.round_with(stopping).await?;
                self.context.round_debt.hurry();
                if stopping {
                    return Ok(());
                }
                if report.full > 0 {
                    self.context.shard.sleep(FULL_DISK_PAUSE).await;
                }
                continue;
            }
            let due = self.context.due_at(&self.context.dirty.borrow());
            let notified = self.context.wakeup.notified();
            match due {
                None => notified.await,
                Some(due) => {
                    match rt::either(notified, self.context.shard.sleep_until(due)).await {
                        Either::Left(()) | Either::Right(()) => {}
                    }
                }
            }
        }
    }

    /// The WAL is short of space, so a round must run now.
    pub fn wal_pressure(&self) {
        self.control.pressed.set(true);
        self.context.round_debt.hurry();
        self.context.wakeup.notify_one();
    }

    /// Whether there is nothing to write: the remaining data in the WAL does not fill a block, and
    /// stays there until its partitions get more data. The data for a slow or hanging disk may stay too.
    pub fn is_idle(&self) -> bool {
        self.context.dirty.borrow().since.is_none()
            && self.context.round.available() > 0
            && !self.context.needs_lanes()
    }

    /// One more round, then `run` returns.
    #[cfg(test)]
    pub(crate) fn stop(&self) {
        self.control.stopping.set(true);
        self.context.round_debt.hurry();
        self.context.wakeup.notify_one();
    }

    fn due(&self) -> bool {
        if self.context.has_disk_for_round() {
            return true;
        }
        let dirty = self.context.dirty.borrow();
        let Some(due) = self.context.due_at(&dirty) else {
            // Nothing can be written, so another round would change nothing.
            self.control.pressed.set(false);
            return false;
        };
        self.control.pressed.get()
            || self.context.has_enough_for_round(&dirty)
            || self.context.shard.now() >= due
    }

    /// One round over everything that is dirty now.
    pub async fn round(&self) -> Result<RoundReport, FlushError> {
        self.round_with(true).await
    }

    /// Only a complete round waits for hanging disks.
    async fn round_with(&self, is_complete: bool) -> Result<RoundReport, FlushError> {
        let context = &self.context;
        let _alone = context.round.acquire(1).await;
        if is_complete {
            context.await_all_lanes().await;
        }
        self.check_lanes()?;
        let partitions: Vec<_> =
            take_dirty(context).into_iter().filter(|partition| !partition.removed.get()).collect();
        if context.files.disks.count() == 1 {
            self.flush(&partitions).await?;
        } else {
            let lanes = self.spawn_lanes(partitions);
            match is_complete {
                true => context.await_all_lanes().await,
                false => context.await_lanes(&lanes).await,
            }
            self.check_lanes()?;
        }
        let report = self.control.report.take();
        let lacks = self.tell_lacks();
        context.count(|stats| {
            stats.rounds += 1;
            stats.flushed_bytes += report.bytes;
            stats.full_disk_rounds += u64::from(lacks.space);
            stats.disk_full = lacks.space;
        });
        Ok(report)
    }

    fn spawn_lanes(&self, partitions: Vec<Rc<PartitionInner>>) -> Vec<Lane> {
        let spawn = |(lane, partitions): (Lane, Vec<_>)| {
            let flusher = self.clone();
            let work = async move {
                let Flusher { context, control, .. } = &flusher;
                if let Err(error) = flusher.flush(&partitions).await {
                    control.error.set(control.error.take().or(Some(error)));
                    context.round_debt.hurry();
                    context.wakeup.notify_one();
                }
                context.end_lane(lane);
            };
            self.context.shard.spawn(work).detach();
            lane
        };
        self.context.begin_lanes(partitions).into_iter().map(spawn).collect()
    }

    fn check_lanes(&self) -> Result<(), FlushError> {
        self.control.error.take().map_or(Ok(()), Err)
    }

    async fn flush(&self, partitions: &[Rc<PartitionInner>]) -> Result<(), FlushError> {
        let (context, count, mut full) = (&self.context, partitions.len(), Vec::new());
        // The index files of a group are open beside the segments that the shard keeps open.
        let files = context.options.open_files_max / 8 / context.files.disks.count();
        // A round that keeps WAL files writes little to any partition.
        let many = if context.keeping.get().is_some() { GROUP_MAX } else { MANY_PARTITIONS };
        let width = if count > many { WIDTH_FOR_MANY } else { WIDTH };
        for group in partitions.chunks(files.clamp(WIDTH, GROUP_MAX)) {
            self.flush_group(group, width, &mut full).await?;
        }
        self.control.report.borrow_mut().full += full.len();
        self.make_space(full).await
    }

    /// Writes, syncs and closes the files of these partitions, and writes their checkpoints. Those
    /// that must wait for the next round are added to `full`.
    async fn flush_group(
        &self,
        partitions: &[Rc<PartitionInner>],
        width: usize,
        full: &mut Vec<Rc<PartitionInner>>,
    ) -> Result<(), FlushError> {
        let shard = &self.context.shard;
        let partitions: Vec<_> =
            partitions.iter().filter(|it| !it.removed.get()).cloned().collect();
        self.make_directories(&partitions).await?;
        let written = side_by_side(shard, width, partitions, |partition| async move {
            let outcome = write_partition(&partition).await;
            (partition, outcome)
        });
        let mut done = Vec::new();
        for (partition, outcome) in written.await {
            if let Err(lost @ FlushError::Lost { .. }) = &outcome {
                // The other partitions are not affected.
                self.give_up(&partition, lost);
                continue;
            }
            match self.unless_lacking(outcome)? {
                Some(written) => done.push((partition, written)),
                None => full.push(partition),
            }
        }
        let sink = Rc::clone(&self.sink);
        let synced = side_by_side(shard, width, done, move |(partition, written)| {
            let sink = Rc::clone(&sink);
            async move {
                let outcome = sync_partition(&partition, written.as_ref(), &*sink).await;
                partition.context.note_progress(&partition.identity, 0);
                (partition, written, outcome)
            }
        });
        let mut changed = Vec::new();
        for (partition, written, outcome) in synced.await {
            match self.unless_lacking(outcome)? {
                Some(kept) => {
                    self.control.report.borrow_mut().bytes += apply(&partition, written);
                    changed.push((partition, kept));
                }
                None => full.push(partition),
            }
        }
        self.checkpoint(changed).await
    }

    /// `None` if the disk is full or no file can be opened, so that the caller tries again.
    fn unless_lacking<T>(&self, outcome: Result<T, FlushError>) -> Result<Option<T>, FlushError> {
        let mut lacks = self.control.lacks.get();
        match outcome {
            Ok(value) => return Ok(Some(value)),
            Err(FlushError::Poisoned(error)) if is_full(&error) => lacks.space = true,
            Err(FlushError::Poisoned(error)) if lacks_files(&error) => {
                lacks.files = true;
                // The write-ahead log cannot wait for its files.
                self.context.files.close_segments();
            }
            Err(error) => return Err(error),
        }
        self.control.lacks.set(lacks);
        Ok(None)
    }

    /// Ends a round, and logs what it has lacked unless the round before has lacked the same.
    fn tell_lacks(&self) -> Lacks {
        let lacks = self.control.lacks.take();
        let lacked = self.control.lacked.replace(lacks);
        match (lacked.space, lacks.space) {
            (false, true) => tracing::warn!(
                "the disk has no space for segments; the data stays in the write-ahead log, which accepts \
                 records as long as it has room and cache_memory_bytes allows"
            ),
            (true, false) => tracing::info!("the disk has space for segments again"),
            _ => {}
        }
        if lacks.files && !lacked.files {
            tracing::warn!(
                "too many files are open, so records stay in the write-ahead log for now; raise the limit \
                 of open files (ulimit -n, LimitNOFILE)"
            );
        }
        lacks
    }

    /// The disk had no space for these partitions. Their next round writes everything again; what
    /// retention has given up is removed now, because nothing else may ever make space.
    async fn make_space(&self, full: Vec<Rc<PartitionInner>>) -> Result<(), FlushError> {
        for partitions in full.chunks(GROUP_MAX) {
            let mut changed = Vec::new();
            for partition in partitions {
                partition.note_dirty();
                if partition.state.borrow().has_given_up() {
                    let kept = sync_partition(partition, None, &*self.sink).await;
                    changed.extend(self.unless_lacking(kept)?.map(|it| (Rc::clone(partition), it)));
                }
            }
            self.checkpoint(changed).await?;
        }
        Ok(())
    }

    /// The partition waits for a repair, unless another log has taken the place of this one.
    fn give_up(&self, partition: &PartitionInner, lost: &FlushError) {
        partition.unflushed_entries.set(0);
        if !partition.removed.get() {
            self.sink.give_up(partition.identity.owner, lost.to_string());
        }
    }

    /// The directories of replicas that write for the first time, all at once.
    async fn make_directories(&self, partitions: &[Rc<PartitionInner>]) -> Result<(), FlushError> {
        let writing = partitions.iter().filter(|p| p.state.borrow().writable_bytes() > 0);
        let identities: Vec<_> = writing.map(|partition| partition.identity).collect();
        match self.context.files.make_dirs(&identities).await {
            // Each partition without a directory tries again and reports the error.
            Err(error) if is_full(&error) || lacks_files(&error) => Ok(()),
            made => Ok(made?),
        }
    }

    /// Writes the checkpoints, waits until they are durable, and removes obsolete files.
    async fn checkpoint(
        &self,
        partitions: Vec<(Rc<PartitionInner>, Kept)>,
    ) -> Result<(), FlushError> {
        if partitions.is_empty() {
            return Ok(());
        }
        self.control.report.borrow_mut().checkpoints += partitions.len();
        let mut checkpoints = Vec::with_capacity(partitions.len());
        let mut changed = Vec::with_capacity(partitions.len());
        for (partition, kept) in partitions {
            let identity = partition.identity;
            let mut state = partition.state.borrow_mut();
            let (index, term) = (state.flushed.index, state.flushed.term);
            let checkpoint = state.checkpoint(identity.generation, kept);
            let bytes = Bytes::from(checkpoint.encode(&identity));
            assert!(bytes.len() <= CHECKPOINT_MAX_BYTES, "a checkpoint fits into every log");
            checkpoints.push(FlushedCheckpoint { identity, index, term, bytes });
            drop(state);
            changed.push(partition);
        }
        let refused = self.sink.checkpoint(checkpoints).await.map_err(FlushError::Checkpoint)?;
        for partition in changed {
            // If the partition went offline in the meantime, its checkpoint may not have been
            // written.
            if refused.contains(&partition.identity.owner) || partition.removed.get() {
                continue;
            }
            partition.settled.set(partition.state.borrow().closed_end());
            self.remove_obsolete(&partition).await?;
            partition.note_dirty();
        }
        Ok(())
    }

    /// Removes the files that the checkpoint, which is durable, names no more.
    async fn remove_obsolete(&self, partition: &PartitionInner) -> Result<(), FlushError> {
        let (segments, states) = {
            let mut state = partition.state.borrow_mut();
            (std::mem::take(&mut state.obsolete), std::mem::take(&mut state.obsolete_state))
        };
        if segments.is_empty() && states.is_empty() {
            return Ok(());
        }
        let (files, identity) = (&self.context.files, &partition.identity);
        let _turn = partition.files_turn.acquire(1).await;
        for (at, base) in segments.iter().enumerate() {
            let removed = files.remove_segment(identity, *base).await;
            if self.unless_lacking(removed.map_err(FlushError::from))?.is_none() {
                partition.state.borrow_mut().obsolete.extend(&segments[at..]);
                break;
            }
        }
        for number in states {
            files.remove_state(identity, number).await?;
        }
        Ok(())
    }
}

/// Runs `work` for all `items` in at most `width` concurrent tasks. The results are in any order.
async fn side_by_side<T, R, F>(
    shard: &Shard,
    width: usize,
    items: Vec<T>,
    work: impl Fn(T) -> F + Clone + 'static,
) -> Vec<R>
where
    T: 'static,
    R: 'static,
    F: Future<Output = R> + 'static,
{
    let width = items.len().min(width);
    let queue = Rc::new(RefCell::new(VecDeque::from(items)));
    let lane = |_| {
        let (queue, work) = (Rc::clone(&queue), work.clone());
        shard.spawn(async move {
            let mut results = Vec::new();
            loop {
                let next = queue.borrow_mut().pop_front();
                let Some(item) = next else { break results };
                results.push(work(item).await);
            }
        })
    };
    let lanes: Vec<_> = (0..width).map(lane).collect();
    let mut results = Vec::new();
    for lane in lanes {
        results.extend(lane.await);
    }
    results
}

fn lacks_files(error: &io::Error) -> bool {
    rt::os_code(error).is_some_and(|code| TOO_MANY_FILES.contains(&code))
}
