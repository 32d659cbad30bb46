//! Fetches the partitions of one link from one broker of the source, as a consumer without a group.
//!
//! The next request goes out as soon as a response is proposed, before it is committed. A fetch session
//! leaves out idle partitions. A new session is opened if a partition is unverified, or lags and
//! got no batch.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use admin::offsets::{EARLIEST, LATEST};
use bytes::Buf;
use client::fetch::{self, FetchSession};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::FetchResponse;
use net::batch::LENGTH_PREFIX_BYTES;
use net::ErrorCode;
use shards::{Broker, META_SHARD};

use super::mirrored::{Asked, Mirrored};
use crate::source::{refusal, Source, Trouble};
use crate::Links;

const RESPONSE_MIN_BYTES: usize = 4 << 10;
const SHORT_RESPONSE_BYTES: usize = 64 << 10;
const RESPONSE_MAX_BYTES: usize = 16 << 20;
/// For the responses of all fetchers of a link on one shard, if the node has the memory. A single batch may be longer.
const SHARD_MAX_BYTES: usize = 64 << 20;
/// Responses grow while they take less than this, and shrink if they take much more.
const RESPONSE_TIME: Duration = Duration::from_secs(2);
/// How long the source waits for records.
const WAIT_MS: i32 = 250;
/// After a short response, so that small writes are fetched together.
const TAIL_PAUSE: Duration = Duration::from_millis(5);
const TAIL_PAUSE_PER_PARTITION: Duration = Duration::from_micros(20);
const THROTTLE_MAX_MS: i32 = 30_000;

type Round = Vec<(Rc<Mirrored>, Asked)>;

/// Runs until it is dropped.
pub(super) async fn run(broker: Broker, source: Rc<Source>, link: Arc<str>, id: i32) {
    let (links, shard) = (Links::of(&broker), broker.shard());
    let all_max_bytes = broker.pools().transfer_bytes().min(SHARD_MAX_BYTES as u64) as usize;
    let mut max_bytes = 1 << 20;
    let mut session = FetchSession::default();
    loop {
        let mut partitions = links.partitions_of(&link);
        let fetchers =
            BTreeSet::from_iter(partitions.iter().filter_map(|it| Some(it.leader()?.broker))).len();
        partitions.retain(|it| it.leader().is_some_and(|leader| leader.broker == id));
        // The source fills a response in this order, and only its first batch may exceed the limits.
        partitions.sort_by_key(|it| it.served_at.get());
        let mut round = Round::new();
        for partition in partitions {
            round.extend(partition.prepare(&broker).await.map(|asked| (partition, asked)));
        }
        if round.is_empty() {
            shard.sleep(super::PAUSE).await;
            continue;
        }
        let rate = broker.metadata().with_image(|image| {
            image.links().by_name.get(&link).map_or(0, |it| it.bytes_per_second)
        });
        let of_rate = if rate == 0 { usize::MAX } else { (rate / 4) as usize };
        max_bytes = max_bytes
            .min(all_max_bytes / fetchers)
            .min(of_rate)
            .clamp(RESPONSE_MIN_BYTES, RESPONSE_MAX_BYTES);
        let began = shard.now();
        let response = match fetch(&source, id, &mut session, &round, max_bytes).await {
            Ok(response) => response,
            Err(why) => {
                let still_here =
                    round.iter().filter(|(it, asked)| it.leader() == Some(asked.leader));
                still_here.for_each(|(it, _)| it.fail(&broker, Trouble::Passing(why.clone())));
                max_bytes /= 4;
                session.restart();
                continue;
            }
        };
        let took = shard.now().saturating_since(began);
        let (bytes, are_all_served) = take(&broker, &source, &round, &response).await;
        if !are_all_served {
            session.restart();
        }
        if response.throttle_time_ms > 0 && bytes == 0 || took > 4 * RESPONSE_TIME {
            // Kafka sends no records at all if they would exceed its quota.
            max_bytes /= 4;
        } else if took < RESPONSE_TIME && 2 * bytes >= max_bytes {
            max_bytes *= 2;
        }
        let mut pause =
            Duration::from_millis(response.throttle_time_ms.clamp(0, THROTTLE_MAX_MS) as u64);
        drop(response);
        if bytes < SHORT_RESPONSE_BYTES {
            pause = pause.max(TAIL_PAUSE + TAIL_PAUSE_PER_PARTITION * round.len() as u32);
        }
        if rate > 0 && bytes > 0 {
            pause = pause.max(pay(&broker, link.clone(), bytes as f64 / rate as f64).await);
        }
        shard.sleep(pause).await;
    }
}

