//! OffsetForLeaderEpoch (key 23), versions 2 to 4.
//!
//! KIP-101, KIP-279, KIP-320: returns where a leader epoch ends in the log, so that a consumer can
//! check whether the records that it read before an election still exist.

use std::collections::BTreeSet;

use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, ResponseKind, TopicName};
use net::{ErrorCode, Request, Response};
use wal::GroupId;

use crate::api::scatter::{Ask, Scatter};
use crate::fetch::epoch_error;
use crate::shard::leaders::confirmation::{confirm, GROUPS_MAX};
use crate::shard::Broker;

#[derive(Clone, Copy)]
struct EpochQuery {
    leader_epoch: i32,
    current_leader_epoch: i32,
}

/// (error, epoch, end offset)
type EpochResponse = (ErrorCode, i32, i64);

pub(crate) async fn handle(
    broker: Broker,
    _: Request,
    body: OffsetForLeaderEpochRequest,
) -> Response {
    let image = broker.image();
    let mut scatter = Scatter::default();
    for topic in &body.topics {
        let known = image.topic(&topic.topic.0);
        for asked in &topic.partitions {
            match known.and_then(|topic| topic.partition(asked.partition)) {
                None => scatter.add_response((ErrorCode::UnknownTopicOrPartition, -1, -1)),
                Some(located) => {
                    let what = EpochQuery {
                        leader_epoch: asked.leader_epoch,
                        current_leader_epoch: asked.current_leader_epoch,
                    };
                    scatter.ask(&broker, located.group, what);
                }
            }
        }
    }
    let mut found = scatter.send(&broker, look_up).await.into_iter();
    let mut response = OffsetForLeaderEpochResponse::default();
    for topic in &body.topics {
        let mut topic_response = OffsetForLeaderTopicResult::default();
        topic_response.topic = TopicName(topic.topic.0.clone());
        for (asked, (error, epoch, end)) in topic.partitions.iter().zip(&mut found) {
            topic_response.partitions.push(
                EpochEndOffset::default()
                    .with_partition(asked.partition)
                    .with_error_code(error.code())
                    .with_leader_epoch(epoch)
                    .with_end_offset(end),
            );
        }
        response.topics.push(topic_response);
    }
    Response::Message(ResponseKind::OffsetForLeaderEpoch(response))
}

async fn look_up(broker: Broker, asks: Vec<Ask<EpochQuery>>) -> Vec<(usize, EpochResponse)> {
    let mut all = Vec::with_capacity(asks.len());
    let needs_majority = |ask: &&Ask<EpochQuery>| {
        let partition = broker.partition(ask.group);
        partition.is_some_and(|it| {
            epoch_error(&it.borrow(), ask.what.current_leader_epoch).is_none()
                && !it.borrow().knows_end_of(ask.what.leader_epoch)
        })
    };
    for some in asks.chunks(GROUPS_MAX) {
        let groups = Vec::from_iter(some.iter().filter(needs_majority).map(|ask| ask.group));
        let outcomes = groups.iter().zip(confirm(&broker, &groups).await);
        let confirmed = BTreeSet::from_iter(outcomes.filter(|(_, it)| *it).map(|(it, _)| *it));
        let found = |ask| look_up_one(&broker, ask, &confirmed);
        all.extend(some.iter().map(|ask| (ask.slot, found(ask))));
    }
    all
}

fn look_up_one(
    broker: &Broker,
    ask: &Ask<EpochQuery>,
    confirmed: &BTreeSet<GroupId>,
) -> EpochResponse {
    let Some(partition) = broker.partition(ask.group) else {
        return (broker.partition_table().absent(ask.group), -1, -1);
    };
    let error = epoch_error(&partition.borrow(), ask.what.current_leader_epoch);
    if let Some(error) = error {
        return (error, -1, -1);
    }
    let is_settled = partition.borrow().knows_end_of(ask.what.leader_epoch);
    let partition = partition.borrow();
    let may_respond = is_settled || (confirmed.contains(&ask.group) && partition.is_leader());
    if !may_respond {
        // Records that consumers have read may be missing from what it knows to be committed. After this
        // code, unlike after OFFSET_NOT_AVAILABLE, all clients refresh their metadata.
        return (ErrorCode::NotLeaderOrFollower, -1, -1);
    }
    let (epoch, end) = partition.end_of_epoch(ask.what.leader_epoch);
    (ErrorCode::None, epoch, end)
}
