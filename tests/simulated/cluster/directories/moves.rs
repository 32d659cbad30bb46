//! AlterReplicaLogDirs on a node with two disks: beside a producer, throttled, cancelled and interrupted.

use std::path::PathBuf;
use std::time::Duration;

use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};
use kafka_protocol::protocol::StrBytes;
use rt::sim::{CrashKind, DiskFaults};
use shards::config::Options;

use crate::cluster::client::{name, ClusterClient};
use crate::cluster::ground::{options, Cluster};
use crate::seeds::for_seeds;

const SECOND: Duration = Duration::from_secs(1);
const DIRECTORIES: [&str; 2] = ["/data", "/disk2"];
const THROTTLE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
/// Of these, the long ones are staged.
const VALUE_BYTES: [usize; 3] = [300, 9_000, 4_500];

/// A node whose partition has 30 records, most of them in segments.
fn node(seed: u64) -> Cluster {
    let cluster = Cluster::with_options(seed, &[SECOND], |node, nodes| Options {
        cluster: None,
        more_data_dirs: vec![DIRECTORIES[1].into()],
        cache_bytes: 0,
        ..options(node, nodes)
    });
    cluster.sim.disk_at(cluster.node(1), DIRECTORIES[1]);
    cluster.await_starts(1);
    cluster.client(move |client| async move {
        assert_eq!(client.create(1, "spread", 1, 1).await, 0);
        client.set(1, "spread", "retention.ms", "-1").await;
        client.set(1, "spread", "segment.bytes", "1048576").await;
        let keeps = ["auto", "always"][seed as usize % 2];
        assert_eq!(client.alter(1, (4, ""), "wal.keep.files", keeps).await, 0);
        write(&client, 30).await;
    });
    cluster.stop(1);
    cluster.revive(1);
    cluster
}

async fn write(client: &ClusterClient, records: usize) {
    for nth in 0..records {
        assert_eq!(client.produce(1, "spread", 0, &"x".repeat(VALUE_BYTES[nth % 3])).await.0, 0);
        client.shard.sleep(SECOND / 50).await;
    }
}

async fn request_move(client: &ClusterClient, disk: usize) {
    let topic =
        AlterReplicaLogDirTopic::default().with_name(name("spread")).with_partitions(vec![0]);
    let dir = AlterReplicaLogDir::default()
        .with_path(StrBytes::from_static_str(DIRECTORIES[disk]))
        .with_topics(vec![topic]);
    let response =
        client.call(1, &AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]), 2).await;
    assert_eq!(response.results[0].partitions[0].error_code, 0);
}

/// The directory of the replica, and whether it has a future replica.
async fn place(client: &ClusterClient) -> (usize, bool) {
    let response = client.call(1, &DescribeLogDirsRequest::default().with_topics(None), 4).await;
    let has = |is_future: bool| {
        response.results.iter().position(|dir| {
            let topics = dir.topics.iter().filter(|topic| topic.name == name("spread"));
            topics.flat_map(|topic| &topic.partitions).any(|it| it.is_future_key == is_future)
        })
    };
    (has(false).unwrap(), has(true).is_some())
}

/// The files of partitions on both disks.
fn files(cluster: &Cluster) -> Vec<PathBuf> {
    let all = cluster.sim.disks(cluster.node(1)).into_iter().flat_map(|disk| disk.files());
    all.filter(|file| file.iter().any(|part| part == "topics")).collect()
}

/// Checks that all records are served, and that only this directory has files of the partition.
fn assert_only_in(cluster: &Cluster, disk: usize, records: i32) {
    assert_eq!(cluster.ask(async |client| place(&client).await), (disk, false));
    let served = cluster.ask(async |client| {
        let mut served = 0_i32;
        loop {
            let fetched = client.fetch(1, "spread", 0, served.into(), 11).await;
            assert_eq!(fetched.code, 0, "at offset {served}");
            if fetched.records == 0 {
                return served;
            }
            served += fetched.records;
        }
    });
    assert_eq!(served, records);
    let files = files(cluster);
    let is_in_place =
        |file: &PathBuf| file.starts_with(DIRECTORIES[disk]) && file.iter().any(|part| part == "0");
    assert!(!files.is_empty() && files.iter().all(is_in_place), "{files:?}");
}

