//! What is asked: one file per part of the protocol. Each script makes its own topics and groups,
//! so that any of them can run alone.

mod admin;
mod configs;
mod connections;
mod fetch;
mod groups;
mod idempotence;
mod members;
mod metadata;
mod offsets;
mod produce;
mod telemetry;
mod topics;
mod versions;

use bytes::Bytes;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    CreateTopicsRequest, DescribeGroupsRequest, FindCoordinatorRequest, GroupId,
    InitProducerIdRequest, ListOffsetsRequest, MetadataRequest, ProduceRequest, ProduceResponse,
};

use crate::cases::run;
use crate::message;
use crate::pair::{Both, Pair};
pub(crate) use groups::committing;

type Script = fn(&mut Pair);

/// Every script, in the order of a whole run.
pub(crate) const ALL: &[(&str, Script)] = &[
    ("versions", versions::script),
    ("connections", connections::script),
    ("telemetry", telemetry::script),
    ("metadata", metadata::script),
    ("topics", topics::script),
    ("produce", produce::script),
    ("idempotence", idempotence::script),
    ("fetch", fetch::script),
    ("offsets", offsets::script),
    ("groups", groups::script),
    ("members", members::script),
    ("configs", configs::script),
    ("admin", admin::script),
    ("transactions", |pair| {
        run(pair, "transactions", include_str!("../../cases/transactions.txt"))
    }),
    ("partitions", |pair| run(pair, "partitions", include_str!("../../cases/partitions.txt"))),
    ("compaction", |pair| run(pair, "compaction", include_str!("../../cases/compaction.txt"))),
    ("consumers", |pair| run(pair, "consumers", include_str!("../../cases/consumers.txt"))),
    ("share", |pair| run(pair, "share", include_str!("../../cases/share.txt"))),
    ("streams", |pair| run(pair, "streams", include_str!("../../cases/streams.txt"))),
    ("newest", |pair| run(pair, "newest", include_str!("../../cases/newest.txt"))),
];

/// Scripts that take minutes, and run only when they are named.
pub(crate) const SLOW: &[(&str, Script)] =
    &[("roll-over", |pair| run(pair, "roll-over", include_str!("../../cases/roll-over.txt")))];

/// A time long ago, so that it is compared as it is. Topics that hold it never expire.
const T0: i64 = 1_600_000_000_000;
const TIMEOUT_MS: i32 = 10_000;

/// Waits until the coordinators of all groups and transactions have loaded.
pub(crate) fn coordinators(pair: &mut Pair) {
    transaction_coordinator(pair);
    group_coordinators(pair);
}

fn transaction_coordinator(pair: &mut Pair) {
    let request = message!(FindCoordinatorRequest { key: "warm", key_type: 1 });
    pair.wait(3, &request, |response| response.error_code == 0);
    let request =
        message!(InitProducerIdRequest { transactional_id: "warm", transaction_timeout_ms: 1 });
    pair.wait(5, &request, |response| response.error_code == 0);
}

fn group_coordinators(pair: &mut Pair) {
    pair.wait(3, &message!(FindCoordinatorRequest { key: "warm" }), |it| it.error_code == 0);
    let groups = (0..500).map(|number| GroupId(message::text(&format!("warm-{number}"))));
    let request = message!(DescribeGroupsRequest { groups: groups.collect::<Vec<_>>() });
    pair.wait(5, &request, |response| response.groups.iter().all(|group| group.error_code == 0));
}

/// Makes a topic on both sides, and waits until both show it.
pub(crate) fn create(pair: &mut Pair, topic: &str, partitions: i32, configs: &[(&str, &str)]) {
    pair.ask(&format!("create {topic}"), 7, |_| {
        message!(CreateTopicsRequest {
            topics: vec![creatable(topic, partitions, 1, configs)],
            timeout_ms: TIMEOUT_MS,
        })
    });
    // Kafka takes records a moment after it shows the topic.
    for number in 0..partitions {
        let partition =
            message!(ListOffsetsPartition { partition_index: number, timestamp: -1i64 });
        let topics = vec![message!(ListOffsetsTopic { name: topic, partitions: vec![partition] })];
        let request = message!(ListOffsetsRequest { replica_id: -1, topics: topics });
        pair.wait(1, &request, |response| response.topics[0].partitions[0].error_code == 0);
        pair.ask(&format!("{topic} [{number}] leads"), 1, |_| request.clone());
    }
    pair.settle(&format!("{topic} is there"), 12, |_| {
        message!(MetadataRequest {
            topics: Some(vec![message!(MetadataRequestTopic { name: topic })]),
            allow_auto_topic_creation: false,
        })
    });
}

fn creatable(
    topic: &str,
    partitions: i32,
    replicas: i16,
    configs: &[(&str, &str)],
) -> CreatableTopic {
    let config = |(name, value): &(&str, &str)| {
        message!(CreatableTopicConfig { name: *name, value: *value })
    };
    message!(CreatableTopic {
        name: topic,
        num_partitions: partitions,
        replication_factor: replicas,
        configs: configs.iter().map(config).collect::<Vec<_>>(),
    })
}

/// A Produce of one batch to partition 0, by name.
fn producing(topic: &str, records: Option<Bytes>) -> ProduceRequest {
    message!(ProduceRequest {
        acks: -1,
        timeout_ms: TIMEOUT_MS,
        topic_data: vec![message!(TopicProduceData {
            name: topic,
            partition_data: vec![message!(PartitionProduceData { records: records })],
        })],
    })
}

/// Produces one batch to partition 0 of both.
fn produce(
    pair: &mut Pair,
    what: &str,
    topic: &str,
    records: Bytes,
) -> Both<Option<ProduceResponse>> {
    pair.ask(what, 9, |_| producing(topic, Some(records.clone())))
}
