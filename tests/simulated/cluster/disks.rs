//! One node's disk is slow, hangs or fills up, and the cluster serves clients while that lasts.

use std::time::Duration;

use rt::sim::{assert_revealed, CrashKind, DeviceModel, DiskFaults, DiskState};
use rt::Mutation;
use shards::config::Options;

use crate::cluster::catch_up::TOPIC;
use crate::cluster::client::ClusterClient;
use crate::cluster::ground::{options, Cluster};
use crate::seeds::for_seeds;

const PARTITIONS: usize = 3;
const SECOND: &str = "/second";
const RESERVE_BYTES: u64 = 3 << 20;
const BATCH_BYTES: usize = 40_000;

type Outcome = Result<(), String>;

fn require(holds: bool, violation: String) -> Outcome {
    holds.then_some(()).ok_or(violation)
}

/// Each node leads one partition.
fn cluster(seed: u64, mutation: Option<Mutation>, tune: fn(&mut Options)) -> Cluster {
    let cluster =
        Cluster::with_network(seed, &[Duration::from_millis(1); 3], false, move |node, nodes| {
            let mut options = options(node, nodes);
            tune(&mut options);
            options
        });
    mutation.inspect(|mutation| cluster.sim.mutate(*mutation));
    for node in 1..=3 {
        cluster.sim.disk_at(cluster.node(node), SECOND);
    }
    cluster.await_starts(1);
    cluster.ask(async |client| {
        client.acquainted(3).await;
        assert_eq!(client.create(1, TOPIC, PARTITIONS, 3).await, 0);
        client.set(1, TOPIC, "segment.bytes", "1048576").await;
        client.settled(1).await;
    });
    cluster
}

/// Produces a batch to each partition, through the leaders that node `asked` shows, with retries.
async fn round(client: &ClusterClient, asked: usize, bytes: usize) {
    for partition in 0..PARTITIONS {
        loop {
            let leader = client.leaders(asked, TOPIC).await[partition];
            let producing = client.produce_bytes(leader, partition, bytes);
            if client.shard.timeout(Duration::from_secs(1), producing).await == Ok(0) {
                break;
            }
            client.shard.sleep(Duration::from_millis(20)).await;
        }
    }
}

/// Produces for this time, and returns the duration of the slowest round.
fn produce_for(cluster: &Cluster, asked: usize, seconds: u64, bytes: usize) -> Duration {
    cluster.ask(async move |client| {
        let (shard, mut slowest) = (&client.shard, Duration::ZERO);
        let until = shard.now() + Duration::from_secs(seconds);
        while shard.now() < until {
            let since = shard.now();
            let _ = shard
                .timeout(until - since + Duration::from_millis(200), round(&client, asked, bytes))
                .await;
            slowest = slowest.max(shard.now() - since);
            shard.sleep(Duration::from_millis(100)).await;
        }
        slowest
    })
}

fn health(cluster: &Cluster, node: usize) -> String {
    cluster.ask(async move |client| client.request(node, "GET", "/health").await)
}

