//! Rebuilds a span's record from its kept file, if the table is corrupt or missing.
//!
//! The batches before a span say with which offset it begins, and the file's frames say where the
//! replica's batches are. The result stays in memory, and filling makes it permanent. Readers verify
//! the batches as usual. Nothing is written. Belongs to one shard.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use bytes::Bytes;
use rt::{File, Semaphore, BLOCK_BYTES};
use wal::{KeptEntries, KeptEntry, Owner, ReplicaId};

use super::holes::Holes;
use super::reader::SegmentReader;
use super::spans::{Extent, Span};
use crate::types::Offset;

/// The bytes of an entry before its batch (`raft/FORMAT.md`).
const DESCRIPTOR_BYTES: u32 = 32;
const BATCH_HEADER_BYTES: u64 = 61;
const READ_BYTES: u64 = 1 << 20;
const EIO: i32 = 5;

/// What has been rebuilt of one segment's table.
pub(super) struct Rebuilt {
    /// By the end of the span; `None` if the attempt has failed.
    records: RefCell<BTreeMap<u64, Option<Vec<Extent>>>>,
    /// The position and offset of the last batch that a search has reached.
    reached: Cell<Option<(u64, Offset)>>,
    /// Held while a kept file is read, so that many readers cause one scan.
    scan: Semaphore,
}

impl Default for Rebuilt {
    fn default() -> Rebuilt {
        Rebuilt { records: RefCell::default(), reached: Cell::default(), scan: Semaphore::new(1) }
    }
}

impl Rebuilt {
    /// A new span takes the place of one that a crash has left.
    pub(crate) fn forget(&self, span: &Span) {
        self.records.borrow_mut().remove(&span.positions.end);
    }
}

/// A batch in a kept file, according to its header. It may be corrupt, or may never have been committed.
pub(crate) struct KeptBatch {
    pub owner: Owner,
    pub offsets: Range<Offset>,
    pub extent: Extent,
    crc: u32,
}

impl SegmentReader {
    /// The extents of a span whose link is `kept`. `None` if they cannot be determined.
    pub(super) async fn rebuild(
        &self,
        holes: &Holes,
        span: &Span,
        kept: &File,
    ) -> io::Result<Option<Vec<Extent>>> {
        let known = || holes.rebuilt.records.borrow().get(&span.positions.end).cloned();
        if let Some(extents) = known() {
            return Ok(extents);
        }
        // This reads only earlier spans, which it may have to rebuild in turn.
        let first = self.batch_at(holes, span.positions.start).await?;
        let _alone = holes.rebuilt.scan.acquire(1).await;
        if let Some(extents) = known() {
            return Ok(extents);
        }
        let mut extents = None;
        // Other partitions have the same offsets, so nothing is safe without the owner.
        if let Some(first) = first.filter(|_| holes.replica.is_some()) {
            let (batches, has_corruption) = self.kept_batches(holes.replica, kept).await?;
            extents = chain(span, first, &batches, has_corruption);
        }
        let outcome = if extents.is_some() { "was rebuilt" } else { "cannot be rebuilt" };
        tracing::warn!("the table entry of {} is damaged, and {outcome}", kept.path().display());
        holes.rebuilt.records.borrow_mut().insert(span.positions.end, extents.clone());
        Ok(extents)
    }

    /// The batches of one replica or of all in a kept file, and whether it has a corrupt frame.
    pub(crate) async fn kept_batches(
        &self,
        replica: Option<ReplicaId>,
        kept: &File,
    ) -> io::Result<(Vec<KeptBatch>, bool)> {
        let read = async |at, length| self.read_readable(kept, at..at + length as u64).await;
        let found = KeptEntries::find(read, replica).await?;
        Ok((found.entries.iter().filter_map(KeptBatch::of).collect(), found.has_corruption))
    }

    /// Reads whole blocks of a kept file. Those with a bad sector read as zeros, like other corruption.
    pub(crate) async fn read_readable(&self, kept: &File, range: Range<u64>) -> io::Result<Bytes> {
        let is_bad_sector = |error: &io::Error| rt::os_code(error) == Some(EIO);
        match self.read_file(kept, None, range.clone()).await {
            Err(error) if is_bad_sector(&error) => {}
            read => return read,
        }
        let (mut bytes, end) = (Vec::new(), range.end.min(kept.size().await?));
        for start in (range.start..end).step_by(BLOCK_BYTES) {
            let block = start..end.min(start + BLOCK_BYTES as u64);
            match self.read_file(kept, None, block.clone()).await {
                Err(error) if is_bad_sector(&error) => {
                    bytes.resize((block.end - range.start) as usize, 0);
                }
                read => bytes.extend_from_slice(&read?),
            }
        }
        Ok(bytes.into())
    }

