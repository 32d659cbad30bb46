//! Finds the offsets of a read that have no record to deliver. Pure.
//!
//! The broker finishes them itself. A worker never sees them, so it might never acknowledge them.

use std::collections::BTreeMap;
use std::ops::Range;

use net::batch::{Batch, BatchHeader};
use net::compress::DECOMPRESSED_MAX_BYTES;
use net::records::DecompressedRecords;

use super::window::Chunk;

/// The offset of each abort marker, by producer id and first offset.
pub(super) type Aborted = BTreeMap<(i64, i64), i64>;

/// Whether compaction has left only some of its records. [`chunks`] then decompresses it.
pub(super) fn is_sparse(header: &BatchHeader) -> bool {
    !header.is_control() && (1..=header.last_offset_delta).contains(&header.record_count)
}

/// Consecutive chunks from `from` on. Sparse batches are read only for the `wanted` records.
pub(super) fn chunks(
    from: i64,
    batches: &[Batch],
    aborted: &Aborted,
    mut wanted: usize,
) -> Vec<Chunk> {
    let mut chunks = Vec::<Chunk>::with_capacity(batches.len());
    let mut end = from;
    let mut add = |offsets: Range<i64>| {
        let gap = std::mem::replace(&mut end, offsets.end)..offsets.start;
        let both = [Chunk { offsets: gap, is_gap: true }, Chunk { offsets, is_gap: false }];
        chunks.extend(both.into_iter().filter(|it| !it.offsets.is_empty()));
    };
    for batch in batches {
        let next = batch.header.next_offset();
        if has_jobs(&batch.header, aborted) {
            match sparse_offsets(batch, from, wanted) {
                None => add(batch.header.base_offset..next),
                Some(offsets) => {
                    offsets
                        .chunk_by(|a, b| a + 1 == *b)
                        .for_each(|it| add(it[0]..it[0] + it.len() as i64));
                    wanted -= offsets.len();
                }
            }
        }
        if wanted == 0 {
            break;
        }
        add(next..next);
    }
    chunks
}

pub(super) fn has_jobs(header: &BatchHeader, aborted: &Aborted) -> bool {
    let producer = header.producer_id;
    let mut begun = aborted.range((producer, i64::MIN)..=(producer, header.base_offset));
    let is_aborted = header.is_transactional()
        && begun.next_back().is_some_and(|(_, marker)| header.base_offset < *marker);
    !header.is_control() && header.record_count > 0 && !is_aborted
}

/// `None` if any of its offsets may have a record, as in a batch that cannot be read.
fn sparse_offsets(batch: &Batch, from: i64, wanted: usize) -> Option<Vec<i64>> {
    is_sparse(&batch.header).then_some(())?;
    let records = DecompressedRecords::new(batch, DECOMPRESSED_MAX_BYTES).ok()?;
    let offsets = records.iter().map(|record| record.ok().map(|it| it.offset));
    offsets.filter(|it| it.is_none_or(|offset| offset >= from)).take(wanted).collect()
}
