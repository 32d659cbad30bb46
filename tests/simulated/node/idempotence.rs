//! What a partition remembers of its producers: whatever their clocks say, however many there are,
//! through restarts, and for as long as the configuration says now.

use std::cell::Cell;
use std::future::Future;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, ProduceRequest};
use kafka_protocol::protocol::StrBytes;
use net::builder::BatchBuilder;
use net::client::Client;
use rt::sim::{CrashKind, NodeId, World, WorldOptions};
use rt::Shard;
use shards::config::{Options, Settings};
use shards::metadata;

use crate::node::talk::{
    self, connect, create, produce_request, told, LIMIT, PORT, PRODUCE_VERSION,
};

const MINUTE: Duration = Duration::from_secs(60);
const DAY_MS: i64 = 86_400_000;
const OUT_OF_ORDER: i16 = 45;

struct Stage {
    world: World,
    node: NodeId,
}

impl Stage {
    /// A broker whose partitions forget producers after an hour.
    fn new() -> Stage {
        let world = World::new(1, WorldOptions::default());
        let node = world.add_node("broker", 1, |shard| async move {
            let mut options = Options::new(metadata::NodeId(1), PathBuf::from("/data"));
            let settings = Settings::new(metadata::NodeId(1));
            let hour = settings.with("producer.id.expiration.ms", "3600000");
            options.settings = hour.expect("a known setting");
            options.wal_file_bytes = Some(128 << 10);
            options.wal_budget_bytes = 1 << 20;
            options.disk_reserve_bytes = 0;
            let started = bootstrap::start(&shard, &Arc::new(options), |_| {}).await;
            let _broker = started.expect("the node starts");
            std::future::pending::<()>().await
        });
        let stage = Stage { world, node };
        stage.talk(|_, mut client| async move { create(&mut client).await });
        stage
    }

    /// Has a client of its own say something, and waits until it is through.
    fn talk<F: Future<Output = ()>>(&self, what: impl Fn(Shard, Client) -> F + 'static) {
        let address = SocketAddr::new(self.world.address(self.node), PORT);
        let (done, what) = (Rc::new(Cell::new(false)), Rc::new(what));
        let over = done.clone();
        self.world.add_node("client", 1, move |shard: Shard| {
            let (over, what) = (over.clone(), what.clone());
            async move {
                let client = connect(&shard, address).await;
                what(shard, client).await;
                over.set(true);
            }
        });
        assert!(self.world.run_until(|_| done.get(), LIMIT), "the conversation hangs");
    }

    fn restart(&self, kind: CrashKind) {
        self.world.crash(self.node, kind);
        self.world.restart(self.node);
    }

    /// Code and offset of a batch with one record, told to partition 0.
    fn produce(&self, producer: i64, sequence: i32, timestamp_ms: i64) -> (i16, i64) {
        let answer = Rc::new(Cell::new((0, 0)));
        let told = answer.clone();
        self.talk(move |_, mut client| {
            let told = told.clone();
            async move {
                let answer = talk::produce(&mut client, batch(producer, sequence, timestamp_ms));
                let answer = answer.await;
                told.set((answer.error_code, answer.base_offset));
            }
        });
        answer.get()
    }

