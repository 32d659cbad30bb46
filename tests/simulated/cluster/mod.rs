//! Whole clusters in the simulator: the code of every layer, on several nodes.

mod balancing;
mod behind;
mod bucket;
mod catch_up;
mod client;
mod client_view;
mod clients;
mod clocks;
mod compaction;
mod coordinators;
mod creation;
mod dead_nodes;
mod decommissioning;
mod directories;
mod discovery;
mod disks;
mod either;
mod elections;
mod exactly_once;
mod faults;
mod flipped_memory;
mod follower_reads;
mod gossip;
mod ground;
mod growing;
mod habits;
mod health;
mod history;
mod identity;
mod idle;
mod join;
mod large;
mod late;
mod links;
mod lost_markers;
mod members;
mod mirrors;
mod monitoring;
mod operator_requests;
mod operators;
mod outdated;
mod overload;
mod placement;
mod queues;
mod random_operator;
mod read_errors;
mod reassignments;
mod records;
mod records_client;
mod recreated;
mod replacements;
mod replica_recovery;
mod restores;
mod retries;
mod rolling;
mod schemas;
mod secured;
mod shared_faults;
mod sites;
mod spares;
mod stops;
mod streams;
mod successions;
mod transactional;
mod two_clusters;
mod validation;
mod workers;
mod write_caching;

use std::ops::Range;
use std::time::Duration;

use client::ClusterClient;
use ground::Cluster;
use rt::sim::CrashKind;

use crate::seeds::for_seeds;

const PARTITIONS: usize = 6;
const NOT_LEADER: i16 = 6;

/// Writes records to every partition of a topic, each at its leader, which `asked` names.
async fn write(client: &ClusterClient, asked: usize, records: Range<i64>) {
    for (partition, leader) in client.leaders(asked, "spread").await.into_iter().enumerate() {
        for offset in records.clone() {
            let value = format!("{partition} {offset}");
            let written = client.produce(leader, "spread", partition, &value).await;
            assert_eq!(written, (0, offset), "partition {partition}");
        }
    }
}

/// Every node soon names the same leaders, who have all records; nobody else takes or shows any.
async fn check(client: &ClusterClient, records: i64) {
    let leaders = client.leaders(1, "spread").await;
    for asked in 2..=3 {
        while client.leaders(asked, "spread").await != leaders {
            client.shard.sleep(Duration::from_millis(10)).await;
        }
    }
    for (partition, leader) in leaders.into_iter().enumerate() {
        assert_eq!(client.end(leader, "spread", partition).await, (0, records));
        let other = leader % 3 + 1;
        assert_eq!(client.end(other, "spread", partition).await.0, NOT_LEADER);
        let refused = client.produce(other, "spread", partition, "nobody's").await;
        assert_eq!(refused.0, NOT_LEADER);
    }
}

/// Each partition has one replica, on any of the nodes; `__meta` has one on each.
#[test]
fn three_nodes_in_any_order_are_one_cluster_that_survives_lost_power() {
    for_seeds(6, |seed| {
        let cluster = Cluster::new(seed, 3);
        cluster.await_starts(1);
        let asked = 1 + seed as usize % 3;
        cluster.client(move |client| async move {
            client.acquainted(3).await;
            assert_eq!(client.create(asked, "spread", PARTITIONS, 1).await, 0);
            let mut leaders = client.leaders(asked, "spread").await;
            leaders.sort_unstable();
            assert_eq!(leaders, [1, 1, 2, 2, 3, 3]);
            write(&client, asked, 0..5).await;
            check(&client, 5).await;
        });
        let cluster_id = cluster.id();
        for node in 1..=3 {
            cluster.crash(node, CrashKind::PowerCut);
        }
        for late in 0..3 {
            cluster.restart(1 + (asked + late) % 3);
            cluster.sim.run_for(Duration::from_millis(cluster.sim.random() % 3000));
        }
        cluster.await_starts(2);
        assert_eq!(cluster.id(), cluster_id);
        cluster.client(move |client| async move {
            check(&client, 5).await;
            write(&client, asked, 5..8).await;
            check(&client, 8).await;
        });
    });
}

/// What two of three nodes decide stands, and the third learns it.
#[test]
fn metadata_changes_need_a_majority() {
    let cluster = Cluster::new(9, 3);
    cluster.await_starts(1);
    cluster.crash(3, CrashKind::Kill);
    cluster.client(|client| async move {
        // Node 3 cannot have a partition now, but the metadata does not know that yet.
        assert_eq!(client.create(1, "spread", 2, 1).await, 0);
        write(&client, 2, 0..1).await;
    });
    cluster.restart(3);
    cluster.await_start_of(3, 2);
    cluster.client(|client| async move { check(&client, 1).await });
    cluster.crash(1, CrashKind::Kill);
    cluster.crash(2, CrashKind::Kill);
    cluster.client(|client| async move { assert_ne!(client.create(3, "alone", 1, 1).await, 0) });
}

/// The records of three replicas survive any one of them, and a power cut of all.
#[test]
fn a_replicated_partition_outlives_its_leader() {
    for_seeds(4, |seed| {
        let cluster = Cluster::new(seed, 3);
        cluster.await_starts(1);
        cluster.client(move |client| async move {
            client.acquainted(3).await;
            assert_eq!(client.create(1, "spread", 3, 3).await, 0);
            write(&client, 1, 0..5).await;
            client.in_sync(3, "spread", &[1, 2, 3]).await;
        });
        for (round, dead) in (1..=3).enumerate() {
            cluster.crash(dead, CrashKind::Kill);
            let asked = dead % 3 + 1;
            let first = 5 + 3 * round as i64;
            cluster.client(move |client| async move {
                client.leaders_but(asked, "spread", dead).await;
                write(&client, asked, first..first + 3).await;
                let others: Vec<i32> = (1..=3).filter(|node| *node != dead as i32).collect();
                client.in_sync(asked, "spread", &others).await;
            });
            cluster.restart(dead);
            cluster.await_start_of(dead as i32, 2);
        }
        for node in 1..=3 {
            cluster.crash(node, CrashKind::PowerCut);
        }
        for node in 1..=3 {
            cluster.restart(node);
        }
        cluster.await_starts(3);
        cluster.client(|client| async move {
            client.in_sync(1, "spread", &[1, 2, 3]).await;
            check(&client, 14).await;
        });
    });
}
