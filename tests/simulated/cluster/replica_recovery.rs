//! Lost disks, corrupt replicas and partitions without a majority.

use std::time::Duration;

use net::builder::BatchBuilder;
use rt::sim::{assert_revealed, CrashKind, DiskState};
use rt::Mutation;
use shards::config::Options;

use crate::cluster::client::ClusterClient;
use crate::cluster::elections::with_records;
use crate::cluster::ground::{joining, Cluster};
use crate::cluster::operators::UNCLEAN;
use crate::cluster::{write, NOT_LEADER};
use crate::seeds::for_seeds;

const SECOND: Duration = Duration::from_secs(1);
const REPLACE: &str = "/cluster/remove?node=3&action=replace";

type Tune = fn(&mut Options);

/// A cluster with one partition of five records on these nodes.
fn with_partition(seed: u64, nodes: usize, on: &'static [i32], tune: Tune) -> Cluster {
    let cluster = Cluster::tuned(seed, &vec![Duration::ZERO; nodes], tune);
    cluster.await_starts(1);
    cluster.client(move |client| async move {
        client.acquainted(nodes).await;
        client.shows(1, "/cluster/status", r#""format_level":13"#).await;
        assert_eq!(client.create(1, "spread", 1, 1).await, 0);
        client.assign(1, "spread", 0, on).await;
        client.moved(1, on).await;
        for offset in 0..5 {
            assert_eq!(
                client.produce(on[0] as usize, "spread", 0, &".".repeat(3_000)).await,
                (0, offset)
            );
        }
    });
    cluster.sim.run_for(SECOND);
    cluster
}

impl ClusterClient {
    /// Waits until these nodes are in sync and nothing moves, and checks that each has so many records.
    async fn whole(&self, nodes: &[i32], records: i32) {
        let asked = nodes[0] as usize;
        self.shows(asked, "/cluster/moves", r#""partitions":0"#).await;
        self.in_sync(asked, "spread", nodes).await;
        self.shard.sleep(SECOND).await;
        for node in nodes {
            let fetched = self.fetch(*node as usize, "spread", 0, 0, 11).await;
            assert_eq!((fetched.code, fetched.records), (0, records), "node {node}");
        }
    }

    /// Recovers the topic as the command does. Gives the plan, and whether the recovery was confirmed.
    pub async fn recover(&self, asked: usize) -> (String, bool) {
        let path = "/admin/recover-partition?topic=spread";
        let plan = self.post(asked, path).await;
        let token = &plan.split_once(r#""confirm":""#).expect("a token").1[..8];
        let done = self.post(asked, &format!("{path}&confirm={token}")).await;
        (plan, done.contains(r#""recovered":true"#))
    }
}

/// The first node of the second cluster would form another one, and knows no address of the others.
#[test]
fn a_node_with_an_empty_disk_takes_its_own_place_after_thirty_seconds() {
    let ways: [fn(usize, usize) -> Options; 2] = [crate::cluster::ground::options, joining];
    for way in ways {
        let cluster = Cluster::with_options(1, &[Duration::ZERO; 3], way);
        cluster.await_starts(1);
        cluster.client(|client| async move {
            client.voters(1, 3).await;
            assert_eq!(client.create(1, "spread", 3, 3).await, 0);
            write(&client, 1, 0..5).await;
        });
        cluster.sim.run_for(SECOND);
        cluster.wipe(1);
        cluster.restart(1);
        cluster.sim.run_for(28 * SECOND);
        assert_eq!((cluster.starts_of(1), cluster.take_refusals()), (1, Vec::new()));
        cluster.client(|client| async move { drop(client.shows(1, "/health", "of 30 s").await) });
        cluster.await_start_of(1, 2);
        cluster.client(|client| async move {
            client.whole(&[1, 2, 3], 5).await;
            client.voters(2, 3).await;
        });
        cluster.id();
    }
}

#[test]
fn a_setting_keeps_the_empty_node_out() {
    let options = |node, nodes| {
        let mut options = joining(node, nodes);
        options.replica_recovery.replace_nodes = false;
        options
    };
    let cluster = Cluster::with_options(2, &[Duration::ZERO; 3], options);
    cluster.await_starts(1);
    cluster.client(|client| async move { client.voters(1, 3).await });
    for (node, advice) in [(3, "cluster remove 3 --replace"), (1, "`join` instead of `bootstrap`")]
    {
        let disk = cluster.wipe(node);
        cluster.restart(node);
        assert!(cluster.await_refusal_of(node as i32).contains(advice));
        cluster.replace_disk(node, &disk);
        cluster.revive(node);
    }
}

#[test]
fn an_empty_node_waits_while_a_partition_needs_its_predecessor() {
    for_seeds(2, |seed| {
        let cluster = with_partition(seed, 3, &[3, 1], |_| {});
        cluster.wipe(3);
        cluster.restart(3);
        cluster.client(|client| async move {
            client.shows(1, "/health", "fewer replicas than they need").await;
            let health = client.shows(3, "/health", "--accept-loss").await;
            assert!(health.contains("node 1, which has every acknowledged record"), "{health}");
            assert!(client.post(2, REPLACE).await.starts_with("HTTP/1.1 409"));
            let response = client.post(2, &format!("{REPLACE}&accept_loss=true")).await;
            assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        });
        cluster.client(|client| async move {
            client.whole(&[1, 3], 5).await;
            client.moved(1, &[3, 1]).await;
            write(&client, 1, 5..6).await;
        });
    });
}

#[test]
fn a_partition_that_had_only_the_lost_replica_begins_empty() {
    let cluster = with_partition(3, 3, &[3], |_| {});
    cluster.wipe(3);
    cluster.sim.run_for(SECOND);
    cluster.client(|client| async move {
        let refusal = client.post(1, REPLACE).await;
        assert!(refusal.contains("partition 0 of topic spread begins empty"), "{refusal}");
        let response = client.post(1, &format!("{REPLACE}&accept_loss=true")).await;
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        write(&client, 1, 0..1).await;
    });
    cluster.revive(3);
}

/// The metadata alone would allow it: the partition has two other replicas.
#[test]
fn a_node_is_not_given_up_while_another_replica_is_down() {
    let cluster = with_partition(4, 5, &[1, 2, 3], |_| {});
    cluster.wipe(3);
    cluster.crash(2, CrashKind::Kill);
    cluster.sim.run_for(SECOND);
    cluster.client(|client| async move {
        let refusal = client.post(4, REPLACE).await;
        assert!(refusal.contains("waits until node 2 is started"), "{refusal}");
    });
    cluster.revive(2);
    cluster.client(|client| async move { client.unregister(4, 3).await });
}

/// The replica that stays loses its power at some step of becoming the only voter. The others return afterwards.
#[test]
fn a_recovery_keeps_the_best_replica_through_a_crash() {
    for_seeds(12, |seed| {
        let cluster = with_partition(seed, 5, &[1, 2, 3], |_| {});
        cluster.crash(2, CrashKind::Kill);
        cluster.client(|client| async move { write(&client, 1, 5..7).await });
        cluster.crash(1, CrashKind::Kill);
        cluster.sim.run_for(3 * SECOND);
        let asked = cluster.begin_client(move |client| async move {
            if seed % 2 == 0 {
                let (plan, is_done) = client.recover(4).await;
                assert!(
                    is_done && plan.contains("replica on node 3, and records from offset"),
                    "{plan}"
                );
            } else {
                assert_eq!(client.elect(4, UNCLEAN).await, [0]);
            }
        });
        assert!(cluster.sim.run_until(|_| asked.get(), 30 * SECOND));
        let at = cluster.disk(3).operations() + 1 + seed;
        cluster.sim.crash_at_disk_operation(cluster.node(3), at, CrashKind::PowerCut);
        assert!(cluster.sim.run_until(|sim| !sim.is_running(cluster.node(3)), 30 * SECOND));
        cluster.revive(3);
        cluster.client(|client| async move {
            client.shows(4, "/cluster/moves", "node 1, which cannot be reached").await;
            client.in_sync(4, "spread", &[3]).await;
            client.shard.sleep(SECOND).await;
            write(&client, 4, 7..8).await;
        });
        (1..=2).for_each(|node| cluster.revive(node));
        cluster.client(|client| async move { client.whole(&[1, 2, 3], 8).await });
        cluster.crash(3, CrashKind::Kill);
        cluster.client(|client| async move {
            client.leaders_but(4, "spread", 3).await;
            write(&client, 4, 8..9).await;
        });
    });
}

#[test]
fn a_partition_with_a_majority_is_not_recovered() {
    let cluster = with_records(5, 2);
    cluster.crash(3, CrashKind::Kill);
    cluster.client(|client| async move {
        assert!(client.recover(1).await.0.contains(r#""partitions":[]"#));
        let unplanned = client.post(1, "/admin/recover-partition?topic=spread&confirm=1").await;
        assert!(unplanned.starts_with("HTTP/1.1 409"), "{unplanned}");
        assert_eq!(client.elect(1, UNCLEAN).await, [0; 0]);
    });
}

/// Nobody reads the records, so only the scrub can find the corruption. Node 1 leads.
#[test]
fn a_corrupt_replica_is_found_and_rereplicated() {
    for (on, sorted, corrupt) in
        [(&[1, 2, 3][..], &[1, 2, 3][..], 1), (&[1, 2], &[1, 2], 1), (&[1, 2], &[1, 2], 2)]
    {
        let cluster = with_partition(6, 3, on, |_| {});
        cluster.stop(corrupt);
        assert_eq!(cluster.corrupt_segments(corrupt), 1);
        cluster.revive(corrupt);
        cluster.sim.run_for(30 * SECOND);
        cluster.client(move |client| async move {
            let metrics = client.request(corrupt, "GET", "/metrics").await;
            let rereplicated = |line: &&str| {
                line.starts_with("chronik_replicas_refilled_total") && line.ends_with(" 1")
            };
            assert_eq!(metrics.lines().filter(rereplicated).count(), 1, "{on:?}");
            client.whole(sorted, 5).await;
        });
    }
}

#[test]
fn two_corrupt_replicas_of_three_are_rereplicated_one_after_the_other() {
    let cluster = with_partition(8, 3, &[1, 2, 3], |_| {});
    corrupt_replicas(&cluster, &[1, 2]);
    cluster.sim.run_for(50 * SECOND);
    cluster.client(|client| async move { client.whole(&[1, 2, 3], 5).await });
}

/// Only the corruption on node 1 is found at first, because nobody reads on node 2.
#[test]
fn a_corrupt_replica_stays_if_the_other_one_only_seems_intact() {
    let cluster =
        with_partition(9, 3, &[1, 2], |options| options.replica_recovery.scan_bytes_per_second = 0);
    corrupt_replicas(&cluster, &[1, 2]);
    cluster.client(|client| async move {
        client.in_sync(1, "spread", &[1, 2]).await;
        assert_ne!(client.fetch(1, "spread", 0, 0, 11).await.code, 0);
        client.shows(2, "/health", "cannot be read").await;
        client.shard.sleep(10 * SECOND).await;
        assert!(client.request(1, "GET", "/health").await.contains("cannot be read"));
    });
}

#[test]
fn an_unclean_election_does_not_take_the_empty_target_of_a_reassignment() {
    let cluster = with_partition(10, 3, &[3], |_| {});
    cluster.stop(3);
    cluster.client(|client| async move {
        client.assign(1, "spread", 0, &[2]).await;
        client.shard.sleep(2 * SECOND).await;
        assert_eq!(client.elect(1, UNCLEAN).await, [83]);
    });
    cluster.revive(3);
    cluster.client(|client| async move { client.whole(&[2], 5).await });
}

#[test]
fn a_node_that_returns_while_it_is_given_up_keeps_its_partitions() {
    let cluster = with_partition(11, 3, &[3], |_| {});
    cluster.stop(3);
    cluster.sim.run_for(SECOND);
    let responded = cluster.begin_client(|client| async move {
        let response = client.post(1, &format!("{REPLACE}&accept_loss=true")).await;
        assert!(response.contains("node 3 is running"), "{response}");
    });
    cluster.sim.run_for(SECOND);
    cluster.revive(3);
    assert!(cluster.sim.run_until(|_| responded.get(), 30 * SECOND));
    cluster.client(|client| async move { client.whole(&[3], 5).await });
}

fn corrupt_replicas(cluster: &Cluster, nodes: &[usize]) {
    nodes.iter().for_each(|node| cluster.stop(*node));
    for node in nodes {
        assert_eq!(cluster.corrupt_segments(*node), 1);
        cluster.restart(*node);
    }
}

/// Each of them may have what the others cannot read.
#[test]
fn corrupt_replicas_stay_without_an_intact_one_or_if_a_setting_says_so() {
    let settings: [(Tune, &[usize]); 2] =
        [(|_| {}, &[1, 2, 3]), (|options| options.replica_recovery.refill_replicas = false, &[1])];
    for (tune, corrupt) in settings {
        let cluster = with_partition(7, 3, &[3, 1, 2], tune);
        corrupt_replicas(&cluster, corrupt);
        cluster.sim.run_for(40 * SECOND);
        cluster.client(|client| async move {
            assert!(client.request(1, "GET", "/health").await.contains("cannot be read"));
        });
    }
}

/// The number of segment files below a directory of a node.
fn segments_in(cluster: &Cluster, node: usize, directory: &str) -> usize {
    let files = cluster.disk(node).files();
    let below = files.iter().filter(|file| file.starts_with(directory));
    below.filter(|file| file.extension().is_some_and(|it| it == "log")).count()
}

const REPLACED: &str = "/data/damaged/replaced";
const RECOVERED: &str = "/data/damaged/recovered";

/// Node 3 runs and responds, but its disk takes nothing, so nodes 1 and 2 commit the last records.
fn with_lagging_third(seed: u64, nodes: usize) -> Cluster {
    let cluster = with_partition(seed, nodes, &[1, 2, 3], |_| {});
    cluster.disk(3).set_state(DiskState::WritesHang);
    cluster.client(|client| async move { write(&client, 1, 5..7).await });
    cluster
}

#[test]
fn a_corrupt_replica_stays_while_the_third_one_lags() {
    corrupt_while_third_lags(12, false);
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_rereplicate_while_the_third_replica_lags() {
    assert_revealed(Mutation::RereplicateWithoutCopies, 8, &["UNPROVEN"], |seed| {
        corrupt_while_third_lags(seed, true);
        Ok(())
    });
}

fn corrupt_while_third_lags(seed: u64, is_mutated: bool) {
    let cluster = with_lagging_third(seed, 3);
    if is_mutated {
        cluster.sim.mutate(Mutation::RereplicateWithoutCopies);
    }
    corrupt_replicas(&cluster, &[2]);
    cluster.sim.run_for(25 * SECOND);
    cluster.client(|client| async move {
        let health = client.request(2, "GET", "/health").await;
        assert!(health.contains("cannot be read"), "UNPROVEN: the replica is gone: {health}");
        write(&client, 1, 7..8).await;
    });
    cluster.disk(3).set_state(DiskState::Working);
    cluster.sim.run_for(10 * SECOND);
    cluster.client(|client| async move { client.whole(&[1, 2, 3], 8).await });
}

#[test]
fn a_node_is_not_given_up_while_another_replica_lags() {
    let cluster = with_lagging_third(13, 5);
    cluster.crash(2, CrashKind::Kill);
    cluster.sim.run_for(SECOND);
    cluster.client(|client| async move {
        let refusal = client.post(4, "/cluster/remove?node=2&action=replace").await;
        assert!(refusal.contains("waits until node 3"), "{refusal}");
    });
    cluster.disk(3).set_state(DiskState::Working);
    cluster.client(|client| async move { client.unregister(4, 2).await });
}

/// The sources fail as soon as the replica is replaced, and its own node loses power.
#[test]
fn a_corrupt_replica_keeps_its_segments_until_its_successor_has_caught_up() {
    let cluster = with_partition(14, 3, &[1, 2, 3], |_| {});
    corrupt_replicas(&cluster, &[2]);
    let is_set_aside = |_: &_| segments_in(&cluster, 2, REPLACED) > 0;
    assert!(cluster.sim.run_until(is_set_aside, 40 * SECOND));
    [1, 3].into_iter().for_each(|node| cluster.crash(node, CrashKind::Kill));
    cluster.crash(2, CrashKind::PowerCut);
    cluster.restart(2);
    cluster.sim.run_for(10 * SECOND);
    assert_eq!(segments_in(&cluster, 2, "/data/topics").max(segments_in(&cluster, 2, REPLACED)), 1);
    [1, 3].into_iter().for_each(|node| cluster.restart(node));
    cluster.client(|client| async move {
        client.acquainted(3).await;
        client.whole(&[1, 2, 3], 5).await;
    });
    cluster.sim.run_for(8 * SECOND);
    assert_eq!(segments_in(&cluster, 2, "/data/damaged"), 0);
}

/// Nobody has read the corrupt segment when the reassignment begins.
#[test]
fn a_reassignment_does_not_remove_the_last_intact_replica() {
    for on in [&[1, 2][..], &[1, 2, 3]] {
        let cluster =
            with_partition(15, 3, on, |options| options.replica_recovery.scan_bytes_per_second = 0);
        corrupt_replicas(&cluster, &[2]);
        cluster.client(|client| async move {
            client.acquainted(3).await;
            client.assign(1, "spread", 0, &[2]).await;
            client.moved(1, &[2]).await;
            client.whole(&[2], 5).await;
        });
    }
}

/// The successor of the replica on node 3 is not wanted, so it never gets a vote.
#[test]
fn a_reassignment_to_a_corrupt_replica_finishes_although_a_leaving_one_is_corrupt_too() {
    let cluster = with_partition(18, 3, &[1, 2, 3], |options| {
        options.replica_recovery.scan_bytes_per_second = 0
    });
    corrupt_replicas(&cluster, &[2, 3]);
    cluster.client(|client| async move {
        client.acquainted(3).await;
        client.in_sync(1, "spread", &[1, 2, 3]).await;
        client.shard.sleep(SECOND).await;
        assert_eq!(client.fetch(3, "spread", 0, 0, 11).await.records, 0);
    });
    assert!(cluster.sim.run_until(|_| segments_in(&cluster, 3, REPLACED) > 0, 10 * SECOND));
    cluster.client(|client| async move {
        client.assign(1, "spread", 0, &[2]).await;
        client.moved(1, &[2]).await;
        client.whole(&[2], 5).await;
    });
}

/// docs/recovery.md prescribes this before an offline repair.
#[test]
fn a_partition_whose_replicas_are_all_corrupt_can_shrink_and_keeps_their_segments() {
    let cluster = with_partition(16, 3, &[1, 2], |_| {});
    corrupt_replicas(&cluster, &[1, 2]);
    cluster.sim.run_for(20 * SECOND);
    cluster.client(|client| async move {
        client.assign(1, "spread", 0, &[1]).await;
        client.shows(1, "/cluster/moves", r#""partitions":0"#).await;
    });
    cluster.sim.run_for(10 * SECOND);
    assert_eq!(
        [segments_in(&cluster, 2, "/data/topics"), segments_in(&cluster, 2, REPLACED)],
        [0, 1]
    );
}

/// With one replica, the partition begins empty.
#[test]
fn replicas_that_return_after_a_recovery_keep_their_segments_until_the_topic_is_deleted() {
    for (on, lost) in [(&[1, 2, 3][..], &[1, 2][..]), (&[1], &[1])] {
        let cluster = with_partition(17, 5, on, |_| {});
        // A graceful stop flushes the records to a segment.
        cluster.stop(1);
        cluster.revive(1);
        cluster.sim.run_for(2 * SECOND);
        lost.iter().for_each(|node| cluster.sim.pause(cluster.node(*node)));
        cluster.sim.run_for(5 * SECOND);
        cluster.client(|client| async move { assert!(client.recover(4).await.1) });
        lost.iter().for_each(|node| cluster.sim.resume(cluster.node(*node)));
        cluster.sim.run_for(10 * SECOND);
        assert_eq!(segments_in(&cluster, 1, RECOVERED), 1, "{on:?}");
        cluster.client(|client| async move {
            let request = requests::delete_topic("spread", 2_000, 5);
            assert_eq!(client.call(4, &request, 5).await.responses[0].error_code, 0);
        });
        cluster.sim.run_for(3 * SECOND);
        assert_eq!(segments_in(&cluster, 1, "/data/damaged"), 0);
    }
}

/// OUT_OF_ORDER_SEQUENCE_NUMBER would make the producer raise its epoch, and repeat stored batches.
#[test]
fn a_replaced_leader_does_not_judge_a_producers_sequence() {
    async fn send(client: &ClusterClient, node: usize, sequence: i32) -> i16 {
        let batch = BatchBuilder::new().producer(7, 0, sequence).record(0, None, Some(b"x"));
        client.produce_batch(node, "spread", 0, batch).await.0
    }
    let cluster = with_partition(19, 3, &[1, 2, 3], |_| {});
    cluster.client(|client| async move { assert_eq!(send(&client, 1, 0).await, 0) });
    cluster.sim.pause(cluster.node(1));
    cluster.isolate(1);
    cluster.client(|client| async move {
        client.leaders_but(2, "spread", 1).await;
        assert_eq!(send(&client, client.leaders(2, "spread").await[0], 1).await, 0);
    });
    let done = cluster.begin_client(|client| async move {
        let code = send(&client, 1, 2).await;
        // The other one is NOT_ENOUGH_REPLICAS, if the node has noticed its isolation.
        assert!([NOT_LEADER, 19].contains(&code), "{code}");
    });
    cluster.sim.run_for(SECOND / 10);
    cluster.sim.resume(cluster.node(1));
    assert!(cluster.sim.run_until(|_| done.get(), 10 * SECOND));
}
