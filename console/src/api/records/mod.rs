//! `/topics/{name}/records`: producing and consuming over HTTP.
//!
//! Records pass through Produce and Fetch at the leader of each partition. Other threads than the
//! shard's decode, search and encode them. A cursor has all the state of a reader.

mod cursor;
mod decode;
mod encode;
mod lane;
pub(crate) mod pages;
mod read;
mod scan;
mod search;
mod start;
mod write;

use net::text::counted;
use net::ErrorCode;
use shards::metadata::{GroupId, NodeId, Topic};

use super::Call;
use crate::error::{Error, Result};
use crate::nodes;
pub(super) use admin::offsets::{EARLIEST, LATEST};
pub(crate) use read::read;
pub(crate) use write::write;

const WARNINGS_MAX: usize = 3;

pub(crate) fn check_partition(topic: &Topic, number: i32) -> Result<GroupId> {
    topic.partition(number).map(|partition| partition.group).ok_or_else(|| {
        let (name, last) = (&topic.name, topic.partitions.len() - 1);
        let text = format!("Topic {name} has the partitions 0 to {last}, and not {number}.");
        Error::from(ErrorCode::UnknownTopicOrPartition).saying(text)
    })
}

/// The warnings of a search by time, which each begin with a partition. Only the first few are spelled out.
pub(crate) fn as_notes(warnings: &[String]) -> Vec<String> {
    let (first, others) = warnings.split_at(warnings.len().min(WARNINGS_MAX));
    let more = format!(
        "The search by time has warnings for {}.",
        counted(others.len(), "other partition")
    );
    let first = first.iter().map(|it| format!("In the search by time, {it}."));
    first.chain((!others.is_empty()).then_some(more)).collect()
}

fn leader_of(call: &Call, topic: &Topic, number: i32) -> Result<NodeId> {
    nodes::leader(&call.console.broker, check_partition(topic, number)?).ok_or_else(|| {
        let text = format!("Partition {number} of topic {} has no leader now.", topic.name);
        Error::from(ErrorCode::LeaderNotAvailable).saying(text)
    })
}
