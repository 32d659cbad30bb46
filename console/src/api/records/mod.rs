//! `/topics/{name}/records`: producing and consuming over HTTP.
//!
//! Records pass through Produce and Fetch at the leader of each partition. Other threads than the
//! shard's decode, search and encode them. The server keeps nothing between two requests.

mod lane;
mod read;
mod scan;
mod start;
mod write;

use std::collections::BTreeMap;

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::ListOffsetsRequest;
use net::ErrorCode;
use shards::metadata::{GroupId, NodeId, Topic};

use super::Call;
use crate::error::{checked, only, Error, Result};
use crate::kafka::text;
use crate::nodes;
pub use read::read;
pub use write::write;

/// Kafka's numbers for the two ends of a partition, in place of a time or an offset.
pub const EARLIEST: i64 = -2;
pub const LATEST: i64 = -1;

pub fn check_partition(topic: &Topic, number: i32) -> Result<GroupId> {
    topic.partition(number).map(|partition| partition.group).ok_or_else(|| {
        let (name, last) = (&topic.name, topic.partitions.len() - 1);
        let text = format!("Topic {name} has the partitions 0 to {last}, and not {number}.");
        Error::from(ErrorCode::UnknownTopicOrPartition).saying(text)
    })
}

fn leader_of(call: &Call, topic: &Topic, number: i32) -> Result<NodeId> {
    nodes::leader(&call.console.broker, check_partition(topic, number)?).ok_or_else(|| {
        let text = format!("Partition {number} of topic {} has no leader now.", topic.name);
        Error::from(ErrorCode::LeaderNotAvailable).saying(text)
    })
}

/// The offsets of partitions at a time, in their order. None if a partition has no such record.
pub async fn list_offsets(
    call: &Call,
    topic: &Topic,
    numbers: &[i32],
    timestamp: i64,
) -> Result<Vec<Option<i64>>> {
    let mut by_leader = BTreeMap::<NodeId, Vec<_>>::new();
    for number in numbers {
        let asked =
            ListOffsetsPartition::default().with_partition_index(*number).with_timestamp(timestamp);
        by_leader.entry(leader_of(call, topic, *number)?).or_default().push(asked);
    }
    let asking = by_leader.into_iter().map(|(node, partitions)| {
        let topic =
            ListOffsetsTopic::default().with_name(text(&topic.name)).with_partitions(partitions);
        call.send_to(
            node,
            ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]),
        )
    });
    let mut found = BTreeMap::new();
    for answer in rt::join_all(asking).await {
        for partition in only(answer?.topics)?.partitions {
            checked(partition.error_code, &None)?;
            found.insert(partition.partition_index, partition.offset);
        }
    }
    Ok(numbers.iter().map(|number| found.get(number).copied().filter(|it| *it >= 0)).collect())
}
