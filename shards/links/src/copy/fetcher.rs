//! Fetches the partitions of one link from one broker of the source, as a consumer without a group or a session.
//!
//! The next request goes out as soon as a response is proposed, before it is committed.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use admin::offsets::{EARLIEST, LATEST};
use client::{fetch, Cluster};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::FetchResponse;
use net::ErrorCode;
use shards::{Broker, META_SHARD};
use wal::GroupId;

use super::mirrored::{Asked, Mirrored};
use crate::source::{refusal, Source, Trouble};
use crate::Links;

const RESPONSE_MIN_BYTES: usize = 64 << 10;
const RESPONSE_MAX_BYTES: usize = 16 << 20;
/// For the responses of all fetchers of a link on one shard. A single batch may be longer.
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
    let (mut max_bytes, mut served) = (1 << 20, GroupId(0));
    loop {
        let mut partitions = links.partitions_of(&link);
        let fetchers =
            BTreeSet::from_iter(partitions.iter().filter_map(|it| Some(it.leader()?.broker))).len();
        partitions.retain(|it| it.leader().is_some_and(|leader| leader.broker == id));
        // The source fills a response in the order of the request.
        let first = partitions.partition_point(|it| it.group <= served);
        partitions.rotate_left(first);
        let mut round = Round::new();
        for partition in partitions {
            round.extend(partition.prepare(&broker).await.map(|asked| (partition, asked)));
        }
        if round.is_empty() {
            shard.sleep(super::PAUSE).await;
            continue;
        }
        let rate = broker.with_image(|image| {
            image.links().by_name.get(&link).map_or(0, |it| it.bytes_per_second)
        });
        let of_rate = if rate == 0 { usize::MAX } else { (rate / 4) as usize };
        max_bytes = max_bytes
            .min(SHARD_MAX_BYTES / fetchers)
            .min(of_rate)
            .clamp(RESPONSE_MIN_BYTES, RESPONSE_MAX_BYTES);
        let began = shard.now();
        let response = match fetch(&source, id, &round, max_bytes).await {
            Ok(response) => response,
            Err(why) => {
                let still_here =
                    round.iter().filter(|(it, asked)| it.leader() == Some(asked.leader));
                still_here.for_each(|(it, _)| it.fail(&broker, Trouble::Passing(why.clone())));
                max_bytes /= 4;
                continue;
            }
        };
        match shard.now().saturating_since(began) {
            took if took < RESPONSE_TIME => max_bytes *= 2,
            took if took > 4 * RESPONSE_TIME => max_bytes /= 2,
            _ => {}
        }
        let (bytes, last) = take(&broker, &source, &round, &response).await;
        served = last.unwrap_or(served);
        let mut pause =
            Duration::from_millis(response.throttle_time_ms.clamp(0, THROTTLE_MAX_MS) as u64);
        drop(response);
        if bytes < RESPONSE_MIN_BYTES {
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
    round: &Round,
    max_bytes: usize,
) -> Result<FetchResponse, String> {
    let partition = |(it, asked): &(Rc<Mirrored>, Asked)| {
        let partition = fetch::partition(it.number, asked.offset, max_bytes as i32);
        (("", it.mirror.source.0), partition.with_current_leader_epoch(asked.leader.epoch))
    };
    let request = fetch::request(round.iter().map(partition), max_bytes as i32, false);
    let request = request.with_max_wait_ms(WAIT_MS);
    let response =
        source.session()?.request(Some(id), request).await.map_err(|it| source.explain(&it))?;
    match response.error_code {
        0 => Ok(response),
        code => Err(refusal(code)),
    }
}

/// Returns the bytes of the response, and the last partition that has got any.
async fn take(
    broker: &Broker,
    source: &Source,
    round: &Round,
    response: &FetchResponse,
) -> (usize, Option<GroupId>) {
    let mut parts = BTreeMap::new();
    for topic in &response.responses {
        parts.extend(topic.partitions.iter().map(|it| ((topic.topic_id, it.partition_index), it)));
    }
    let length = |data: &PartitionData| data.records.as_ref().map_or(0, |records| records.len());
    let (mut bytes, mut last, mut refused, mut taking) = (0, None, Round::new(), Vec::new());
    for (partition, asked) in round.iter().filter(|(it, asked)| it.leader() == Some(asked.leader)) {
        let Some(data) = parts.remove(&(partition.mirror.source.0, partition.number)) else {
            continue;
        };
        bytes += length(data);
        last = if length(data) > 0 { Some(partition.group) } else { last };
        match data.error_code {
            0 => taking.push(async move {
                partition.take(broker, *asked, data).await.map_err(|it| partition.fail(broker, it))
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
    (bytes, last)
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
