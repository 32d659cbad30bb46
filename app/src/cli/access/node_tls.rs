//! `chronik-server security node-tls`: whether a step towards TLS between nodes is complete, and
//! which one follows. It changes nothing. Column names are an interface.

use clap::{Arg, ArgMatches, Command};
use security::tls::NodeMode;
use serde_json::json;
use shards::node_tls::{Node, Progress, OFF};

use super::report;
use crate::cli::client::http;
use crate::cli::output::{plain, Table};
use crate::failure::{Exit, Failure};

pub(super) fn command() -> Command {
    let expect = Arg::new("expect")
        .long("expect")
        .value_name("MODE")
        .value_parser([&[OFF][..], &NodeMode::NAMES].concat())
        .help("Exit with 1 unless all nodes have this mode and accept each other's certificates");
    Command::new("node-tls")
        .about("Show each node's raft.ssl_mode, and test TLS between all nodes")
        .arg(expect)
}

pub(super) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let found: Progress = http::ask("GET", "/security/node-tls".into())?.document()?;
    let (mut table, mut failures) = (Table::new(&["NODE", "MODE"]), String::new());
    for Node { node_id, mode, failures: own } in &found.nodes {
        table.row([node_id.to_string(), mode.as_deref().unwrap_or("unknown").to_owned()]);
        failures.extend(own.iter().map(|it| format!("node {node_id} {}\n", plain(it))));
    }
    let reached = completed_step(&found.nodes);
    let state = reached.map_or_else(|lack| lack, next_step);
    report(matches, &format!("{table}\n{failures}{state}\n"), &json!(found));
    match matches.get_one::<String>("expect").filter(|it| reached != Ok(it.as_str())) {
        Some(mode) => {
            Err(Failure::new(Exit::Failed, format!("the step to {mode} is not complete")))
        }
        None => Ok(()),
    }
}

/// The mode of all nodes, or what keeps the operator from the next step.
fn completed_step(nodes: &[Node]) -> Result<&str, &'static str> {
    let modes: Option<Vec<&str>> = nodes.iter().map(|it| it.mode.as_deref()).collect();
    let Some([first, others @ ..]) = modes.as_deref() else {
        return Err("a node does not respond, or runs an older release; see its log");
    };
    if nodes.iter().any(|it| !it.failures.is_empty()) {
        return Err(
            "TLS fails between some nodes; correct their certificates or truststores first",
        );
    }
    match others.iter().all(|mode| mode == first) {
        true => Ok(first),
        false => Err("the nodes have different modes; complete this step first"),
    }
}

fn next_step(mode: &str) -> &'static str {
    match NodeMode::named(mode) {
        None => "no node has TLS; the first step is a certificate and raft.ssl_mode = \"allowed\"",
        Some(NodeMode::Allowed) => {
            "all nodes accept TLS; the next step is raft.ssl_mode = \"preferred\""
        }
        Some(NodeMode::Preferred) => {
            "all nodes connect with TLS; the last step is raft.ssl_mode = \"required\""
        }
        Some(NodeMode::Required) => "all nodes require TLS",
    }
}
