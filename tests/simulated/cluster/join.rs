//! Clusters without a list of nodes: one node forms the cluster, the others join it. None of them is edited or restarted
//! for that, and a node that joins never forms a cluster.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use rt::sim::CrashKind;

use crate::cluster::ground::{joining, Cluster};
use crate::cluster::{check, write};
use crate::seeds::for_seeds;

const NODES: usize = 4;
const TOPIC_ALREADY_EXISTS: i16 = 36;

/// Whatever node fails while others join, they become one cluster. Any node of it may leave for a while, and
/// all may start anew: nobody needs the one that was asked when it joined.
#[test]
fn nodes_join_one_after_the_other() {
    for_seeds(8, |seed| {
        let pause_ms = [0, 700, 3_000][seed as usize % 3];
        let times: Vec<_> =
            (0..NODES as u64).map(|nth| Duration::from_millis(nth * pause_ms)).collect();
        let cluster = Cluster::with_options(seed, &times, joining);
        if seed % 2 == 1 {
            cluster.sim.run_for(Duration::from_millis(cluster.sim.random() % 4_000));
            let victim = 1 + cluster.sim.random() as usize % NODES;
            cluster.crash(victim, CrashKind::PowerCut);
            cluster.sim.run_for(Duration::from_millis(cluster.sim.random() % 3_000));
            cluster.restart(victim);
        }
        cluster.await_starts(1);
        let id = cluster.id();
        cluster.client(|client| async move {
            client.acquainted(NODES).await;
            while !matches!(client.create(NODES, "spread", 3, 3).await, 0 | TOPIC_ALREADY_EXISTS) {
                client.shard.sleep(Duration::from_millis(100)).await;
            }
            write(&client, NODES, 0..3).await;
        });
        // Every node has a vote once the metadata have reached it.
        cluster.sim.run_for(Duration::from_secs(3));
        for dead in 1..=NODES {
            cluster.crash(dead, CrashKind::Kill);
            let asked = dead % NODES + 1;
            cluster.client(move |client| async move {
                client.leaders_but(asked, "spread", dead).await;
            });
            cluster.revive(dead);
        }
        for node in 1..=NODES {
            cluster.crash(node, CrashKind::PowerCut);
        }
        // The initial member stays away, and so does whom the second one joined.
        for node in 2..=NODES {
            cluster.restart(node);
        }
        for node in 2..=NODES {
            cluster.await_start_of(node as i32, 3);
        }
        cluster.revive(1);
        assert_eq!(cluster.id(), id);
        cluster.client(|client| async move { check(&client, 3).await });
    });
}

/// Somebody tries a second node and throws it away. The first one needs it for nothing, and takes another one in
/// its place.
#[test]
fn a_second_node_that_is_lost_does_not_stop_the_first() {
    let cluster = Cluster::with_options(6, &[Duration::ZERO; 2], joining);
    cluster.await_starts(1);
    cluster.client(|client| async move { client.acquainted(2).await });
    cluster.sim.run_for(Duration::from_secs(3));
    cluster.wipe(2);
    cluster.crash(1, CrashKind::PowerCut);
    cluster.revive(1);
    cluster.client(|client| async move {
        while client.metadata(1).await.brokers.len() > 1 {
            client.shard.sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(client.create(1, "new", 3, 1).await, 0);
        client.unregister(1, 2).await;
    });
    cluster.revive(2);
    cluster.id();
    cluster.client(|client| async move { client.acquainted(2).await });
}

/// A node comes back under another name. The others have it from the node itself, since nobody lists it.
#[test]
fn a_node_that_has_moved_is_found_again() {
    let moved = Rc::new(Cell::new(false));
    let has_moved = moved.clone();
    let options = move |node, nodes| {
        let mut options = joining(node, nodes);
        if node == 2 && has_moved.get() {
            options.advertised_addr = Some("elsewhere".to_owned());
            options.cluster.iter_mut().for_each(|it| it.peers[0].host = "elsewhere".to_owned());
        }
        options
    };
    let cluster = Cluster::with_options(4, &[Duration::ZERO; 3], options);
    cluster.await_starts(1);
    cluster.client(|client| async move { client.acquainted(3).await });
    cluster.crash(2, CrashKind::Kill);
    moved.set(true);
    cluster.sim.set_name("broker2", None);
    cluster.sim.set_name("elsewhere", Some(cluster.node(2)));
    cluster.revive(2);
    cluster.client(|client| async move {
        client.acquainted(3).await;
        assert_eq!(client.create(2, "spread", 3, 3).await, 0);
        client.in_sync(1, "spread", &[1, 2, 3]).await;
    });
}

/// The initial member has lost its disk, and is started as it was the first time. Its cluster goes on without it, and
/// it joins that instead of forming a second one.
#[test]
fn an_initial_member_without_its_disk_forms_no_cluster() {
    for_seeds(4, |seed| {
        let cluster = Cluster::with_options(seed, &[Duration::ZERO; 3], joining);
        cluster.await_starts(1);
        cluster.client(|client| async move { client.acquainted(3).await });
        cluster.sim.run_for(Duration::from_secs(3));
        cluster.wipe(1);
        cluster.sim.run_for(Duration::from_millis(cluster.sim.random() % 20_000));
        cluster.restart(1);
        cluster.await_start_of(1, 2);
        cluster.id();
    });
}

/// Three nodes are a majority of four. They wait for the cluster all the same, and form no other one.
#[test]
fn nodes_that_join_form_no_cluster_while_the_cluster_is_away() {
    let late = Duration::from_secs(50);
    let cluster = Cluster::with_options(1, &[late, Duration::ZERO, Duration::ZERO], joining);
    cluster.sim.run_for(late - Duration::from_secs(1));
    assert!(!cluster.serves(), "nobody founds anything");
    cluster.await_starts(1);
    cluster.id();
}