    /// The start and the offset of the batch that has this position, found by the earlier bytes alone.
    async fn batch_at(&self, holes: &Holes, position: u64) -> io::Result<Option<(u64, Offset)>> {
        let reached = holes.rebuilt.reached.get().filter(|(at, _)| *at <= position);
        let (mut at, mut offset) = reached.unwrap_or((0, holes.base));
        let mut bytes = Bytes::new();
        while at + BATCH_HEADER_BYTES <= position {
            if (bytes.len() as u64) < BATCH_HEADER_BYTES {
                bytes = Box::pin(self.read(at, READ_BYTES.min(position - at) as usize)).await?;
            }
            let header = parse_header(&bytes).filter(|(base_offset, ..)| *base_offset == offset);
            let Some((_, next_offset, length)) = header else { return Ok(None) };
            if at + u64::from(length) > position {
                break;
            }
            bytes = bytes.slice(bytes.len().min(length as usize)..);
            at += u64::from(length);
            offset = next_offset;
        }
        holes.rebuilt.reached.set(Some((at, offset)));
        Ok(Some((at, offset)))
    }
}

impl KeptBatch {
    fn of(entry: &KeptEntry) -> Option<KeptBatch> {
        let header = entry.prefix.get(DESCRIPTOR_BYTES as usize..)?;
        let (base_offset, next_offset, length) = parse_header(header)?;
        let position = u32::try_from(entry.position).ok()? + DESCRIPTOR_BYTES;
        let batch = KeptBatch {
            owner: entry.owner,
            offsets: base_offset..next_offset,
            extent: Extent { position, length },
            crc: entry.crc,
        };
        (length + DESCRIPTOR_BYTES == entry.length).then_some(batch)
    }
}

/// Follows the offsets from the batch at `start` to the end of the span.
fn chain(
    span: &Span,
    (mut start, mut offset): (u64, Offset),
    batches: &[KeptBatch],
    has_corruption: bool,
) -> Option<Vec<Extent>> {
    let mut by_offset = BTreeMap::<Offset, Vec<&KeptBatch>>::new();
    batches.iter().for_each(|batch| by_offset.entry(batch.offsets.start).or_default().push(batch));
    let mut extents = Vec::new();
    while start < span.positions.end {
        // A leader change may have replaced a batch. Nothing replaces a committed one, so that is
        // the last, unless a lost or torn frame leaves the order in doubt.
        let (batch, earlier) = by_offset.get(&offset)?.split_last()?;
        if has_corruption && earlier.iter().any(|other| other.crc != batch.crc) {
            return None;
        }
        let end = start + u64::from(batch.extent.length);
        let from = start.max(span.positions.start);
        extents.push(Extent {
            position: batch.extent.position + (from - start) as u32,
            length: end.min(span.positions.end).checked_sub(from)? as u32,
        });
        start = end;
        offset = batch.offsets.end;
    }
    (extents.len() == usize::from(span.extents)).then_some(extents)
}

/// The base offset, the next offset and the whole length of a batch of magic 2.
///
/// The store lies below the protocol's code, so it cannot use that parser.
fn parse_header(bytes: &[u8]) -> Option<(Offset, Offset, u32)> {
    let header = bytes.get(..BATCH_HEADER_BYTES as usize).filter(|header| header[16] == 2)?;
    let unsigned = |at: usize| u32::try_from(i32::from_be_bytes(*header[at..].first_chunk()?)).ok();
    let base_offset = i64::from_be_bytes(*header.first_chunk()?);
    let next_offset = base_offset.checked_add(i64::from(unsigned(23)?) + 1)?;
    let length =
        Some(unsigned(8)? + 12).filter(|length| u64::from(*length) >= BATCH_HEADER_BYTES)?;
    Some((Offset(base_offset), Offset(next_offset), length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_batch_is_never_taken_for_the_committed_one() {
        let batch = |offset, position, crc| KeptBatch {
            owner: Owner::default(),
            offsets: Offset(offset)..Offset(offset + 1),
            extent: Extent { position, length: 3000 },
            crc,
        };
        let batches = [batch(5, 10_000, 1), batch(6, 20_000, 2), batch(6, 30_000, 3)];
        let span = Span::parse("4096-8192-7-0-2.kept").unwrap();
        let extents =
            [(11_096, 1904), (30_000, 2192)].map(|(position, length)| Extent { position, length });
        assert_eq!(chain(&span, (3000, Offset(5)), &batches, false), Some(extents.to_vec()));
        assert_eq!(chain(&span, (3000, Offset(5)), &batches, true), None);
        assert_eq!(chain(&span, (3000, Offset(4)), &batches, false), None);
    }
}
