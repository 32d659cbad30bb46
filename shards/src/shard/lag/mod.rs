//! Defines consumer lag in seconds, for the metric, the console and `group describe`.
//!
//! It is the age of the first record from the committed offset on that is neither a marker nor
//! aborted. Records of open transactions count. The callers bring the batches: `reader.rs` from a
//! replica or the bucket, and the command from Fetch responses. Any shard.

pub(super) mod reader;

use std::ops::ControlFlow;

use log::AbortedTransaction;
use net::batch::{Batch, BatchHeader};
use net::compress::Codec;
use net::decompress::decompressed_max_bytes;
use net::record_scan::scan;
use rt::Shard;

/// A timestamp may be this far ahead because clocks differ. A later one says nothing about an age.
const CLOCK_SKEW_MS: i64 = 60_000;
/// Longer batches, and compressed ones, are scanned on a thread, so that no client waits for that.
const INLINE_MAX_BYTES: usize = 64 << 10;

/// The search for the record that a group has to process next.
#[derive(Clone, Copy, Debug)]
pub struct Search {
    /// No record before this offset counts. It is that of `record`, if there is one.
    pub offset: i64,
    pub record: Option<Record>,
}

#[derive(Clone, Copy, Debug)]
pub struct Record {
    /// Negative if it has none, or if it cannot be read.
    timestamp_ms: i64,
    /// The producer id, if it is part of a transaction.
    pub transaction: Option<i64>,
}

impl Search {
    pub fn starting_at(offset: i64) -> Search {
        Search { offset, record: None }
    }

    /// Continues with the batches from `offset` on. An aborted transaction ends at its producer's
    /// next marker, so its `marker_offset` may be too high.
    pub async fn pass(
        &mut self,
        shard: &Shard,
        batches: Vec<Batch>,
        mut aborted: Vec<AbortedTransaction>,
    ) {
        for batch in batches {
            let header = batch.header;
            let covers = |it: &AbortedTransaction| {
                it.producer_id == header.producer_id
                    && (it.first_offset..=it.marker_offset).contains(&header.base_offset)
            };
            let transaction = header.is_transactional().then_some(header.producer_id);
            if header.is_control() {
                aborted.retain(|it| !covers(it));
            } else if (transaction.is_none() || !aborted.iter().any(covers))
                && let Some((offset, timestamp_ms)) = first_in(shard, batch, self.offset).await
            {
                *self = Search { offset, record: Some(Record { timestamp_ms, transaction }) };
                return;
            }
            self.offset = self.offset.max(header.next_offset());
        }
    }

    /// `end` is the high watermark.
    pub fn is_over(&self, end: i64) -> bool {
        self.record.is_some() || self.offset >= end
    }

    /// It is 0 only for a group that has caught up, and None if it is unknown.
    pub fn age_ms(&self, end: i64, now_ms: i64) -> Option<i64> {
        let Some(Record { timestamp_ms, .. }) = self.record else {
            return self.is_over(end).then_some(0);
        };
        (0..=now_ms + CLOCK_SKEW_MS).contains(&timestamp_ms).then(|| (now_ms - timestamp_ms).max(1))
    }
}

/// The offset and the timestamp of a batch's first record at or after `from`.
async fn first_in(shard: &Shard, batch: Batch, from: i64) -> Option<(i64, i64)> {
    let header @ BatchHeader { base_offset, record_count, .. } = batch.header;
    if record_count <= 0 || from >= header.next_offset() {
        return None;
    }
    // The base timestamp is that of the first record, unless compaction has changed the batch.
    let is_original = record_count - 1 == header.last_offset_delta && !header.has_delete_horizon();
    if is_original && from <= base_offset {
        return Some((base_offset, header.timestamp_of(0)));
    }
    let unreadable = Some((from, -1));
    let find = move || {
        let mut found = None;
        let scanned = scan(&batch, decompressed_max_bytes(&batch), |seen| {
            found = (seen.offset >= from).then_some((seen.offset, seen.timestamp));
            found.map_or(ControlFlow::Continue(()), |_| ControlFlow::Break(()))
        });
        scanned.map_or(unreadable, |()| found)
    };
    match header.codec() == Some(Codec::None) && header.size_bytes() <= INLINE_MAX_BYTES {
        true => find(),
        false => shard.blocking(find).await.unwrap_or(unreadable),
    }
}
