//! Fetch (key 1), versions 4 to 18.
//!
//! KIP-74 (limits of the whole response), KIP-227 (sessions), KIP-320 (epochs), KIP-392 (followers serve
//! consumers), KIP-516 (topic ids from version 13), KIP-595 (diverging epoch), KIP-951 (current leader).
//!
//! Departures: only whole batches are sent. A fetch does not wait for `min_bytes` while a partition
//! has more records than fit.
//! A consumer that names its rack is sent to a follower there
//! without any `replica.selector.class`. Followers do not use Fetch, since replication has its own port.

mod reading;
mod slots;

use std::time::Duration;

use kafka_protocol::messages::{FetchRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::access::Rate;
use net::clients::Sampled;
use net::phases::{Phase, Stopwatch, Timed};
use net::wire::{
    encode_fetch, AbortedTransaction, EpochEnd, FetchPartition, FetchResponseBody, FetchTopic,
};
use net::{ApiKey, ErrorCode, Request, Response};
use uuid::Uuid;

use crate::api::authorization::Caller;
use crate::api::diagnosis::samples;
use crate::api::quotas;
use crate::api::records::current_leaders::{
    awaits_successor, CurrentLeaders, SUCCESSOR_INTERVAL, SUCCESSOR_WAIT_MAX,
};
use crate::fetch::sessions::{Ask, LastResponse, Plan, SessionRequest, TopicKey};
use crate::fetch::FetchedPartition;
use crate::shard::health::{Failures, Operation};
use crate::shard::stats::Stats;
use crate::shard::Broker;
use reading::{read_until_enough, Limits};
pub(crate) use slots::locate;
use slots::{Consumer, Slot, Slots};

/// From this version on topics are named by id.
const TOPIC_IDS_SINCE: i16 = 13;
/// From this version on consumers can be sent to a follower (KIP-392), so only these know what to do with one.
const FOLLOWERS_SINCE: i16 = 11;
/// `replica_id` of ordinary consumers, and of the debugging consumer.
const CONSUMER_IDS: [i32; 2] = [-1, -2];
/// The time for the last read of a request that has waited until the end of its SASL session.
const LAST_READ_MAX: Duration = Duration::from_secs(5);

pub(crate) async fn handle(broker: Broker, request: Request, body: FetchRequest) -> Response {
    let version = request.version;
    let replica = if version >= 15 { body.replica_state.replica_id } else { body.replica_id };
    let is_foreign_replica = !CONSUMER_IDS.contains(&replica.0);
    if !(0..=1).contains(&body.isolation_level) {
        return refuse(broker.stats(), &request, ErrorCode::InvalidRequest);
    }
    let by_id = version >= TOPIC_IDS_SINCE;
    let now = broker.shard().now();
    let random = broker.shard().random();
    let plan = broker.sessions().borrow_mut().begin(session_request(&body, by_id), now, random);
    let mut plan = match plan {
        Ok(plan) => plan,
        Err(refused) => return refuse(broker.stats(), &request, refused.0),
    };
    let read_committed = body.isolation_level == 1;
    if request.context.takes_sample(Sampled::Fetch, now) {
        samples::note_fetch(
            broker.shard(),
            broker.metadata(),
            &broker.sessions().borrow(),
            &request.context,
            &plan,
            read_committed,
        );
    }
    let quota = quotas::Quota::of(&broker, &request, Rate::Fetch);
    if let Some(throttle_time_ms @ 1..) = quota.as_ref().map(|it| it.charge(&request.context, 0)) {
        // An empty response cannot begin a session.
        let response = FetchResponseBody {
            throttle_time_ms,
            ..empty(if plan.incremental { plan.session_id } else { 0 })
        };
        return Response::Encoded(encode_fetch(response, version));
    }
    let burst_bytes = quota.map_or(u32::MAX, |it| it.burst() as u32);
    let mut limits = Limits::of(
        &body,
        broker.metadata().config().fetch_max_bytes.min(burst_bytes),
        request.context.request_bytes.get(),
    );
    let session_end = request.context.session_end.get();
    if let Some(end) = session_end {
        limits.max_wait = limits.max_wait.min(end.saturating_since(now));
    }
    let consumer = consumer(&broker, &request, &body, is_foreign_replica);
    let mut stopwatch = Stopwatch::since(broker.network().phases.sample(Timed::Fetch, now));
    let mut slots = Slots::new(broker.sessions(), broker.cluster(), consumer, &mut plan, now);
    // Reserves the memory until this handler returns the response; from then on the connection
    // accounts for it.
    let Some(_held) = read_until_enough(&broker, &mut slots, &limits, &mut stopwatch).await else {
        return Response::Close { reason: "a long Fetch has waited too long for memory" };
    };
    if session_end.is_some_and(|end| broker.shard().now() > end + LAST_READ_MAX) {
        return Response::Close {
            reason: "the session has expired while a Fetch waited for memory",
        };
    }
    let slots = slots.finish();
    let until = broker.shard().now() + SUCCESSOR_WAIT_MAX;
    while !is_foreign_replica
        && slots.iter().any(|slot| awaits_successor(broker.cluster(), slot.found.error, slot.group))
        && broker.shard().now() < until
    {
        broker.shard().sleep(SUCCESSOR_INTERVAL).await;
        stopwatch.lap(broker.shard(), Phase::Replicas);
    }
    stopwatch.stop(&broker.network().phases, Timed::Fetch);
    response(&broker, &request, &plan, slots, read_committed)
}

fn consumer<'a>(
    broker: &Broker,
    request: &Request,
    body: &'a FetchRequest,
    is_replica: bool,
) -> Consumer<'a> {
    let is_other =
        |rack: &&str| !rack.is_empty() && broker.options().settings.rack() != Some(*rack);
    Consumer {
        caller: Caller::of(broker, request),
        other_rack: Some(body.rack_id.as_str()).filter(is_other),
        read_committed: body.isolation_level == 1,
        knows_followers: request.version >= FOLLOWERS_SINCE,
        is_replica,
    }
}

