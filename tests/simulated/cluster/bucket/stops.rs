//! A restore has all that a cluster has acknowledged before it stopped, however its nodes were stopped.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use net::builder::BatchBuilder;
use rt::sim::CrashKind;

use super::tiered_storage::{with_topics, PLAIN, TIERED};
use super::{Plan, Site};
use crate::cluster::client::{produce_request, ClusterClient};
use crate::cluster::transactional::Producer;
use crate::seeds::for_seeds;

const WRITE_INTERVAL: Duration = Duration::from_millis(5);

/// Writes to whichever node takes it, and notes the acknowledged end offset.
async fn write(client: ClusterClient, topic: &'static str, end: Rc<Cell<i64>>) {
    let mut node = 1;
    loop {
        let batch = BatchBuilder::new().record(client.shard.wall_ms(), None, Some(b"record"));
        let request = produce_request(topic, 0, batch.build().expect("a batch").bytes);
        match client.ask(node, &request, 9).await.map(|it| requests::produced(&it)) {
            Ok((0, offset)) => end.set(offset + 1),
            _ => node = node % client.addresses.len() + 1,
        }
        client.shard.sleep(WRITE_INTERVAL).await;
    }
}

/// Commits transactions of one record, and counts them.
async fn transact(client: ClusterClient, committed: Rc<Cell<usize>>) {
    loop {
        let mut producer = Producer::start(&client, "a", true).await;
        let records = [("key".to_owned(), None)];
        while producer.send(PLAIN, &records).await.is_ok() && producer.end(true).await.is_ok() {
            committed.update(|count| count + 1);
            client.shard.sleep(WRITE_INTERVAL).await;
        }
    }
}

/// Stops each group of nodes in turn, while clients write.
fn restore_after_stops(seed: u64, order: &[&[usize]]) {
    let site = with_topics(Plan::new(seed, order.concat().len(), None));
    let (end, committed) = (Rc::new(Cell::new(0)), Rc::new(Cell::new(0)));
    let cluster = &site.stage.cluster;
    cluster.begin_client({
        let end = end.clone();
        move |client| write(client, TIERED, end)
    });
    cluster.begin_client({
        let committed = committed.clone();
        move |client| transact(client, committed)
    });
    site.wait(2);
    order.iter().for_each(|nodes| cluster.stop_together(nodes));
    assert!(end.get() > 0 && committed.get() > 0, "nothing was written");
    let new = site.successor();
    new.request_restore("take_over=true").unwrap();
    new.await_restore();
    let restored = new.start_of(TIERED, -1);
    assert!(restored >= end.get(), "seed {seed}, {order:?}: {restored} of {end:?} records");
    let restored = new.ask(|client| async move { client.whole_topic(1, PLAIN).await }).len();
    assert!(
        restored >= committed.get(),
        "seed {seed}, {order:?}: {restored} of {committed:?} commits"
    );
}

#[test]
fn a_single_node_writes_a_last_restore_point() {
    for_seeds(2, |seed| restore_after_stops(seed, &[&[1]]));
}

#[test]
fn nodes_that_stop_together_write_a_last_restore_point() {
    for_seeds(2, |seed| restore_after_stops(seed, &[&[1, 2, 3]]));
}

#[test]
fn the_node_that_ends_the_quorum_has_a_last_restore_point_written() {
    for_seeds(2, |seed| {
        restore_after_stops(seed, &[&[1], &[2], &[3]]);
        restore_after_stops(seed, &[&[3, 2], &[1]]);
    });
}

/// One topic of a single partition for each set of replicas, all without a spare.
const FRAGILE: [(&str, &[i32]); 3] = [("first", &[1]), ("pair", &[1, 2]), ("second", &[2])];

fn with_fragile_topics(seed: u64) -> Site {
    let site = with_topics(Plan::new(seed, 3, None));
    site.ask(|client| async move {
        for (topic, nodes) in FRAGILE {
            client.create_without_spare(topic, 1, nodes).await;
        }
    });
    site
}

#[test]
fn partitions_that_lose_their_majority_with_a_stopped_node_spoil_no_later_restore_point() {
    for_seeds(4, |seed| {
        let site = with_fragile_topics(seed);
        let cluster = &site.stage.cluster;
        let ends = [TIERED, "first", "pair", "second"].map(|topic| {
            let end = Rc::new(Cell::new(0));
            let noted = end.clone();
            cluster.begin_client(move |client| write(client, topic, noted));
            (topic, end)
        });
        for node in [1, 2] {
            site.wait(2);
            cluster.stop_together(&[node]);
        }
        cluster.stop_together(&[3]);
        let new = site.successor();
        new.request_restore("take_over=true").unwrap();
        new.await_restore();
        for (topic, end) in ends {
            let restored = new.start_of(topic, -1);
            assert!(
                end.get() > 0 && restored >= end.get(),
                "{topic}: {restored} of {end:?} records"
            );
        }
    });
}

