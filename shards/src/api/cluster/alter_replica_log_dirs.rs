//! AlterReplicaLogDirs (key 34), versions 1 and 2. KIP-113.
//!
//! There is one directory, the data folder, so a replica can only be told to stay where it is. The rollback files of
//! `kafka-reassign-partitions` do that. Nothing is changed.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, TopicName,
};
use net::ErrorCode;

use crate::shard::Broker;

pub fn handle(
    broker: &Broker,
    request: &AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let (image, folder) = (broker.image(), broker.data_folder());
    answer(request, |path, topic, number| {
        match image.topic(topic).and_then(|topic| topic.partition(number)) {
            _ if path != folder => ErrorCode::LogDirNotFound,
            Some(partition) if partition.is_on(broker.node_id()) => ErrorCode::None,
            // The tool asks again until the move has brought the replica here.
            Some(_) => ErrorCode::ReplicaNotAvailable,
            None => ErrorCode::UnknownTopicOrPartition,
        }
    })
}

/// Answers each partition once. `code` gets its last folder in the request, its topic and its number.
pub(in crate::api) fn answer(
    request: &AlterReplicaLogDirsRequest,
    code: impl Fn(&str, &str, i32) -> ErrorCode,
) -> AlterReplicaLogDirsResponse {
    let mut topics: BTreeMap<&TopicName, BTreeMap<i32, ErrorCode>> = BTreeMap::new();
    for folder in &request.dirs {
        for topic in folder.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
            let codes =
                topic.partitions.iter().map(|it| (*it, code(&folder.path, &topic.name, *it)));
            topics.entry(&topic.name).or_default().extend(codes);
        }
    }
    let results = topics.into_iter().map(|(name, codes)| {
        let partitions = codes.into_iter().map(|(number, code)| {
            AlterReplicaLogDirPartitionResult::default()
                .with_partition_index(number)
                .with_error_code(code.code())
        });
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(name.clone())
            .with_partitions(partitions.collect())
    });
    AlterReplicaLogDirsResponse::default().with_results(results.collect())
}
