//! What is wrong with the cluster now, each problem with its remedy.
//!
//! Severities and limits are those of the alert rules, without their delays. A remedy holds no text
//! of clients except names of topics, which are safe in a shell.

use std::collections::BTreeSet;

use net::text::counted;
use serde::Serialize;
use serde_json::Value;
use shards::metadata::{GroupId, NodeId};
use shards::Broker;

use crate::api::transactions::is_overdue;
use crate::observe::report::Report;
use crate::observe::survey::{Survey, Tally};

const FREE_SHARE_MIN: f64 = 0.05;
const LOAD_MAX: f64 = 0.9;
const PRODUCE_MAX_MS: f64 = 1000.0;
const BACKUP_AGE_MAX_MS: u64 = 60_000;

#[derive(Serialize)]
pub struct Problem {
    pub severity: &'static str,
    pub text: String,
    remedy: String,
    node_id: Option<i32>,
}

#[derive(Default)]
struct Problems(Vec<Problem>);

/// The critical ones come first, and causes before their effects.
pub fn find(broker: &Broker, survey: &Survey, moves: &Value, backup: &Value) -> Vec<Problem> {
    let mut all = Problems::default();
    all.of_members(broker, survey);
    for (node, report) in &survey.reports.by_node {
        all.of_disk(survey, *node, report);
        all.of_load(*node, report);
    }
    all.of_partitions(survey, moves);
    all.of_backup(backup);
    all.of_settings(broker, survey);
    all.0.sort_by_key(|problem| problem.severity != "critical");
    all.0
}

impl Problems {
    fn critical(&mut self, node: Option<NodeId>, text: String, remedy: &str) {
        let (remedy, node_id) = (remedy.to_owned(), node.map(|node| node.0));
        self.0.push(Problem { severity: "critical", text, remedy, node_id });
    }

    fn warning(&mut self, node: Option<NodeId>, text: String, remedy: &str) {
        let (remedy, node_id) = (remedy.to_owned(), node.map(|node| node.0));
        self.0.push(Problem { severity: "warning", text, remedy, node_id });
    }

    fn of_members(&mut self, broker: &Broker, survey: &Survey) {
        let ((down, has_majority), own) =
            (broker.nodes().unreachable(&survey.image), broker.node_id());
        if !has_majority {
            let text = format!("Node {own} reaches no majority, so nothing can be changed here.");
            let remedy = "Start the missing nodes, or restore the network. Delete no data folder. \
                          If only this node is cut off, the console of another one says so. \
                          If the others are lost for good, restore the backup, or read about \
                          `--force-bootstrap` on the manual's page Recovery.";
            self.critical(None, text, remedy);
        }
        for node in down {
            let remedy = format!(
                "Check its process, log and network. If its disk is lost and a majority runs, use \
                 `chronik-server cluster remove {node} --replace` and start an empty node {node}."
            );
            self.warning(Some(node), format!("Node {node} cannot be reached."), &remedy);
        }
        for (node, row) in survey.nodes.iter().filter(|(_, row)| row.is_alive) {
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
            if let Some(error) = survey.reports.failures.get(node) {
                let remedy = "Read its `/health` and its log. All nodes should run the same \
                              release, with `console = true`.";
                self.warning(Some(*node), error.message.clone(), remedy);
            }
        }
    }

    fn of_disk(&mut self, survey: &Survey, node: NodeId, report: &Report) {
        let topic_of = |group| survey.image.partition_by_group(GroupId(group));
        let remedy = || {
            let largest = report.topics.iter().max_by_key(|it| it.disk_bytes);
            let largest = largest.and_then(|it| topic_of(it.key));
            let largest = largest.map(|it| format!("Its largest topic is `{}`. ", it.topic.name));
            largest.unwrap_or_default() + "Shorten retentions, delete topics, or enlarge the disk."
        };
        let space = report.disk_available_bytes.zip(report.disk_size_bytes);
        if report.is_disk_full {
            let text = format!("The disk of node {node} is full, so it refuses records.");
            self.critical(Some(node), text, &remedy());
        } else if space.is_some_and(|(free, all)| (free as f64) < FREE_SHARE_MIN * all as f64) {
            self.warning(Some(node), format!("The disk of node {node} is almost full."), &remedy());
        }
        if let Some((at, first)) =
            report.damaged.iter().find_map(|it| Some((topic_of(it.group)?, it)))
        {
            let (count, topic) = (counted(report.damaged.len(), "damaged replica"), &at.topic.name);
            let text = format!(
                "Node {node} has {count}, such as {topic}-{}: {}.",
                at.number, first.reason
            );
            let remedy = "Check the disk. If the cluster does not fill the replica again, stop \
                          the node and run `chronik-server repair`.";
            self.critical(Some(node), text, remedy);
        }
    }

