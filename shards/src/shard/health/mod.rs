//! The one source of `/health`, the health metrics, `cluster status` and the console's problems.
//!
//! [`Health::of`] combines what only this node knows (`node.rs`) with its view of the cluster
//! (`cluster.rs`). [`Health::with_peers`] adds what only the other nodes know. Neither touches a
//! disk, and each wait for a shard or a node has a timeout, so both return while a disk hangs.
//! They run on any shard, and only on request.

mod cluster;
mod failures;
mod identity;
mod node;
mod problem;

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use metadata::NodeId;
use replication::Place;
use rt::Instant;
use serde_json::Value;

use crate::shard::replicas::partition_table::PartitionFault;
use crate::shard::rpc::{Malformed, Reader, Rpc, RpcId, Wire};
use crate::shard::{Broker, META_SHARD};
pub(crate) use cluster::{leader_of, PartitionCounts};
pub(crate) use failures::{Failures, Operation};
pub use identity::identity_problems;
pub(crate) use problem::Kind;
pub use problem::{Problem, Severity};

pub(crate) const PROBLEMS: Rpc<(), OwnProblems> = Rpc::binary(RpcId::HealthProblems);

/// How long a shard may take to report.
const SHARD_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a node may take to report. It may have to wait for one of its shards.
const NODE_TIMEOUT: Duration = Duration::from_millis(1500);
/// A check visits every partition, so its result is reused for this long per partition: for two
/// seconds with 100,000 partitions. That bounds the share of CPU time, however often monitors ask.
const REUSE_PER_PARTITION: Duration = Duration::from_micros(20);
/// How many partitions are visited before other tasks of the shard run.
pub(crate) const PARTITIONS_AT_ONCE: usize = 512;

/// What is wrong, as one node sees it.
#[derive(Debug)]
pub struct Health {
    /// Critical problems first, and causes before their effects.
    pub(crate) problems: Vec<Problem>,
    pub(crate) partitions: PartitionCounts,
    /// The corrupt replicas of this node, by topic and partition.
    pub(crate) faults: Vec<PartitionFault>,
}

/// The last result on this shard, and when it expires.
#[derive(Debug, Default)]
pub(crate) struct Cache(RefCell<Option<(Arc<Health>, Instant)>>);

impl Health {
    /// Asks no other node.
    pub async fn of(broker: &Broker) -> Arc<Health> {
        let cached = broker.stats().health.0.borrow().clone();
        if let Some((health, _)) = cached.filter(|(_, until)| broker.shard().now() < *until) {
            return health;
        }
        let local = node::check(broker).await;
        let (mut problems, partitions) = cluster::check(broker, &local.failing).await;
        problems.extend(local.problems);
        problems.sort_by_key(Problem::rank);
        let until = broker.shard().now() + REUSE_PER_PARTITION * partitions.all as u32;
        let health = Arc::new(Health { problems, partitions, faults: local.faults });
        broker.stats().health.0.replace(Some((health.clone(), until)));
        health
    }

    /// This node's problems, and those that the reachable nodes report, in the same order.
    pub async fn with_peers(&self, broker: &Broker) -> Vec<Problem> {
        let image = broker.image();
        let is_peer = |node: &NodeId| *node != broker.node_id() && broker.nodes().is_alive(*node);
        let peers = image.brokers().map(|it| it.id).filter(is_peer);
        let reports = rt::join_all(peers.map(|node| ask(broker, node)).collect::<Vec<_>>()).await;
        let mut all = self.problems.clone();
        for problem in reports.into_iter().flatten() {
            let is_same = |known: &Problem| {
                known.kind == problem.kind
                    && (known.text == problem.text || problem.is(Kind::Backup))
            };
            if !all.iter().any(is_same) {
                all.push(problem);
            }
        }
        all.sort_by_key(Problem::rank);
        all
    }

    /// Whether this node itself has such a problem.
    pub(crate) fn has_own(&self, broker: &Broker, kind: Kind) -> bool {
        self.problems.iter().any(|it| it.is(kind) && it.node == Some(broker.node_id()))
    }
}

async fn ask(broker: &Broker, node: NodeId) -> Vec<Problem> {
    let Some(network) = broker.nodes().network() else { return Vec::new() };
    match PROBLEMS.send(network, node, Place::Shard(META_SHARD), &(), NODE_TIMEOUT).await {
        Ok(OwnProblems(problems)) => problems,
        Err(error) => {
            let text = format!("the health of node {node} is unknown: {error}");
            vec![Problem::new(Kind::NodeUnresponsive, Some(node), text)]
        }
    }
}

/// Responds to another node.
pub(crate) async fn respond(broker: &Broker) -> OwnProblems {
    let health = Health::of(broker).await;
    let is_own = |it: &&Problem| it.is_local() && it.node == Some(broker.node_id());
    OwnProblems(health.problems.iter().filter(is_own).cloned().collect())
}

/// The problems that only the responding node can detect.
pub(crate) struct OwnProblems(Vec<Problem>);

/// A JSON array. What cannot be read is left out.
impl Wire for OwnProblems {
    fn encode(&self, out: &mut Vec<u8>) {
        let problems: Value = self.0.iter().map(Problem::to_json).collect();
        out.extend(problems.to_string().as_bytes());
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let problems: Vec<Value> = serde_json::from_slice(&reader.rest()).unwrap_or_default();
        Ok(OwnProblems(problems.iter().filter_map(Problem::from_json).collect()))
    }
}

/// `node 1, node 2`
pub(crate) fn named(nodes: impl IntoIterator<Item = NodeId>) -> String {
    nodes.into_iter().map(|node| format!("node {node}")).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rpc_keeps_its_bytes() {
        PROBLEMS.request.assert_bytes(&(), "");
        PROBLEMS.response.assert_bytes(&OwnProblems(Vec::new()), "5b5d");
        assert!(PROBLEMS.response.read("").unwrap().0.is_empty());
    }
}
