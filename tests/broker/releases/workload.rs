//! What a release is given to store, and how clients go on with it after an upgrade.
//!
//! Values are runs of one byte, so that the archives are small.

use bytes::Bytes;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::*;
use net::builder::BatchBuilder;
use net::compress::Codec;

use super::contents;
use super::nodes::{message, text, Nodes};

pub const BEGIN_MS: i64 = 1_700_000_000_000;
pub const COMPACTED: &str = "compacted";
pub const TRANSACTIONAL_ID: &str = "payments";
const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];
pub const SMALL_SEGMENTS: (&str, &str) = ("segment.bytes", "1048576");
const TIMEOUT_MS: i32 = 60_000;

/// What the release will have written to segments and snapshots.
pub fn begin(nodes: &Nodes) {
    create(nodes, "orders", 3, &[SMALL_SEGMENTS, ("max.message.bytes", "900000")]);
    for name in ["idle", "deleted", "again", "producers", "epochs", "tiny"] {
        create(nodes, name, 1, &[]);
    }
    create(nodes, "trimmed", 1, &[SMALL_SEGMENTS]);
    alter(nodes, 4, "", "log.index.interval.bytes", "2048");
    alter(nodes, 4, "1", "max.connections", "5000");
    records(nodes, 0);
    ["deleted", "again", "tiny"].iter().for_each(|topic| _ = send(nodes, topic, 0, plain(1, 10)));
    // So many that the write-ahead log recycles its files.
    (0..240).for_each(|number| _ = send(nodes, "trimmed", 0, plain(number, 100_000)));
    trim(nodes, "trimmed", 225);
    // More than a checkpoint holds.
    for _ in 0..150 {
        let id = producer_id(nodes, None).0;
        send(nodes, "producers", 0, plain(id % 200, 40).producer(id, 0, 0));
    }
    snapshot_metadata(nodes);
    commit(nodes, "simple", None, 1);
}

/// Makes so many changes that there is a snapshot of the metadata.
pub fn snapshot_metadata(nodes: &Nodes) {
    (0..520)
        .for_each(|number| alter(nodes, 2, "idle", "retention.bytes", &format!("9{number:09}")));
}

/// Closes the active segment of partition 0, in a topic with [`SMALL_SEGMENTS`].
pub fn roll_segments(nodes: &Nodes, topic: &str) {
    (0..3).for_each(|number| _ = send(nodes, topic, 0, plain(50 + number, 600_000)));
}

/// A batch in a leader epoch of its own, if the node has restarted.
pub fn after_a_restart(nodes: &Nodes, number: i64) {
    send(nodes, "epochs", 0, plain(number, 5000));
}

/// What a killed release will have only in its write-ahead log.
pub fn end(nodes: &Nodes) {
    ["deleted", "again"].iter().for_each(|topic| delete(nodes, topic));
    create(nodes, "again", 2, &[("compression.type", "zstd")]);
    create(nodes, "late", 1, &[]);
    let more = message!(create_partitions_request::CreatePartitionsTopic {
        name: text("orders"),
        count: 4,
        assignments: None
    });
    nodes.ask(
        3,
        &message!(CreatePartitionsRequest { topics: vec![more], timeout_ms: TIMEOUT_MS }),
        |it| it.results[0].error_code,
    );
    let classic = join_classic(nodes);
    commit(nodes, "classic", Some(classic), 5);
    commit(nodes, "simple", None, 7);
    trim(nodes, "orders", 3);
    send(nodes, "again", 0, plain(2, 10));
    send(nodes, "late", 0, plain(3, 200_000));
    records(nodes, 100);
}

