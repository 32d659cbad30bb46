//! What a partition remembers of its producers: whatever their clocks say, however many there are,
//! through restarts, and for as long as the configuration says now.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::ProduceRequest;
use net::builder::BatchBuilder;
use net::client::Client;
use requests::ALL_BROKERS;
use rt::sim::{CrashKind, NodeId, SimOptions, Simulation};
use rt::Shard;

use crate::node::talk::{
    self, add_broker, create, produce_request, run_client, told, PRODUCE_VERSION,
};

const MINUTE: Duration = Duration::from_secs(60);
const DAY_MS: i64 = 86_400_000;
const OUT_OF_ORDER: i16 = 45;

struct Stage {
    sim: Simulation,
    node: NodeId,
    address: SocketAddr,
}

impl Stage {
    /// A broker whose partitions forget producers after an hour.
    fn new() -> Stage {
        let sim = Simulation::new(1, SimOptions::default());
        let options = || {
            let mut options = talk::options(&[("producer.id.expiration.ms", "3600000")]);
            options.wal_file_bytes = Some(128 << 10);
            options.wal_budget_bytes = 1 << 20;
            options
        };
        let (node, address) = add_broker(&sim, 1, options, async |_| {});
        let stage = Stage { sim, node, address };
        stage.talk(async |_, client| create(client).await);
        stage
    }

    /// Has a client of its own say something, and waits until it is through.
    fn talk<T: 'static>(&self, what: impl AsyncFnOnce(&Shard, &mut Client) -> T + 'static) -> T {
        run_client(&self.sim, self.address, what)
    }

    fn restart(&self, kind: CrashKind) {
        self.sim.crash(self.node, kind);
        self.sim.restart(self.node);
    }

    /// Code and offset of a batch with one record, told to partition 0.
    fn produce(&self, producer: i64, sequence: i32, timestamp_ms: i64) -> (i16, i64) {
        let batch = batch(producer, sequence, timestamp_ms);
        let response = self.talk(async move |_, client| talk::produce(client, batch).await);
        (response.error_code, response.base_offset)
    }

    /// Sets it for all brokers while they run.
    fn expire_after(&self, time: &'static str) {
        let request = requests::set_config(ALL_BROKERS, "producer.id.expiration.ms", time);
        let response = self.talk(async move |_, client| client.call(&request, 0).await);
        assert_eq!(response.expect("an answer").responses[0].error_code, 0);
    }
}

fn batch(producer: i64, sequence: i32, timestamp_ms: i64) -> Bytes {
    let builder = BatchBuilder::new().producer(producer, 0, sequence);
    builder.record(timestamp_ms, None, Some(b"value")).build().expect("a batch").bytes
}

/// One producer copies old data, another one has new data: the first is not silent for that.
#[test]
fn a_retry_is_recognised_whatever_the_timestamps_say() {
    let stage = Stage::new();
    assert_eq!(stage.produce(7, 0, DAY_MS), (0, 0));
    assert_eq!(stage.produce(8, 0, 400 * DAY_MS), (0, 1));
    assert_eq!(stage.produce(7, 0, DAY_MS), (0, 0), "the retry is answered with its original");
    assert_eq!(stage.produce(7, 1, DAY_MS), (0, 2));
    for kind in [CrashKind::Kill, CrashKind::PowerCut] {
        stage.restart(kind);
        assert_eq!(stage.produce(7, 1, DAY_MS), (0, 2), "after a restart as well");
    }
}

