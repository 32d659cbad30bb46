//! AlterReplicaLogDirs (key 34), versions 1 and 2. KIP-113.
//!
//! A replica can only be told to stay where it is, as the rollback files of `kafka-reassign-partitions` do. A move to
//! another data folder gets POLICY_VIOLATION. Nothing is changed.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, TopicName,
};
use net::ErrorCode;

use super::describe_log_dirs::measure;
use crate::api::scatter::Scatter;
use crate::shard::broker::absolute;
use crate::shard::Broker;

pub async fn handle(
    broker: &Broker,
    request: &AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let (image, mut scatter) = (broker.image(), Scatter::default());
    let paths: Vec<String> = broker.data_folders().map(|data| absolute(data.path())).collect();
    let topics = request.dirs.iter().flat_map(|folder| &folder.topics);
    let named = topics.filter_map(|it| Some((image.topic(&it.name)?, &it.partitions)));
    let named =
        named.flat_map(|(topic, numbers)| numbers.iter().filter_map(|it| topic.partition(*it)));
    let groups: BTreeSet<_> = named.map(|partition| partition.group).collect();
    groups.iter().for_each(|group| scatter.ask(broker, *group, ()));
    let found: BTreeMap<_, _> =
        groups.into_iter().zip(scatter.send(broker, measure).await).collect();
    answer(request, |path, topic, number| {
        match image.topic(topic).and_then(|topic| topic.partition(number)) {
            _ if paths.iter().all(|it| it != path) => ErrorCode::LogDirNotFound,
            Some(partition) if partition.is_on(broker.node_id()) => {
                match paths[found[&partition.group].folder] == path {
                    true => ErrorCode::None,
                    false => ErrorCode::PolicyViolation,
                }
            }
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
