//! Replaces closed segments with their copy, atomically also across a crash. FORMAT.md section 7.
//!
//! 1. The copy is durable under temporary names, which contain the number of the segment swap.
//! 2. The file `compaction` is replaced with one that has this number. That decides the segment swap.
//! 3. The copy gets the names of the first old segment, and the other ones are removed.
//!
//! A start repeats step 3, and removes a copy for which step 2 is missing. Belongs to one shard.

use std::io;
use std::ops::Range;

use rt::Dir;
use wal::Index;

use crate::checkpoint::LogCheckpoint;
use crate::codec::{preamble, seal, FormatError};
use crate::context::LogContext;
use crate::partition::PartitionInner;
use crate::read::ReadError;
use crate::segment::map::SegmentMap;
use crate::state::ClosedSegment;
use crate::store::files::{existing, file_name, parse_name, FileKind};
use crate::syncs::is_full;
use crate::types::{Offset, PartitionIdentity};

/// Log filters of users name this target.
const LOG_TARGET: &str = "chronik_log::compaction::swap";

const FILE_NAME: &str = "compaction";
const MAGIC: u32 = u32::from_le_bytes(*b"CKCP");
const VERSION: u16 = 2;
/// The permits of `PartitionInner::readers`: a reader takes one, and a segment swap takes all.
pub(crate) const READERS_MAX: u64 = 1 << 32;

/// How far a log is compacted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Compacted {
    /// The number of the last segment swap. While it stays the same, no batch of the log changes.
    pub segment_swaps: u64,
    /// Below this offset each key has one record at most, and none is aborted.
    pub clean: Offset,
    /// The earliest delete horizon below `clean`; `i64::MAX` for none.
    pub horizon_ms: i64,
    /// The last offset of the first batch below `clean` that gets its delete horizon only when all
    /// other replicas have compacted it; `i64::MAX` for none.
    pub without_horizon: Offset,
    /// The last Raft entry whose segment was replaced, and the offset after it.
    pub entries_start: (Index, Offset),
}

impl Compacted {
    /// The state of a log that was never compacted.
    pub const NEVER: Compacted = Compacted {
        segment_swaps: 0,
        clean: Offset(0),
        horizon_ms: i64::MAX,
        without_horizon: Offset(i64::MAX),
        entries_start: (Index(0), Offset(0)),
    };

    /// `copy` is the base offset of the last segment swap's segment.
    fn encode(&self, identity: &PartitionIdentity, copy: Offset) -> Vec<u8> {
        let mut out = [
            &MAGIC.to_le_bytes()[..],
            &VERSION.to_le_bytes(),
            &[0; 2],
            &identity.topic,
            &identity.partition.to_le_bytes(),
            &self.segment_swaps.to_le_bytes(),
            &self.clean.0.to_le_bytes(),
            &self.horizon_ms.to_le_bytes(),
            &self.without_horizon.0.to_le_bytes(),
            &self.entries_start.0 .0.to_le_bytes(),
            &self.entries_start.1 .0.to_le_bytes(),
            &copy.0.to_le_bytes(),
        ]
        .concat();
        seal(&mut out);
        out
    }

    fn decode(
        bytes: &[u8],
        identity: &PartitionIdentity,
    ) -> Result<(Compacted, Offset), FormatError> {
        let (_, mut fields) = preamble(bytes, MAGIC, VERSION, Some(identity))?;
        let compacted = Compacted {
            segment_swaps: fields.u64()?,
            clean: Offset(fields.i64()?),
            horizon_ms: fields.i64()?,
            without_horizon: Offset(fields.i64()?),
            entries_start: (Index(fields.u64()?), Offset(fields.i64()?)),
        };
        Ok((compacted, Offset(fields.i64()?)))
    }
}

pub(super) fn temporary_name(swap_number: u64, kind: FileKind) -> String {
    format!("{swap_number}{}.copy", kind.suffix())
}

/// Puts the segment of a `SegmentWriter` in the place of those that have its offsets. `next` is the
/// state after that, except for the number of segment swaps.
pub(crate) async fn swap_segments(
    log: &PartitionInner,
    segment: ClosedSegment,
    next: Compacted,
) -> Result<(), ReadError> {
    // Retention gives no segment up while this is held.
    let _turn = log.files_turn.acquire(1).await;
    let (base, context) = (segment.base_offset, &log.context);
    if log.removed.get() || log.state.borrow().has_given_up_segment(base) {
        discard(log).await;
        return Err(ReadError::Removed);
    }
    let dir = context.files.dir(&log.identity).await?;
    let next = Compacted { segment_swaps: log.state.borrow().compacted.segment_swaps + 1, ..next };
    let decision = next.encode(&log.identity, base);
    let finished = match dir.replace(FILE_NAME, &decision).await {
        Ok(()) => finish(log, &dir, segment, next).await,
        Err(error) if is_full(&error) && is_undecided(&dir, &decision).await => {
            discard(log).await;
            return Err(error.into());
        }
        Err(error) => Err(error),
    };
    finished.map_err(|error| {
        // A snapshot has replaced this log meanwhile, and the new log has removed its directory.
        let is_replaced = log.removed.replace(true) && error.kind() == io::ErrorKind::NotFound;
        if !is_replaced {
            // The files may not match the state in memory. The process ends, and its next start
            // completes the segment swap.
            context.fail(error);
        }
        ReadError::Removed
    })
}

