//! Everything that clients can read of a cluster, as lines of text.
//!
//! What changes by itself is left out: leaders, members of groups, the records of internal topics, and the
//! replaced records of the compacted topic.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::offset_for_leader_epoch_request as epochs;
use kafka_protocol::messages::*;
use net::batch::{Batch, Batches};
use net::compress::DECOMPRESSED_MAX_BYTES;
use net::records::DecompressedRecords;
use requests::text;

use super::nodes::{message, Nodes};
use super::setup::Setup;
use super::tiered::EXCLUDED;
use super::workload::{BEGIN_MS, COMPACTED, TRANSACTIONAL_ID};
use super::{has_links, has_policy, level_11, links, queues, schemas, FIRST};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
pub const GROUP: i8 = 32;
/// A position in a batch.
const AFTER_LEADER_EPOCH: usize = 16;

/// Everything that the release can store.
pub fn all(setup: &Setup, nodes: &Nodes) -> String {
    let mut text = of(nodes, setup.release != FIRST);
    if has_links(&setup.release) {
        let lines =
            [restorable_of_level_8(setup, nodes), queues::members(nodes), links::contents(nodes)];
        text += &(lines.concat().join("\n") + "\n");
    }
    text
}

fn restorable_of_level_8(setup: &Setup, nodes: &Nodes) -> Vec<String> {
    [queues::progress(nodes), commits(nodes, links::READERS), schemas::contents(setup)].concat()
}

/// `is_later`: the release has transactions, users and ACLs.
pub fn of(nodes: &Nodes, is_later: bool) -> String {
    let metadata = nodes.ask(12, &message!(MetadataRequest { topics: None }), |_| 0);
    let mut lines = vec![format!("cluster {}", metadata.cluster_id.unwrap())];
    for topic in metadata.topics {
        let name = topic.name.unwrap().to_string();
        lines.push(format!("topic {name} {}", topic.topic_id));
        lines.extend(settings(nodes, TOPIC, &name));
        for found in topic.partitions {
            let number = found.partition_index;
            lines.push(format!("replicas {name} {number} {:?}", found.replica_nodes));
            if !topic.is_internal && name != schemas::TOPIC {
                lines.extend(partition(nodes, &name, number));
            }
        }
    }
    lines.extend(settings(nodes, BROKER, "1"));
    lines.extend(groups(nodes));
    if is_later {
        lines.extend(access(nodes));
        let ids = vec![text(TRANSACTIONAL_ID)];
        let request = message!(DescribeTransactionsRequest { transactional_ids: ids });
        let found = nodes.ask(0, &request, |it| it.transaction_states[0].error_code);
        let found = &found.transaction_states[0];
        lines.push(format!("transactional {:?} {}", found.producer_id, found.producer_epoch));
    }
    lines.join("\n") + "\n"
}

/// What a restore from the bucket keeps. The cluster id, leader epochs and producers are new then.
pub fn restorable(setup: &Setup, nodes: &Nodes) -> String {
    let mut lines = access(nodes);
    if has_links(&setup.release) {
        lines.extend(restorable_of_level_8(setup, nodes));
    }
    if has_policy(&setup.release) {
        lines.push(level_11::groups(&nodes.address()));
    }
    for line in of(nodes, false).lines() {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["cluster" | "replicas" | "batch" | "epoch" | "producer" | "group", ..] => continue,
            ["offsets" | "time", EXCLUDED, ..] => continue,
            [_, topic, ..] if topic.starts_with("__") => continue,
            ["offsets", topic, number, start, end] if topic != COMPACTED => {
                let [start, end] = [start, end].map(|offset| offset.parse().unwrap());
                for batch in read(nodes, topic, number.parse().unwrap(), start, end).0 {
                    let crc = crc32c::crc32c(&batch.bytes[AFTER_LEADER_EPOCH..]);
                    let offset = batch.header.base_offset;
                    lines.push(format!("records {topic} {number} {offset} {crc:08x}"));
                }
            }
            _ => {}
        }
        lines.push(line.to_owned());
    }
    lines.join("\n") + "\n"
}

/// A spare is shown in place of a replica that starts late, so only the number of replicas is stable.
fn without_pairs(contents: &str) -> String {
    let has_spare =
        |line: &str| ["replicas spared ", "replicas wanted "].iter().any(|it| line.starts_with(it));
    let lines =
        contents.lines().map(|line| match line.split_once('[').filter(|_| has_spare(line)) {
            Some((partition, nodes)) => format!("{partition}{}", nodes.split(',').count()),
            None => line.to_owned(),
        });
    Vec::from_iter(lines).join("\n")
}

