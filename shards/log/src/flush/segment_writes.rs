//! What a flush round does for one partition: it writes the whole blocks, syncs the files, and
//! updates the state.
//!
//! The caller (`segment_flush`) keeps this order, and runs one round at a time on the partition's shard.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use rt::disk::Disk;
use rt::{Buf, File, Mutation};
use wal::Location;

use super::flush_plan::{Chunk, Progress, Run, SegmentWrite};
use super::keeping::{self, Hole};
use super::segment_flush::{CheckpointSink, FlushError};
use super::staged_batches::Layout;
use crate::checkpoint::BLOCK;
use crate::partition::{PartitionInner, Strays};
use crate::read::ReadError;
use crate::segment::index::INDEX_BLOCK_BYTES;
use crate::segment::map::SegmentMap;
use crate::state::Applied;
use crate::state_file::{self, Kept};
use crate::store::files::{file_name, parse_name, parse_state_name, FileKind};
use crate::syncs::Since;
use crate::types::{CommittedBatch, Offset, Payload, PlanInput};

/// The most that is read back from the WAL at once for one partition.
const READ_BACK_BATCHES: usize = 32;
const READ_BACK_BYTES: usize = 512 << 10;
const PREFETCH_BYTES: usize = 2048;

/// The writes for a partition, which must be synced and then applied to its state.
pub(super) struct Written {
    bytes: u64,
    /// By segment and kind; one handle of each.
    files: BTreeMap<(Offset, FileKind), File>,
    /// The first hole of each segment. Its handles also serve the later ones.
    holes: BTreeMap<Offset, Hole>,
    maps: BTreeMap<Offset, SegmentMap>,
    applied: Applied,
    since: Since,
}

/// `None`: there was no whole block to write.
pub(super) type WrittenBlocks = Option<Written>;

pub(super) async fn write_partition(
    partition: &Rc<PartitionInner>,
) -> Result<WrittenBlocks, FlushError> {
    {
        let _turn = partition.files_turn.acquire(1).await;
        remove_strays(partition).await?;
        if partition.has_older.get() {
            match partition.context.files.remove_older(&partition.identity).await {
                // The replaced log's compaction has just created a file. A later round tries again.
                Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {}
                removed => removed.map(|()| partition.has_older.set(false))?,
            }
        }
        let first_left = partition.first_left().await;
        partition.state.borrow_mut().retire(first_left);
        partition.close_lost_preallocation();
    }
    partition.load_active_index().await;
    partition.fill_index_gap_later();
    let since = partition.syncs.now();
    let mut progress = Progress::new(&partition.state.borrow());
    let (mut bytes, mut files, mut holes) = (0, BTreeMap::new(), BTreeMap::new());
    loop {
        let writes = plan_step(partition, &mut progress);
        if writes.is_empty() {
            break;
        }
        for write in writes {
            bytes += write_segment(partition, &write, &mut files, &mut holes).await?;
        }
    }
    if files.is_empty() {
        return Ok(None);
    }
    let (maps, applied) = progress.end();
    Ok(Some(Written { bytes, files, holes, maps, applied, since }))
}

/// The next writes of a round; none at its end.
fn plan_step(partition: &PartitionInner, progress: &mut Progress) -> Vec<SegmentWrite> {
    let (context, config) = (&partition.context, partition.config.borrow());
    let shard = &context.shard;
    let input = PlanInput {
        config: &config,
        mirror_end: partition.is_mirror.get().then(|| partition.state.borrow().next_offset),
        now_ms: shard.wall_ms(),
        random: shard.random(),
    };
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
    let strays = partition.strays.replace(Strays::These(Vec::new()));
    let removed = remove(partition, &strays).await;
    if removed.is_err() {
        // The next round tries again. A stray that stayed could later be taken for a closed segment.
        partition.strays.replace_with(|since| match (strays, since) {
            (Strays::These(old), Strays::These(new)) => Strays::These([&old[..], new].concat()),
            _ => Strays::All,
        });
    }
    removed
}

