//! What is wrong with the cluster now, each problem with its remedy.
//!
//! Whether clients can write and read comes from the broker's [`Health`]. This file adds the warnings
//! that need the console's own statistics. Their limits are those of the alert rules, without the
//! delays. A remedy holds no text of clients except names of topics, which are safe in a shell.

use std::collections::BTreeSet;

use net::text::counted;
use serde::Serialize;
use shards::http::documents::Reassignments;
use shards::metadata::{GroupId, NodeId};
use shards::shard::health::{self, Health};
use shards::Broker;

use super::progress::Backup;
use crate::api::transactions::is_overdue;
use crate::observe::report::Report;
use crate::observe::snapshot::ClusterSnapshot;

const FREE_SHARE_MIN: f64 = 0.05;
const LOAD_MAX: f64 = 0.9;
const PRODUCE_MAX_MS: f64 = 1000.0;
const BACKUP_AGE_MAX_MS: u64 = 60_000;

#[derive(Serialize)]
pub(crate) struct Problem {
    pub severity: &'static str,
    pub text: String,
    remedy: String,
    node_id: Option<i32>,
}

struct Problems(Vec<Problem>);

/// The critical ones come first, and causes before their effects.
pub(crate) async fn find(
    broker: &Broker,
    snapshot: &ClusterSnapshot,
    reassignments: &Reassignments,
    backup: Option<&Backup>,
) -> Vec<Problem> {
    let found = Health::of(broker).await.with_peers(broker).await;
    let mut all = Problems(found.iter().map(|it| Problem::of(it, snapshot)).collect());
    all.of_members(snapshot);
    for (node, report) in &snapshot.reports.by_node {
        all.of_disk(snapshot, *node, report);
        all.of_load(*node, report);
    }
    all.of_partitions(snapshot, reassignments);
    if found.iter().all(|it| !["backup", "awaiting_restore"].contains(&it.kind.as_str())) {
        backup.into_iter().for_each(|backup| all.of_backup(backup));
    }
    all.of_settings(broker, snapshot);
    all.0
}

impl Problem {
    fn of(problem: &health::Problem, snapshot: &ClusterSnapshot) -> Problem {
        let mut letters = problem.text.chars();
        let first = letters.next().map(|first| first.to_ascii_uppercase());
        let text = first.into_iter().chain(letters).chain(['.']).collect();
        let full = problem.node.filter(|_| problem.kind == "disk_full");
        let largest = full.map(|node| largest_topic(snapshot, node)).unwrap_or_default();
        let (remedy, node_id) = (largest + &problem.remedy, problem.node.map(|node| node.0));
        Problem { severity: problem.severity.name(), text, remedy, node_id }
    }
}

/// A sentence that names it, or nothing.
fn largest_topic(snapshot: &ClusterSnapshot, node: NodeId) -> String {
    let topics = snapshot.reports.by_node.get(&node).into_iter().flat_map(|report| &report.topics);
    let largest = topics.max_by_key(|it| it.disk_bytes);
    let largest = largest.and_then(|it| snapshot.image.partition_by_group(GroupId(it.key)));
    largest.map(|it| format!("Its largest topic is `{}`. ", it.topic.name)).unwrap_or_default()
}

impl Problems {
    fn warning(&mut self, node: Option<NodeId>, text: String, remedy: &str) {
        let (remedy, node_id) = (remedy.to_owned(), node.map(|node| node.0));
        self.0.push(Problem { severity: "warning", text, remedy, node_id });
    }

    fn of_members(&mut self, snapshot: &ClusterSnapshot) {
        for (node, row) in snapshot.nodes.iter().filter(|(_, row)| row.is_alive) {
            if !row.behind.is_empty() {
                let text = format!(
                    "Node {node} lags, with {} out of sync.",
                    counted(row.behind.len(), "replica")
                );
                let remedy =
                    "Stop no other node until it has caught up. If it does not, look for a slow \
                              disk or network: run `chronik-server doctor` there.";
                self.warning(Some(*node), text, remedy);
            }
            if let Some(error) = snapshot.reports.failures.get(node) {
                let remedy = "Read its `/health` and its log. All nodes should run the same \
                              release, with `console = true`.";
                self.warning(Some(*node), error.message.clone(), remedy);
            }
        }
    }