pub fn assert_same(expected: &str, found: &str, what: &str) {
    let (expected, found) = (without_pairs(expected), without_pairs(found));
    let (expected, found): (BTreeSet<_>, BTreeSet<_>) =
        (expected.lines().collect(), found.lines().collect());
    let lost: Vec<_> = expected.difference(&found).take(10).collect();
    let new: Vec<_> = found.difference(&expected).take(10).collect();
    assert!(lost.is_empty() && new.is_empty(), "{what}: lost {lost:#?}, new {new:#?}");
}

/// The settings that somebody has changed.
pub fn settings(nodes: &Nodes, kind: i8, name: &str) -> Vec<String> {
    let resource = message!(DescribeConfigsResource {
        resource_type: kind,
        resource_name: text(name),
        configuration_keys: None,
    });
    let request = message!(DescribeConfigsRequest { resources: vec![resource] });
    let mut response = nodes.ask(4, &request, |it| it.results[0].error_code);
    let is_set = |source| match kind {
        TOPIC => source == 1,
        GROUP => source == 8,
        _ => [2, 3].contains(&source),
    };
    let set = response.results.remove(0).configs.into_iter().filter(|it| is_set(it.config_source));
    set.map(|it| format!("setting {name} {} {:?} {}", it.name, it.value, it.config_source))
        .collect()
}

fn partition(nodes: &Nodes, topic: &str, number: i32) -> Vec<String> {
    let offset_at = |timestamp| offset_at(nodes, topic, number, timestamp);
    let (start, end) = (offset_at(-2), offset_at(-1));
    let mut lines = vec![format!("offsets {topic} {number} {start} {end}")];
    let request = requests::list_offsets(topic, &[number], -1).with_isolation_level(1);
    let stable = requests::listed(&nodes.ask(7, &request, |it| requests::listed(it).0)).1;
    if stable < end {
        lines.push(format!("open transaction {topic} {number} {stable}"));
    }
    let (batches, aborted) = read(nodes, topic, number, start, stable);
    lines.extend(producers(nodes, topic, number));
    if topic == COMPACTED {
        lines.extend(newest(&batches).iter().map(|(key, it)| format!("key {topic} {key} {it}")));
        return lines;
    }
    for batch in &batches {
        let (header, crc) = (&batch.header, crc32c::crc32c(&batch.bytes));
        lines.push(format!("batch {topic} {number} {} {crc:08x}", header.base_offset));
    }
    lines.extend(aborted.iter().map(|it| format!("aborted {topic} {number} {it:?}")));
    for timestamp in [-3, BEGIN_MS, BEGIN_MS + 20, BEGIN_MS + 200] {
        lines.push(format!("time {topic} {number} {timestamp} {}", offset_at(timestamp)));
    }
    let epochs: BTreeSet<i32> = batches.iter().map(|it| it.header.partition_leader_epoch).collect();
    let end =
        |epoch| format!("epoch {topic} {number} {epoch} {}", end_of(nodes, topic, number, epoch));
    lines.extend(epochs.into_iter().map(end));
    lines
}

pub fn offset_at(nodes: &Nodes, topic: &str, number: i32, timestamp: i64) -> i64 {
    let request = requests::list_offsets(topic, &[number], timestamp);
    // Only the request for the first local offset needs version 8.
    let version = if timestamp < -3 { 8 } else { 7 };
    let response = nodes.ask(version, &request, |it| it.topics[0].partitions[0].error_code);
    response.topics[0].partitions[0].offset
}

/// The batches, and the producers and first offsets of aborted transactions.
pub fn read(
    nodes: &Nodes,
    topic: &str,
    number: i32,
    mut offset: i64,
    end: i64,
) -> (Vec<Batch>, BTreeSet<(i64, i64)>) {
    let (mut batches, mut aborted) = (Vec::new(), BTreeSet::new());
    while offset < end {
        let request = requests::fetch(topic, number, offset, 1 << 20).with_isolation_level(1);
        let is_empty = |it: &FetchResponse| {
            it.responses[0].partitions[0].records.as_ref().is_none_or(Bytes::is_empty)
        };
        let data = nodes
            .ask(12, &request, |it| is_empty(it).into())
            .responses
            .remove(0)
            .partitions
            .remove(0);
        let transactions = data.aborted_transactions.unwrap_or_default();
        aborted.extend(transactions.iter().map(|it| (it.producer_id.0, it.first_offset)));
        batches.extend(Batches::new(data.records.unwrap()).map_while(Result::ok));
        offset = batches.last().map(|last: &Batch| last.header.next_offset()).unwrap();
    }
    (batches, aborted)
}

