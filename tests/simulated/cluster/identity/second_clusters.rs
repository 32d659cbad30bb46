//! Nodes with empty data directories that could bootstrap a second cluster.

use std::cell::Cell;
use std::rc::Rc;

use rt::sim::CrashKind;
use rt::Mutation;
use shards::config::Options;
use shards::nodes::ClusterId;

use super::{health, restart_others, three_nodes, Discovery, SECOND};
use crate::cluster::ground::Cluster;

/// Nodes 1 and 2 start before their disks are mounted, and node 3 boots later.
pub(super) fn late_mounts(seed: u64, mutation: Option<Mutation>) {
    let discovery = [Discovery::List, Discovery::Join][seed as usize % 2];
    let cluster = three_nodes(seed, mutation, move |machine| discovery.options(machine));
    cluster.crash(3, CrashKind::PowerCut);
    let disks = [1, 2].map(|node| cluster.wipe(node));
    (1..=2).for_each(|node| cluster.restart(node));
    (1..=2).for_each(|node| cluster.await_start_of(node, 2));
    cluster.restart(3);
    cluster.sim.run_for(5 * SECOND);
    for node in 1..=3 {
        let health = health(&cluster, node);
        assert!(health.contains("belongs to another cluster"), "UNNOTICED: node {node}: {health}");
    }
    for (node, disk) in (1..=2).zip(&disks) {
        cluster.crash(node, CrashKind::Kill);
        cluster.replace_disk(node, disk);
    }
    (1..=2).for_each(|node| cluster.restart(node));
    cluster.await_start_of(3, 2);
    cluster.sim.run_for(15 * SECOND);
    assert!(!health(&cluster, 3).contains("another cluster"));
}

#[test]
fn two_clusters_that_meet_both_report_it() {
    (0..2).for_each(|seed| late_mounts(seed, None));
}

/// The other nodes have restarted since the removal, so only their disks know the seed's address.
#[test]
fn the_replacement_of_the_seed_node_joins() {
    let cluster = three_nodes(1, None, |machine| Discovery::Join.options(machine));
    cluster.wipe(1);
    cluster.client(|client| async move { client.unregister(2, 1).await });
    cluster.sim.run_for(3 * SECOND);
    (2..=3).for_each(|node| cluster.crash(node, CrashKind::Kill));
    cluster.restart(2);
    cluster.revive(3);
    cluster.revive(1);
    cluster.id();
    restart_others(&cluster);
    cluster.client(|client| async move { client.in_sync(2, "spread", &[1, 2, 3]).await });
}

/// A cluster, and the `cluster_id` that its nodes have from their next start on.
fn with_pin(discovery: Discovery) -> (Cluster, Rc<Cell<Option<ClusterId>>>) {
    let pin = Rc::new(Cell::new(None));
    let configured = pin.clone();
    let options =
        move |machine| Options { cluster_id: configured.get(), ..discovery.options(machine) };
    let cluster = three_nodes(1, None, options);
    pin.set(Some(ClusterId::parse(&cluster.id()).expect("a cluster id")));
    (cluster, pin)
}

#[test]
fn empty_nodes_with_a_pinned_id_do_not_bootstrap_but_join() {
    for discovery in Discovery::ALL {
        let (cluster, _) = with_pin(discovery);
        let disks = [1, 2, 3].map(|node| cluster.wipe(node));
        (1..=3).for_each(|node| cluster.restart(node));
        cluster.sim.run_for(15 * SECOND);
        assert_eq!([1, 2, 3].map(|node| cluster.starts_of(node)), [1; 3], "{discovery:?}");
        let health = health(&cluster, 1);
        assert!(health.contains("check that its disk is mounted"), "{health}");
        for node in 2..=3 {
            cluster.crash(node, CrashKind::Kill);
            cluster.replace_disk(node, &disks[node - 1]);
            cluster.restart(node);
        }
        (1..=3).for_each(|node| cluster.await_start_of(node, 2));
        cluster.id();
    }
}

#[test]
fn a_pinned_node_stays_out_of_another_cluster() {
    let (cluster, pin) = with_pin(Discovery::List);
    pin.set(Some(ClusterId([7; 16])));
    cluster.crash(3, CrashKind::Kill);
    cluster.restart(3);
    let error = cluster.await_refusal_of(3);
    assert!(error.contains(&format!("belongs to cluster {}", cluster.id())), "{error}");
    cluster.wipe(3);
    cluster.client(|client| async move { client.unregister(1, 3).await });
    cluster.restart(3);
    cluster.sim.run_for(10 * SECOND);
    assert_eq!(cluster.starts_of(3), 1);
    let said = health(&cluster, 3);
    assert!(
        said.contains(&format!("cluster {}, but this node's cluster_id", cluster.id())),
        "{said}"
    );
    assert!(!health(&cluster, 1).contains("another cluster"));
}
