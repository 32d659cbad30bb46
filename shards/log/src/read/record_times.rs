//! Reads the timestamps of records where the headers of their batches cannot be trusted.
//!
//! The largest timestamps in maps and indexes come from batch headers. The header of a compressed
//! batch that was not validated is as the producer wrote it, so it may *understate* the time of its
//! records. For batches that are not known to be validated, a second witness is the time of
//! a segment's last write: its records are usually not newer than that. Records are read only where
//! the two disagree about a decision, and the results stay in memory. Belongs to one shard.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use net::batch::{Batch, TimestampType};
use net::compress::Codec;
use net::decompress::SCANNED_MAX_BYTES;
use net::record_scan::largest_timestamp;

use super::lookup::{look_inside, TimeHit};
use super::{ReadError, ReadRequest, ReadResponse};
use crate::partition::PartitionLog;
use crate::types::{Offset, RecordSearch};

/// The size of a [`Span`].
const SPAN_BYTES: u64 = 1 << 20;
/// A search samples this much at the start of a segment that is not known to understate its times.
const SAMPLE_BYTES: u64 = 4 << 20;
/// What one search reads at most for such samples.
const SAMPLES_MAX_BYTES: u64 = 32 << 20;
/// A search expects that the clocks of producers are at most this far ahead.
const CLOCK_SKEW_MS: i64 = 60_000;

/// What the headers and the broker's clock say about the age of a segment.
#[derive(Clone)]
pub(crate) struct SegmentTimes {
    pub offsets: Range<Offset>,
    /// The largest timestamp in the batch headers; -1 for none.
    pub max_timestamp: i64,
    /// The wall clock at or after its last write.
    pub written_ms: i64,
}

/// What this process has learned about the times of a log's records.
#[derive(Default)]
pub(crate) struct RecordTimes {
    /// By first offset. Compaction only removes records, so their times remain upper bounds.
    spans: BTreeMap<Offset, Span>,
    /// The base offsets of segments in which an understating header was seen.
    pub understating: BTreeSet<Offset>,
    validated_from: Option<Offset>,
}

/// Consecutive batches whose records were read.
#[derive(Clone, Copy)]
struct Span {
    end: Offset,
    bytes: u64,
    /// The largest timestamp of its records; -1 for none.
    newest_ms: i64,
    understates: bool,
}

impl SegmentTimes {
    /// The time from which the segment's age counts, according to its headers.
    pub(crate) fn newest_ms(&self) -> i64 {
        if self.max_timestamp < 0 {
            self.written_ms
        } else {
            self.max_timestamp
        }
    }

    /// The same, if neither witness may be ignored.
    pub(crate) fn latest_ms(&self) -> i64 {
        self.max_timestamp.max(self.written_ms)
    }
}

impl PartitionLog {
    /// The headers of the batches from this offset on have the largest timestamps of their records.
    pub fn set_validated_from(&self, offset: Option<Offset>) {
        self.inner.record_times.borrow_mut().validated_from = offset;
    }

    /// The offset below which headers may understate.
    fn doubtful_end(&self) -> Offset {
        self.inner.record_times.borrow().validated_from.unwrap_or(Offset(i64::MAX))
    }

    /// A time for the newest record of a segment that is on the correct side of `threshold_ms`. If the
    /// records are needed and cannot be read, the segment counts as new.
    pub(crate) async fn checked_newest_ms(&self, segment: &SegmentTimes, threshold_ms: i64) -> i64 {
        let (mut from, mut max_timestamp) = (segment.offsets.start.max(self.log_start()), -1);
        let agrees = (segment.newest_ms() < threshold_ms) == (segment.written_ms < threshold_ms);
        if agrees || from >= self.doubtful_end() {
            return segment.newest_ms();
        }
        while from < segment.offsets.end && max_timestamp < threshold_ms.max(0) {
            let Ok(span) = self.span(from..segment.offsets.end).await else {
                return segment.latest_ms();
            };
            (from, max_timestamp) = (span.end, max_timestamp.max(span.newest_ms));
        }
        SegmentTimes { max_timestamp, ..segment.clone() }.newest_ms()
    }

    /// The first record below `up_to` with at least this timestamp, among the spans that understate
    /// their times. A search by headers may miss it.
    pub(super) async fn first_understated(
        &self,
        timestamp: i64,
        up_to: Offset,
        search: &dyn RecordSearch,
    ) -> Result<Option<TimeHit>, ReadError> {
        let (mut spans, log_start) =
            (Understated::new(self, timestamp, up_to).await, self.log_start());
        while let Some((offsets, _)) = spans.next().await {
            for batch in self.batches(offsets, u64::MAX).await?.batches {
                // Consumers cannot read the records of a malformed batch either.
                if let Ok(Some(hit)) = look_inside(&batch, timestamp, log_start, search) {
                    return Ok(Some(hit).filter(|hit| hit.offset < up_to));
                }
                self.inner.context.shard.yield_now().await;
            }
        }
        Ok(None)
    }

    /// The largest timestamp of the spans that understate their times, if it is at least `timestamp`.
    pub(super) async fn newest_understated(&self, timestamp: i64) -> Option<i64> {
        let (mut spans, mut newest) =
            (Understated::new(self, timestamp, self.log_end()).await, None);
        while let Some((_, newest_ms)) = spans.next().await {
            newest = newest.max(Some(newest_ms));
        }
        newest
    }

