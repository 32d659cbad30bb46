//! The lag in seconds for `group describe`, as `shards/src/shard/lag` defines it.
//!
//! No Kafka API returns the timestamp at an offset, so it fetches batches of each partition that
//! lags. That also works with Apache Kafka, and needs the permission Read. The partitions of a leader
//! share the requests for their first batches. What cannot be read in time stays unknown, and never
//! fails the command.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use admin::concurrently;
use client::fetch;
use kafka_protocol::messages::fetch_response::PartitionData;
use net::batch::{Batch, Batches};
use net::builder::Marker;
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
/// Partitions of a leader. Those that wait for a bucket must not use up the time of the others.
const AT_ONCE: usize = 16;
/// What a partition may get of a shared request. It asks for the next size if its first batch does not fit.
const SHARES_BYTES: [i32; 5] = [4 << 10, 16 << 10, 64 << 10, 256 << 10, 1 << 20];
const SHARED_MAX_BYTES: i32 = 8 << 20;

/// The offsets of a partition that a group has not committed, up to the high watermark.
#[derive(Clone, Copy)]
pub(super) struct Unread<'a> {
    pub session: &'a Session,
    pub leader: i32,
    pub topic: &'a str,
    pub number: i32,
    pub start: i64,
    pub end: i64,
}

pub(super) async fn seconds(
    session: &Session,
    mut unread: Vec<Unread<'_>>,
) -> BTreeMap<(String, i32), f64> {
    let ages = RefCell::new(BTreeMap::new());
    let measure = async |(it, first): (Unread<'_>, Option<Fetched>)| {
        let age = it.age_ms(first).await.map(|ms| ((it.topic.into(), it.number), ms as f64 / 1e3));
        ages.borrow_mut().extend(age);
        Ok::<_, ()>(())
    };
    let of_leader = async |all: &[Unread<'_>]| {
        let (mut left, mut slow) = (all.to_vec(), Vec::new());
        for share in SHARES_BYTES {
            for some in std::mem::take(&mut left).chunks((SHARED_MAX_BYTES / share) as usize) {
                let mut quick = Vec::new();
                for (it, first) in fetch_all(some, [share, SHARED_MAX_BYTES], true).await {
                    match first.batches.is_empty() {
                        true if it.start < first.last_stable_offset => left.push(it),
                        true => slow.push(it),
                        false => quick.push((it, Some(first))),
                    }
                }
                let _ = concurrently(AT_ONCE, quick, &measure).await;
            }
        }
        concurrently(AT_ONCE, slow.into_iter().chain(left).map(|it| (it, None)), &measure).await
    };
    unread.sort_by_key(|it| it.leader);
    let leaders = unread.chunk_by(|left, right| left.leader == right.leader).map(of_leader);
    let _ = session.shard().timeout(TIME_MAX, rt::join_all(leaders)).await;
    ages.take()
}

/// One Fetch from the starts of some partitions of a leader, with the limits for each and for all. It leaves out
/// those that fail.
async fn fetch_all<'a>(
    some: &[Unread<'a>],
    [each_bytes, max_bytes]: [i32; 2],
    reads_committed: bool,
) -> Vec<(Unread<'a>, Fetched)> {
    let wanted = some
        .iter()
        .map(|it| ((it.topic, Uuid::nil()), fetch::partition(it.number, it.start, each_bytes)));
    let request = fetch::request(wanted, max_bytes, reads_committed).with_max_wait_ms(0);
    let (Unread { session, leader, .. }, versions) = (some[0], FETCH_VERSION..=FETCH_VERSION);
    let response = session.send(Some(leader), &request, versions, TIME_MAX).await;
    let asked = BTreeMap::from_iter(some.iter().map(|it| ((it.topic, it.number), *it)));
    let mut found = Vec::new();
    for topic in response.map(|it| it.responses).unwrap_or_default() {
        for data in topic.partitions.into_iter().filter(|it| it.error_code == 0) {
            let unread = asked.get(&(topic.topic.as_str(), data.partition_index));
            found.extend(unread.map(|it| (*it, Fetched::of(data))));
        }
    }
    found
}

struct Fetched {
    batches: Vec<Batch>,
    aborted: Vec<AbortedTransaction>,
    last_stable_offset: i64,
}

impl Fetched {
    fn of(data: PartitionData) -> Fetched {
        let batches = Batches::new(data.records.unwrap_or_default()).map_while(Result::ok);
        let aborted =
            data.aborted_transactions.into_iter().flatten().map(|it| AbortedTransaction {
                producer_id: it.producer_id.0,
                first_offset: it.first_offset,
                marker_offset: i64::MAX,
            });
        let last_stable_offset = data.last_stable_offset;
        Fetched { batches: batches.collect(), aborted: aborted.collect(), last_stable_offset }
    }
}

impl Unread<'_> {
    /// `first` has committed batches from the start on, if they are fetched already.
    async fn age_ms(&self, mut first: Option<Fetched>) -> Option<i64> {
        let (shard, mut search) = (self.session.shard(), Search::starting_at(self.start));
        // A broker lists aborted transactions only below the last stable offset.
        let (mut stable, mut aborted_later) = (i64::MAX, Vec::new());
        while !search.is_over(self.end) {
            let is_stable = search.offset < stable;
            let max_bytes = if search.offset == self.start { 1 } else { STEP_BYTES };
            let mut fetched = match first.take() {
                Some(first) => first,
                None => self.fetch(search.offset, max_bytes, is_stable).await?,
            };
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
        search.age_ms(self.end, shard.wall_ms())
    }

    /// Reads on to the next marker of a producer. The inner value is None if its transaction is committed or open.
    async fn abort_of(
        &self,
        producer_id: i64,
        mut offset: i64,
    ) -> Option<Option<AbortedTransaction>> {
        while offset < self.end {
            for Batch { header, bytes } in self.fetch(offset, STEP_BYTES, false).await?.batches {
                let marker =
                    Marker::read(&header, &bytes).filter(|_| header.producer_id == producer_id);
                if let Some((marker, _)) = marker {
                    // The search has passed the producer's earlier transactions.
                    let (first_offset, marker_offset) = (0, header.base_offset);
                    let aborted = AbortedTransaction { producer_id, first_offset, marker_offset };
                    return Some((marker == Marker::Abort).then_some(aborted));
                }
                offset = header.next_offset();
            }
        }
        Some(None)
    }

    async fn fetch(&self, start: i64, max_bytes: i32, reads_committed: bool) -> Option<Fetched> {
        let from = [Unread { start, ..*self }];
        let (_, fetched) = fetch_all(&from, [max_bytes; 2], reads_committed).await.pop()?;
        if fetched.batches.is_empty() && (start < fetched.last_stable_offset || !reads_committed) {
            self.session.shard().sleep(LOADING_PAUSE).await;
        }
        Some(fetched)
    }
}
