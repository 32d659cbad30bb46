//! The commands that write, read and change topics. The first word lists partitions.
//!
//! `send` writes in a transaction and `put` outside of one. Their second word lists records:
//! `a:1` has a key and a value, `a:` is a tombstone, and `:1` has no key.

use std::time::Duration;

use kafka_protocol::messages::create_partitions_request::*;
use kafka_protocol::messages::delete_records_request::*;
use kafka_protocol::messages::describe_producers_request::*;
use kafka_protocol::messages::fetch_request::*;
use kafka_protocol::messages::incremental_alter_configs_request::*;
use kafka_protocol::messages::list_offsets_request::*;
use kafka_protocol::messages::produce_request::*;
use kafka_protocol::messages::*;

use super::{values, Line, Request, Side};
use crate::batch::{Batch, Record};
use crate::message;
use crate::message::text;
use crate::normal::now_ms;
use crate::tree::Node;

const TRANSACTIONAL: i16 = 0x10;
const CONTROL: i16 = 0x20;
/// A member id that a broker has made is at least this long.
const GIVEN_ID_CHARACTERS: usize = 22;
const TIMEOUT_MS: i32 = 10_000;

pub(super) fn build_request(side: &Side, line: &Line) -> Option<Request> {
    let list = line.word(0);
    Some(match line.command {
        "send" | "put" => line.asks(12, producing(side, line)),
        "read" => line.asks(12, fetching(side, line)),
        "configure" => line.asks(1, configuring(side, line)),
        "cluster" => line.asks(0, message!(DescribeClusterRequest {})),
        "look-up" => {
            let partition =
                message!(ListOffsetsPartition { timestamp: line.number("time", -1i64) });
            let topics = side.each(list, |name, _, _| {
                message!(ListOffsetsTopic { name: name, partitions: vec![partition.clone()] })
            });
            line.asks(
                10,
                message!(ListOffsetsRequest { replica_id: -1, isolation_level: 1, topics: topics }),
            )
        }
        "producers" => {
            let topics = side.each(list, |name, _, numbers| {
                message!(TopicRequest { name: name, partition_indexes: numbers })
            });
            line.asks(0, message!(DescribeProducersRequest { topics: topics }))
        }
        "delete-records" => {
            let partition = message!(DeleteRecordsPartition { offset: line.number("below", 0i64) });
            let topics = side.each(list, |name, _, _| {
                message!(DeleteRecordsTopic { name: name, partitions: vec![partition.clone()] })
            });
            line.asks(2, message!(DeleteRecordsRequest { topics: topics, timeout_ms: TIMEOUT_MS }))
        }
        "grow" => {
            let topics = side.each(list, |name, _, _| {
                message!(CreatePartitionsTopic { name: name, count: line.number("to", 0) })
                    .with_assignments(None)
            });
            line.asks(
                3,
                message!(CreatePartitionsRequest { topics: topics, timeout_ms: TIMEOUT_MS }),
            )
        }
        "delete-topic" => {
            let names = side.each(list, |name, _, _| TopicName(text(name)));
            line.asks(
                5,
                message!(DeleteTopicsRequest { topic_names: names, timeout_ms: TIMEOUT_MS }),
            )
        }
        _ => return None,
    })
}

fn producing(side: &Side, line: &Line) -> ProduceRequest {
    if line.has("roll") {
        // The batch must be younger than the active segment by more than `segment.ms`.
        std::thread::sleep(Duration::from_millis(20));
    }
    let part = |part: &str| (!part.is_empty()).then(|| part.repeat(line.number("size", 1)).into());
    let mut batch = Batch::keyed(&[("k", "v")], line.number("time", now_ms()));
    if line.word(1).contains(':') {
        let pairs = line.word(1).split(',').filter_map(|record| record.split_once(':'));
        let record =
            |(key, value)| Record { key: part(key), value: part(value), ..Record::default() };
        batch.records = pairs.map(record).collect();
    }
    let is_transactional = line.command == "send";
    batch.attributes = line.number("attributes", if is_transactional { TRANSACTIONAL } else { 0 });
    if is_transactional || line.value("by").is_some() {
        batch.producer = (side.producer(line), line.number("e", 0), line.number("sequence", 0));
    }
    let partition = |number: i32| {
        // With `mixed`, each partition gets another producer id.
        let shift = if line.has("mixed") { i64::from(number) } else { 0 };
        let records = batch.clone().with(|batch| batch.producer.0 += shift).bytes();
        message!(PartitionProduceData { index: number, records: Some(records) })
    };
    let topics = side.each(line.word(0), |name, _, numbers| {
        let partitions: Vec<_> = numbers.into_iter().map(partition).collect();
        message!(TopicProduceData { name: name, partition_data: partitions })
    });
    let id = Some(side.transactional_id(line)).filter(|id| is_transactional && id != "null");
    message!(ProduceRequest { acks: -1, timeout_ms: TIMEOUT_MS, topic_data: topics })
        .with_transactional_id(id.map(|id| TransactionalId(text(&id))))
}

