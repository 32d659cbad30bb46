//! A new machine is given the id of a running node by mistake.

use rt::sim::CrashKind;
use rt::Mutation;

use super::{health, publish, restart_others, supervise_twin, three_nodes, Discovery, TWIN};
use crate::cluster::ground::Cluster;

fn with_duplicate(seed: u64, mutation: Option<Mutation>) -> Cluster {
    let cluster =
        three_nodes(seed, mutation, move |machine| Discovery::of_seed(seed).options(machine));
    publish(&cluster, &["broker1", "broker2", "broker3", "broker4"]);
    supervise_twin(&cluster, 8);
    cluster
}

pub(super) fn duplicate_during_a_reboot(seed: u64, mutation: Option<Mutation>) {
    let cluster = with_duplicate(seed, mutation);
    let health = health(&cluster, 1) + &health(&cluster, 2);
    cluster.stop(3);
    restart_others(&cluster);
    let error = supervise_twin(&cluster, 40);
    assert!(error.contains("cluster remove 3 --replace"), "{error}");
    cluster.revive(3);
    assert!(health.contains("has the id of node 3"), "{health}");
}

#[test]
fn a_rejected_duplicate_does_not_replace_a_node_that_reboots() {
    (0..4).for_each(|seed| duplicate_during_a_reboot(seed, None));
}

/// A container without a volume has a new data directory at each start.
#[test]
fn the_members_remember_the_address_of_a_duplicate() {
    let cluster = with_duplicate(1, None);
    cluster.stop(3);
    restart_others(&cluster);
    cluster.wipe(TWIN);
    supervise_twin(&cluster, 40);
    cluster.crash(TWIN, CrashKind::Kill);
    // The real node is still replaced automatically after a disk loss.
    cluster.wipe(3);
    cluster.revive(3);
}

#[test]
fn an_operator_lets_a_rejected_duplicate_replace_the_node() {
    let cluster = with_duplicate(1, None);
    cluster.crash(TWIN, CrashKind::Kill);
    cluster.wipe(3);
    cluster.client(|client| async move { client.unregister(1, 3).await });
    cluster.revive(TWIN);
    cluster.client(|client| async move { client.in_sync(1, "spread", &[1, 2, 3]).await });
}
