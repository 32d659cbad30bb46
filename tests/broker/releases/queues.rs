//! A share group and a streams group, which format level 7 has added.
//!
//! No request describes the state of a share group's single records, so [`go_on`] checks that by
//! what is delivered.

use kafka_protocol::messages::streams_group_describe_response::{
    DescribedGroup, KeyValue, TaskIds,
};
use kafka_protocol::messages::streams_group_heartbeat_request::Endpoint;
use kafka_protocol::messages::{
    ShareGroupDescribeRequest, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};
use requests::share::{self, ACCEPT, REJECT, RELEASE};
use requests::{streams, text};

use super::contents::{self, GROUP};
use super::nodes::{message, Nodes};
use super::workload::{self, alter, create, plain, send};
use crate::queues::Worker;
use crate::support::eventually;

/// The names that [`Worker`] uses.
pub const WORKERS: &str = "workers";
pub const JOBS: &str = "jobs";
const DEAD_LETTERS: &str = "dlq.jobs";
const APPLICATION: &str = "app";

pub fn store(nodes: &Nodes) {
    store_share_group(nodes);
    store_streams_group(nodes);
}

fn store_share_group(nodes: &Nodes) {
    // Only the leader has the locks of records. With one replica it never changes.
    workload::create_with(nodes, requests::new_topic(JOBS, 1, 1, &[]));
    create(nodes, DEAD_LETTERS, 1, &[("errors.deadletterqueue.group.enable", "true")]);
    alter(nodes, GROUP, WORKERS, "share.auto.offset.reset", "earliest");
    alter(nodes, GROUP, WORKERS, "share.delivery.count.limit", "3");
    alter(nodes, GROUP, WORKERS, "errors.deadletterqueue.topic.name", DEAD_LETTERS);
    alter(nodes, GROUP, WORKERS, "errors.deadletterqueue.copy.record.enable", "true");
    (0..8).for_each(|number| _ = send(nodes, JOBS, 0, plain(number, 10)));
    nodes.ask(1, &share::heartbeat(WORKERS, "a", 0, JOBS), |it| it.error_code);
    let mut worker = Worker::at(nodes.leader_of(JOBS));
    assert_eq!(take(&mut worker, 8), Vec::from_iter((0..8).map(|offset| (offset, 1))));
    worker.acknowledge(&[(0, ACCEPT), (1, RELEASE), (2, ACCEPT), (4, RELEASE), (5, REJECT)]);
    assert_eq!(take(&mut worker, 2), [(1, 2), (4, 2)]);
    worker.acknowledge(&[(4, RELEASE)]);
    assert_eq!(take(&mut worker, 1), [(4, 3)]);
    // Record 4 has used up its deliveries.
    worker.acknowledge(&[(1, RELEASE), (3, ACCEPT), (4, RELEASE), (6, RELEASE), (7, ACCEPT)]);
    send(nodes, JOBS, 0, plain(8, 10));
    wait_for_dead_letters(nodes, 2);
}

fn store_streams_group(nodes: &Nodes) {
    alter(nodes, GROUP, APPLICATION, "streams.num.standby.replicas", "1");
    let mut join = streams::join(APPLICATION, "a", JOBS)
        .with_instance_id(Some("first".into()))
        .with_rack_id(Some("fra".into()))
        .with_user_endpoint(Some(message!(Endpoint { host: "app.example".into(), port: 7070 })))
        .with_client_tags(Some(vec![streams::pair("zone", "a")]));
    let subtopologies = &mut join.topology.as_mut().unwrap().subtopologies;
    let repartition = streams::internal_topic("app-repartition").with_partitions(2);
    subtopologies[0].state_changelog_topics[0].topic_configs =
        vec![streams::pair("cleanup.policy", "compact")];
    subtopologies[0].repartition_sink_topics = vec![repartition.name.clone()];
    subtopologies.push(streams::subtopology("1").with_repartition_source_topics(vec![repartition]));
    let mut response = heartbeat(nodes, &join);
    eventually("the member has its tasks", || {
        response = heartbeat(nodes, &streams::stay(APPLICATION, "a", response.member_epoch));
        response.active_tasks.as_ref().is_some_and(|it| !it.is_empty())
    });
    workload::commit(nodes, APPLICATION, Some(("a".into(), response.member_epoch)), 3);
}

