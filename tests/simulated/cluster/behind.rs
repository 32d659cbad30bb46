//! Nodes that were away for so long that the others have forgotten what they lack.

use std::path::Path;
use std::time::Duration;

use kafka_protocol::messages::TopicName;
use net::builder::BatchBuilder;
use rt::sim::{CrashKind, DiskFaults};

use crate::cluster::client::ClusterClient;
use crate::cluster::ground::Cluster;
use crate::cluster::{check, write};
use crate::seeds::for_seeds;

/// More than `__meta` executes between two checkpoints.
const COMMANDS: usize = 530;

impl ClusterClient {
    /// Executes this number of commands of `__meta`.
    pub async fn configure(&self, asked: usize, topic: &str, commands: usize) {
        for command in 1..=commands {
            self.set(asked, topic, "retention.ms", &(1_000_000_000 + command).to_string()).await;
        }
    }

    async fn settled_everywhere(&self) {
        for asked in 1..=3 {
            self.settled(asked).await;
        }
    }

    async fn topics(&self, asked: usize) -> Vec<Option<TopicName>> {
        let topics = self.metadata(asked).await.topics;
        topics.into_iter().map(|topic| topic.name).collect()
    }

    pub async fn delete(&self, asked: usize, topic: &'static str) {
        /// `__meta` has no leader yet.
        const NOT_CONTROLLER: i16 = 41;
        let request = requests::delete_topic(topic, 30_000, 5);
        while let code @ 1.. = self.call(asked, &request, 5).await.responses[0].error_code {
            assert_eq!(code, NOT_CONTROLLER);
        }
    }

    /// Deletes all records of a partition.
    pub async fn delete_records(&self, leader: usize, topic: &'static str, partition: usize) {
        let request = requests::delete_records(topic, partition as i32, -1, 10_000);
        let response = self.call(leader, &request, 2).await;
        assert_eq!(response.topics[0].partitions[0].error_code, 0);
    }

    /// Sends the first batch of an idempotent producer; gives code and offset.
    async fn produce_once(
        &self,
        leader: usize,
        topic: &'static str,
        partition: usize,
    ) -> (i16, i64) {
        let batch = BatchBuilder::new().producer(77, 0, 0).record(0, None, Some(b"once"));
        self.produce_batch(leader, topic, partition, batch).await
    }
}

/// Starts a node again and again, and takes it down in the middle of what its disk does.
fn interrupt(cluster: &Cluster, node: usize, times: usize) {
    for _ in 0..times {
        let operations = 1 + cluster.sim.random() % 120;
        let kind = [CrashKind::Kill, CrashKind::PowerCut][cluster.sim.random() as usize % 2];
        cluster.restart_until(node, operations, kind);
    }
}

/// Starts a node, and takes it down when it has switched to a snapshot of `__meta`, but has not created
/// the partitions in it: it does that when it has the commands after the snapshot, and the others cannot
/// send them.
fn interrupt_switch(cluster: &Cluster, node: usize) {
    let snapshots = || {
        let files = cluster.disk(node).files().into_iter();
        files.filter(|path| path.extension().is_some_and(|it| it == "snapshot")).collect::<Vec<_>>()
    };
    let before = snapshots();
    cluster.restart(node);
    let fetched = cluster.sim.run_until(|_| snapshots() != before, Duration::from_secs(20));
    assert!(fetched, "it takes over no snapshot");
    cluster.isolate(node);
    // It may need an election timeout to know whose snapshot it is.
    cluster.sim.run_for(Duration::from_millis(1_200));
    cluster.crash(node, CrashKind::PowerCut);
    cluster.sim.heal_all();
}

