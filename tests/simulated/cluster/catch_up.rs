//! A node returns while producers write as fast as the cluster lets them, and Kafka's throttles slow it down.

use std::time::Duration;

use net::builder::BatchBuilder;
use rt::sim::{assert_revealed, CrashKind, DiskFaults};
use rt::Mutation;

use crate::cluster::client::ClusterClient;
use crate::cluster::ground::Cluster;
use crate::seeds::for_seeds;

pub const TOPIC: &str = "spread";

impl ClusterClient {
    /// Produces one record of this size with acks=all, and returns the error code.
    pub async fn produce_bytes(&self, leader: usize, partition: usize, bytes: usize) -> i16 {
        let batch =
            BatchBuilder::new().record(self.shard.wall_ms(), None, Some(&vec![b'x'; bytes]));
        self.produce_batch(leader, TOPIC, partition, batch).await.0
    }
}

/// Node 1 leads all partitions. Node 3 is down, and lacks records that the others have flushed.
fn with_gap(seed: u64, partitions: usize, batches: usize, batch_bytes: usize) -> Cluster {
    let cluster = Cluster::with_network(seed, &[Duration::ZERO; 3], false, super::ground::options);
    cluster.await_starts(1);
    cluster.ask(async move |client| {
        client.acquainted(3).await;
        assert_eq!(client.create(1, TOPIC, partitions, 3).await, 0);
        for partition in 0..partitions {
            client.assign(1, TOPIC, partition as i32, &[1, 2, 3]).await;
        }
        while client.leaders(1, TOPIC).await != vec![1; partitions] {
            client.shard.sleep(Duration::from_millis(500)).await;
        }
    });
    cluster.crash(3, CrashKind::Kill);
    cluster.ask(async move |client| {
        for partition in (0..partitions).cycle().take(batches) {
            assert_eq!(client.produce_bytes(1, partition, batch_bytes).await, 0);
        }
    });
    cluster.sim.run_for(Duration::from_secs(12));
    cluster
}

/// Starts node 3, and returns the time until it is in sync. `None` after the limit.
fn time_to_catch_up(cluster: &Cluster, limit: Duration) -> Option<Duration> {
    cluster.revive(3);
    cluster.ask(async move |client| {
        let since = client.shard.now();
        client.shard.timeout(limit, client.in_sync(1, TOPIC, &[1, 2, 3])).await.ok()?;
        Some(client.shard.now() - since)
    })
}

fn under_full_load(seed: u64, mutation: Option<Mutation>) -> Result<(), String> {
    let (partitions, batch_bytes) = [(1, 100_000), (3, 20_000), (2, 3_000)][seed as usize % 3];
    let cluster = with_gap(seed, partitions, 60, batch_bytes);
    mutation.inspect(|mutation| cluster.sim.mutate(*mutation));
    for node in 1..=3 {
        cluster
            .disk(node)
            .set_faults(DiskFaults { slow_by_ns: 3_000_000, ..DiskFaults::default() });
    }
    for partition in 0..partitions {
        cluster.begin_client(move |client| async move {
            loop {
                client.produce_bytes(1, partition, batch_bytes).await;
            }
        });
    }
    time_to_catch_up(&cluster, Duration::from_secs(15))
        .map(drop)
        .ok_or("BEHIND: node 3 stays out of sync".into())
}

#[test]
fn a_follower_catches_up_under_full_load() {
    for_seeds(6, |seed| under_full_load(seed, None).unwrap());
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_of_the_catch_up_budget() {
    let mutation = Mutation::CatchUpStarves;
    assert_revealed(mutation, 16, &["BEHIND"], |seed| under_full_load(seed, Some(mutation)));
}

/// A busy host can delay the check of the ISR just as much.
#[test]
fn the_isr_follows_a_node_although_its_groups_quiesce_between_two_checks() {
    let cluster = Cluster::tuned(1, &[Duration::ZERO; 3], |options| {
        options.replication.lag_check_interval = Duration::from_secs(8);
    });
    cluster.await_starts(1);
    cluster.ask(async |client| {
        client.acquainted(3).await;
        assert_eq!(client.create(1, TOPIC, 1, 3).await, 0);
    });
    for _ in 0..2 {
        cluster.sim.run_for(Duration::from_secs(10));
        cluster.crash(3, CrashKind::Kill);
        cluster.ask(async |client| client.in_sync(1, TOPIC, &[1, 2]).await);
        cluster.sim.run_for(Duration::from_secs(10));
        assert!(time_to_catch_up(&cluster, Duration::from_secs(20)).is_some());
    }
}

/// Node 3 lacks 2 MB, which takes ten seconds at the throttled rate.
#[test]
fn a_throttle_limits_the_replicas_that_it_lists() {
    for (side, node, replicas, is_throttled) in [
        ("leader", "1", "0:1,1:1", true),
        ("follower", "", "*", true),
        ("follower", "", "0:2,1:2", false),
        ("leader", "2", "*", false),
    ] {
        let cluster = with_gap(1, 2, 40, 50_000);
        cluster.ask(async move |client| {
            let rate = format!("{side}.replication.throttled.rate");
            assert_eq!(
                client.alter(node.parse().unwrap_or(1), (4, node), &rate, "200000").await,
                0
            );
            client.set(1, TOPIC, &format!("{side}.replication.throttled.replicas"), replicas).await;
            client.shard.sleep(Duration::from_secs(1)).await;
        });
        let seconds = time_to_catch_up(&cluster, Duration::from_secs(30)).unwrap().as_secs();
        let expected = if is_throttled { 8..13 } else { 0..3 };
        assert!(expected.contains(&seconds), "{side} {node} {replicas}: {seconds} s");
    }
}

/// The entries fill no block of their segments, so only the leader's WAL and its cache have them.
#[test]
fn a_follower_gets_recent_entries_from_the_memory_of_its_leader() {
    let cluster = with_gap(1, 4, 40, 10);
    let before = cluster.disk(1).read_bytes();
    assert!(time_to_catch_up(&cluster, Duration::from_secs(10)).is_some());
    let read_bytes = cluster.disk(1).read_bytes() - before;
    assert!(read_bytes < 40 * 1024, "{read_bytes}");
}
