//! A copy of a node's data directory starts on another machine.

use rt::sim::CrashKind;
use rt::Mutation;

use super::{
    assert_single_has, create_single, health, publish, restart_others, supervise_twin, three_nodes,
    Discovery, SECOND, TWIN,
};
use crate::cluster::ground::Cluster;

/// The twin has a copy of node 3, which has acknowledged a second record since.
fn with_clone(seed: u64, mutation: Option<Mutation>) -> Cluster {
    let cluster =
        three_nodes(seed, mutation, move |machine| Discovery::of_seed(seed).options(machine));
    create_single(&cluster);
    cluster.replace_disk(TWIN, &cluster.disk(3).after(CrashKind::Kill, 0));
    publish(&cluster, &["broker1", "broker2", "broker3", "broker4"]);
    cluster.client(|client| async move {
        assert_eq!(client.produce(3, "single", 0, "second").await, (0, 1));
    });
    cluster
}

/// The clone keeps starting while node 3 is down, and the others forget all that they have seen.
fn outlast_a_reboot(cluster: &Cluster) {
    cluster.crash(3, CrashKind::Kill);
    restart_others(cluster);
    let error = supervise_twin(cluster, 5);
    assert!(error.contains("copy of node 3"), "{error}");
    cluster.revive(3);
    assert_single_has(cluster, 3, 2);
}

pub(super) fn clone_of_a_running_node(seed: u64, mutation: Option<Mutation>) {
    let cluster = with_clone(seed, mutation);
    supervise_twin(&cluster, 5);
    let health = health(&cluster, 3);
    outlast_a_reboot(&cluster);
    assert!(health.contains("copy of node 3"), "{health}");
}

#[test]
fn a_clone_is_rejected_and_named_even_after_restarts() {
    (0..4).for_each(|seed| clone_of_a_running_node(seed, None));
}

#[test]
fn the_members_reject_a_clone_that_cannot_reach_the_original() {
    for seed in 0..4 {
        let cluster = with_clone(seed, None);
        cluster.block(TWIN, 3);
        cluster.block(3, TWIN);
        supervise_twin(&cluster, 8);
        let health = health(&cluster, 1) + &health(&cluster, 2);
        outlast_a_reboot(&cluster);
        assert!(health.contains("copy of node 3"), "{health}");
    }
}

#[test]
fn a_clone_is_rejected_while_only_the_original_runs() {
    let cluster = with_clone(1, None);
    (1..=2).for_each(|node| cluster.crash(node, CrashKind::Kill));
    supervise_twin(&cluster, 3);
    (1..=2).for_each(|node| cluster.revive(node));
    outlast_a_reboot(&cluster);
}

/// The old machine loses its power, so the others still consider it alive when the new one starts.
#[test]
fn a_node_moves_to_another_machine_and_back() {
    for seed in 0..4 {
        let cluster = with_clone(seed, None);
        for (records, (from, to)) in (2..).zip([(3, TWIN), (TWIN, 3)]) {
            cluster.isolate(from);
            cluster.crash(from, CrashKind::PowerCut);
            cluster.replace_disk(to, &cluster.disk(from).after(CrashKind::Kill, 0));
            if Discovery::of_seed(seed) == Discovery::List {
                cluster.sim.set_name("broker3", Some(cluster.node(to)));
            }
            cluster.revive(to);
            assert_single_has(&cluster, to, records);
            cluster.client(move |client| async move {
                assert_eq!(client.produce(to, "single", 0, "more").await, (0, records));
                client.in_sync(1, "spread", &[1, 2, 3]).await;
            });
            cluster.sim.heal_all();
            cluster.sim.run_for(2 * SECOND);
            let health = health(&cluster, 1);
            assert!(!health.contains("copy of"), "{health}");
        }
    }
}
