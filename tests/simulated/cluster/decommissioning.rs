//! Nodes that leave the cluster: in order, with all that they have, or because an operator has given them up.

use std::time::Duration;

use rt::sim::CrashKind;

use crate::cluster::client::ClusterClient;
use crate::cluster::elections::with_records;
use crate::cluster::ground::{joining, Cluster};
use crate::cluster::write;
use crate::seeds::for_seeds;

const NODES: usize = 4;
const RECORDS: i64 = 3;
const REMOVED: &str = "this node was removed from the cluster";

impl ClusterClient {
    pub(super) async fn remove(&self, asked: usize, node: usize, action: &str) -> String {
        let path = format!("/cluster/remove?node={node}&action={action}");
        self.request(asked, "POST", &path).await
    }
}

/// Four nodes, and a topic with records that has three replicas of each partition.
fn four(seed: u64) -> Cluster {
    let cluster = Cluster::with_options(seed, &[Duration::ZERO; NODES], joining);
    cluster.await_starts(1);
    cluster.client(|client| async move {
        client.acquainted(NODES).await;
        assert_eq!(client.create(1, "spread", NODES, 3).await, 0);
        write(&client, 1, 0..RECORDS).await;
    });
    cluster
}

async fn has_all(client: &ClusterClient, asked: usize) {
    for (partition, leader) in client.leaders(asked, "spread").await.into_iter().enumerate() {
        assert_eq!(client.end(leader, "spread", partition).await, (0, RECORDS));
    }
}

/// Whoever is asked, and whoever fails meanwhile: all records are on the others in the end, and the process of
/// the node ends. The others can then do without any one of them.
#[test]
fn a_node_is_decommissioned_when_the_others_have_everything() {
    for_seeds(6, |seed| {
        let cluster = four(seed);
        let node = 1 + seed as usize % NODES;
        let asked = 1 + (cluster.sim.random() as usize) % NODES;
        cluster.client(move |client| async move {
            let response = client.remove(asked, node, "drain").await;
            assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        });
        if seed % 2 == 1 {
            cluster.sim.run_for(Duration::from_millis(cluster.sim.random() % 2_000));
            let victim = 1 + (cluster.sim.random() as usize) % NODES;
            if cluster.is_running(victim) {
                cluster.crash(victim, CrashKind::PowerCut);
                cluster.restart(victim);
            }
        }
        let reason = cluster.await_refusal_of(node as i32);
        assert!(reason.contains(REMOVED), "{reason}");
        let others: Vec<usize> = (1..=NODES).filter(|other| *other != node).collect();
        let ids: Vec<i32> = others.iter().map(|other| *other as i32).collect();
        let asked = others[0];
        cluster.client(move |client| async move {
            client.in_sync(asked, "spread", &ids).await;
            client.voters(asked, NODES - 1).await;
        });
        for dead in &others {
            cluster.crash(*dead, CrashKind::Kill);
            let (dead, asked) = (*dead, *others.iter().find(|it| *it != dead).expect("three"));
            cluster.client(move |client| async move {
                client.leaders_but(asked, "spread", dead).await;
            });
            cluster.revive(dead);
        }
        cluster.client(move |client| async move { has_all(&client, asked).await });
    });
}

/// Three replicas need three nodes; and a removal that was begun can be taken back.
#[test]
fn a_removal_that_cannot_work_is_refused_and_another_one_cancelled() {
    let cluster = four(3);
    cluster.client(|client| async move {
        let refused = client.remove(2, 9, "drain").await;
        assert!(
            refused.contains("409") && refused.contains("broker 9 is not registered"),
            "{refused}"
        );
        let refused = client.remove(2, 4, "cancel").await;
        assert!(refused.contains("broker 4 is not being removed"), "{refused}");
        let alive = client.remove(2, 4, "replace").await;
        assert!(alive.contains("node 4 is running: without --replace"), "{alive}");
    });
    // Nobody can take what node 4 has: one of the others has gone.
    cluster.crash(3, CrashKind::Kill);
    cluster.sim.run_for(Duration::from_secs(3));
    cluster.client(|client| async move {
        client.remove(1, 4, "drain").await;
        client.shard.sleep(Duration::from_secs(5)).await;
        let status = client.request(2, "GET", "/cluster/status").await;
        assert!(status.contains("has no other node to go to"), "{status}");
        let refused = client.remove(2, 3, "drain").await;
        assert!(refused.contains("there are 2 brokers: add a broker first"), "{refused}");
        assert!(refused.contains("cluster remove 4 --cancel"), "{refused}");
        let response = client.remove(2, 4, "cancel").await;
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    });
    cluster.revive(3);
    cluster.sim.run_for(Duration::from_secs(10));
    cluster.client(|client| async move {
        let status = client.request(3, "GET", "/cluster/status").await;
        assert!(!status.contains("blocked_by"), "{status}");
        let partitions = client.partitions(1, "spread").await;
        assert!(partitions.iter().any(|it| it.replica_nodes.iter().any(|id| id.0 == 4)));
        assert!(partitions.iter().all(|it| it.isr_nodes.len() == 3), "{partitions:?}");
        has_all(&client, 1).await;
    });
}

