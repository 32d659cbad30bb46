//! The calls between nodes. Requests and responses are JSON.
//!
//! ```text
//! call 0x8008  order    an operator's request, for the controller (`http.rs`)
//! call 0x8009  report   how far the partitions of a link are; it also closes those that are promoted (`copy/report.rs`)
//! call 0x800a  offsets  for a coordinator, after the fields of `leader_calls` (`control/groups.rs`)
//! call 0x800b  probe    why the node cannot reach the brokers of a source, if it cannot
//! call 0x800e  space    the bytes that new replicas can use on the node
//! ```

use std::time::Duration;

use bytes::Bytes;
use replication::Place;
use serde::de::DeserializeOwned;
use serde::Serialize;
use shards::metadata::NodeId;
use shards::shard::feature::Call;
use shards::{Broker, META_SHARD};

use crate::control::{coordinator, orders};
use crate::copy::report;
use crate::source;

pub(crate) const ORDER: u16 = 0x8008;
pub(crate) const REPORT: u16 = 0x8009;
pub(crate) const OFFSETS: u16 = 0x800a;
pub(crate) const PROBE: u16 = 0x800b;
pub(crate) const SPACE: u16 = 0x800e;

pub(crate) const CALLS: &[Call] = shards::calls! { broker, body;
    ORDER, Meta => Some(encode(&orders::carry_out(&broker, &decode(&body)?).await));
    REPORT, Meta => Some(encode(&report::of_node(&broker, decode(&body)?).await));
    OFFSETS, Any => coordinator::respond(&broker, &body).await;
    PROBE, Meta => Some(encode(&source::probe(&broker, decode(&body)?).await.err()));
    SPACE, Meta => Some(encode(&free_bytes(&broker, decode(&body)?).await?));
};

/// Replicas are spread over the data directories, so the fullest one sets the limit.
async fn free_bytes(broker: &Broker, (): ()) -> Option<u64> {
    let options = broker.options();
    let least = broker.directories().least_space().await.ok()?.available_bytes;
    Some(
        least.saturating_sub(options.disk_reserve_bytes)
            * (1 + options.more_data_dirs.len() as u64),
    )
}

pub(crate) fn encode(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("the keys of all maps are strings").into()
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    serde_json::from_slice(bytes).ok()
}

/// Calls shard 0 of any node, also of this one. `None` if it does not respond in time.
pub(crate) async fn ask<T: DeserializeOwned>(
    broker: &Broker,
    node: NodeId,
    kind: u16,
    request: &impl Serialize,
    patience: Duration,
) -> Option<T> {
    let body = encode(request);
    let response = if node == broker.node_id() {
        let respond = CALLS.iter().find(|call| call.kind == kind)?.respond;
        let call = broker.call(META_SHARD, move |broker| respond(broker, body));
        broker.shard().timeout(patience, call).await.ok()??
    } else {
        let network = broker.nodes().network()?;
        network.call(node, Place::Shard(META_SHARD), kind, body, patience).await.ok()?
    };
    decode(&response)
}

/// The same with all nodes that are alive.
pub(crate) async fn ask_all<T: DeserializeOwned>(
    broker: &Broker,
    kind: u16,
    request: &impl Serialize,
    patience: Duration,
) -> Vec<(NodeId, Option<T>)> {
    let mut nodes = Vec::from_iter(broker.image().brokers().map(|it| it.id));
    nodes.retain(|node| broker.nodes().is_alive(*node));
    let one = async |node| (node, ask(broker, node, kind, request, patience).await);
    rt::join_all(nodes.into_iter().map(one)).await
}
