//! Topics that are created while nodes or racks are missing get their full placement later, although
//! balancing is off. The simulated operator adds faults.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use net::builder::BatchBuilder;
use rt::sim::{Bucket, CrashKind};
use shards::config::{BucketOptions, Options};

use crate::cluster::bucket::restore_points;
use crate::cluster::client::ClusterClient;
use crate::cluster::ground::{joining, Cluster};

const SECOND: Duration = Duration::from_secs(1);
const JOINS_AT: Duration = Duration::from_secs(20);
const BROKERS: (i8, &str) = (4, "");
const OFFSETS: &str = "__consumer_offsets";

/// Node 1 is the seed. The nodes are assigned to three racks round-robin.
fn options(node: usize, nodes: usize, default_factor: &str) -> Options {
    let mut options = joining(node, nodes);
    let settings = options.settings.with("default.replication.factor", default_factor).unwrap();
    options.settings = settings.with("broker.rack", &format!("rack{}", node % 3)).unwrap();
    options
}

fn seeded(times: &[Duration], default_factor: &'static str) -> Cluster {
    let cluster =
        Cluster::with_options(1, times, move |node, nodes| options(node, nodes, default_factor));
    cluster.await_start_of(1, 1);
    cluster
}

fn seeded_with_bucket(
    times: &[Duration],
    default_factor: &'static str,
    bucket: &Bucket,
) -> Cluster {
    let bucket = bucket.clone();
    let cluster = Cluster::with_options(times.len() as u64, times, move |node, nodes| {
        let defaults = BucketOptions::new(Arc::new(bucket.client()));
        let bucket = BucketOptions { interval: SECOND, ..defaults };
        options(node, nodes, default_factor).with_bucket(Some(bucket))
    });
    cluster.await_start_of(1, 1);
    cluster.sim.run_for(3 * SECOND);
    cluster
}

/// The nodes of each partition, the preferred leader first.
fn placement(cluster: &Cluster, topic: &'static str) -> Vec<Vec<i32>> {
    let partitions = cluster.ask(async move |client| client.partitions(1, topic).await);
    assert!(!partitions.is_empty(), "there is no topic {topic}");
    partitions.iter().map(|it| it.replica_nodes.iter().map(|node| node.0).collect()).collect()
}

fn factors(cluster: &Cluster, topic: &'static str) -> Vec<usize> {
    placement(cluster, topic).iter().map(Vec::len).collect()
}

fn rack_counts(cluster: &Cluster, topic: &'static str) -> Vec<usize> {
    let racks = |nodes: &Vec<i32>| BTreeSet::from_iter(nodes.iter().map(|node| node % 3)).len();
    placement(cluster, topic).iter().map(racks).collect()
}