/// The configurations and the progress of both groups, which a backup has too.
pub fn progress(nodes: &Nodes) -> Vec<String> {
    let mut lines = [WORKERS, APPLICATION].map(|it| contents::settings(nodes, GROUP, it)).concat();
    lines.extend(contents::commits(nodes, APPLICATION));
    lines.push(format!("share {WORKERS} {}", start_offset(nodes)));
    lines
}

/// Their members, and the topology.
pub fn members(nodes: &Nodes) -> Vec<String> {
    let mut lines = Vec::new();
    let describe = message!(ShareGroupDescribeRequest { group_ids: vec![text(WORKERS)] });
    for it in &nodes.ask(1, &describe, |it| it.groups[0].error_code).groups[0].members {
        let topics = &it.subscribed_topic_names;
        lines.push(format!("member {WORKERS} {} {} {topics:?}", it.member_id, it.client_id));
    }
    let group = describe_streams_group(nodes);
    for it in group.topology.unwrap().subtopologies.unwrap() {
        let start = format!("topology {APPLICATION} {}", it.subtopology_id);
        lines.push(format!("{start} {:?} {:?}", it.source_topics, it.repartition_sink_topics));
        for topic in it.state_changelog_topics.iter().chain(&it.repartition_source_topics) {
            let configs = pairs(&topic.topic_configs);
            lines.push(format!("{start} {} {} {configs:?}", *topic.name, topic.partitions));
        }
    }
    for it in group.members {
        let start = format!("member {APPLICATION} {}", it.member_id);
        let endpoint = it.user_endpoint.map(|it| (it.host, it.port));
        let tags = pairs(&it.client_tags);
        lines.push(format!("{start} {:?} {:?} {endpoint:?} {tags:?}", it.instance_id, it.rack_id));
        let tasks = |it: &TaskIds| format!("{start} {} {:?}", it.subtopology_id, it.partitions);
        lines.extend(it.assignment.active_tasks.iter().map(tasks));
    }
    lines
}

/// The streams member keeps its epoch, and the share group continues.
pub fn go_on(nodes: &Nodes) {
    let epoch = describe_streams_group(nodes).members[0].member_epoch;
    assert!(epoch > 0);
    heartbeat(nodes, &streams::stay(APPLICATION, "a", epoch));
    finish_jobs(nodes);
}

/// Only the unfinished records are delivered, and their earlier deliveries count.
pub fn finish_jobs(nodes: &Nodes) {
    let mut worker = Worker::at(nodes.leader_of(JOBS));
    assert_eq!(take(&mut worker, 3), [(1, 3), (6, 2), (8, 1)]);
    worker.acknowledge(&[(1, RELEASE), (6, ACCEPT), (8, ACCEPT)]);
    wait_for_dead_letters(nodes, 3);
    eventually("all records are finished", || start_offset(nodes) == 9);
}

/// At least `count` offsets with their delivery counts. Repeated deliveries come in small ranges.
pub fn take(worker: &mut Worker, count: usize) -> Vec<(i64, i16)> {
    let mut taken = Vec::new();
    while taken.len() < count {
        taken.extend(worker.take());
    }
    taken
}

fn wait_for_dead_letters(nodes: &Nodes, count: i64) {
    let end = || contents::offset_at(nodes, DEAD_LETTERS, 0, -1);
    eventually("the dead letters are written", || end() >= count);
}

pub fn start_offset(nodes: &Nodes) -> i64 {
    let response = nodes.ask(0, &share::describe_offsets(WORKERS), |it| it.groups[0].error_code);
    response.groups[0].topics[0].partitions[0].start_offset
}

fn heartbeat(
    nodes: &Nodes,
    request: &StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    nodes.ask(1, request, |it| it.error_code)
}

fn describe_streams_group(nodes: &Nodes) -> DescribedGroup {
    nodes.ask(1, &streams::describe([APPLICATION]), |it| it.groups[0].error_code).groups.remove(0)
}

fn pairs(all: &[KeyValue]) -> Vec<(&str, &str)> {
    all.iter().map(|it| (&*it.key, &*it.value)).collect()
}
