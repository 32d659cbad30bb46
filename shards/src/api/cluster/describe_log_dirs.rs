//! DescribeLogDirs (key 35), versions 1 to 5. KIP-113; KIP-827 (sizes of the disk, version 4).
//!
//! Each data directory is a directory. A replica without segments is shown in the first one that is not cordoned. The size of a partition counts
//! its records on disk and those that are still in the write-ahead log. A replica that is being moved is also
//! shown in its target, as a future replica. An offline directory has KAFKA_STORAGE_ERROR.

use std::collections::{BTreeMap, BTreeSet};

use client::RESERVE_TAG;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResponse, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, ResponseKind, TopicName};
use kafka_protocol::protocol::StrBytes;
use log::DirectoryMove;
use net::{ErrorCode, Response};

use crate::api::scatter::{Ask, Scatter};
use crate::api::steps;
use crate::shard::broker::absolute;
use crate::shard::Broker;

pub(crate) async fn handle(broker: Broker, body: DescribeLogDirsRequest) -> Response {
    let image = broker.image();
    let mut scatter = Scatter::default();
    let mut names: Vec<(StrBytes, i32)> = Vec::new();
    let mut known = BTreeSet::new();
    let mut ask = |name: StrBytes, number: i32| {
        let located = image.topic(&name).and_then(|topic| topic.partition(number));
        let Some(located) =
            located.filter(|it| it.is_on(broker.node_id()) && known.insert(it.group))
        else {
            return;
        };
        names.push((name, number));
        scatter.ask(&broker, located.group, ());
    };
    let mut yielder = steps::yielder(broker.shard());
    match &body.topics {
        None => {
            for topic in image.topics() {
                let name = StrBytes::from_string(topic.name.to_string());
                for number in 0..topic.partitions.len() {
                    ask(name.clone(), number as i32);
                    yielder.step().await;
                }
            }
        }
        Some(topics) => {
            for topic in topics {
                for number in &topic.partitions {
                    ask(topic.topic.0.clone(), *number);
                    yielder.step().await;
                }
            }
        }
    }
    let mut directories: Vec<Topics> = broker.directories().iter().map(|_| Topics::new()).collect();
    for ((name, number), found) in names.into_iter().zip(scatter.send(&broker, measure).await) {
        let partition = DescribeLogDirsPartition::default()
            .with_partition_index(number)
            .with_partition_size(found.bytes);
        if let Some((moving, offset_lag)) = found.future {
            let future = partition.clone().with_is_future_key(true).with_offset_lag(offset_lag);
            let future = future.with_partition_size(moving.copied_bytes as i64);
            directories[moving.disk].entry(name.clone()).or_default().push(future);
        }
        directories[found.directory].entry(name).or_default().push(partition);
        yielder.step().await;
    }
    let mut results = Vec::new();
    for (data, topics) in broker.directories().iter().zip(directories) {
        results.push(describe(data, topics).await);
    }
    for place in broker.directories().cordoned(&image) {
        results[place].is_cordoned = true;
    }
    results.extend(broker.options().offline_data_dirs.iter().map(|path| {
        DescribeLogDirsResult::default()
            .with_log_dir(StrBytes::from_string(absolute(path)))
            .with_error_code(ErrorCode::KafkaStorageError.code())
    }));
    let mut response = DescribeLogDirsResponse::default().with_results(results);
    if body.unknown_tagged_fields.contains_key(&RESERVE_TAG) {
        let reserve = broker.options().disk_reserve_bytes.to_be_bytes();
        response.unknown_tagged_fields.insert(RESERVE_TAG, reserve.to_vec().into());
    }
    Response::Message(ResponseKind::DescribeLogDirs(response))
}

type Topics = BTreeMap<StrBytes, Vec<DescribeLogDirsPartition>>;

async fn describe(data: &rt::Dir, topics: Topics) -> DescribeLogDirsResult {
    let topics = topics.into_iter().map(|(name, partitions)| {
        DescribeLogDirsTopic::default().with_name(TopicName(name)).with_partitions(partitions)
    });
    let mut result = DescribeLogDirsResult::default()
        .with_log_dir(StrBytes::from_string(absolute(data.path())))
        .with_topics(topics.collect());
    match data.space().await {
        Ok(space) => {
            result.total_bytes = i64::try_from(space.total_bytes).unwrap_or(i64::MAX);
            result.usable_bytes = i64::try_from(space.available_bytes).unwrap_or(i64::MAX);
        }
        Err(error) => {
            tracing::warn!("the size of the disk cannot be determined: {error}");
            result.error_code = ErrorCode::KafkaStorageError.code();
        }
    }
    result
}

/// A replica of this node.
#[derive(Default)]
struct Found {
    /// Its place among the data directories.
    directory: usize,
    bytes: i64,
    /// Its move to another directory, and the offsets that the copy lacks.
    future: Option<(DirectoryMove, i64)>,
}

async fn measure(broker: Broker, asks: Vec<Ask<()>>) -> Vec<(usize, Found)> {
    let (context, mut all) = (broker.partition_table().storage().context(), Vec::new());
    let mut yielder = steps::yielder(broker.shard());
    let cordoned = broker.directories().cordoned(&broker.image());
    let first = (0..broker.directories().count()).find(|place| !cordoned.contains(place));
    for ask in asks {
        yielder.step().await;
        let mut found = Found::default();
        if let Some(log) = broker.partition(ask.group).map(|it| it.borrow().log().clone()) {
            found.bytes = i64::try_from(log.size_bytes()).unwrap_or(i64::MAX);
            if broker.directories().count() > 1 {
                found.directory =
                    context.disk_of(log.identity()).await.ok().flatten().or(first).unwrap_or(0);
                let moving = log.pending_move().filter(|it| it.disk != found.directory);
                found.future = moving.map(|it| (it, log.log_end().0 - it.copied_to.0));
            }
        }
        all.push((ask.slot, found));
    }
    all
}
