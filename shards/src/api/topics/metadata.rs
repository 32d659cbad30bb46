//! Metadata (key 3), versions 0 to 13. KIP-4, KIP-430 (authorised operations), KIP-516 (topic ids).
//!
//! Departures: topics are created before the response is sent, not afterwards; partitions are sorted;
//! a topic entry without name and id gets INVALID_REQUEST (Kafka returns -1, without
//! the brokers).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use client::spares::{self, Spare};
use kafka_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use kafka_protocol::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{BrokerId, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::{Image, NodeId, Partition, Topic, TopicId, META_GROUP};
use net::{ConnectionContext, ErrorCode};
use uuid::Uuid;

use super::create_topics;
use crate::api::admin::Admin;
use crate::api::audit;
use crate::api::names::{broker_id, broker_ids, check_topic_name, text, topic_name, METADATA_LOG};
use crate::api::software::is_librdkafka;
use crate::api::steps;
use crate::config::{spare_replicas, BrokerConfig};
use crate::shard::nodes::departures::SILENT_LISTED_FOR;

/// The operations that are allowed without an authorizer, as Kafka's bit sets of ACL operations.
pub(in crate::api) const CLUSTER_OPERATIONS: i32 = 8096;
pub(super) const TOPIC_OPERATIONS: i32 = 3576;
/// "Not asked for".
pub(in crate::api) const NO_OPERATIONS: i32 = i32::MIN;
/// librdkafka caches a coordinator for `metadata.max.age.ms`, which is 15 minutes by default.
const LISTED_TO_LIBRDKAFKA_FOR: Duration = Duration::from_secs(16 * 60);

pub(crate) async fn handle<A: Admin>(
    admin: &A,
    context: &ConnectionContext,
    version: i16,
    request: MetadataRequest,
) -> MetadataResponse {
    if names_by_id_too_early(version, &request) {
        return refused_whole(&request);
    }
    let refused = create_missing(admin, context, version, &request).await;
    let image = admin.image();
    let builder =
        Builder { admin, image: &image, version, request: &request, listener: &context.listener };
    let mut seen = BTreeSet::new();
    let named = request.topics.iter().flatten().filter(|topic| seen.insert(builder.key(topic)));
    let all = wants_all(version, &request).then(|| image.topics()).into_iter().flatten();
    let topics = named
        .map(|topic| builder.asked(topic, &refused))
        .chain(all.map(|topic| builder.topic(topic)));
    let topics = steps::collect(admin, topics, |topic| 1 + topic.partitions.len()).await;
    without_topics(admin, context, version, &request).with_topics(topics)
}

pub(super) fn wants_all(version: i16, request: &MetadataRequest) -> bool {
    request.topics.as_ref().is_none_or(|topics| version == 0 && topics.is_empty())
}

pub(super) fn without_topics<A: Admin>(
    admin: &A,
    context: &ConnectionContext,
    version: i16,
    request: &MetadataRequest,
) -> MetadataResponse {
    let image = admin.image();
    let asked_operations = request.include_cluster_authorized_operations;
    MetadataResponse::default()
        .with_brokers(brokers(admin, &image, context, version, request))
        .with_cluster_id((version >= 2).then(|| text(&image.cluster_id())))
        .with_controller_id(if version >= 1 { controller(admin) } else { BrokerId(-1) })
        .with_cluster_authorized_operations(match version {
            8..=10 if asked_operations => CLUSTER_OPERATIONS,
            _ => NO_OPERATIONS,
        })
}

/// Ids and null names are part of the schema from version 10, and of the protocol from 12.
fn names_by_id_too_early(version: i16, request: &MetadataRequest) -> bool {
    let by_id = |topic: &MetadataRequestTopic| !topic.topic_id.is_nil() || topic.name.is_none();
    (10..12).contains(&version) && request.topics.iter().flatten().any(by_id)
}

/// Refuses the whole request as Kafka does: with an error for each topic, and nothing else.
fn refused_whole(request: &MetadataRequest) -> MetadataResponse {
    let topics = request.topics.iter().flatten().map(|topic| {
        MetadataResponseTopic::default()
            .with_error_code(ErrorCode::InvalidRequest.code())
            .with_name(Some(topic.name.clone().unwrap_or_default()))
            .with_topic_id(topic.topic_id)
            .with_topic_authorized_operations(NO_OPERATIONS)
    });
    MetadataResponse::default()
        .with_controller_id(BrokerId(-1))
        .with_topics(topics.collect())
        .with_cluster_authorized_operations(NO_OPERATIONS)
}

/// A live broker that takes admin requests: the leader of `__meta`. While there is none it is this one, unless it drains.
pub(in crate::api) fn controller<A: Admin>(admin: &A) -> BrokerId {
    let (own, image) = (admin.settings().node(), admin.image());
    let preferred = admin.leadership(META_GROUP).leader.into_iter().chain([own]);
    let mut all = preferred.chain(image.brokers().map(|broker| broker.id));
    broker_id(all.find(|node| admin.is_alive(*node)).unwrap_or(own))
}

/// Names that could not be created, and why.
type Refused = BTreeMap<String, ErrorCode>;

/// Creates the topics that the client asked for by name, if it and the operator allow that.
async fn create_missing<A: Admin>(
    admin: &A,
    context: &ConnectionContext,
    version: i16,
    request: &MetadataRequest,
) -> Refused {
    let image = admin.image();
    let allowed = version < 4 || request.allow_auto_topic_creation;
    if !allowed {
        return Refused::new();
    }
    let mut missing: Vec<&str> = request
        .topics
        .iter()
        .flatten()
        .filter(|topic| topic.topic_id.is_nil())
        .filter_map(|topic| topic.name.as_ref().map(|name| name.as_str()))
        .filter(|name| image.topic(name).is_none() && check_topic_name(name).is_ok())
        .filter(|name| *name != METADATA_LOG)
        .collect();
    missing.sort_unstable();
    missing.dedup();
    if missing.is_empty() || !BrokerConfig::resolve(admin.settings(), &image).auto_create_topics {
        return Refused::new();
    }
    let entry = |name: &&str| {
        let event = || net::audit::Event::new("CreateTopics").on("topic", name);
        audit::Entry::of(context, format!("Metadata creates {name:?}")).describing(event)
    };
    let entries = Vec::from_iter(missing.iter().map(entry));
    let results = create_topics::ensure(admin, net::audit::Origin::Request, &missing).await;
    for (entry, result) in entries.into_iter().zip(&results) {
        match result {
            // The response has no field for the rule.
            Err((ErrorCode::PolicyViolation, Some(rule))) => entry.deny(rule),
            _ => entry.settle(result.as_ref().map_or_else(|(code, _)| code.code(), |()| 0)),
        }
    }
    let failed = missing.into_iter().zip(results).filter_map(|(name, result)| match result {
        Ok(()) => None,
        // Clients ask again for as long as they may wait, and meanwhile more nodes may join. The exact code would
        // make some of them give up.
        Err((ErrorCode::InvalidReplicationFactor, message)) => {
            tracing::warn!("topic {name} is not created yet: {}", message.unwrap_or_default());
            Some((name.to_owned(), ErrorCode::LeaderNotAvailable))
        }
        Err((code, _)) => Some((name.to_owned(), code)),
    });
    failed.collect()
}

fn brokers<A: Admin>(
    admin: &A,
    image: &Image,
    context: &ConnectionContext,
    version: i16,
    request: &MetadataRequest,
) -> Vec<MetadataResponseBroker> {
    let absence_max = listed_absence(context, request);
    image
        .brokers()
        .filter(|broker| admin.is_listed(broker.id) || admin.absence(broker.id) < absence_max)
        .filter_map(|broker| {
            let host = admin.host(broker, context)?;
            let rack = broker.rack.as_deref().filter(|_| version >= 1);
            let response = MetadataResponseBroker::default()
                .with_node_id(broker_id(broker.id))
                .with_host(StrBytes::from_string(host.name))
                .with_port(host.port.into())
                .with_rack(rack.map(text));
            Some(response)
        })
        .collect()
}

/// For how long this client needs to see a broker that is absent, beyond [`Admin::is_listed`].
///
/// librdkafka drops a broker that Metadata omits, but keeps it as a group's cached coordinator. A
/// transaction that commits offsets then waits for it indefinitely.
fn listed_absence(context: &ConnectionContext, request: &MetadataRequest) -> Duration {
    match request.topics.as_deref() {
        _ if !is_librdkafka(context) => Duration::ZERO,
        Some([_, ..]) => LISTED_TO_LIBRDKAFKA_FOR,
        // Admin clients request no topics. They send ListGroups to every listed broker, and wait for all.
        _ => SILENT_LISTED_FOR,
    }
}

pub(super) struct Builder<'a, A> {
    pub admin: &'a A,
    pub image: &'a Image,
    pub version: i16,
    pub request: &'a MetadataRequest,
    pub listener: &'a str,
}

