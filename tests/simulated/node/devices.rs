//! A whole node on the models of devices: the latency beside housekeeping, and that nothing starves.
//!
//! The simulator moves real bytes, so `rt/tests/rt/scheduler.rs` covers the fast models and many shards.
//! Only virtual time is judged.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use net::builder::BatchBuilder;
use rt::sim::{DeviceModel, NodeId, SimOptions, Simulation};
use rt::Mutation;
use shards::Broker;

use crate::node::talk::{self, add_broker, begin_client, create, run_client, PRODUCE_VERSION};

const SECOND: Duration = Duration::from_secs(1);
const BATCH_BYTES: usize = 16_000;
const PARTITIONS: i32 = 4;

struct Node {
    sim: Simulation,
    id: NodeId,
    address: SocketAddr,
    broker: Broker,
    batch_bytes: usize,
}

impl Node {
    fn start(model: DeviceModel, settings: &'static [(&str, &str)]) -> Node {
        // The network must not add to the latencies.
        let network =
            SimOptions { net_fragment: false, net_delay_ns: (1000, 2000), ..SimOptions::default() };
        let sim = Simulation::new(1, network);
        let options = move || {
            let partitions = PARTITIONS.to_string();
            let own = [("num.partitions", partitions.as_str()), ("log.retention.ms", "-1")];
            let mut options = talk::options(&[&own[..], settings].concat());
            options.wal_budget_bytes = 64 << 20;
            options.wal_file_bytes = Some(4 << 20);
            options.cache_bytes = 32 << 20;
            options
        };
        let started = Rc::new(Cell::new(None));
        let slot = started.clone();
        let (id, address) =
            add_broker(&sim, 1, options, async move |broker| slot.set(Some(broker.clone())));
        run_client(&sim, address, async |_, client| create(client).await);
        sim.run_for(10 * SECOND);
        sim.disk(id).set_model(model);
        Node { sim, id, address, broker: started.take().unwrap(), batch_bytes: BATCH_BYTES }
    }

    /// Each producer sends a batch in each `interval`, or as fast as it can. Returns the sorted latencies.
    fn load(&self, producers: u32, interval: Duration, time: Duration) -> Vec<Duration> {
        let latencies = Rc::new(RefCell::new(Vec::new()));
        let (seen, address, batch_bytes) = (latencies.clone(), self.address, self.batch_bytes);
        begin_client(&self.sim, address, async move |shard, _| {
            let (shard, seen, end) = (&shard, &seen, shard.now() + time);
            let produce = async |number: u32| {
                let mut client = talk::connect(shard, address).await;
                let batch =
                    BatchBuilder::new().record(1_000, Some(b"key"), Some(&vec![0; batch_bytes]));
                let request = talk::produce_request(
                    number as i32 % PARTITIONS,
                    60_000,
                    batch.build().unwrap().bytes,
                );
                let mut due = shard.now() + interval * number / producers;
                while due < end && shard.now() < end {
                    shard.sleep_until(due).await;
                    let began = shard.now();
                    let response = client.call(&request, PRODUCE_VERSION).await.unwrap();
                    assert_eq!(requests::produced(&response).0, 0);
                    seen.borrow_mut().push(shard.now() - began);
                    due = due + interval;
                }
            };
            rt::join_all((0..producers).map(produce)).await;
        });
        self.sim.run_for(time);
        let mut latencies = latencies.take();
        latencies.sort();
        latencies
    }

    fn kept_files(&self) -> usize {
        let files = self.sim.disk(self.id).files();
        files
            .iter()
            .filter(|file| file.extension().is_some_and(|extension| extension == "kept"))
            .count()
    }
}

#[test]
fn flushes_add_little_to_the_tail_latency() {
    for (name, model) in
        [("cloud", DeviceModel::CLOUD_VOLUME), ("virtual", DeviceModel::VIRTUAL_DISK)]
    {
        let node = Node::start(model, &[]);
        let transfer = SECOND.mul_f64(BATCH_BYTES as f64 / model.bytes_per_second as f64);
        // A tenth of the bandwidth, for 20 MB.
        let latencies = node.load(8, transfer * 80, transfer * 12_500);
        let p99 = latencies[latencies.len() * 99 / 100];
        let ratio = p99.as_secs_f64() / (model.latency + transfer).as_secs_f64();
        println!("{name}: the p99 is {ratio:.1} times the latency of the device");
        assert!(ratio <= 4.0 && node.kept_files() == 0, "{name}: {ratio}");
        assert!(node.broker.partition_table().storage().context().stats().flushed_bytes > 7 << 20);
    }
}

#[test]
fn rounds_keep_up_with_staged_batches() {
    let node = Node { batch_bytes: 500_000, ..Node::start(DeviceModel::CLOUD_VOLUME, &[]) };
    node.load(8, Duration::ZERO, 2 * SECOND);
    let stats = node.broker.partition_table().storage().context().stats();
    assert!(stats.staged_bytes > 150 << 20 && stats.dirty_bytes < 64 << 20, "{stats:?}");
}

/// Overloads a slow disk. Returns what has made no progress meanwhile.
fn starved(mutation: Option<Mutation>) -> Vec<&'static str> {
    let settings = &[
        ("log.cleanup.policy", "compact"),
        ("log.segment.bytes", "1048576"),
        ("log.cleaner.backoff.ms", "500"),
    ];
    let slow = DeviceModel {
        latency: SECOND / 500,
        bytes_per_second: 4_000_000,
        ..DeviceModel::VIRTUAL_DISK
    };
    let node = Node::start(slow, settings);
    mutation.inspect(|mutation| node.sim.mutate(*mutation));
    let context = node.broker.partition_table().storage().context();
    node.load(16, Duration::ZERO, 15 * SECOND);
    assert!(node.kept_files() > 0, "the disk is saturated");
    let progress = || {
        let stats = context.stats();
        [
            node.broker.wal().stats().recycled_files,
            stats.compaction_passes,
            node.broker.stats().scrubbed_bytes(),
        ]
    };
    let before = progress();
    begin_client(&node.sim, node.address, async |_, client| {
        client.call(&requests::set_config((4, ""), "wal.keep.files", "never"), 1).await.unwrap();
    });
    let mut starved = Vec::new();
    for _ in 0..40 {
        assert!(!node.load(16, Duration::ZERO, 10 * SECOND).is_empty());
        let after = progress();
        let names = ["the WAL", "compaction", "the scrub"].into_iter().enumerate();
        let still = names.filter(|(at, _)| after[*at] == before[*at]).map(|(_, name)| name);
        starved = still.chain((context.kept().links > 0).then_some("filling")).collect();
        if starved.is_empty() {
            break;
        }
    }
    starved
}

#[test]
fn no_class_starves_on_an_overloaded_disk() {
    assert_eq!(starved(None), [""; 0]);
}

#[test]
#[ignore = "long: .ci/run sim-long runs it"]
fn a_class_that_starves_is_revealed() {
    let starved = starved(Some(Mutation::StarveMaintenance));
    assert!(starved.contains(&"filling"), "{starved:?}");
}
