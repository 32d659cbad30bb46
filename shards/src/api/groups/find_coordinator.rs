//! FindCoordinator (key 10), versions 0 to 6. KIP-699 (several keys from version 4).
//!
//! The first request for a coordinator creates `__consumer_offsets` or `__transaction_state` and waits
//! for it. A request of librdkafka also waits for an election. There is no share coordinator, which only Kafka's brokers look up.

use coordinators::consumer_groups::OFFSETS_TOPIC;
use coordinators::transactions::TRANSACTIONS_TOPIC;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{BrokerId, FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;
use metadata::{GroupId, NodeId};
use net::audit::Origin;
use net::{ConnectionContext, ErrorCode};

use super::Groups;
use crate::api::names::{broker_id, text};
use crate::api::software::is_librdkafka;
use crate::api::topics::create_topics;
use crate::shard::coordination::leader_rpc::home_of;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
/// From this version on, a request contains several keys.
const BATCHED: i16 = 4;

type Refusal = (ErrorCode, &'static str);

const NOT_AVAILABLE: Refusal =
    (ErrorCode::CoordinatorNotAvailable, "The coordinator is not available.");

pub(crate) async fn handle<G: Groups>(
    groups: &G,
    context: &ConnectionContext,
    version: i16,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let keys = match version < BATCHED {
        true => vec![request.key],
        false => request.coordinator_keys,
    };
    let topic = match request.key_type {
        GROUP => Ok(OFFSETS_TOPIC),
        TRANSACTION => Ok(TRANSACTIONS_TOPIC),
        _ => Err((ErrorCode::InvalidRequest, "The coordinator type is not supported.")),
    };
    if let Ok(topic) = topic {
        ensure_topic(groups, topic).await;
    }
    // librdkafka tries three times within half a second. After that, a transaction that commits offsets
    // hangs until one of its connections changes its state.
    if let (GROUP, [key]) = (request.key_type, &keys[..])
        && is_librdkafka(context)
        && let Some((partition, _)) = home_of(&groups.image(), OFFSETS_TOPIC, key)
    {
        groups.await_election(partition).await;
    }
    let found = keys.into_iter().map(|key| match topic {
        Ok(topic) => coordinator(groups, context, topic, key),
        Err(refusal) => refused(key, refusal),
    });
    let mut found: Vec<Coordinator> = found.collect();
    if version >= BATCHED {
        return FindCoordinatorResponse::default().with_coordinators(found);
    }
    let one = found.pop().expect("one key, one coordinator");
    // Before version 4 a success says "NONE"; version 0 has no message.
    let message = match one.error_code {
        0 => Some(text("NONE")),
        _ => one.error_message,
    };
    FindCoordinatorResponse::default()
        .with_error_code(one.error_code)
        .with_error_message(message)
        .with_node_id(one.node_id)
        .with_host(one.host)
        .with_port(one.port)
}

/// Creates an internal topic if it is missing. If that fails, the caller finds no coordinator.
pub(crate) async fn ensure_topic<G: Groups>(groups: &G, topic: &str) {
    if groups.image().topic(topic).is_some() {
        return;
    }
    for (code, message) in create_topics::ensure(groups, Origin::Cluster, &[topic])
        .await
        .into_iter()
        .filter_map(Result::err)
    {
        tracing::warn!(?code, ?message, "cannot create {topic}");
    }
}

fn coordinator<G: Groups>(
    groups: &G,
    context: &ConnectionContext,
    topic: &str,
    key: StrBytes,
) -> Coordinator {
    let leader = || {
        let (partition, _) = home_of(&groups.image(), topic, &key)?;
        let node = named_leader(groups, partition)?;
        let host = groups.host(groups.image().broker(node)?, context)?;
        Some((node, host))
    };
    match leader() {
        Some((node, host)) => Coordinator::default()
            .with_key(key)
            .with_node_id(broker_id(node))
            .with_host(StrBytes::from_string(host.name))
            .with_port(host.port.into())
            .with_error_message(Some(StrBytes::default())),
        None => refused(key, NOT_AVAILABLE),
    }
}

/// The node to which clients are sent for this partition's coordinator.
pub(crate) fn named_leader<G: Groups>(groups: &G, partition: GroupId) -> Option<NodeId> {
    let leader = groups.leadership(partition).leader.filter(|node| groups.is_alive(*node));
    leader.or_else(|| groups.probable_leader(partition))
}

fn refused(key: StrBytes, (code, message): Refusal) -> Coordinator {
    Coordinator::default()
        .with_key(key)
        .with_node_id(BrokerId(-1))
        .with_port(-1)
        .with_error_code(code.code())
        .with_error_message(Some(text(message)))
}
