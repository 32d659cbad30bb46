//! How far reassignments, re-replications, the backup and a restore are.
//!
//! The documents of the broker's own routes say that, and this picks from them.

use serde::Serialize;
use serde_json::{json, Value};
use shards::http::documents::{ReassignmentProgress, Reassignments};
use shards::Broker;

pub(crate) fn reassignments(all: &Reassignments) -> Value {
    let item = |it: &ReassignmentProgress| {
        let mut item = json!(it);
        item["kind"] = if it.plan.from == it.plan.to { "refill" } else { "move" }.into();
        item
    };
    json!({
        "partitions": all.partitions,
        "bytes": all.bytes,
        "bytes_left": all.bytes_left,
        "items": all.moves.iter().map(item).collect::<Value>(),
    })
}

#[derive(Serialize)]
pub(crate) struct Backup {
    url: String,
    bytes: u64,
    serves_clients: bool,
    behind_bytes: u64,
    behind_partitions: u32,
    pub interval_ms: u64,
    pub age_ms: Option<u64>,
    pub problem: Option<String>,
    pub restore: Option<Value>,
}

/// None without an object store.
pub(crate) async fn backup(broker: &Broker) -> Option<Backup> {
    let (status, progress) = shards::backup::overview(broker).await?;
    let newest = status.newest.unwrap_or_default();
    Some(Backup {
        url: status.url,
        bytes: status.bytes,
        serves_clients: status.serves_clients,
        behind_bytes: newest.behind_bytes,
        behind_partitions: newest.behind_partitions,
        interval_ms: status.interval_ms,
        age_ms: status.consistent.map(|it| (status.now_ms - it.time_ms).max(0) as u64),
        problem: progress.as_ref().map_or(status.problem, |it| it.problem.clone()),
        restore: status.restore.zip(progress).map(|(restore, progress)| {
            json!({
                "topic": restore.topic,
                "partitions": progress.partitions,
                "filled_partitions": progress.filled_partitions,
                "bytes": progress.bytes,
                "filled_bytes": progress.filled_bytes,
            })
        }),
    })
}
