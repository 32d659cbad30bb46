//! Replicas are moved from node to node, also while nodes fail.

use std::path::PathBuf;
use std::time::Duration;

use rt::sim::{CrashKind, DiskFaults};

use crate::cluster::client::ClusterClient;
use crate::cluster::elections::with_records;
use crate::cluster::ground::Cluster;
use crate::cluster::write;
use crate::seeds::for_seeds;

const PAUSE: Duration = Duration::from_millis(50);

impl ClusterClient {
    /// Waits until partition 0 has exactly these replicas, all in sync, and the first one leads it.
    pub async fn moved(&self, asked: usize, nodes: &[i32]) {
        loop {
            let topics = self.metadata(asked).await.topics;
            let found =
                topics.iter().find(|topic| &*topic.name.as_ref().expect("a name").0 == "spread");
            let partition = &found.expect("the topic").partitions[0];
            let mut in_sync: Vec<i32> = partition.isr_nodes.iter().map(|node| node.0).collect();
            let replicas: Vec<i32> = partition.replica_nodes.iter().map(|node| node.0).collect();
            in_sync.sort_by_key(|node| nodes.iter().position(|wanted| wanted == node));
            if replicas == nodes && in_sync == nodes && partition.leader_id.0 == nodes[0] {
                return;
            }
            self.shard.sleep(PAUSE).await;
        }
    }
}

/// Each of four nodes has the partition for some time, and one dies during each reassignment. All records stay.
#[test]
fn a_partition_moves_through_the_cluster_while_nodes_fail() {
    for_seeds(4, |seed| {
        let cluster = Cluster::new(seed, 4);
        cluster.await_starts(1);
        cluster.client(|client| async move {
            assert_eq!(client.create(1, "spread", 1, 1).await, 0);
            write(&client, 1, 0..20).await;
        });
        let homes = [vec![1, 2, 3], vec![4, 2, 3], vec![4, 1, 2], vec![3]];
        for (round, nodes) in homes.into_iter().enumerate() {
            let wanted = nodes.clone();
            cluster.client(move |client| async move {
                client.assign(1 + seed as usize % 4, "spread", 0, &wanted).await
            });
            cluster.sim.run_for(Duration::from_millis(cluster.sim.random() % 800));
            let dies = 1 + cluster.sim.random() as usize % 4;
            cluster.crash(dies, CrashKind::PowerCut);
            cluster.sim.run_for(Duration::from_millis(cluster.sim.random() % 3000));
            cluster.restart(dies);
            cluster.client(move |client| async move {
                client.moved(dies, &nodes).await;
                let first = 20 + 2 * round as i64;
                write(&client, dies, first..first + 2).await;
                let leader = nodes[0] as usize;
                let found = client.fetch(leader, "spread", 0, 0, 11).await;
                assert_eq!((found.code, found.records), (0, first as i32 + 2));
            });
        }
        // Nothing is left of the replicas that have gone.
        cluster.sim.run_for(Duration::from_secs(2));
        for node in 1..=4 {
            let files = cluster.disk(node).files();
            let segments = files.iter().filter(|file| file.to_string_lossy().contains("/topics/"));
            assert!(node == 3 || segments.count() == 0, "node {node}: {files:?}");
        }
    });
}

/// A replica that is being added is not one of those that `min.insync.replicas` counts: producers go on while
/// it gets its data, however long that takes.
#[test]
fn a_topic_with_one_replica_takes_records_while_it_moves() {
    let cluster = Cluster::new(1, 3);
    cluster.await_starts(1);
    cluster.client(|client| async move {
        assert_eq!(client.create(1, "spread", 1, 1).await, 0);
        client.set(1, "spread", "min.insync.replicas", "2").await;
        write(&client, 1, 0..1).await;
    });
    // Nothing that it gets becomes durable.
    let slow_by_ns = Duration::from_secs(600).as_nanos() as u64;
    cluster.disk(2).set_faults(DiskFaults { slow_by_ns, ..DiskFaults::default() });
    cluster.client(|client| async move {
        client.assign(1, "spread", 0, &[2]).await;
        for record in 1..20 {
            write(&client, 1, record..record + 1).await;
            client.shard.sleep(PAUSE).await;
        }
    });
    cluster.disk(2).set_faults(DiskFaults::default());
}

