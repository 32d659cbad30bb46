//! DeleteRecords (key 21), versions 0 to 2.
//!
//! KIP-107. The new log start is a committed entry of the partition's group, so that every
//! replica agrees and deleted records never come back; the response comes after its commit.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsResponse, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::{DeleteRecordsRequest, ResponseKind, TopicName};
use net::{ErrorCode, Request, Response};
use rt::Shard;
use wal::GroupId;

use crate::api::scatter::{Ask, Scatter};
use crate::partition::control::Control;
use crate::partition::write_caching::commit_cached_writes;
use crate::partition::Outcome;
use crate::shard::partition_table::PartitionTable;
use crate::shard::Broker;

/// "Up to the high watermark".
const HIGH_WATERMARK: i64 = -1;

/// (error, log start)
type DeletionResponse = (ErrorCode, i64);

pub(crate) async fn handle(broker: Broker, _: Request, body: DeleteRecordsRequest) -> Response {
    let image = broker.image();
    let timeout_ms = u64::try_from(body.timeout_ms).unwrap_or(0);
    let group = |topic: &TopicName, number| Some(image.topic(topic)?.partition(number)?.group);
    // As in Kafka, the last offset counts if a partition is named twice.
    let mut offsets = BTreeMap::new();
    for topic in &body.topics {
        let known = topic
            .partitions
            .iter()
            .filter_map(|it| Some((group(&topic.name, it.partition_index)?, it.offset)));
        offsets.extend(known);
    }
    let mut scatter = Scatter::default();
    offsets.iter().for_each(|(group, offset)| scatter.ask(&broker, *group, (*offset, timeout_ms)));
    let found = BTreeMap::from_iter(offsets.into_keys().zip(scatter.send(&broker, delete).await));
    let mut response = DeleteRecordsResponse::default();
    for topic in &body.topics {
        let mut topic_response = DeleteRecordsTopicResult::default();
        topic_response.name = TopicName(topic.name.0.clone());
        for asked in &topic.partitions {
            let unknown = (ErrorCode::UnknownTopicOrPartition, -1);
            let (error, log_start) =
                group(&topic.name, asked.partition_index).map_or(unknown, |it| found[&it]);
            topic_response.partitions.push(
                DeleteRecordsPartitionResult::default()
                    .with_partition_index(asked.partition_index)
                    .with_error_code(error.code())
                    .with_low_watermark(log_start),
            );
        }
        response.topics.push(topic_response);
    }
    Response::Message(ResponseKind::DeleteRecords(response))
}

async fn delete(broker: Broker, asks: Vec<Ask<(i64, u64)>>) -> Vec<(usize, DeletionResponse)> {
    // All are proposed before the first one is awaited, so that they share one frame of the
    // write-ahead log.
    let started = asks.into_iter().map(|ask| {
        let (offset, timeout_ms) = ask.what;
        (
            ask.slot,
            delete_one(broker.shard(), broker.partition_table(), ask.group, offset, timeout_ms),
        )
    });
    let (slots, deletions): (Vec<_>, Vec<_>) = started.unzip();
    let found = rt::join_all(deletions).await;
    slots.into_iter().zip(found).collect()
}

async fn delete_one(
    shard: &Shard,
    table: &PartitionTable,
    group: GroupId,
    offset: i64,
    timeout_ms: u64,
) -> DeletionResponse {
    let partition = match table.find(group) {
        Ok(partition) => partition,
        Err(error) => return (error, -1),
    };
    if !commit_cached_writes(shard, &partition).await {
        return (ErrorCode::RequestTimedOut, -1);
    }
    let wait = {
        let mut partition = partition.borrow_mut();
        if !partition.is_leader() {
            return (ErrorCode::NotLeaderOrFollower, -1);
        }
        if partition.config().is_restoring {
            return (ErrorCode::ReplicaNotAvailable, -1);
        }
        if !partition.config().cleanup.delete || partition.config().link.is_some() {
            return (ErrorCode::PolicyViolation, -1);
        }
        let high_watermark = partition.high_watermark();
        let target = if offset == HIGH_WATERMARK { high_watermark } else { offset };
        if target < 0 || target > high_watermark {
            return (ErrorCode::OffsetOutOfRange, -1);
        }
        if target <= partition.log_start() {
            return (ErrorCode::None, partition.log_start());
        }
        match partition.propose_control(Control::LogStart(target)) {
            Ok(index) => partition.wait_for_commit(index),
            Err(error) => return (error.code(), -1),
        }
    };
    let limit = Duration::from_millis(timeout_ms);
    match shard.timeout(limit, wait).await {
        Ok(Outcome::Done) => (ErrorCode::None, partition.borrow().log_start()),
        Ok(Outcome::LeadershipLost) => (ErrorCode::NotLeaderOrFollower, -1),
        Ok(Outcome::MajorityLost) => (ErrorCode::NotEnoughReplicasAfterAppend, -1),
        Ok(Outcome::Deleted) => (ErrorCode::UnknownTopicOrPartition, -1),
        Err(_) => (ErrorCode::RequestTimedOut, -1),
    }
}
