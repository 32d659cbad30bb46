//! A bit flips in one node's copy of the metadata.

use std::path::PathBuf;

use rt::sim::CrashKind;
use rt::Mutation;

use super::{assert_single_has, create_single, health, three_nodes, Discovery, SECOND};
use crate::cluster::ground::{Cluster, LIMIT};

/// The name of a topic, by which a test finds an entry of the metadata.
const MARK: &str = "marked-topic";

/// The marked topic is in a snapshot if `is_in_snapshot`, and otherwise in the write-ahead log.
fn with_mark(seed: u64, mutation: Option<Mutation>, is_in_snapshot: bool) -> Cluster {
    let cluster = three_nodes(seed, mutation, move |machine| {
        let mut options = Discovery::of_seed(seed).options(machine);
        if is_in_snapshot {
            options.replication.snapshot_threshold = 4;
        }
        options
    });
    create_single(&cluster);
    cluster.client(|client| async move {
        assert_eq!(client.create(1, MARK, 1, 3).await, 0);
        client.configure(1, "spread", 5).await;
    });
    cluster.sim.run_for(3 * SECOND);
    cluster
}

/// Flips a bit wherever the files of a directory contain the mark.
fn flip(cluster: &Cluster, node: usize, directory: &str) {
    let disk = cluster.disk(node);
    let flip = |file: &PathBuf| {
        let bytes = disk.read_file(file).unwrap_or_default();
        let found = bytes.windows(MARK.len()).position(|window| window == MARK.as_bytes());
        found.is_some_and(|position| disk.flip_bits(file, position as u64, 4))
    };
    let files = disk.files().into_iter().filter(|file| file.starts_with(directory));
    assert!(files.filter(flip).count() > 0, "{directory} does not contain the mark");
}

fn restart_and_serve(cluster: &Cluster, node: usize) {
    let starts = cluster.starts_of(node);
    cluster.restart(node);
    let is_over = |_: &_| cluster.starts_of(node) > starts || !cluster.is_running(node);
    cluster.sim.run_until(is_over, LIMIT);
    assert!(cluster.starts_of(node) > starts, "STOPPED: {:?}", cluster.take_refusals());
}

/// The quorum needs the node, and the node has kept its partitions, also after another restart.
fn assert_recovered(cluster: &Cluster, node: usize) {
    cluster.crash(node, CrashKind::PowerCut);
    cluster.crash(2, CrashKind::Kill);
    restart_and_serve(cluster, node);
    cluster.client(move |client| async move {
        assert_eq!(client.partitions(node, MARK).await.len(), 1);
        assert_eq!(client.create(node, "later", 1, 1).await, 0);
    });
    assert_single_has(cluster, 3, 1);
}

pub(super) fn flipped_bit(seed: u64, mutation: Option<Mutation>) {
    let (is_in_snapshot, node) = (seed % 8 >= 4, [3, 1, 1][seed as usize % 3]);
    let cluster = with_mark(seed, mutation, is_in_snapshot);
    cluster.crash(node, CrashKind::Kill);
    flip(&cluster, node, if is_in_snapshot { "/data/meta" } else { "/data/wal" });
    restart_and_serve(&cluster, node);
    assert_recovered(&cluster, node);
}

#[test]
fn corrupt_metadata_is_fetched_from_the_controller() {
    (0..8).for_each(|seed| flipped_bit(seed, None));
}

#[test]
fn the_power_fails_while_corrupt_metadata_is_replaced() {
    let cluster = with_mark(0, None, false);
    cluster.crash(3, CrashKind::Kill);
    flip(&cluster, 3, "/data/wal");
    let starts = cluster.starts_of(3);
    for operations in (1..).step_by(3) {
        cluster.restart_until(3, operations, CrashKind::PowerCut);
        assert_eq!(cluster.take_refusals(), []);
        if cluster.starts_of(3) > starts {
            break;
        }
    }
    restart_and_serve(&cluster, 3);
    assert_recovered(&cluster, 3);
}

/// Its replicas would be created again under their old ids, and vote without their entries.
#[test]
fn a_node_that_has_lost_its_logs_exits() {
    let cluster = with_mark(0, None, false);
    cluster.crash(3, CrashKind::Kill);
    let disk = cluster.disk(3);
    for file in disk.files() {
        if file.ends_with("reached") || file.extension().is_some_and(|it| it == "wal") {
            assert!(disk.truncate_file(file, 0));
        }
    }
    cluster.restart(3);
    cluster.await_refusal_of(3);
    assert_eq!(cluster.starts_of(3), 1);
}