    fn of_load(&mut self, node: NodeId, report: &Report) {
        if report.lacks_oauth_keys {
            let text =
                format!("Node {node} has no keys of the OAuth issuer, and refuses all tokens.");
            self.critical(Some(node), text, "Read in its log why they cannot be fetched.");
        }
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

    fn of_partitions(&mut self, survey: &Survey, moves: &Value) {
        let affected = |count: fn(&Tally) -> usize| {
            let topics = survey.topics.iter().filter(|it| count(&it.partitions) > 0);
            let topic = &topics.min_by_key(|it| it.topic.is_internal())?.topic.name;
            Some((counted(count(&survey.partitions), "partition"), topic))
        };
        if let Some((count, topic)) = affected(|it| it.without_leader) {
            let text = format!("No node leads {count}, for example in topic {topic}.");
            let remedy = format!(
                "An election takes seconds. If this lasts, start the nodes that have their replicas. \
                 If these are lost for good and a majority of the cluster runs, use \
                 `chronik-server partition recover {topic}`."
            );
            self.critical(None, text, &remedy);
        }
        if let Some((count, topic)) = affected(|it| it.refusing) {
            let text = format!("Writes to {count} are refused, for example in topic {topic}.");
            let remedy = "Start the missing nodes. A majority of the replicas must run, and \
                          `min.insync.replicas` of them must be in sync.";
            self.critical(None, text, remedy);
        }
        if let Some(obstacle) = moves["items"][0]["waits_for"].as_str() {
            self.warning(
                None,
                "Replicas cannot be filled.".into(),
                &format!("They wait for {obstacle}."),
            );
        }
        let overdue =
            survey.reports.old_transactions().filter(|it| is_overdue(it.age_ms, it.timeout_ms));
        if let count @ 1.. = overdue.count() + survey.orphans.len() {
            let text = format!("Consumers wait for {}.", counted(count, "hanging transaction"));
            self.warning(None, text, "The page Transactions says how to end each one.");
        }
    }

    fn of_backup(&mut self, backup: &Value) {
        let remedy = "Run `chronik-server backup status`. Check the object store, the network to \
                      it, and the credentials.";
        let age_max_ms = BACKUP_AGE_MAX_MS.max(3 * backup["interval_ms"].as_u64().unwrap_or(0));
        let age_ms = backup["age_ms"].as_u64().filter(|_| backup["restore"].is_null());
        if backup["serves_clients"] == false {
            let text =
                "The cluster serves no clients, because it waits for its bucket or a restore.";
            let remedy = "`chronik-server backup status` says which, and `chronik-server backup restore` begins a restore.";
            self.critical(None, text.into(), remedy);
        } else if let Some(problem) = backup["problem"].as_str() {
            self.warning(None, format!("The backup needs attention: {problem}."), remedy);
        } else if let Some(age_ms) = age_ms.filter(|age_ms| *age_ms > age_max_ms) {
            let text = format!(
                "The backup lacks the last {}.",
                counted(age_ms as usize / 60_000, "minute")
            );
            self.warning(None, text, remedy);
        }
    }

    fn of_settings(&mut self, broker: &Broker, survey: &Survey) {
        if BTreeSet::from_iter(survey.reports.by_node.values().map(|it| &it.version)).len() > 1 {
            let text = "The nodes run different versions.".into();
            self.warning(None, text, "Complete the upgrade, node by node.");
        }
        if survey.nodes.len() > 1 && broker.options().security.distrusts_peers() {
            let text = "The Raft port is not protected, so this console cannot use the records \
                        and groups of other nodes.";
            let remedy = "Give all nodes `raft.ssl_keystore_location`, or \
                          `raft.trusted_network = true` behind a firewall.";
            self.warning(None, text.into(), remedy);
        }
        for warning in shards::http::warnings(broker, &survey.image) {
            let text = format!("A setting does not fit the cluster: {warning}.");
            self.warning(None, text, "Change it, and check with `chronik-server cluster status`.");
        }
    }
}
