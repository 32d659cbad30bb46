//! The commands of group members and about groups.
//!
//! `beat MEMBER EPOCH` is the consumer protocol; with epoch 0 it also sends a timeout and an empty
//! `owns=`, and the epoch `last` is that of the last response.
//! `join`, `sync`, `heartbeat` and `leave` are the classic protocol.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::consumer_group_heartbeat_request::*;
use kafka_protocol::messages::join_group_request::*;
use kafka_protocol::messages::leave_group_request::*;
use kafka_protocol::messages::offset_delete_request::*;
use kafka_protocol::messages::offset_fetch_request::*;
use kafka_protocol::messages::sync_group_request::*;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Encodable;

use super::line::number;
use super::{Line, Request, Side};
use crate::message;
use crate::message::text;

const TIMEOUT_MS: i32 = 60_000;

pub(super) fn build_request(side: &Side, line: &Line) -> Option<Request> {
    let (group, member) = (side.group(line), side.member(line.word(0)));
    let groups = vec![GroupId(text(group))];
    Some(match line.command {
        "beat" => line.asks(1, beating(side, line)),
        "join" => line.asks(9, joining(side, line)),
        "sync" => line.asks(5, syncing(side, line)),
        "store" => line.asks(9, storing(side, line)),
        "offsets" => line.asks(9, fetching(side, line)),
        "group" => line.asks(1, message!(ConsumerGroupDescribeRequest { group_ids: groups })),
        "classic-group" => line.asks(6, message!(DescribeGroupsRequest { groups: groups })),
        "delete-group" => line.asks(2, message!(DeleteGroupsRequest { groups_names: groups })),
        "groups" => line.asks(
            5,
            message!(ListGroupsRequest {
                types_filter: line.list("types"),
                states_filter: line.list("states")
            }),
        ),
        "heartbeat" => line.asks(
            4,
            message!(HeartbeatRequest {
                group_id: group,
                member_id: member,
                generation_id: number::<i32>(line.word(1))
            }),
        ),
        "leave" => {
            let who = message!(MemberIdentity {
                member_id: member,
                group_instance_id: line.nullable("instance")
            });
            line.asks(5, message!(LeaveGroupRequest { group_id: group, members: vec![who] }))
        }
        "delete-offset" => {
            let topics = side.each(line.word(0), |name, _, numbers| {
                let one = message!(OffsetDeleteRequestPartition { partition_index: numbers[0] });
                message!(OffsetDeleteRequestTopic { name: name, partitions: vec![one] })
            });
            line.asks(0, message!(OffsetDeleteRequest { group_id: group, topics: topics }))
        }
        _ => return None,
    })
}

fn beating(side: &Side, line: &Line) -> ConsumerGroupHeartbeatRequest {
    let epoch: i32 =
        number(side.ids.get(&side.name(line.word(1))).map_or(line.word(1), |last| last));
    let owned = line.value("owns").or((epoch == 0).then_some("")).filter(|list| *list != "null");
    let owned = owned.map(|list| {
        side.each(list, |_, id, numbers| {
            message!(TopicPartitions { topic_id: id, partitions: numbers })
        })
    });
    let names =
        line.value("topics").map(|list| side.each(list, |name, _, _| TopicName(text(name))));
    message!(ConsumerGroupHeartbeatRequest {
        group_id: side.group(line),
        member_id: line.text("member", side.member(line.word(0))),
        member_epoch: epoch,
        instance_id: line.nullable("instance"),
        rack_id: line.nullable("rack"),
        rebalance_timeout_ms: line.number("timeout", if epoch == 0 { TIMEOUT_MS } else { -1 }),
        subscribed_topic_names: names,
        subscribed_topic_regex: line.nullable("regex"),
        server_assignor: line.nullable("assignor"),
        topic_partitions: owned,
    })
}

fn joining(side: &Side, line: &Line) -> JoinGroupRequest {
    use consumer_protocol_subscription::TopicPartition;
    let owned = side.each(line.text("owns", ""), |name, _, numbers| {
        message!(TopicPartition { topic: name, partitions: numbers })
    });
    let topics = side.each(line.text("topics", "t"), |name, _, _| text(name));
    let metadata = embedded(message!(ConsumerProtocolSubscription {
        topics: topics,
        owned_partitions: owned
    }));
    let name = line.text("protocol", "range");
    message!(JoinGroupRequest {
        group_id: side.group(line),
        member_id: if line.has("new") { "" } else { side.member(line.word(0)) },
        group_instance_id: line.nullable("instance"),
        session_timeout_ms: TIMEOUT_MS,
        rebalance_timeout_ms: TIMEOUT_MS,
        protocol_type: line.text("type", "consumer"),
        protocols: vec![message!(JoinGroupRequestProtocol { name: name, metadata: metadata })],
    })
}

/// A leader assigns `takes=` to itself.
fn syncing(side: &Side, line: &Line) -> SyncGroupRequest {
    use consumer_protocol_assignment::TopicPartition;
    let member = side.member(line.word(0));
    let own = line.value("takes").map(|list| {
        let topics = side.each(list, |name, _, numbers| {
            message!(TopicPartition { topic: name, partitions: numbers })
        });
        let data = line.nullable("data").map(|data| data.into_bytes());
        let bytes = embedded(message!(ConsumerProtocolAssignment {
            assigned_partitions: topics,
            user_data: data
        }));
        message!(SyncGroupRequestAssignment { member_id: member, assignment: bytes })
    });
    message!(SyncGroupRequest {
        group_id: side.group(line),
        member_id: member,
        generation_id: number::<i32>(line.word(1)),
        protocol_type: line.text("type", "consumer"),
        protocol_name: line.text("protocol", "range"),
        assignments: Vec::from_iter(own),
    })
}

/// A subscription or an assignment in version 1, the first with owned partitions.
fn embedded(message: impl Encodable) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(1);
    message.encode(&mut bytes, 1).expect("a message of version 1");
    bytes.freeze()
}

fn storing(side: &Side, line: &Line) -> OffsetCommitRequest {
    let mut requests = side.each(line.word(0), |name, _, numbers| {
        let offsets: Vec<_> = numbers.iter().map(|it| (*it, line.number("offset", 5))).collect();
        crate::scripts::committing(side.group(line), name, &offsets)
    });
    requests
        .remove(0)
        .with_member_id(text(side.member(line.text("member", ""))))
        .with_generation_id_or_member_epoch(line.number("generation", -1))
}

fn fetching(side: &Side, line: &Line) -> OffsetFetchRequest {
    let topics = (!line.has("all")).then(|| {
        side.each(line.word(0), |name, _, numbers| {
            message!(OffsetFetchRequestTopics { name: name, partition_indexes: numbers })
        })
    });
    let group = message!(OffsetFetchRequestGroup {
        group_id: side.group(line),
        member_id: line.nullable("member"),
        member_epoch: line.number("generation", -1),
        topics: topics,
    });
    message!(OffsetFetchRequest { groups: vec![group], require_stable: line.has("stable") })
}