async fn fetch(
    source: &Source,
    id: i32,
    session: &mut FetchSession,
    round: &Round,
    max_bytes: usize,
) -> Result<FetchResponse, String> {
    if !round.iter().all(|it| it.0.is_verified()) {
        session.restart();
    }
    let wanted = |(it, asked): &(Rc<Mirrored>, Asked)| {
        let partition = fetch::partition(it.number, asked.offset, RESPONSE_MAX_BYTES as i32);
        let partition = partition.with_current_leader_epoch(asked.leader.epoch);
        ((it.mirror.name.to_string(), it.number), (it.mirror.source.0, partition))
    };
    loop {
        let request = session.next(round.iter().map(wanted).collect());
        let request = request.with_max_bytes(max_bytes as i32).with_max_wait_ms(WAIT_MS);
        let response = fetch::send(&*source.session()?, id, &request).await;
        let response = response.map_err(|error| source.explain(&error))?;
        match response.error_code {
            0 => {
                session.advance(response.session_id);
                return with_ids(source, response).await;
            }
            // The source may evict a session at any time.
            _ if request.session_epoch > 0 => session.restart(),
            code => return Err(refusal(code)),
        }
    }
}

/// Kafka before 3.1 fetches by name. A topic that still has its id afterwards was not replaced.
async fn with_ids(source: &Source, mut response: FetchResponse) -> Result<FetchResponse, String> {
    let unnamed = response.responses.iter().filter(|it| it.topic_id.is_nil());
    let names = Vec::from_iter(BTreeSet::from_iter(unnamed.map(|it| it.topic.to_string())));
    if !names.is_empty() {
        let known = source.in_time(source.session()?.metadata(Some(&names), false)).await?.topics;
        for topic in &mut response.responses {
            let same = known.iter().find(|it| it.name.as_ref() == Some(&topic.topic));
            topic.topic_id = same.map(|it| it.topic_id).unwrap_or_default();
        }
    }
    Ok(response)
}

/// Returns the bytes of the response, and whether each partition that is behind has got a batch.
async fn take(
    broker: &Broker,
    source: &Source,
    round: &Round,
    response: &FetchResponse,
) -> (usize, bool) {
    if response.throttle_time_ms > 0 && response.responses.is_empty() {
        return (0, false);
    }
    let mut parts = BTreeMap::new();
    for topic in &response.responses {
        parts.extend(topic.partitions.iter().map(|it| ((topic.topic_id, it.partition_index), it)));
    }
    let now = broker.shard().now();
    let mut are_all_served = true;
    let (mut bytes, mut refused, mut taking) = (0, Round::new(), Vec::new());
    for (partition, asked) in round.iter().filter(|(it, asked)| it.leader() == Some(asked.leader)) {
        let data = parts.remove(&(partition.mirror.source.0, partition.number));
        let has_error = data.is_some_and(|it| it.error_code != 0);
        let needs_more =
            has_error || partition.confirm_end(now, *asked, data.map(|it| it.high_watermark));
        match data.is_some_and(has_batch) {
            true => partition.served_at.set(now),
            false => are_all_served &= !needs_more,
        }
        let Some(data) = data else { continue };
        bytes += data.records.as_ref().map_or(0, |records| records.len());
        match data.error_code {
            0 => taking.push(async move {
                partition
                    .take((broker, source), *asked, data)
                    .await
                    .map_err(|it| partition.fail(broker, it))
            }),
            code if code == ErrorCode::OffsetOutOfRange.code() => {
                refused.push((partition.clone(), *asked))
            }
            code => partition.fail(broker, Trouble::Passing(refusal(code))),
        }
    }
    rt::join_all(taking).await;
    if !refused.is_empty() {
        find_ranges(broker, source, &refused).await;
    }
    (bytes, are_all_served)
}

fn has_batch(data: &PartitionData) -> bool {
    let records = data.records.as_deref().unwrap_or_default();
    let parts = records.split_at_checked(LENGTH_PREFIX_BYTES);
    parts.is_some_and(|(prefix, rest)| (&prefix[8..]).get_u32() as usize <= rest.len())
}

async fn find_ranges(broker: &Broker, source: &Source, refused: &Round) {
    let asked = || refused.iter().map(|(it, asked)| (&*it.mirror.name, it.number, asked.leader));
    let (starts, failure) = source.offsets(asked(), EARLIEST).await;
    let (ends, later_failure) = source.offsets(asked(), LATEST).await;
    let why = failure
        .or(later_failure)
        .unwrap_or_else(|| "the source does not give its offsets".to_owned());
    for (partition, asked) in refused.iter().filter(|(it, asked)| it.leader() == Some(asked.leader))
    {
        let key = (partition.mirror.name.to_string(), partition.number);
        let range = starts
            .get(&key)
            .copied()
            .zip(ends.get(&key).copied())
            .ok_or_else(|| Trouble::Passing(why.clone()));
        if let Err(trouble) = range.and_then(|range| partition.take_range(*asked, range)) {
            partition.fail(broker, trouble);
        }
    }
}

/// Uses so many seconds of the node's rate. Returns how long the caller must wait.
async fn pay(broker: &Broker, link: Arc<str>, seconds: f64) -> Duration {
    let paying = broker.call(META_SHARD, async move |broker| {
        let (now, links) = (broker.shard().now(), Links::of(&broker));
        let mut paid_until = links.paid_until.borrow_mut();
        let until = paid_until.entry(link).or_insert(now);
        // The fetch itself may have taken a part of that time.
        let unused = now.saturating_since(*until).saturating_sub(Duration::from_millis(250));
        *until = *until + unused + Duration::from_secs_f64(seconds);
        until.saturating_since(now)
    });
    paying.await
}
