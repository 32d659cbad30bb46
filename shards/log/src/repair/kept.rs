//! Finds the batches that a segment lacks in kept WAL files, and puts them back.
//!
//! This needs neither the table nor the names of the links, nor the segment file. A batch counts if
//! it is the replica's own, is intact, and has the leader epoch of its offset. Two batches with the
//! same offset and epoch are the same batch, so one that a leader change has replaced never counts.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

use rt::{Dir, File, FileOptions};
use wal::read_errors::is_corruption;

use super::kept_index::KeptIndex;
use super::scan::{Expected, Stretch};
use crate::context::LogContext;
use crate::segment::batch::BatchHead;
use crate::store::files::existing;
use crate::store::holes::{Holes, TABLE};
use crate::store::spans::{Extent, Span};
use crate::types::{Offset, PartitionIdentity};

/// The prefix of the links that a repair makes to the kept files of other segments.
const FOUND: &str = "found_";

/// A batch that only a kept file has.
#[derive(Clone)]
pub(super) struct Salvaged {
    /// Its future position in the segment.
    position: u64,
    link: (Dir, String),
    extent: Extent,
    head: BatchHead,
}

/// The offsets that a segment lacks between two stretches, and the bytes that they had.
struct Gap {
    offsets: Range<Offset>,
    bytes: Range<u64>,
}

/// Adds what the kept files have to the `stretches` of a segment, as if [`restore`] had run.
///
/// The files of other segments count only if `is_original`. In a copy that compaction has made,
/// their batches would bring removed records back.
pub(super) async fn salvage(
    expected: &Expected<'_>,
    stretches: &mut Vec<Stretch>,
    is_original: bool,
) -> io::Result<Vec<Salvaged>> {
    let gaps = gaps(expected, stretches);
    let mut found = BTreeMap::new();
    let holes = expected.context.files.holes(expected.identity, expected.offsets.start).await?;
    if let Some(holes) = holes.filter(|_| !gaps.is_empty()) {
        for name in useful_links(&holes, &gaps).await? {
            search(expected, (&holes.dir, &name), &gaps, &mut found).await?;
        }
    }
    let lacks = |found: &BTreeMap<Offset, Salvaged>, offsets: &Range<Offset>| {
        gaps.iter().any(|gap| {
            let mut next = gap.offsets.start.max(offsets.start);
            while let Some(batch) = found.get(&next) {
                next = batch.head.next_offset();
            }
            next < gap.offsets.end.min(offsets.end)
        })
    };
    if is_original && lacks(&found, &expected.offsets) {
        let index = KeptIndex::of(expected.context).await?;
        for ((dir, name), offsets) in index.files(expected.identity.owner) {
            if lacks(&found, offsets) {
                search(expected, (dir, name), &gaps, &mut found).await?;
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

/// Gives a segment durable links of its own to the files with these batches. They are no spans, so
/// only a repair reads them.
pub(super) async fn link(
    context: &LogContext,
    (identity, base): (&PartitionIdentity, Offset),
    salvaged: &[Salvaged],
) -> io::Result<()> {
    context.files.make_dir(identity).await?;
    let own = &context.files.make_holes(identity, base).await?.dir;
    for batches in salvaged.chunk_by(|left, right| left.link.1 == right.link.1) {
        let (dir, name) = &batches[0].link;
        if dir.path() != own.path() && !own.exists(&own_name(name)).await? {
            match dir.link_into(name, own, &own_name(name)).await {
                Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {}
                linked => linked?,
            }
        }
    }
    own.sync().await
}

fn own_name(link: &str) -> String {
    format!("{FOUND}{link}")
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
        let (dir, name) = &batch.link;
        let kept = match existing(dir.open_file(name, FileOptions::READ).await)? {
            Some(kept) => kept,
            None => holes.dir.open_file(&own_name(name), FileOptions::READ).await?,
        };
        let bytes = read(context, &kept, batch.extent).await?;
        // The kept file goes afterwards, so a bad read must not become permanent.
        if BatchHead::parse(&bytes) != Ok(batch.head) || batch.head.verify_crc(&bytes).is_err() {
            return Err(io::Error::other(format!("{} has changed", kept.path().display())));
        }
        let mut buf = context.shard.buffer(bytes.len());
        buf.extend_from_slice(&bytes);
        segment.write_at(buf, batch.position).await?;
    }
    segment.sync().await?;
    // The directory may move to `damaged`, where these links would hold files that no metric counts.
    for entry in holes.dir.list().await?.iter().filter(|entry| entry.name.starts_with(FOUND)) {
        holes.dir.unlink(&entry.name).await?;
    }
    Ok(())
}

fn gaps(expected: &Expected<'_>, stretches: &[Stretch]) -> Vec<Gap> {
    let ends = stretches.iter().map(|stretch| (stretch.offsets.end, stretch.bytes.end));
    let starts = stretches.iter().map(|stretch| (stretch.offsets.start, stretch.bytes.start));
    let ends = [(expected.offsets.start, 0)].into_iter().chain(ends);
    let gaps = ends.zip(starts.chain([(expected.offsets.end, u64::MAX)]));
    let gaps = gaps.map(|(from, to)| Gap { offsets: from.0..to.0, bytes: from.1..to.1 });
    gaps.filter(|gap| !gap.offsets.is_empty()).collect()
}

/// The segment's own links whose files may have batches of these gaps.
async fn useful_links(holes: &Holes, gaps: &[Gap]) -> io::Result<Vec<String>> {
    let mut chosen = BTreeSet::new();
    // Any file may be useful if its name is corrupt. The names of one file have one id.
    let is_useful = |name: &String| {
        Span::parse(name).map_or(name != TABLE, |span| {
            let Range { start, end } = span.positions;
            let overlaps = gaps.iter().any(|gap| gap.bytes.start < end && start < gap.bytes.end);
            overlaps && chosen.insert(span.file_id)
        })
    };
    let files = holes.dir.list().await?.into_iter().filter(|entry| !entry.is_dir);
    Ok(files.map(|entry| entry.name).filter(is_useful).collect())
}

/// Adds a file's batches of these gaps to `found`, as far as the disk can read it.
async fn search(
    expected: &Expected<'_>,
    (dir, link): (&Dir, &str),
    gaps: &[Gap],
    found: &mut BTreeMap<Offset, Salvaged>,
) -> io::Result<()> {
    let Expected { context, identity, epochs, .. } = expected;
    let searched = async {
        let kept = dir.open_file(link, FileOptions::READ).await?;
        let reader = context.files.reader_of(kept.clone());
        for batch in reader.kept_batches(Some(identity.owner.replica), &kept).await?.0 {
            if !gaps.iter().any(|gap| gap.offsets.contains(&batch.offsets.start)) {
                continue;
            }
            let bytes = match read(context, &kept, batch.extent).await {
                Err(error) if is_corruption(&context.shard, &error) => continue,
                read => read?,
            };
            let Ok(head) = BatchHead::parse(&bytes) else { continue };
            // The epochs below the log start are unknown, and it may lie within the batch.
            let is_committed =
                epochs.epoch_at(Offset(head.next_offset().0 - 1)) == Some(head.epoch);
            if is_committed && head.verify_crc(&bytes).is_ok() {
                let salvaged = Salvaged {
                    position: 0,
                    link: (dir.clone(), link.to_owned()),
                    extent: batch.extent,
                    head,
                };
                found.insert(head.base_offset, salvaged);
            }
        }
        Ok(())
    };
    match searched.await {
        Err(error) if is_corruption(&context.shard, &error) => Ok(()),
        searched => searched,
    }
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