/// Batches of all codecs and sizes, from an idempotent producer.
pub fn records(nodes: &Nodes, first: i64) {
    let id = producer_id(nodes, None).0;
    for partition in 0..3 {
        let sizes = [0, 1, 100, 4000, 70_000, 140_000, 400_000].into_iter().cycle();
        let count = if partition == 0 { 35 } else { 7 };
        for (number, (bytes, codec)) in (0..count).zip(sizes.zip(CODECS.into_iter().cycle())) {
            let batch =
                plain(first + i64::from(number), bytes).codec(codec).producer(id, 0, 2 * number);
            let headers = [("origin", Some(&b"test"[..]))];
            send(
                nodes,
                "orders",
                partition,
                batch.record_with_headers(BEGIN_MS, None, None, &headers),
            );
        }
    }
}

/// What came with release 26be897.
pub fn later_features(nodes: &Nodes) {
    create(
        nodes,
        COMPACTED,
        1,
        &[SMALL_SEGMENTS, ("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")],
    );
    for number in 0..60_u8 {
        let (key, value) = (format!("key-{}", number % 9), vec![number; 50_000]);
        let value = Some(&value[..]).filter(|_| number % 9 != 4 || number < 30);
        send(
            nodes,
            COMPACTED,
            0,
            BatchBuilder::new().record(BEGIN_MS, Some(key.as_bytes()), value),
        );
    }
    create(nodes, "transactions", 1, &[]);
    [true, false, true, false].into_iter().for_each(|commits| transact(nodes, commits));
    let join = message!(ConsumerGroupHeartbeatRequest {
        group_id: text("consumer"),
        member_id: text("member"),
        rebalance_timeout_ms: TIMEOUT_MS,
        subscribed_topic_names: Some(vec![text("orders")]),
        topic_partitions: Some(Vec::new()),
    });
    let epoch = nodes.ask(1, &join, |it| it.error_code).member_epoch;
    commit(nodes, "consumer", Some(("member".to_owned(), epoch)), 9);
    secure(nodes);
}

/// What came with format level 5.
pub fn leader_racks(nodes: &Nodes) {
    create(nodes, "placed", 1, &[("leader.racks", "ams,fra")]);
    send(nodes, "placed", 0, plain(1, 10));
}

fn secure(nodes: &Nodes) {
    let user = message!(alter_user_scram_credentials_request::ScramCredentialUpsertion {
        name: text("alice"),
        mechanism: 1,
        iterations: 4096,
        salt: Bytes::from_static(&[1; 16]),
        salted_password: Bytes::from_static(&[2; 32]),
    });
    nodes.ask(0, &message!(AlterUserScramCredentialsRequest { upsertions: vec![user] }), |it| {
        it.results[0].error_code
    });
    let acl = message!(create_acls_request::AclCreation {
        resource_type: 2,
        resource_name: text("ord"),
        resource_pattern_type: 4,
        principal: text("User:alice"),
        host: text("*"),
        operation: 3,
        permission_type: 3,
    });
    nodes.ask(3, &message!(CreateAclsRequest { creations: vec![acl] }), |it| {
        it.results[0].error_code
    });
    let entity = message!(alter_client_quotas_request::EntityData {
        entity_type: text("user"),
        entity_name: Some(text("alice"))
    });
    let rate = message!(alter_client_quotas_request::OpData {
        key: text("producer_byte_rate"),
        value: 1e6
    });
    let entry =
        message!(alter_client_quotas_request::EntryData { entity: vec![entity], ops: vec![rate] });
    nodes.ask(1, &message!(AlterClientQuotasRequest { entries: vec![entry] }), |it| {
        it.entries[0].error_code
    });
}

