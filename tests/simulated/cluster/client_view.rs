//! What clients see of a cluster while its nodes stop, die, are isolated and return.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{
    ApiVersionsRequest, FindCoordinatorRequest, MetadataRequest, MetadataResponse,
    OffsetForLeaderEpochRequest,
};
use net::client::Client;
use rt::sim::{CrashKind, DiskFaults};
use rt::Instant;

use crate::cluster::client::{fetch_request, name, ClusterClient};
use crate::cluster::ground::{Cluster, PORT};
use crate::cluster::write;
use crate::seeds::for_seeds;

const SECOND: Duration = Duration::from_secs(1);
const FENCED_LEADER_EPOCH: i16 = 74;

/// Each Metadata response with the node that sent it, and when it arrived.
type Seen = Rc<RefCell<Vec<(usize, Instant, MetadataResponse)>>>;

fn with_topic(seed: u64, partitions: usize, replicas: i16) -> Cluster {
    let cluster = Cluster::new(seed, 3);
    cluster.await_starts(1);
    cluster.client(move |client| async move {
        client.acquainted(3).await;
        assert_eq!(client.alter(1, (4, ""), "spare.replicas", "none").await, 0);
        assert_eq!(client.create(1, "spread", partitions, replicas).await, 0);
        write(&client, 1, 0..2).await;
    });
    cluster
}

/// Asks every node for Metadata, again and again.
fn watch(cluster: &Cluster, pause: Duration) -> Seen {
    let seen = Seen::default();
    for node in 1..=3 {
        let seen = seen.clone();
        cluster.job(async move |client: ClusterClient| -> () {
            let all = MetadataRequest::default().with_topics(None);
            loop {
                if let Ok(response) = client.ask(node, &all, 12).await {
                    seen.borrow_mut().push((node, client.shard.now(), response));
                }
                client.shard.sleep(pause).await;
            }
        });
    }
    seen
}

fn lists(response: &MetadataResponse, node: i32) -> bool {
    response.brokers.iter().any(|broker| broker.node_id.0 == node)
}

async fn connect_as(client: &ClusterClient, node: usize, software: &'static str) -> Client {
    let address = (client.addresses[node - 1], PORT).into();
    let mut connection = Client::connect(&client.shard, address, "test").await.unwrap();
    let hello = ApiVersionsRequest::default()
        .with_client_software_name(software.into())
        .with_client_software_version("2.16.1".into());
    connection.call(&hello, 3).await.unwrap();
    connection
}

/// Asks as librdkafka does for a transaction, which gives up after three refusals.
async fn find_coordinator(client: &ClusterClient, node: usize, software: &'static str) -> i32 {
    let mut connection = connect_as(client, node, software).await;
    let request = FindCoordinatorRequest::default().with_key("group".into());
    let mut found = -1;
    for backoff_ms in [0, 100, 200] {
        if found < 0 {
            client.shard.sleep(Duration::from_millis(backoff_ms)).await;
            found = connection.call(&request, 2).await.unwrap().node_id.0;
        }
    }
    found
}

fn time_lookup(cluster: &Cluster, node: usize, software: &'static str) -> (i32, Duration) {
    cluster.ask(async move |client| {
        let began = client.shard.now();
        let found = find_coordinator(&client, node, software).await;
        (found, client.shard.now().saturating_since(began))
    })
}

#[test]
fn librdkafka_finds_a_coordinator_during_a_slow_election() {
    for_seeds(2, |seed| {
        let cluster = with_topic(seed, 1, 3);
        let find = |node, software| time_lookup(&cluster, node, software);
        find(1, "librdkafka");
        cluster.sim.run_for(10 * SECOND);
        let old = find(1, "librdkafka").0 as usize;
        let (asked, other) = (old % 3 + 1, (old + 1) % 3 + 1);
        let slow = DiskFaults { slow_by_ns: 250_000_000, ..DiskFaults::default() };
        [asked, other].into_iter().for_each(|node| cluster.disk(node).set_faults(slow.clone()));
        cluster.crash(old, CrashKind::Kill);
        cluster.sim.run_for(SECOND / 10);
        assert_eq!(
            find(asked, "apache-kafka-java").0,
            -1,
            "the election is too short for this test"
        );
        let (found, took) = find(asked, "librdkafka");
        assert!([asked, other].contains(&(found as usize)), "{found} after {took:?}");

        cluster.crash(other, CrashKind::Kill);
        cluster.sim.run_for(10 * SECOND);
        let (found, took) = find(asked, "librdkafka");
        assert!(found == -1 && took < SECOND, "without a majority: {found} after {took:?}");
    });
}