async fn remove(partition: &PartitionInner, strays: &Strays) -> io::Result<()> {
    let files = &partition.context.files;
    let bases = match strays {
        Strays::These(bases) => bases.clone(),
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
    holes: &mut BTreeMap<Offset, Hole>,
) -> Result<u64, FlushError> {
    let files = &partition.context.files;
    let (identity, base) = (&partition.identity, segment.base_offset);
    let file = if segment.create {
        files.create_segment(identity, base).await?
    } else {
        files.segment(identity, base).await?
    };
    // Until its commit, a truncation could have put another batch in the place of a staged one.
    for batch in &segment.batches {
        if let (Some(at), Payload::Memory { bytes, .. }) = (batch.staged, &batch.payload) {
            files.keep_written(identity, at.segment, at.position.0, bytes.clone());
        }
    }
    keeping::cut(partition, base, segment.from.0).await?;
    let mut bytes = 0;
    for run in segment.runs() {
        let copied = match keeping::leave_hole(partition, segment, &run, &file).await? {
            None => vec![run],
            Some(hole) => {
                let Range { start, end } = hole.positions;
                holes.entry(base).or_insert(hole);
                let cached = in_memory(segment, run.slice(start..end));
                write_run(partition, segment, &cached, Target::Cache(&file)).await?;
                partition.context.round_debt.written(cached.position - start);
                vec![run.slice(run.position..start), run.slice(end..run.end)]
            }
        };
        for run in copied {
            write_run(partition, segment, &run, Target::Disk(&file)).await?;
            bytes += run.end - run.position;
        }
    }
    if segment.closed {
        let _turn = partition.files_turn.acquire(1).await;
        file.set_len(segment.to.0).await?;
    }
    // The first handle gets the errors of all writes since it was opened.
    written.entry((base, FileKind::Segment)).or_insert(file);
    if let Some(index) = &segment.index {
        let file = write_index(partition, segment, &index.blocks).await?;
        if index.is_synced {
            written.entry((base, FileKind::Index)).or_insert(file);
        }
    }
    Ok(bytes)
}

/// The last blocks of a run, which need no read of the WAL.
fn in_memory(segment: &SegmentWrite, run: Run) -> Run {
    let is_there =
        |it: &&Chunk| matches!(segment.batches[it.batch].payload, Payload::Memory { .. });
    let bytes: usize = run.chunks.iter().rev().take_while(is_there).map(|it| it.bytes.len()).sum();
    run.slice((run.end - bytes as u64).next_multiple_of(BLOCK)..run.end)
}

/// Who gets the bytes of a run in this segment.
#[derive(Clone, Copy)]
enum Target<'a> {
    Disk(&'a File),
    /// They are in a hole.
    Cache(&'a File),
}

/// Copies chunks of batches into aligned buffers and writes those, one after the other.
async fn write_run(
    partition: &PartitionInner,
    segment: &SegmentWrite,
    run: &Run,
    target: Target<'_>,
) -> Result<(), FlushError> {
    let context = &partition.context;
    let (Target::Disk(file) | Target::Cache(file)) = target;
    let disk = Disk::of(&context.shard, file);
    let end = run.end.next_multiple_of(BLOCK);
    assert!(run.position.is_multiple_of(BLOCK), "a direct write begins with a block");
    assert!(run.position >= segment.from.0, "written blocks are never written again");
    let mut position = run.position;
    let (mut chunks, mut loaded) = (&run.chunks[..], VecDeque::new());
    let mut current: Bytes = Bytes::new();
    while position < end {
        // Few buffers are filled ahead of their writes, and the cache gets one at a time.
        let _permit = match target {
            Target::Disk(_) => context.writes(&partition.identity).acquire(1).await,
            Target::Cache(_) => context.caching.acquire(1).await,
        };
        let (mut unwritten, is_cached) = match (chunk_buffer(partition, end - position), target) {
            (Ok(buf), _) => (buf, true),
            (Err(capacity), Target::Disk(_)) => (context.shard.bulk_buffer(capacity), false),
            (Err(_), Target::Cache(_)) => {
                context.round_debt.written(end - position);
                break;
            }
        };
        let (mut chunk, chunk_position, mut unpadded) = (unwritten.split_to(0), position, 0);
        while unwritten.capacity() > 0 {
            let mut buf = unwritten
                .split_to(disk.step_bytes(partition.round_work()).min(unwritten.capacity()));
            let length = buf.capacity();
            while buf.len() < length {
                if current.is_empty() {
                    if loaded.is_empty() {
                        copy_from_memory(partition, segment, &mut chunks, &mut buf);
                        load(partition, segment, &mut chunks, &mut loaded).await?;
                    }
                    let Some(next) = loaded.pop_front() else { break };
                    current = next;
                }
                let part = current.split_to(current.len().min(length - buf.len()));
                buf.extend_from_slice(&part);
            }
            // Only the last block of a segment that is being closed is not full.
            assert!(buf.len() == length || segment.closed, "a whole block of batches");
            unpadded += buf.len();
            buf.resize_zeroed(length);
            match target {
                Target::Disk(_) => {
                    buf = disk.write(partition.round_work(), file, buf, position).await?
                }
                Target::Cache(_) => context.shard.yield_until_idle().await,
            }
            context.round_debt.written(length as u64);
            context.note_progress(&partition.identity, length as u64);
            chunk.unsplit(buf);
            position += length as u64;
        }
        if is_cached {
            // These batches are committed, so a repeated round writes the same bytes.
            let (base, bytes) = (segment.base_offset, chunk.freeze().slice(..unpadded));
            context.files.keep_written(&partition.identity, base, chunk_position, bytes);
        }
    }
    Ok(())
}

/// The writes may be short, but the cache's chunks must be long: a batch that crosses into
/// the next chunk is copied for each reader, and interrupts a zero-copy send. If the cache has
/// no memory for this log, the error is the capacity that is needed.
fn chunk_buffer(partition: &PartitionInner, left_bytes: u64) -> Result<Buf, usize> {
    let context = &partition.context;
    let most = (context.options.write_bytes as u64).next_multiple_of(BLOCK).max(BLOCK);
    let capacity = left_bytes.min(most) as usize;
    match partition.is_unread.get() {
        true => context.files.cache.spare_buffer(capacity).ok_or(capacity),
        false => Ok(context.files.cache.buffer(capacity)),
    }
}

/// Copies the next chunks as long as they are intact in memory and fit.
fn copy_from_memory(
    partition: &PartitionInner,
    segment: &SegmentWrite,
    chunks: &mut &[Chunk],
    buf: &mut Buf,
) {
    let bytes = |chunk: &Chunk| match &segment.batches[chunk.batch].payload {
        Payload::Memory { bytes, .. } => Some(&bytes[chunk.bytes.clone()]),
        Payload::Wal(_) => None,
    };
    while let Some(next) =
        chunks.first().and_then(bytes).filter(|it| buf.len() + it.len() < buf.capacity())
    {
        // Each batch is in another frame, so the processor cannot foresee the next.
        if let Some(later) = chunks.get(2).and_then(bytes) {
            rt::prefetch(&later[..later.len().min(PREFETCH_BYTES)]);
        }
        if intact(partition, &segment.batches[chunks[0].batch]).is_none() {
            return;
        }
        *chunks = &chunks[1..];
        buf.extend_from_slice(next);
    }
}

/// The batch, if it is in memory and what a round copies of it has not changed. The check comes
/// directly before the copy, which then finds the bytes in the processor's cache.
fn intact<'a>(partition: &PartitionInner, batch: &'a CommittedBatch) -> Option<&'a Bytes> {
    let Payload::Memory { bytes, .. } = &batch.payload else { return None };
    let edges_crc = |at| Some((at, partition.state.borrow().positions.edges_crc(batch.index)?));
    let is_intact = match batch.staged.and_then(edges_crc) {
        Some((at, crc)) => Layout::new(at.position, batch.length).edges_crc(bytes) == crc,
        None => batch.verify(bytes).is_ok(),
    };
    is_intact.then_some(bytes)
}