#[test]
fn a_replica_moves_back_and_forth_beside_a_producer() {
    for_seeds(4, |seed| {
        let (cluster, mut records) = (node(seed), 30);
        // The first segment is closed during the second move.
        for _ in 0..3 {
            let target = cluster.ask(async |client| {
                let target = 1 - place(&client).await.0;
                request_move(&client, target).await;
                write(&client, 120).await;
                target
            });
            records += 120;
            cluster.sim.run_for(3 * SECOND);
            assert_only_in(&cluster, target, records);
            cluster.crash(1, CrashKind::PowerCut);
            cluster.revive(1);
            assert_only_in(&cluster, target, records);
        }
    });
}

#[test]
fn a_move_keeps_to_its_throttle_survives_a_restart_and_can_be_cancelled() {
    let cluster = node(1);
    let source = cluster.ask(async |client| {
        // The segment has about 138,000 bytes.
        assert_eq!(client.alter(1, (4, "1"), THROTTLE, "10000").await, 0);
        let source = place(&client).await.0;
        request_move(&client, 1 - source).await;
        client.shard.sleep(10 * SECOND).await;
        assert_eq!(place(&client).await, (source, true));
        request_move(&client, source).await;
        client.shard.sleep(2 * SECOND).await;
        source
    });
    assert_only_in(&cluster, source, 30);
    cluster.client(move |client| async move { request_move(&client, 1 - source).await });
    cluster.sim.run_for(5 * SECOND);
    cluster.stop(1);
    cluster.revive(1);
    cluster.sim.run_for(18 * SECOND);
    assert_only_in(&cluster, 1 - source, 30);
}

#[test]
fn a_replica_stays_if_its_copy_fails() {
    let cluster = node(2);
    let source = cluster.ask(async |client| place(&client).await.0);
    cluster.sim.run_for(2 * SECOND);
    let target = &cluster.sim.disks(cluster.node(1))[1 - source];
    target.set_faults(DiskFaults { read_error_per_million: 1_000_000, ..target.faults() });
    cluster.client(move |client| async move { request_move(&client, 1 - source).await });
    cluster.sim.run_for(3 * SECOND);
    target.set_faults(DiskFaults::default());
    assert_only_in(&cluster, source, 30);
}

/// The seeds spread their crashes over all disk operations of a move, and of the start after it.
#[test]
fn a_crash_at_any_step_of_a_move_loses_nothing() {
    const STRIDE: u64 = 6;
    let committed = for_seeds(STRIDE, |seed| {
        let (cluster, mut records, mut committed) = (node(seed), 30, 0);
        for step in 0..24 {
            cluster.client(|client| async move {
                write(&client, 2).await;
                request_move(&client, 1 - place(&client).await.0).await;
            });
            records += 2;
            let kind = [CrashKind::Kill, CrashKind::PowerCut][cluster.sim.random() as usize % 2];
            let at = cluster.disk(1).operations() + 1 + step * STRIDE + seed % STRIDE;
            cluster.sim.crash_at_disk_operation(cluster.node(1), at, kind);
            if !cluster.sim.run_until(|sim| !sim.is_running(cluster.node(1)), 2 * SECOND) {
                cluster.sim.crash_at_disk_operation(cluster.node(1), u64::MAX, kind);
                cluster.crash(1, kind);
            }
            let has =
                |directory: &str| files(&cluster).iter().flatten().any(|part| part == directory);
            committed += usize::from(has("0.old") && has("0.future"));
            cluster.restart_until(1, 1 + cluster.sim.random() % 120, CrashKind::PowerCut);
            cluster.revive(1);
            cluster.sim.run_for(3 * SECOND);
            assert_only_in(&cluster, cluster.ask(async |client| place(&client).await.0), records);
        }
        committed
    });
    assert!(committed.iter().any(|crashes| *crashes > 0), "no crash came between the renames");
}