/// A broker that stood alone moves to another machine, or a cluster shrinks to one node again.
#[test]
fn the_last_node_can_do_without_those_that_have_left() {
    for (nodes, decommissioning) in [(2, vec![1]), (2, vec![2]), (3, vec![3, 2]), (3, vec![1, 2])] {
        let cluster = Cluster::with_options(7, &vec![Duration::ZERO; nodes], joining);
        cluster.await_starts(1);
        cluster.client(move |client| async move {
            client.acquainted(nodes).await;
            assert_eq!(client.create(1, "spread", 3, 1).await, 0);
            write(&client, 1, 0..RECORDS).await;
        });
        cluster.sim.run_for(Duration::from_secs(2));
        let last = (1..=nodes).find(|node| !decommissioning.contains(node)).expect("one stays");
        for node in decommissioning {
            cluster.client(move |client| async move {
                let response = client.remove(last, node, "drain").await;
                assert!(response.starts_with("HTTP/1.1 200"), "{response}");
            });
            let reason = cluster.await_refusal_of(node as i32);
            assert!(reason.contains(REMOVED), "{reason}");
        }
        cluster.crash(last, CrashKind::PowerCut);
        cluster.revive(last);
        cluster.client(move |client| async move {
            has_all(&client, last).await;
            assert_eq!(client.create(last, "new", 1, 1).await, 0);
        });
    }
}

/// If the live node gave up its vote first, the last one would need the dead one for every further change.
#[test]
fn a_dead_node_loses_its_vote_before_a_decommissioning_node() {
    for (dead, decommissioning) in [(2, 3), (3, 2)] {
        let cluster = Cluster::with_options(7, &[Duration::ZERO; 3], joining);
        cluster.await_starts(1);
        cluster.client(|client| async move { client.voters(1, 3).await });
        cluster.sim.run_for(Duration::from_secs(2));
        cluster.crash(dead, CrashKind::Kill);
        cluster.sim.run_for(Duration::from_secs(3));
        cluster.client(move |client| async move {
            for node in [decommissioning, dead] {
                let response = client.remove(1, node, "drain").await;
                assert!(response.starts_with("HTTP/1.1 200"), "{response}");
            }
            client.shard.sleep(Duration::from_secs(10)).await;
            assert_eq!(client.create(1, "new", 1, 1).await, 0);
        });
    }
}

/// It was away or isolated while it was removed, and nobody lists anybody.
#[test]
fn a_node_finds_out_that_it_was_removed() {
    for is_isolated in [true, false] {
        let cluster = four(5);
        match is_isolated {
            true => cluster.isolate(3),
            false => cluster.crash(3, CrashKind::Kill),
        }
        cluster.sim.run_for(Duration::from_secs(5));
        cluster.client(|client| async move { client.unregister(1, 3).await });
        match is_isolated {
            true => cluster.sim.heal_all(),
            false => cluster.restart(3),
        }
        let reason = cluster.await_refusal_of(3);
        // Some hear it from the metadata themselves.
        assert!(reason.contains("with an empty data directory"), "{reason}");
    }
}

/// Another node has its id by then.
#[test]
fn a_node_finds_out_that_it_was_replaced() {
    let cluster = with_records(6, RECORDS);
    let disk = cluster.wipe(3);
    cluster.client(|client| async move { client.unregister(1, 3).await });
    cluster.revive(3);
    cluster.client(|client| async move { client.in_sync(1, "spread", &[1, 2, 3]).await });
    cluster.crash(3, CrashKind::Kill);
    cluster.replace_disk(3, &disk);
    cluster.restart(3);
    let reason = cluster.await_refusal_of(3);
    assert!(reason.contains(REMOVED), "{reason}");
}
