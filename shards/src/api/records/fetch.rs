//! Fetch (key 1), versions 4 to 18.
//!
//! KIP-74 (limits of the whole response), KIP-227 (sessions), KIP-320 (epochs), KIP-392 (followers serve
//! consumers), KIP-516 (topic ids from version 13), KIP-595 (diverging epoch), KIP-951 (current leader).
//!
//! Departures: only whole batches are sent. A fetch does not wait for `min_bytes` while a partition
//! has more records than fit.
//! A consumer that names its rack is sent to a follower there
//! without any `replica.selector.class`. Followers do not use Fetch, since replication has its own port.

mod owners;
mod reading;
mod response;
mod slots;

use std::time::Duration;

use kafka_protocol::messages::{FetchRequest, TopicName};
use metadata::access::Rate;
use net::clients::Sampled;
use net::phases::{Phase, Stopwatch, Timed};
use net::{ErrorCode, Request, Response};

use crate::api::authorization::Caller;
use crate::api::diagnosis::samples;
use crate::api::quotas::Quotas;
use crate::api::records::current_leaders::{
    awaits_successor, SUCCESSOR_INTERVAL, SUCCESSOR_WAIT_MAX,
};
use crate::config::Options;
use crate::fetch::sessions::{Ask, SessionRequest, TopicKey};
use crate::shard::Broker;
use owners::Owners;
use reading::{read_until_enough, Limits};
use response::{refuse, throttled, Responder};
pub(crate) use slots::locate;
use slots::{Consumer, Slots};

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
    let shard = broker.shard();
    let network = broker.network();
    let now = shard.now();
    let random = shard.random();
    let plan = broker.sessions().borrow_mut().begin(session_request(&body, version), now, random);
    let mut plan = match plan {
        Ok(plan) => plan,
        Err(refused) => return refuse(broker.stats(), &request, refused.0),
    };
    let read_committed = body.isolation_level == 1;
    if request.context.takes_sample(Sampled::Fetch, now) {
        samples::note_fetch(
            shard,
            broker.metadata(),
            &broker.sessions().borrow(),
            &request.context,
            &plan,
            read_committed,
        );
    }
    let quotas = Quotas::of(&broker);
    let quota = quotas.find(&request, Rate::Fetch);
    if let Some(time_ms @ 1..) = quota.as_ref().map(|it| quotas.charge(it, &request.context, 0)) {
        return throttled(&request, &plan, time_ms);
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
    let caller = Caller::of(&broker, &request);
    let consumer = consumer(broker.options(), caller, &request, &body, is_foreign_replica);
    let mut stopwatch = Stopwatch::since(network.phases.sample(Timed::Fetch, now));
    let mut slots = Slots::new(broker.sessions(), broker.cluster(), consumer, &mut plan, now);
    let owners = Owners::of(&broker);
    // The memory stays reserved until this handler returns. Then the connection accounts for it.
    let Some(_held) =
        read_until_enough(shard, network, owners, &mut slots, &limits, &mut stopwatch).await
    else {
        return Response::Close { reason: "a long Fetch has waited too long for memory" };
    };
    if session_end.is_some_and(|end| shard.now() > end + LAST_READ_MAX) {
        return Response::Close {
            reason: "the session has expired while a Fetch waited for memory",
        };
    }
    let slots = slots.finish();
    let until = shard.now() + SUCCESSOR_WAIT_MAX;
    while !is_foreign_replica
        && slots.iter().any(|slot| awaits_successor(broker.cluster(), slot.found.error, slot.group))
        && shard.now() < until
    {
        shard.sleep(SUCCESSOR_INTERVAL).await;
        stopwatch.lap(shard, Phase::Replicas);
    }
    stopwatch.stop(&network.phases, Timed::Fetch);
    responder(&broker).respond(&request, &plan, slots, read_committed)
}

fn responder(broker: &Broker) -> Responder<'_> {
    Responder {
        shard: broker.shard(),
        stats: broker.stats(),
        sessions: broker.sessions(),
        cluster: broker.cluster(),
        options: broker.options(),
        quotas: Quotas::of(broker),
    }
}

fn consumer<'a>(
    options: &Options,
    caller: Option<Caller>,
    request: &Request,
    body: &'a FetchRequest,
    is_replica: bool,
) -> Consumer<'a> {
    let is_other = |rack: &&str| !rack.is_empty() && options.settings.rack() != Some(*rack);
    Consumer {
        caller,
        other_rack: Some(body.rack_id.as_str()).filter(is_other),
        read_committed: body.isolation_level == 1,
        knows_followers: request.version >= FOLLOWERS_SINCE,
        is_replica,
    }
}

fn session_request(body: &FetchRequest, version: i16) -> SessionRequest {
    let by_id = version >= TOPIC_IDS_SINCE;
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