/// Takes the next chunk, if there is one. If it has left the cache, the following ones are read from the WAL at the same
/// time: with one read after the other, a round that is behind falls further behind until the WAL is full.
async fn load(
    partition: &PartitionInner,
    segment: &SegmentWrite,
    chunks: &mut &[Chunk],
    loaded: &mut VecDeque<Bytes>,
) -> Result<(), FlushError> {
    let read = |it: &'_ Chunk| chunk(partition, &segment.batches[it.batch], it.bytes.clone());
    let mut bytes = 0;
    let is_read_now = |it: &&Chunk| {
        bytes += it.bytes.len();
        bytes <= READ_BACK_BYTES && matches!(segment.batches[it.batch].payload, Payload::Wal(_))
    };
    let count = chunks.iter().take(READ_BACK_BATCHES).take_while(is_read_now).count();
    match chunks.split_off(..count.max(1)) {
        None => {}
        Some([one]) => loaded.push_back(read(one).await?),
        Some(several) => {
            *loaded = rt::join_all(several.iter().map(read))
                .await
                .into_iter()
                .collect::<Result<_, _>>()?
        }
    }
    Ok(())
}

/// Reads some bytes of a batch; of a staged batch, only those that share a block with other
/// batches.
async fn chunk(
    partition: &PartitionInner,
    batch: &CommittedBatch,
    bytes: Range<usize>,
) -> Result<Bytes, FlushError> {
    let location = match (intact(partition, batch), &batch.payload) {
        (Some(whole), _) => return Ok(whole.slice(bytes)),
        (None, Payload::Wal(location)) => *location,
        (None, Payload::Memory { location, .. }) => {
            partition.evict_corrupt(batch.base_offset);
            location.ok_or_else(|| lost(partition, batch, "it has no place there".to_owned()))?
        }
    };
    let Some(at) = batch.staged else {
        return Ok(read_back(partition, batch, location).await?.slice(bytes));
    };
    let owner = partition.identity.owner;
    let read = partition.context.reader.read_edges(owner, batch.index, location).await;
    let edge = read.and_then(|(_, edges)| {
        let edge = Layout::new(at.position, batch.length).edge(&edges, &bytes);
        edge.ok_or(format!("its pointer has {} bytes of edges", edges.len()))
    });
    edge.map_err(|what| lost(partition, batch, what))
}