fn transact(nodes: &Nodes, commits: bool) {
    let (id, epoch) = producer_id(nodes, Some(TRANSACTIONAL_ID));
    let topic = message!(add_partitions_to_txn_request::AddPartitionsToTxnTopic {
        name: text("transactions"),
        partitions: vec![0]
    });
    let add = message!(AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: text(TRANSACTIONAL_ID),
        v3_and_below_producer_id: ProducerId(id),
        v3_and_below_producer_epoch: epoch,
        v3_and_below_topics: vec![topic],
    });
    nodes.ask(3, &add, |it| {
        it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
    });
    let batch = plain(epoch.into(), 3000).producer(id, epoch, 0).transactional();
    let offset = produce(nodes, "transactions", 0, batch.build().unwrap().bytes);
    let end = message!(EndTxnRequest {
        transactional_id: text(TRANSACTIONAL_ID),
        producer_id: ProducerId(id),
        producer_epoch: epoch,
        committed: commits,
    });
    nodes.ask(3, &end, |it| it.error_code);
    // Until the marker is there.
    contents::read(nodes, "transactions", 0, offset, offset + 2);
}

/// Clients go on after an upgrade. `recorded` is what the release has served.
pub fn go_on(nodes: &Nodes, recorded: &str) {
    let numbers = |start: &str| -> Vec<Vec<i64>> {
        let lines = recorded.lines().filter_map(|line| line.strip_prefix(start));
        lines.map(|line| line.split(' ').map(|word| word.parse().unwrap()).collect()).collect()
    };
    // A retry is recognised, whether its producer is the oldest or the newest.
    for (topic, offset) in
        [("producers", 0), ("producers", 149), ("orders", numbers("offsets orders 0 ")[0][1] - 2)]
    {
        let batch = contents::read(nodes, topic, 0, offset, offset + 1).0.remove(0);
        let again = [&0_i64.to_be_bytes()[..], &batch.bytes[8..]].concat();
        assert_eq!(produce(nodes, topic, 0, again.into()), offset, "{topic}");
    }
    let used = [numbers("producer orders 0 "), numbers("producer producers 0 ")].concat();
    let id = producer_id(nodes, None).0;
    assert!(used.iter().all(|producer| producer[0] < id), "producer id {id} is given out again");
    let end = numbers("offsets orders 0 ")[0][1];
    for (sequence, bytes) in (0..).zip([10, 600_000, 600_000, 10]) {
        assert_eq!(
            send(nodes, "orders", 0, plain(300, bytes).producer(id, 0, sequence)),
            end + i64::from(sequence)
        );
    }
    ["idle", "tiny", "epochs", "producers", "late"]
        .iter()
        .for_each(|it| _ = send(nodes, it, 0, plain(9, 9000)));
    trim(nodes, "trimmed", 239);
    create(nodes, "deleted", 2, &[]);
    assert_eq!(send(nodes, "deleted", 0, plain(1, 10)), 0);
    commit(nodes, "simple", None, 11);
}

pub fn plain(number: i64, bytes: usize) -> BatchBuilder {
    let (key, value) = (number.to_string(), vec![number as u8; bytes]);
    BatchBuilder::new().record(BEGIN_MS + number, Some(key.as_bytes()), Some(&value))
}

pub fn send(nodes: &Nodes, topic: &str, partition: i32, batch: BatchBuilder) -> i64 {
    produce(nodes, topic, partition, batch.build().unwrap().bytes)
}

/// Returns the offset of the batch.
pub fn produce(nodes: &Nodes, topic: &str, partition: i32, batch: Bytes) -> i64 {
    let data = message!(PartitionProduceData { index: partition, records: Some(batch) });
    let request = message!(ProduceRequest {
        transactional_id: (topic == "transactions").then(|| text(TRANSACTIONAL_ID)),
        acks: -1,
        timeout_ms: TIMEOUT_MS,
        topic_data: vec![message!(TopicProduceData {
            name: text(topic),
            partition_data: vec![data]
        })],
    });
    let answer = nodes.ask(9, &request, |it| it.responses[0].partition_responses[0].error_code);
    answer.responses[0].partition_responses[0].base_offset
}

