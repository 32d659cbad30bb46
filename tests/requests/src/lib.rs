//! The Kafka requests that tests and measurements send, mostly for one partition.
//!
//! A field that is not an argument has the protocol's default, unless the function says otherwise.
//! The caller chooses the broker and the version, and sees the raw error code. A change of a
//! field changes what the seeds of the simulations do, and what `perf` measures.

pub mod share;
pub mod streams;
pub mod telemetry;

use bytes::Bytes;
pub use client::text;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::*;

pub const TOPIC_RESOURCE: i8 = 2;
/// The resource whose configuration is the default of all brokers.
pub const ALL_BROKERS: (i8, &str) = (4, "");

/// It allows the broker to create the topics.
pub fn metadata(topics: &[impl AsRef<str>]) -> MetadataRequest {
    let topic = metadata_request::MetadataRequestTopic::default();
    let topics = topics.iter().map(|name| topic.clone().with_name(Some(text(name.as_ref()))));
    MetadataRequest::default().with_topics(Some(topics.collect()))
}

pub fn new_topic(
    name: &str,
    partitions: i32,
    replicas: i16,
    configs: &[(&str, &str)],
) -> CreatableTopic {
    let config = |(key, value): &(&str, &str)| {
        CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
    };
    CreatableTopic::default()
        .with_name(text(name))
        .with_num_partitions(partitions)
        .with_replication_factor(replicas)
        .with_configs(configs.iter().map(config).collect())
}

/// A new topic that has all its partitions on the same brokers.
pub fn placed_topic(name: &str, partitions: i32, brokers: &[i32]) -> CreatableTopic {
    let one = create_topics_request::CreatableReplicaAssignment::default()
        .with_broker_ids(brokers.iter().copied().map(BrokerId).collect());
    let all = (0..partitions).map(|number| one.clone().with_partition_index(number));
    new_topic(name, -1, -1, &[]).with_assignments(all.collect())
}

pub fn create_topics(
    topics: impl IntoIterator<Item = CreatableTopic>,
    timeout_ms: i32,
) -> CreateTopicsRequest {
    CreateTopicsRequest::default().with_topics(Vec::from_iter(topics)).with_timeout_ms(timeout_ms)
}

pub fn create_partitions(topic: &str, count: i32, timeout_ms: i32) -> CreatePartitionsRequest {
    let topic = create_partitions_request::CreatePartitionsTopic::default().with_name(text(topic));
    let topics = vec![topic.with_count(count).with_assignments(None)];
    CreatePartitionsRequest::default().with_topics(topics).with_timeout_ms(timeout_ms)
}

pub fn delete_topic(topic: &str, timeout_ms: i32, version: i16) -> DeleteTopicsRequest {
    let request = DeleteTopicsRequest::default().with_timeout_ms(timeout_ms);
    let state = delete_topics_request::DeleteTopicState::default();
    match version {
        6.. => request.with_topics(vec![state.with_name(Some(text(topic)))]),
        _ => request.with_topic_names(vec![text(topic)]),
    }
}

/// Sets one key of the resource with this type and name.
pub fn set_config(resource: (i8, &str), key: &str, value: &str) -> IncrementalAlterConfigsRequest {
    use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let config = AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(resource.0)
        .with_resource_name(text(resource.1))
        .with_configs(vec![config]);
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}

/// With acks=all.
pub fn produce(topic: &str, partition: i32, records: Bytes, timeout_ms: i32) -> ProduceRequest {
    produce_each(topic, [(partition, records)], timeout_ms)
}

/// The same for several partitions.
pub fn produce_each(
    topic: &str,
    batches: impl IntoIterator<Item = (i32, Bytes)>,
    timeout_ms: i32,
) -> ProduceRequest {
    use produce_request::{PartitionProduceData, TopicProduceData};
    let data = batches.into_iter().map(|(partition, records)| {
        PartitionProduceData::default().with_index(partition).with_records(Some(records))
    });
    let topic = TopicProduceData::default().with_name(text(topic));
    let topics = vec![topic.with_partition_data(data.collect())];
    ProduceRequest::default().with_acks(-1).with_timeout_ms(timeout_ms).with_topic_data(topics)
}

/// The error code and the base offset of the first partition.
pub fn produced(response: &ProduceResponse) -> (i16, i64) {
    let partition = &response.responses[0].partition_responses[0];
    (partition.error_code, partition.base_offset)
}

/// It does not wait for records, and only the partition has a limit.
pub fn fetch(topic: &str, partition: i32, offset: i64, max_bytes: i32) -> FetchRequest {
    FetchRequest::default().with_topics(vec![fetch_topic(topic, [(partition, offset)], max_bytes)])
}

/// Partitions with their offsets. The limit applies to each of them.
pub fn fetch_topic(
    topic: &str,
    positions: impl IntoIterator<Item = (i32, i64)>,
    max_bytes: i32,
) -> FetchTopic {
    let partitions = positions.into_iter().map(|(partition, offset)| {
        let partition = FetchPartition::default().with_partition(partition);
        partition.with_fetch_offset(offset).with_partition_max_bytes(max_bytes)
    });
    FetchTopic::default().with_topic(text(topic)).with_partitions(partitions.collect())
}

