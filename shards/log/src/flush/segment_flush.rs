//! Flush rounds write the committed batches of all partitions of a shard to their segments.
//!
//! A round writes the segments (several partitions concurrently, with few writes in flight), syncs
//! every file that it has written, replaces the changed `.map`s, writes state that is too long for
//! a checkpoint to a file (`state_file`), then writes the checkpoints, and when those are durable
//! removes obsolete files. Nothing is removed before its replacement is durable, so after a crash
//! at any point the last checkpoint is valid. There is one flusher per shard.
//!
//! If the disk is full, the affected part of the round ends; the data is safe in the WAL, and the
//! next round tries again. Files below the log start are removed all the same. After any other error of
//! a write or a sync, the caller stops the process.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::io;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use rt::{Either, File, Mutation, Shard};
use thiserror::Error;
use wal::{Index, Owner, Term};

use super::flush_plan::{Progress, Run, SegmentWrite};
use super::staged_batches::Layout;
use crate::checkpoint::{BLOCK, CHECKPOINT_MAX_BYTES};
use crate::context::LogContext;
use crate::files::{file_name, parse_name, FileKind};
use crate::partition::{take_dirty, PartitionInner, Strays};
use crate::read::ReadError;
use crate::segment::index::INDEX_BLOCK_BYTES;
use crate::segment::map::SegmentMap;
use crate::state::Applied;
use crate::state_file::{self, parse_state_name, Kept};
use crate::syncs::{is_full, Since};
use crate::types::{CommittedBatch, Local, Offset, PartitionIdentity, Payload, PlanInput};

