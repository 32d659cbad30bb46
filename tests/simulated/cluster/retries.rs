//! A producer has several batches in flight. The first one fails for a reason that has ended when
//! the second one arrives. The second one is neither appended nor refused with
//! OUT_OF_ORDER_SEQUENCE_NUMBER.
//!
//! Most tests have two producers: the partition knows one of them, and has nothing from the other.

use std::net::SocketAddr;
use std::time::Duration;

use kafka_protocol::messages::ProduceResponse;
use net::builder::BatchBuilder;
use net::client::Client;
use rt::sim::CrashKind;

use crate::cluster::client::{produce_request, ClusterClient};
use crate::cluster::ground::{Cluster, LIMIT, PORT};
use crate::cluster::transactional::Producer;
use crate::cluster::NOT_LEADER;

const UNKNOWN_TOPIC: i16 = 3;
const NOT_ENOUGH_REPLICAS: i16 = 19;
const OUT_OF_ORDER: i16 = 45;
const STORAGE_ERROR: i16 = 56;

const TOPIC: &str = "retried";
const KNOWN: i64 = 7;
const NEW: i64 = 8;
/// The producers, and the sequences of their batches that fail.
const FAILING: [(i64, i32); 2] = [(KNOWN, 1), (NEW, 0)];
const RESERVE_BYTES: u64 = 16 << 20;

/// The connection to one node on which both producers send.
struct Connection(Client);

impl Connection {
    /// Sends a batch of one record, and returns the error code.
    async fn send(&mut self, producer: i64, sequence: i32) -> i16 {
        self.send_to(TOPIC, 0, producer, sequence).await
    }

    async fn send_to(
        &mut self,
        topic: &str,
        partition: usize,
        producer: i64,
        sequence: i32,
    ) -> i16 {
        let batch = BatchBuilder::new().producer(producer, 0, sequence).record(0, None, None);
        let request = produce_request(topic, partition, batch.build().expect("a batch").bytes);
        code_of(self.0.call(&request, 10).await.expect("an answer"))
    }

    async fn send_failing_batches(&mut self, code: i16) {
        for (producer, sequence) in FAILING {
            assert_eq!(self.send(producer, sequence).await, code, "producer {producer}");
        }
    }

    /// The two batches after the failed one are refused until that one has been sent again.
    async fn assert_retries_come_first(&mut self) {
        for (producer, failed) in FAILING {
            for later in failed + 1..failed + 3 {
                let code = self.send(producer, later).await;
                assert_eq!(code, NOT_ENOUGH_REPLICAS, "producer {producer}, sequence {later}");
            }
            for again in failed..failed + 3 {
                let code = self.send(producer, again).await;
                assert_eq!(code, 0, "producer {producer}, sequence {again} again");
            }
            // A leader that had a predecessor refuses it once more.
            let code = self.send(producer, failed + 9).await;
            assert!([NOT_ENOUGH_REPLICAS, OUT_OF_ORDER].contains(&code), "a real gap: {code}");
            assert_eq!(self.send(producer, failed + 9).await, OUT_OF_ORDER, "a real gap");
        }
    }
}

fn code_of(response: ProduceResponse) -> i16 {
    response.responses[0].partition_responses[0].error_code
}

impl ClusterClient {
    async fn connect_to(&self, node: usize) -> Connection {
        let address = SocketAddr::new(self.addresses[node - 1], PORT);
        Connection(Client::connect(&self.shard, address, "test").await.expect("the node runs"))
    }

    /// Creates the topic with one partition. Node 1 leads it, and one producer has written to it.
    async fn create_topic(&self, replicas: i16) {
        assert_eq!(self.create(1, TOPIC, 1, replicas).await, 0);
        assert_eq!(self.leaders(1, TOPIC).await, [1]);
        assert_eq!(self.connect_to(1).await.send(KNOWN, 0).await, 0);
    }

    async fn await_leader(&self, node: usize) {
        while self.leaders(node, TOPIC).await != [node] {
            self.shard.sleep(Duration::from_millis(20)).await;
        }
    }
}

fn without_topic() -> Cluster {
    let cluster = Cluster::tuned(1, &[Duration::ZERO; 3], |options| {
        options.disk_reserve_bytes = RESERVE_BYTES;
    });
    cluster.await_starts(1);
    cluster.client(|client| async move { client.acquainted(3).await });
    cluster
}