/// A node lacks more commands than any log has, topics that were created and deleted among them.
#[test]
fn a_node_takes_over_the_metadata_that_it_has_missed() {
    for_seeds(2, |seed| {
        let cluster = Cluster::new(seed, 3);
        cluster.await_starts(1);
        cluster.client(|client| async move {
            assert_eq!(client.create(1, "spread", 3, 3).await, 0);
            assert_eq!(client.create(1, "old", 3, 3).await, 0);
            write(&client, 1, 0..3).await;
        });
        let away = 1 + seed as usize % 3;
        let asked = away % 3 + 1;
        cluster.crash(away, CrashKind::PowerCut);
        cluster.client(move |client| async move {
            client.leaders_but(asked, "spread", away).await;
            client.delete(asked, "old").await;
            assert_eq!(client.create(asked, "new", 4, 3).await, 0);
            write(&client, asked, 3..6).await;
        });
        // A node that does not lead hears of a commit with the next heartbeat only.
        for _ in 0..4 {
            cluster.client(move |client| async move {
                client.configure(asked, "new", COMMANDS / 4).await;
            });
        }
        interrupt_switch(&cluster, away);
        interrupt(&cluster, away, 4);
        cluster.restart(away);
        // Another one may have to offer its snapshot.
        cluster.sim.run_for(Duration::from_millis(cluster.sim.random() % 600));
        cluster.crash(asked, CrashKind::Kill);
        cluster.restart(asked);
        cluster.client(move |client| async move {
            client.in_sync(asked, "spread", &[1, 2, 3]).await;
            client.in_sync(asked, "new", &[1, 2, 3]).await;
            client.settled_everywhere().await;
            check(&client, 6).await;
            assert_eq!(client.topics(away).await, client.topics(asked).await);
        });
        // Its own checkpoint says by now that it has all of these replicas.
        cluster.crash(away, CrashKind::PowerCut);
        cluster.revive(away);
        cluster.client(move |client| async move {
            client.in_sync(asked, "new", &[1, 2, 3]).await;
            client.settled_everywhere().await;
            check(&client, 6).await;
        });
    });
}

/// Which generation of its replica's directory a file is in.
fn generation(path: &Path) -> Option<u32> {
    let directory = path.parent()?.file_name()?.to_str()?;
    directory.split_once('-')?.1.parse().ok()
}

/// All that a replica lacks was deleted meanwhile, and so was a part of what the others have. When it
/// leads, it knows the offsets, and the producer whose records are gone.
#[test]
fn a_replica_begins_anew_when_what_it_lacks_was_deleted() {
    for_seeds(2, |seed| {
        let cluster = Cluster::new(seed, 3);
        cluster.await_starts(1);
        let long = "long enough to fill blocks ".repeat(400);
        let first = long.clone();
        cluster.client(move |client| async move {
            assert_eq!(client.create(1, "spread", 3, 3).await, 0);
            for (partition, leader) in client.leaders(1, "spread").await.into_iter().enumerate() {
                assert_eq!(client.produce(leader, "spread", partition, &first).await, (0, 0));
            }
            client.in_sync(1, "spread", &[1, 2, 3]).await;
        });
        let away = 1 + seed as usize % 3;
        let asked = away % 3 + 1;
        // Its records are in segments by now.
        cluster.sim.run_for(Duration::from_secs(7));
        cluster.crash(away, CrashKind::PowerCut);
        cluster.client(move |client| async move {
            client.leaders_but(asked, "spread", away).await;
            let leaders = client.leaders(asked, "spread").await;
            for (partition, leader) in leaders.into_iter().enumerate() {
                assert_eq!(client.produce_once(leader, "spread", partition).await, (0, 1));
                assert_eq!(client.produce(leader, "spread", partition, &long).await, (0, 2));
                client.delete_records(leader, "spread", partition).await;
            }
            // Checkpoints pass all of that.
            client.shard.sleep(Duration::from_secs(12)).await;
            for (partition, leader) in client.leaders(asked, "spread").await.into_iter().enumerate()
            {
                assert_eq!(client.produce(leader, "spread", partition, &long).await, (0, 3));
            }
        });
        interrupt(&cluster, away, 5);
        cluster.revive(away);
        cluster.client(move |client| async move {
            client.in_sync(asked, "spread", &[1, 2, 3]).await;
            client.settled_everywhere().await;
            for (partition, leader) in [1, 2, 3].into_iter().enumerate() {
                assert_eq!(client.end(leader, "spread", partition).await, (0, 4));
                assert_eq!(client.produce_once(leader, "spread", partition).await, (0, 1));
                assert_eq!(client.produce(leader, "spread", partition, "last").await, (0, 4));
            }
        });
        cluster.sim.run_for(Duration::from_secs(12));
        let files = cluster.disk(away).files();
        let generations: Vec<u32> = files.iter().filter_map(|path| generation(path)).collect();
        assert!(generations.len() >= 3, "{files:?}");
        assert!(generations.iter().all(|generation| *generation > 0), "{files:?}");
    });
}

