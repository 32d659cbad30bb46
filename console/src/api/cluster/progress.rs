//! How far moves, refills, the backup and a restore are.
//!
//! The broker's own paths for scripts say that, and this picks from their answers.

use net::HttpRequest;
use serde_json::{json, Value};
use shards::Broker;

use crate::observe::survey::Survey;

pub async fn moves(broker: &Broker, survey: &Survey) -> Value {
    let all = if survey.partitions.moving > 0 {
        read(broker, "/cluster/moves").await
    } else {
        Value::Null
    };
    let items = all["moves"].as_array().into_iter().flatten().map(|it| {
        let mut item =
            picked(it, &["topic", "partition", "from", "to", "bytes", "bytes_left", "waits_for"]);
        item["kind"] = if it["from"] == it["to"] { "refill" } else { "move" }.into();
        item
    });
    json!({
        "partitions": or_zero(&all["partitions"]),
        "bytes": or_zero(&all["bytes"]),
        "bytes_left": or_zero(&all["bytes_left"]),
        "items": items.collect::<Value>(),
    })
}

/// Null without an object store.
pub async fn backup(broker: &Broker) -> Value {
    let status = read(broker, "/backup/status").await;
    if status.is_null() {
        return status;
    }
    let mut backup =
        picked(&status, &["url", "interval_ms", "bytes", "problem", "serves_clients", "restore"]);
    let time_ms = status["consistent"]["time_ms"].as_i64();
    backup["age_ms"] = time_ms.map(|it| (broker.shard().wall_ms() - it).max(0)).into();
    for name in ["behind_bytes", "behind_partitions"] {
        backup[name] = or_zero(&status["newest"][name]).into();
    }
    if !status["restore"].is_null() {
        let progress = read(broker, "/backup/restore").await;
        let names = ["partitions", "filled_partitions", "bytes", "filled_bytes"];
        backup["restore"] = picked(&progress, &names);
        backup["restore"]["topic"] = status["restore"]["topic"].clone();
        backup["problem"] = progress["problem"].clone();
    }
    backup
}

/// Null unless the path answers with JSON.
async fn read(broker: &Broker, path: &str) -> Value {
    let request = HttpRequest {
        method: "GET".into(),
        path: path.into(),
        query: String::new(),
        body: Default::default(),
        peer: ([127, 0, 0, 1], 0).into(),
        host: None,
        has_origin: false,
        token: None,
    };
    let answer = shards::connections::answer_http(broker, request).await;
    serde_json::from_slice(&answer.body).unwrap_or_default()
}

fn picked(object: &Value, names: &[&str]) -> Value {
    names.iter().map(|name| (*name, object[name].clone())).collect()
}

fn or_zero(number: &Value) -> u64 {
    number.as_u64().unwrap_or(0)
}