/// The number of partitions that a round processes concurrently. More of them would not make a
/// round faster, but delay the writes of the log: their p99 is 1 to 6 ms beside 4 files, and 8 to
/// 73 ms beside 32. One `syncfs` for all files would also wait for the writes of other programs.
const WIDTH: usize = 4;
/// The number of partitions whose state is updated before other tasks run. Each takes some
/// microseconds, because its memory is not in the processor's caches; thousands at once would delay
/// other requests.
const CHECKPOINTS_AT_ONCE: usize = 64;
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
    /// Opaque here. `PartitionLog::open` returns all pieces in order.
    pub bytes: Bytes,
    /// Changes by entries up to this one are in this piece or an earlier one.
    pub up_to: Index,
    /// There was no later change at the time of the request.
    pub complete: bool,
    /// The size of the whole state in one piece.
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
        /// Folder name of the topic.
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
    /// Partitions that met a full disk.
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
            let stopping = self.control.stopping.get();
            if stopping || self.due() {
                let urgent = self.control.pressed.replace(false) || stopping;
                if !urgent {
                    self.spread();
                }
                let report = self.round().await?;
                self.context.round_pace.hurry();
                if stopping {
                    return Ok(());
                }
                if report.full > 0 {
                    self.context.shard.sleep(FULL_DISK_PAUSE).await;
                }
                continue;
            }
            let since = self.context.dirty.borrow().since;
            let bell = self.context.bell.notified();
            match since {
                None => {
                    self.context.free_round_buffers();
                    bell.await;
                }
                Some(since) => {
                    let due = since + self.context.options.dirty_age;
                    match rt::either(bell, self.context.shard.sleep_until(due)).await {
                        Either::Left(()) | Either::Right(()) => {}
                    }
                }
            }
        }
    }

    /// Lets the next round take its time.
    fn spread(&self) {
        let dirty = self.context.dirty.borrow();
        let now = self.context.shard.now();
        let gathered = dirty.since.map_or(Duration::ZERO, |since| now.saturating_since(since));
        self.context.round_pace.spread(dirty.bytes, gathered);
    }

    /// The WAL is short of space, so a round must run now.
    pub fn wal_pressure(&self) {
        self.control.pressed.set(true);
        self.context.round_pace.hurry();
        self.context.bell.notify_one();
    }

    /// Whether there is nothing to write: the remaining data in the WAL does not fill a block, and
    /// stays there until its partitions get more data.
    pub fn is_idle(&self) -> bool {
        self.context.dirty.borrow().since.is_none() && self.context.round.available() > 0
    }

    /// One more round, then `run` returns.
    pub fn stop(&self) {
        self.control.stopping.set(true);
        self.context.round_pace.hurry();
        self.context.bell.notify_one();
    }

    fn due(&self) -> bool {
        let dirty = self.context.dirty.borrow();
        let Some(since) = dirty.since else {
            // Nothing can be written, so another round would change nothing.
            self.control.pressed.set(false);
            return false;
        };
        self.control.pressed.get()
            || dirty.bytes >= self.context.options.dirty_bytes
            || self.context.shard.now() >= since + self.context.options.dirty_age
    }

    /// One round over everything that is dirty now.
    pub async fn round(&self) -> Result<RoundReport, FlushError> {
        let context = &self.context;
        let _alone = context.round.acquire(1).await;
        let partitions: Vec<_> =
            take_dirty(context).into_iter().filter(|partition| !partition.removed.get()).collect();
        self.make_folders(&partitions).await?;
        let mut report = RoundReport::default();
        let written = side_by_side(&context.shard, partitions, |partition| async move {
            let outcome = write_partition(&partition).await;
            (partition, outcome)
        });
        let (mut done, mut full) = (Vec::new(), Vec::new());
        for (partition, outcome) in written.await {
            if let Err(lost @ FlushError::Lost { .. }) = &outcome {
                // The other partitions are not affected.
                self.give_up(&partition, lost);
                continue;
            }
            match full_disk(outcome)? {
                Some(written) => done.push((partition, written)),
                None => full.push(partition),
            }
        }
        let sink = Rc::clone(&self.sink);
        let synced = side_by_side(&context.shard, done, move |(partition, written)| {
            let sink = Rc::clone(&sink);
            async move {
                let outcome = sync_partition(&partition, written.as_ref(), &*sink).await;
                (partition, written, outcome)
            }
        });
        let mut synced = synced.await.into_iter();
        while synced.len() > 0 {
            let mut changed = Vec::new();
            for (partition, written, outcome) in synced.by_ref().take(CHECKPOINTS_AT_ONCE) {
                match full_disk(outcome)? {
                    Some(kept) => {
                        report.bytes += apply(&partition, written);
                        changed.push((partition, kept));
                    }
                    None => full.push(partition),
                }
            }
            report.checkpoints += changed.len();
            self.checkpoint(changed).await?;
        }
        report.full = full.len();
        report.checkpoints += self.make_space(full).await?;
        match (context.stats().disk_full, report.full > 0) {
            (false, true) => tracing::warn!(
                "the disk has no space for segments; the data stays in the write-ahead log, which accepts \
                 records as long as it has room"
            ),
            (true, false) => tracing::info!("the disk has space for segments again"),
            // Every further round finds the same.
            _ => {}
        }
        context.count(|stats| {
            stats.rounds += 1;
            stats.flushed_bytes += report.bytes;
            stats.full_disk_rounds += u64::from(report.full > 0);
            stats.disk_full = report.full > 0;
        });
        Ok(report)
    }

    /// The disk had no space for these partitions. Their next round writes everything again; what
    /// retention has given up is removed now, because nothing else may ever make space. Returns the
    /// number of checkpoints.
    async fn make_space(&self, full: Vec<Rc<PartitionInner>>) -> Result<usize, FlushError> {
        let mut count = 0;
        for partitions in full.chunks(CHECKPOINTS_AT_ONCE) {
            let mut changed = Vec::new();
            for partition in partitions {
                partition.note_dirty();
                if partition.state.borrow().has_given_up() {
                    let kept = sync_partition(partition, None, &*self.sink).await;
                    changed.extend(full_disk(kept)?.map(|kept| (Rc::clone(partition), kept)));
                }
            }
            count += changed.len();
            self.checkpoint(changed).await?;
        }
        Ok(count)
    }

    /// The partition waits for a repair, unless another log has taken the place of this one.
    fn give_up(&self, partition: &PartitionInner, lost: &FlushError) {
        if !partition.removed.get() {
            self.sink.give_up(partition.identity.owner, lost.to_string());
        }
    }

    /// The folders of replicas that write for the first time, all at once.
    async fn make_folders(&self, partitions: &[Rc<PartitionInner>]) -> Result<(), FlushError> {
        let writing = partitions.iter().filter(|p| p.state.borrow().writable_bytes() > 0);
        let identities: Vec<_> = writing.map(|partition| partition.identity).collect();
        match self.context.files.make_dirs(&identities).await {
            // Each partition without a folder tries again and reports the error.
            Err(error) if is_full(&error) => Ok(()),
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
    async fn remove_obsolete(&self, partition: &PartitionInner) -> io::Result<()> {
        let (segments, states) = {
            let mut state = partition.state.borrow_mut();
            (std::mem::take(&mut state.obsolete), std::mem::take(&mut state.obsolete_state))
        };
        if segments.is_empty() && states.is_empty() {
            return Ok(());
        }
        let (files, identity) = (&self.context.files, &partition.identity);
        let _turn = partition.files_turn.acquire(1).await;
        for base in segments {
            files.remove_segment(identity, base).await?;
        }
        for number in states {
            files.remove_state(identity, number).await?;
        }
        Ok(())
    }
}

/// Runs `work` for all `items` in at most `WIDTH` concurrent tasks. The results are in any order.
async fn side_by_side<T, R, F>(
    shard: &Shard,
    items: Vec<T>,
    work: impl Fn(T) -> F + Clone + 'static,
) -> Vec<R>
where
    T: 'static,
    R: 'static,
    F: Future<Output = R> + 'static,
{
    let width = items.len().min(WIDTH);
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

/// `None` if the disk is full, so that the caller tries again.
fn full_disk<T>(outcome: Result<T, FlushError>) -> Result<Option<T>, FlushError> {
    match outcome {
        Ok(value) => Ok(Some(value)),
        Err(FlushError::Poisoned(error)) if is_full(&error) => {
            tracing::debug!(%error, "no space for a segment");
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// The writes for a partition, which must be synced and then applied to its state.
struct Written {
    bytes: u64,
    /// By segment and kind; one handle of each.
    files: BTreeMap<(Offset, FileKind), File>,
    maps: BTreeMap<Offset, SegmentMap>,
    applied: Applied,
    since: Since,
}

/// `None`: there was no whole block to write.
type WrittenBlocks = Option<Written>;

async fn write_partition(partition: &Rc<PartitionInner>) -> Result<WrittenBlocks, FlushError> {
    {
        let _turn = partition.files_turn.acquire(1).await;
        remove_strays(partition).await?;
        if partition.has_older.replace(false) {
            partition.context.files.remove_older(&partition.identity).await?;
        }
        let first_left = partition.first_left().await;
        partition.state.borrow_mut().retire(first_left);
    }
    match partition.load_active_index().await {
        Err(ReadError::Io(error)) => return Err(FlushError::Poisoned(error)),
        // Readers report damaged segments; the round continues without an index.
        Err(_) => partition.state.borrow_mut().active_index = Some(Vec::new()),
        Ok(()) => {}
    }
    let since = partition.syncs.now();
    let mut progress = Progress::new(&partition.state.borrow());
    let (mut bytes, mut files) = (0, BTreeMap::new());
    loop {
        let writes = plan_step(partition, &mut progress);
        if writes.is_empty() {
            break;
        }
        for write in writes {
            bytes += write_segment(partition, &write, &mut files).await?;
        }
    }
    if files.is_empty() {
        return Ok(None);
    }
    let (maps, applied) = progress.end();
    Ok(Some(Written { bytes, files, maps, applied, since }))
}

/// The next writes of a round; none at its end.
fn plan_step(partition: &PartitionInner, progress: &mut Progress) -> Vec<SegmentWrite> {
    let (context, config) = (&partition.context, partition.config.borrow());
    let shard = &context.shard;
    let input = PlanInput { config: &config, now_ms: shard.wall_ms(), random: shard.random() };
    let mut state = partition.state.borrow_mut();
    let Some(to) = progress.next_step(&state, context.options.step_batches) else {
        return Vec::new();
    };
    state.place_pending(to, &input);
    progress.step(&state, to, &input)
}

/// Removes segments that remain after a crash or a truncation and that no checkpoint names: the WAL
/// has all of their data. The caller must hold the lock for files.
pub(super) async fn remove_strays(partition: &Rc<PartitionInner>) -> io::Result<()> {
    let files = &partition.context.files;
    let strays = partition.strays.replace(Strays::These(Vec::new()));
    let bases = match strays {
        Strays::These(bases) => bases,
        Strays::All => {
            let listed = files.list(&partition.identity).await?;
            for number in listed.iter().filter_map(|entry| parse_state_name(&entry.name)) {
                files.remove_state(&partition.identity, number).await?;
            }
            listed.iter().filter_map(|entry| parse_name(&entry.name)).map(|name| name.0).collect()
        }
    };
    for base in bases {
        // Files are taken into use only with this lock, so a file cannot be removed and used at the
        // same time.
        let used = partition.state.borrow().stages_into(base);
        if !used {
            files.remove_segment(&partition.identity, base).await?;
        }
    }
    Ok(())
}

/// Returns the number of bytes, and adds the files that must be synced to `written`.
async fn write_segment(
    partition: &PartitionInner,
    segment: &SegmentWrite,
    written: &mut BTreeMap<(Offset, FileKind), File>,
) -> Result<u64, FlushError> {
    let files = &partition.context.files;
    let (identity, base) = (&partition.identity, segment.base_offset);
    let file = if segment.create {
        files.create_segment(identity, base).await?
    } else {
        files.segment(identity, base).await?
    };
    let mut bytes = 0;
    for run in segment.runs() {
        write_run(partition, segment, &run, &file).await?;
        bytes += run.end - run.position;
    }
    if segment.closed {
        let _turn = partition.files_turn.acquire(1).await;
        file.set_len(segment.to.0).await?;
    }
    // The first handle gets the errors of all writes since it was opened.
    written.entry((base, FileKind::Segment)).or_insert(file);
    if !segment.index_blocks.is_empty() {
        let file = write_index(partition, segment).await?;
        written.entry((base, FileKind::Index)).or_insert(file);
    }
    Ok(bytes)
}

/// Copies pieces of batches into aligned buffers and writes those, one after the other.
async fn write_run(
    partition: &PartitionInner,
    segment: &SegmentWrite,
    run: &Run,
    file: &File,
) -> Result<(), FlushError> {
    let context = &partition.context;
    let end = run.end.next_multiple_of(BLOCK);
    assert!(run.position.is_multiple_of(BLOCK), "a direct write begins with a block");
    assert!(run.position >= segment.from.0, "written blocks are never written again");
    let mut position = run.position;
    let mut pieces = run.pieces.iter();
    let mut current: Bytes = Bytes::new();
    while position < end {
        let most = context.round_write_bytes().next_multiple_of(BLOCK).max(BLOCK);
        let length = (end - position).min(most) as usize;
        let mut buf = context.round_buffer(length);
        while buf.len() < length {
            if current.is_empty() {
                let Some(next) = pieces.next() else { break };
                current = piece(partition, &segment.batches[next.batch], &next.bytes).await?;
            }
            let part = current.split_to(current.len().min(length - buf.len()));
            buf.extend_from_slice(&part);
        }
        // Only the last block of a segment that is being closed is not full.
        assert!(buf.len() == length || segment.closed, "a whole block of batches");
        buf.resize_zeroed(length);
        context.write_for_round(file, buf, position).await?;
        position += length as u64;
    }
    Ok(())
}

/// Reads some bytes of a batch; of a staged batch, only those that share a block with other
/// batches.
async fn piece(
    partition: &PartitionInner,
    batch: &CommittedBatch,
    bytes: &Range<usize>,
) -> Result<Bytes, FlushError> {
    let (Payload::Wal(location), Some(at)) = (&batch.payload, batch.staged) else {
        return Ok(payload(partition, batch).await?.slice(bytes.clone()));
    };
    let owner = partition.identity.owner;
    let read = partition.context.reader.read_edges(owner, batch.index, *location).await;
    let edge = read.and_then(|(_, edges)| {
        let edge = Layout::new(at.position, batch.length).edge(&edges, bytes);
        edge.ok_or(format!("its pointer has {} bytes of edges", edges.len()))
    });
    edge.map_err(|what| lost(partition, batch, what))
}

async fn payload(partition: &PartitionInner, batch: &CommittedBatch) -> Result<Bytes, FlushError> {
    let location = match &batch.payload {
        Payload::Memory { bytes, .. } => return Ok(bytes.clone()),
        Payload::Wal(location) => *location,
    };
    let read = partition.context.reader.read(partition.identity.owner, batch.index, location).await;
    let what = match read {
        Ok(bytes) if bytes.len() == batch.length as usize => return Ok(bytes),
        Ok(bytes) => format!("it has {} bytes instead of {}", bytes.len(), batch.length),
        Err(what) => what,
    };
    Err(lost(partition, batch, what))
}

fn lost(partition: &PartitionInner, batch: &CommittedBatch, what: String) -> FlushError {
    FlushError::Lost {
        topic: partition.identity.topic_folder(),
        partition: partition.identity.partition,
        what: format!("entry {} cannot be read from the WAL: {what}", batch.index.0),
    }
}

/// Writes index blocks. The file is created when the first one is full.
async fn write_index(
    partition: &PartitionInner,
    segment: &SegmentWrite,
) -> Result<File, FlushError> {
    let context = &partition.context;
    let name = file_name(segment.base_offset, FileKind::Index);
    let dir = context.files.dir(&partition.identity).await?;
    let options = rt::FileOptions::READ_WRITE_DIRECT;
    let file = match dir.open_file(&name, options).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            dir.create_file(&name, options).await?
        }
        opened => opened?,
    };
    let mut end = 0;
    for (number, block) in &segment.index_blocks {
        let position = u64::from(*number) * INDEX_BLOCK_BYTES as u64;
        assert_eq!(block.len(), INDEX_BLOCK_BYTES, "an index has whole blocks");
        let mut buf = context.shard.buffer(INDEX_BLOCK_BYTES);
        buf.extend_from_slice(block);
        let _turn = context.writes.acquire(1).await;
        file.write_at(buf, position).await?;
        end = position + INDEX_BLOCK_BYTES as u64;
    }
    if segment.closed {
        file.set_len(end).await?;
    }
    Ok(file)
}

/// Returns the epochs and producers for the partition's checkpoint.
async fn sync_partition(
    partition: &Rc<PartitionInner>,
    written: Option<&Written>,
    sink: &dyn CheckpointSink,
) -> Result<Kept, FlushError> {
    let owner = partition.identity.owner;
    let producers = |after, bytes_max| sink.producers(owner, after, bytes_max);
    let Some(written) = written else {
        let flushed = partition.state.borrow().flushed;
        return Ok(state_file::keep(partition, &producers, flushed).await?);
    };
    let unsynced = partition.context.shard.broken(Mutation::CheckpointBeforeSync);
    for file in written.files.values().filter(|_| !unsynced) {
        partition.syncs.sync(file, written.since).await?;
    }
    for (base_offset, map) in &written.maps {
        // The replacement syncs the folder, including earlier names.
        let dir = partition.context.files.dir(&partition.identity).await?;
        let name = file_name(*base_offset, FileKind::Map);
        dir.replace(&name, &map.encode(&partition.identity)).await?;
    }
    Ok(state_file::keep(partition, &producers, written.applied.flushed).await?)
}

/// The writes are durable: updates the state. Returns the number of bytes written.
fn apply(partition: &Rc<PartitionInner>, written: Option<Written>) -> u64 {
    let Some(Written { bytes, applied, .. }) = written else { return 0 };
    partition.state.borrow_mut().apply(applied);
    bytes
}