/// Each wait delays the connection's fetches, also those from healthy partitions.
#[test]
fn lookups_stop_waiting_for_an_election_that_does_not_end() {
    let cluster = with_topic(1, 1, 3);
    time_lookup(&cluster, 1, "librdkafka");
    for _ in 0..2 {
        cluster.sim.run_for(20 * SECOND);
        let old = time_lookup(&cluster, 1, "librdkafka").0 as usize;
        let (asked, other) = (old % 3 + 1, (old + 1) % 3 + 1);
        let slow = DiskFaults { slow_by_ns: 60_000_000_000, ..DiskFaults::default() };
        [asked, other].into_iter().for_each(|node| cluster.disk(node).set_faults(slow.clone()));
        cluster.crash(old, CrashKind::Kill);
        cluster.sim.run_for(SECOND / 10);
        let took = cluster.ask(async move |client| {
            let mut connection = connect_as(&client, asked, "librdkafka").await;
            let request = FindCoordinatorRequest::default().with_key("group".into());
            let began = client.shard.now();
            for _ in 0..10 {
                assert_eq!(connection.call(&request, 2).await.unwrap().node_id.0, -1);
            }
            client.shard.now().saturating_since(began)
        });
        assert!((6 * SECOND..8 * SECOND).contains(&took), "ten lookups took {took:?}");

        (1..=3).for_each(|node| cluster.disk(node).set_faults(DiskFaults::default()));
        cluster.sim.run_for(60 * SECOND);
        cluster.restart(old);
    }
}

#[test]
fn no_node_shows_an_older_epoch_or_an_unlisted_leader() {
    for_seeds(2, |seed| {
        let cluster = with_topic(seed, 3, 3);
        cluster.sim.run_for(SECOND);
        let seen = watch(&cluster, Duration::from_millis(10));
        cluster.stop(1);
        cluster.revive(1);
        cluster.crash(2, CrashKind::Kill);
        cluster.sim.run_for(2 * SECOND);
        cluster.revive(2);
        cluster.isolate(3);
        cluster.sim.run_for(4 * SECOND);
        let (mut last, mut leaderless) = (BTreeMap::new(), 0);
        for (node, _, response) in seen.borrow().iter() {
            for partition in &response.topics[0].partitions {
                let (leader, epoch) = (partition.leader_id.0, partition.leader_epoch);
                let before = last.insert((*node, partition.partition_index), epoch);
                assert!(epoch >= before.unwrap_or(0), "node {node}: {epoch} after {before:?}");
                assert!(leader < 0 || lists(response, leader), "node {node}: {response:?}");
                leaderless += usize::from(leader < 0);
            }
        }
        assert!(leaderless > 0, "no response has shown an election");
    });
}

#[test]
fn a_node_is_unlisted_before_it_closes_its_connections() {
    (1..=8).for_each(stop_a_watched_node);
}

fn stop_a_watched_node(seed: u64) {
    let cluster = with_topic(seed, 3, 3);
    let seen = watch(&cluster, Duration::from_millis(20));
    cluster.sim.run_for(SECOND);
    let signalled = cluster.sim.now();
    cluster.stop(1);
    cluster.sim.run_for(3 * SECOND);
    let last = |is_wanted: &dyn Fn(usize, &MetadataResponse) -> bool| {
        let seen = seen.borrow();
        seen.iter().rfind(|(node, _, response)| is_wanted(*node, response)).expect("a response").1
    };
    let (listed, open) = (last(&|_, response| lists(response, 1)), last(&|node, _| node == 1));
    assert!(listed >= signalled + SECOND / 2, "requests to its coordinators have time to end");
    assert!(open >= listed + SECOND / 2, "listed until {listed:?}, and open until {open:?}");
    let mut failed = Vec::from_iter(seen.take().into_iter().flat_map(|it| it.2.topics));
    failed.retain(|topic| topic.partitions.iter().any(|it| it.error_code != 0));
    assert_eq!(failed, [], "a planned stop shows no partition without a leader");
    cluster.revive(1);
    cluster.client(|client| async move { client.acquainted(3).await });
}

#[test]
fn a_killed_node_is_listed_for_a_second() {
    let cluster = with_topic(1, 1, 3);
    cluster.crash(3, CrashKind::Kill);
    for is_listed in [true, false] {
        cluster.sim.run_for(SECOND * 3 / 4);
        assert_eq!(lists(&cluster.ask(async |client| client.metadata(1).await), 3), is_listed);
    }
}