async fn read_back(
    partition: &PartitionInner,
    batch: &CommittedBatch,
    location: Location,
) -> Result<Bytes, FlushError> {
    let read = partition.context.reader.read(partition.identity.owner, batch.index, location).await;
    let what = match read {
        Ok(bytes) if bytes.len() == batch.length as usize => {
            // Releases before 0.7.0 have stored such batches. In its segment it hinders only its own readers.
            if let Err(fault) = batch.verify(&bytes) {
                let (offset, what) = (batch.base_offset, fault.to_string());
                partition.failed_read.replace(Some(ReadError::Wal { offset, what }));
            }
            return Ok(bytes);
        }
        Ok(bytes) => format!("it has {} bytes instead of {}", bytes.len(), batch.length),
        Err(what) => what,
    };
    Err(lost(partition, batch, what))
}

fn lost(partition: &PartitionInner, batch: &CommittedBatch, what: String) -> FlushError {
    FlushError::Lost {
        topic: partition.identity.topic_directory(),
        partition: partition.identity.partition,
        what: format!("entry {} cannot be read from the WAL: {what}", batch.index.0),
    }
}

/// Writes index blocks. The file is created with the first one.
async fn write_index(
    partition: &PartitionInner,
    segment: &SegmentWrite,
    blocks: &[(u32, Vec<u8>)],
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
    for (number, block) in blocks {
        let position = u64::from(*number) * INDEX_BLOCK_BYTES as u64;
        assert_eq!(block.len(), INDEX_BLOCK_BYTES, "an index has whole blocks");
        let mut buf = context.shard.buffer(INDEX_BLOCK_BYTES);
        buf.extend_from_slice(block);
        let _turn = context.writes(&partition.identity).acquire(1).await;
        Disk::of(&context.shard, &file).write(partition.round_work(), &file, buf, position).await?;
        end = position + INDEX_BLOCK_BYTES as u64;
    }
    if segment.closed {
        file.set_len(end).await?;
    }
    Ok(file)
}

/// Returns the epochs and producers for the partition's checkpoint.
pub(super) async fn sync_partition(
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
    let context = &partition.context;
    let disk = Disk::of(&context.shard, written.files.values().next().expect("a file was written"));
    let turn = disk.turn(partition.round_work(), 0).await;
    let unsynced = context.shard.is_mutated(Mutation::CheckpointBeforeSync);
    for file in written.files.values().filter(|_| !unsynced) {
        partition.syncs.sync(file, written.since).await?;
    }
    for Hole { table, dir, .. } in written.holes.values() {
        if !partition.context.shard.is_mutated(Mutation::TableNotSynced) {
            partition.syncs.sync(table, written.since).await?;
        }
        dir.sync().await?;
    }
    for (base_offset, map) in &written.maps {
        // The replacement syncs the directory, including earlier names.
        let dir = partition.context.files.dir(&partition.identity).await?;
        let name = file_name(*base_offset, FileKind::Map);
        dir.replace(&name, &map.encode(&partition.identity)).await?;
    }
    drop(turn);
    Ok(state_file::keep(partition, &producers, written.applied.flushed).await?)
}

/// The writes are durable: updates the state. Returns the number of bytes written.
pub(super) fn apply(partition: &Rc<PartitionInner>, written: Option<Written>) -> u64 {
    let bytes = written.map_or(0, |Written { bytes, applied, .. }| {
        partition.state.borrow_mut().apply(applied);
        bytes
    });
    partition.count_unflushed_entries();
    bytes
}
