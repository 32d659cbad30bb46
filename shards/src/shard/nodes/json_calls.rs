//! Calls between nodes whose request and response are JSON, for monitoring and other rare work.
//!
//! A node can call itself, so callers need no special case for it or for a node without a cluster.
//! Fields may be added in later releases, but never changed. Any shard calls, and shard 0 responds.

use std::time::Duration;

use bytes::Bytes;
use metadata::NodeId;
use replication::Place;
use serde::de::DeserializeOwned;
use serde::Serialize;

use crate::shard::{Broker, META_SHARD};

/// None if the node is down, does not respond in time, or rejects the call as older releases do.
pub(crate) async fn ask<T: DeserializeOwned>(
    broker: &Broker,
    node: NodeId,
    kind: u16,
    request: &impl Serialize,
    timeout: Duration,
) -> Option<T> {
    let body = serde_json::to_vec(request).ok()?.into();
    serde_json::from_slice(&send(broker, node, kind, body, timeout).await?).ok()
}

/// Asks all registered nodes at once.
pub(crate) async fn ask_all<T: DeserializeOwned>(
    broker: &Broker,
    kind: u16,
    request: &impl Serialize,
    timeout: Duration,
) -> Vec<(NodeId, Option<T>)> {
    let one = async |node| (node, ask(broker, node, kind, request, timeout).await);
    rt::join_all(Vec::from_iter(broker.image().brokers().map(|node| one(node.id)))).await
}

pub(crate) async fn respond<Q: DeserializeOwned, T: Serialize>(
    body: &[u8],
    handle: impl AsyncFnOnce(Q) -> Option<T>,
) -> Option<Bytes> {
    let response = handle(serde_json::from_slice(body).ok()?).await?;
    Some(serde_json::to_vec(&response).ok()?.into())
}

/// What a response lacks if [`ask`] has returned nothing.
pub(crate) fn silence(node: NodeId) -> String {
    format!("Node {node} has not responded, or runs an older release.")
}

async fn send(
    broker: &Broker,
    node: NodeId,
    kind: u16,
    body: Bytes,
    timeout: Duration,
) -> Option<Bytes> {
    if node == broker.node_id() {
        let call = broker.features().call(kind)?;
        let responding = broker.call(META_SHARD, move |broker| (call.respond)(broker, body));
        return broker.shard().timeout(timeout, responding).await.ok()?;
    }
    let network = broker.nodes().network().filter(|_| broker.nodes().is_alive(node))?;
    network.call(node, Place::Shard(META_SHARD), kind, body, timeout).await.ok()
}