/// A few large batches are as far behind as many small ones. The vote of such a replica would be needed at once.
#[test]
fn a_new_replica_has_no_vote_until_it_has_the_records() {
    const RECORDS: i64 = 200;
    for_seeds(4, |seed| {
        // The WAL has space for the whole copy. A voter with a full one would delay writes too.
        let cluster = Cluster::tuned(seed, &[Duration::ZERO; 3], |options| {
            options.wal_budget_bytes = 32 << 20
        });
        cluster.await_starts(1);
        cluster.client(|client| async move {
            client.acquainted(3).await;
            assert_eq!(client.create(1, "spread", 1, 1).await, 0);
            for _ in 0..RECORDS {
                assert_eq!(client.produce(1, "spread", 0, &"long".repeat(10_000)).await.0, 0);
            }
        });
        cluster.disk(2).set_faults(DiskFaults { slow_by_ns: 100_000_000, ..DiskFaults::default() });
        cluster.client(|client| async move {
            client.assign(1, "spread", 0, &[1, 2]).await;
            let mut end = RECORDS;
            while client.partitions(1, "spread").await[0].isr_nodes.len() == 1 {
                let began = client.shard.now();
                write(&client, 1, end..end + 1).await;
                let took = client.shard.now().saturating_since(began);
                assert!(took < Duration::from_secs(2), "a record took {took:?}");
                end += 1;
                client.shard.sleep(4 * PAUSE).await;
            }
            assert!(end > RECORDS + 20, "the copy must take a while");
            assert_eq!(client.fetch(2, "spread", 0, RECORDS, 11).await.records.min(1), 1);
        });
    });
}

/// A node that was isolated learns at once that its replica has gone and that it has a new one.
#[test]
fn a_replica_returns_to_a_node_that_did_not_see_it_go() {
    for_seeds(3, |seed| {
        let cluster = Cluster::new(seed, 4);
        cluster.await_starts(1);
        cluster.client(|client| async move {
            assert_eq!(client.create(1, "spread", 1, 1).await, 0);
            client.assign(1, "spread", 0, &[1, 2, 4]).await;
            client.moved(1, &[1, 2, 4]).await;
            write(&client, 1, 0..5).await;
        });
        match seed {
            0 => cluster.crash(4, CrashKind::Kill),
            _ => cluster.isolate(4),
        }
        cluster.client(|client| async move {
            client.assign(1, "spread", 0, &[1, 2, 3]).await;
            client.moved(1, &[1, 2, 3]).await;
            client.assign(1, "spread", 0, &[1, 2, 4]).await;
            write(&client, 1, 5..8).await;
        });
        cluster.sim.heal_all();
        if seed == 0 {
            cluster.restart(4);
        }
        cluster.client(|client| async move {
            client.moved(4, &[1, 2, 4]).await;
            while client.fetch(4, "spread", 0, 0, 11).await.records < 8 {
                client.shard.sleep(PAUSE).await;
            }
        });
    });
}

/// If the live follower went first, the leader would need the dead one for every further change.
#[test]
fn a_partition_that_shrinks_loses_its_dead_replica_first() {
    for dead in [2, 3] {
        let cluster = with_records(2, 3);
        cluster.crash(dead, CrashKind::Kill);
        cluster.sim.run_for(Duration::from_secs(3));
        cluster.client(|client| async move {
            client.assign(1, "spread", 0, &[1]).await;
            client.moved(1, &[1]).await;
            assert_eq!(client.produce(1, "spread", 0, "more").await, (0, 3));
        });
    }
}

/// The node stops before it has deleted the files, but after a snapshot of its metadata has the removal.
#[test]
fn the_files_of_a_moved_replica_are_reported_until_its_leader_confirms_the_records() {
    let cluster = Cluster::new(1, 3);
    cluster.await_starts(1);
    cluster.ask(async |client| {
        client.acquainted(3).await;
        assert_eq!(client.create(1, "spread", 1, 1).await, 0);
        client.assign(1, "spread", 0, &[1]).await;
        client.moved(1, &[1]).await;
        assert_eq!(client.produce(1, "spread", 0, &".".repeat(9_000)).await, (0, 0));
    });
    cluster.sim.run_for(Duration::from_secs(10));
    let disk = cluster.disk(1);
    let segments = || {
        let is_segment = |file: &PathBuf| file.extension().is_some_and(|it| it == "log");
        Vec::from_iter(disk.files().into_iter().filter(is_segment))
    };
    let [segment] = &segments()[..] else { panic!("{:?}", segments()) };
    let bytes = disk.read_file(segment).unwrap();
    cluster.ask(async |client| {
        client.assign(1, "spread", 0, &[2]).await;
        client.moved(1, &[2]).await;
        // That many changes make a snapshot due.
        assert_eq!(client.create(1, "other", 520, 1).await, 0);
        client.delete(1, "other").await;
    });
    cluster.sim.run_for(Duration::from_secs(3));
    [1, 2].into_iter().for_each(|node| cluster.crash(node, CrashKind::Kill));
    assert!(disk.create_dir(segment.parent().unwrap()) && disk.write_file(segment, &bytes));
    cluster.revive(1);
    let health = cluster.ask(async |client| client.shows(1, "/health", "leftover_replica").await);
    assert!(health.contains(segment.parent().unwrap().to_str().unwrap()), "{health}");
    assert_eq!(segments(), std::slice::from_ref(segment));
    cluster.revive(2);
    assert!(cluster.sim.run_until(|_| segments().is_empty(), Duration::from_secs(20)));
    cluster.sim.run_for(Duration::from_secs(1));
    let health = cluster.ask(async |client| client.request(1, "GET", "/health").await);
    assert!(!health.contains("leftover_replica"), "{health}");
}
