//! `chronik-server cluster`: the nodes of a running cluster, the partitions that lack replicas, who leads them
//! (`leaders.rs`), where their replicas are (`rebalance.rs`), who belongs to it (`members.rs`), and its format level (`upgrade.rs`).
//!
//! Any node answers, so the command also works while others are down. Column names are an interface.

mod leaders;
mod members;
pub(super) mod progress;
mod rebalance;
mod upgrade;

use std::fmt::Write as _;

use clap::{ArgMatches, Command};
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse, MetadataResponse};
use rt::Shard;
use serde_json::Value;

use super::client::connect::{bootstrap, checked, on_shard, with_bootstrap, Session};
use super::client::http;
use super::output::{list, print, Table};
use crate::failure::{Exit, Failure};

/// `endpoint_type` of brokers.
const BROKERS: i8 = 1;
/// Partitions that are named; the others are counted.
const NAMED_MAX: usize = 20;
const NO_RELEASES: &str = "note: to see versions and format levels, ask a node of version 0.2.0 or later. With TLS or SASL, \
                           name its admin port too: -b HOST:PORT,HOST:ADMIN_PORT";

pub fn command() -> Command {
    let status = Command::new("status")
        .about("Show the nodes, who leads what, and the partitions that lack replicas")
        .long_about(
            "Show the nodes, who leads what, and the partitions that lack replicas. Exits with 1 if the \
             cluster has no majority or a partition has no leader: then some records are refused.",
        );
    with_bootstrap(Command::new("cluster"))
        .about("Show the state of a cluster, say who belongs to it, move leaders and replicas, and upgrade it")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(status)
        .subcommand(leaders::transfer_command())
        .subcommand(rebalance::command())
        .subcommand(members::init_command())
        .subcommand(members::join_command())
        .subcommand(members::remove_command())
        .subcommand(upgrade::command())
}

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
    match matches.subcommand() {
        Some(("status", matches)) => {
            super::client::credentials::load(matches)?;
            let bootstrap = bootstrap(matches);
            on_shard(move |shard| status(shard, bootstrap))
        }
        Some(("transfer-leader", matches)) => leaders::transfer(matches),
        Some(("rebalance", matches)) => rebalance::run(matches),
        Some(("init", matches)) => members::init(matches),
        Some(("join", matches)) => members::join(matches),
        Some(("remove", matches)) => members::remove(matches),
        Some(("upgrade", matches)) => upgrade::run(matches),
        other => unreachable!("clap knows no such subcommand: {other:?}"),
    }
}

/// What Kafka's protocol does not tell about nodes.
#[derive(Default)]
struct Membership {
    /// Those that are listed but have not joined or were removed, each with its Raft address.
    missing: Vec<(i64, String)>,
    /// Those that are being removed, each with its progress.
    leaving: Vec<(i64, String)>,
    /// Those that have no replica and no vote until somebody rebalances.
    standing_by: Vec<i64>,
    /// Those that vote on the metadata. Empty if the node does not say.
    voters: Vec<i64>,
    /// A paragraph about the replicas that move.
    moves: String,
    releases: upgrade::Releases,
}

/// Asks the first broker that serves. Whoever waits for the cluster says what for.
async fn status(shard: Shard, bootstrap: String) -> Result<(), Failure> {
    let mut failed: Option<Failure> = None;
    for place in bootstrap.split(',') {
        let mut body = over_http(&shard, place).await;
        let failure = match body["status"] == "waiting" {
            true => does_not_serve(place, &body),
            false => match ask(&shard, place).await {
                Ok((mut cluster, topics)) => {
                    // A listener with TLS or SASL answers no HTTP, and an admin port nothing else.
                    for other in bootstrap.split(',').filter(|other| *other != place) {
                        if body.is_null() {
                            body = over_http(&shard, other).await;
                        }
                    }
                    if body["format_level"].is_null() {
                        eprintln!("{NO_RELEASES}");
                    }
                    note_unreachable(&mut cluster, &body);
                    let moves = if body.is_null() {
                        String::new()
                    } else {
                        moves(&shard, &bootstrap).await
                    };
                    return show(&cluster, &topics, &Membership { moves, ..membership(&body) });
                }
                Err(failure) => failure,
            },
        };
        match &mut failed {
            Some(first) => first.details.extend(failure.details),
            none => *none = Some(failure),
        }
    }
    Err(failed.expect("a text has at least one part"))
}