/// A response with a top-level error and without topics.
fn refuse(stats: &Stats, request: &Request, error: ErrorCode) -> Response {
    stats.count_error(&request.context, ApiKey::Fetch, error.code());
    let response = FetchResponseBody { error, ..empty(0) };
    Response::Encoded(encode_fetch(response, request.version))
}

fn empty(session_id: i32) -> FetchResponseBody {
    FetchResponseBody {
        throttle_time_ms: 0,
        error: ErrorCode::None,
        session_id,
        topics: Vec::new(),
        node_endpoints: Vec::new(),
    }
}

/// Builds the response from what was read. An incremental response contains only partitions that have
/// changed.
fn response(
    broker: &Broker,
    request: &Request,
    plan: &Plan,
    slots: Vec<Slot>,
    read_committed: bool,
) -> Response {
    let mut response = empty(plan.session_id);
    let mut bytes = 0;
    let mut leaders = CurrentLeaders::new(broker.cluster(), broker.options(), &request.context);
    for Slot { topic, partition, group, found, .. } in slots {
        let told =
            LastResponse { high_watermark: found.high_watermark, log_start: found.log_start };
        let has_news = !found.records.is_empty() || found.ends_wait() || !found.error.is_none();
        let mut sessions = broker.sessions().borrow_mut();
        let changed = sessions.note(plan.session_id, &topic, partition, told, has_news);
        if plan.incremental && !changed {
            continue;
        }
        bytes += found.bytes();
        group.inspect(|group| request.context.note_records(group.0, &found.records));
        broker.stats().count_error(&request.context, ApiKey::Fetch, found.error.code());
        if let Some(group) = group.filter(|_| found.error == ErrorCode::KafkaStorageError) {
            Failures::failed_on_node(broker.shard(), Operation::Fetch(group), found.error.name());
        }
        let current_leader = match found.error {
            ErrorCode::None => None,
            error => leaders.after(error, group),
        };
        let data = partition_data(partition, found, read_committed);
        let data = FetchPartition { current_leader, ..data };
        match response.topics.last_mut().filter(|last| is_topic(last, &topic)) {
            Some(last) => last.partitions.push(data),
            None => {
                let (name, id) = match topic {
                    TopicKey::Name(name) => (StrBytes::from_string(name), Uuid::nil()),
                    TopicKey::Id(id) => (StrBytes::default(), id),
                };
                response.topics.push(FetchTopic { name, id, partitions: vec![data] });
            }
        }
    }
    response.throttle_time_ms = quotas::charge(broker, request, Rate::Fetch, bytes);
    broker.stats().fetched(bytes as u64);
    response.node_endpoints = leaders.endpoints();
    Response::Encoded(encode_fetch(response, request.version))
}

fn is_topic(topic_response: &FetchTopic, topic: &TopicKey) -> bool {
    match topic {
        TopicKey::Name(name) => *topic_response.name == **name,
        TopicKey::Id(id) => topic_response.id == *id,
    }
}

fn partition_data(index: i32, found: FetchedPartition, read_committed: bool) -> FetchPartition {
    // If Kafka refuses a partition without looking at it, the list is empty and not null.
    let unknown =
        matches!(found.error, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId);
    let aborted = found.aborted.iter().map(|it| AbortedTransaction {
        producer_id: it.producer_id,
        first_offset: it.first_offset,
    });
    let diverging_epoch = found.diverging.map(|(epoch, end_offset)| EpochEnd { epoch, end_offset });
    FetchPartition {
        index,
        error: found.error,
        high_watermark: found.high_watermark,
        last_stable_offset: found.last_stable_offset,
        log_start_offset: found.log_start,
        diverging_epoch,
        current_leader: None,
        aborted_transactions: (read_committed || unknown).then(|| aborted.collect()),
        preferred_read_replica: found.nearer.map_or(-1, |node| node.0),
        records: found.records,
    }
}

fn session_request(body: &FetchRequest, by_id: bool) -> SessionRequest {
    let key = |name: &TopicName, id| {
        if by_id {
            TopicKey::Id(id)
        } else {
            TopicKey::Name(name.0.to_string())
        }
    };
    let mut asks = Vec::new();
    for topic in &body.topics {
        for partition in &topic.partitions {
            let ask = Ask {
                fetch_offset: partition.fetch_offset,
                current_leader_epoch: partition.current_leader_epoch,
                last_fetched_epoch: partition.last_fetched_epoch,
                max_bytes: partition.partition_max_bytes,
            };
            asks.push((key(&topic.topic, topic.topic_id), partition.partition, ask));
        }
    }
    let mut forgotten = Vec::new();
    for topic in &body.forgotten_topics_data {
        for partition in &topic.partitions {
            forgotten.push((key(&topic.topic, topic.topic_id), *partition));
        }
    }
    SessionRequest {
        session_id: body.session_id,
        session_epoch: body.session_epoch,
        by_id,
        asks,
        forgotten,
    }
}
