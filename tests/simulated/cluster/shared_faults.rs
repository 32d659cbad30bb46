//! Faults that hit all nodes alike, so that no node is to blame: busy disks, a pause, and new addresses.

use std::time::Duration;

use rt::sim::DiskFaults;

use crate::cluster::catch_up::TOPIC;
use crate::cluster::ground::Cluster;
use crate::cluster::dead_nodes;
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
            let faults = DiskFaults { slow_by_ns: 200_000_000, ..DiskFaults::default() };
            cluster.disk(node).set_faults(faults);
            cluster.world.run_for(seconds * SECOND);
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
    (1..=6).for_each(|node| cluster.world.pause(cluster.node(node)));
    cluster.world.run_for(60 * SECOND);
    (1..=6).filter(|node| *node != late).for_each(|node| cluster.world.resume(cluster.node(node)));
    cluster.world.run_for(10 * SECOND);
    assert_eq!(state(), before);
    cluster.world.run_for(30 * SECOND);
    let (assignments, voters) = state();
    assert!(!assignments.concat().contains(&late) && !voters.contains(&late), "it stays away");
}
