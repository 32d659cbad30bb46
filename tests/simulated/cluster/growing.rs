//! A single broker becomes a cluster, new nodes get their share, and removed pods return.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use rt::sim::CrashKind;
use shards::config::Options;

use crate::cluster::client::ClusterClient;
use crate::cluster::ground::{joining, options, Cluster};
use crate::cluster::operators::OFFSETS;
use crate::cluster::write;
use crate::seeds::for_seeds;

const SECOND: Duration = Duration::from_secs(1);

impl ClusterClient {
    async fn replicas_on(&self, node: i32) -> usize {
        let partitions = self.partitions(1, "spread").await;
        partitions.iter().filter(|it| it.replica_nodes.iter().any(|id| id.0 == node)).count()
    }

    async fn rebalance(&self, query: &str) -> String {
        let response = self.post(1, &format!("/admin/rebalance?{query}")).await;
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        response
    }

    async fn until_reassignments_end(&self) {
        self.shows(1, "/cluster/moves", r#""partitions":0"#).await;
    }
}

/// The two new nodes run long before the first one is restarted, and are a majority of the list. It loses its power
/// while it becomes a member.
#[test]
fn a_broker_that_has_stood_alone_becomes_one_of_three() {
    for_seeds(6, |seed| {
        let is_member = Rc::new(Cell::new(false));
        let told = is_member.clone();
        let options = move |node, nodes| {
            let options = if seed % 2 == 0 { options(node, nodes) } else { joining(node, nodes) };
            Options {
                cluster: options.cluster.clone().filter(|_| node > 1 || told.get()),
                ..options
            }
        };
        let cluster =
            Cluster::with_options(seed, &[Duration::ZERO, 5 * SECOND, 5 * SECOND], options);
        cluster.await_start_of(1, 1);
        cluster.client(|client| async move {
            assert_eq!(client.create(1, "spread", 3, 1).await, 0);
            write(&client, 1, 0..5).await;
            client.coordinator(1, "readers").await;
            assert_eq!(client.commit(1, "readers", 4).await, 0);
        });
        cluster.sim.run_for(20 * SECOND);
        cluster.stop(1);
        cluster.sim.run_for(20 * SECOND);
        is_member.set(true);
        cluster.restart_until(1, 2 + 5 * seed, CrashKind::PowerCut);
        cluster.revive(1);
        cluster.await_starts(1);
        cluster.id();
        cluster.client(|client| async move {
            client.voters(1, 3).await;
            client.rebalance("replication_factor=3").await;
            client.in_sync(1, OFFSETS, &[1, 2, 3]).await;
            client.until_reassignments_end().await;
        });
        cluster.crash(1, CrashKind::Kill);
        cluster.client(|client| async move {
            client.leaders_but(2, "spread", 1).await;
            write(&client, 2, 5..6).await;
            assert_eq!(client.create(3, "later", 1, 1).await, 0);
            client.leaders_but(2, OFFSETS, 1).await;
            client.shard.sleep(SECOND).await;
            assert_eq!(
                client.committed(client.coordinator(2, "readers").await, "readers").await,
                Some(4)
            );
        });
    });
}

/// The others could not see it, and have formed their own cluster.
#[test]
fn a_broker_that_has_stood_alone_keeps_out_of_another_cluster() {
    let is_member = Rc::new(Cell::new(false));
    let told = is_member.clone();
    let options = move |node, nodes| {
        let options = options(node, nodes);
        Options { cluster: options.cluster.clone().filter(|_| node > 1 || told.get()), ..options }
    };
    let cluster = Cluster::with_options(1, &[Duration::ZERO, 10 * SECOND, 10 * SECOND], options);
    cluster.await_start_of(1, 1);
    cluster.stop(1);
    cluster.await_starts(1);
    is_member.set(true);
    cluster.restart(1);
    assert!(cluster.await_refusal_of(1).contains("belongs to another cluster"));
    is_member.set(false);
    cluster.revive(1);
}

#[test]
fn only_the_default_number_of_replicas_gives_way_to_the_number_of_nodes() {
    let options = |node, nodes| {
        let mut options = joining(node, nodes);
        options.settings =
            options.settings.with("default.replication.factor", "3").expect("a known setting");
        options
    };
    let cluster = Cluster::with_options(2, &[Duration::ZERO], options);
    cluster.await_starts(1);
    cluster.client(|client| async move {
        assert_eq!(client.create(1, "explicit", 1, 3).await, 38);
        assert_eq!(client.create(1, "spread", 1, -1).await, 0);
        assert_eq!(client.replicas_on(1).await, 1);
    });
}

/// Four partitions on the first three nodes, and a fourth node.
fn with_a_new_node(seed: u64, tune: fn(&mut Options)) -> Cluster {
    let options = move |node, nodes| {
        let mut options = joining(node, nodes);
        tune(&mut options);
        options
    };
    let cluster = Cluster::with_options(
        seed,
        &[Duration::ZERO, Duration::ZERO, Duration::ZERO, 15 * SECOND],
        options,
    );
    (1..=3).for_each(|node| cluster.await_start_of(node, 1));
    cluster.client(|client| async move { assert_eq!(client.create(1, "spread", 4, 3).await, 0) });
    cluster.await_starts(1);
    cluster
}

#[test]
fn a_rebalance_shows_its_plan_obeys_its_rate_and_can_be_cancelled() {
    let cluster = with_a_new_node(3, |_| {});
    cluster.client(|client| async move {
        for (partition, leader) in client.leaders(1, "spread").await.into_iter().enumerate() {
            for _ in 0..100 {
                assert_eq!(
                    client.produce(leader, "spread", partition, &".".repeat(10_000)).await.0,
                    0
                );
            }
        }
        client.shard.sleep(10 * SECOND).await;
        assert_eq!(client.rebalance("dry_run=true").await.matches(r#""to":["#).count(), 3);
        assert_eq!(client.replicas_on(4).await, 0);
        client.rebalance("rate=1000").await;
        client.shard.sleep(5 * SECOND).await;
        assert!(client.rebalance("action=cancel").await.contains(r#""cancelled":3"#));
        client.until_reassignments_end().await;
        assert_eq!(client.replicas_on(4).await, 0);
    });
    cluster.client(|client| async move {
        let began = client.shard.now();
        client.rebalance("rate=200000").await;
        client.until_reassignments_end().await;
        let took = client.shard.now().saturating_since(began);
        assert!((12 * SECOND..25 * SECOND).contains(&took), "3 MB in {took:?} of simulated time");
        assert_eq!(client.replicas_on(4).await, 3);
        client.shows(1, "/cluster/moves", r#""bytes_per_second_max":null"#).await;
    });
}

#[test]
fn a_rebalance_does_not_inherit_the_rate_of_one_that_has_ended() {
    let cluster = with_a_new_node(3, |_| {});
    cluster.client(|client| async move {
        client.leaders(1, "spread").await;
        client.shard.sleep(2 * SECOND).await;
        client.rebalance("rate=1000").await;
        client.until_reassignments_end().await;
        client.rebalance("replication_factor=4").await;
        let reassignments = client.request(1, "GET", "/cluster/moves").await;
        assert!(reassignments.contains(r#""bytes_per_second_max":null"#), "{reassignments}");
    });
}

#[test]
fn replicas_move_to_a_rack_that_has_none_only_if_a_setting_says_so() {
    fn two_racks(options: &mut Options) {
        let rack = if options.settings.node().0 == 4 { "b" } else { "a" };
        options.settings =
            options.settings.clone().with("broker.rack", rack).expect("a known setting");
    }
    let repairing = |options: &mut Options| {
        two_racks(options);
        options.replica_recovery.repair_racks = true;
    };
    for (tune, left) in [(two_racks as fn(&mut Options), 4), (repairing, 0)] {
        let cluster = with_a_new_node(4, tune);
        for (seconds, count) in [(280, 4), (40, left)] {
            cluster.sim.run_for(seconds * SECOND);
            cluster.client(move |client| async move {
                let metrics = client.request(1, "GET", "/metrics").await;
                assert!(
                    metrics.contains(&format!("\nchronik_partitions_in_too_few_racks {count}\n"))
                );
            });
        }
    }
}

/// The pod is started again whenever it ends. It loses its power while it sets its data aside.
#[test]
fn a_removed_pod_stands_by_until_it_gets_replicas_or_goes_away() {
    for_seeds(4, |seed| {
        let cluster = with_a_new_node(seed, |options| options.replica_recovery.rejoins = true);
        let remove_and_return = |times| {
            cluster.client(
                |client| async move { drop(client.post(1, "/cluster/remove?node=4").await) },
            );
            assert!(cluster.await_refusal_of(4).contains("was removed"));
            cluster.restart_until(4, 1 + 4 * seed, CrashKind::PowerCut);
            cluster.revive(4);
            let files = cluster.disk(4).files();
            let is_aside = |file: &&std::path::PathBuf| {
                file.ends_with("node") && file.components().count() == 4
            };
            assert_eq!(files.iter().filter(is_aside).count(), times, "{files:?}");
        };
        remove_and_return(1);
        cluster.client(|client| async move {
            client.shows(1, "/cluster/status", r#""stands_by":true"#).await;
            assert_eq!(client.create(1, "later", 1, 4).await, 38);
            let voting = client.shard.timeout(5 * SECOND, client.voters(1, 4)).await;
            assert!(voting.is_err(), "it has no vote");
            client.rebalance("").await;
            client.voters(1, 4).await;
            client.until_reassignments_end().await;
            assert_eq!(client.replicas_on(4).await, 3);
        });
        remove_and_return(2);
        cluster.crash(4, CrashKind::Kill);
        cluster.client(|client| async move {
            drop(client.shows(1, "/cluster/status", r#""size":3"#).await)
        });
    });
}

/// After the loss of its disk, the node is started once without the settings of its cluster.
#[test]
fn a_former_member_that_has_stood_alone_forms_no_second_cluster() {
    let ways: [fn(usize, usize) -> Options; 2] = [options, joining];
    for way in ways {
        let is_member = Rc::new(Cell::new(true));
        let told = is_member.clone();
        let options = move |node, nodes| {
            let options = way(node, nodes);
            Options { cluster: options.cluster.clone().filter(|_| told.get()), ..options }
        };
        let cluster = Cluster::with_options(1, &[Duration::ZERO; 3], options);
        cluster.await_starts(1);
        cluster.client(|client| async move { client.voters(1, 3).await });
        cluster.wipe(1);
        is_member.set(false);
        cluster.revive(1);
        cluster.stop(1);
        is_member.set(true);
        cluster.restart(1);
        assert!(cluster.await_refusal_of(1).contains("another cluster"));
    }
}
