//! Clusters whose nodes are no longer those that have formed them: some have joined, or have replaced others.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use rt::sim::CrashKind;
use shards::config::Options;

use crate::cluster::ground::{joining, options, Cluster};
use crate::cluster::{check, write};

const SECOND: Duration = Duration::from_secs(1);

fn with_frequent_snapshots(mut options: Options) -> Options {
    options.replication.snapshot_threshold = 8;
    options
}

/// While a node starts, only the metadata that no shard serves yet know who offers the snapshot.
#[test]
fn a_node_that_has_missed_a_snapshot_gets_it_from_a_leader_that_has_joined() {
    let options = |node, nodes| with_frequent_snapshots(joining(node, nodes));
    let cluster = Cluster::with_options(1, &[Duration::ZERO; 3], options);
    cluster.await_starts(1);
    cluster.client(|client| async move {
        client.acquainted(3).await;
        client.voters(1, 3).await;
        assert_eq!(client.create(1, "spread", 1, 3).await, 0);
        write(&client, 1, 0..1).await;
        client.configure(1, "spread", 20).await;
    });
    cluster.sim.run_for(SECOND);
    cluster.crash(3, CrashKind::Kill);
    cluster.client(|client| async move {
        let response = client.post(1, "/admin/transfer-leader?topic=__meta&to=2").await;
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        client.configure(2, "spread", 20).await;
    });
    cluster.revive(3);
    cluster.client(|client| async move { check(&client, 1).await });
}

/// Three nodes have a list of each other; the others join.
fn listed_or_joining(node: usize, nodes: usize) -> Options {
    match node {
        1..=3 => options(node, 3),
        _ => joining(node, nodes),
    }
}

/// The initial members that are left refuse the empty ones. If none is left, the nodes that have joined call them.
#[test]
fn initial_members_without_their_disks_form_no_cluster_while_a_member_runs() {
    for lost in [&[2, 3][..], &[1, 2, 3]] {
        let cluster = Cluster::with_options(2, &[Duration::ZERO; 5], listed_or_joining);
        cluster.await_starts(1);
        cluster.client(|client| async move { client.voters(1, 5).await });
        lost.iter().for_each(|node| drop(cluster.wipe(*node)));
        cluster.sim.run_for(5 * SECOND);
        lost.iter().for_each(|node| cluster.restart(*node));
        cluster.sim.run_for(30 * SECOND);
        cluster.id();
        if lost.len() == 3 {
            cluster.client(|client| async move {
                let health = client.request(1, "GET", "/health").await;
                assert!(health.contains("this node waits to take its place"), "{health}");
            });
        }
    }
}

/// The new replicas must not count the lost ones as voters, whether the survivor was an initial member or had joined.
#[test]
fn a_cluster_that_was_rebuilt_from_one_node_survives_its_failure() {
    let ways: [fn(usize, usize) -> Options; 2] = [listed_or_joining, joining];
    for way in ways {
        let later = 40 * SECOND;
        let times = [Duration::ZERO, Duration::ZERO, Duration::ZERO, later, later];
        let cluster = Cluster::with_options(3, &times, way);
        (1..=3).for_each(|node| cluster.await_start_of(node, 1));
        cluster.client(|client| async move {
            client.acquainted(3).await;
            assert_eq!(client.create(1, "spread", 1, 3).await, 0);
            write(&client, 1, 0..3).await;
        });
        cluster.sim.run_for(3 * SECOND);
        (1..=3).for_each(|node| cluster.crash(node, CrashKind::Kill));
        cluster.force(3, 0);
        (4..=5).for_each(|node| cluster.await_start_of(node, 1));
        cluster.client(|client| async move {
            client.assign(3, "spread", 0, &[3, 4, 5]).await;
            client.moved(3, &[3, 4, 5]).await;
            client.voters(3, 3).await;
        });
        cluster.sim.run_for(SECOND);
        cluster.crash(3, CrashKind::Kill);
        cluster.client(|client| async move {
            client.leaders_but(4, "spread", 3).await;
            write(&client, 4, 3..4).await;
            assert_eq!(client.create(5, "later", 1, 1).await, 0);
        });
    }
}

/// The others still list the old address, also after their restarts, when they need the new node for a majority.
#[test]
fn a_listed_node_is_replaced_by_one_at_another_address() {
    let replaced = Rc::new(Cell::new(false));
    let is_replaced = replaced.clone();
    let options = move |node, nodes| {
        if node != 3 || !is_replaced.get() {
            return options(node, nodes);
        }
        let mut options = joining(node, nodes);
        options.advertised_addr = Some("elsewhere".to_owned());
        options.cluster.iter_mut().for_each(|it| it.peers[0].host = "elsewhere".to_owned());
        options
    };
    let cluster = Cluster::with_options(4, &[Duration::ZERO; 3], options);
    cluster.await_starts(1);
    cluster.client(|client| async move {
        client.acquainted(3).await;
        assert_eq!(client.create(1, "spread", 1, 3).await, 0);
        write(&client, 1, 0..3).await;
    });
    cluster.wipe(3);
    cluster.client(|client| async move { client.unregister(1, 3).await });
    replaced.set(true);
    cluster.sim.set_name("broker3", None);
    cluster.sim.set_name("elsewhere", Some(cluster.node(3)));
    cluster.revive(3);
    cluster.client(|client| async move {
        client.moved(1, &[1, 2, 3]).await;
        client.voters(1, 3).await;
    });
    (1..=3).for_each(|node| cluster.crash(node, CrashKind::Kill));
    cluster.restart(3);
    cluster.revive(1);
    cluster.client(|client| async move {
        client.in_sync(1, "spread", &[1, 3]).await;
        write(&client, 1, 3..4).await;
    });
}