/// The producer has records there at the last cluster snapshot, and tries to commit before the node has gone.
#[test]
fn no_later_restore_point_has_a_part_of_a_transaction_with_such_a_partition() {
    for_seeds(6, |seed| {
        let site = with_fragile_topics(seed);
        let cluster = &site.stage.cluster;
        cluster.begin_client(async |client| {
            let mut producer = Producer::start(&client, "a", true).await;
            let records = [("key".to_owned(), None)];
            while producer.send("first", &records).await.is_ok()
                && producer.send(PLAIN, &records).await.is_ok()
            {
                client.shard.sleep(10 * WRITE_INTERVAL).await;
                let _ = producer.end(true).await;
            }
        });
        site.wait(2);
        cluster.stop_together(&[1]);
        site.wait(4);
        cluster.stop_together(&[2, 3]);
        let new = site.successor();
        new.request_restore("take_over=true").unwrap();
        new.await_restore();
        let count =
            |topic| new.ask(move |client| async move { client.whole_topic(1, topic).await }).len();
        assert!(count(PLAIN) > 0);
        assert_eq!(count("first"), count(PLAIN));
    });
}

/// Some coordinators lose their majority with the first two nodes.
#[test]
fn five_nodes_that_have_served_transactions_stop_one_by_one() {
    let site = with_topics(Plan::new(1, 5, None));
    let (cluster, end) = (&site.stage.cluster, Rc::new(Cell::new(0)));
    let first = cluster.ask(async |client| {
        let coordinator = &client.partitions(1, "__transaction_state").await[0];
        Vec::from_iter(coordinator.replica_nodes.iter().map(|it| it.0 as usize).take(2))
    });
    let rest = Vec::from_iter((1..=5).filter(|node| !first.contains(node)));
    let staying = Vec::from_iter(rest.iter().map(|node| *node as i32));
    cluster.ask(async move |client| client.create_without_spare("kept", 1, &staying).await);
    let noted = end.clone();
    cluster.begin_client(move |client| write(client, "kept", noted));
    cluster.begin_client(|client| transact(client, Rc::default()));
    for node in first {
        site.wait(2);
        cluster.stop_together(&[node]);
    }
    site.wait(4);
    cluster.stop_together(&rest);
    let new = site.successor();
    new.request_restore("take_over=true").unwrap();
    new.await_restore();
    assert!(end.get() > 0 && new.start_of("kept", -1) >= end.get());
}

#[test]
fn a_node_that_stops_without_a_bucket_is_not_held_after_its_restart() {
    let site = with_fragile_topics(1);
    let cluster = &site.stage.cluster;
    site.set_isolated(true);
    site.wait(2);
    for (node, topic) in [(1, "first"), (2, "second")] {
        cluster.stop_together(&[node]);
        cluster.revive(node);
        for _ in 0..15 {
            site.wait(1);
            let (code, _) =
                cluster.ask(async move |client| client.produce(node, topic, 0, "taken").await);
            assert_eq!(code, 0, "{topic}");
        }
    }
}

#[test]
fn a_node_that_returns_and_crashes_spoils_the_restore_points_again() {
    let site = with_fragile_topics(1);
    let cluster = &site.stage.cluster;
    cluster.ask(async |client| client.produce(1, "first", 0, "kept").await);
    let behind = || {
        site.wait(5);
        let status = cluster.ask(async |client| client.request(2, "GET", "/backup/status").await);
        status.contains("no leader with a majority")
    };
    cluster.stop_together(&[1]);
    assert!(!behind());
    cluster.revive(1);
    site.wait(1);
    cluster.crash(1, CrashKind::Kill);
    assert!(behind());
}

#[test]
fn writes_resume_after_a_stop_that_had_no_bucket() {
    let site = with_topics(Plan::new(1, 3, None));
    let cluster = &site.stage.cluster;
    site.set_isolated(true);
    let began = cluster.sim.now();
    cluster.stop_together(&[1, 2]);
    assert!(cluster.sim.now() < began + Duration::from_secs(5), "the stop waits for the bucket");
    site.set_isolated(false);
    [1, 2].into_iter().for_each(|node| cluster.revive(node));
    site.fill().unwrap();
    site.restored_whole().unwrap().compare(TIERED).unwrap();
}
