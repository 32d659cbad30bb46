//! Clusters that come about, grow, or go on because an operator says so.

use std::path::PathBuf;
use std::time::Duration;

use rt::sim::{CrashKind, DiskFaults};
use shards::config::{Bootstrap, Options};

use crate::cluster::client::ClusterClient;
use crate::cluster::elections::with_records;
use crate::cluster::ground::{joining, options, Cluster};
use crate::cluster::successions::send;
use crate::cluster::{check, write};
use crate::seeds::for_seeds;

impl ClusterClient {
    async fn operator_request(&self, node: usize, path: &str) -> String {
        self.request(node, "POST", path).await
    }
}

fn with(mut options: Options, bootstrap: Bootstrap) -> Options {
    options.cluster.iter_mut().for_each(|cluster| cluster.bootstrap = bootstrap);
    options
}

/// Listed nodes that wait for a request.
fn waiting(node: usize, nodes: usize) -> Options {
    with(options(node, nodes), Bootstrap::Manual)
}

/// Whoever is asked, and whoever fails then: there is one cluster, and no node needs a second request if one of
/// those that have voted goes on.
#[test]
fn listed_nodes_form_a_cluster_when_they_are_told_to() {
    for_seeds(6, |seed| {
        let cluster = Cluster::with_options(seed, &[Duration::ZERO; 3], waiting);
        cluster.sim.run_for(Duration::from_secs(20));
        assert!(!cluster.serves(), "nobody has asked for a cluster");
        let asked = 1 + seed as usize % 3;
        cluster.client(move |client| async move {
            let status = client.request(asked, "GET", "/cluster/status").await;
            assert!(status.contains("waits for `chronik-server cluster init`: 3 of 3"), "{status}");
            let response = client.operator_request(asked, "/cluster/init").await;
            assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        });
        if seed % 2 == 1 {
            cluster.sim.run_for(Duration::from_millis(cluster.sim.random() % 30));
            cluster.crash(asked, CrashKind::PowerCut);
            cluster.restart(asked);
            cluster.sim.run_for(Duration::from_secs(10));
        }
        if !cluster.serves() {
            // It crashed before anybody had voted.
            let again = asked % 3 + 1;
            cluster.client(move |client| async move {
                client.operator_request(again, "/cluster/init").await;
            });
        }
        cluster.await_starts(1);
        cluster.id();
        cluster.client(|client| async move {
            client.acquainted(3).await;
            let refused = client.operator_request(1, "/cluster/init").await;
            assert!(refused.contains("belongs to a cluster already"), "{refused}");
        });
    });
}

/// One node forms a cluster alone. The second is asked to join it; the third is invited.
#[test]
fn nodes_join_when_they_are_told_to() {
    let options = |node, nodes| {
        let mut options = with(joining(node, nodes), Bootstrap::Manual);
        options.cluster.iter_mut().for_each(|cluster| cluster.join.clear());
        options
    };
    let cluster = Cluster::with_options(7, &[Duration::ZERO; 3], options);
    cluster.sim.run_for(Duration::from_secs(5));
    assert!(!cluster.serves());
    cluster.client(|client| async move {
        let response = client.operator_request(1, "/cluster/init").await;
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    });
    cluster.await_start_of(1, 1);
    cluster.client(|client| async move {
        let response = client.operator_request(2, "/cluster/join?address=broker1").await;
        assert!(response.contains("this node joins the cluster of broker1:9093"), "{response}");
        let response = client.operator_request(1, "/cluster/join?address=broker3:9093").await;
        assert!(response.contains("node 3 joins this cluster"), "{response}");
    });
    cluster.await_starts(1);
    cluster.id();
    for node in 1..=3 {
        cluster.crash(node, CrashKind::PowerCut);
    }
    (1..=3).for_each(|node| cluster.restart(node));
    cluster.await_starts(2);
    cluster.client(|client| async move {
        client.acquainted(3).await;
        assert_eq!(client.create(3, "spread", 3, 3).await, 0);
        write(&client, 3, 0..3).await;
        check(&client, 3).await;
        let known = client.operator_request(2, "/cluster/join?address=broker3").await;
        assert!(known.contains("node 3 belongs to this cluster already"), "{known}");
    });
}

/// An initial member has lost its disk, is started as before, and reaches nobody for a minute. It knows the others from the
/// list, or because it is to ask them first.
#[test]
fn an_initial_member_that_knows_others_forms_no_cluster_while_it_is_isolated() {
    let asking = |node, nodes| {
        let mut options = joining(node, nodes);
        if node == 1 {
            options = with(options, Bootstrap::Alone);
            let others = ["broker2:9093", "broker3:9093"].map(str::to_owned);
            options.cluster.iter_mut().for_each(|cluster| cluster.join = others.to_vec());
        }
        options
    };
    let both: [fn(usize, usize) -> Options; 2] = [asking, options];
    for options in both {
        let cluster = Cluster::with_options(8, &[Duration::ZERO; 3], options);
        lose_an_initial_member(&cluster);
    }
}