    /// The span that begins with these offsets, from memory or from its records.
    async fn span(&self, offsets: Range<Offset>) -> Result<Span, ReadError> {
        let (context, from) = (&self.inner.context, offsets.start);
        if let Some(known) = self.known_span(from) {
            return Ok(known);
        }
        let _turn = context.decompression.acquire(1).await;
        // Concurrent searches read a span once.
        if let Some(known) = self.known_span(from) {
            return Ok(known);
        }
        let ReadResponse { batches, bytes, next_offset: end, .. } =
            self.batches(offsets, SPAN_BYTES).await?;
        if batches.is_empty() {
            // Compaction has merged the rest of the segment into a gap batch.
            return Err(ReadError::Removed);
        }
        let examined = context.shard.blocking(move || examine(batches)).await;
        let (newest_ms, understates) = examined.map_err(std::io::Error::other)?;
        let (span, log_start) = (Span { end, bytes, newest_ms, understates }, self.log_start());
        let mut times = self.inner.record_times.borrow_mut();
        while let Some(deleted) = times.spans.first_entry().filter(|it| *it.key() < log_start) {
            deleted.remove();
        }
        times.spans.insert(from, span);
        Ok(span)
    }

    fn known_span(&self, from: Offset) -> Option<Span> {
        self.inner.record_times.borrow().spans.get(&from).copied()
    }

    async fn batches(
        &self,
        offsets: Range<Offset>,
        max_bytes: u64,
    ) -> Result<ReadResponse, ReadError> {
        let (from, up_to) = (offsets.start.max(self.log_start()), offsets.end);
        self.read(ReadRequest { from, up_to, max_bytes, at_least_one: true }).await
    }
}

/// The largest timestamp of the records in these batches, and whether a header understates one.
fn examine(batches: Vec<Bytes>) -> (i64, bool) {
    let (mut newest_ms, mut understates) = (-1, false);
    for batch in batches.into_iter().filter_map(|mut bytes| Batch::split_from(&mut bytes).ok()) {
        let header = &batch.header;
        let is_doubtful = header.timestamp_type() == TimestampType::CreateTime
            && (header.codec() != Some(Codec::None) || header.lacks_max_timestamp());
        let largest = match is_doubtful {
            true => largest_timestamp(&batch, SCANNED_MAX_BYTES),
            false => header.max_timestamp,
        };
        newest_ms = newest_ms.max(largest);
        understates |= largest > header.max_timestamp;
    }
    (newest_ms, understates)
}

/// Iterates over the spans that understate their times and have a record of at least `timestamp`.
/// It reads all of a segment that is known to have such headers, and samples the others.
struct Understated<'a> {
    log: &'a PartitionLog,
    timestamp: i64,
    up_to: Offset,
    /// The segments that are left; the present one is the last.
    segments: Vec<SegmentTimes>,
    from: Offset,
    /// What was passed of the present segment.
    passed_bytes: u64,
    /// What was read for samples.
    sampled_bytes: u64,
}

impl<'a> Understated<'a> {
    async fn new(log: &'a PartitionLog, timestamp: i64, up_to: Offset) -> Understated<'a> {
        let (mut segments, up_to) = (Vec::new(), up_to.min(log.doubtful_end()));
        for (_, times) in log.segment_times(up_to).await.unwrap_or_default().into_iter().rev() {
            if times.written_ms.saturating_add(CLOCK_SKEW_MS) >= timestamp {
                segments.push(times);
            }
        }
        let from = log.log_start();
        Understated { log, timestamp, up_to, segments, from, passed_bytes: 0, sampled_bytes: 0 }
    }

    /// The offsets of the next span, and its largest timestamp.
    async fn next(&mut self) -> Option<(Range<Offset>, i64)> {
        loop {
            let segment = self.segments.last()?.clone();
            let from = self.from.max(segment.offsets.start);
            let Some(span) = self.span_of(&segment, from).await else {
                self.segments.pop();
                self.passed_bytes = 0;
                continue;
            };
            (self.from, self.passed_bytes) = (span.end, self.passed_bytes + span.bytes);
            if span.understates {
                self.log.inner.record_times.borrow_mut().understating.insert(segment.offsets.start);
                if span.newest_ms >= self.timestamp {
                    return Some((from..span.end, span.newest_ms));
                }
            }
        }
    }

    /// `None` if the rest of the segment is skipped. Corruption is left to the readers that need the batches.
    async fn span_of(&mut self, segment: &SegmentTimes, from: Offset) -> Option<Span> {
        if from >= segment.offsets.end.min(self.up_to) {
            return None;
        }
        if let Some(known) = self.log.known_span(from) {
            return Some(known);
        }
        let is_sample =
            !self.log.inner.record_times.borrow().understating.contains(&segment.offsets.start);
        // The first span of a segment without any timestamp is always worth a read.
        let is_affordable = self.sampled_bytes < SAMPLES_MAX_BYTES
            || (segment.max_timestamp < 0 && self.passed_bytes == 0);
        if is_sample && (self.passed_bytes >= SAMPLE_BYTES || !is_affordable) {
            return None;
        }
        let span = self.log.span(from..segment.offsets.end).await.ok()?;
        self.sampled_bytes += if is_sample { span.bytes } else { 0 };
        Some(span)
    }
}