async fn moves(shard: &Shard, bootstrap: &str) -> String {
    let brokers: Vec<String> = bootstrap.split(',').map(str::to_owned).collect();
    let moves = progress::ask(shard, &brokers, "").await.filter(|moves| moves["partitions"] != 0);
    moves.map_or(String::new(), |moves| {
        let left = progress::bytes(moves["bytes_left"].as_u64().unwrap_or_default());
        let (partitions, waiting) = (&moves["partitions"], progress::waiting(&moves));
        format!("\nthe replicas of {partitions} partitions move or are refilled, with {left} to go\n{waiting}")
    })
}

/// Null if there is no answer.
async fn over_http(shard: &Shard, place: &str) -> Value {
    let asked = http::of_any(shard, place, "GET", "/cluster/status").await;
    asked.ok().and_then(|it| serde_json::from_str(&it.body).ok()).unwrap_or_default()
}

async fn ask(
    shard: &Shard,
    place: &str,
) -> Result<(DescribeClusterResponse, MetadataResponse), Failure> {
    let mut session = Session::open(shard.clone(), place).await?;
    let request = DescribeClusterRequest::default()
        .with_endpoint_type(BROKERS)
        .with_include_fenced_brokers(true);
    let cluster = session.any(&request, 2).await?;
    checked("the cluster", cluster.error_code, cluster.error_message.as_ref())?;
    Ok((cluster, session.metadata(None, false).await?))
}

fn does_not_serve(place: &str, body: &Value) -> Failure {
    let message = format!("node {} ({place}) does not serve clients yet", body["node_id"]);
    let problems = body["problems"].as_array().into_iter().flatten().filter_map(Value::as_str);
    problems.flat_map(str::lines).fold(Failure::new(Exit::Failed, message), Failure::detail)
}

/// A node that is cut off names the others to Kafka clients, so that they find them.
fn note_unreachable(cluster: &mut DescribeClusterResponse, body: &Value) {
    let nodes = || body["nodes"].as_array().into_iter().flatten();
    let is_cut_off = |id: i32| nodes().any(|it| it["id"] == id && it["reachable"] == false);
    for broker in &mut cluster.brokers {
        broker.is_fenced |= is_cut_off(broker.broker_id.0);
    }
}

fn membership(body: &Value) -> Membership {
    let nodes = || body["nodes"].as_array().into_iter().flatten();
    let missing = nodes().filter(|node| node["joined"] == false);
    let address = |node: &Value| node["raft_address"].as_str().unwrap_or("-").to_owned();
    let leaving = nodes().filter(|node| node["leaving"].is_object());
    let progress = |node: &Value| members::describe(&node["leaving"]);
    let with = |flag: &str| {
        nodes().filter(|node| node[flag] == true).filter_map(|node| node["id"].as_i64()).collect()
    };
    Membership {
        releases: upgrade::Releases::of(body),
        standing_by: with("stands_by"),
        voters: with("votes"),
        moves: String::new(),
        missing: missing.filter_map(|node| Some((node["id"].as_i64()?, address(node)))).collect(),
        leaving: leaving.filter_map(|node| Some((node["id"].as_i64()?, progress(node)))).collect(),
    }
}

fn show(
    cluster: &DescribeClusterResponse,
    topics: &MetadataResponse,
    membership: &Membership,
) -> Result<(), Failure> {
    let (text, is_serving) = text(cluster, topics, membership);
    print(&text);
    // Everything is said.
    match is_serving {
        true => Ok(()),
        false => Err(Failure::silent(Exit::Failed)),
    }
}

