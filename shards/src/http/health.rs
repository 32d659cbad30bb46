//! The health checks over HTTP. [`Health`] finds the problems. Any shard.
//!
//! `/health/ready` says whether clients may use this node. Orchestrators send nobody to a node that
//! is not ready, so a corrupt partition or a full disk does not fail it: the other partitions,
//! consumers and deletions would go offline too. `/health` is for people and monitors: it adds the
//! critical problems of other nodes, and fails on some of this node's own. `/health/synced` says
//! whether the node has caught up since its start, and with `current=true` also whether it is in
//! sync now. That is a parameter, so that a manifest also works with releases that ignore it.

use net::{HttpRequest, HttpResponse};
use serde_json::{json, Value};

use super::documents::{ProblemDetail, Verbatim};
use crate::cluster::stops::own;
use crate::shard::health::{Health, Kind, Problem, Severity};
use crate::shard::replicas::partition_table::PartitionFault;
use crate::shard::replicas::synced::lagging;
use crate::shard::Broker;

/// The response lists at most this many partitions; `/metrics` has all of them.
const PARTITIONS_SHOWN_MAX: usize = 100;
/// `/health` returns 503 if this node has one of these problems.
const FAILING_KINDS: &[Kind] = &[Kind::DiskFull, Kind::NoOauthKeys];

pub(super) async fn ready(broker: &Broker) -> HttpResponse {
    let health = Health::of(broker).await;
    let (code, first) = why_not_ready(broker).map_or((200, "ready"), |why| (503, why));
    let lines = health.problems.iter().map(|problem| format!("degraded: {}\n", problem.text));
    HttpResponse::text(code, format!("{first}\n{}", lines.collect::<String>()))
}

/// Why clients may not use this node. Every statement about its readiness follows from this.
pub fn why_not_ready(broker: &Broker) -> Option<&'static str> {
    if is_stopping(broker) {
        return Some("the broker is stopping");
    }
    let why = "the cluster serves no clients before it is restored, or knows that it need not be";
    broker.keeps_clients_out().then_some(why)
}

pub(super) fn synced(broker: &Broker, request: &HttpRequest) -> HttpResponse {
    if is_stopping(broker) {
        return HttpResponse::text(503, "the broker is stopping\n");
    }
    let has_synced = broker.nodes().has_synced();
    if has_synced && !request.query.split('&').any(|parameter| parameter == "current=true") {
        return HttpResponse::text(200, "synced\n");
    }
    // A replica that a reassignment adds is not one that this node has let fall behind.
    let lagging = lagging(broker, !has_synced);
    let state = match () {
        _ if !has_synced => "has not caught up since its start",
        _ if !broker.nodes().unreachable(&broker.image()).1 => "reaches no majority of the voters",
        _ if !lagging.is_empty() => "has fallen behind",
        _ => return HttpResponse::text(200, "synced\n"),
    };
    let line = |(topic, number): &(String, i32)| {
        format!("partition {number} of topic {topic} is not in sync\n")
    };
    let lines: String = lagging.iter().take(PARTITIONS_SHOWN_MAX).map(line).collect();
    HttpResponse::text(503, format!("this node {state}\n{lines}"))
}

/// Only 409 asks to wait. A node that does not serve yet responds with 503, and may stop.
pub(super) fn stoppable(broker: &Broker) -> HttpResponse {
    match own::reasons_to_wait(broker).join("\n") {
        reasons if reasons.is_empty() => HttpResponse::text(200, "stoppable\n"),
        reasons => HttpResponse::text(409, reasons + "\n"),
    }
}

pub(super) async fn health(broker: &Broker) -> HttpResponse {
    let health = Health::of(broker).await;
    let mut problems = health.with_peers(broker).await;
    problems.retain(|it| it.severity == Severity::Critical || health.problems.contains(it));
    let (code, status) = match () {
        _ if is_stopping(broker) => (503, "stopping"),
        _ if broker.keeps_clients_out() => (503, "waiting"),
        _ if FAILING_KINDS.iter().any(|kind| health.has_own(broker, *kind)) => (503, "degraded"),
        _ if problems.is_empty() => (200, "ready"),
        _ => (200, "degraded"),
    };
    let fault = |fault: &PartitionFault| {
        json!({
            "topic": &*fault.topic,
            "partition": fault.partition,
            "offline": fault.offline,
            "reason": fault.reason,
        })
    };
    let body = json!({
        "status": status,
        "node_id": broker.node_id().0,
        "cluster_id": broker.image().cluster_id(),
        "shards": broker.shard().count(),
        "damaged_partitions": health.faults.iter().take(PARTITIONS_SHOWN_MAX).map(fault).collect::<Value>(),
        "problems": problems.iter().map(|problem| problem.text.as_str()).collect::<Value>(),
        "problem_details": details(problems),
    });
    super::json(code, &body)
}

/// What is left of a probe's response if it must show no names. The status stays.
pub(super) fn for_unauthenticated(response: HttpResponse) -> HttpResponse {
    if let Ok(Value::Object(mut body)) = serde_json::from_slice(&response.body) {
        let details = body["problem_details"].as_array().into_iter().flatten();
        let kinds = Value::from_iter(details.clone().map(|it| it["kind"].clone()));
        let details = Value::from_iter(details.map(|it| {
            let remedy = "Sign in to see the details.";
            json!({ "kind": it["kind"], "severity": it["severity"], "node_id": it["node_id"], "text": it["kind"], "remedy": remedy })
        }));
        body.retain(|key, _| ["status", "node_id", "cluster_id", "shards"].contains(&key.as_str()));
        let mut body = Value::Object(body);
        (body["damaged_partitions"], body["problems"], body["problem_details"]) =
            (json!([]), kinds, details);
        return super::json(response.status, &body);
    }
    let text = String::from_utf8_lossy(&response.body);
    match (response.status, text.split_once('\n').unwrap_or_default()) {
        (409, _) => HttpResponse::text(409, "this node should not stop now; sign in to see why\n"),
        (status, (first, "")) => HttpResponse::text(status, format!("{first}\n")),
        (status, (first, _)) => {
            HttpResponse::text(status, format!("{first}\ndegraded: sign in to see why\n"))
        }
    }
}

fn is_stopping(broker: &Broker) -> bool {
    broker.shutdown().has_begun() || broker.cluster().is_draining(broker.node_id())
}

pub(super) fn details(problems: Vec<Problem>) -> Vec<Verbatim<ProblemDetail>> {
    let detail = |Problem { kind, severity, node, text, remedy }| {
        let (severity, node_id) = (severity.name().to_owned(), node.map(|node| node.0));
        ProblemDetail { kind, severity, node_id, text, remedy }.into()
    };
    problems.into_iter().map(detail).collect()
}
