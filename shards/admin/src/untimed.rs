//! Corrects a search by time for records without a timestamp, which ListOffsets never finds.
//!
//! Such a record counts as older than a time only if an older record follows it. No API returns the
//! timestamp at an offset, so this fetches records, which also works with Apache Kafka. A partition
//! whose records all have timestamps costs one batch.

use std::ops::{ControlFlow, Range};

use client::{checked, fetch, text, with_retries, Cluster, ClusterError, Error};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::MetadataRequest;
use net::batch::Batches;
use net::decompress::decompressed_max_bytes;
use net::{record_scan, ErrorCode};

use crate::offsets::{self, Offsets, EARLIEST};
use crate::only;

/// In place of a time, it finds the first record with the largest timestamp (KIP-734).
const MAX_TIMESTAMP: i64 = -3;
const FETCH_BYTES: i32 = 1 << 20;
/// Before a deletion, for all partitions together.
const FETCHES_MAX: usize = 256;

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
        let mut found = Boundaries::default();
        for (&number, &end) in ends {
            let leader = leaders.get(&number).copied().flatten();
            let log = Log { cluster, topic: (topic, described.topic_id), number, leader };
            let hit = Some(hits[&number]).filter(|hit| (0..end).contains(hit));
            let passed = firsts[&number]..hit.unwrap_or(end);
            let fetches = (purpose == Purpose::Deleting).then(|| FETCHES_MAX.div_ceil(ends.len()));
            let (offset, warning) = match log.boundary(passed.clone(), fetches).await {
                Err(error) if !error.is_retriable() => log.estimate(passed).await?,
                outcome => outcome?,
            };
            found.offsets.insert(number, offset);
            found.warnings.extend(warning.map(|warning| format!("{} {warning}", log.name())));
        }
        Ok(found)
    };
    Box::pin(with_retries(cluster, attempt)).await
}

struct Log<'a, C> {
    cluster: &'a C,
    topic: fetch::Topic<'a>,
    number: i32,
    leader: Option<i32>,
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

impl<C: Cluster> Log<'_, C> {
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

    /// Reads until it has a record, because compaction leaves gaps and empty batches.
    async fn read(&self, range: Range<i64>, max_bytes: i32) -> Result<Sample, C::Error> {
        let mut sample = Sample { next: range.start, ..Sample::default() };
        while sample.next < range.end && sample.first_untimed.or(sample.last_timed).is_none() {
            let (name, from) = (self.name(), sample.next);
            let wanted = (self.topic, fetch::partition(self.number, from, max_bytes));
            let request = fetch::request([wanted], max_bytes, false);
            let response = self.cluster.request(self.leader, request).await?;
            checked(&name, response.error_code, None)?;
            let data = only(&name, only(&name, response.responses)?.partitions)?;
            checked(&name, data.error_code, None)?;
            for batch in Batches::new(data.records.unwrap_or_default()).flatten() {
                let scanned = record_scan::scan(&batch, decompressed_max_bytes(&batch), |seen| {
                    match seen.timestamp {
                        _ if !range.contains(&seen.offset) => {}
                        ..0 => _ = sample.first_untimed.get_or_insert(seen.offset),
                        _ => sample.last_timed = Some(seen.offset),
                    }
                    ControlFlow::Continue(())
                });
                checked(&name, scanned.map_or(ErrorCode::InvalidRecord.code(), |()| 0), None)?;
                sample.next = sample.next.max(batch.header.next_offset());
            }
            // A quota empties a response.
            let throttle_ms = response.throttle_time_ms.max(0) as u64;
            if throttle_ms > 0 {
                self.cluster.shard().sleep(std::time::Duration::from_millis(throttle_ms)).await;
            } else if sample.next == from {
                return Err(Error::Missing(name).into());
            }
        }
        Ok(sample)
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
            "could not be checked for records without a timestamp, which needs the permission \
             Read; all before offset {offset} count as older"
        );
        Ok((offset, Some(warning)))
    }

    fn name(&self) -> String {
        format!("partition {} of topic `{}`", self.number, self.topic.0)
    }
}