fn fetching(side: &Side, line: &Line) -> FetchRequest {
    let topics = side.each(line.word(0), |name, _, numbers| {
        let partition = message!(FetchPartition {
            partition: numbers[0],
            fetch_offset: line.number("from", 0i64),
            partition_max_bytes: line.number("bytes", 1 << 20),
        });
        message!(FetchTopic { topic: name, partitions: vec![partition] })
    });
    message!(FetchRequest {
        max_wait_ms: line.number("wait", 0),
        min_bytes: 1,
        isolation_level: i8::from(!line.has("uncommitted")),
        topics: topics,
    })
}

/// Sets values of a topic, or without one of the case's group.
fn configuring(side: &Side, line: &Line) -> IncrementalAlterConfigsRequest {
    let (kind, name) = match line.word(0) {
        "" => (32i8, side.case.clone()),
        letter => (2, side.topic(letter).0),
    };
    let config =
        |&(name, value): &(&str, &str)| message!(AlterableConfig { name: name, value: value });
    let resource = message!(AlterConfigsResource {
        resource_type: kind,
        resource_name: &*name,
        configs: line.values.iter().map(config).collect::<Vec<_>>(),
    });
    message!(IncrementalAlterConfigsRequest { resources: vec![resource] })
}

/// Hides the coordinator epochs, member ids and empty batches that ACCEPTED.md names.
pub(super) fn tidied(mut response: Node) -> Node {
    tidy(&mut response);
    response
}

fn tidy(node: &mut Node) {
    let is_control = is_control(node);
    match node {
        Node::List(items) => {
            items.retain(|item| !is_gap_batch(item));
            items.iter_mut().for_each(tidy);
        }
        Node::Fields(fields) => {
            for (name, value) in fields {
                match (name.as_str(), &mut *value) {
                    ("coordinator_epoch", Node::Token(epoch)) if epoch != "-1" => {
                        *epoch = "<epoch>".into()
                    }
                    ("member_id" | "leader", Node::Text(id)) if id.len() >= GIVEN_ID_CHARACTERS => {
                        *id = "<given>".into()
                    }
                    ("records", Node::List(markers)) if is_control => {
                        markers.iter_mut().for_each(hide_epoch)
                    }
                    _ => tidy(value),
                }
            }
        }
        _ => {}
    }
}

/// The value of a marker is a version of two bytes and the coordinator epoch.
fn hide_epoch(marker: &mut Node) {
    let Node::Fields(fields) = marker else { return };
    if let Some((_, Node::Text(value))) = fields.iter_mut().find(|(name, _)| name == "value") {
        *value = value.chars().take(2).chain("<epoch>".chars()).collect();
    }
}

fn is_gap_batch(batch: &Node) -> bool {
    field(batch, "count") == Some(0)
        && (is_control(batch) || values(batch, "producer_id") == ["-1"])
}

fn is_control(batch: &Node) -> bool {
    field(batch, "attributes").is_some_and(|attributes| attributes & CONTROL != 0)
}

fn field(node: &Node, name: &str) -> Option<i16> {
    let Node::Fields(fields) = node else { return None };
    let (_, Node::Token(value)) = fields.iter().find(|(known, _)| known == name)? else {
        return None;
    };
    value.parse().ok()
}
