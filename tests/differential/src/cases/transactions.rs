//! The commands of transactional producers and of operators.
//!
//! `by=` names the producer and `e=` its epoch; `id=` and `producer=` replace its ids. The first
//! word lists partitions.

use kafka_protocol::messages::add_partitions_to_txn_request::*;
use kafka_protocol::messages::txn_offset_commit_request::*;
use kafka_protocol::messages::write_txn_markers_request::*;
use kafka_protocol::messages::*;

use super::{Line, Request, Side};
use crate::message;
use crate::message::text;

pub(super) fn build_request(side: &Side, line: &Line) -> Option<Request> {
    let id = TransactionalId(text(&side.transactional_id(line)));
    let (producer, epoch) = (side.producer(line), line.number("e", 0i16));
    Some(match line.command {
        "init" => line.asks(
            5,
            message!(InitProducerIdRequest {
                transactional_id: Some(id),
                transaction_timeout_ms: line.number("timeout", 600_000),
                producer_id: line.value("e").map_or(-1, |_| producer),
                producer_epoch: line.number("e", -1i16),
            }),
        ),
        "commit" | "abort" => line.asks(
            5,
            message!(EndTxnRequest {
                transactional_id: id,
                producer_id: producer,
                producer_epoch: epoch,
                committed: line.command == "commit",
            }),
        ),
        "add-group" => line.asks(
            4,
            message!(AddOffsetsToTxnRequest {
                transactional_id: id,
                producer_id: producer,
                producer_epoch: epoch,
                group_id: side.group(line),
            }),
        ),
        "transaction" => {
            line.asks(0, message!(DescribeTransactionsRequest { transactional_ids: vec![id] }))
        }
        "transactions" => line.asks(
            2,
            message!(ListTransactionsRequest {
                state_filters: line.list("states"),
                producer_id_filters: Vec::from_iter(line.value("by").map(|_| ProducerId(producer))),
                duration_filter: line.number("older", -1i64),
                transactional_id_pattern: line.nullable("pattern"),
            }),
        ),
        "add" => line.asks(3, adding(side, line)),
        "send-offsets" => line.asks(5, sending_offsets(side, line)),
        "marker" => line.asks(1, marking(side, line)),
        _ => return None,
    })
}

fn adding(side: &Side, line: &Line) -> AddPartitionsToTxnRequest {
    let topics = side.each(line.word(0), |name, _, numbers| {
        message!(AddPartitionsToTxnTopic { name: name, partitions: numbers })
    });
    if line.number("v", 3) <= 3 {
        return message!(AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: &*side.transactional_id(line),
            v3_and_below_producer_id: side.producer(line),
            v3_and_below_producer_epoch: line.number("e", 0i16),
            v3_and_below_topics: topics,
        });
    }
    let transaction = message!(AddPartitionsToTxnTransaction {
        transactional_id: &*side.transactional_id(line),
        producer_id: side.producer(line),
        producer_epoch: line.number("e", 0i16),
        verify_only: line.has("verify"),
        topics: topics,
    });
    message!(AddPartitionsToTxnRequest { transactions: vec![transaction] })
}

fn sending_offsets(side: &Side, line: &Line) -> TxnOffsetCommitRequest {
    let partition = |number: i32| {
        message!(TxnOffsetCommitRequestPartition {
            partition_index: number,
            committed_offset: line.number("offset", 5i64),
            committed_metadata: &*"m".repeat(line.number("metadata", 1)),
        })
    };
    let topics = side.each(line.word(0), |name, _, numbers| {
        let partitions: Vec<_> = numbers.into_iter().map(partition).collect();
        message!(TxnOffsetCommitRequestTopic { name: name, partitions: partitions })
    });
    message!(TxnOffsetCommitRequest {
        transactional_id: &*side.transactional_id(line),
        group_id: side.group(line),
        producer_id: side.producer(line),
        producer_epoch: line.number("e", 0i16),
        generation_id_or_member_epoch: line.number("generation", -1),
        member_id: side.member(line.text("member", "")),
        group_instance_id: line.nullable("instance"),
        topics: topics,
    })
}

fn marking(side: &Side, line: &Line) -> WriteTxnMarkersRequest {
    let topics = side.each(line.word(0), |name, _, numbers| {
        message!(WritableTxnMarkerTopic { name: name, partition_indexes: numbers })
    });
    let marker = message!(WritableTxnMarker {
        producer_id: side.producer(line),
        producer_epoch: line.number("e", 0i16),
        coordinator_epoch: line.number("coordinator", 0),
        topics: topics,
    });
    message!(WriteTxnMarkersRequest { markers: vec![marker] })
}