async fn is_undecided(dir: &Dir, decision: &[u8]) -> bool {
    existing(dir.read(FILE_NAME).await).is_ok_and(|found| found.as_deref() != Some(decision))
}

async fn finish(
    log: &PartitionInner,
    dir: &Dir,
    segment: ClosedSegment,
    next: Compacted,
) -> io::Result<()> {
    let offsets = segment.base_offset..segment.next_offset;
    {
        let _alone = log.readers.acquire(READERS_MAX).await;
        log.context.files.remove_holes(&log.identity, offsets.start).await?;
        rename(dir, next.segment_swaps, offsets.start).await?;
        log.context.files.forget_segment(&log.identity, offsets.start);
        log.rebuilt.borrow_mut().retain(|base| !offsets.contains(base));
        log.state.borrow_mut().swap_segments(segment, next);
    }
    remove_merged(&log.context, &log.identity, offsets).await?;
    dir.sync().await
}

async fn rename(dir: &Dir, swap_number: u64, base: Offset) -> io::Result<()> {
    for kind in FileKind::ALL {
        existing(dir.rename(&temporary_name(swap_number, kind), &file_name(base, kind)).await)?;
    }
    Ok(())
}

/// Removes the segments that begin within another one, which has these offsets.
async fn remove_merged(
    context: &LogContext,
    identity: &PartitionIdentity,
    offsets: Range<Offset>,
) -> io::Result<()> {
    let listed = context.files.list(identity).await?;
    let mut bases: Vec<Offset> =
        listed.iter().filter_map(|it| Some(parse_name(&it.name)?.0)).collect();
    bases.dedup();
    for base in bases.into_iter().filter(|base| offsets.start < *base && *base < offsets.end) {
        context.files.remove_segment(identity, base).await?;
    }
    Ok(())
}

/// Removes the files of a segment swap that is not decided. If that fails, the next attempt or start does it.
pub(super) async fn discard(log: &PartitionInner) {
    let swap_number = log.state.borrow().compacted.segment_swaps + 1;
    let Ok(dir) = log.context.files.dir(&log.identity).await else { return };
    for kind in FileKind::ALL {
        let _ = dir.unlink(&temporary_name(swap_number, kind)).await;
    }
}

/// Completes the last segment swap of a log that is being opened, and returns how far it is compacted.
pub(crate) async fn recover(
    context: &LogContext,
    identity: &PartitionIdentity,
    checkpoint: &LogCheckpoint,
) -> io::Result<Compacted> {
    let Some(dir) = existing(context.files.dir(identity).await)? else {
        return Ok(Compacted::NEVER);
    };
    let found = existing(dir.read(FILE_NAME).await)?;
    let compacted = match found.map(|bytes| Compacted::decode(&bytes, identity)) {
        None => Compacted::NEVER,
        Some(Err(error)) => {
            let path = identity.path();
            tracing::warn!(target: LOG_TARGET, "{path}/{FILE_NAME} is damaged, so compaction starts again: {error}");
            // Any segment may be a copy, which has no entries.
            let entries_start = (checkpoint.flushed_index, checkpoint.next_offset);
            return Ok(Compacted { entries_start, ..Compacted::NEVER });
        }
        Some(Ok((compacted, base))) => {
            // A process that was killed may not have synced its decision.
            dir.sync().await?;
            if dir.exists(&temporary_name(compacted.segment_swaps, FileKind::Segment)).await? {
                context.files.remove_holes(identity, base).await?;
            }
            rename(&dir, compacted.segment_swaps, base).await?;
            let map = existing(dir.read(&file_name(base, FileKind::Map)).await)?;
            let map = map.and_then(|map| SegmentMap::decode(&map, Some(identity)).ok());
            if let Some(facts) =
                map.filter(|map| map.base_offset == base).and_then(|map| map.closed)
            {
                remove_merged(context, identity, base..facts.next_offset).await?;
            }
            dir.sync().await?;
            compacted
        }
    };
    existing(dir.unlink(&temporary_name(compacted.segment_swaps + 1, FileKind::Segment)).await)?;
    Ok(compacted)
}
