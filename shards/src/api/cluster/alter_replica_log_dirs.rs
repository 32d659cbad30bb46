//! AlterReplicaLogDirs (key 34), versions 1 and 2. KIP-113.
//!
//! The response says only that a move was accepted; DescribeLogDirs shows its progress. A replica's present
//! directory cancels its move. Unlike Kafka, the broker does not remember the directory for a replica that it
//! does not have yet; `kafka-reassign-partitions` asks again.

use std::collections::BTreeMap;
use std::path::Path;

use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, TopicName,
};
use net::ErrorCode;

use crate::api::scatter::{Ask, Scatter};
use crate::shard::broker::absolute;
use crate::shard::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    request: &AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    if !broker.options().offline_data_dirs.is_empty() {
        return respond(request, |_, _, _| ErrorCode::KafkaStorageError);
    }
    let (image, mut scatter) = (broker.image(), Scatter::default());
    let paths: Vec<String> =
        broker.directories().iter().map(|data| absolute(data.path())).collect();
    let disk_of = |path: &str| paths.iter().position(|it| Path::new(it) == Path::new(path));
    let mut targets = BTreeMap::new();
    for directory in &request.dirs {
        let disk = disk_of(&directory.path);
        let named =
            directory.topics.iter().filter_map(|it| Some((image.topic(&it.name)?, &it.partitions)));
        let named =
            named.flat_map(|(topic, numbers)| numbers.iter().filter_map(|it| topic.partition(*it)));
        targets.extend(named.map(|partition| (partition.group, disk)));
    }
    let targets: Vec<_> =
        targets.into_iter().filter_map(|(group, disk)| Some((group, disk?))).collect();
    targets.iter().for_each(|(group, disk)| scatter.ask(broker, *group, *disk));
    let groups = targets.into_iter().map(|(group, _)| group);
    let codes: BTreeMap<_, _> = groups.zip(scatter.send(broker, request_moves).await).collect();
    respond(request, |path, topic, number| {
        match image.topic(topic).and_then(|topic| topic.partition(number)) {
            _ if disk_of(path).is_none() => ErrorCode::LogDirNotFound,
            Some(partition) if partition.is_on(broker.node_id()) => {
                // Without a code, a later entry names the partition again, and its code replaces this one.
                codes.get(&partition.group).copied().unwrap_or(ErrorCode::LogDirNotFound)
            }
            // The tool asks again until the move has brought the replica here.
            Some(_) => ErrorCode::ReplicaNotAvailable,
            None => ErrorCode::UnknownTopicOrPartition,
        }
    })
}

/// Runs on the shard that owns the partitions. Each request has the place of the target directory.
async fn request_moves(broker: Broker, asks: Vec<Ask<usize>>) -> Vec<(usize, ErrorCode)> {
    let cordoned = broker.directories().cordoned(&broker.image());
    let context = broker.partition_table().storage().context();
    let mut codes = Vec::new();
    for ask in asks {
        let code = match broker
            .partition(ask.group)
            .map(|partition| partition.borrow().log().clone())
        {
            Some(_) if broker.directories().count() == 1 => ErrorCode::None,
            // A move out of a cordoned directory can still be cancelled.
            Some(log)
                if cordoned.contains(&ask.what)
                    && context.disk_of(log.identity()).await.ok().flatten() != Some(ask.what) =>
            {
                ErrorCode::InvalidReplicaAssignment
            }
            Some(log) => {
                log.request_move(ask.what);
                ErrorCode::None
            }
            None if broker.partition_table().absent(ask.group) == ErrorCode::KafkaStorageError => {
                ErrorCode::KafkaStorageError
            }
            None => ErrorCode::ReplicaNotAvailable,
        };
        codes.push((ask.slot, code));
    }
    codes
}

/// Responds to each partition once. `code` gets its last directory in the request, its topic and its number.
pub(in crate::api) fn respond(
    request: &AlterReplicaLogDirsRequest,
    code: impl Fn(&str, &str, i32) -> ErrorCode,
) -> AlterReplicaLogDirsResponse {
    let mut topics: BTreeMap<&TopicName, BTreeMap<i32, ErrorCode>> = BTreeMap::new();
    for directory in &request.dirs {
        for topic in directory.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
            let codes =
                topic.partitions.iter().map(|it| (*it, code(&directory.path, &topic.name, *it)));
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
