//! Gives a member of a group with key ordering or a back-off only the records that it has acquired.
//!
//! It gets an uncompressed copy of each batch, without the other records. It gets the original if
//! that is smaller, or if the broker cannot read it: a corrupt batch never gets a new checksum.

use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use net::batch::unpacked::Unpacked;
use net::batch::{Batch, HEADER_BYTES};
use net::compress::Codec;
use net::wire::share::AcquiredRecords;
use net::ErrorCode;

use super::delivery::ResponseBudget;
use super::queue::Queue;
use super::window::Chunk;

/// A batch that decompresses to more is sent whole.
const UNPACKED_MAX_BYTES: usize = 32 << 20;
/// A larger batch, or a compressed one, is unpacked on a thread.
const INLINE_MAX_BYTES: usize = 64 << 10;
/// A shard's unpacked batches take at most an eighth of its part of the cache's size, within these limits.
const CACHE_MIN_BYTES: u64 = 4 << 20;
const CACHE_MAX_BYTES: u64 = 64 << 20;

/// The acquired ranges that have any of these offsets.
pub(super) fn within(acquired: &[AcquiredRecords], offsets: Range<i64>) -> &[AcquiredRecords] {
    let rest = &acquired[acquired.partition_point(|it| it.offsets.end <= offsets.start)..];
    &rest[..rest.partition_point(|it| it.offsets.start < offsets.end)]
}

/// What to send for the acquired records of a batch that was just read.
pub(super) async fn thin(
    queue: &Queue,
    batch: Batch,
    acquired: &[AcquiredRecords],
) -> Result<Bytes, ErrorCode> {
    let Range { start, end } = batch.header.base_offset..batch.header.next_offset();
    let count = acquired.iter().map(|it| it.offsets.end.min(end) - it.offsets.start.max(start));
    if count.sum::<i64>() >= batch.header.record_count.into() {
        return Ok(batch.bytes);
    }
    let unpacked = match queue.queues.unpacked.find(queue.id, start) {
        Some(known) => known,
        None => unpack(queue, &batch).await,
    };
    let copy = unpacked.map(|it| copy(queue, &it, acquired)).transpose()?;
    Ok(copy.filter(|it| it.len() < batch.bytes.len()).unwrap_or(batch.bytes))
}

/// A client would report a missing record as a gap. So if one has changed in memory, the queue
/// closes, which ends the locks and drops its batches.
pub(super) fn copy(
    queue: &Queue,
    unpacked: &Unpacked,
    acquired: &[AcquiredRecords],
) -> Result<Bytes, ErrorCode> {
    let Some(copy) = unpacked.batch_with(acquired.iter().map(|it| it.offsets.clone())) else {
        queue.queues.counts.warn(queue, "a record of a share group has changed in memory, and is read again: check this host's memory");
        queue.close();
        return Err(ErrorCode::NotLeaderOrFollower);
    };
    Ok(copy.bytes)
}

async fn unpack(queue: &Queue, batch: &Batch) -> Option<Rc<Unpacked>> {
    let (offsets, own) = (batch.header.base_offset..batch.header.next_offset(), batch.clone());
    let reads_committed = queue.settings().reads_committed;
    let open = queue.look(|it| it.open_in(offsets.clone()))?;
    let work = move || {
        let mut open = open.into_iter().peekable();
        Unpacked::new(&own, UNPACKED_MAX_BYTES, |offset| {
            while open.next_if(|it| it.end <= offset).is_some() {}
            open.peek().is_some_and(|it| it.start <= offset)
        })
    };
    let unpacked = match batch.header.codec() {
        Some(Codec::None) if batch.bytes.len() <= INLINE_MAX_BYTES => work(),
        _ => queue.broker.shard().blocking(work).await.ok()?,
    };
    let (unpacked, broker) = (unpacked.map(Rc::new), &queue.broker);
    let part = broker.options().cache_bytes / u64::from(broker.shard().count()) / 8;
    if queue.is_open() && queue.settings().reads_committed == reads_committed {
        let limit_bytes = part.clamp(CACHE_MIN_BYTES, CACHE_MAX_BYTES) as usize;
        queue.queues.unpacked.insert(queue.id, offsets, unpacked.clone(), limit_bytes);
    }
    unpacked
}

/// The chunks of an unpacked batch, as far as the response has space for its `free` records. The
/// batch has all records that may still be delivered, so a free offset without one is a gap.
pub(super) fn chunks(
    unpacked: &Unpacked,
    free: Vec<Range<i64>>,
    budget: ResponseBudget,
) -> Vec<Chunk> {
    let (mut chunks, Range { mut start, mut end }) = (Vec::new(), unpacked.offsets());
    let mut add_gap = |offsets: Range<i64>| {
        if !offsets.is_empty() {
            let records = std::mem::replace(&mut start, offsets.end)..offsets.start;
            chunks.extend([
                Chunk { offsets: records, is_gap: false },
                Chunk { offsets, is_gap: true },
            ]);
        }
    };
    let (mut count, mut bytes) = (0, HEADER_BYTES);
    'all: for offsets in free {
        let mut next = offsets.start;
        for (offset, size) in unpacked.sizes(offsets.clone()) {
            add_gap(std::mem::replace(&mut next, offset + 1)..offset);
            (count, bytes) = (count + 1, bytes + size);
            let is_too_large = bytes > budget.bytes && !(budget.is_empty && count == 1);
            if is_too_large || budget.wanted.is_exact && count > budget.wanted.records {
                end = offset;
                break 'all;
            }
        }
        add_gap(next..offsets.end);
    }
    chunks.push(Chunk { offsets: start..end, is_gap: false });
    chunks.retain(|it| !it.offsets.is_empty());
    chunks
}