/// Its partitions have forgotten records, so the node must not serve them.
#[test]
fn a_restored_node_exits_although_its_metadata_is_corrupt() {
    for (directory, is_last_entry) in
        [("/data/meta", false), ("/data/wal", false), ("/data/wal", true)]
    {
        let cluster = match is_last_entry {
            true => with_mark_in_last_entry(),
            false => with_mark(0, None, directory == "/data/meta"),
        };
        let copy = cluster.disk(3).after(CrashKind::Kill, 0);
        cluster.client(|client| async move { client.configure(1, "spread", 1).await });
        cluster.sim.run_for(SECOND);
        cluster.crash(3, CrashKind::Kill);
        cluster.replace_disk(3, &copy);
        flip(&cluster, 3, directory);
        for _ in 0..2 {
            cluster.restart(3);
            let said = cluster.await_refusal_of(3);
            assert!(said.contains("if the original of this data directory still exists"), "{said}");
            cluster.crash(3, CrashKind::Kill);
        }
        assert_eq!(cluster.starts_of(3), 1);
    }
}

fn with_mark_in_last_entry() -> Cluster {
    let cluster = three_nodes(0, None, |machine| Discovery::List.options(machine));
    create_single(&cluster);
    cluster.sim.run_for(3 * SECOND);
    cluster.client(|client| async move { assert_eq!(client.create(1, MARK, 1, 1).await, 0) });
    cluster.sim.run_for(3 * SECOND);
    cluster
}

#[test]
fn a_node_whose_last_entry_is_corrupt_is_not_taken_for_a_restored_one() {
    let cluster = with_mark_in_last_entry();
    cluster.crash(3, CrashKind::Kill);
    flip(&cluster, 3, "/data/wal");
    restart_and_serve(&cluster, 3);
    assert_recovered(&cluster, 3);
}

/// Only nodes 1 and 3 have the last topic. If node 3 voted for node 2, the topic would be lost.
#[test]
fn a_replica_with_corrupt_metadata_does_not_vote() {
    let cluster = three_nodes(0, None, |machine| Discovery::List.options(machine));
    cluster.crash(2, CrashKind::Kill);
    cluster.client(|client| async move { assert_eq!(client.create(1, MARK, 1, 1).await, 0) });
    cluster.sim.run_for(3 * SECOND);
    cluster.crash(1, CrashKind::Kill);
    cluster.stop(3);
    flip(&cluster, 3, "/data/wal");
    (2..=3).for_each(|node| cluster.restart(node));
    cluster.sim.run_for(20 * SECOND);
    assert_eq!((cluster.starts_of(2), cluster.take_refusals()), (1, Vec::new()));
    let health = health(&cluster, 3);
    assert!(health.contains("metadata is corrupt"), "{health}");
    cluster.revive(1);
    cluster.await_start_of(3, 2);
    cluster.client(|client| async move { assert_eq!(client.partitions(3, MARK).await.len(), 1) });
}

/// The running node finds the corruption when it copies the entry to recycle a log file.
#[test]
fn a_running_node_replaces_corrupt_metadata() {
    let cluster = with_mark(0, None, false);
    // With one shard, the records share a log with the metadata.
    cluster.stop(3);
    cluster.sim.set_shards(cluster.node(3), 1);
    cluster.revive(3);
    // Until the log drops the blocks that the start has read, it would copy the intact entry from them.
    cluster.sim.run_for(15 * SECOND);
    flip(&cluster, 3, "/data/wal");
    cluster.client(|client| async move {
        let leader = client.leaders(1, "spread").await[0];
        for _ in 0..900 {
            assert_eq!(client.produce(leader, "spread", 0, &".".repeat(4_000)).await.0, 0);
        }
    });
    cluster.sim.run_for(5 * SECOND);
    assert_eq!(cluster.take_refusals(), []);
    let has_snapshot = cluster.disk(3).files().iter().any(|file| file.starts_with("/data/meta"));
    assert!(has_snapshot, "node 3 has not fetched the metadata");
    assert_recovered(&cluster, 3);
}