/// What to print, and whether all partitions take records.
fn text(
    cluster: &DescribeClusterResponse,
    topics: &MetadataResponse,
    membership: &Membership,
) -> (String, bool) {
    let partitions: Vec<(String, &MetadataResponsePartition)> = topics
        .topics
        .iter()
        .flat_map(|topic| {
            let name = topic.name.clone().unwrap_or_default().to_string();
            topic.partitions.iter().map(move |partition| (name.clone(), partition))
        })
        .collect();
    let nodes = cluster.brokers.len();
    let up = cluster.brokers.iter().filter(|broker| !broker.is_fenced).count();
    let (id, controller) = (&cluster.cluster_id, cluster.controller_id.0);
    let (missing_majority, voters) = majority(cluster, membership);
    // Without a majority there is none, whatever the protocol needs to name.
    let controller =
        if missing_majority.is_some() { "-".to_owned() } else { controller.to_string() };
    let mut out = format!("cluster {id}: {up} of {nodes} nodes up, controller {controller}\n\n");
    out.extend(missing_majority.as_deref());
    let table = nodes_table(cluster, &partitions, membership);
    let _ = write!(out, "{table}{}{voters}", membership.releases.summary());
    for (id, progress) in &membership.leaving {
        let _ = write!(out, "\nnode {id} is leaving: {progress}");
    }
    out += &membership.moves;
    let (lacking, all_led) = lacking(&partitions);
    (out + &lacking, all_led && missing_majority.is_none())
}

/// A paragraph if the voters have no majority, and one that names them if other nodes only follow.
fn majority(
    cluster: &DescribeClusterResponse,
    membership: &Membership,
) -> (Option<String>, String) {
    let is_in =
        |ids: &[i64], broker: &DescribeClusterBroker| ids.contains(&broker.broker_id.0.into());
    let (waiting, mut voting): (Vec<_>, Vec<_>) =
        cluster.brokers.iter().partition(|broker| is_in(&membership.standing_by, broker));
    let is_part = !membership.voters.is_empty() && membership.voters.len() < voting.len();
    voting.retain(|broker| !is_part || is_in(&membership.voters, broker));
    let up = |brokers: &[&DescribeClusterBroker]| brokers.iter().filter(|it| !it.is_fenced).count();
    let (needed, voters) = (voting.len() / 2 + 1, list(&membership.voters));
    let missing = (up(&voting) < needed).then(|| match is_part {
        true => format!(
            "no majority: {needed} of the nodes {voters} must be up. Until then topics cannot be changed, and \
             partitions may get no new leaders\n\n"
        ),
        false => format!(
            "no majority: {} nodes must be up. Until then records are refused, and topics cannot be changed\n\n",
            needed + up(&waiting)
        ),
    });
    let named =
        is_part.then(|| format!("\nvoters of the metadata: {voters}; the other nodes follow it\n"));
    (missing, named.unwrap_or_default())
}

fn nodes_table(
    cluster: &DescribeClusterResponse,
    partitions: &[(String, &MetadataResponsePartition)],
    membership: &Membership,
) -> Table {
    let mut table = Table::new(&[
        "NODE", "ADDRESS", "STATE", "LEADS", "REPLICAS", "IN-SYNC", "VERSION", "LEVELS",
    ]);
    let mut brokers: Vec<&DescribeClusterBroker> = cluster.brokers.iter().collect();
    brokers.sort_by_key(|broker| broker.broker_id);
    for broker in brokers {
        let id = broker.broker_id;
        let count = |has: &dyn Fn(&MetadataResponsePartition) -> bool| {
            partitions.iter().filter(|(_, partition)| has(partition)).count().to_string()
        };
        let [version, levels] = membership.releases.columns(id.0.into());
        table.row([
            id.0.to_string(),
            format!("{}:{}", broker.host, broker.port),
            match membership.leaving.iter().any(|(leaving, _)| *leaving == i64::from(id.0)) {
                _ if broker.is_fenced => "down",
                true => "leaving",
                false if membership.standing_by.contains(&id.0.into()) => "standby",
                false => "up",
            }
            .into(),
            count(&|partition| partition.leader_id == id),
            count(&|partition| partition.replica_nodes.contains(&id)),
            count(&|partition| partition.isr_nodes.contains(&id)),
            version,
            levels,
        ]);
    }
    for (id, address) in &membership.missing {
        let none = || "0".to_owned();
        let (state, [version, levels]) = ("not a member".into(), membership.releases.columns(*id));
        table.row([
            id.to_string(),
            address.clone(),
            state,
            none(),
            none(),
            none(),
            version,
            levels,
        ]);
    }
    table
}