/// The offset and the checksum of each key's value.
fn newest(batches: &[Batch]) -> BTreeMap<String, String> {
    let mut newest = BTreeMap::new();
    for batch in batches {
        for record in &DecompressedRecords::new(batch, DECOMPRESSED_MAX_BYTES).unwrap() {
            let record = record.unwrap();
            let key = String::from_utf8(record.key.unwrap().to_vec()).unwrap();
            match record.value.map(crc32c::crc32c) {
                Some(crc) => newest.insert(key, format!("{} {crc:08x}", record.offset)),
                None => newest.remove(&key),
            };
        }
    }
    newest
}

fn end_of(nodes: &Nodes, topic: &str, number: i32, epoch: i32) -> i64 {
    let asked =
        message!(epochs::OffsetForLeaderPartition { partition: number, leader_epoch: epoch });
    let topics = vec![message!(epochs::OffsetForLeaderTopic {
        topic: text(topic),
        partitions: vec![asked]
    })];
    let request =
        message!(OffsetForLeaderEpochRequest { replica_id: BrokerId(-1), topics: topics });
    nodes.ask(4, &request, |it| it.topics[0].partitions[0].error_code).topics[0].partitions[0]
        .end_offset
}

fn producers(nodes: &Nodes, topic: &str, number: i32) -> Vec<String> {
    let asked = message!(describe_producers_request::TopicRequest {
        name: text(topic),
        partition_indexes: vec![number]
    });
    let request = message!(DescribeProducersRequest { topics: vec![asked] });
    let response = nodes.ask(0, &request, |it| it.topics[0].partitions[0].error_code);
    let line = |it: &describe_producers_response::ProducerState| {
        let (id, epoch) = (it.producer_id.0, it.producer_epoch);
        format!("producer {topic} {number} {id} {epoch} {} {}", it.last_sequence, it.last_timestamp)
    };
    response.topics[0].partitions[0].active_producers.iter().map(line).collect()
}

pub fn commits(nodes: &Nodes, group: &str) -> Vec<String> {
    let request = message!(OffsetFetchRequest { group_id: text(group), topics: None });
    let mut lines = Vec::new();
    for topic in nodes.ask(7, &request, |it| it.error_code).topics {
        lines.extend(topic.partitions.iter().map(|it| {
            let (number, offset) = (it.partition_index, it.committed_offset);
            format!("commit {group} {} {number} {offset} {:?}", topic.name.0, it.metadata)
        }));
    }
    lines
}

/// How often the nodes of a cluster are asked for their groups.
const LISTINGS: usize = 8;

fn groups(nodes: &Nodes) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    lines.extend(["classic", "consumer", "simple"].iter().flat_map(|it| commits(nodes, it)));
    // A group that moves between two nodes while they are asked is listed by neither.
    for _ in 0..LISTINGS {
        for port in &nodes.0 {
            let listed =
                Nodes(vec![*port]).ask(5, &ListGroupsRequest::default(), |it| it.error_code);
            let line = |it: &list_groups_response::ListedGroup| {
                format!("group {} {} {:?}", it.group_id.0, it.group_type, it.protocol_type)
            };
            lines.extend(listed.groups.iter().map(line));
        }
        if nodes.0.len() == 1 {
            break;
        }
        std::thread::sleep(std::time::Duration::from_millis(200));
    }
    lines
}

fn access(nodes: &Nodes) -> Vec<String> {
    let any = message!(DescribeAclsRequest {
        resource_type_filter: 1,
        resource_name_filter: None,
        pattern_type_filter: 1,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
    });
    let mut lines = Vec::new();
    for resource in nodes.ask(3, &any, |it| it.error_code).resources {
        let on = (resource.resource_type, &resource.resource_name, resource.pattern_type);
        let acls = resource.acls.iter();
        lines.extend(acls.map(|it| {
            format!(
                "acl {on:?} {} {} {} {}",
                it.principal, it.host, it.operation, it.permission_type
            )
        }));
    }
    let all = message!(DescribeUserScramCredentialsRequest { users: None });
    for user in nodes.ask(0, &all, |it| it.error_code).results {
        let credentials = user.credential_infos.iter();
        lines.extend(
            credentials.map(|it| format!("user {} {} {}", user.user, it.mechanism, it.iterations)),
        );
    }
    for entry in
        nodes.ask(1, &DescribeClientQuotasRequest::default(), |it| it.error_code).entries.unwrap()
    {
        let name = &entry.entity[0].entity_name;
        lines.extend(
            entry.values.iter().map(|it| format!("quota {name:?} {} {}", it.key, it.value)),
        );
    }
    lines
}