#[test]
fn librdkafkas_producers_see_a_stopped_node_for_longer_than_they_cache_a_coordinator() {
    let cluster = with_topic(1, 3, 3);
    let is_listed = |software: &'static str, topic: Option<&'static str>| {
        cluster.ask(async move |client| {
            let mut connection = connect_as(&client, 1, software).await;
            let topic =
                topic.map(|topic| MetadataRequestTopic::default().with_name(Some(name(topic))));
            let request = MetadataRequest::default().with_topics(Some(Vec::from_iter(topic)));
            let response = connection.call(&request, 12).await.unwrap();
            let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            assert!(
                response.controller_id != 3 && partitions.all(|partition| partition.leader_id != 3)
            );
            lists(&response, 3)
        })
    };
    cluster.stop(3);
    for (seconds, to_producer, to_admin) in
        [(3, true, true), (900, true, false), (70, false, false)]
    {
        cluster.sim.run_for(seconds * SECOND);
        assert_eq!(is_listed("librdkafka", Some("spread")), to_producer);
        assert_eq!(is_listed("confluent-kafka-go", None), to_admin);
        assert!(!is_listed("apache-kafka-java", Some("spread")));
    }
}

#[test]
fn the_first_rejection_during_a_transfer_names_the_next_leader() {
    for_seeds(4, |seed| {
        with_topic(seed, 1, 3).client(|client| async move {
            client.in_sync(1, "spread", &[1, 2, 3]).await;
            let old = client.leaders(1, "spread").await[0];
            let rejection = async {
                loop {
                    let mut response = client.write(old, "spread", 0, "next").await;
                    let partition = response.responses.remove(0).partition_responses.remove(0);
                    if partition.error_code != 0 {
                        return partition.current_leader.leader_id.0;
                    }
                }
            };
            let other = client.clone();
            let transfer = async move {
                other.post(old, "/admin/transfer-leader?topic=spread&partition=0").await
            };
            client.shard.spawn(transfer).detach();
            let next = rejection.await;
            assert!(next > 0 && next as usize != old, "node {old} has named {next}");
        });
    });
}

#[test]
fn a_fetch_with_an_old_epoch_is_told_the_leader() {
    let cluster = with_topic(1, 1, 3);
    cluster.client(|client| async move {
        client.in_sync(2, "spread", &[1, 2, 3]).await;
        let topic = client.metadata(1).await.topics.remove(0);
        let (leader, epoch) = (topic.partitions[0].leader_id, topic.partitions[0].leader_epoch);
        let mut request = fetch_request("spread", 0, 0);
        request.topics[0].topic_id = topic.topic_id;
        request.topics[0].partitions[0].current_leader_epoch = epoch - 1;
        for node in 1..=2 {
            let response = client.call(node, &request, 16).await;
            let told = &response.responses[0].partitions[0];
            let hint = (told.current_leader.leader_id, told.current_leader.leader_epoch);
            assert_eq!((told.error_code, hint), (FENCED_LEADER_EPOCH, (leader, epoch)));
            assert_eq!(response.node_endpoints[0].node_id, leader);
            let without_addresses = client.call(node, &request, 15).await;
            assert_eq!(without_addresses.responses[0].partitions[0].current_leader.leader_id.0, -1);
        }
    });
}

#[test]
fn the_last_of_two_replicas_tells_where_its_epochs_end() {
    let cluster = with_topic(1, 1, 2);
    let before = cluster.ask(async |client| client.partitions(1, "spread").await.remove(0));
    let [stopped, other] = [0, 1].map(|at| before.replica_nodes[at].0 as usize);
    cluster.stop(stopped);
    cluster.sim.run_for(3 * SECOND);
    cluster.client(move |client| async move {
        let current = client.partitions(other, "spread").await[0].leader_epoch;
        assert!(current > before.leader_epoch);
        for epoch in [before.leader_epoch, current] {
            let partition = OffsetForLeaderPartition::default()
                .with_current_leader_epoch(current)
                .with_leader_epoch(epoch);
            let topic = OffsetForLeaderTopic::default()
                .with_topic(name("spread"))
                .with_partitions(vec![partition]);
            let request = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
            let told = client.call(other, &request, 4).await.topics[0].partitions.remove(0);
            assert_eq!((told.error_code, told.leader_epoch, told.end_offset), (0, epoch, 2));
        }
    });
}

#[test]
fn one_address_for_all_nodes_is_reported() {
    let cluster = Cluster::tuned(1, &[Duration::ZERO; 3], |options| {
        let inside = options.listeners().remove(0);
        let mut outside = inside.clone();
        outside.name = "OUTSIDE".into();
        outside.bind.set_port(9999);
        outside.advertised_host = Some("balancer".into());
        options.security.listeners = vec![inside, outside];
    });
    cluster.await_starts(1);
    cluster.client(|client| async move {
        client.shows(1, "/health", "advertise balancer:").await;
    });
}