fn with_topic(replicas: i16) -> Cluster {
    let cluster = without_topic();
    cluster.client(move |client| async move { client.create_topic(replicas).await });
    cluster
}

/// Node 2 refuses the failing batches, and becomes the leader after that.
fn with_a_new_leader() -> Cluster {
    let cluster = with_topic(3);
    cluster.client(|client| async move {
        client.in_sync(1, TOPIC, &[1, 2, 3]).await;
        client.connect_to(2).await.send_failing_batches(NOT_LEADER).await;
    });
    cluster.crash(1, CrashKind::Kill);
    cluster.client(|client| async move { client.await_leader(2).await });
    cluster
}

#[test]
fn retries_come_first_after_an_election() {
    with_a_new_leader().client(|client| async move {
        client.connect_to(2).await.assert_retries_come_first().await
    });
}

/// Clients give up a batch when its retries are used up, and need Kafka's response to the next one.
#[test]
fn a_producer_that_gives_up_a_batch_is_refused_only_once() {
    with_a_new_leader().client(|client| async move {
        let mut connection = client.connect_to(2).await;
        for ((producer, failed), as_kafka) in FAILING.into_iter().zip([OUT_OF_ORDER, 0]) {
            assert_eq!(connection.send(producer, failed + 1).await, NOT_ENOUGH_REPLICAS);
            assert_eq!(connection.send(producer, failed + 1).await, as_kafka);
        }
    });
}

/// Anybody may name a topic that does not exist, and any producer id.
#[test]
fn a_failure_in_another_partition_holds_nothing_up() {
    with_topic(1).client(|client| async move {
        let mut connection = client.connect_to(1).await;
        for (topic, partition) in [("missing", 0), (TOPIC, 1)] {
            assert_eq!(connection.send_to(topic, partition, NEW, 0).await, UNKNOWN_TOPIC);
        }
        assert_eq!(connection.send(NEW, 1).await, 0);
    });
}

#[test]
fn a_retry_at_another_node_holds_nothing_up() {
    let cluster = with_topic(3);
    cluster.client(|client| async move {
        client.connect_to(2).await.send_failing_batches(NOT_LEADER).await;
        client.connect_to(1).await.send_failing_batches(0).await;
        client.in_sync(1, TOPIC, &[1, 2, 3]).await;
        client.shard.sleep(Duration::from_secs(1)).await;
    });
    cluster.crash(1, CrashKind::Kill);
    cluster.client(|client| async move {
        client.await_leader(2).await;
        for (producer, failed) in FAILING {
            assert_eq!(
                client.connect_to(2).await.send(producer, failed + 1).await,
                0,
                "producer {producer}"
            );
        }
    });
}

#[test]
fn retries_come_first_at_a_new_replica() {
    with_topic(1).client(|client| async move {
        client.connect_to(2).await.send_failing_batches(NOT_LEADER).await;
        client.assign(1, TOPIC, 0, &[2]).await;
        client.await_leader(2).await;
        client.connect_to(2).await.assert_retries_come_first().await;
    });
}

/// The new leader has never seen the batches that were sent to the old one.
#[test]
fn retries_come_first_after_a_failure_at_the_old_leader() {
    for (replicas, assignment) in [(3, &[2, 1, 3][..]), (1, &[2])] {
        with_topic(replicas).client(move |client| async move {
            client.assign(1, TOPIC, 0, assignment).await;
            client.await_leader(2).await;
            client.connect_to(1).await.send_failing_batches(NOT_LEADER).await;
            client.connect_to(2).await.assert_retries_come_first().await;
        });
    }
}

#[test]
fn all_retries_come_first_after_several_failures_at_the_old_leader() {
    with_a_new_leader().client(|client| async move {
        let mut connection = client.connect_to(2).await;
        for (producer, failed) in FAILING {
            for (later, code) in [(0, 0), (2, NOT_ENOUGH_REPLICAS), (1, 0), (2, 0)] {
                assert_eq!(connection.send(producer, failed + later).await, code, "{producer}");
            }
        }
    });
}

#[test]
fn a_first_leader_refuses_no_batch_for_an_earlier_one() {
    with_topic(3).client(|client| async move {
        let mut connection = client.connect_to(1).await;
        assert_eq!(connection.send(KNOWN, 5).await, OUT_OF_ORDER);
        assert_eq!(connection.send(NEW, 5).await, 0);
    });
}

