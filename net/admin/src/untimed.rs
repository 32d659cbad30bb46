//! Corrects a search by time, because ListOffsets finds transaction markers, and never finds a record
//! without a timestamp.
//!
//! A marker has the time of its commit, whatever its records have, so the search continues behind it.
//! A record without a timestamp counts as older than a time only if an older record follows it. No API
//! returns the timestamp at an offset, so this fetches records, which also works with Apache Kafka. A
//! partition with neither costs two batches.

use std::cell::{Cell, RefCell};
use std::ops::{ControlFlow, Range};
use std::time::Duration;

use client::{checked, fetch, text, with_retries, Cluster};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::MetadataRequest;
use net::batch::{Batch, BatchHeader, Batches};
use net::decompress::decompressed_max_bytes;
use net::{record_scan, ErrorCode};
use rt::Instant;

use crate::offsets::{self, Offsets, EARLIEST};
use crate::{concurrently, only};

/// In place of a time, it finds the first record with the largest timestamp (KIP-734).
const MAX_TIMESTAMP: i64 = -3;
const FETCH_BYTES: i32 = 1 << 20;
/// Before a deletion, for all partitions together.
const FETCHES_MAX: usize = 256;
/// Each needs a connection, and a read from tiered storage takes several requests to the bucket.
const PARTITIONS_AT_ONCE: usize = 8;
/// Responses are empty while records are on their way from tiered storage.
const LOADING_TIME_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Reading,
    /// Producers may backdate records, so the search also stops at the first record without a
    /// timestamp that [`FETCHES_MAX`] reach, whatever follows it.
    Deleting,
}

#[derive(Default)]
pub struct Boundaries {
    /// The first offset of each partition that is not known to be older than the time.
    pub offsets: Offsets,
    pub warnings: Vec<String>,
}

/// `ends` limit the results. They are older than the search, so that it passes no new record.
pub async fn search<C: Cluster>(
    cluster: &C,
    topic: &str,
    ends: &Offsets,
    time_ms: i64,
    purpose: Purpose,
) -> Result<Boundaries, C::Error> {
    let numbers = Vec::from_iter(ends.keys().copied());
    let attempt = async || {
        let hits = offsets::of(cluster, topic, &numbers, time_ms).await?;
        let firsts = offsets::of(cluster, topic, &numbers, EARLIEST).await?;
        let named = MetadataRequestTopic::default().with_name(Some(text(topic)));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![named]))
            .with_allow_auto_topic_creation(false);
        let described = only(topic, cluster.request(None, request).await?.topics)?;
        let leaders = client::leaders_of(&described);
        let found = RefCell::new(Boundaries::default());
        let until = cluster.shard().now() + Duration::from_millis(C::TIMEOUT_MS as u64);
        let mut led =
            Vec::from_iter(numbers.iter().map(|it| (leaders.get(it).copied().flatten(), *it)));
        led.sort_unstable();
        let search = async |(leader, number): (Option<i32>, i32)| {
            let (end, is_denied) = (ends[&number], Cell::new(false));
            let log =
                Log { cluster, topic: (topic, described.topic_id), number, leader, is_denied };
            let hit = Some(hits[&number]).filter(|hit| (0..end).contains(hit));
            let passed = firsts[&number]..hit.unwrap_or(end);
            let fetches = (purpose == Purpose::Deleting).then(|| FETCHES_MAX.div_ceil(ends.len()));
            let corrected = async {
                let (recent, cut_short) = log.first_recent(passed.end..end, time_ms, until).await?;
                let (offset, warning) = log.boundary(passed.start..recent, fetches).await?;
                Ok::<_, C::Error>((offset, warning.or(cut_short)))
            };
            let (offset, warning) = match corrected.await {
                Err(_) if log.is_denied.get() => log.estimate(passed).await?,
                outcome => outcome?,
            };
            let mut found = found.borrow_mut();
            found.offsets.insert(number, offset);
            found.warnings.extend(warning.map(|warning| format!("{} {warning}", log.name())));
            Ok::<_, C::Error>(())
        };
        concurrently(PARTITIONS_AT_ONCE, led, search).await?;
        Ok(found.take())
    };
    Box::pin(with_retries(cluster, attempt)).await
}

