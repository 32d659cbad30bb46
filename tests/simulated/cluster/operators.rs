//! What an operator has a cluster do.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::ElectLeadersRequest;
use rt::sim::{CrashKind, DiskFaults};
use shards::config::Options;

use crate::cluster::client::ClusterClient;
use crate::cluster::elections::with_records;
use crate::cluster::ground::{Cluster, PORT};
use crate::cluster::write;
use crate::seeds::for_seeds;

pub const OFFSETS: &str = "__consumer_offsets";
const PAUSE: Duration = Duration::from_millis(50);
const PREFERRED: i8 = 0;
pub const UNCLEAN: i8 = 1;
const PREFERRED_LEADER_NOT_AVAILABLE: i16 = 80;
const ELIGIBLE_LEADERS_NOT_AVAILABLE: i16 = 83;

impl ClusterClient {
    pub async fn post(&self, node: usize, path: &str) -> String {
        self.request(node, "POST", path).await
    }

    pub async fn session(&self) -> client::Session {
        let address = vec![(self.addresses[0].to_string(), PORT)];
        client::Session::open(self.shard.clone(), address, Default::default()).await.unwrap()
    }

    /// The whole response to an HTTP request.
    pub async fn request(&self, node: usize, method: &str, path: &str) -> String {
        let address = SocketAddr::new(self.addresses[node - 1], PORT);
        let stream = self.shard.connect(address).await.expect("a connection");
        let head =
            format!("{method} {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
        stream.write_all(&mut vec![Bytes::from(head)]).await.expect("a request");
        let mut response = BytesMut::new();
        while stream.read_into(&mut response).await.expect("an answer") > 0 {}
        String::from_utf8_lossy(&response).into_owned()
    }

    /// Waits until the response to a GET contains a text, also if the node does not listen yet.
    pub async fn shows(&self, node: usize, path: &str, text: &str) -> String {
        loop {
            if self.shard.connect(SocketAddr::new(self.addresses[node - 1], PORT)).await.is_ok() {
                let response = self.request(node, "GET", path).await;
                if response.contains(text) {
                    return response;
                }
            }
            self.shard.sleep(4 * PAUSE).await;
        }
    }

    /// Elects leaders of all partitions; gives the error code of each that needed it.
    pub async fn elect(&self, node: usize, kind: i8) -> Vec<i16> {
        let request = ElectLeadersRequest::default().with_election_type(kind);
        let request = request.with_topic_partitions(None).with_timeout_ms(10_000);
        let topics = self.call(node, &request, 2).await.replica_election_results;
        topics.iter().flat_map(|it| &it.partition_result).map(|it| it.error_code).collect()
    }
}

/// Before work on a machine its node gives everything away, and gets it back when asked.
#[test]
fn an_operator_moves_leaders_and_they_stay() {
    for_seeds(3, |seed| {
        let cluster = with_records(seed, 1);
        let (drained, asked) = (1 + seed as usize % 3, 1 + (seed as usize + 1) % 3);
        cluster.client(move |client| async move {
            let response = client.post(drained, "/admin/transfer-leader").await;
            assert!(response.starts_with("HTTP/1.1 200"), "{response}");
            // The node that was asked shows it at once.
            assert!(!client.leaders(drained, "spread").await.contains(&drained), "{response}");
            client.shard.sleep(Duration::from_secs(12)).await;
            assert!(!client.leaders(asked, "spread").await.contains(&drained));
            write(&client, asked, 1..2).await;
            assert_eq!(client.elect(asked, PREFERRED).await, [0]);
            assert_eq!(client.leaders(asked, "spread").await, [1, 2, 3]);
            assert_eq!(client.elect(asked, PREFERRED).await, [0; 0]);

            let path = format!("/admin/transfer-leader?topic=spread&partition=0&to={}", 3);
            assert!(client.post(asked, &path).await.starts_with("HTTP/1.1 200"));
            assert_eq!(client.leaders(asked, "spread").await, [3, 2, 3]);
            let response = client.post(drained, "/admin/rebalance").await;
            assert!(response.contains(r#""moved":[{"from":3"#), "{response}");
            assert_eq!(client.leaders(drained, "spread").await, [1, 2, 3]);
            write(&client, asked, 2..3).await;
        });
    });
}

/// It takes a majority of the metadata to give replicas up.
#[test]
fn an_unclean_election_is_refused_without_a_majority_of_the_nodes() {
    let cluster = with_records(5, 1);
    cluster.crash(2, CrashKind::Kill);
    cluster.crash(3, CrashKind::Kill);
    cluster.sim.run_for(Duration::from_secs(5));
    cluster.client(|client| async move {
        let codes = client.elect(1, UNCLEAN).await;
        assert_eq!(codes, [ELIGIBLE_LEADERS_NOT_AVAILABLE; 3]);
        let codes = client.elect(1, PREFERRED).await;
        assert_eq!(codes, [PREFERRED_LEADER_NOT_AVAILABLE; 2]);
        let response = client.post(1, "/admin/transfer-leader").await;
        assert!(response.starts_with("HTTP/1.1 503") && response.contains("no other replica"));
    });
}

/// Consumer groups are used while the third node is missing. When it has come, it has their offsets too.
#[test]
fn internal_topics_grow_with_the_cluster() {
    for_seeds(2, |seed| {
        let late = Duration::from_secs(20);
        let cluster = Cluster::tuned(seed, &[Duration::ZERO, Duration::ZERO, late], |options| {
            let settings = options.settings.clone();
            options.settings = settings.with("default.replication.factor", "3").expect("known");
        });
        cluster.await_start_of(1, 1);
        cluster.await_start_of(2, 1);
        cluster.client(|client| async move {
            client.acquainted(2).await;
            assert_eq!(client.create(1, "spread", 1, 2).await, 0);
            let coordinator = client.coordinator(1, "readers").await;
            while client.commit(coordinator, "readers", 7).await != 0 {
                client.shard.sleep(PAUSE).await;
            }
            client.in_sync(1, OFFSETS, &[1, 2]).await;
        });
        cluster.await_start_of(3, 1);
        cluster.client(|client| async move {
            client.in_sync(3, OFFSETS, &[1, 2, 3]).await;
            // Each node leads one of the three partitions.
            while client.leaders(3, OFFSETS).await != [1, 2, 3] {
                client.shard.sleep(PAUSE).await;
            }
        });
        let dead = 1 + seed as usize;
        cluster.crash(dead, CrashKind::Kill);
        cluster.client(move |client| async move {
            client.leaders_but(3, OFFSETS, dead).await;
            loop {
                let coordinator = client.coordinator(3, "readers").await;
                match client.committed(coordinator, "readers").await {
                    Some(offset) => return assert_eq!(offset, 7),
                    None => client.shard.sleep(PAUSE).await,
                }
            }
        });
    });
}

/// How long partitions have no leader when theirs is isolated from the others.
fn gap(tune: fn(&mut Options)) -> Duration {
    let cluster = Cluster::tuned(7, &[Duration::ZERO; 3], tune);
    cluster.await_starts(1);
    cluster.client(|client| async move {
        client.acquainted(3).await;
        assert_eq!(client.create(2, "spread", 3, 3).await, 0);
        client.in_sync(2, "spread", &[1, 2, 3]).await;
    });
    cluster.isolate(1);
    cluster.ask(async |client| {
        let since = client.shard.now();
        client.leaders_but(2, "spread", 1).await;
        client.shard.now().saturating_since(since)
    })
}

#[test]
fn a_shorter_election_timeout_replaces_silent_leaders_sooner() {
    let usual = gap(|_| {});
    let short = gap(|options| {
        options.replication.election_timeout = Duration::from_millis(300);
        options.replication.heartbeat_interval = Duration::from_millis(30);
    });
    assert!(short < Duration::from_millis(900), "{short:?}");
    assert!(usual > Duration::from_millis(1000), "{usual:?}");
}

#[test]
fn snapshots_of_the_metadata_are_as_frequent_as_configured() {
    let snapshots = |tune: fn(&mut Options)| {
        let cluster = Cluster::tuned(8, &[Duration::ZERO; 3], tune);
        cluster.await_starts(1);
        cluster.client(|client| async move {
            client.acquainted(3).await;
            assert_eq!(client.create(1, "spread", 1, 3).await, 0);
        });
        cluster.sim.run_for(Duration::from_secs(1));
        let files = cluster.disk(1).files();
        files.iter().filter(|file| file.to_string_lossy().contains("/meta/")).count()
    };
    assert_eq!(snapshots(|_| {}), 0);
    assert_eq!(snapshots(|options| options.replication.snapshot_threshold = 3), 1);
}

/// A node that was removed while it was away does not wait for ever when it is started as it was.
#[test]
fn a_removed_node_says_what_to_do() {
    let cluster = with_records(9, 1);
    cluster.crash(3, CrashKind::Kill);
    cluster.client(|client| async move { client.unregister(1, 3).await });
    cluster.restart(3);
    let reason = cluster.await_refusal_of(3);
    assert!(reason.contains("start it with an empty data directory"), "{reason}");
}

/// A node whose log takes long to read lives from the first second on, and says how far it is.
#[test]
fn a_node_that_reads_its_log_says_so() {
    let cluster = with_records(11, 3);
    cluster.crash(2, CrashKind::Kill);
    let usual = cluster.disk(2).faults();
    cluster.disk(2).set_faults(DiskFaults { slow_by_ns: 50_000_000, ..usual.clone() });
    cluster.restart(2);
    cluster.sim.run_for(Duration::from_secs(1));
    cluster.client(|client| async move {
        let live = client.request(2, "GET", "/health/live").await;
        assert!(live.starts_with("HTTP/1.1 200"), "{live}");
        while !client.request(2, "GET", "/health").await.contains("it reads its write-ahead log") {
            client.shard.sleep(Duration::from_millis(20)).await;
        }
    });
    cluster.disk(2).set_faults(usual);
    cluster.await_start_of(2, 2);
}

/// A node that waits for the others responds to health requests, and says what it waits for.
#[test]
fn a_node_that_waits_for_its_cluster_says_so() {
    let late = Duration::from_secs(15);
    let cluster = Cluster::started_at(10, &[Duration::ZERO, late, late]);
    cluster.sim.run_for(Duration::from_secs(5));
    cluster.client(|client| async move {
        let live = client.request(1, "GET", "/health/live").await;
        assert!(live.starts_with("HTTP/1.1 200"), "{live}");
        let ready = client.request(1, "GET", "/health/ready").await;
        assert!(ready.starts_with("HTTP/1.1 503"), "{ready}");
        assert!(
            ready.contains("node 1 waits for a quorum: 1 of 3 nodes found, 2 needed"),
            "{ready}"
        );
        let status = client.request(1, "GET", "/cluster/status").await;
        assert!(status.contains(r#""status":"waiting""#), "{status}");
    });
    cluster.await_starts(1);
    cluster.client(|client| async move {
        client.acquainted(3).await;
        let ready = client.request(1, "GET", "/health/ready").await;
        assert!(ready.starts_with("HTTP/1.1 200") && ready.ends_with("ready\n"), "{ready}");
    });
    cluster.crash(2, CrashKind::Kill);
    cluster.crash(3, CrashKind::Kill);
    cluster.sim.run_for(Duration::from_secs(3));
    cluster.client(|client| async move {
        let health = client.request(1, "GET", "/health").await;
        assert!(health.contains("the cluster has no majority"), "{health}");
        let status = client.request(1, "GET", "/cluster/status").await;
        assert!(status.contains(r#""controller_id":null"#), "{status}");
        let metrics = client.request(1, "GET", "/metrics").await;
        assert!(metrics.contains("\ncluster_quorum_size 1\n"), "{metrics}");
        assert!(metrics.contains("\ncluster_size 3\n"), "{metrics}");
    });
}

/// The coordinator of a group knows the group's lag, whoever leads the partition.
#[test]
fn metrics_show_lag_behind_another_leader() {
    let cluster = with_records(12, 5);
    cluster.client(|client| async move {
        let mut number = 0;
        let (group, home) = loop {
            let group = format!("readers {number}");
            match client.coordinator(1, &group).await {
                1 => number += 1,
                home => break (group, home),
            }
        };
        while client.commit(home, &group, 2).await != 0 {
            client.shard.sleep(PAUSE).await;
        }
        let metrics = client.request(home, "GET", "/metrics").await;
        let labels = format!("{{group=\"{group}\",topic=\"spread\",partition=\"0\"}}");
        let lag = format!("\nchronik_consumer_lag_records{labels} 3\n");
        assert!(metrics.contains(&lag), "{metrics}");
    });
}
