//! `cluster status`, the console and the manual agree with `/health`.

use serde_json::Value;

use super::Cluster;
use crate::support::{eventually, http, run, Broker};

#[test]
fn status_and_console_say_that_min_insync_replicas_rejects_writes() {
    let mut cluster = Cluster::start();
    let address = cluster.address(1);
    cluster.create_topic("t", 1);
    let altered =
        run(&["topic", "alter", "t", "--config", "min.insync.replicas=3", "-b", &address]);
    assert!(altered.status.success(), "{altered:?}");
    cluster.wait_until_in_sync("t");
    cluster.node(3).kill();
    let cause = "writes are rejected for 1 partition, for example partition 0 of topic t: fewer \
                 replicas than they need are in sync without node 3";
    eventually("the command fails, and names the cause", || {
        let status = run(&["cluster", "status", "-b", &address]);
        let text = String::from_utf8_lossy(&status.stdout);
        let is_told = text.contains(&format!("critical: {cause}\n")) && !text.contains("work, but");
        is_told && status.status.code() == Some(1)
    });
    eventually("the console names it too", || {
        let body = http::get(cluster.port(2), "/api/v1/cluster").body;
        let worst = &serde_json::from_str::<Value>(&body).unwrap()["problems"][0];
        worst["node_id"] == 3 && worst["text"].to_string().contains(&cause[1..])
    });
}

#[test]
fn the_manual_has_a_remedy_for_every_kind_of_problem() {
    let manual = include_str!("../../../docs/reference/problems.md");
    let metrics = http::get(Broker::start().port(), "/metrics").body;
    let series = metrics.lines().filter(|line| line.starts_with("chronik_health_problems{"));
    let labels: Vec<Vec<&str>> = series.map(|line| line.split('"').collect()).collect();
    assert!(!labels.is_empty());
    for label in labels {
        let row = format!("\n| `{}` | {} |", label[1], label[3]);
        assert!(manual.contains(&row), "docs/reference/problems.md lacks {row}");
    }
}