/// The partitions without a leader, and those with fewer replicas in sync than they have. The answer is
/// whether all have a leader.
fn lacking(partitions: &[(String, &MetadataResponsePartition)]) -> (String, bool) {
    type Named<'a> = (String, &'a MetadataResponsePartition);
    let is_behind = |(_, it): &&Named| it.isr_nodes.len() < it.replica_nodes.len();
    let (led, offline): (Vec<&Named>, Vec<&Named>) =
        partitions.iter().partition(|(_, partition)| partition.leader_id.0 >= 0);
    let behind: Vec<&Named> = led.into_iter().filter(is_behind).collect();
    let all = partitions.len();
    if offline.is_empty() && behind.is_empty() {
        return (format!("\nall replicas of {all} partitions are in sync\n"), true);
    }
    let mut out = String::new();
    let mut add = |found: &[&Named], what: &str| {
        if !found.is_empty() {
            let _ =
                write!(out, "\n{} of {all} partitions {what}:\n\n{}", found.len(), named(found));
        }
    };
    add(
        &offline,
        "have no leader: clients wait until their nodes are started, or for `partition recover`",
    );
    add(&behind, "work, but lack replicas in sync");
    (out, offline.is_empty())
}

fn named(found: &[&(String, &MetadataResponsePartition)]) -> String {
    let mut table = Table::new(&["TOPIC", "PARTITION", "LEADER", "REPLICAS", "IN-SYNC"]);
    for (topic, partition) in found.iter().take(NAMED_MAX) {
        table.row([
            topic.clone(),
            partition.partition_index.to_string(),
            if partition.leader_id.0 < 0 { "-".into() } else { partition.leader_id.0.to_string() },
            list(partition.replica_nodes.iter().map(|node| node.0)),
            list(partition.isr_nodes.iter().map(|node| node.0)),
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
    use crate::cli::client::connect::{text as protocol_text, topic_name};
    use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
    use kafka_protocol::messages::BrokerId;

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
                .with_name(Some(topic_name("t")))
                .with_partitions(partitions);
            MetadataResponse::default().with_topics(vec![topic])
        };
        let topics = of(vec![partition(0, 1, &[1, 2]), partition(1, 2, &[1, 2, 3])]);
        let membership = Membership {
            missing: vec![(4, "node:9095".into())],
            leaving: vec![(2, "1 partitions still have a replica on it\n".into())],
            releases: upgrade::Releases::of(&serde_json::json!({ "format_level": 0, "nodes": [
                { "id": 1, "version": "0.2.0", "format_level_max": 1 },
                { "id": 2, "version": "0.1.0", "format_level_max": 0 },
                { "id": 3, "version": null, "format_level_max": null },
            ]})),
            ..Membership::default()
        };
        let (shown, is_serving) = text(&cluster, &topics, &membership);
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
        let (shown, is_serving) =
            text(&cluster, &of(vec![partition(0, -1, &[])]), &Membership::default());
        assert!(shown.contains("1 of 1 partitions have no leader") && !is_serving, "{shown}");
        let fenced = |mut broker: DescribeClusterBroker| {
            broker.is_fenced |= broker.broker_id != BrokerId(1);
            broker
        };
        let alone = cluster.clone();
        let brokers = alone.brokers.iter().cloned().map(fenced).collect();
        let topics = of(vec![partition(0, 1, &[1])]);
        let (shown, is_serving) =
            text(&alone.with_brokers(brokers), &topics, &Membership::default());
        assert!(!is_serving);
        assert!(shown.contains("nodes up, controller -\n"), "{shown}");
        assert!(shown.contains("no majority: 2 nodes must be up"), "{shown}");
        let whole =
            text(&cluster, &of(vec![partition(0, 1, &[1, 2, 3])]), &Membership::default()).0;
        assert!(whole.ends_with("\nall replicas of 1 partitions are in sync\n"), "{whole}");
    }
}
