//! Finds the batches that a segment lacks in its kept WAL files, and puts them back.
//!
//! This needs neither the table nor the names of the links, nor the segment file. A batch counts if
//! it is the replica's own, is intact, and has the leader epoch of its offset. Two batches with the
//! same offset and epoch are the same batch, so one that a leader change has replaced never counts.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

use rt::{File, FileOptions};
use wal::read_errors::is_corruption;

use super::scan::{Expected, Stretch};
use crate::context::LogContext;
use crate::segment::batch::BatchHead;
use crate::store::holes::{Holes, TABLE};
use crate::store::spans::{Extent, Span};
use crate::types::{Offset, PartitionIdentity};

/// A batch that only a kept file has.
#[derive(Debug, Clone)]
pub(super) struct Salvaged {
    /// Its future position in the segment.
    position: u64,
    link: String,
    extent: Extent,
    head: BatchHead,
}

/// The offsets that a segment lacks between two stretches, and the bytes that they had.
struct Gap {
    offsets: Range<Offset>,
    bytes: Range<u64>,
}

/// Adds what the kept files have to the `stretches` of a segment, as if [`restore`] had run.
pub(super) async fn salvage(
    expected: &Expected<'_>,
    stretches: &mut Vec<Stretch>,
) -> io::Result<Vec<Salvaged>> {
    let gaps = gaps(expected, stretches);
    let holes = expected.context.files.holes(expected.identity, expected.offsets.start).await?;
    let Some(holes) = holes.filter(|_| !gaps.is_empty()) else { return Ok(Vec::new()) };
    let mut found = BTreeMap::new();
    let mut scanned = BTreeSet::new();
    for link in
        holes.dir.list().await?.into_iter().filter(|entry| !entry.is_dir && entry.name != TABLE)
    {
        // Any file may be useful if its name is damaged. The names of one file have one id.
        let is_useful = Span::parse(&link.name).is_none_or(|span| {
            let Range { start, end } = span.positions;
            let overlaps = gaps.iter().any(|gap| gap.bytes.start < end && start < gap.bytes.end);
            overlaps && scanned.insert(span.file_id)
        });
        if is_useful {
            match search(expected, &holes, &link.name, &gaps, &mut found).await {
                Err(error) if is_corruption(&expected.context.shard, &error) => {}
                searched => searched?,
            }
        }
    }
    let salvaged = Vec::from_iter(gaps.iter().flat_map(|gap| place(gap, &found)));
    stretches
        .extend(salvaged.iter().map(|batch| Stretch::begin(batch.position, &batch.head, false)));
    stretches.sort_by_key(|stretch| stretch.offsets.start);
    stretches.dedup_by(|next, previous| previous.join(next));
    Ok(salvaged)
}

/// Durably writes the batches to their positions, where no intact batch is.
pub(super) async fn restore(
    context: &LogContext,
    (identity, base): (&PartitionIdentity, Offset),
    segment: &File,
    salvaged: &[Salvaged],
) -> io::Result<()> {
    let holes = context.files.holes(identity, base).await?.ok_or(io::ErrorKind::NotFound)?;
    for batch in salvaged {
        let kept = holes.dir.open_file(&batch.link, FileOptions::READ).await?;
        let bytes = read(context, &kept, batch.extent).await?;
        // The kept file goes afterwards, so a bad read must not become permanent.
        if BatchHead::parse(&bytes) != Ok(batch.head) || batch.head.verify_crc(&bytes).is_err() {
            return Err(io::Error::other(format!("{} has changed", kept.path().display())));
        }
        let mut buf = context.shard.buffer(bytes.len());
        buf.extend_from_slice(&bytes);
        segment.write_at(buf, batch.position).await?;
    }
    segment.sync().await
}

fn gaps(expected: &Expected<'_>, stretches: &[Stretch]) -> Vec<Gap> {
    let ends = stretches.iter().map(|stretch| (stretch.offsets.end, stretch.bytes.end));
    let starts = stretches.iter().map(|stretch| (stretch.offsets.start, stretch.bytes.start));
    let ends = [(expected.offsets.start, 0)].into_iter().chain(ends);
    let gaps = ends.zip(starts.chain([(expected.offsets.end, u64::MAX)]));
    let gaps = gaps.map(|(from, to)| Gap { offsets: from.0..to.0, bytes: from.1..to.1 });
    gaps.filter(|gap| !gap.offsets.is_empty()).collect()
}

async fn search(
    expected: &Expected<'_>,
    holes: &Holes,
    link: &str,
    gaps: &[Gap],
    found: &mut BTreeMap<Offset, Salvaged>,
) -> io::Result<()> {
    let kept = holes.dir.open_file(link, FileOptions::READ).await?;
    let reader = expected.context.files.reader_of(kept.clone());
    for batch in reader.kept_batches(holes, &kept).await?.0 {
        if !gaps.iter().any(|gap| gap.offsets.contains(&batch.base_offset)) {
            continue;
        }
        let bytes = read(expected.context, &kept, batch.extent).await?;
        let Ok(head) = BatchHead::parse(&bytes) else { continue };
        let is_committed = expected.epochs.epoch_at(head.base_offset) == Some(head.epoch);
        if is_committed && head.verify_crc(&bytes).is_ok() {
            let salvaged =
                Salvaged { position: 0, link: link.to_owned(), extent: batch.extent, head };
            found.insert(head.base_offset, salvaged);
        }
    }
    Ok(())
}

/// Packs batches into a gap. They get their former positions if none before them is lost.
fn place(gap: &Gap, found: &BTreeMap<Offset, Salvaged>) -> Vec<Salvaged> {
    let mut placed = Vec::new();
    let (mut position, mut next) = (gap.bytes.start, gap.offsets.start);
    for (offset, batch) in found.range(gap.offsets.clone()) {
        // After lost offsets, a scan searches from the second byte on.
        let start = position + u64::from(*offset > next);
        let end = start + u64::from(batch.head.length);
        if *offset >= next && batch.head.next_offset() <= gap.offsets.end && end <= gap.bytes.end {
            placed.push(Salvaged { position: start, ..batch.clone() });
            (position, next) = (end, batch.head.next_offset());
        }
    }
    placed
}

async fn read(context: &LogContext, kept: &File, extent: Extent) -> io::Result<bytes::Bytes> {
    let reader = context.files.reader_of(kept.clone());
    reader.read(extent.position.into(), extent.length as usize).await
}
