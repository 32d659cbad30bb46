//! `/nodes/{name}`: whether a node may stop, and its maintenance mode.
//!
//! The controller decides. A change needs what ElectLeaders needs, which also moves leaderships.

use net::audit::Event;
use net::ApiKey;
use shards::metadata::access::{Resource, CLUSTER_NAME};
use shards::metadata::NodeId;
use shards::stops::{self, StopDecision, StopRequest};

use crate::api::Call;
use crate::error::{Error, Result};
use crate::http::reply::Reply;

pub(crate) async fn check(call: Call) -> Result<Reply> {
    let nodes = vec![node(&call, ApiKey::DescribeLogDirs)?.0];
    Ok(Reply::json(&ask(&call, StopRequest { nodes, dry_run: true, ..Default::default() }).await?))
}

pub(crate) async fn begin_maintenance(call: Call) -> Result<Reply> {
    let nodes = vec![changed_node(&call, "begin")?.0];
    let decision =
        ask(&call, StopRequest { nodes, maintenance: true, ..Default::default() }).await?;
    match decision.allowed {
        true => Ok(Reply::done()),
        false => Err(Error::new(
            409,
            "STOP_REFUSED",
            format!("The node should not stop now: {}.", decision.reasons.join("; ")),
        )),
    }
}

pub(crate) async fn end_maintenance(call: Call) -> Result<Reply> {
    let resumed = stops::resume(&call.console.broker, vec![changed_node(&call, "end")?]).await;
    resumed.map(|()| Reply::done()).map_err(|error| Error::unavailable(error.to_string()))
}

async fn ask(call: &Call, request: StopRequest) -> Result<StopDecision> {
    stops::ask(&call.console.broker, request)
        .await
        .map_err(|error| Error::invalid(error.to_string()))
}

/// No Kafka handler is involved, so the audit line is written here.
fn changed_node(call: &Call, verb: &str) -> Result<NodeId> {
    let node = node(call, ApiKey::ElectLeaders)?;
    let peer = call.context.peer;
    let principal = call.context.principal();
    tracing::info!(target: "audit", %peer, principal, "the console asks to {verb} the maintenance of node {node}");
    call.note_change(
        Event::new("Maintenance")
            .on("broker", &node.to_string())
            .with(serde_json::json!({ "step": verb })),
    );
    Ok(node)
}

fn node(call: &Call, api: ApiKey) -> Result<NodeId> {
    call.require(api, Resource::Cluster, CLUSTER_NAME)?;
    let node = call
        .name
        .parse()
        .ok()
        .map(NodeId)
        .filter(|node| call.console.broker.image().broker(*node).is_some());
    node.ok_or_else(|| {
        Error::new(404, "BROKER_ID_NOT_REGISTERED", "There is no node with this id.")
    })
}