/// The same, and the name by which it is to ask the others leads to itself.
#[test]
fn an_initial_member_that_asks_itself_forms_no_cluster() {
    let asking = |node, nodes| {
        let mut options = joining(node, nodes);
        if node == 1 {
            options = with(options, Bootstrap::Alone);
            options
                .cluster
                .iter_mut()
                .for_each(|cluster| cluster.join = vec!["all:9093".to_owned()]);
        }
        options
    };
    let cluster = Cluster::with_options(9, &[Duration::ZERO; 3], asking);
    cluster.sim.set_name("all", Some(cluster.node(2)));
    cluster.await_starts(1);
    let id = cluster.id();
    cluster.client(|client| async move { client.acquainted(3).await });
    cluster.sim.run_for(Duration::from_secs(3));
    cluster.wipe(1);
    for node in [2, 3] {
        cluster.crash(node, CrashKind::Kill);
    }
    cluster.sim.set_name("all", Some(cluster.node(1)));
    cluster.restart(1);
    cluster.sim.run_for(Duration::from_secs(30));
    assert_eq!(cluster.id(), id);
    cluster.sim.set_name("all", Some(cluster.node(3)));
    [2, 3].into_iter().for_each(|node| cluster.restart(node));
    cluster.await_start_of(1, 2);
    assert_eq!(cluster.id(), id);
}

fn lose_an_initial_member(cluster: &Cluster) {
    cluster.await_starts(1);
    let id = cluster.id();
    cluster.client(|client| async move { client.acquainted(3).await });
    cluster.sim.run_for(Duration::from_secs(3));
    cluster.wipe(1);
    cluster.isolate(1);
    cluster.restart(1);
    cluster.sim.run_for(Duration::from_secs(60));
    assert_eq!(cluster.id(), id);
    cluster.sim.heal_all();
    cluster.await_start_of(1, 2);
    assert_eq!(cluster.id(), id);
}

/// Two of three nodes are lost. The third goes on with all that it has, and takes new nodes; the old ones, should
/// they return, are refused. If the power fails while the logs are changed, the same is done again.
#[test]
fn one_node_goes_on_when_the_others_are_lost() {
    for_seeds(6, |seed| {
        let cluster = with_records(seed, 3);
        let left = 1 + seed as usize % 3;
        for node in 1..=3 {
            cluster.crash(node, CrashKind::PowerCut);
        }
        // With the first seed nothing comes in between.
        let interrupted = if seed == 0 { 0 } else { cluster.sim.random() % 200 };
        cluster.force(left, interrupted);
        cluster.client(move |client| async move {
            assert_eq!(client.leaders(left, "spread").await, [left; 3]);
            for partition in 0..3 {
                assert_eq!(client.end(left, "spread", partition).await, (0, 3));
                assert_eq!(client.produce(left, "spread", partition, "more").await, (0, 3));
            }
            assert_eq!(client.create(left, "new", 1, 1).await, 0);
        });
        let (old, new) = (left % 3 + 1, (left + 1) % 3 + 1);
        cluster.wipe(new);
        cluster.revive(new);
        cluster.client(move |client| async move {
            // Only the new one belongs to the cluster.
            while client.metadata(left).await.brokers.len() != 2 {
                client.shard.sleep(Duration::from_millis(100)).await;
            }
        });
        cluster.restart(old);
        cluster.sim.run_for(Duration::from_secs(10));
        cluster.client(move |client| async move {
            let health = client.request(old, "GET", "/health").await;
            assert!(health.contains(r#""status":"waiting""#), "{health}");
            assert_eq!(client.metadata(new).await.brokers.len(), 2);
            assert_eq!(client.end(left, "spread", 0).await, (0, 4));
        });
    });
}

/// A replica that is being filled knows a membership and producers from beyond the end of its log. Neither counts
/// when it goes on alone: it leads, and recognises a batch that is sent again.
#[test]
fn a_replica_that_was_being_filled_goes_on_alone() {
    const RECORDS: i64 = 300;
    let cluster = Cluster::new(1, 3);
    cluster.await_starts(1);
    cluster.client(|client| async move {
        client.acquainted(3).await;
        assert_eq!(client.create(1, "spread", 1, 1).await, 0);
        assert_eq!(client.leaders(1, "spread").await, [1]);
        // A new replica gets a snapshot only if the beginning of the log is gone.
        write(&client, 1, 0..1).await;
        client.delete_records(1, "spread", 0).await;
        client.shard.sleep(Duration::from_secs(10)).await;
        for _ in 0..RECORDS {
            assert_eq!(client.produce(1, "spread", 0, &"long".repeat(2_000)).await.0, 0);
        }
    });
    let slow_by_ns = Duration::from_millis(20).as_nanos() as u64;
    cluster.disk(3).set_faults(DiskFaults { slow_by_ns, ..DiskFaults::default() });
    cluster.client(|client| async move { client.assign(1, "spread", 0, &[1, 3]).await });
    let is_segment = |file: &PathBuf| {
        file.starts_with("/data/topics") && file.extension().is_some_and(|it| it == "log")
    };
    let has_begun = || cluster.disk(3).files().iter().any(is_segment);
    assert!(cluster.sim.run_until(|_| has_begun(), Duration::from_secs(60)));
    cluster.sim.run_for(Duration::from_millis(200));
    (1..=3).for_each(|node| cluster.crash(node, CrashKind::PowerCut));
    cluster.disk(3).set_faults(DiskFaults::default());
    cluster.force(3, 0);
    for sequence in 0..2 {
        cluster.client(move |client| async move {
            assert_eq!(client.leaders(3, "spread").await, [3]);
            let (_, end) = client.end(3, "spread", 0).await;
            assert!((2..RECORDS).contains(&end), "the replica must lack records, but has {end}");
            for sequence in [sequence, 0] {
                assert_eq!(send(&client, 3, sequence).await, 0);
            }
            assert_eq!(client.end(3, "spread", 0).await, (0, end + 1));
        });
        cluster.crash(3, CrashKind::PowerCut);
        cluster.revive(3);
    }
}