#[test]
fn a_producer_expires_by_the_leaders_time_only() {
    let stage = Stage::new();
    assert_eq!(stage.produce(7, 0, DAY_MS), (0, 0));
    // A host whose time is set anew makes nobody silent for longer.
    for jump_ms in [3 * DAY_MS, -3 * DAY_MS] {
        stage.sim.run_for(3 * MINUTE);
        stage.sim.jump_wall_clock(stage.node, jump_ms);
        stage.sim.run_for(3 * MINUTE);
        assert_eq!(stage.produce(7, 9, DAY_MS).0, OUT_OF_ORDER);
    }
    // Nor does the hour begin anew with each start.
    for _ in 0..5 {
        stage.restart(CrashKind::PowerCut);
        stage.sim.run_for(8 * MINUTE);
    }
    assert_eq!(stage.produce(7, 0, DAY_MS), (0, 0));
    assert_eq!(stage.produce(8, 0, DAY_MS), (0, 1));
    stage.sim.run_for(20 * MINUTE);
    assert_eq!(stage.produce(7, 9, DAY_MS), (0, 2), "silent for more than an hour");
    assert_eq!(stage.produce(8, 9, DAY_MS).0, OUT_OF_ORDER);
    stage.restart(CrashKind::Kill);
    assert_eq!(stage.produce(8, 0, DAY_MS), (0, 1), "what is replayed forgets nobody else");
    assert_eq!(stage.produce(7, 0, DAY_MS).0, OUT_OF_ORDER, "its first life is forgotten");
}

/// A host that comes up with a wrong time, or a long time without a broker: producers that wait for
/// a response get it first.
#[test]
fn after_a_long_time_without_a_leader_a_retry_comes_first() {
    let stage = Stage::new();
    assert_eq!(stage.produce(7, 0, DAY_MS), (0, 0));
    stage.sim.run_for(5 * MINUTE);
    stage.sim.crash(stage.node, CrashKind::PowerCut);
    stage.sim.jump_wall_clock(stage.node, 30 * DAY_MS);
    stage.sim.restart(stage.node);
    stage.sim.run_for(5 * MINUTE);
    assert_eq!(stage.produce(7, 0, DAY_MS), (0, 0));
    stage.sim.run_for(10 * MINUTE);
    assert_eq!(stage.produce(7, 9, DAY_MS), (0, 1), "it had its time");
}

#[test]
fn another_expiration_time_counts_for_partitions_that_are_open() {
    let stage = Stage::new();
    assert_eq!(stage.produce(7, 0, DAY_MS), (0, 0));
    stage.sim.run_for(3 * MINUTE);
    assert_eq!(stage.produce(7, 9, DAY_MS).0, OUT_OF_ORDER);
    stage.expire_after("5000");
    stage.sim.run_for(3 * MINUTE);
    assert_eq!(stage.produce(7, 9, DAY_MS), (0, 1));
}

/// Their state is longer than a file of the log.
#[test]
fn many_producers_stop_nothing() {
    const PRODUCERS: i64 = 800;
    const IN_FLIGHT: usize = 100;
    let stage = Stage::new();
    stage.talk(async |_, client| {
        let batches = (0..5).flat_map(|sequence| (0..PRODUCERS).map(move |id| (id, sequence)));
        let mut in_flight = 0;
        for (id, sequence) in batches {
            let request = produce_request(0, 5000, batch(id, sequence, 0));
            client.send(&request, PRODUCE_VERSION).await.expect("sent");
            in_flight += 1;
            if in_flight == IN_FLIGHT {
                await_response(client).await;
                in_flight -= 1;
            }
        }
        for _ in 0..in_flight {
            await_response(client).await;
        }
    });
    for kind in [CrashKind::PowerCut, CrashKind::Kill] {
        // Rounds of flushes, and so checkpoints.
        stage.sim.run_for(MINUTE / 3);
        for id in [0, 399, 799] {
            assert_eq!(stage.produce(id, 4, 0), (0, 4 * PRODUCERS + id), "{kind:?}");
            assert_eq!(stage.produce(id, 6, 0).0, OUT_OF_ORDER);
        }
        stage.restart(kind);
    }
}

async fn await_response(client: &mut Client) {
    let response = client.receive::<ProduceRequest>(PRODUCE_VERSION).await.expect("an answer");
    assert_eq!(told(response).error_code, 0);
}
