//! The replacement of a lost disk, while an operator sends other requests about the same node.

use std::time::Duration;

use rt::sim::CrashKind;

use super::{three_nodes, Discovery, SECOND};
use crate::cluster::ground::{joining, Cluster};
use crate::cluster::write;

/// Node 3 has lost its disk. Its replacement has just been admitted, and is switched off.
fn with_admitted_replacement(is_pod: bool) -> Cluster {
    let cluster = three_nodes(1, None, move |machine| {
        let mut options = Discovery::Join.options(machine);
        options.replica_recovery.rejoins = is_pod;
        options
    });
    cluster.wipe(3);
    cluster.client(|client| async move { client.unregister(1, 3).await });
    cluster.restart(3);
    let has_joined = |_: &_| cluster.disk(3).read_file("/data/founding").is_some();
    assert!(cluster.sim.run_until(has_joined, 10 * SECOND));
    cluster.crash(3, CrashKind::Kill);
    cluster
}

#[test]
fn a_repeated_replace_spares_the_joining_replacement() {
    let cluster = with_admitted_replacement(false);
    let response = cluster.ask(async |client| client.remove(2, 3, "replace").await);
    assert!(
        response.starts_with("HTTP/1.1 409") && response.contains("still starting"),
        "{response}"
    );
    cluster.revive(3);
}

#[test]
fn a_pod_that_was_removed_while_it_joined_joins_again() {
    let cluster = with_admitted_replacement(true);
    cluster.client(|client| async move { client.unregister(1, 3).await });
    cluster.restart(3);
    let error = cluster.await_refusal_of(3);
    assert!(error.contains("was removed from the cluster"), "{error}");
    cluster.sim.run_for(SECOND);
    cluster.revive(3);
    cluster.client(|client| async move { client.in_sync(1, "spread", &[1, 2, 3]).await });
}

/// Three nodes, and five records on nodes 1 and 3.
fn with_two_replicas() -> Cluster {
    let cluster = Cluster::with_options(2, &[Duration::ZERO; 3], joining);
    cluster.await_starts(1);
    cluster.client(|client| async move {
        client.voters(1, 3).await;
        assert_eq!(client.create(1, "spread", 1, 1).await, 0);
        client.assign(1, "spread", 0, &[3, 1]).await;
        client.moved(1, &[3, 1]).await;
        write(&client, 1, 0..5).await;
    });
    cluster.sim.run_for(SECOND);
    cluster
}

#[test]
fn a_decommission_completes_without_loss_when_the_empty_node_returns() {
    let cluster = with_two_replicas();
    cluster.wipe(3);
    cluster.sim.run_for(SECOND);
    cluster.client(|client| async move { drop(client.remove(1, 3, "drain").await) });
    cluster.revive(3);
    cluster.client(|client| async move {
        client.in_sync(1, "spread", &[1, 2]).await;
        write(&client, 1, 5..6).await;
    });
}

/// Nobody knows which replicas voted when the disk was lost, so an operator must decide.
#[test]
fn a_disk_that_is_lost_during_a_decommission_can_be_replaced() {
    let cluster = with_two_replicas();
    cluster.isolate(2);
    cluster.client(|client| async move {
        client.assign(1, "spread", 0, &[2, 1]).await;
        client.remove(1, 3, "drain").await;
    });
    cluster.wipe(3);
    cluster.sim.heal_all();
    cluster.restart(3);
    cluster.client(|client| async move {
        client.shows(3, "/health", "--replace --accept-loss").await;
        client.remove(1, 3, "replace&accept_loss=true").await;
    });
    cluster.await_start_of(3, 2);
    cluster.client(|client| async move {
        client.moved(1, &[2, 1]).await;
        write(&client, 1, 5..6).await;
    });
}
