//! Lets a flush round leave holes in segments, whose bytes stay in kept WAL files.
//!
//! A hole has whole blocks. The round makes its spans durable before the checkpoint, as it would
//! its bytes. If anything but a failed disk prevents a hole, the round copies the bytes.
//! Belongs to one shard.

use std::io;
use std::ops::Range;

use rt::{Dir, File};
use wal::read_errors::is_corruption;
use wal::{KeptFile, Location};

use super::flush_plan::{Chunk, Run, SegmentWrite};
use crate::checkpoint::BLOCK;
use crate::context::LogContext;
use crate::partition::PartitionInner;
use crate::store::spans::{Extent, KeptStats};
use crate::types::{Offset, Payload};

/// What rounds leave in the WAL's files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Keeping {
    /// Batches with a lower average size are copied, because each would cost consumers a read.
    pub batch_min_bytes: u64,
    /// A partition with less than this in the average file is copied too.
    pub link_min_bytes: u64,
    /// A round of many partitions may wait for this much, because each one costs several syncs.
    pub round_max_bytes: u64,
}

/// It is durable when the table and the directory have been synced.
pub(super) struct Hole {
    pub positions: Range<u64>,
    pub table: File,
    pub dir: Dir,
}

impl LogContext {
    /// With `None`, which is the default, rounds copy all batches to their segments.
    pub fn set_keeping(&self, keeping: Option<Keeping>) {
        self.keeping.set(keeping);
    }

    pub fn kept(&self) -> KeptStats {
        self.files.usage.stats()
    }
}

/// Deletes the spans from a position on, which a round without a checkpoint has left.
pub(super) async fn cut(partition: &PartitionInner, base: Offset, from: u64) -> io::Result<()> {
    let (files, identity) = (&partition.context.files, &partition.identity);
    let Some(holes) = files.holes(identity, base).await? else { return Ok(()) };
    let _turn = partition.files_turn.acquire(1).await;
    let stale = holes.spans(from, |_| true);
    match stale.is_empty() && holes.first().is_some() {
        true => Ok(()),
        false => files.release(identity, &holes, &stale).await,
    }
}

/// Makes a hole of as much of a run as possible.
pub(super) async fn leave_hole(
    partition: &PartitionInner,
    segment: &SegmentWrite,
    run: &Run,
    file: &File,
) -> io::Result<Option<Hole>> {
    let keeping = partition.context.keeping.get().filter(|_| partition.can_link.get());
    if !keeping.is_some_and(|it| is_worth_keeping(it, segment, run)) {
        return Ok(None);
    }
    let error = match Box::pin(try_hole(partition, segment, run, file)).await {
        Ok(hole) => return Ok(hole),
        Err(error) => error,
    };
    use io::ErrorKind::{
        AlreadyExists, CrossesDevices, PermissionDenied, TooManyLinks, Unsupported,
    };
    match error.kind() {
        CrossesDevices | PermissionDenied | Unsupported => partition.can_link.set(false),
        AlreadyExists | TooManyLinks => {}
        _ if is_corruption(&partition.context.shard, &error) => return Err(error),
        _ => {}
    }
    tracing::debug!("batches are copied instead of being kept in the WAL's files: {error}");
    cut(partition, segment.base_offset, run.position).await.map(|()| None)
}

fn is_worth_keeping(keeping: Keeping, segment: &SegmentWrite, run: &Run) -> bool {
    let bytes = run.end - run.position;
    bytes >= run.chunks.len() as u64 * keeping.batch_min_bytes
        && bytes >= by_file(segment, run).len() as u64 * keeping.link_min_bytes
}

async fn try_hole(
    partition: &PartitionInner,
    segment: &SegmentWrite,
    run: &Run,
    file: &File,
) -> io::Result<Option<Hole>> {
    let PartitionInner { context, identity, .. } = partition;
    let mut positions = run.position..run.end / BLOCK * BLOCK;
    let parts = loop {
        if positions.is_empty() {
            return Ok(None);
        }
        match keep_files(context, segment, &run.slice(positions.clone())).await? {
            Ok(parts) => break parts,
            Err(lacking) if lacking.start - positions.start > positions.end - lacking.end => {
                positions.end = lacking.start / BLOCK * BLOCK;
            }
            Err(lacking) => positions.start = lacking.end.next_multiple_of(BLOCK),
        }
    };
    let _turn = partition.files_turn.acquire(1).await;
    // Even the same length is set again, because its last sync may have failed.
    file.set_len(file.size().await?.max(positions.end)).await?;
    let holes = context.files.make_holes(identity, segment.base_offset).await?;
    let table = holes.add(&context.shard, &context.files.usage, positions.start, &parts).await?;
    Ok(Some(Hole { positions, table, dir: holes.dir.clone() }))
}

/// The files that have a run. The inner error gives the first positions that none of them has.
async fn keep_files(
    context: &LogContext,
    segment: &SegmentWrite,
    run: &Run,
) -> io::Result<Result<Vec<(KeptFile, Vec<Extent>)>, Range<u64>>> {
    let mut parts = Vec::new();
    let mut start = run.position;
    for chunks in by_file(segment, run) {
        let end = start + chunks.iter().map(|it| it.bytes.len() as u64).sum::<u64>();
        let locations = chunks.iter().filter_map(|chunk| locate(segment, chunk));
        let Some(last) = locations.clone().max() else { return Ok(Err(start..end)) };
        let Some(file) = context.reader.keep(last).await? else { return Ok(Err(start..end)) };
        let extent = |it: Location| Extent { position: it.position as u32, length: it.length };
        parts.push((file, locations.map(extent).collect()));
        start = end;
    }
    Ok(Ok(parts))
}

fn by_file<'a>(segment: &SegmentWrite, run: &'a Run) -> Vec<&'a [Chunk]> {
    let file = |chunk: &Chunk| locate(segment, chunk).map(|it| it.file);
    run.chunks.chunk_by(|left, right| file(left) == file(right)).collect()
}

/// Where the WAL has written these bytes. A batch is the end of its record.
fn locate(segment: &SegmentWrite, chunk: &Chunk) -> Option<Location> {
    let batch = &segment.batches[chunk.batch];
    let record = match batch.payload {
        _ if batch.staged.is_some() => return None,
        Payload::Memory { location, .. } => location?,
        Payload::Wal(location) => location,
    };
    let skipped = u64::from(record.length.checked_sub(batch.length)?) + chunk.bytes.start as u64;
    Some(Location {
        position: record.position + skipped,
        length: chunk.bytes.len() as u32,
        ..record
    })
}
