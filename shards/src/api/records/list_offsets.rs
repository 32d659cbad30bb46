//! ListOffsets (key 2), versions 1 to 11.
//!
//! KIP-79 (times), KIP-98 (isolation), KIP-320 (epochs), KIP-405 (-4), KIP-734 (-3), KIP-1005 (-5).
//! A search by time finds the exact record, inside compressed batches too.
//!
//! -5 and -6 (KIP-1023) are -1 unless the topic is tiered and has a remote segment. Offsets that are only in the bucket
//! come without a leader epoch, unless they were found by time.

use std::collections::BTreeSet;

use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{ListOffsetsRequest, ResponseKind, TopicName};
use log::{Offset, TimeHit};
use net::{ErrorCode, Request, Response};
use wal::GroupId;

use crate::api::scatter::{Ask, Scatter};
use crate::api::steps;
use crate::fetch::epoch_error;
use crate::partition::write_caching::commit_cached_writes;
use crate::shard::leaders::confirmation::{confirm, GROUPS_MAX};
use crate::shard::partition_table::PartitionTable;
use crate::shard::replicas::time_search::{search, MAX_TIMESTAMP};
use crate::shard::Broker;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_NOT_TIERED: i64 = -6;

/// The version that introduced each special timestamp; none for those that do not exist.
fn since(timestamp: i64) -> Option<i16> {
    match timestamp {
        LATEST | EARLIEST => Some(0),
        MAX_TIMESTAMP => Some(7),
        EARLIEST_LOCAL => Some(8),
        LATEST_TIERED => Some(9),
        EARLIEST_NOT_TIERED => Some(11),
        negative if negative < 0 => None,
        _ => Some(0),
    }
}

#[derive(Clone, Copy)]
struct OffsetQuery {
    timestamp: i64,
    current_leader_epoch: i32,
    read_committed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct OffsetResponse {
    error: ErrorCode,
    timestamp: i64,
    offset: i64,
    epoch: i32,
}

impl OffsetResponse {
    const NONE: OffsetResponse =
        OffsetResponse { error: ErrorCode::None, timestamp: -1, offset: -1, epoch: -1 };

    fn failed(error: ErrorCode) -> OffsetResponse {
        OffsetResponse { error, ..OffsetResponse::NONE }
    }

