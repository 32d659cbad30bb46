//! `POST /cluster/remove`: an operator has a node leave the cluster.
//!
//! ```text
//! node=3                all its replicas move to other nodes, then it is no member any more
//! node=3&action=cancel  it stays, and keeps what it still has
//! node=3&action=replace it is dead, and what it had is given up: the next node 3 gets its replicas
//! …&accept_loss=true    also if partitions have no majority without it
//! ```
//! The response comes at once, before the first replica has moved. `GET /cluster/status` shows how far it is. A
//! request that cannot work is refused with what to change.

use metadata::{Command, DecommissionStep, MetaError, NodeId, SubmitError};
use net::audit::Origin;
use net::{HttpRequest, HttpResponse};
use serde_json::json;

use super::documents::{Decommission, Replacement};
use super::json;
use super::parameters;
use crate::cluster::replica_recovery::replacement::{self, ReplaceError};
use crate::shard::Broker;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Drain,
    Cancel,
    Replace { accepts_loss: bool },
}

pub(crate) async fn remove(broker: &Broker, request: &HttpRequest) -> HttpResponse {
    let (node, action) = match parse(request) {
        Ok(parsed) => parsed,
        Err(mistake) => return HttpResponse::text(400, format!("{mistake}\n")),
    };
    let step = match action {
        Action::Drain => DecommissionStep::Begin,
        Action::Cancel => DecommissionStep::Cancel,
        Action::Replace { accepts_loss } => return replace(broker, node, accepts_loss).await,
    };
    match broker.submit_for(Origin::Request, Command::Decommission { node, step }).await {
        Ok(_) => json(200, &json!(Decommission { node: node.0, leaving: action == Action::Drain })),
        Err(SubmitError::Refused(error)) => HttpResponse::text(409, refusal(broker, &error) + "\n"),
        Err(error) => HttpResponse::text(503, format!("{error}\n")),
    }
}

/// Keeping a node that is being decommissioned costs no replica, so that remedy comes first.
fn refusal(broker: &Broker, error: &MetaError) -> String {
    let image = broker.image();
    let other = image.decommissioning().find(|node| broker.nodes().is_alive(*node));
    match (error, other) {
        (MetaError::TooFewBrokers { .. }, Some(other)) => format!(
            "node {other} is leaving too: keep it with `chronik-server cluster remove {other} \
             --cancel`, and try again. Otherwise, {error}"
        ),
        _ => error.to_string(),
    }
}

async fn replace(broker: &Broker, node: NodeId, accepts_loss: bool) -> HttpResponse {
    let reason = match replacement::request_replacement(broker, node, accepts_loss).await {
        Ok(losses) => {
            return json(200, &json!(Replacement { node: node.0, removed: true, losses }))
        }
        Err(ReplaceError::Submit(SubmitError::Refused(MetaError::UnknownBroker(_)))) => {
            format!("Broker ID {node} is not currently registered")
        }
        Err(error) => error.to_string(),
    };
    HttpResponse::text(409, format!("{reason}\n"))
}

fn parse(request: &HttpRequest) -> Result<(NodeId, Action), String> {
    let (mut node, mut action, mut accepts_loss) = (None, Action::Drain, false);
    for (name, value) in parameters::of(request)? {
        match (name.as_str(), value.as_str()) {
            ("node", value) => node = Some(NodeId(parameters::number("node", value)?)),
            ("action", "drain") => action = Action::Drain,
            ("action", "cancel") => action = Action::Cancel,
            ("action", "replace") => action = Action::Replace { accepts_loss: false },
            ("accept_loss", value) => accepts_loss = parameters::flag(&name, value)?,
            ("action", _) => return Err("`action` is drain, cancel or replace".to_owned()),
            _ => {
                return Err(format!(
                    "`{name}` is unknown: the parameters are node, action and accept_loss"
                ))
            }
        }
    }
    match &mut action {
        Action::Replace { accepts_loss: accepts } => *accepts = accepts_loss,
        _ if accepts_loss => return Err("`accept_loss` needs `action=replace`".to_owned()),
        _ => {}
    }
    Ok((node.ok_or("`node` is missing: the id of the node that is to leave")?, action))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_are_named() {
        let parse = |query: &str| {
            parse(&HttpRequest {
                method: "POST".into(),
                path: "/cluster/remove".into(),
                query: query.into(),
                body: Default::default(),
                peer: ([127, 0, 0, 1], 1).into(),
                host: None,
                has_origin: false,
                token: None,
            })
        };
        assert_eq!(parse("node=3"), Ok((NodeId(3), Action::Drain)));
        assert_eq!(parse("action=cancel&node=3"), Ok((NodeId(3), Action::Cancel)));
        for (query, said) in [
            ("", "`node` is missing"),
            ("node=x", "is a number"),
            ("node=3&action=kill", "drain, cancel or replace"),
            ("id=3", "`id` is unknown"),
        ] {
            assert!(parse(query).unwrap_err().contains(said), "{query}");
        }
    }
}