pub fn create(nodes: &Nodes, name: &str, partitions: i32, settings: &[(&str, &str)]) {
    let setting = |(name, value): &(&str, &str)| {
        message!(CreatableTopicConfig { name: text(name), value: Some(text(value)) })
    };
    let topic = message!(CreatableTopic {
        name: text(name),
        num_partitions: partitions,
        replication_factor: -1,
        configs: settings.iter().map(setting).collect(),
    });
    let request = message!(CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS });
    nodes.ask(7, &request, |it| it.topics[0].error_code);
}

pub fn delete(nodes: &Nodes, topic: &str) {
    let request =
        message!(DeleteTopicsRequest { topic_names: vec![text(topic)], timeout_ms: TIMEOUT_MS });
    nodes.ask(5, &request, |it| it.responses[0].error_code);
}

pub fn alter(nodes: &Nodes, kind: i8, resource: &str, name: &str, value: &str) {
    let configs = vec![message!(AlterableConfig { name: text(name), value: Some(text(value)) })];
    let resource = message!(AlterConfigsResource {
        resource_type: kind,
        resource_name: text(resource),
        configs: configs
    });
    let request = message!(IncrementalAlterConfigsRequest { resources: vec![resource] });
    nodes.ask(1, &request, |it| it.responses[0].error_code);
}

pub fn trim(nodes: &Nodes, topic: &str, offset: i64) {
    let partitions = vec![message!(DeleteRecordsPartition { offset: offset })];
    let topics = vec![message!(DeleteRecordsTopic { name: text(topic), partitions: partitions })];
    let request = message!(DeleteRecordsRequest { topics: topics, timeout_ms: TIMEOUT_MS });
    nodes.ask(2, &request, |it| it.topics[0].partitions[0].error_code);
}

fn find_coordinator(nodes: &Nodes, kind: i8, key: &str) {
    nodes.ask(3, &message!(FindCoordinatorRequest { key: text(key), key_type: kind }), |it| {
        it.error_code
    });
}

fn producer_id(nodes: &Nodes, transactional: Option<&str>) -> (i64, i16) {
    transactional.into_iter().for_each(|id| find_coordinator(nodes, 1, id));
    let request = message!(InitProducerIdRequest {
        transactional_id: transactional.map(text),
        transaction_timeout_ms: TIMEOUT_MS
    });
    let answer = nodes.ask(2, &request, |it| it.error_code);
    (answer.producer_id.0, answer.producer_epoch)
}

/// Returns the member and its generation.
fn join_classic(nodes: &Nodes) -> (String, i32) {
    let protocol = message!(join_group_request::JoinGroupRequestProtocol { name: text("range") });
    let join = message!(JoinGroupRequest {
        group_id: text("classic"),
        session_timeout_ms: 300_000,
        rebalance_timeout_ms: TIMEOUT_MS,
        protocol_type: text("consumer"),
        protocols: vec![protocol],
    });
    let joined = nodes.ask(3, &join, |it| it.error_code);
    let (member, generation) = (joined.member_id.to_string(), joined.generation_id);
    let sync = message!(SyncGroupRequest {
        group_id: text("classic"),
        generation_id: generation,
        member_id: text(&member)
    });
    nodes.ask(3, &sync, |it| it.error_code);
    (member, generation)
}

pub fn commit(nodes: &Nodes, group: &str, member: Option<(String, i32)>, offset: i64) {
    find_coordinator(nodes, 0, group);
    let (member, generation) = member.unwrap_or((String::new(), -1));
    let partition = |number: i32| {
        message!(OffsetCommitRequestPartition {
            partition_index: number,
            committed_offset: offset + i64::from(number),
            committed_metadata: Some(text(group)),
        })
    };
    let topic = message!(OffsetCommitRequestTopic {
        name: text("orders"),
        partitions: (0..3).map(partition).collect()
    });
    let request = message!(OffsetCommitRequest {
        group_id: text(group),
        generation_id_or_member_epoch: generation,
        member_id: text(&member),
        topics: vec![topic],
    });
    nodes.ask(9, &request, |it| it.topics[0].partitions[0].error_code);
}
