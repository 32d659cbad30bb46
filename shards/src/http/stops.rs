//! `/cluster/allow-stop` and `POST /cluster/resume`: an operator asks whether nodes may stop.
//!
//! ```text
//! node=3 or rack=a   by default, the node that is asked
//! maintenance=true   the nodes also lead nothing until they are resumed
//! force=true         allows the stop in spite of all reasons to wait
//! ```
//! A GET only checks, and grants nothing. The status is 409 while the nodes should wait. Any shard.

use metadata::NodeId;
use net::{HttpRequest, HttpResponse};
use serde_json::json;

use super::{json, parameters};
use crate::cluster::stops::{self, StopRequest};
use crate::shard::Broker;

pub(super) async fn allow(broker: &Broker, request: &HttpRequest) -> HttpResponse {
    let decision = match parse(broker, request) {
        Ok(asked) => stops::ask(broker, asked).await.map_err(|error| error.to_string()),
        Err(mistake) => Err(mistake),
    };
    match decision {
        Ok(decision) => json(if decision.allowed { 200 } else { 409 }, &json!(decision)),
        Err(mistake) => HttpResponse::text(400, format!("{mistake}\n")),
    }
}

pub(super) async fn resume(broker: &Broker, request: &HttpRequest) -> HttpResponse {
    let nodes = match parse(broker, request) {
        Ok(StopRequest { nodes, force: false, maintenance: false, .. }) => nodes,
        Ok(_) => return HttpResponse::text(400, "the parameters are node and rack\n"),
        Err(mistake) => return HttpResponse::text(400, format!("{mistake}\n")),
    };
    match stops::resume(broker, nodes.iter().copied().map(NodeId).collect()).await {
        Ok(()) => json(200, &json!(super::documents::Resumed { resumed: nodes })),
        Err(error) => HttpResponse::text(503, format!("{error}\n")),
    }
}

fn parse(broker: &Broker, request: &HttpRequest) -> Result<StopRequest, String> {
    let mut asked = StopRequest { dry_run: request.method != "POST", ..StopRequest::default() };
    let image = broker.image();
    for (name, value) in parameters::of(request)? {
        match name.as_str() {
            "node" | "rack" if !asked.nodes.is_empty() => {
                return Err("name one node or one rack".to_owned())
            }
            "node" | "rack" => {
                let id = (name == "node").then(|| parameters::number(&name, &value)).transpose()?;
                let named = image.brokers().filter(|node| {
                    id.map_or(node.rack.as_ref() == Some(&value), |id| node.id.0 == id)
                });
                asked.nodes = named.map(|node| node.id.0).collect();
                if asked.nodes.is_empty() {
                    return Err(format!("the cluster has no {name} {value}; `chronik-server cluster status` lists them"));
                }
            }
            "force" => asked.force = parameters::flag(&name, &value)?,
            "maintenance" => asked.maintenance = parameters::flag(&name, &value)?,
            _ => {
                return Err(format!(
                    "`{name}` is unknown: the parameters are node, rack, maintenance and force"
                ))
            }
        }
    }
    if asked.nodes.is_empty() {
        asked.nodes.push(broker.node_id().0);
    }
    Ok(asked)
}