/// How long a partition takes no records, when its only follower lacks 16 MB.
fn pause_for_a_follower(has_other_clients: bool) -> Duration {
    let cluster = Cluster::new(4, 3);
    cluster.await_starts(1);
    cluster.client(|client| async move {
        client.acquainted(3).await;
        assert_eq!(client.create(1, "spread", 1, 3).await, 0);
        assert_eq!(client.create(1, "other", 3, 1).await, 0);
    });
    cluster.crash(3, CrashKind::Kill);
    cluster.client(|client| async move {
        for _ in 0..400 {
            assert_eq!(client.produce(1, "spread", 0, &"long".repeat(10_000)).await.0, 0);
        }
    });
    if has_other_clients {
        cluster.begin_client(|client| async move {
            let own = client.leaders(1, "other").await.iter().position(|leader| *leader == 1);
            loop {
                client.produce(1, "other", own.expect("each node has one"), "trickle").await;
                client.shard.sleep(Duration::from_millis(50)).await;
            }
        });
    }
    cluster.disk(1).set_faults(DiskFaults { slow_by_ns: 1_000_000, ..DiskFaults::default() });
    cluster.revive(3);
    cluster.crash(2, CrashKind::Kill);
    let began = cluster.sim.now();
    cluster.client(|client| async move {
        while client.produce(1, "spread", 0, "next").await.0 != 0 {
            client.shard.sleep(Duration::from_millis(20)).await;
        }
    });
    cluster.sim.now().saturating_since(began)
}

#[test]
fn a_follower_for_which_clients_wait_catches_up_at_full_speed() {
    let (quiet, busy) = (pause_for_a_follower(false), pause_for_a_follower(true));
    assert!(busy < quiet + Duration::from_secs(1), "{busy:?} instead of {quiet:?}");
}

/// An orchestrator restarts the next node when this path responds.
#[test]
fn a_node_is_synced_when_it_has_what_it_has_missed() {
    const RECORDS: i64 = 200;
    let cluster = Cluster::new(5, 3);
    cluster.await_starts(1);
    cluster.client(|client| async move {
        client.acquainted(3).await;
        assert_eq!(client.create(1, "spread", 1, 3).await, 0);
        client.in_sync(1, "spread", &[1, 2, 3]).await;
    });
    cluster.crash(3, CrashKind::Kill);
    cluster.client(|client| async move {
        for _ in 0..RECORDS {
            assert_eq!(client.produce(1, "spread", 0, &"long".repeat(10_000)).await.0, 0);
        }
        client.shard.sleep(Duration::from_secs(1)).await;
    });
    cluster.revive(3);
    cluster.disk(3).set_faults(DiskFaults { slow_by_ns: 100_000_000, ..DiskFaults::default() });
    cluster.client(|client| async move {
        client.shard.sleep(Duration::from_secs(3)).await;
        let response = client.request(3, "GET", "/health/synced").await;
        assert!(
            response.contains(" 503 ") && response.contains("partition 0 of topic spread"),
            "{response}"
        );
        while !client.request(3, "GET", "/health/synced").await.contains(" 200 ") {
            client.shard.sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(client.fetch(3, "spread", 0, RECORDS - 1, 11).await.records, 1);
    });
    cluster.disk(3).set_faults(DiskFaults::default());
    cluster.crash(1, CrashKind::Kill);
    cluster.crash(2, CrashKind::Kill);
    cluster.client(|client| async move {
        assert!(client.request(3, "GET", "/health/synced").await.ends_with("synced\n"));
    });
}
