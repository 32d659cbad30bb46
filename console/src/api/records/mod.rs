//! `/topics/{name}/records`: producing and consuming over HTTP.
//!
//! Records pass through Produce and Fetch at the leader of each partition. Other threads than the
//! shard's decode, search and encode them. A cursor has all the state of a reader.

mod cursor;
mod decode;
mod lane;
pub(crate) mod pages;
mod read;
mod scan;
mod search;
mod start;
mod write;

use net::ErrorCode;
use shards::metadata::{GroupId, NodeId, Topic};

use super::Call;
use crate::error::{Error, Result};
use crate::nodes;
pub(super) use admin::offsets::{EARLIEST, LATEST};
pub(crate) use read::read;
pub(crate) use write::write;

pub(crate) fn check_partition(topic: &Topic, number: i32) -> Result<GroupId> {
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
