//! `POST /cluster/remove`: an operator has a node leave the cluster.
//!
//! ```text
//! node=3                all its replicas move to other nodes, then it is no member any more
//! node=3&action=cancel  it stays, and keeps what it still has
//! node=3&action=replace it is dead, and what it had is given up: the next node 3 gets its replicas
//! ```
//! The answer comes at once, before the first replica has moved. `GET /cluster/status` shows how far it is. A
//! request that cannot work is refused with what to change.

use metadata::{Command, DrainStep, NodeId, SubmitError};
use net::{HttpAnswer, HttpRequest};
use serde_json::json;

use super::json;
use super::parameters;
use crate::api::cluster::unregister_broker::replace;
use crate::shard::Broker;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Drain,
    Cancel,
    Replace,
}

pub async fn remove(broker: &Broker, request: &HttpRequest) -> HttpAnswer {
    let (node, action) = match parse(request) {
        Ok(parsed) => parsed,
        Err(mistake) => return HttpAnswer::text(400, format!("{mistake}\n")),
    };
    let step = match action {
        Action::Drain => DrainStep::Begin,
        Action::Cancel => DrainStep::Cancel,
        Action::Replace => {
            return match replace(broker, node).await {
                Ok(()) => json(200, &json!({ "node": node.0, "removed": true })),
                Err(reason) => HttpAnswer::text(409, format!("{reason}\n")),
            };
        }
    };
    match broker.submit(Command::Drain { node, step }).await {
        Ok(_) => json(200, &json!({ "node": node.0, "leaving": action == Action::Drain })),
        Err(SubmitError::Refused(error)) => HttpAnswer::text(409, format!("{error}\n")),
        Err(error) => HttpAnswer::text(503, format!("{error}\n")),
    }
}

fn parse(request: &HttpRequest) -> Result<(NodeId, Action), String> {
    let (mut node, mut action) = (None, Action::Drain);
    for (name, value) in parameters::of(request)? {
        match (name.as_str(), value.as_str()) {
            ("node", value) => node = Some(NodeId(parameters::number("node", value)?)),
            ("action", "drain") => action = Action::Drain,
            ("action", "cancel") => action = Action::Cancel,
            ("action", "replace") => action = Action::Replace,
            ("action", _) => return Err("`action` is drain, cancel or replace".to_owned()),
            _ => return Err(format!("`{name}` is unknown: the parameters are node and action")),
        }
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
