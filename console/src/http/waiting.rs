//! The console of a node that waits for its cluster. On shard 0.
//!
//! Such a node knows no users, so nobody signs in. It shows only what its `/health` tells
//! everybody: whom it has found, how, and who is missing.

use net::http::site::{Site, Visit};
use serde_json::{json, Value};
use shards::config::Options;
use shards::connections::waiting::{Findings, Reason};

use super::reply::Reply;
use crate::error::Error;

/// The console's part of the waiting room.
pub fn site(options: &Options, reason: &Reason, path: &str) -> Option<Site> {
    let (options, reason) =
        super::serves(options, path).then(|| (options.clone(), reason.clone()))?;
    Some(Box::new(move |visit| {
        let reply = super::without_broker(&options, &visit);
        let reply = reply.unwrap_or_else(|| respond(&options, &reason, &visit));
        Box::pin(std::future::ready(reply.page(None)))
    }))
}

fn respond(options: &Options, reason: &Reason, visit: &Visit) -> Reply {
    let path = super::path_of(options, visit).strip_prefix(super::API);
    match path.filter(|_| visit.head.method.is_safe()) {
        Some("/session") => Reply::json(&json!({
            "state": "waiting",
            "node_id": options.settings.node().0,
            "cluster_id": null,
            "version": shards::Release::own().version,
            "sign_in": [],
            "principal": null,
            "acls": options.security.has_acls,
            "operations": [],
            "read_only": options.console_read_only,
        })),
        Some("/waiting") => Reply::json(&described(reason)),
        _ => {
            let text = format!("This node does not serve yet: {}", reason.text());
            Error::new(503, "WAITING", text).into()
        }
    }
}

fn described(reason: &Reason) -> Value {
    let Findings { headline, expected, peers, methods } = reason.findings();
    let peers = peers.iter().map(|it| {
        json!({
            "node_id": it.node.map(|node| node.0),
            "address": it.address,
            "found_by": it.found_by,
            "answers": it.answers,
            "detail": it.detail,
        })
    });
    let methods = methods
        .iter()
        .map(|it| json!({ "name": it.name, "addresses": it.addresses, "problem": it.problem }));
    json!({
        "reason": headline.unwrap_or_else(|| reason.text()),
        "expected": expected,
        "peers": peers.collect::<Value>(),
        "methods": methods.collect::<Value>(),
    })
}
