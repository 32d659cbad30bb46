//! What the nodes contribute to a bug report. It has no record and no secret.
//!
//! Nothing here needs a quorum. Each part has a limit of size and time, so that a stalled shard costs
//! only the parts that need it. A node makes one report at a time. On shard 0.

use std::future::Future;
use std::time::Duration;

use metadata::ConfigResource;
use serde_json::{json, Value};

use super::monitoring::Monitoring;
use super::partitions::PARTITIONS_AT_ONCE;
use super::scrape::{self, Detail};
use crate::shard::audit::text::shown;
use crate::shard::health::Health;
use crate::shard::rpc::{silence, Rpc, RpcId};
use crate::shard::{process, Broker};

/// The response is the node's report, or a string with the reason for a refusal.
pub(super) const REPORT: Rpc<(), Value> = Rpc::json(RpcId::BugReport);
const PART_TIMEOUT: Duration = Duration::from_secs(4);
const NODE_TIMEOUT: Duration = Duration::from_secs(30);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
const METRICS_MAX_BYTES: usize = 2 << 20;
const REPLICAS_MAX: usize = 5000;
const NAMES_MAX: usize = 10_000;

/// The reports of all nodes, and sentences about those that are missing. Any shard.
pub(crate) async fn of_cluster(broker: &Broker) -> (Vec<Value>, Vec<String>) {
    let all = REPORT.send_to_all(broker, &(), NODE_TIMEOUT).await;
    let (mut reports, mut missing) = (Vec::new(), Vec::new());
    for (node, report) in all {
        match report.ok_or_else(|| silence(node)) {
            Ok(Value::String(why)) | Err(why) => missing.push(why),
            Ok(report) => reports.push(report),
        }
    }
    (reports, missing)
}

/// All that a node knows before it serves.
pub(crate) async fn of_process(shard: &rt::Shard, node: i32) -> Value {
    let report = shard.blocking(|| process::get().map(|it| it.report()));
    let report = shard.timeout(PART_TIMEOUT, report).await.ok().and_then(Result::ok).flatten();
    let mut report = report.unwrap_or_else(|| json!({ "missing": ["The settings and the log."] }));
    report["node_id"] = node.into();
    report
}

pub(super) async fn of_node(broker: &Broker) -> Value {
    let _turn = Monitoring::of(broker).report.acquire(1).await;
    let mut report = of_process(broker.shard(), broker.node_id().0).await;
    let image = broker.image();
    let own = [ConfigResource::AllBrokers, ConfigResource::Broker(broker.node_id())];
    let changed = own.iter().filter_map(|it| image.configs(it)).flat_map(|it| it.iter());
    report["dynamic_settings"] = changed.map(|(name, it)| (name, shown(name, Some(it)))).collect();
    report["format_level"] = image.format_level().into();
    let hosts = image.brokers().flat_map(|it| &it.endpoints).map(|it| it.host.as_str());
    let names = hosts.chain(image.access().users.keys().map(String::as_str));
    report["names"] = names.chain(image.topics().map(|it| &*it.name)).take(NAMES_MAX).collect();

    let problems = async {
        let health = Health::of(broker).await;
        let problems = health.problems.iter();
        problems.map(|it| json!({ "kind": it.kind, "text": it.text })).collect()
    };
    add(broker, &mut report, "problems", problems).await;
    add(broker, &mut report, "replicas", replicas(broker)).await;
    add(broker, &mut report, "metrics_before", metrics(broker)).await;
    broker.shard().sleep(SAMPLE_INTERVAL).await;
    add(broker, &mut report, "metrics_after", metrics(broker)).await;
    report
}

/// For a plaintext connection, whose other end may be no node at all.
pub(super) fn refusal(broker: &Broker) -> String {
    format!("Node {} sends its report to other nodes only over TLS.", broker.node_id())
}

async fn add(broker: &Broker, report: &mut Value, name: &str, part: impl Future<Output = Value>) {
    match broker.shard().timeout(PART_TIMEOUT, part).await {
        Ok(part) => report[name] = part,
        Err(_) => {
            let mut missing = report["missing"].as_array().cloned().unwrap_or_default();
            missing.push(format!("The {name}: a shard has not responded in time.").into());
            report["missing"] = missing.into();
        }
    }
}

async fn metrics(broker: &Broker) -> Value {
    let (time_ms, text) =
        (broker.shard().wall_ms(), scrape::in_detail(broker, Detail::Topics).await);
    let samples = Vec::from_iter(text.lines().filter(|it| !it.starts_with('#')));
    // The series of topics and groups can be many, and matter least.
    let (named, own): (Vec<&str>, _) = samples.iter().partition(|it| it.contains("topic=\""));
    let mut size_bytes = 0;
    let kept = Vec::from_iter(own.into_iter().chain(named).take_while(|it| {
        size_bytes += it.len();
        size_bytes <= METRICS_MAX_BYTES
    }));
    json!({ "time_ms": time_ms, "omitted": samples.len() - kept.len(), "samples": kept })
}

/// The state of this node's Raft groups. Those with trouble come first.
async fn replicas(broker: &Broker) -> Value {
    let of_shard = |broker: Broker| async move {
        let mut rows = Vec::new();
        for some in broker.partition_table().partitions().chunks(PARTITIONS_AT_ONCE) {
            rows.extend(some.iter().map(|it| it.borrow()).map(|it| {
                let is_calm = it.failure().is_none() && it.high_watermark() == it.log_end();
                let row = json!({
                    "topic": &*it.identity().topic,
                    "partition": it.identity().partition,
                    "shard": broker.shard().id().0,
                    "term": it.term().0,
                    "is_leader": it.is_leader(),
                    "log_start": it.log_start(),
                    "high_watermark": it.high_watermark(),
                    "log_end": it.log_end(),
                    "failure": it.failure(),
                });
                (is_calm, row)
            }));
            broker.shard().yield_now().await;
        }
        rows
    };
    let mut rows = Vec::from_iter(broker.call_all(of_shard).await.into_iter().flatten());
    rows.sort_by_key(|it| it.0);
    let omitted = rows.len().saturating_sub(REPLICAS_MAX);
    let rows = Value::from_iter(rows.into_iter().take(REPLICAS_MAX).map(|it| it.1));
    json!({ "omitted": omitted, "rows": rows })
}
