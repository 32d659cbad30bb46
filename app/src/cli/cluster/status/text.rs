//! The status of a cluster as text. Column names are an interface.

use std::fmt::Write as _;

use super::{racks, Partition, Status};
use crate::cli::cluster::{balancer, progress, removal};
use crate::cli::output::{list, or_dash, plain, Table};

/// Partitions that are named; the others are counted.
const NAMED_MAX: usize = 20;

pub(crate) fn of(status: &Status) -> String {
    let (id, nodes) = (&status.cluster_id, status.members().count());
    let up = status.members().filter(|node| node.is_up()).count();
    let controller = or_dash(status.controller());
    let mut out = format!("cluster {id}: {up} of {nodes} nodes up, controller {controller}\n\n");
    let (missing_majority, voters) = majority(status);
    let _ = write!(out, "{missing_majority}{}{}{voters}", nodes_table(status), level(status));
    for (id, progress) in status.members().filter_map(|it| Some((it.id, it.http.leaving.as_ref()?)))
    {
        let _ = write!(out, "\nnode {id} is leaving: {}", removal::describe(progress));
    }
    for node in status.members().filter(|node| node.http.allowed_to_stop == Some(true)) {
        let _ = writeln!(out, "\nnode {} has been allowed to stop", node.id);
    }
    for node in status.members().filter(|node| node.http.cordoned == Some(true)) {
        let _ = writeln!(out, "\nnode {} is cordoned, and gets no new replicas", node.id);
    }
    if let Some(running) = status
        .http
        .balancer
        .as_ref()
        .filter(|balancer| balancer.state != shards::balancer::BalancerState::Off)
    {
        out += &balancer::summary("\nbalancer", running);
    }
    out + &racks::of(&status.http)
        + &reassignments(status)
        + &lacking(status)
        + &problems(status)
        + &warnings(status)
}

/// A paragraph if the voters have no majority, and one that names them if other nodes only follow.
fn majority(status: &Status) -> (String, String) {
    let voters = status.voters();
    let is_part = voters.len() < status.active().len();
    let (needed, voters) = (voters.len() / 2 + 1, list(voters.iter().map(|node| node.id)));
    let waiting = status.members().filter(|node| node.is_up() && node.http.stands_by == Some(true));
    let missing = (!status.has_quorum()).then(|| match is_part {
        true => format!(
            "no majority: {needed} of the nodes {voters} must be up. Until then topics cannot be changed, and \
             partitions may get no new leaders\n\n"
        ),
        false => format!(
            "no majority: {} nodes must be up. Until then topics cannot be changed, and partitions may reject records\n\n",
            needed + waiting.count()
        ),
    });
    let named =
        is_part.then(|| format!("\nvoters of the metadata: {voters}; the other nodes follow it\n"));
    (missing.unwrap_or_default(), named.unwrap_or_default())
}

fn nodes_table(status: &Status) -> Table {
    let mut table = Table::new(&[
        "NODE", "ADDRESS", "STATE", "LEADS", "REPLICAS", "IN-SYNC", "VERSION", "LEVELS",
    ]);
    for node in &status.nodes {
        let levels = node.http.format_level_max.map(|highest| match highest {
            0 => "0".into(),
            _ => format!("0-{highest}"),
        });
        table.row([
            node.id.to_string(),
            node.address.clone(),
            node.state.name().into(),
            node.leads.to_string(),
            node.replicas.to_string(),
            node.in_sync.to_string(),
            or_dash(node.http.version.as_deref().map(plain)),
            or_dash(levels),
        ]);
    }
    table
}

/// A paragraph about the format level. Only the HTTP response has it.
fn level(status: &Status) -> String {
    let Some(level) = status.http.format_level else { return String::new() };
    let common = status.members().map(|node| node.http.format_level_max).min().flatten();
    match common.filter(|common| *common > level) {
        None => format!("\nformat level {level}\n"),
        Some(common) if common < shards::metadata::FORMAT_LEVEL => format!(
            "\nformat level {level}; all nodes support level {common}, and `chronik-server cluster upgrade \
             --level {common}` raises it\n"
        ),
        Some(common) => format!(
            "\nformat level {level}; all nodes support level {common}, and `chronik-server cluster upgrade` \
             raises it\n"
        ),
    }
}

