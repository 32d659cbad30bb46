//! A recovery loses a transaction's marker, or its coordinator's records. The producer keeps its epoch from one
//! transaction to the next, as librdkafka does, unless a test says otherwise.

use std::time::Duration;

use rt::sim::CrashKind;
use shards::coordinators::transactions::TRANSACTIONS_TOPIC;

use crate::cluster::client::ClusterClient;
use crate::cluster::ground::Cluster;
use crate::cluster::operators::UNCLEAN;
use crate::cluster::transactional::{Producer, Record};

const SECOND: Duration = Duration::from_secs(1);
const TOPIC: &str = "spread";
const PRODUCER_FENCED: i16 = 90;

/// A cluster with one partition, and a producer that has committed `first` there.
struct Stage {
    cluster: Cluster,
    producer: Producer,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Send(&'static str),
    Commit,
    Abort,
    /// A new instance of the application.
    Restart,
}
use Step::*;

impl Stage {
    fn new(nodes: usize, on: &'static [i32], coordinators: &'static [i32], bumps: bool) -> Stage {
        let cluster = Cluster::tuned(1, &vec![Duration::ZERO; nodes], |options| {
            let settings = options.settings.clone();
            options.settings = settings.with("transaction.state.log.num.partitions", "1").unwrap();
            options.replica_recovery.refill_replicas = false;
        });
        cluster.await_starts(1);
        let producer = cluster.ask(async move |client| {
            client.acquainted(nodes).await;
            client.voters(1, nodes).await;
            assert_eq!(client.create(1, TOPIC, 1, 1).await, 0);
            client.transaction_coordinator("t").await;
            client.assign(1, TRANSACTIONS_TOPIC, 0, coordinators).await;
            client.assign(1, TOPIC, 0, on).await;
            client.moved(1, on).await;
            client.in_sync(1, TRANSACTIONS_TOPIC, coordinators).await;
            client.shows(1, "/cluster/moves", r#""partitions":0"#).await;
            started(&client, bumps).await
        });
        let mut stage = Stage { cluster, producer };
        stage.run(&[Send("first"), Commit]).unwrap();
        stage
    }

    /// Afterwards all running replicas have what the steps have written.
    fn run(&mut self, steps: &[Step]) -> Result<(), i16> {
        let (producer, steps) = (self.producer.clone(), steps.to_vec());
        let (producer, outcome) = self.cluster.ask(async move |client| {
            let mut producer = producer.on(&client);
            for step in steps {
                let outcome = match step {
                    Send(key) => producer.send(TOPIC, &[record(key)]).await,
                    Commit => producer.end(true).await,
                    Abort => producer.end(false).await,
                    Restart => {
                        producer = started(&client, producer.bumps).await;
                        Ok(())
                    }
                };
                if outcome.is_err() {
                    return (producer, outcome);
                }
            }
            (producer, Ok(()))
        });
        self.producer = producer;
        self.cluster.sim.run_for(SECOND);
        outcome
    }

    fn crash(&self, nodes: &[usize]) {
        nodes.iter().for_each(|node| self.cluster.crash(*node, CrashKind::Kill));
    }

    /// Node 3 misses these steps, and is the only one of the first three that runs afterwards.
    fn lose(&mut self, steps: &[Step]) {
        self.crash(&[3]);
        self.run(steps).unwrap();
        self.crash(&[1, 2]);
    }

    fn recover(&self, topic: &'static str) {
        self.cluster.client(move |client| async move {
            let path = format!("/admin/recover-partition?topic={topic}");
            let plan = client.post(5, &path).await;
            let token = &plan.split_once(r#""confirm":""#).expect("a token").1[..8];
            let done = client.post(5, &format!("{path}&confirm={token}")).await;
            assert!(done.contains(r#""recovered":true"#), "{plan} {done}");
        });
    }

    /// The keys that a read_committed consumer gets from a node, and whether a transaction holds it back.
    fn read(&self, node: usize) -> (String, bool) {
        self.cluster.sim.run_for(10 * SECOND);
        self.cluster.ask(async move |client| {
            let read = client.read_committed(node, TOPIC, 0).await.expect("the node serves it");
            let keys = Vec::from_iter(read.records.into_iter().map(|(key, _)| key));
            (keys.join(" "), read.last_stable_offset < read.high_watermark)
        })
    }
}

/// Two of them fill a block of a segment.
fn record(key: &str) -> Record {
    (key.to_owned(), Some(".".repeat(3_000)))
}

async fn started(client: &ClusterClient, bumps: bool) -> Producer {
    let mut producer = Producer::new(client, "t", bumps);
    producer.timeout = 900 * SECOND;
    producer.init().await.unwrap();
    producer
}

/// `doubt` is in an open transaction when the replica that stays misses the `lost` steps.
fn recovered(bumps: bool, lost: &[Step], later: &[Step], expected: &str) {
    let mut stage = Stage::new(5, &[1, 2, 3], &[4], bumps);
    stage.run(&[Send("doubt")]).unwrap();
    stage.lose(lost);
    stage.cluster.revive(3);
    match bumps {
        true => stage.cluster.client(|client| async move { _ = client.elect(5, UNCLEAN).await }),
        false => stage.recover(TOPIC),
    }
    stage.run(later).unwrap();
    assert_eq!(stage.read(3), (expected.to_owned(), false), "{lost:?}, then {later:?}");
}

#[test]
fn a_lost_abort_is_not_completed_by_the_next_commit() {
    for bumps in [false, true] {
        recovered(bumps, &[Abort], &[Send("next"), Commit], "first next");
    }
}

#[test]
fn a_lost_commit_is_not_completed_by_the_next_abort() {
    recovered(false, &[Commit], &[Send("next"), Abort], "first doubt");
    recovered(true, &[Commit], &[Restart], "first doubt");
}

#[test]
fn the_outcome_of_a_later_transaction_is_not_used() {
    recovered(false, &[Abort, Send("lost"), Commit], &[], "first");
    recovered(false, &[Abort, Send("lost")], &[Commit], "first");
}

#[test]
fn an_ongoing_transaction_continues_after_a_recovery() {
    recovered(false, &[], &[Send("next"), Commit], "first doubt next");
}

#[test]
fn a_transaction_waits_for_its_coordinator() {
    let mut stage = Stage::new(5, &[1, 2, 3], &[1], false);
    stage.run(&[Send("doubt")]).unwrap();
    stage.lose(&[Commit]);
    stage.cluster.revive(3);
    stage.recover(TOPIC);
    assert_eq!(stage.read(3), ("first".to_owned(), true));
    stage.cluster.revive(1);
    assert_eq!(stage.read(3), ("first doubt".to_owned(), false));
}

/// The coordinator knows only the later transaction.
#[test]
fn a_corrupt_replica_that_is_given_up_passes_on_its_marker() {
    let mut stage = Stage::new(5, &[1, 2, 3, 4], &[5], false);
    stage.run(&[Send("doubt")]).unwrap();
    stage.crash(&[2]);
    stage.run(&[Commit, Send("lost"), Abort]).unwrap();
    stage.cluster.stop(3);
    assert_eq!(stage.cluster.corrupt_segments(3), 1);
    stage.cluster.revive(3);
    stage
        .cluster
        .client(|client| async move { drop(client.shows(3, "/health", "cannot be read").await) });
    stage.crash(&[1, 4]);
    stage.cluster.revive(2);
    stage.recover(TOPIC);
    assert_eq!(stage.read(2), ("first doubt".to_owned(), false));
}

/// The coordinator is set back too, and takes the transaction for ongoing.
#[test]
fn a_forced_bootstrap_does_not_join_two_transactions() {
    let mut stage = Stage::new(3, &[1, 2, 3], &[1, 2, 3], false);
    stage.run(&[Send("doubt")]).unwrap();
    stage.lose(&[Abort]);
    stage.cluster.force(3, 0);
    assert_eq!(stage.run(&[Send("next"), Commit]), Err(PRODUCER_FENCED));
    stage.run(&[Restart, Send("last"), Commit]).unwrap();
    assert_eq!(stage.read(3), ("first last".to_owned(), false));
}

#[test]
fn an_ongoing_transaction_can_commit_after_a_forced_bootstrap() {
    let mut stage = Stage::new(3, &[1, 2, 3], &[1, 2, 3], false);
    stage.run(&[Send("doubt")]).unwrap();
    stage.lose(&[]);
    stage.cluster.force(3, 0);
    assert_eq!(stage.read(3), ("first".to_owned(), true));
    stage.run(&[Commit]).unwrap();
    assert_eq!(stage.read(3), ("first doubt".to_owned(), false));
}

#[test]
fn a_transaction_that_its_coordinator_has_lost_is_aborted_and_cannot_commit() {
    for coordinators in [&[1, 2, 3][..], &[1]] {
        let mut stage = Stage::new(5, &[4], coordinators, false);
        stage.lose(&[Send("doubt")]);
        stage.cluster.revive(3);
        stage.recover(TRANSACTIONS_TOPIC);
        assert_eq!(stage.read(4), ("first".to_owned(), false));
        assert!(stage.run(&[Commit]).is_err());
        stage.run(&[Restart, Send("last"), Commit]).unwrap();
        assert_eq!(stage.read(4), ("first last".to_owned(), false));
    }
}