    fn at(offset: i64, timestamp: i64, epoch: i32) -> OffsetResponse {
        OffsetResponse { error: ErrorCode::None, timestamp, offset, epoch }
    }
}

pub(crate) async fn handle(broker: Broker, request: Request, body: ListOffsetsRequest) -> Response {
    let version = request.version;
    let image = broker.image();
    let duplicates = duplicates(&body);
    let mut scatter = Scatter::default();
    let mut yielder = steps::yielder(broker.shard());
    for topic in &body.topics {
        yielder.steps(topic.partitions.len()).await;
        let known = image.topic(&topic.name.0);
        for partition in &topic.partitions {
            let key = (topic.name.0.as_str(), partition.partition_index);
            let located = known.and_then(|topic| topic.partition(partition.partition_index));
            let Some(located) = located else {
                scatter.add_response(OffsetResponse::failed(ErrorCode::UnknownTopicOrPartition));
                continue;
            };
            if duplicates.contains(&key) || !(0..=1).contains(&body.isolation_level) {
                scatter.add_response(OffsetResponse::failed(ErrorCode::InvalidRequest));
            } else if since(partition.timestamp).is_none_or(|first| version < first) {
                scatter.add_response(OffsetResponse::failed(ErrorCode::UnsupportedVersion));
            } else {
                let what = OffsetQuery {
                    timestamp: partition.timestamp,
                    current_leader_epoch: partition.current_leader_epoch,
                    read_committed: body.isolation_level == 1,
                };
                scatter.ask(&broker, located.group, what);
            }
        }
    }
    let found = scatter.send(&broker, look_up).await;
    response(&body, version, found)
}

fn duplicates(body: &ListOffsetsRequest) -> BTreeSet<(&str, i32)> {
    let mut seen = BTreeSet::new();
    let mut twice = BTreeSet::new();
    for topic in &body.topics {
        for partition in &topic.partitions {
            let key = (topic.name.0.as_str(), partition.partition_index);
            if !seen.insert(key) {
                twice.insert(key);
            }
        }
    }
    twice
}

fn response(body: &ListOffsetsRequest, version: i16, found: Vec<OffsetResponse>) -> Response {
    let mut found = found.into_iter();
    let mut response = ListOffsetsResponse::default();
    for topic in &body.topics {
        let mut topic_response = ListOffsetsTopicResponse::default();
        topic_response.name = TopicName(topic.name.0.clone());
        for partition in &topic.partitions {
            let Some(one) = found.next() else { break };
            // The codec refuses an epoch in a version that has no field for it.
            let epoch = if version >= 4 { one.epoch } else { -1 };
            // KIP-207: older clients do not know this code, and would not refresh their metadata.
            let error = match one.error {
                ErrorCode::OffsetNotAvailable if version < 5 => ErrorCode::LeaderNotAvailable,
                error => error,
            };
            topic_response.partitions.push(
                ListOffsetsPartitionResponse::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(error.code())
                    .with_timestamp(one.timestamp)
                    .with_offset(one.offset)
                    .with_leader_epoch(epoch),
            );
        }
        response.topics.push(topic_response);
    }
    Response::Message(ResponseKind::ListOffsets(response))
}

/// Runs on the shard that owns the partitions.
async fn look_up(broker: Broker, asks: Vec<Ask<OffsetQuery>>) -> Vec<(usize, OffsetResponse)> {
    let mut all = Vec::with_capacity(asks.len());
    let mut yielder = steps::yielder(broker.shard());
    for some in asks.chunks(GROUPS_MAX) {
        let doubtful = doubtful(&broker, some).await;
        for ask in some {
            yielder.step().await;
            let found = match doubtful.contains(&ask.group) {
                false => look_up_one(broker.partition_table(), ask.group, &ask.what).await,
                true => OffsetResponse::failed(ErrorCode::OffsetNotAvailable),
            };
            all.push((ask.slot, found));
        }
    }
    all
}

/// The groups whose replica cannot know what the response depends on. A leader that was paused or isolated may have
/// been replaced by one that has committed more: it would say that there are no such records.
async fn doubtful(broker: &Broker, asks: &[Ask<OffsetQuery>]) -> BTreeSet<GroupId> {
    let is_start = |time| matches!(time, EARLIEST | EARLIEST_LOCAL | LATEST_TIERED);
    // For a replica that does not lead, the lookup says what is wrong.
    let led = asks.iter().filter(|ask| !is_start(ask.what.timestamp)).filter_map(|ask| {
        Some((ask.group, broker.partition(ask.group).filter(|it| it.borrow().is_leader())?))
    });
    let (groups, partitions): (Vec<_>, Vec<_>) = led.unzip();
    let committing = partitions.iter().map(|it| commit_cached_writes(broker.shard(), it));
    let committed = rt::join_all(committing).await;
    let outcomes = committed.into_iter().zip(confirm(broker, &groups).await);
    groups.iter().zip(outcomes).filter(|(_, it)| *it != (true, true)).map(|(it, _)| *it).collect()
}

async fn look_up_one(table: &PartitionTable, group: GroupId, ask: &OffsetQuery) -> OffsetResponse {
    let partition = match table.find(group) {
        Ok(partition) => partition,
        Err(error) => return OffsetResponse::failed(error),
    };
    let (log, end, epoch) = {
        let partition = partition.borrow();
        if let Some(error) = epoch_error(&partition, ask.current_leader_epoch) {
            return OffsetResponse::failed(error);
        }
        // A new leader does not know yet what earlier leaders committed, and an isolated one what
        // later leaders did. The records that an isolated leader has can be read from their start.
        let is_start = matches!(ask.timestamp, EARLIEST | EARLIEST_LOCAL);
        let knows = partition.is_leader() || (is_start && partition.is_isolated());
        if !knows {
            return OffsetResponse::failed(ErrorCode::OffsetNotAvailable);
        }
        let end = if ask.read_committed {
            partition.last_stable_offset()
        } else {
            partition.high_watermark()
        };
        (partition.log().clone(), end, partition.leader_epoch())
    };
    let hit = match ask.timestamp {
        LATEST => return OffsetResponse::at(end, -1, epoch),
        EARLIEST if log.remote_start().is_some() => {
            return OffsetResponse::at(partition.borrow().log_start(), -1, -1)
        }
        EARLIEST | EARLIEST_LOCAL => {
            let start = log.log_start();
            return OffsetResponse::at(start.0, -1, log.epoch_at(start).unwrap_or(epoch));
        }
        LATEST_TIERED | EARLIEST_NOT_TIERED => {
            let partition = partition.borrow();
            let state = partition.in_bucket().filter(|it| {
                partition.config().tiered_storage.is_enabled && it.start < it.segments_end
            });
            let offset =
                state.map(|it| it.segments_end - i64::from(ask.timestamp == LATEST_TIERED));
            let at =
                |offset| OffsetResponse::at(offset, -1, log.epoch_at(Offset(offset)).unwrap_or(-1));
            return offset.map_or(OffsetResponse::NONE, at);
        }
        time => search(&partition, time, end).await,
    };
    match hit {
        Ok(Some(hit)) if ask.read_committed && hit.offset.0 >= end => OffsetResponse::NONE,
        Ok(Some(TimeHit { offset, timestamp, epoch })) => {
            OffsetResponse::at(offset.0, timestamp, epoch)
        }
        Ok(None) => OffsetResponse::NONE,
        Err(error) => OffsetResponse::failed(error),
    }
}
