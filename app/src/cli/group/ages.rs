//! The lag in seconds for `group describe`, as `shards/src/shard/lag` defines it.
//!
//! No Kafka API returns the timestamp at an offset, so it fetches batches of each partition that
//! lags. That also works with Apache Kafka, and needs the permission Read. What cannot be read in
//! time stays unknown, and never fails the command.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use admin::concurrently;
use client::{fetch, Cluster};
use net::batch::{Batch, Batches};
use net::builder::Marker;
use net::ErrorCode;
use shards::log::AbortedTransaction;
use shards::shard::lag::Search;
use uuid::Uuid;

use crate::cli::client::connect::Session;

/// For all partitions together.
const TIME_MAX: Duration = Duration::from_secs(5);
/// The last version that names topics.
const FETCH_VERSION: i16 = 12;
/// What is fetched at once after the first batch.
const STEP_BYTES: i32 = 1 << 20;
/// Between two fetches of records that are on their way from tiered storage.
const LOADING_PAUSE: Duration = Duration::from_millis(20);
/// Topics, and partitions of each. Those that wait for a bucket must not use up the time of the others.
const AT_ONCE: usize = 4;

/// The offsets that a group has not committed, by topic and partition.
pub(super) type Unread = BTreeMap<String, BTreeMap<i32, Range<i64>>>;

pub(super) async fn seconds(session: &Session, unread: Unread) -> BTreeMap<(String, i32), f64> {
    let ages = RefCell::new(BTreeMap::new());
    let of_partition = async |(source, from): (Source<'_>, i64)| {
        let key = (source.topic.to_owned(), source.number);
        match source.age_ms(from).await {
            Ok(ms) => _ = ages.borrow_mut().insert(key, ms as f64 / 1e3),
            // Each denial is a line in the broker's audit log.
            Err(Some(ErrorCode::TopicAuthorizationFailed)) => return Err(()),
            Err(_) => {}
        }
        Ok(())
    };
    let of_topic = async |(topic, partitions): (&String, &BTreeMap<i32, Range<i64>>)| {
        let leaders = session.leaders(topic).await.unwrap_or_default();
        let mut sources = Vec::from_iter(partitions.iter().filter_map(|(&number, offsets)| {
            let leader = (*leaders.get(&number)?)?;
            Some((Source { session, leader, topic, number, end: offsets.end }, offsets.start))
        }));
        sources.sort_by_key(|(source, _)| source.leader);
        let _ = concurrently(AT_ONCE, sources, &of_partition).await;
        Ok::<_, ()>(())
    };
    let _ = session.shard().timeout(TIME_MAX, concurrently(AT_ONCE, &unread, of_topic)).await;
    ages.take()
}

/// One partition, up to its high watermark.
struct Source<'a> {
    session: &'a Session,
    leader: i32,
    topic: &'a str,
    number: i32,
    end: i64,
}

struct Fetched {
    batches: Vec<Batch>,
    aborted: Vec<AbortedTransaction>,
    last_stable_offset: i64,
}

impl Source<'_> {
    async fn age_ms(&self, from: i64) -> Result<i64, Option<ErrorCode>> {
        let (shard, mut search) = (self.session.shard(), Search::starting_at(from));
        // A broker lists aborted transactions only below the last stable offset.
        let (mut stable, mut aborted_later) = (i64::MAX, Vec::new());
        while !search.is_over(self.end) {
            let is_stable = search.offset < stable;
            let max_bytes = if search.offset == from { 1 } else { STEP_BYTES };
            let mut fetched = self.fetch(search.offset, max_bytes, is_stable).await?;
            stable = fetched.last_stable_offset;
            fetched.aborted.extend_from_slice(&aborted_later);
            search.pass(shard, fetched.batches, fetched.aborted).await;
            // The transaction at the last stable offset is open.
            let is_known = is_stable || search.offset == stable;
            if let Some(producer) =
                search.record.and_then(|it| it.transaction).filter(|_| !is_known)
                && let Some(aborted) = self.abort_of(producer, search.offset).await?
            {
                aborted_later.push(aborted);
                search.record = None;
            }
        }
        search.age_ms(self.end, shard.wall_ms()).ok_or(None)
    }

    /// Reads on to the next marker of a producer. None if its transaction is committed or open.
    async fn abort_of(
        &self,
        producer_id: i64,
        mut offset: i64,
    ) -> Result<Option<AbortedTransaction>, Option<ErrorCode>> {
        while offset < self.end {
            for Batch { header, bytes } in self.fetch(offset, STEP_BYTES, false).await?.batches {
                let marker =
                    Marker::read(&header, &bytes).filter(|_| header.producer_id == producer_id);
                if let Some((marker, _)) = marker {
                    // The search has passed the producer's earlier transactions.
                    let (first_offset, marker_offset) = (0, header.base_offset);
                    let aborted = AbortedTransaction { producer_id, first_offset, marker_offset };
                    return Ok((marker == Marker::Abort).then_some(aborted));
                }
                offset = header.next_offset();
            }
        }
        Ok(None)
    }

    async fn fetch(
        &self,
        offset: i64,
        max_bytes: i32,
        reads_committed: bool,
    ) -> Result<Fetched, Option<ErrorCode>> {
        let wanted = ((self.topic, Uuid::nil()), fetch::partition(self.number, offset, max_bytes));
        let request = fetch::request([wanted], max_bytes, reads_committed).with_max_wait_ms(0);
        let versions = FETCH_VERSION..=FETCH_VERSION;
        let response = self.session.send(Some(self.leader), &request, versions, TIME_MAX).await;
        let topics = response.map_err(|_| None)?.responses;
        let data = topics.into_iter().flat_map(|topic| topic.partitions).next().ok_or(None)?;
        if data.error_code != 0 {
            return Err(ErrorCode::from_code(data.error_code));
        }
        let batches =
            Vec::from_iter(Batches::new(data.records.unwrap_or_default()).map_while(Result::ok));
        if batches.is_empty() && (offset < data.last_stable_offset || !reads_committed) {
            self.session.shard().sleep(LOADING_PAUSE).await;
        }
        let aborted =
            data.aborted_transactions.into_iter().flatten().map(|it| AbortedTransaction {
                producer_id: it.producer_id.0,
                first_offset: it.first_offset,
                marker_offset: i64::MAX,
            });
        Ok(Fetched {
            batches,
            aborted: aborted.collect(),
            last_stable_offset: data.last_stable_offset,
        })
    }
}
