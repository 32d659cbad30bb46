//! What the coordinator of a group or of a transaction says, and what the other nodes say.

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::*;

use super::{ask_each, create, Nodes, TOPIC};
use crate::message;
use crate::message::text;

pub(super) fn script(nodes: &mut Nodes) {
    groups(nodes);
    transactions(nodes);
}

fn groups(nodes: &mut Nodes) {
    create(nodes, "__consumer_offsets", &[&[2, 3]]);
    let names = vec![GroupId(text("g"))];
    let describe = message!(DescribeGroupsRequest { groups: names.clone() });
    nodes[1].wait(5, &describe, |response| response.groups[0].error_code == 0);
    ask_each(nodes, "find a group", 3, message!(FindCoordinatorRequest { key: "g" }));

    let offset = |number: i32| message!(OffsetCommitRequestPartition { partition_index: number });
    let partitions = vec![offset(0), offset(1)];
    let topics = vec![message!(OffsetCommitRequestTopic { name: TOPIC, partitions: partitions })];
    ask_each(nodes, "commit", 8, message!(OffsetCommitRequest { group_id: "g", topics: topics }));
    let group = message!(OffsetFetchRequestGroup { group_id: "g" }).with_topics(None);
    ask_each(nodes, "offsets", 8, message!(OffsetFetchRequest { groups: vec![group] }));
    ask_each(nodes, "list groups", 5, ListGroupsRequest::default());
    ask_each(nodes, "describe a group", 6, describe);
    let request = message!(ConsumerGroupDescribeRequest { group_ids: names.clone() });
    ask_each(nodes, "describe consumers", 1, request);

    let partitions = vec![OffsetDeleteRequestPartition::default()];
    let topics = vec![message!(OffsetDeleteRequestTopic { name: TOPIC, partitions: partitions })];
    ask_each(
        nodes,
        "delete an offset",
        0,
        message!(OffsetDeleteRequest { group_id: "g", topics: topics }),
    );
    for pair in nodes {
        pair.ask("delete a group", 2, |_| {
            message!(DeleteGroupsRequest { groups_names: names.clone() })
        });
    }
}

fn transactions(nodes: &mut Nodes) {
    create(nodes, "__transaction_state", &[&[3, 1]]);
    let describe = message!(DescribeTransactionsRequest {
        transactional_ids: vec![TransactionalId(text("t"))]
    });
    // TRANSACTIONAL_ID_NOT_FOUND
    nodes[2].wait(0, &describe, |response| response.transaction_states[0].error_code == 105);
    ask_each(
        nodes,
        "find a transaction",
        3,
        message!(FindCoordinatorRequest { key: "t", key_type: 1 }),
    );
    let init =
        message!(InitProducerIdRequest { transactional_id: "t", transaction_timeout_ms: 60_000 });
    nodes[2].wait(5, &init, |response| response.error_code == 0);
    nodes.iter_mut().for_each(|pair| drop(pair.ask("init", 5, |_| init.clone())));
    ask_each(nodes, "describe a transaction", 0, describe);
    ask_each(nodes, "list transactions", 2, ListTransactionsRequest::default());
}
