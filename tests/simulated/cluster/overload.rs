//! Three nodes with many partitions or shards, and with too little CPU time for all heartbeats.

use std::time::Duration;

use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use rt::sim::CrashKind;
use shards::config::Options;

use crate::cluster::ground::{options, Cluster};
use crate::seeds::for_seeds;

const SECOND: Duration = Duration::from_secs(1);

fn started(seed: u64, shards: [u16; 3], partitions: usize) -> Cluster {
    let cluster = Cluster::with_network(seed, &[SECOND; 3], false, |node, nodes| Options {
        wal_file_bytes: Some(1 << 20),
        wal_budget_bytes: 32 << 20,
        ..options(node, nodes)
    });
    for (node, shards) in (1..).zip(shards) {
        cluster.crash(node, CrashKind::Kill);
        cluster.sim.set_shards(cluster.node(node), shards);
        cluster.restart(node);
    }
    cluster.await_starts(1);
    cluster.ask(async move |client| {
        client.acquainted(3).await;
        assert_eq!(client.create(1, "t", partitions, 3).await, 0);
    });
    cluster
}

/// Waits until these nodes are in sync and lead what they prefer. Returns the partitions.
fn settled(cluster: &Cluster, nodes: &[i32]) -> Vec<MetadataResponsePartition> {
    let is_settled = |partition: &MetadataResponsePartition| {
        let preferred = partition.replica_nodes[0];
        partition.isr_nodes.len() == nodes.len()
            && (partition.leader_id == preferred || !nodes.contains(&preferred.0))
            && nodes.contains(&partition.leader_id.0)
    };
    for _ in 0..30 {
        cluster.sim.run_for(10 * SECOND);
        let partitions =
            cluster.ask(async |client| client.metadata(1).await.topics.remove(0).partitions);
        if partitions.iter().all(is_settled) {
            return partitions;
        }
    }
    panic!("the elections do not end");
}

/// Each of some partitions has the records of all earlier rounds.
fn write(cluster: &Cluster, partitions: &[MetadataResponsePartition], round: i64) {
    let some = Vec::from_iter(partitions.iter().step_by(partitions.len() / 100).cloned());
    cluster.ask(async move |client| {
        for partition in some {
            let (leader, number) =
                (partition.leader_id.0 as usize, partition.partition_index as usize);
            assert_eq!(client.produce(leader, "t", number, "one").await, (0, round));
        }
    });
}

fn elections(before: &[MetadataResponsePartition], after: &[MetadataResponsePartition]) -> i32 {
    before.iter().zip(after).map(|(old, new)| new.leader_epoch - old.leader_epoch).sum()
}

/// One round of heartbeats of all groups takes the CPU longer than an election timeout.
#[test]
fn elections_die_down_although_the_cpu_is_short() {
    for_seeds(2, |seed| {
        let cluster = started(seed, [1; 3], 3000);
        let first = settled(&cluster, &[1, 2, 3]);
        write(&cluster, &first, 0);
        cluster.sim.set_cpu_cost(Duration::from_micros(3));
        cluster.crash(3, [CrashKind::Kill, CrashKind::PowerCut][seed as usize % 2]);
        let second = settled(&cluster, &[1, 2]);
        cluster.restart(3);
        let third = settled(&cluster, &[1, 2, 3]);
        // Node 3 has led 1,000 partitions.
        let counts = [elections(&first, &second), elections(&second, &third)];
        assert!(counts.iter().all(|count| (1000..1200).contains(count)), "{counts:?}");
        write(&cluster, &third, 1);
        assert_eq!(elections(&third, &settled(&cluster, &[1, 2, 3])), 0);
    });
}

/// Idle partitions of a large shard learn of these faults through its sweep.
#[test]
fn many_idle_partitions_recover_from_overlapping_faults() {
    for_seeds(2, |seed| {
        let cluster = started(seed, [1, 2, 1], 1500);
        for round in 0..3 {
            for _ in 0..4 {
                let node = 1 + cluster.sim.random() as usize % 3;
                match cluster.sim.random() % 4 {
                    _ if !cluster.is_running(node) => cluster.restart(node),
                    0 => cluster.crash(node, CrashKind::Kill),
                    1 => cluster.crash(node, CrashKind::PowerCut),
                    2 => cluster.isolate(node),
                    _ => cluster
                        .sim
                        .reset_connections(cluster.node(node), cluster.node(node % 3 + 1)),
                }
                cluster.sim.run_for(Duration::from_millis(1 << (cluster.sim.random() % 12)));
            }
            cluster.sim.heal_all();
            (1..=3)
                .filter(|node| !cluster.is_running(*node))
                .for_each(|node| cluster.restart(node));
            cluster.sim.run_for(40 * SECOND);
            write(&cluster, &settled(&cluster, &[1, 2, 3]), round);
        }
    });
}

#[test]
fn nodes_with_different_numbers_of_shards_replicate_through_relays() {
    let cluster = started(1, [5, 6, 7], 210);
    write(&cluster, &settled(&cluster, &[1, 2, 3]), 0);
    let metrics = cluster.ask(async |client| client.request(1, "GET", "/metrics").await);
    let series = metrics.lines().filter(|line| line.starts_with("chronik_raft_connections{"));
    let open: usize =
        series.map(|line| line.rsplit(' ').next().unwrap().parse::<usize>().unwrap()).sum();
    assert!((10..40).contains(&open), "{open} connections");
    cluster.crash(2, CrashKind::Kill);
    write(&cluster, &settled(&cluster, &[1, 3]), 1);
    cluster.restart(2);
    write(&cluster, &settled(&cluster, &[1, 2, 3]), 2);
}