struct Log<'a, C> {
    cluster: &'a C,
    topic: fetch::Topic<'a>,
    number: i32,
    leader: Option<i32>,
    is_denied: Cell<bool>,
}

/// An offset, and a warning about it.
type Boundary = (i64, Option<String>);

/// What was read of a range of offsets, up to `next`.
#[derive(Default)]
struct Sample {
    first_untimed: Option<i64>,
    last_timed: Option<i64>,
    next: i64,
}

impl Sample {
    /// For a batch that is too large to be decompressed.
    fn note_header(&mut self, header: &BatchHeader, range: &Range<i64>) {
        match header.timestamp_of(0) {
            ..0 => _ = self.first_untimed.get_or_insert(header.base_offset.max(range.start)),
            _ => self.last_timed = Some(header.next_offset().min(range.end) - 1),
        }
    }
}

/// The first record of a batch from an offset on that is as recent as a time. In a batch that cannot be
/// read, it may be any.
fn recent_in(batch: &Batch, from: i64, time_ms: i64) -> Option<i64> {
    if batch.header.is_control() || record_scan::max_timestamp(batch) < time_ms {
        return None;
    }
    let mut found = None;
    let scanned = record_scan::scan(batch, decompressed_max_bytes(batch), |seen| {
        found = (seen.offset >= from && seen.timestamp >= time_ms).then_some(seen.offset);
        found.map_or(ControlFlow::Continue(()), |_| ControlFlow::Break(()))
    });
    scanned.map_or(Some(batch.header.base_offset.max(from)), |()| found)
}

