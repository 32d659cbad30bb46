//! `/cluster`: health, nodes, reassignments, the backup, and traffic over time.
//!
//! It needs what DescribeLogDirs needs, which also names all topics and their sizes.

mod problems;
mod progress;
pub(super) mod stops;

use std::time::Duration;

use net::text::counted;
use net::ApiKey;
use serde::Serialize;
use serde_json::{json, Value};
use shards::http::documents::Reassignments;
use shards::metadata::access::{Resource, CLUSTER_NAME};
use shards::{metadata, Broker};

use super::Call;
use crate::error::Result;
use crate::http::reply::Reply;
use crate::observe::snapshot::ClusterSnapshot;
use crate::observe::traffic::{self, Point, INTERVAL_MS};
use crate::Console;
use problems::Problem;

/// For how long all callers get the same response.
const SHARED_FOR: Duration = Duration::from_secs(2);
const CLIENTS_MAX: usize = 10;

pub(crate) async fn describe(call: Call) -> Result<Reply> {
    call.require(ApiKey::DescribeLogDirs, Resource::Cluster, CLUSTER_NAME)?;
    let (console, snapshot) = (&call.console, ClusterSnapshot::of(&call.console).await);
    let shared =
        snapshot.overview.or_else(console.shard(), SHARED_FOR, overview(console, &snapshot));
    let mut overview = Value::clone(&*shared.await);
    let (broker, host) = (&console.broker, call.host.as_deref());
    let nodes = snapshot.image.brokers().map(|it| node(broker, &snapshot, it, host));
    overview["nodes"] = nodes.collect();
    Ok(Reply::json(&overview))
}

async fn overview(console: &Console, snapshot: &ClusterSnapshot) -> Value {
    let (broker, image) = (&console.broker, &snapshot.image);
    let reassignments = if snapshot.partitions.reassigning > 0 {
        Reassignments::of(broker).await
    } else {
        Reassignments::default()
    };
    let backup = progress::backup(broker).await;
    let balancer = shards::balancer::status(broker.clone()).await;
    let problems = problems::find(broker, snapshot, &reassignments, backup.as_ref()).await;
    json!({
        "cluster_id": image.cluster_id(),
        "controller_id": shards::http::controller(broker).map(|node| node.0),
        "format_level": image.format_level(),
        "health": problems.first().map_or("healthy", |worst| worst.severity),
        "summary": summary(snapshot, &problems),
        "problems": problems,
        "topics": snapshot.topics.iter().filter(|it| !it.topic.is_internal()).count(),
        "partitions": snapshot.partitions.all,
        "without_leader": snapshot.partitions.without_leader,
        "under_replicated": snapshot.partitions.under_replicated,
        "groups": snapshot.reports.by_node.values().map(|it| it.groups.len()).sum::<usize>(),
        "moves": progress::reassignments(&reassignments),
        "balancer": balancer,
        "backup": backup,
        "notes": snapshot.reports.notes(),
    })
}

fn summary(snapshot: &ClusterSnapshot, problems: &[Problem]) -> String {
    match (problems, snapshot.nodes.len()) {
        ([], 1) => "The broker is healthy, and serves all its partitions.".into(),
        ([], nodes) => format!("The cluster is healthy: all {nodes} nodes are up and in sync."),
        ([only], _) => only.text.clone(),
        ([worst, others @ ..], _) => {
            format!(
                "{} ({}).",
                worst.text.trim_end_matches('.'),
                counted(others.len(), "more problem")
            )
        }
    }
}

fn node(
    broker: &Broker,
    snapshot: &ClusterSnapshot,
    node: &metadata::Broker,
    host: Option<&str>,
) -> Value {
    let (row, report) = (&snapshot.nodes[&node.id], snapshot.reports.by_node.get(&node.id));
    let state = match row.is_alive {
        _ if snapshot.image.stands_by(node.id) && row.replicas == 0 => "standby",
        false => "down",
        true if snapshot.image.is_decommissioning(node.id) => "leaving",
        true if !row.behind.is_empty() => "lagging",
        true => "up",
    };
    let traffic = report.and_then(|it| it.traffic);
    json!({
        "id": node.id.0,
        "address": shards::http::address(broker, node, host),
        "rack": node.rack,
        "state": state,
        "maintenance": snapshot.image.stops().maintenance.contains(&node.id),
        "version": report.map(|it| &it.version),
        "leaders": row.leaders,
        "replicas": row.replicas,
        "replicas_behind": row.behind.len(),
        "records_behind": row.records_behind,
        "disk_size_bytes": report.and_then(|it| it.disk_size_bytes),
        "disk_available_bytes": report.and_then(|it| it.disk_available_bytes),
        "stored_bytes": report.map(|it| it.topics.iter().map(|it| it.disk_bytes).sum::<u64>()),
        "shard_loads": report.map_or(&[][..], |it| &it.shard_loads),
        "bytes_in_per_second": traffic.map(|it| it.bytes_in_per_second),
        "bytes_out_per_second": traffic.map(|it| it.bytes_out_per_second),
        "produce_p99_ms": traffic.and_then(|it| it.produce_p99_ms),
    })
}

#[derive(Serialize)]
struct Traffic {
    interval_ms: i64,
    points: Vec<Point>,
    notes: Vec<String>,
}

pub(crate) async fn traffic(call: Call) -> Result<Reply> {
    call.require(ApiKey::DescribeLogDirs, Resource::Cluster, CLUSTER_NAME)?;
    let chart = call.console.observed.chart.or_else(call.console.shard(), SHARED_FOR, async {
        let (points, notes) = traffic::of_cluster(&call.console).await;
        Reply::json(&Traffic { interval_ms: INTERVAL_MS, points, notes })
    });
    Ok(Reply::clone(&*chart.await))
}

pub(crate) async fn client_metrics(call: Call) -> Result<Reply> {
    call.require(ApiKey::DescribeLogDirs, Resource::Cluster, CLUSTER_NAME)?;
    Ok(Reply::json(&shards::metrics::telemetry::of_cluster(&call.console.broker).await))
}

pub(crate) async fn clients(call: Call) -> Result<Reply> {
    call.require(ApiKey::DescribeLogDirs, Resource::Cluster, CLUSTER_NAME)?;
    let heaviest = call.console.observed.clients.or_else(call.console.shard(), SHARED_FOR, async {
        let mut loads = shards::metrics::clients::of_cluster(&call.console.broker).await;
        loads.clients.truncate(CLIENTS_MAX);
        Reply::json(&loads)
    });
    Ok(Reply::clone(&*heaviest.await))
}
