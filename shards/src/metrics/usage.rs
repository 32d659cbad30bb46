//! `GET /cluster/usage`: the counters of all nodes from which `bench report` finds a bottleneck.
//!
//! They only grow, so a reader takes the difference of two responses. Any shard.

use std::collections::BTreeMap;
use std::time::Duration;

use net::phases::Timed;
use rt::disk::{Class, Disk};
use rt::Instant;
use serde::{Deserialize, Serialize};

use crate::shard::disks::slow::directory_of;
use crate::shard::rpc::{Rpc, RpcId};
use crate::shard::Broker;

pub(super) const USAGE: Rpc<(), NodeUsage> = Rpc::json(RpcId::Usage);
const TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ClusterUsage {
    /// Those that have responded.
    pub nodes: Vec<NodeUsage>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeUsage {
    pub node: i32,
    pub cordoned: bool,
    /// A monotonic clock with an arbitrary origin.
    pub clock_seconds: f64,
    pub partitions_per_shard: usize,
    pub shards: Vec<ShardUsage>,
    /// The bytes that each disk has transferred, by one of its data directories.
    pub disk_bytes: BTreeMap<String, u64>,
    /// No counter: the free space above the reserve, in the fullest data directory.
    pub room_bytes: Option<u64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ShardUsage {
    pub cpu_seconds: f64,
    /// The time for which its thread was ready to run, but had no CPU.
    pub cpu_wait_seconds: f64,
    pub produced_bytes: u64,
    /// For each phase of Produce, the number of timed requests and their seconds.
    pub produce_phases: BTreeMap<String, (u64, f64)>,
}

pub(crate) async fn of_cluster(broker: &Broker) -> ClusterUsage {
    let responses = USAGE.send_to_all(broker, &(), TIMEOUT).await;
    ClusterUsage { nodes: responses.into_iter().filter_map(|(_, usage)| usage).collect() }
}

pub(super) async fn of_node(broker: &Broker) -> NodeUsage {
    let space = broker
        .shard()
        .timeout(TIMEOUT / 2, broker.directories().least_space())
        .await
        .ok()
        .and_then(Result::ok);
    let shards = broker.call_all(async |broker: Broker| of_shard(&broker)).await;
    let disks = Disk::all(broker.shard()).into_iter().map(|disk| {
        let bytes = Class::ALL.map(|class| disk.stats(class).bytes);
        (directory_of(broker, disk.path()), bytes.iter().sum())
    });
    NodeUsage {
        node: broker.node_id().0,
        cordoned: broker.image().balancing().cordoned.contains(&broker.node_id()),
        clock_seconds: broker.shard().now().saturating_since(Instant::ZERO).as_secs_f64(),
        partitions_per_shard: broker.options().partitions_per_shard,
        shards,
        disk_bytes: disks.collect(),
        room_bytes: space
            .map(|it| it.available_bytes.saturating_sub(broker.options().disk_reserve_bytes)),
    }
}

fn of_shard(broker: &Broker) -> ShardUsage {
    let phases = broker.network().phases.times_us().into_iter();
    let phases =
        phases.filter(|((api, _), _)| *api == Timed::Produce).map(|((_, phase), times_us)| {
            (
                phase.name().to_owned(),
                (times_us.len(), times_us.mean() * times_us.len() as f64 / 1e6),
            )
        });
    ShardUsage {
        cpu_seconds: broker.shard().stats().cpu.as_secs_f64(),
        cpu_wait_seconds: broker.shard().cpu_wait().as_secs_f64(),
        produced_bytes: broker.stats().bytes_in(),
        produce_phases: phases.collect(),
    }
}