    fn of_disk(&mut self, snapshot: &ClusterSnapshot, node: NodeId, report: &Report) {
        let space = report.disk_available_bytes.zip(report.disk_size_bytes);
        let is_low = space.is_some_and(|(free, all)| (free as f64) < FREE_SHARE_MIN * all as f64);
        if is_low && !report.is_disk_full {
            let remedy = largest_topic(snapshot, node)
                + "Enlarge the disk, or reassign partitions. Failing that, shorten retention.";
            self.warning(Some(node), format!("The disk of node {node} is almost full."), &remedy);
        }
    }

    fn of_load(&mut self, node: NodeId, report: &Report) {
        if report.shard_loads.iter().any(|load| *load > LOAD_MAX) {
            let text = format!("A shard of node {node} uses more than 90% of its core.");
            let remedy = "If it lasts, have producers send larger batches, or add nodes.";
            self.warning(Some(node), text, remedy);
        }
        if report.traffic.and_then(|it| it.produce_p99_ms).is_some_and(|ms| ms > PRODUCE_MAX_MS) {
            let text = format!("Produce requests on node {node} take more than a second.");
            let remedy = "If it lasts, run `chronik-server doctor` on the nodes, and look for \
                          other programs that use their disks.";
            self.warning(Some(node), text, remedy);
        }
        for setting in &report.near_limits {
            let text = format!("Clients have used more than 80% of a limit of node {node}.");
            let remedy = format!(
                "Look for a client that keeps inventing names or ids, or raise `{setting}`."
            );
            self.warning(Some(node), text, &remedy);
        }
    }

    fn of_partitions(&mut self, snapshot: &ClusterSnapshot, reassignments: &Reassignments) {
        if let Some(obstacle) = reassignments.moves.first().and_then(|it| it.waits_for.as_ref()) {
            self.warning(
                None,
                "Replicas cannot be filled.".into(),
                &format!("They wait for {obstacle}."),
            );
        }
        let overdue =
            snapshot.reports.old_transactions().filter(|it| is_overdue(it.age_ms, it.timeout_ms));
        if let count @ 1.. = overdue.count() + snapshot.orphans.len() {
            let text = format!("Consumers wait for {}.", counted(count, "hanging transaction"));
            self.warning(None, text, "The page Transactions says how to end each one.");
        }
    }

    fn of_backup(&mut self, backup: &Backup) {
        let remedy = "Run `chronik-server backup status`. Check the object store, the network to \
                      it, and the credentials.";
        let age_max_ms = BACKUP_AGE_MAX_MS.max(3 * backup.interval_ms);
        let age_ms = backup.age_ms.filter(|_| backup.restore.is_none());
        if let Some(problem) = &backup.problem {
            self.warning(None, format!("The backup needs attention: {problem}."), remedy);
        } else if let Some(age_ms) = age_ms.filter(|age_ms| *age_ms > age_max_ms) {
            let text = format!(
                "The backup lacks the last {}.",
                counted(age_ms as usize / 60_000, "minute")
            );
            self.warning(None, text, remedy);
        }
    }

    fn of_settings(&mut self, broker: &Broker, snapshot: &ClusterSnapshot) {
        if BTreeSet::from_iter(snapshot.reports.by_node.values().map(|it| &it.version)).len() > 1 {
            let text = "The nodes run different versions.".into();
            self.warning(None, text, "Complete the upgrade, node by node.");
        }
        if snapshot.nodes.len() > 1 && broker.options().security.is_distrusted() {
            let text = "The Raft port is not protected, so this console cannot use the records \
                        and groups of other nodes.";
            let remedy = "Give all nodes `raft.ssl_keystore_location`, or \
                          `raft.trusted_network = true` behind a firewall.";
            self.warning(None, text.into(), remedy);
        }
        for warning in shards::http::warnings(broker, &snapshot.image) {
            let text = format!("A setting does not fit the cluster: {warning}.");
            self.warning(None, text, "Change it, and check with `chronik-server cluster status`.");
        }
    }
}