impl<A: Admin> Builder<'_, A> {
    /// Identifies a topic of the request, so that a topic that is named twice has one response.
    fn key(&self, asked: &MetadataRequestTopic) -> (Uuid, Option<TopicName>) {
        if !asked.topic_id.is_nil() {
            return (asked.topic_id, None);
        }
        let known = asked.name.as_ref().and_then(|name| self.image.topic(name));
        known.map_or((Uuid::nil(), asked.name.clone()), |topic| (topic.id.0, None))
    }

    /// One topic that the client named; the id wins over the name.
    fn asked(&self, asked: &MetadataRequestTopic, refused: &Refused) -> MetadataResponseTopic {
        if !asked.topic_id.is_nil() {
            return match self.image.topic_by_id(TopicId(asked.topic_id)) {
                Some(topic) => self.topic(topic),
                None => self.error(None, asked.topic_id, ErrorCode::UnknownTopicId),
            };
        }
        let Some(name) = asked.name.as_ref().map(|name| name.as_str()) else {
            return self.error(None, Uuid::nil(), ErrorCode::InvalidRequest);
        };
        if let Some(topic) = self.image.topic(name) {
            return self.topic(topic);
        }
        let code = match check_topic_name(name) {
            Err(refusal) => refusal.code,
            Ok(()) => refused.get(name).copied().unwrap_or(ErrorCode::UnknownTopicOrPartition),
        };
        self.error(Some(name), Uuid::nil(), code)
    }

    fn error(&self, name: Option<&str>, id: Uuid, code: ErrorCode) -> MetadataResponseTopic {
        let shown = match name {
            Some(name) => Some(topic_name(name)),
            // The name can be null from version 12 only.
            None if self.version < 12 => Some(topic_name("")),
            None => None,
        };
        let operations = match name {
            Some(_) => self.operations(),
            None => NO_OPERATIONS,
        };
        MetadataResponseTopic::default()
            .with_error_code(code.code())
            .with_name(shown)
            .with_topic_id(id)
            .with_topic_authorized_operations(operations)
    }

    fn operations(&self) -> i32 {
        match self.version {
            8.. if self.request.include_topic_authorized_operations => TOPIC_OPERATIONS,
            _ => NO_OPERATIONS,
        }
    }

    pub(crate) fn topic(&self, topic: &Arc<Topic>) -> MetadataResponseTopic {
        let partitions = (0..).zip(&topic.partitions);
        MetadataResponseTopic::default()
            .with_name(Some(topic_name(&topic.name)))
            .with_topic_id(topic.id.0)
            .with_is_internal(topic.is_internal())
            .with_partitions(
                partitions.map(|(number, p)| self.partition(topic, number, p)).collect(),
            )
            .with_topic_authorized_operations(self.operations())
    }

    fn partition(
        &self,
        topic: &Topic,
        number: i32,
        partition: &Partition,
    ) -> MetadataResponsePartition {
        let mut status = match self.request.unknown_tagged_fields.contains_key(&spares::TAG) {
            true => PartitionStatus::with_spare(self.admin, topic, partition),
            false => PartitionStatus::of(self.admin, topic, partition),
        };
        let leader = self.image.broker(NodeId(status.leader.0));
        if leader.is_some_and(|leader| leader.endpoint(self.listener).is_none()) {
            status.leader = BrokerId(-1);
            status.code = match self.version {
                6.. => ErrorCode::ListenerNotFound,
                _ => ErrorCode::LeaderNotAvailable,
            };
        }
        let mut response = MetadataResponsePartition::default()
            .with_error_code(status.code.code())
            .with_partition_index(number)
            .with_leader_id(status.leader)
            .with_replica_nodes(broker_ids(status.replicas))
            .with_isr_nodes(broker_ids(status.in_sync));
        if self.version >= 5 {
            response = response.with_offline_replicas(broker_ids(status.offline));
        }
        if self.version >= 7 {
            response = response.with_leader_epoch(status.epoch);
        }
        response
            .unknown_tagged_fields
            .extend(status.spare.map(|spare| (spares::TAG, spare.encode())));
        response
    }
}

