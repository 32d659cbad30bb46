//! Faults that hit all nodes alike, so that no node is to blame: busy disks, a pause, and new addresses.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use rt::sim::{CrashKind, DiskFaults};

use crate::cluster::catch_up::TOPIC;
use crate::cluster::ground::{joining, Cluster};
use crate::cluster::{dead_nodes, write};
use crate::seeds::for_seeds;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn equally_busy_disks_keep_their_share_of_the_leaders() {
    for_seeds(2, |seed| {
        let cluster = Cluster::new(seed, 3);
        cluster.await_starts(1);
        cluster.ask(async |client| {
            client.acquainted(3).await;
            assert_eq!(client.create(1, TOPIC, 3, 3).await, 0);
            client.settled(1).await;
        });
        for partition in 0..3 {
            cluster.begin_client(move |client| async move {
                loop {
                    let leader = client.leaders(1, TOPIC).await[partition];
                    client.produce_bytes(leader, partition, 10).await;
                    client.shard.sleep(SECOND / 20).await;
                }
            });
        }
        let saturate = |node, seconds| {
            // On slower disks, the votes of a transfer can outlast an election timeout.
            let faults = DiskFaults { slow_by_ns: 165_000_000, ..DiskFaults::default() };
            cluster.disk(node).set_faults(faults);
            cluster.sim.run_for(seconds * SECOND);
            cluster.ask(async |client| client.leaders(1, TOPIC).await)
        };
        assert!(!saturate(2, 10).contains(&2), "one slow disk is a fault of its node");
        assert_eq!(saturate(3, 10)[2], 3, "a majority has no faster disks");
        assert_eq!(saturate(1, 40), [1, 2, 3]);
        for node in 1..=3 {
            cluster.ask(async move |client| client.shows(node, "/health", "disk_slow").await);
        }
    });
}

/// The delay is 20 seconds for the replicas, and 30 for the vote.
#[test]
fn a_node_that_resumes_late_keeps_its_replicas_and_its_vote() {
    let cluster = dead_nodes::cluster(1, 6);
    let state =
        || cluster.ask(async |client| (client.assignments(1).await, client.voting(1).await));
    let before = state();
    let late = *before.1.iter().max().expect("a voter");
    (1..=6).for_each(|node| cluster.sim.pause(cluster.node(node)));
    cluster.sim.run_for(60 * SECOND);
    (1..=6).filter(|node| *node != late).for_each(|node| cluster.sim.resume(cluster.node(node)));
    cluster.sim.run_for(10 * SECOND);
    assert_eq!(state(), before);
    cluster.sim.run_for(30 * SECOND);
    let (assignments, voters) = state();
    assert!(!assignments.concat().contains(&late) && !voters.contains(&late), "it stays away");
}

/// Only the name in `join` still leads anywhere. In the first seed all nodes join through node 1, and in the second
/// each through the one before it.
#[test]
fn a_cluster_serves_again_after_all_its_addresses_have_changed() {
    for_seeds(2, |seed| {
        let generation = Rc::new(Cell::new(0));
        let current = generation.clone();
        let cluster = Cluster::with_options(seed, &[SECOND; 5], move |node, nodes| {
            let (mut options, host) = (joining(node, nodes), format!("n{node}-{}", current.get()));
            let cluster = options.cluster.as_mut().expect("a cluster");
            if seed % 2 == 0 && node > 1 {
                cluster.join = vec!["broker1:9093".to_owned()];
            }
            cluster.peers[0].host.clone_from(&host);
            options.advertised_addr = Some(host);
            options
        });
        let name = |has_node: bool| {
            for node in 1..=5 {
                let host = format!("n{node}-{}", generation.get());
                cluster.sim.set_name(&host, has_node.then(|| cluster.node(node)));
            }
        };
        name(true);
        cluster.await_starts(1);
        cluster.ask(async |client| {
            client.voters(1, 5).await;
            assert_eq!(client.create(1, TOPIC, 5, 3).await, 0);
        });
        for round in 0..2 {
            // The seed lacks metadata that the others have, so it cannot be elected.
            cluster.crash(1, CrashKind::Kill);
            cluster.sim.run_for(3 * SECOND);
            let topic = ["first", "second"][round];
            assert_eq!(cluster.ask(async move |client| client.create(2, topic, 1, 1).await), 0);
            (2..=5).for_each(|node| cluster.crash(node, CrashKind::Kill));
            name(false);
            generation.set(round + 1);
            name(true);
            (1..=5).for_each(|node| cluster.restart(node));
            cluster.await_starts(round as u32 + 2);
            cluster.sim.run_for(12 * SECOND);
            cluster
                .ask(async move |client| write(&client, 3, round as i64..round as i64 + 1).await);
        }
    });
}
