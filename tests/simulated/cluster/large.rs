//! Clusters with more nodes than vote on the metadata.

use std::time::Duration;

use rt::sim::CrashKind;
use shards::config::Options;

use crate::cluster::client::ClusterClient;
use crate::cluster::ground::{options, Cluster};
use crate::seeds::for_seeds;

const TOPIC_ALREADY_EXISTS: i16 = 36;

/// Five nodes form the cluster, and the others join through the first one. Nodes 1 to 4 share a rack, and the others
/// alternate between two more.
fn in_racks(node: usize, nodes: usize) -> Options {
    let mut options = options(node, nodes.min(5));
    options.settings = options.settings.with("broker.rack", &rack(node).to_string()).unwrap();
    options.partitions_per_shard = 8;
    if node > 5 {
        let cluster = options.cluster.as_mut().unwrap();
        cluster.peers = super::ground::joining(node, nodes).cluster.unwrap().peers;
        cluster.join = vec!["broker1:9093".to_owned()];
    }
    options
}

fn rack(node: usize) -> usize {
    if node <= 4 {
        0
    } else {
        1 + node % 2
    }
}

fn started(seed: u64, nodes: usize, options: fn(usize, usize) -> Options) -> Cluster {
    let cluster = Cluster::with_options(seed, &vec![Duration::ZERO; nodes], options);
    cluster.await_starts(1);
    cluster.sim.run_for(Duration::from_secs(10));
    cluster
}

fn voters(cluster: &Cluster, asked: usize) -> Vec<usize> {
    cluster.ask(async move |client| client.voting(asked).await)
}

fn assert_spread(voters: &[usize]) {
    let most = (0..3).map(|it| voters.iter().filter(|node| rack(**node) == it).count()).max();
    assert_eq!((voters.len(), most), (5, Some(2)), "{voters:?}");
}

async fn create(
    client: &ClusterClient,
    asked: usize,
    topic: &str,
    partitions: usize,
    replicas: i16,
) {
    while !matches!(
        client.create(asked, topic, partitions, replicas).await,
        0 | TOPIC_ALREADY_EXISTS
    ) {
        client.shard.sleep(Duration::from_millis(100)).await;
    }
}

#[test]
fn five_voters_survive_any_rack_and_silent_ones_are_replaced() {
    for_seeds(3, |seed| {
        let cluster = started(seed, 9, in_racks);
        assert_spread(&voters(&cluster, 9));
        let (lost, others): (Vec<_>, Vec<_>) = (1..=9).partition(|it| rack(*it) as u64 == seed % 3);
        lost.iter().for_each(|node| cluster.crash(*node, CrashKind::PowerCut));
        let asked = others[0];
        cluster.client(
            move |client| async move { create(&client, asked, "without-rack", 1, 3).await },
        );
        cluster.sim.run_for(Duration::from_secs(40));
        assert_spread(&voters(&cluster, asked));
        lost.iter().for_each(|node| cluster.revive(*node));
        cluster.sim.run_for(Duration::from_secs(3));

        // Only three of the nine nodes are left.
        let before = voters(&cluster, asked);
        let (left, lost): (Vec<_>, Vec<_>) = (1..=9).partition(|it| before[2..].contains(it));
        lost.iter().for_each(|node| cluster.crash(*node, CrashKind::Kill));
        let asked = left[0];
        cluster
            .client(move |client| async move { create(&client, asked, "with-three", 1, 1).await });
        lost.iter().filter(|node| **node != before[0]).for_each(|node| cluster.revive(*node));
        cluster.sim.run_for(Duration::from_secs(40));
        let after = voters(&cluster, asked);
        assert_spread(&after);
        assert!(!after.contains(&before[0]), "{before:?}, {after:?}");
    });
}

#[test]
fn a_voter_is_decommissioned_while_two_others_are_dead() {
    let cluster = started(1, 7, |node, nodes| {
        let options = in_racks(node, nodes);
        Options { settings: options.settings.with("broker.rack", "one").unwrap(), ..options }
    });
    [2, 3].iter().for_each(|node| cluster.crash(*node, CrashKind::Kill));
    cluster.client(|client| async move { drop(client.remove(1, 4, "drain").await) });
    cluster.sim.run_for(Duration::from_secs(45));
    let voters = voters(&cluster, 1);
    assert!(
        [1, 5, 6, 7].iter().all(|it| voters.contains(it)) && !voters.contains(&4),
        "{voters:?}"
    );
}

#[test]
#[ignore = "takes a minute; tests/simulate.sh --large"]
fn a_cluster_has_more_nodes_than_a_group_has_voters() {
    let cluster = started(1, 66, in_racks);
    assert_spread(&voters(&cluster, 66));
    cluster.client(|client| async move {
        create(&client, 66, "everywhere", 66, 3).await;
        for (partition, leader) in client.leaders(65, "everywhere").await.into_iter().enumerate() {
            assert_eq!(client.produce(leader, "everywhere", partition, "one").await, (0, 0));
        }
    });
}

#[test]
#[ignore = "takes minutes, and several GB; tests/simulate.sh --large"]
fn thirty_nodes_with_a_hundred_thousand_partitions_outlive_a_voter() {
    let cluster = started(2, 30, |node, nodes| Options {
        wal_file_bytes: Some(1 << 20),
        wal_budget_bytes: 16 << 20,
        ..in_racks(node, nodes)
    });
    for topic in 0..20 {
        cluster.client(move |client| async move {
            create(&client, 30 - topic, &format!("t{topic}"), 5_000, 3).await;
        });
    }
    let dead = voters(&cluster, 30)[0];
    for (offset, dead) in [(0, 0), (1, dead)] {
        if dead > 0 {
            cluster.crash(dead, CrashKind::PowerCut);
        }
        cluster.client(move |client| async move {
            let topics = loop {
                client.shard.sleep(Duration::from_secs(2)).await;
                let topics = client.metadata(30).await.topics;
                let mut leaders =
                    topics.iter().flat_map(|it| &it.partitions).map(|it| it.leader_id.0);
                if leaders.all(|leader| leader > 0 && leader != dead as i32) {
                    break topics;
                }
            };
            assert_eq!(topics.iter().map(|topic| topic.partitions.len()).sum::<usize>(), 100_000);
            // These have leaders on all nodes.
            for partition in &topics[0].partitions[..60] {
                let (leader, number) =
                    (partition.leader_id.0 as usize, partition.partition_index as usize);
                assert_eq!(client.produce(leader, "t0", number, "one").await, (0, offset));
            }
        });
    }
    cluster.revive(dead);
    cluster.client(move |client| async move { create(&client, dead, "one-more", 30, 3).await });
}