    /// Sets it for all brokers while they run.
    fn expire_after(&self, time: &'static str) {
        self.talk(move |_, mut client| async move {
            const BROKER_RESOURCE: i8 = 4;
            let config = AlterableConfig::default()
                .with_name(StrBytes::from_static_str("producer.id.expiration.ms"))
                .with_value(Some(StrBytes::from_static_str(time)));
            let resource = AlterConfigsResource::default()
                .with_resource_type(BROKER_RESOURCE)
                .with_configs(vec![config]);
            let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
            let answer = client.call(&request, 0).await.expect("an answer");
            assert_eq!(answer.responses[0].error_code, 0);
        });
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
        stage.world.run_for(3 * MINUTE);
        stage.world.jump_wall_clock(stage.node, jump_ms);
        stage.world.run_for(3 * MINUTE);
        assert_eq!(stage.produce(7, 9, DAY_MS).0, OUT_OF_ORDER);
    }
    // Nor does the hour begin anew with each start.
    for _ in 0..5 {
        stage.restart(CrashKind::PowerCut);
        stage.world.run_for(8 * MINUTE);
    }
    assert_eq!(stage.produce(7, 0, DAY_MS), (0, 0));
    assert_eq!(stage.produce(8, 0, DAY_MS), (0, 1));
    stage.world.run_for(20 * MINUTE);
    assert_eq!(stage.produce(7, 9, DAY_MS), (0, 2), "silent for more than an hour");
    assert_eq!(stage.produce(8, 9, DAY_MS).0, OUT_OF_ORDER);
    stage.restart(CrashKind::Kill);
    assert_eq!(stage.produce(8, 0, DAY_MS), (0, 1), "what is replayed forgets nobody else");
    assert_eq!(stage.produce(7, 0, DAY_MS).0, OUT_OF_ORDER, "its first life is forgotten");
}

/// A host that comes up with a wrong time, or a long time without a broker: producers that wait for
/// an answer get it first.
#[test]
fn after_a_long_time_without_a_leader_a_retry_comes_first() {
    let stage = Stage::new();
    assert_eq!(stage.produce(7, 0, DAY_MS), (0, 0));
    stage.world.run_for(5 * MINUTE);
    stage.world.crash(stage.node, CrashKind::PowerCut);
    stage.world.jump_wall_clock(stage.node, 30 * DAY_MS);
    stage.world.restart(stage.node);
    stage.world.run_for(5 * MINUTE);
    assert_eq!(stage.produce(7, 0, DAY_MS), (0, 0));
    stage.world.run_for(10 * MINUTE);
    assert_eq!(stage.produce(7, 9, DAY_MS), (0, 1), "it had its time");
}

#[test]
fn another_expiration_time_counts_for_partitions_that_are_open() {
    let stage = Stage::new();
    assert_eq!(stage.produce(7, 0, DAY_MS), (0, 0));
    stage.world.run_for(3 * MINUTE);
    assert_eq!(stage.produce(7, 9, DAY_MS).0, OUT_OF_ORDER);
    stage.expire_after("5000");
    stage.world.run_for(3 * MINUTE);
    assert_eq!(stage.produce(7, 9, DAY_MS), (0, 1));
}

/// Their state is longer than a file of the log.
#[test]
fn many_producers_stop_nothing() {
    const PRODUCERS: i64 = 800;
    const IN_FLIGHT: usize = 100;
    let stage = Stage::new();
    stage.talk(|_, mut client| async move {
        let batches = (0..5).flat_map(|sequence| (0..PRODUCERS).map(move |id| (id, sequence)));
        let mut in_flight = 0;
        for (id, sequence) in batches {
            let request = produce_request(0, 5000, batch(id, sequence, 0));
            client.send(&request, PRODUCE_VERSION).await.expect("sent");
            in_flight += 1;
            if in_flight == IN_FLIGHT {
                answered(&mut client).await;
                in_flight -= 1;
            }
        }
        for _ in 0..in_flight {
            answered(&mut client).await;
        }
    });
    for kind in [CrashKind::PowerCut, CrashKind::Kill] {
        // Rounds of flushes, and so checkpoints.
        stage.world.run_for(MINUTE / 3);
        for id in [0, 399, 799] {
            assert_eq!(stage.produce(id, 4, 0), (0, 4 * PRODUCERS + id), "{kind:?}");
            assert_eq!(stage.produce(id, 6, 0).0, OUT_OF_ORDER);
        }
        stage.restart(kind);
    }
}

async fn answered(client: &mut Client) {
    let answer = client.receive::<ProduceRequest>(PRODUCE_VERSION).await.expect("an answer");
    assert_eq!(told(answer).error_code, 0);
}