/// A paragraph for each health problem, with its remedy.
fn problems(Status { http, .. }: &Status) -> String {
    let paragraphs = http.problem_details.iter().flatten().map(|it| {
        format!("\n{}: {}\n  {}\n", plain(&it.severity), plain(&it.text), plain(&it.remedy))
    });
    paragraphs.collect()
}

/// A paragraph for each setting that does not fit the cluster.
fn warnings(Status { http, .. }: &Status) -> String {
    let (node, warnings) = (or_dash(http.node_id), http.warnings.iter().flatten());
    warnings.map(|it| format!("\nwarning of node {node}: {}\n", plain(it))).collect()
}

/// A paragraph about the replicas that move.
fn reassignments(Status { moves: reassignments, .. }: &Status) -> String {
    let Some(reassignments) = reassignments.as_ref().filter(|it| it.partitions > 0) else {
        return String::new();
    };
    let (partitions, left) = (reassignments.partitions, progress::bytes(reassignments.bytes_left));
    let waiting = progress::waiting(reassignments);
    format!("\nthe replicas of {partitions} partitions move or are refilled, with {left} to go\n{waiting}")
}

/// The partitions without a leader, and those with fewer replicas in sync than they have.
fn lacking(status: &Status) -> String {
    let partitions = &status.partitions;
    let (mut behind, offline): (Vec<&Partition>, Vec<&Partition>) =
        partitions.iter().partition(|it| it.leader.is_some());
    behind.retain(|it| it.is_under_replicated());
    let all = partitions.len();
    let (total, under_replicated) = (status.http.partitions.count, status.under_replicated());
    if total > all && crate::cli::client::credentials::PROPERTIES.get().is_some() {
        return format!(
            "\n{under_replicated} of {total} partitions are under-replicated; the table counts only \
             the {all} of topics that this user may Describe\n"
        );
    }
    if offline.is_empty() && under_replicated == 0 {
        return format!("\nall replicas of {all} partitions are in sync\n");
    }
    let spares = match status.under_replicated().saturating_sub(offline.len() + behind.len()) {
        0 => String::new(),
        count => format!("\n{count} of {all} partitions lack only a spare replica in sync\n"),
    };
    let paragraph = |found: &[&Partition], what: &str| match found.len() {
        0 => String::new(),
        count => format!("\n{count} of {all} partitions {what}:\n\n{}", named(found)),
    };
    let without_leader =
        "have no leader: clients wait until their nodes are started, or for `partition recover`";
    let under_replicated = match status.rejects_requests() {
        Some(false) => "work, but lack replicas in sync",
        _ => "lack replicas in sync",
    };
    paragraph(&offline, without_leader) + &paragraph(&behind, under_replicated) + &spares
}

