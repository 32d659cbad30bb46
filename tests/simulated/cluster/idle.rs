//! Many partitions in which nothing happens: what they cost, and what wakes them.

use std::time::Duration;

use rt::sim::{CrashKind, Simulation};

use crate::cluster::client::ClusterClient;
use crate::cluster::ground::Cluster;
use crate::cluster::write;
use crate::seeds::for_seeds;

const TOPICS: usize = 12;
const PARTITIONS: usize = 10;
/// The topics of a node whose disk is replaced; each has one partition.
const EMPTY_TOPICS: usize = 400;
const WINDOW: Duration = Duration::from_secs(20);
/// Until all groups quiesce, however they were woken.
const SETTLE: Duration = Duration::from_secs(4);

fn topic(number: usize) -> String {
    format!("idle-{number}")
}

/// How many steps the nodes take in a while.
fn steps(sim: &Simulation) -> usize {
    let (end, mut steps) = (sim.now() + WINDOW, 0);
    while sim.now() < end && sim.step() {
        steps += 1;
    }
    steps
}

async fn create_all(client: &ClusterClient) {
    for number in 0..TOPICS {
        assert_eq!(client.create(1, &topic(number), PARTITIONS, 3).await, 0);
    }
}

async fn all_in_sync(client: &ClusterClient, asked: usize) {
    for number in 0..TOPICS {
        client.in_sync(asked, &topic(number), &[1, 2, 3]).await;
    }
}

async fn create_empty_topics(client: &ClusterClient) {
    let topics = (0..EMPTY_TOPICS).map(|number| requests::new_topic(&topic(number), 1, 3, &[]));
    let request = requests::create_topics(topics, 30_000);
    assert!(client.call(1, &request, 5).await.topics.iter().all(|it| it.error_code == 0));
}

/// Waits until the empty topics and "spread" have three replicas in sync.
async fn fully_replicated(client: &ClusterClient, asked: usize) {
    loop {
        let topics = client.metadata(asked).await.topics;
        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        if partitions.filter(|it| it.isr_nodes.len() == 3).count() == EMPTY_TOPICS + 3 {
            return;
        }
        client.shard.sleep(Duration::from_millis(200)).await;
    }
}

fn settled(seed: u64) -> Cluster {
    let cluster = Cluster::new(seed, 3);
    cluster.await_starts(1);
    cluster.client(|client| async move {
        client.acquainted(3).await;
        assert_eq!(client.create(1, "spread", 3, 3).await, 0);
        write(&client, 1, 0..4).await;
    });
    cluster.sim.run_for(SETTLE);
    cluster
}

#[test]
fn end_offsets_wake_no_group() {
    let cluster = settled(1);
    cluster.client(|client| async move {
        assert_eq!(client.create(1, "wide", 120, 3).await, 0);
        client.in_sync(1, "wide", &[1, 2, 3]).await;
    });
    let steps_with = |time| {
        cluster.sim.run_for(SETTLE);
        let asking = cluster.begin_client(move |client| async move {
            let request = requests::list_offsets("wide", &Vec::from_iter(0..120), time);
            for _ in 0..5 {
                let mut found = 0;
                for node in 1..=3 {
                    let partitions = &client.call(node, &request, 5).await.topics[0].partitions;
                    found += partitions.iter().filter(|it| it.error_code == 0).count();
                }
                assert_eq!(found, 120);
                client.shard.sleep(WINDOW / 8).await;
            }
        });
        let steps = steps(&cluster.sim);
        assert!(asking.get());
        steps
    };
    let (starts, ends) = (steps_with(-2), steps_with(-1));
    assert!(ends < starts + starts / 20, "{ends} steps instead of {starts}");
}

/// Quiesced groups exchange nothing, and have new leaders at once when a node dies.
#[test]
fn idle_partitions_cost_next_to_nothing() {
    let cluster = settled(1);
    let few = steps(&cluster.sim);
    cluster.client(|client| async move {
        create_all(&client).await;
        all_in_sync(&client, 1).await;
    });
    cluster.sim.run_for(SETTLE);
    let many = steps(&cluster.sim);
    assert!(many < few + few / 4, "{many} steps with many partitions, {few} with few");

    cluster.crash(3, CrashKind::Kill);
    cluster.client(|client| async move {
        let since = client.shard.now();
        for number in 0..TOPICS {
            client.leaders_but(1, &topic(number), 3).await;
        }
        let took = client.shard.now() - since;
        assert!(took < Duration::from_secs(1), "partitions had no leader for {took:?}");
    });
}

#[test]
fn the_death_of_a_node_wakes_no_partition_that_it_has_no_replica_of() {
    let bytes_after_death = |partitions: i32| {
        let cluster = settled(1);
        cluster.client(move |client| async move {
            assert_eq!(client.alter(1, (4, ""), "spare.replicas", "none").await, 0);
            let topic = requests::placed_topic("idle", partitions, &[1, 2]);
            let request = requests::create_topics([topic], 30_000);
            assert_eq!(client.call(1, &request, 5).await.topics[0].error_code, 0);
        });
        cluster.sim.run_for(SETTLE);
        let sent = || {
            let metrics = cluster.ask(async |client| client.request(1, "GET", "/metrics").await);
            let lines =
                metrics.lines().filter(|it| it.starts_with("chronik_raft_sent_bytes_total"));
            lines.map(|it| it.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum::<u64>()
        };
        let before = sent();
        cluster.crash(3, CrashKind::Kill);
        cluster.sim.run_for(SETTLE);
        sent() - before
    };
    let (few, many) = (bytes_after_death(1), bytes_after_death(400));
    // A node also repeats the list of what it leads.
    assert!(many < few + 400 * 64, "{many} bytes with many partitions, {few} with one");
}

/// A node loses its disk. Its successor gets all replicas back, also those without records.
#[test]
fn a_replaced_disk_is_filled_again() {
    for_seeds(2, |seed| {
        let cluster = settled(seed);
        let lost = 1 + seed as usize % 3;
        let asked = lost % 3 + 1;
        cluster.client(move |client| async move {
            create_empty_topics(&client).await;
            fully_replicated(&client, asked).await;
        });
        cluster.wipe(lost);
        cluster.client(move |client| async move { client.unregister(asked, lost).await });
        cluster.revive(lost);
        cluster.client(move |client| async move {
            let since = client.shard.now();
            fully_replicated(&client, asked).await;
            let took = client.shard.now() - since;
            assert!(took < Duration::from_secs(15), "it took {took:?}");
        });
        // The new replicas have the records: one of the others is not needed any more.
        cluster.crash(asked, CrashKind::Kill);
        cluster.client(move |client| async move {
            client.leaders_but(lost, "spread", asked).await;
            write(&client, lost, 4..5).await;
        });
    });
}
