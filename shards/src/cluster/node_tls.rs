//! How far each member has enabled TLS between nodes, when an operator asks. It changes nothing.
//!
//! A node in the mode `allowed` does not use its certificate yet, so a wrong one would show only at
//! the next step, when it isolates nodes. Therefore each node also tries TLS with each other one.
//! Any shard asks, and shard 0 responds.

use std::time::Duration;

use metadata::NodeId;
use serde::{Deserialize, Serialize};

use crate::shard::rpc::{Rpc, RpcId};
use crate::shard::Broker;

/// The request lists the node ids with which to try TLS.
pub(crate) const NODE_TLS: Rpc<Vec<i32>, Node> = Rpc::json(RpcId::NodeTls);
/// The mode of a node without a certificate.
pub const OFF: &str = "off";
/// It outlasts the time limits of one connection attempt, whose error says more than silence.
const TIMEOUT: Duration = Duration::from_secs(10);
/// All nodes test at the same time, and a shard closes unfinished handshakes beyond 64.
const TESTS_AT_ONCE: usize = 8;

#[derive(Serialize, Deserialize)]
pub struct Progress {
    pub nodes: Vec<Node>,
}

#[derive(Serialize, Deserialize)]
pub struct Node {
    pub node_id: i32,
    /// [`OFF`], or its `raft.ssl_mode`. None if it does not respond, or runs an older release.
    pub mode: Option<String>,
    /// One sentence for each node to which it cannot connect with TLS.
    pub failures: Vec<String>,
}

pub(crate) async fn of_members(broker: &Broker) -> Progress {
    // A node without a certificate would only log the attempts as a mistake.
    let has_tls = |it: &&Node| it.mode.as_ref().is_some_and(|mode| mode != OFF);
    let modes = ask_members(broker, &[]).await;
    let with_tls = Vec::from_iter(modes.iter().filter(has_tls).map(|it| it.node_id));
    let mut nodes = ask_members(broker, &with_tls).await;
    // Nobody has tried a node that got its certificate between the two rounds.
    for node in nodes.iter_mut().filter(|it| has_tls(&&**it) && !with_tls.contains(&it.node_id)) {
        node.mode = None;
    }
    Progress { nodes }
}

async fn ask_members(broker: &Broker, tested: &[i32]) -> Vec<Node> {
    let tested = tested.to_vec();
    let one = async |node: NodeId| {
        let response = NODE_TLS.send_if_alive(broker, node, &tested, TIMEOUT).await;
        response.unwrap_or(Node { node_id: node.0, mode: None, failures: Vec::new() })
    };
    rt::join_all(Vec::from_iter(broker.image().members().map(|it| one(it.node)))).await
}

pub(crate) async fn respond(broker: &Broker, tested: &[i32]) -> Node {
    let mode = broker.options().security.node_mode().map_or(OFF, |it| it.name());
    let failures = failures(broker, tested).await;
    Node { node_id: broker.node_id().0, mode: Some(mode.to_owned()), failures }
}

async fn failures(broker: &Broker, tested: &[i32]) -> Vec<String> {
    let Some(network) = broker.nodes().network() else { return Vec::new() };
    let mut peers = network.peers();
    peers.retain(|peer| tested.contains(&peer.0));
    // Each node begins with its successor, so that they do not all begin with the same one.
    let before = peers.partition_point(|peer| *peer < broker.node_id());
    peers.rotate_left(before);
    let test = async |node: NodeId| {
        let error = network.test_tls(node).await?.err()?;
        Some(format!("cannot connect to node {node} with TLS: {error}"))
    };
    let mut failures = Vec::new();
    for some in peers.chunks(TESTS_AT_ONCE) {
        let tests = Vec::from_iter(some.iter().map(|node| test(*node)));
        failures.extend(rt::join_all(tests).await.into_iter().flatten());
    }
    failures
}