/// As a consumer. The timestamp -1 asks for the end of the log, and -2 for its start.
pub fn list_offsets(topic: &str, partitions: &[i32], timestamp: i64) -> ListOffsetsRequest {
    use list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
    let one = ListOffsetsPartition::default().with_timestamp(timestamp);
    let all = partitions.iter().map(|number| one.clone().with_partition_index(*number));
    let topic = ListOffsetsTopic::default().with_name(text(topic)).with_partitions(all.collect());
    ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic])
}

/// The error code and the offset of the first partition.
pub fn listed(response: &ListOffsetsResponse) -> (i16, i64) {
    let partition = &response.topics[0].partitions[0];
    (partition.error_code, partition.offset)
}

pub fn delete_records(
    topic: &str,
    partition: i32,
    before: i64,
    timeout_ms: i32,
) -> DeleteRecordsRequest {
    use delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
    let partition = DeleteRecordsPartition::default().with_partition_index(partition);
    let topic = DeleteRecordsTopic::default().with_name(text(topic));
    let topics = vec![topic.with_partitions(vec![partition.with_offset(before)])];
    DeleteRecordsRequest::default().with_topics(topics).with_timeout_ms(timeout_ms)
}

/// Commits the offsets of some partitions without being a member of the group.
pub fn commit(
    group: &str,
    topic: &str,
    offsets: impl IntoIterator<Item = (i32, i64)>,
    metadata: &str,
) -> OffsetCommitRequest {
    use offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
    let one = OffsetCommitRequestPartition::default().with_committed_metadata(Some(text(metadata)));
    let all = offsets.into_iter().map(|(partition, offset)| {
        one.clone().with_partition_index(partition).with_committed_offset(offset)
    });
    let topic = OffsetCommitRequestTopic::default().with_name(text(topic));
    let topics = vec![topic.with_partitions(all.collect())];
    OffsetCommitRequest::default().with_group_id(text(group)).with_topics(topics)
}

pub fn offset_fetch(group: &str, topic: &str, partition: i32, version: i16) -> OffsetFetchRequest {
    use offset_fetch_request::*;
    let request = OffsetFetchRequest::default();
    if version < 8 {
        let topic = OffsetFetchRequestTopic::default().with_name(text(topic));
        let topics = vec![topic.with_partition_indexes(vec![partition])];
        return request.with_group_id(text(group)).with_topics(Some(topics));
    }
    let topic = OffsetFetchRequestTopics::default().with_name(text(topic));
    let topics = vec![topic.with_partition_indexes(vec![partition])];
    let group = OffsetFetchRequestGroup::default().with_group_id(text(group));
    request.with_groups(vec![group.with_topics(Some(topics))])
}

/// The error code of the group, or else that of its first partition, and the offset.
pub fn committed(response: &OffsetFetchResponse, version: i16) -> (i16, i64) {
    let (group_code, found) = if version < 8 {
        let found = response.topics.first().map(|topic| &topic.partitions[0]);
        (response.error_code, found.map(|it| (it.error_code, it.committed_offset)))
    } else {
        let found = response.groups[0].topics.first().map(|topic| &topic.partitions[0]);
        (response.groups[0].error_code, found.map(|it| (it.error_code, it.committed_offset)))
    };
    let (code, offset) = found.unwrap_or((0, -1));
    (if group_code == 0 { code } else { group_code }, offset)
}

/// A new member of a classic consumer group, with the assignor `range`.
pub fn join_group(
    group: &str,
    metadata: &[u8],
    session_ms: i32,
    rebalance_ms: i32,
) -> JoinGroupRequest {
    let protocol = join_group_request::JoinGroupRequestProtocol::default().with_name(text("range"));
    JoinGroupRequest::default()
        .with_group_id(text(group))
        .with_session_timeout_ms(session_ms)
        .with_rebalance_timeout_ms(rebalance_ms)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol.with_metadata(metadata.to_vec().into())])
}

/// The first heartbeat of a member of a group with the consumer protocol (KIP-848).
pub fn subscribe(group: &str, member: &str, topic: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text(group))
        .with_member_id(text(member))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![text(topic)]))
        .with_topic_partitions(Some(Vec::new()))
}

pub fn init_producer(transactional_id: Option<&str>, timeout_ms: i32) -> InitProducerIdRequest {
    let request = InitProducerIdRequest::default().with_transaction_timeout_ms(timeout_ms);
    request.with_transactional_id(transactional_id.map(text))
}

/// A transactional ID with its producer ID and epoch.
pub type Transactional<'a> = (&'a str, ProducerId, i16);

/// For versions up to 3.
pub fn add_partitions(
    (name, id, epoch): Transactional,
    topic: &str,
    partitions: &[i32],
) -> AddPartitionsToTxnRequest {
    let added = add_partitions_to_txn_request::AddPartitionsToTxnTopic::default();
    let topics = vec![added.with_name(text(topic)).with_partitions(partitions.to_vec())];
    AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(text(name))
        .with_v3_and_below_producer_id(id)
        .with_v3_and_below_producer_epoch(epoch)
        .with_v3_and_below_topics(topics)
}

pub fn end_transaction((name, id, epoch): Transactional, commits: bool) -> EndTxnRequest {
    let request = EndTxnRequest::default().with_transactional_id(text(name));
    request.with_producer_id(id).with_producer_epoch(epoch).with_committed(commits)
}