impl<C: Cluster> Log<'_, C> {
    /// The first record of a range that is as recent as a time, or else its end. The range begins at
    /// what ListOffsets has found. After `until`, the offset that is reached has to do.
    async fn first_recent(
        &self,
        mut open: Range<i64>,
        time_ms: i64,
        until: Instant,
    ) -> Result<Boundary, C::Error> {
        for fetches in 0_u64.. {
            if open.is_empty() {
                break;
            }
            if fetches > 1 && self.cluster.shard().now() >= until {
                let warning = format!(
                    "has too many older records behind a recent transaction marker; the search \
                     has stopped at offset {}, where older records may follow",
                    open.start
                );
                return Ok((open.start, Some(warning)));
            }
            for batch in self.fetch(open.start, if fetches == 0 { 1 } else { FETCH_BYTES }).await? {
                if let Some(offset) = recent_in(&batch, open.start, time_ms) {
                    return Ok((offset.min(open.end), None));
                }
                open.start = open.start.max(batch.header.next_offset());
            }
        }
        Ok((open.end, None))
    }

    /// `passed` are the offsets that ListOffsets has passed. `fetches` read from their beginning.
    async fn boundary(
        &self,
        passed: Range<i64>,
        fetches: Option<usize>,
    ) -> Result<Boundary, C::Error> {
        let mut unread = passed.start..self.untimed_tail(passed.clone()).await?;
        for _ in 0..fetches.unwrap_or(0) {
            let sample = self.read(unread.clone(), FETCH_BYTES).await?;
            unread = sample.next..sample.first_untimed.unwrap_or(unread.end);
        }
        let Range { start, end } = unread;
        let warning = if end < passed.end {
            Some(format!(
                "has a record without a timestamp at offset {end}, which counts as recent"
            ))
        } else {
            fetches.filter(|_| start < end).map(|_| {
                format!("was checked for records without a timestamp only up to offset {start}, and just before {end}")
            })
        };
        Ok((end, warning))
    }

    /// Where the last records of a range begin that have no timestamp. The steps back double, and
    /// then bisect. They may pass records with a timestamp, which only makes the result earlier.
    async fn untimed_tail(&self, mut open: Range<i64>) -> Result<i64, C::Error> {
        let (mut tail, mut step) = (open.end, 1_i64);
        while !open.is_empty() {
            let from = open.end - step.min((open.end - open.start + 1) / 2);
            let sample = self.read(from..open.end, 1).await?;
            match sample.last_timed {
                Some(offset) => open.start = offset + 1,
                None => (open.end, tail) = (from, sample.first_untimed.unwrap_or(tail)),
            }
            step = step.saturating_mul(2);
        }
        Ok(tail)
    }

    /// Reads until it has a record, because markers are none, and compaction leaves gaps and empty batches.
    async fn read(&self, range: Range<i64>, max_bytes: i32) -> Result<Sample, C::Error> {
        let mut sample = Sample { next: range.start, ..Sample::default() };
        while sample.next < range.end && sample.first_untimed.or(sample.last_timed).is_none() {
            for batch in self.fetch(sample.next, max_bytes).await? {
                sample.next = sample.next.max(batch.header.next_offset());
                if batch.header.is_control() {
                    continue;
                }
                let scanned = record_scan::scan(&batch, decompressed_max_bytes(&batch), |seen| {
                    match seen.timestamp {
                        _ if !range.contains(&seen.offset) => {}
                        ..0 => _ = sample.first_untimed.get_or_insert(seen.offset),
                        _ => sample.last_timed = Some(seen.offset),
                    }
                    ControlFlow::Continue(())
                });
                if scanned.is_err() && batch.header.base_offset < range.end {
                    sample.note_header(&batch.header, &range);
                }
            }
        }
        Ok(sample)
    }

    /// Some batches, of which the last ends behind this offset.
    async fn fetch(&self, from: i64, max_bytes: i32) -> Result<Vec<Batch>, C::Error> {
        let (shard, name) = (self.cluster.shard(), self.name());
        let mut until = shard.now() + LOADING_TIME_MAX;
        loop {
            let wanted = (self.topic, fetch::partition(self.number, from, max_bytes));
            let request = fetch::request([wanted], max_bytes, false);
            let response = self.cluster.request(self.leader, request).await?;
            checked(&name, response.error_code, None)?;
            let data = only(&name, only(&name, response.responses)?.partitions)?;
            self.is_denied.set(data.error_code == ErrorCode::TopicAuthorizationFailed.code());
            // Retention has moved the log start. The other error has the search begin again.
            let is_deleted = data.error_code == ErrorCode::OffsetOutOfRange.code();
            let code =
                if is_deleted { ErrorCode::OffsetNotAvailable.code() } else { data.error_code };
            checked(&name, code, None)?;
            let batches = Vec::from_iter(Batches::new(data.records.unwrap_or_default()).flatten());
            // A quota empties a response.
            if response.throttle_time_ms > 0 {
                shard.sleep(Duration::from_millis(response.throttle_time_ms as u64)).await;
                until = shard.now() + LOADING_TIME_MAX;
            }
            if batches.last().is_some_and(|it| it.header.next_offset() > from) {
                return Ok(batches);
            }
            if shard.now() >= until {
                let why = text("its records do not arrive; check the bucket with `backup status`");
                checked(&name, ErrorCode::UnknownServerError.code(), Some(&why))?;
            }
        }
    }

    /// Without the records, ListOffsets still shows if the first or the last ones lack timestamps.
    async fn estimate(&self, passed: Range<i64>) -> Result<Boundary, C::Error> {
        let at = async |time| {
            let found = offsets::of(self.cluster, self.topic.0, &[self.number], time).await;
            found.map(|found| found[&self.number])
        };
        let offset = match passed.contains(&at(0).await?) {
            true => (at(MAX_TIMESTAMP).await? + 1).clamp(passed.start, passed.end),
            false => passed.start,
        };
        let warning = format!(
            "could not be checked for records without a timestamp and for transaction markers, \
             which needs the permission Read; all before offset {offset} count as older"
        );
        Ok((offset, Some(warning)))
    }

    fn name(&self) -> String {
        format!("partition {} of topic `{}`", self.number, self.topic.0)
    }
}
