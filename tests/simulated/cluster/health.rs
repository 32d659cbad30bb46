//! If clients cannot write or read, every node says so and names the node that causes it.

use std::time::Duration;

use net::builder::BatchBuilder;
use rt::sim::CrashKind;
use shards::config::Options;

use crate::cluster::client::{produce_request, ClusterClient};
use crate::cluster::ground::Cluster;

const SECOND: Duration = Duration::from_secs(1);
const NOT_ENOUGH_REPLICAS: i16 = 19;
const KAFKA_STORAGE_ERROR: i16 = 56;

/// Three nodes, and one partition on those of `on`.
fn with_partition(on: &'static [i32], tune: fn(&mut Options)) -> Cluster {
    let cluster = Cluster::tuned(1, &[Duration::ZERO; 3], tune);
    cluster.await_starts(1);
    cluster.client(move |client| async move {
        client.acquainted(3).await;
        assert_eq!(client.create(1, "spread", 1, 1).await, 0);
        client.assign(1, "spread", 0, on).await;
        client.moved(1, on).await;
    });
    cluster
}

impl ClusterClient {
    /// Checks that these nodes report a critical problem of `cause` in `/health` and in the status.
    async fn assert_reported(&self, asked: &[usize], kind: &str, cause: i32) {
        for (node, path) in asked.iter().flat_map(|it| [(*it, "/health"), (*it, "/cluster/status")])
        {
            let response = self.request(node, "GET", path).await;
            let problem = format!(r#""kind":"{kind}","node_id":{cause},"#);
            assert!(response.contains(&problem), "{path} of node {node}: {response}");
        }
    }

    async fn assert_metric(&self, node: usize, line: &str) {
        let metrics = self.request(node, "GET", "/metrics").await;
        assert!(metrics.lines().any(|it| it == line), "no `{line}` in {metrics}");
    }

    async fn await_health(&self) {
        for node in 1..=3 {
            self.shows(node, "/health", r#""problems":[]"#).await;
        }
    }
}

/// The leader of two replicas loses its majority. That of three keeps it.
#[test]
fn a_partition_with_too_few_replicas_in_sync_is_reported() {
    for on in [&[1, 3][..], &[1, 2, 3]] {
        let cluster = with_partition(on, |_| {});
        cluster.client(|client| async move {
            client.set(1, "spread", "spare.replica", "false").await;
            client.set(1, "spread", "min.insync.replicas", "3").await;
            client.await_health().await;
        });
        cluster.crash(3, CrashKind::Kill);
        cluster.sim.run_for(5 * SECOND);
        cluster.client(|client| async move {
            assert_eq!(client.produce(1, "spread", 0, "a").await.0, NOT_ENOUGH_REPLICAS);
            client.assert_reported(&[1, 2], "too_few_in_sync", 3).await;
            client.shows(2, "/cluster/status", r#""rejecting_writes":1"#).await;
            client.assert_metric(1, "chronik_partitions_refusing_writes 1").await;
            client.assert_metric(1, "chronik_partitions_under_replicated 1").await;
            let problems =
                r#"chronik_health_problems{kind="too_few_in_sync",severity="critical",node="3"} 1"#;
            client.assert_metric(2, problems).await;
        });
        cluster.revive(3);
        cluster.client(|client| async move { client.await_health().await });
    }
}

#[test]
fn a_partition_whose_follower_has_a_full_disk_is_reported() {
    let cluster = with_partition(&[1, 3], |_| {});
    let space = cluster.disk(3).space();
    cluster.disk(3).set_capacity(space.total_bytes - space.available_bytes + (400 << 10));
    cluster.sim.run_for(5 * SECOND);
    cluster.client(|client| async move {
        assert_eq!(client.produce(1, "spread", 0, "a").await.0, KAFKA_STORAGE_ERROR);
        client.assert_reported(&[1, 2, 3], "replica_disks_full", 3).await;
        client.assert_reported(&[1, 2, 3], "disk_full", 3).await;
        client.assert_metric(1, "chronik_partitions_refusing_writes 1").await;
        for (node, status) in [(1, "HTTP/1.1 200"), (3, "HTTP/1.1 503")] {
            assert!(client.request(node, "GET", "/health").await.starts_with(status));
        }
    });
}

#[test]
fn other_nodes_report_reads_that_keep_failing_on_one() {
    let cluster = with_partition(&[2], |_| {});
    cluster.client(|client| async move {
        for offset in 0..5 {
            assert_eq!(client.produce(2, "spread", 0, &".".repeat(3_000)).await, (0, offset));
        }
    });
    cluster.sim.run_for(SECOND);
    cluster.stop(2);
    assert_eq!(cluster.corrupt_segments(2), 1);
    cluster.revive(2);
    cluster.client(|client| async move {
        client.leaders(1, "spread").await;
        for _ in 0..7 {
            assert_eq!(client.fetch(2, "spread", 0, 0, 11).await.code, KAFKA_STORAGE_ERROR);
            client.shard.sleep(SECOND).await;
        }
        client.assert_reported(&[1, 2, 3], "replica_damaged", 2).await;
        client.assert_reported(&[1, 2, 3], "reads_fail", 2).await;
    });
}

#[test]
fn other_nodes_report_writes_that_keep_failing_on_one() {
    let cluster = with_partition(&[2], |options| options.kept.producers = 0);
    cluster.client(|client| async move {
        let mut batch = BatchBuilder::new().producer(7, 0, 0);
        batch.push(0, None, Some(b"a"), &[]);
        let request = produce_request("spread", 0, batch.build().expect("a batch").bytes);
        for _ in 0..7 {
            let response = client.call(2, &request, 10).await;
            assert_eq!(
                response.responses[0].partition_responses[0].error_code,
                NOT_ENOUGH_REPLICAS
            );
            client.shard.sleep(SECOND).await;
        }
        client.assert_reported(&[1, 2, 3], "limit_reached", 2).await;
        client.assert_reported(&[1, 2, 3], "writes_fail", 2).await;
        client.assert_metric(2, "chronik_partitions_refusing_writes 1").await;
        assert_eq!(client.produce(2, "spread", 0, "not idempotent").await, (0, 0));
        client.assert_metric(2, "chronik_partitions_refusing_writes 0").await;
    });
}