/// The current state of a partition's replicas, as clients see it.
pub(crate) struct PartitionStatus {
    pub code: ErrorCode,
    /// -1 if there is no leader, or if it cannot be reached.
    pub leader: BrokerId,
    pub epoch: i32,
    pub replicas: Vec<NodeId>,
    pub in_sync: Vec<NodeId>,
    pub offline: Vec<NodeId>,
    /// The replica that the lists above omit.
    spare: Option<Spare>,
}

impl PartitionStatus {
    pub(crate) fn of<A: Admin>(admin: &A, topic: &Topic, partition: &Partition) -> PartitionStatus {
        let mut status = PartitionStatus::with_spare(admin, topic, partition);
        // Tools restart the next node when no partition is under-replicated. They cannot see the
        // spare, so the follower stands for both.
        if status.spare.take().is_some_and(|spare| !spare.is_in_sync)
            && status.in_sync == status.replicas
        {
            status.in_sync.retain(|node| node.0 == status.leader.0);
        }
        status
    }

    fn with_spare<A: Admin>(admin: &A, topic: &Topic, partition: &Partition) -> PartitionStatus {
        let leadership = admin.leadership(partition.group);
        let leader = leadership.leader.filter(|node| admin.is_alive(*node));
        let leader = leader.or_else(|| admin.probable_leader(partition.group));
        let replicas = spare_replicas::shown(topic, partition, leader);
        let nodes = || replicas.iter().copied();
        let code = match leader {
            Some(_) => ErrorCode::None,
            None => ErrorCode::LeaderNotAvailable,
        };
        let is_in_sync = |node: &NodeId| leadership.in_sync.contains(node) && admin.is_alive(*node);
        // If a reassignment moves the spare, the new one is the later.
        let spare = partition
            .replicas
            .iter()
            .map(|replica| replica.node)
            .rfind(|node| !replicas.contains(node));
        PartitionStatus {
            spare: spare.map(|node| Spare { node: node.0, is_in_sync: is_in_sync(&node) }),
            code,
            leader: leader.map_or(BrokerId(-1), broker_id),
            epoch: leadership.epoch,
            // In the order of the replicas, as operators compare the two lists.
            in_sync: nodes().filter(is_in_sync).collect(),
            offline: nodes().filter(|node| !admin.is_alive(*node)).collect(),
            replicas,
        }
    }
}