fn slow_disk(seed: u64, mutation: Option<Mutation>) -> Outcome {
    let cluster = cluster(seed, mutation, |options| options.more_data_dirs = vec![SECOND.into()]);
    let (sick, asked) = (1 + seed as usize % 3, 1 + (seed as usize + 1) % 3);
    let (directory, is_hanging) =
        [(SECOND, true), ("/data", false), (SECOND, false), ("/data", true)][seed as usize % 4];
    let disk = match directory {
        SECOND => cluster.sim.disk_at(cluster.node(sick), SECOND),
        _ => cluster.disk(sick),
    };
    produce_for(&cluster, asked, 2, BATCH_BYTES);
    match is_hanging {
        true => disk.set_state(DiskState::WritesHang),
        false => disk.set_faults(DiskFaults { slow_by_ns: 600_000_000, ..DiskFaults::default() }),
    }
    produce_for(&cluster, asked, 5, BATCH_BYTES);
    let slowest = produce_for(&cluster, asked, 12, 4_500);
    require(slowest < Duration::from_millis(100), format!("SLOW: a round takes {slowest:?}"))?;
    let said = health(&cluster, sick);
    require(said.contains(&format!("the disk of {directory} ")), format!("UNTRUE: {said}"))?;
    disk.set_state(DiskState::Working);
    disk.set_faults(DiskFaults::default());
    cluster.ask(async move |client| client.settled(asked).await);
    let said = health(&cluster, sick);
    require(said.contains(r#""problems":[]"#), format!("UNTRUE: {said}"))
}

#[test]
fn healthy_nodes_take_over_from_a_slow_or_hanging_disk() {
    for_seeds(12, |seed| slow_disk(seed, None).unwrap());
    // Here only the segment of the leader is on the slow disk, and its WAL is on the other one.
    slow_disk(9, None).unwrap();
}

#[test]
fn a_follower_stays_in_sync_on_its_healthy_disk() {
    let cluster = cluster(1, None, |options| options.more_data_dirs = vec![SECOND.into()]);
    // With one shard, the second disk has no write-ahead log.
    cluster.sim.set_shards(cluster.node(3), 1);
    cluster.crash(3, CrashKind::Kill);
    cluster.restart(3);
    produce_for(&cluster, 1, 10, 4_500);
    cluster.ask(async |client| client.settled(1).await);
    let second = cluster.sim.disk_at(cluster.node(3), SECOND);
    second.set_model(DeviceModel { bytes_per_second: 15_000, ..DeviceModel::VIRTUAL_DISK });
    for _ in 0..2 {
        produce_for(&cluster, 1, 40, 4_500);
    }
    let partitions = cluster.ask(async |client| client.partitions(1, TOPIC).await);
    let in_sync = partitions.iter().filter(|it| it.isr_nodes.len() == 3).count();
    assert!((1..PARTITIONS).contains(&in_sync), "{partitions:?}");
    second.set_model(DeviceModel::VIRTUAL_DISK);
    // The write in flight, of up to 1 MiB, keeps the time that the old model gave it.
    cluster.sim.run_for(Duration::from_secs(70));
    cluster.ask(async |client| client.in_sync(1, TOPIC, &[1, 2, 3]).await);
}

/// Each node has one shard, so its second disk has no write-ahead log.
fn with_cordoned_disk(seed: u64) -> Cluster {
    let cluster = cluster(seed, None, |options| {
        options.more_data_dirs = vec![SECOND.into()];
        options.settings = options.settings.clone().with("cordoned.log.dirs", SECOND).unwrap();
    });
    cluster.sim.set_shards(cluster.node(3), 1);
    cluster.crash(3, CrashKind::Kill);
    cluster.restart(3);
    produce_for(&cluster, 1, 2, BATCH_BYTES);
    cluster.ask(async |client| client.settled(1).await);
    cluster
}

#[test]
fn a_hanging_disk_that_is_cordoned_and_empty_costs_no_leadership() {
    for state in [DiskState::WritesHang, DiskState::Hangs] {
        let cluster = with_cordoned_disk(1);
        let leads = || cluster.ask(async |client| client.leaders(1, TOPIC).await.contains(&3));
        cluster.sim.disk_at(cluster.node(3), SECOND).set_state(state);
        cluster.sim.run_for(Duration::from_secs(70));
        assert!(leads(), "{state:?}");
        assert!(produce_for(&cluster, 1, 2, BATCH_BYTES) < Duration::from_millis(100));
        let uncordon =
            async |client: ClusterClient| client.alter(3, (4, "3"), "cordoned.log.dirs", "").await;
        assert_eq!(cluster.ask(uncordon), 0);
        cluster.sim.run_for(Duration::from_secs(10));
        assert!(!leads(), "{state:?}: new replicas may need the disk now");
    }
}

#[test]
fn an_idle_disk_whose_writes_hang_or_fail_is_noticed_even_if_it_is_full() {
    let cluster = cluster(1, None, |options| options.more_data_dirs = vec![SECOND.into()]);
    let disk = cluster.sim.disk_at(cluster.node(3), SECOND);
    let is_reported_after = |faults: DiskFaults, seconds| {
        disk.set_faults(faults);
        cluster.sim.run_for(Duration::from_secs(seconds));
        health(&cluster, 3).contains(&format!("the disk of {SECOND} "))
    };
    let fine = DiskFaults::default;
    assert!(!is_reported_after(fine(), 20));
    disk.set_capacity(disk.space().total_bytes - disk.space().available_bytes);
    assert!(!is_reported_after(fine(), 20));
    assert!(is_reported_after(
        DiskFaults { write_ns: (25_000_000_000, 25_000_000_000), ..fine() },
        20
    ));
    assert!(!is_reported_after(fine(), 45));
    assert!(is_reported_after(DiskFaults { write_error_per_million: 1_000_000, ..fine() }, 20));
    assert!(!is_reported_after(fine(), 30));
    assert!(!disk.files().iter().any(|it| it.to_string_lossy().contains("disk-probe")));
}

fn free_bytes(cluster: &Cluster, node: usize) -> u64 {
    cluster.disk(node).space().available_bytes
}

/// Node 3 has a small disk, and has reached its reserve.
fn with_full_follower(seed: u64, mutation: Option<Mutation>) -> Cluster {
    let cluster = cluster(seed, mutation, |options| {
        options.disk_reserve_bytes = RESERVE_BYTES;
        options.settings =
            options.settings.clone().with("log.retention.check.interval.ms", "1000").unwrap();
    });
    let used = cluster.disk(3).space().total_bytes - free_bytes(&cluster, 3);
    cluster.disk(3).set_capacity(used + RESERVE_BYTES + (14 << 20));
    produce_for(&cluster, 1, 18, BATCH_BYTES);
    cluster
}

fn full_follower(seed: u64, mutation: Option<Mutation>) -> Outcome {
    let cluster = with_full_follower(seed, mutation);
    cluster.ask(async |client| client.in_sync(1, TOPIC, &[1, 2]).await);
    let free = free_bytes(&cluster, 3);
    require(free > RESERVE_BYTES / 3, format!("RESERVE: {free} bytes are left"))?;
    // The leaders keep some of what node 3 has, so it gets no snapshot.
    let is_in_sync = cluster.ask(async |client| {
        client.set(1, TOPIC, "retention.bytes", "3000000").await;
        client
            .shard
            .timeout(Duration::from_secs(40), client.in_sync(1, TOPIC, &[1, 2, 3]))
            .await
            .is_ok()
    });
    require(is_in_sync, format!("FULL: node 3 has {} free bytes", free_bytes(&cluster, 3)))
}

#[test]
fn a_follower_keeps_its_reserve_and_retention_frees_it() {
    for_seeds(3, |seed| full_follower(seed, None).unwrap());
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_of_the_response_to_a_disk() {
    type Scenario = fn(u64, Option<Mutation>) -> Outcome;
    let faults: [(Mutation, Scenario, &[&str]); 3] = [
        (Mutation::IgnoreSlowDisk, slow_disk, &["SLOW", "UNTRUE"]),
        (Mutation::FollowerIgnoresReserve, full_follower, &["RESERVE"]),
        (Mutation::LogStartBehindRecords, full_follower, &["FULL"]),
    ];
    for (mutation, scenario, signs) in faults {
        assert_revealed(mutation, 12, signs, |seed| scenario(seed, Some(mutation)));
    }
}

/// Each stalled partition may have one uncommitted batch, and together they exceed the memory for those.
#[test]
fn the_batches_that_wait_for_a_hanging_follower_leave_memory_to_other_partitions() {
    const STALLED: usize = 40;
    const LONG_BYTES: usize = 900_000;
    let cluster = cluster(1, None, |it| {
        it.memory_bytes = Some(64 << 20);
        (it.wal_budget_bytes, it.wal_file_bytes) = (256 << 20, Some(8 << 20));
    });
    let batch = |bytes| net::builder::BatchBuilder::new().record(0, None, Some(&vec![7; bytes]));
    cluster.ask(async |client| {
        client.create_without_spare("stalled", STALLED as i32, &[1, 2]).await;
        assert_eq!(client.leaders(1, "stalled").await, [1; STALLED]);
    });
    cluster.disk(2).set_state(DiskState::WritesHang);
    for partition in 0..STALLED {
        cluster.begin_client(move |client| async move {
            client.produce_batch(1, "stalled", partition, batch(LONG_BYTES)).await;
        });
    }
    cluster.sim.run_for(Duration::from_secs(2));
    let began = cluster.sim.now();
    cluster.ask(async |client| round(&client, 1, BATCH_BYTES).await);
    let waited = cluster.sim.now().saturating_since(began);
    assert!(waited < Duration::from_secs(1), "{waited:?}");
    cluster.disk(2).set_state(DiskState::Working);
    cluster.sim.run_for(Duration::from_secs(20));
    cluster.ask(async move |client| {
        let expected = batch(LONG_BYTES).build().unwrap().body();
        for (partition, node) in (0..STALLED).flat_map(|it| [(it, 1), (it, 2)]) {
            let request = crate::cluster::client::fetch_request("stalled", partition, 0);
            let response = client.call(node, &request, 11).await;
            let records = response.responses[0].partitions[0].records.clone().unwrap();
            assert!(records.ends_with(&expected), "partition {partition} on node {node}");
        }
    });
}
