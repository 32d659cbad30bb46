//! One node in the simulator, with a modelled core for each shard and modelled NVMe disks.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use rt::disk::{Class, Disk};
use rt::sim::{CpuModel, CpuUse, DeviceModel, NodeId, SimOptions, Simulation};
use rt::{Instant, ShardId};
use shards::config::Options;
use shards::Broker;

use crate::load::Load;

/// These costs are fitted to the results of `hosts check`.
const CPU: CpuModel = CpuModel {
    poll: Duration::from_nanos(2_300),
    wake_up: Duration::from_micros(15),
    mebibyte: Duration::from_micros(185),
};
const REQUEST: Duration = Duration::from_nanos(2_200);
const BATCH: Duration = Duration::from_nanos(2_300);

/// The size of the WAL, the cache and the request memory. The WAL is far below its default, so that a
/// short run cannot hide a flush that falls behind. The limit is for the simulator's own memory.
pub(crate) fn budget_bytes(shards: u16) -> u64 {
    (u64::from(shards) << 26).min(2 << 30)
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Host {
    pub shards: u16,
    pub disks: u16,
    pub partitions_per_shard: usize,
}

/// The difference between the end and the start of the measured period.
pub(crate) struct Outcome {
    pub time: Duration,
    pub batches: u64,
    pub cpu: CpuUse,
    pub written_bytes: u64,
    pub frames: u64,
}

struct Node {
    sim: Simulation,
    id: NodeId,
    brokers: Rc<RefCell<BTreeMap<ShardId, Broker>>>,
    acknowledged: Rc<Cell<u64>>,
}

/// Runs the load for this many batches to warm up, and measures as many again.
pub(crate) fn run(host: Host, load: Load, batches: u64) -> Outcome {
    let node = Node::start(host, load);
    let totals_after = |batches| {
        let is_done = |_: &Simulation| node.acknowledged.get() >= batches;
        assert!(node.sim.run_until(is_done, Duration::from_secs(3600)), "the load has stopped");
        node.totals()
    };
    let (before, after) = (totals_after(batches), totals_after(2 * batches));
    Outcome {
        time: after.time - before.time,
        batches: after.batches - before.batches,
        cpu: CpuUse {
            time: after.cpu.time - before.cpu.time,
            polls: after.cpu.polls - before.cpu.polls,
            wake_ups: after.cpu.wake_ups - before.cpu.wake_ups,
            bytes: after.cpu.bytes - before.cpu.bytes,
        },
        written_bytes: after.written_bytes - before.written_bytes,
        frames: after.frames - before.frames,
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // The shards' CPU models refer to their brokers, and these to the simulation.
        self.brokers.take();
    }
}

impl Node {
    fn start(host: Host, load: Load) -> Node {
        let options = SimOptions {
            disk_bytes: 4 << 40,
            net_fragment: false,
            net_delay_ns: (20_000, 30_000),
            ..SimOptions::default()
        };
        let sim = Simulation::new(1, options);
        let brokers = Rc::<RefCell<BTreeMap<ShardId, Broker>>>::default();
        let (started, options) = (brokers.clone(), Arc::new(options_for(host)));
        let paths = [std::slice::from_ref(&options.data_dir), &options.more_data_dirs].concat();
        let address = options.kafka_port;
        let id = sim.add_node("broker", host.shards, move |shard| {
            let (started, options) = (started.clone(), options.clone());
            async move {
                let broker = bootstrap::start(&shard, &options, |_| {}).await;
                started.borrow_mut().insert(shard.id(), broker.expect("the node starts"));
                std::future::pending().await
            }
        });
        let address = SocketAddr::new(sim.address(id), address);
        for path in paths {
            sim.disk_at(id, path).set_model(DeviceModel::DATACENTRE_NVME);
        }
        sim.run_for(Duration::from_secs(30));

        let batch_bytes = load.batch().len() as f64;
        let (shards, each) = (brokers.clone(), BATCH + REQUEST / load.batches);
        sim.set_cpu(id, CPU, move |shard| {
            each.mul_f64(shards.borrow()[&shard].stats().bytes_in() as f64 / batch_bytes)
        });
        let acknowledged = Rc::new(Cell::new(0));
        let count = acknowledged.clone();
        let clients =
            sim.add_node("clients", 1, move |shard| load.run(shard, address, count.clone()));
        sim.set_cpu(clients, CpuModel::default(), |_| Duration::ZERO);
        Node { sim, id, brokers, acknowledged }
    }

    fn totals(&self) -> Outcome {
        let brokers = self.brokers.borrow();
        let written = |disk: &Disk| {
            [Class::Commit, Class::Flush, Class::Maintenance].map(|class| disk.stats(class).bytes)
        };
        Outcome {
            time: self.sim.now() - Instant::ZERO,
            batches: self.acknowledged.get(),
            cpu: self.sim.cpu_use(self.id),
            written_bytes: Disk::all(brokers[&ShardId(0)].shard()).iter().flat_map(written).sum(),
            frames: brokers.values().map(|broker| broker.wal().stats().frames).sum(),
        }
    }
}

fn options_for(host: Host) -> Options {
    let bytes = budget_bytes(host.shards);
    Options {
        more_data_dirs: (1..host.disks).map(|disk| format!("/disk{disk}").into()).collect(),
        partitions_per_shard: host.partitions_per_shard,
        wal_budget_bytes: bytes,
        cache_bytes: bytes,
        request_memory_bytes: bytes,
        open_segments_max: 8192,
        ..Options::new(shards::metadata::NodeId(1), "/disk0".into())
    }
}