/// Waits until the balancer, which is off, has neither a mark to remove nor a reassignment to make.
fn await_completion(cluster: &Cluster) {
    cluster.sim.run_for(45 * SECOND);
    cluster.ask(async |client| {
        client.shows(1, "/cluster/balancer", r#""auto.balance.enable is false""#).await;
    });
}

async fn add_partitions(client: &ClusterClient, topic: &str, count: i32) {
    let added = client.call(1, &requests::create_partitions(topic, count, 30_000), 3).await;
    assert_eq!(added.results[0].error_code, 0);
}

#[test]
fn topics_of_a_seed_get_their_factor_unless_a_user_has_chosen() {
    let cluster = seeded(&[Duration::ZERO, JOINS_AT, 4 * JOINS_AT], "3");
    cluster.ask(async |client| {
        client.call(1, &requests::metadata(&["first-use"]), 12).await;
        for (topic, factor) in [("default", -1), ("chosen", 1), ("reassigned", -1), ("held", -1)] {
            assert_eq!(client.create(1, topic, 2, factor).await, 0);
        }
        add_partitions(&client, "default", 3).await;
        client.assign(1, "reassigned", 0, &[1]).await;
        client.set(1, "held", "auto.balance", "false").await;
        assert_eq!(client.produce(1, "first-use", 0, "early").await, (0, 0));
    });
    cluster.crash(1, CrashKind::PowerCut);
    cluster.revive(1);
    cluster.sim.run_for(3 * JOINS_AT);
    assert_eq!(factors(&cluster, "default"), [1; 3], "two replicas would stop with either node");

    cluster.await_start_of(3, 1);
    await_completion(&cluster);
    assert_eq!(factors(&cluster, "first-use"), [3]);
    assert_eq!(factors(&cluster, "default"), [3; 3]);
    let leaders = placement(&cluster, "default").into_iter().map(|nodes| nodes[0]);
    assert_eq!(BTreeSet::from_iter(leaders).len(), 3);
    for topic in ["chosen", "reassigned", "held"] {
        assert_eq!(factors(&cluster, topic), [1; 2], "{topic}");
    }
    cluster.ask(async |client| client.set(1, "held", "auto.balance", "true").await);
    await_completion(&cluster);
    assert_eq!(factors(&cluster, "held"), [3; 2]);

    cluster.crash(1, CrashKind::PowerCut);
    cluster.ask(async |client| {
        client.leaders_but(2, "first-use", 1).await;
        let leader = client.leaders(2, "first-use").await[0];
        assert_eq!(client.produce(leader, "first-use", 0, "late").await, (0, 1));
    });
}

#[test]
fn a_rebalance_to_a_lower_factor_is_the_choice_of_a_user() {
    let cluster = seeded(&[Duration::ZERO, JOINS_AT, 2 * JOINS_AT], "3");
    cluster.ask(async |client| assert_eq!(client.create(1, "default", 1, -1).await, 0));
    cluster.await_start_of(2, 1);
    cluster.sim.run_for(3 * SECOND);
    let response =
        cluster.ask(async |it| it.post(1, "/admin/rebalance?replication_factor=2").await);
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    cluster.await_starts(1);
    await_completion(&cluster);
    assert_eq!(factors(&cluster, "default"), [2]);
}

#[test]
fn a_completion_obeys_the_throttle_of_the_balancer() {
    let cluster = seeded(&[Duration::ZERO, JOINS_AT, JOINS_AT], "3");
    cluster.ask(async |client| {
        assert_eq!(client.create(1, "large", 1, -1).await, 0);
        for _ in 0..50 {
            let mut batch = BatchBuilder::new();
            batch.push(client.shard.wall_ms(), None, Some(&[b'.'; 40_000]), &[]);
            assert_eq!(client.produce_batch(1, "large", 0, batch).await.0, 0);
        }
        assert_eq!(client.alter(1, BROKERS, "auto.balance.bytes.per.second", "100000").await, 0);
    });
    cluster.await_starts(1);
    let reason = r#""reason":"the topic was created with too few nodes""#;
    cluster.ask(async move |client| drop(client.shows(1, "/cluster/balancer", reason).await));
    // The two copies have 4 MB.
    cluster.sim.run_for(15 * SECOND);
    cluster.ask(async |client| {
        assert_eq!(client.partitions(1, "large").await[0].isr_nodes.len(), 1);
        client.in_sync(1, "large", &[1, 2, 3]).await;
    });
}

#[test]
fn a_default_of_two_replicas_comes_with_its_spare() {
    let cluster = seeded(&[Duration::ZERO, JOINS_AT, JOINS_AT], "2");
    cluster.ask(async |client| assert_eq!(client.create(1, "pairs", 1, -1).await, 0));
    cluster.await_starts(1);
    await_completion(&cluster);
    assert_eq!(factors(&cluster, "pairs"), [2]);
    cluster.crash(1, CrashKind::PowerCut);
    cluster.ask(async |client| {
        client.leaders_but(2, "pairs", 1).await;
        let leader = client.leaders(2, "pairs").await[0];
        assert_eq!(client.produce(leader, "pairs", 0, "value").await.0, 0);
    });
}

#[test]
fn what_is_created_while_a_rack_is_down_is_spread_when_it_returns() {
    let cluster = seeded(&[Duration::ZERO; 4], "3");
    cluster.await_starts(1);
    cluster.ask(async |client| {
        client.acquainted(4).await;
        client.voters(1, 3).await;
        assert_eq!(client.create(1, "grown", 1, -1).await, 0);
    });
    cluster.sim.run_for(10 * SECOND);
    cluster.crash(2, CrashKind::Kill);
    cluster.sim.run_for(10 * SECOND);
    cluster.ask(async |client| {
        assert_eq!(client.create(1, "default", 2, -1).await, 0);
        assert_eq!(client.create(1, "chosen", 2, 3).await, 0);
        add_partitions(&client, "grown", 2).await;
        client.coordinator(1, "readers").await;
    });
    cluster.sim.run_for(45 * SECOND);
    assert_eq!(rack_counts(&cluster, "default"), [2; 2]);
    assert_eq!(rack_counts(&cluster, "grown"), [3, 2]);
    assert_eq!(rack_counts(&cluster, OFFSETS), [2; 3]);

    cluster.revive(2);
    await_completion(&cluster);
    for topic in ["default", "grown", OFFSETS] {
        assert!(factors(&cluster, topic).iter().all(|count| *count == 3), "{topic}");
        assert!(rack_counts(&cluster, topic).iter().all(|count| *count == 3), "{topic}");
    }
    assert_eq!(rack_counts(&cluster, "chosen"), [2; 2]);
}

#[test]
fn a_topic_of_a_seed_is_still_completed_after_a_restore() {
    let bucket = Bucket::default();
    let old = seeded_with_bucket(&[Duration::ZERO], "3", &bucket);
    old.ask(async |client| {
        assert_eq!(client.create(1, "default", 1, -1).await, 0);
        assert_eq!(client.create(1, "chosen", 1, 1).await, 0);
    });
    old.sim.run_for(10 * SECOND);
    let restore_point = restore_points(&bucket).last().expect("there are points").consistent;

    let copy = Bucket::default();
    bucket.objects().into_iter().for_each(|(key, bytes)| copy.tamper(&key, Some(bytes)));
    let new = seeded_with_bucket(&[Duration::ZERO, JOINS_AT, JOINS_AT], "1", &copy);
    let order = format!("/backup/restore?point={restore_point}&take_over=true");
    let response = new.ask(async move |client| client.post(1, &order).await);
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    new.await_starts(1);
    await_completion(&new);
    assert_eq!(factors(&new, "default"), [3]);
    assert_eq!(factors(&new, "chosen"), [1]);
}
