//! The RPCs of links, and their handlers. Requests and responses are JSON.

use std::time::Duration;

use shards::metadata::NodeId;
use shards::shard::leader_rpc::LeaderRpc;
use shards::shard::rpc::{Rpc, RpcHandler, RpcId};
use shards::Broker;

use crate::control::coordinator::{self, Copy, Outcome};
use crate::control::operator_requests;
use crate::copy::report::{self, Report, Request};
use crate::http::{LinkRequest, Refusal};
use crate::source;

/// An operator's request, for the controller. The response has the body of the HTTP response.
pub(crate) const LINK_CHANGE: Rpc<LinkRequest, Result<String, Refusal>> =
    Rpc::json(RpcId::LinkChange);
/// How far the partitions of a link are. It also closes those that are promoted.
pub(crate) const REPORT: Rpc<Request, Vec<Report>> = Rpc::json(RpcId::LinkReport);
/// To the coordinator of the groups.
pub(crate) const OFFSETS: LeaderRpc<Vec<Copy>, Vec<Outcome>> = Rpc::json(RpcId::LinkOffsets);
/// The request has the name of a link and the id of its source. The response says why the node cannot reach it, if so.
pub(crate) const PROBE: Rpc<(String, String), Option<String>> = Rpc::json(RpcId::LinkProbe);
/// The bytes that new replicas can use on the node.
pub(crate) const SPACE: Rpc<(), u64> = Rpc::json(RpcId::LinkSpace);

pub(crate) const HANDLERS: &[RpcHandler] = shards::rpcs! { broker;
    LINK_CHANGE, Meta, request => Some(operator_requests::carry_out(&broker, &request).await);
    REPORT, Meta, request => Some(report::of_node(&broker, request).await);
    OFFSETS, Any, (home, copies) => Some(coordinator::respond(&broker, &home, copies).await);
    PROBE, Meta, request => Some(source::probe(&broker, request).await.err());
    SPACE, Meta, () => free_bytes(&broker).await;
};

/// Replicas are spread over the data directories, so the fullest one sets the limit.
async fn free_bytes(broker: &Broker) -> Option<u64> {
    let options = broker.options();
    let least = broker.directories().least_space().await.ok()?.available_bytes;
    Some(
        least.saturating_sub(options.disk_reserve_bytes)
            * (1 + options.more_data_dirs.len() as u64),
    )
}

/// Sends the request to all nodes that are alive, and leaves the others out of the result.
pub(crate) async fn ask_all<Q, R>(
    broker: &Broker,
    rpc: &Rpc<Q, R>,
    request: &Q,
    timeout: Duration,
) -> Vec<(NodeId, Option<R>)> {
    let mut nodes = Vec::from_iter(broker.image().brokers().map(|it| it.id));
    nodes.retain(|node| broker.nodes().is_alive(*node));
    let one = async |node| (node, rpc.send_to_node(broker, node, request, timeout).await);
    rt::join_all(nodes.into_iter().map(one)).await
}