/// Its state has expired.
#[test]
fn a_forgotten_producer_is_refused_only_once() {
    with_a_new_leader().client(|client| async move {
        let mut connection = client.connect_to(2).await;
        for (sequence, code) in [(5, NOT_ENOUGH_REPLICAS), (6, NOT_ENOUGH_REPLICAS), (5, 0), (6, 0)]
        {
            assert_eq!(connection.send(NEW, sequence).await, code, "sequence {sequence}");
        }
    });
}

#[test]
fn retries_come_first_after_a_lack_of_replicas() {
    let cluster = with_topic(3);
    cluster.client(|client| async move { client.set(1, TOPIC, "min.insync.replicas", "3").await });
    cluster.crash(3, CrashKind::Kill);
    cluster.client(|client| async move {
        client.in_sync(1, TOPIC, &[1, 2]).await;
        // The partition counts its replicas a little later than Metadata shows them.
        client.shard.sleep(Duration::from_secs(2)).await;
        client.connect_to(1).await.send_failing_batches(NOT_ENOUGH_REPLICAS).await;
        client.set(1, TOPIC, "min.insync.replicas", "2").await;
        client.connect_to(1).await.assert_retries_come_first().await;
    });
}

#[test]
fn retries_come_first_after_a_truncation() {
    let cluster = with_topic(3);
    cluster.isolate(1);
    cluster.client(|client| async move {
        let client = &client;
        let appends = FAILING.map(|(producer, sequence)| async move {
            client.connect_to(1).await.send(producer, sequence).await
        });
        assert_eq!(rt::join_all(appends).await, [NOT_LEADER; 2]);
        client.leaders_but(2, TOPIC, 1).await;
    });
    cluster.sim.heal_all();
    cluster.client(|client| async move {
        client.await_leader(1).await;
        client.connect_to(1).await.assert_retries_come_first().await;
    });
}

/// The shard of the connection refuses the batches, and the one of the partition never sees them.
#[test]
fn retries_come_first_after_a_full_disk() {
    const NOTICED_AFTER: Duration = Duration::from_secs(2);
    let cluster = with_topic(1);
    let space = cluster.disk(1).space();
    cluster.disk(1).set_capacity(space.total_bytes - space.available_bytes + RESERVE_BYTES / 2);
    cluster.sim.run_for(NOTICED_AFTER);
    let done = cluster.begin_client(|client| async move {
        let mut connection = client.connect_to(1).await;
        connection.send_failing_batches(STORAGE_ERROR).await;
        client.shard.sleep(2 * NOTICED_AFTER).await;
        connection.assert_retries_come_first().await;
    });
    cluster.sim.run_for(NOTICED_AFTER);
    cluster.disk(1).set_capacity(space.total_bytes);
    assert!(cluster.sim.run_until(|_| done.get(), LIMIT), "the client hangs");
}

#[test]
fn retries_come_first_in_a_new_topic() {
    without_topic().client(|client| async move {
        let mut connection = client.connect_to(1).await;
        connection.send_failing_batches(UNKNOWN_TOPIC).await;
        client.create_topic(3).await;
        connection.assert_retries_come_first().await;
    });
}

#[test]
fn retries_come_first_after_a_silent_transaction_coordinator() {
    let cluster = with_topic(1);
    let batches = cluster.ask(async |client| {
        let mut name = String::from("x");
        while client.transaction_coordinator(&name).await == 1 {
            name.push('x');
        }
        let mut producer = Producer::start(&client, &name, true).await;
        let mut next = || producer.produce_request(TOPIC, &[("key".to_owned(), None)]);
        [next(), next()]
    });
    let assert_response = |batch: usize, code: i16| {
        let request = batches[batch].clone();
        cluster.client(move |client| async move {
            assert_eq!(code_of(client.call(1, &request, 12).await), code)
        });
    };
    cluster.isolate(1);
    assert_response(0, NOT_ENOUGH_REPLICAS);
    cluster.sim.heal_all();
    cluster.sim.run_for(Duration::from_secs(10));
    for (batch, code) in [(1, NOT_ENOUGH_REPLICAS), (0, 0), (1, 0)] {
        assert_response(batch, code);
    }
}
