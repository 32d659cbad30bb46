//! What a release is given to store, and how clients go on with it after an upgrade.
//!
//! Values are runs of one byte, so that the archives are small.

use bytes::Bytes;
use kafka_protocol::messages::*;
use net::builder::BatchBuilder;
use net::compress::Codec;
use requests::text;

use super::links::{self, Source};
use super::nodes::{message, Nodes};
use super::setup::Setup;
use super::{contents, has_links, queues, schemas};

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
    let more = requests::create_partitions("orders", 4, TIMEOUT_MS);
    nodes.ask(3, &more, |it| it.results[0].error_code);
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
    compacted(nodes);
    transactions(nodes);
    let join = requests::subscribe("consumer", "member", "orders");
    let epoch = nodes.ask(1, &join, |it| it.error_code).member_epoch;
    commit(nodes, "consumer", Some(("member".to_owned(), epoch)), 9);
    secure(nodes);
}

pub fn compacted(nodes: &Nodes) {
    create(
        nodes,
        COMPACTED,
        1,
        &[SMALL_SEGMENTS, ("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")],
    );
    for number in 0..60_u8 {
        let (key, value) = (format!("key-{}", number % 9), vec![number; 50_000]);
        let value = (number % 9 != 4 || number < 30).then_some(&value[..]);
        send(
            nodes,
            COMPACTED,
            0,
            BatchBuilder::new().record(BEGIN_MS, Some(key.as_bytes()), value),
        );
    }
}

pub fn transactions(nodes: &Nodes) {
    create(nodes, "transactions", 1, &[]);
    [true, false, true, false].into_iter().for_each(|commits| transact(nodes, Some(commits)));
}

/// What came with format level 5.
pub fn leader_racks(nodes: &Nodes) {
    create(nodes, "placed", 1, &[("leader.racks", "ams,fra")]);
    send(nodes, "placed", 0, plain(1, 10));
}

/// What came with release 7519e5a, whose highest format level is 8.
pub fn level_8(setup: &Setup, nodes: &Nodes, source: &Source) {
    queues::store(nodes);
    schemas::store(setup);
    links::store(setup, nodes, source);
}

/// Clients go on with that, if the release has it.
pub fn go_on_with_level_8(setup: &Setup, nodes: &Nodes) {
    if has_links(&setup.release) {
        queues::go_on(nodes);
        schemas::go_on(setup);
        links::go_on(setup, nodes);
    }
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

/// Without a decision, the transaction stays open.
pub fn transact(nodes: &Nodes, commits: Option<bool>) {
    let (id, epoch) = producer_id(nodes, Some(TRANSACTIONAL_ID));
    let producer = (TRANSACTIONAL_ID, ProducerId(id), epoch);
    let add = requests::add_partitions(producer, "transactions", &[0]);
    nodes.ask(3, &add, |it| {
        it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
    });
    let batch = plain(epoch.into(), 3000).producer(id, epoch, 0).transactional();
    let offset = produce(nodes, "transactions", 0, batch.build().unwrap().bytes);
    let Some(commits) = commits else { return };
    nodes.ask(3, &requests::end_transaction(producer, commits), |it| it.error_code);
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
    let id = (topic == "transactions").then(|| text(TRANSACTIONAL_ID));
    let request = requests::produce(topic, partition, batch, TIMEOUT_MS).with_transactional_id(id);
    requests::produced(&nodes.ask(9, &request, |it| requests::produced(it).0)).1
}

pub fn create(nodes: &Nodes, name: &str, partitions: i32, settings: &[(&str, &str)]) {
    create_with(nodes, requests::new_topic(name, partitions, -1, settings));
}

pub fn create_with(nodes: &Nodes, topic: create_topics_request::CreatableTopic) {
    nodes.ask(7, &requests::create_topics([topic], TIMEOUT_MS), |it| it.topics[0].error_code);
}

pub fn delete(nodes: &Nodes, topic: &str) {
    nodes.ask(5, &requests::delete_topic(topic, TIMEOUT_MS, 5), |it| it.responses[0].error_code);
}

pub fn alter(nodes: &Nodes, kind: i8, resource: &str, name: &str, value: &str) {
    let request = requests::set_config((kind, resource), name, value);
    nodes.ask(1, &request, |it| it.responses[0].error_code);
}

pub fn trim(nodes: &Nodes, topic: &str, offset: i64) {
    let request = requests::delete_records(topic, 0, offset, TIMEOUT_MS);
    nodes.ask(2, &request, |it| it.topics[0].partitions[0].error_code);
}

fn find_coordinator(nodes: &Nodes, kind: i8, key: &str) {
    nodes.ask(3, &message!(FindCoordinatorRequest { key: text(key), key_type: kind }), |it| {
        it.error_code
    });
}

pub fn producer_id(nodes: &Nodes, transactional: Option<&str>) -> (i64, i16) {
    transactional.into_iter().for_each(|id| find_coordinator(nodes, 1, id));
    let response =
        nodes.ask(2, &requests::init_producer(transactional, TIMEOUT_MS), |it| it.error_code);
    (response.producer_id.0, response.producer_epoch)
}

/// Returns the member and its generation.
fn join_classic(nodes: &Nodes) -> (String, i32) {
    let join = requests::join_group("classic", b"", 300_000, TIMEOUT_MS);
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
    let (member, generation) = member.unwrap_or((String::new(), -1));
    let offsets = (0..3).map(|number| (number, offset + i64::from(number)));
    let request = requests::commit(group, "orders", offsets, group)
        .with_generation_id_or_member_epoch(generation)
        .with_member_id(text(&member));
    commit_with(nodes, &request);
}

pub fn commit_with(nodes: &Nodes, request: &OffsetCommitRequest) {
    find_coordinator(nodes, 0, &request.group_id);
    nodes.ask(9, request, |it| it.topics[0].partitions[0].error_code);
}