fn named(found: &[&Partition]) -> String {
    let mut table = Table::new(&["TOPIC", "PARTITION", "LEADER", "REPLICAS", "IN-SYNC"]);
    for Partition { topic, number, leader, replicas, in_sync } in found.iter().take(NAMED_MAX) {
        table.row([
            topic.clone(),
            number.to_string(),
            or_dash(*leader),
            list(replicas),
            list(in_sync),
        ]);
    }
    match found.len().saturating_sub(NAMED_MAX) {
        0 => table.to_string(),
        more => format!("{table}and {more} more\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::client::connect::text as protocol_text;
    use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
    use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
    use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
    use kafka_protocol::messages::{BrokerId, DescribeClusterResponse, MetadataResponse};
    use serde_json::{json, Value};

    /// The text, and whether the cluster serves.
    fn text(
        cluster: &DescribeClusterResponse,
        topics: &MetadataResponse,
        http: Value,
    ) -> (String, bool) {
        let http = serde_json::from_value(http).unwrap_or_default();
        let status = Status::new(cluster, topics, http, None);
        (of(&status), status.is_serving())
    }

    fn ids(ids: &[i32]) -> Vec<BrokerId> {
        ids.iter().copied().map(BrokerId).collect()
    }

    #[test]
    fn a_dead_node_and_what_it_lacks_are_shown() {
        let broker = |id: i32| {
            DescribeClusterBroker::default()
                .with_broker_id(BrokerId(id))
                .with_host(protocol_text("node"))
                .with_port(9090 + id)
                .with_is_fenced(id == 3)
        };
        let cluster = DescribeClusterResponse::default()
            .with_cluster_id(protocol_text("abc"))
            .with_controller_id(BrokerId(2))
            .with_brokers(vec![broker(3), broker(1), broker(2)]);
        let partition = |index: i32, leader: i32, in_sync: &[i32]| {
            MetadataResponsePartition::default()
                .with_partition_index(index)
                .with_leader_id(BrokerId(leader))
                .with_replica_nodes(ids(&[1, 2, 3]))
                .with_isr_nodes(ids(in_sync))
        };
        let of = |partitions| {
            let topic = MetadataResponseTopic::default()
                .with_name(Some(protocol_text("t")))
                .with_partitions(partitions);
            MetadataResponse::default().with_topics(vec![topic])
        };
        let topics = of(vec![partition(0, 1, &[1, 2]), partition(1, 2, &[1, 2, 3])]);
        let progress = json!({ "partitions": 1 });
        let http = json!({ "format_level": 0, "partitions": { "count": 2, "rejecting_writes": 0 }, "nodes": [
            { "id": 1, "joined": true, "reachable": true, "version": "0.2.0", "format_level_max": 1 },
            { "id": 2, "joined": true, "reachable": true, "version": "0.1.0", "format_level_max": 0, "leaving": progress },
            { "id": 3, "joined": true, "version": null, "format_level_max": null },
            { "id": 4, "joined": false, "raft_address": "node:9095" },
        ]});
        let (shown, is_serving) = text(&cluster, &topics, http);
        let expected = "\
cluster abc: 2 of 3 nodes up, controller 2

NODE  ADDRESS    STATE         LEADS  REPLICAS  IN-SYNC  VERSION  LEVELS
1     node:9091  up            1      2         2        0.2.0    0-1
2     node:9092  leaving       1      2         2        0.1.0    0
3     node:9093  down          0      2         1        -        -
4     node:9095  not a member  0      0         0        -        -

format level 0

node 2 is leaving: 1 partitions still have a replica on it

1 of 2 partitions work, but lack replicas in sync:

TOPIC  PARTITION  LEADER  REPLICAS  IN-SYNC
t      0          1       1,2,3     1,2
";
        assert_eq!((shown.as_str(), is_serving), (expected, true));
        let (shown, is_serving) = text(&cluster, &of(vec![partition(0, -1, &[])]), Value::Null);
        assert!(shown.contains("1 of 1 partitions have no leader") && !is_serving, "{shown}");
        let fenced = |mut broker: DescribeClusterBroker| {
            broker.is_fenced |= broker.broker_id != BrokerId(1);
            broker
        };
        let alone = cluster.clone();
        let brokers = alone.brokers.iter().cloned().map(fenced).collect();
        let topics = of(vec![partition(0, 1, &[1])]);
        let (shown, is_serving) = text(&alone.with_brokers(brokers), &topics, Value::Null);
        assert!(!is_serving);
        assert!(shown.contains("nodes up, controller -\n"), "{shown}");
        assert!(shown.contains("no majority: 2 nodes must be up"), "{shown}");
        let whole = text(&cluster, &of(vec![partition(0, 1, &[1, 2, 3])]), Value::Null).0;
        assert!(whole.ends_with("\nall replicas of 1 partitions are in sync\n"), "{whole}");
    }
}
