//! No placement of replicas fills a disk: a plan contains only what fits, and a copy that does not fit is cancelled.

use std::time::Duration;

use rt::sim::{CrashKind, Link};

use crate::cluster::catch_up::TOPIC;
use crate::cluster::dead_nodes::cluster;
use crate::cluster::ground::{options, Cluster};

const SECOND: Duration = Duration::from_secs(1);
const MIB: u64 = 1 << 20;
const NO_REASSIGNMENTS: &str = r#""partitions":0"#;

/// Four nodes and four partitions of 2 MB. Each node lacks one of them, and has this much space above its reserve.
fn with_spare(spare_bytes: [u64; 4]) -> Cluster {
    let cluster = cluster(1, 4);
    cluster.ask(async |client| {
        for (partition, leader) in client.leaders(1, TOPIC).await.into_iter().enumerate() {
            for _ in 0..50 {
                assert_eq!(client.produce_bytes(leader, partition, 40_000).await, 0);
            }
        }
    });
    cluster.sim.run_for(12 * SECOND);
    (1..).zip(spare_bytes).for_each(|(node, bytes)| leave_spare(&cluster, node, bytes));
    cluster.sim.run_for(2 * SECOND);
    assert_eq!(replicas_by_node(&cluster, TOPIC), [3; 4]);
    cluster
}

fn leave_spare(cluster: &Cluster, node: usize, bytes: u64) {
    let (disk, reserve) = (cluster.disk(node), options(node, 4).disk_reserve_bytes);
    disk.set_capacity(disk.space().total_bytes - disk.space().available_bytes + reserve + bytes);
}

fn replicas_by_node(cluster: &Cluster, topic: &'static str) -> [usize; 4] {
    let partitions = cluster.ask(async move |client| client.partitions(1, topic).await);
    let all = || partitions.iter().flat_map(|it| &it.replica_nodes);
    [1, 2, 3, 4].map(|node| all().filter(|it| it.0 == node).count())
}

fn assert_writable(cluster: &Cluster) {
    cluster.ask(async |client| {
        for (partition, leader) in client.leaders(1, TOPIC).await.into_iter().enumerate() {
            assert_eq!(client.produce_bytes(leader, partition, 10).await, 0, "{partition}");
        }
    });
}

#[test]
fn the_replicas_of_a_dead_node_move_only_where_they_fit() {
    let cluster = with_spare([5 * MIB, MIB, MIB, MIB]);
    cluster.crash(4, CrashKind::Kill);
    cluster.sim.run_for(35 * SECOND);
    assert_writable(&cluster);
    assert_eq!(replicas_by_node(&cluster, TOPIC), [4, 3, 3, 2]);
    for node in 1..=3 {
        let reason = "not reassigned: the other nodes have too little free disk space";
        cluster.ask(async move |client| client.shows(node, "/health", reason).await);
    }
    (2..=3).for_each(|node| leave_spare(&cluster, node, 5 * MIB));
    cluster.sim.run_for(15 * SECOND);
    assert_eq!(replicas_by_node(&cluster, TOPIC), [4, 4, 4, 0]);
}

#[test]
fn a_decommission_and_a_higher_replication_factor_need_space() {
    let cluster = with_spare([5 * MIB, MIB, MIB, MIB]);
    cluster.ask(async |client| {
        let response = client.post(1, "/admin/rebalance?replication_factor=4").await;
        assert!(response.contains("too little free disk space"), "{response}");
        client.post(1, "/cluster/remove?node=4&action=drain").await;
        client.shard.sleep(10 * SECOND).await;
        client.shows(2, "/cluster/status", "does not fit on another node").await;
    });
    assert_writable(&cluster);
    assert_eq!(replicas_by_node(&cluster, TOPIC), [4, 3, 3, 2]);
}

#[test]
fn an_operators_reassignment_that_does_not_fit_is_cancelled() {
    let cluster = with_spare([5 * MIB, 5 * MIB, 5 * MIB, MIB]);
    // Otherwise so small a copy can end between two checks of the controller.
    let near = Link::with_round_trip(SECOND / 1000);
    let slow = Link { bytes_per_second: Some(500_000), window_bytes: 64 << 10, ..near };
    cluster.link(|_, to| (to == 4).then_some(slow));
    cluster.ask(async |client| {
        let partitions = client.partitions(1, TOPIC).await;
        let lacking = partitions.iter().find(|it| it.replica_nodes.iter().all(|it| it.0 != 4));
        client.assign(1, TOPIC, lacking.expect("a partition").partition_index, &[1, 2, 4]).await;
        client.shows(1, "/cluster/moves", NO_REASSIGNMENTS).await;
        client.shows(4, "/health", r#""problems":[]"#).await;
    });
    assert_eq!(replicas_by_node(&cluster, TOPIC), [3; 4]);
}

#[test]
fn new_partitions_avoid_a_nearly_full_node_unless_they_need_it() {
    let cluster = with_spare([5 * MIB, 5 * MIB, 5 * MIB, MIB]);
    cluster.ask(async |client| {
        assert_eq!(client.create(1, "three", 4, 3).await, 0);
        assert_eq!(client.create(1, "four", 4, 4).await, 0);
    });
    assert_eq!(replicas_by_node(&cluster, "three"), [4, 4, 4, 0]);
}
