//! What a node has said to exist is in its logs.

use std::time::Duration;

use rt::sim::{CrashKind, DiskFaults, DiskImage, SimOptions, Simulation};
use rt::{Shard, ShardId};
use wal::layout::Layout;
use wal::{Flush, GroupId, Wal};

use crate::cluster::ground::{options, Cluster, LIMIT, SHARDS};
use crate::job::Job;
use crate::seeds::for_seeds;

const PARTITIONS: usize = 4;

/// How many replicas of partitions the logs on a disk have.
fn replicas(disk: &DiskImage) -> usize {
    let sim = Simulation::new(0, SimOptions::default());
    let reader = Job::start(&sim, "reader", async |shard| count(&shard).await);
    sim.disk(reader.node).replace(disk);
    reader.finish(&sim, LIMIT)
}

async fn count(shard: &Shard) -> usize {
    let data = shard.create_dir("/data").await.expect("the data folder");
    let layout = Layout::open(shard, &(&data).into(), SHARDS).await.expect("its layout");
    let options = options(1, 3).wal_options(SHARDS, Flush::Fdatasync);
    let mut replicas = 0;
    for id in (0..SHARDS).map(ShardId) {
        let directory = layout.wal_dir(&data, id).await.expect("the folder of a log");
        let opened = Wal::open(shard, directory, options, layout.identity(id)).await;
        let (_, recovered) = opened.expect("the log");
        replicas += recovered.replicas.keys().filter(|owner| owner.group != GroupId(0)).count();
    }
    replicas
}

/// Three brokers without topics. The disk of node 1 takes longer for each operation.
fn with_a_slow_disk(seed: u64, slow_by_ms: u64) -> Cluster {
    let cluster = Cluster::new(seed, 3);
    cluster.await_starts(1);
    cluster.client(|client| async move { client.acquainted(3).await });
    let slow_by_ns = Duration::from_millis(slow_by_ms).as_nanos() as u64;
    cluster.disk(1).set_faults(DiskFaults { slow_by_ns, ..DiskFaults::default() });
    cluster
}

/// A checkpoint of the metadata may follow at once. If a replica that it names is not in the log, the next
/// start takes it for a lost one, and its partition stays offline.
#[test]
fn a_topic_exists_when_its_replicas_are_durable() {
    // The others elect the leaders meanwhile, so the response waits for nothing but this disk.
    let cluster = with_a_slow_disk(2, 200);
    cluster.client(|client| async move {
        assert_eq!(client.create(1, "spread", PARTITIONS, 3).await, 0);
    });
    assert_eq!(replicas(&cluster.disk(1).after(CrashKind::PowerCut, 0)), PARTITIONS);
}

/// A script that creates a topic and then checks the cluster must not find partitions without a leader.
#[test]
fn new_partitions_have_leaders_when_their_creation_is_acknowledged() {
    let cluster = with_a_slow_disk(1, 20);
    cluster.client(|client| async move {
        assert_eq!(client.create(2, "spread", PARTITIONS, 3).await, 0);
        let partitions = client.partitions(2, "spread").await;
        let led = partitions.iter().filter(|partition| partition.leader_id.0 >= 0);
        assert_eq!(led.count(), PARTITIONS, "{partitions:?}");
    });
}

/// A shard may lead a new partition before the other shards of its node know that partition.
#[test]
fn new_partitions_are_shown_with_all_replicas() {
    for_seeds(3, |seed| {
        let cluster = with_a_slow_disk(seed, 20);
        cluster.client(|client| async move {
            assert_eq!(client.create(1, "spread", PARTITIONS, 3).await, 0);
            client.leaders(1, "spread").await;
        });
        cluster.disk(1).set_faults(DiskFaults::default());
        cluster.client(|client| async move {
            for asked in 1..=3 {
                client.in_sync(asked, "spread", &[1, 2, 3]).await;
            }
        });
    });
}

/// Node 3 gets the first batch as it is written, and the others from the leader's log.
#[test]
fn a_batch_that_fits_into_the_logs_of_only_some_nodes_reaches_all() {
    let cluster = Cluster::with_options(1, &[Duration::ZERO; 3], |node, nodes| {
        let mut options = options(node, nodes);
        options.wal_budget_bytes = 16 << 20;
        options.wal_file_bytes = Some(if node == 1 { 1 << 20 } else { 256 << 10 });
        options
    });
    cluster.await_starts(1);
    let write = |offsets: std::ops::Range<i64>| {
        cluster.client(move |client| async move {
            let leader = client.leaders(1, "spread").await[0];
            for offset in offsets {
                let written = client.produce(leader, "spread", 0, &"x".repeat(500_000)).await;
                assert_eq!(written, (0, offset));
            }
        })
    };
    cluster.client(|client| async move {
        client.acquainted(3).await;
        assert_eq!(client.create(1, "spread", 1, 3).await, 0);
        assert_eq!(client.leaders(1, "spread").await, [1]);
    });
    write(0..1);
    cluster.crash(3, CrashKind::PowerCut);
    write(1..4);
    cluster.revive(3);
    cluster.client(|client| async move {
        while client.fetch(3, "spread", 0, 3, 11).await.records != 1 {
            client.shard.sleep(Duration::from_millis(100)).await;
        }
    });
}
