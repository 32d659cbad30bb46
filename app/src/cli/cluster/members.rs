//! `chronik-server cluster init` and `join`: how a node that waits comes to its cluster.
//!
//! The nodes do the work, also if these commands end: here one is asked for it (`POST /cluster/…`).

use clap::{Arg, ArgMatches, Command};
use serde_json::json;

use crate::cli::client::http::{self, Response};
use crate::cli::report::Format;
use crate::failure::{Exit, Failure};

pub(crate) fn init_command() -> Command {
    Command::new("init")
        .about("Bootstrap a cluster from nodes that are waiting for a manual bootstrap")
        .long_about(
            "Bootstrap a cluster from nodes that are waiting for a manual bootstrap. Start them \
             with `bootstrap = \"manual\"` and the same [[peers]], then run this command against \
             any of them. A node without peers bootstraps a single-node cluster.",
        )
}

pub(crate) fn join_command() -> Command {
    Command::new("join")
        .about("Add a waiting node to an existing cluster")
        .long_about(
            "Add a waiting node to an existing cluster. Start the node with `bootstrap = \
             \"manual\"` and a unique node_id. Run this command against either the new node or a \
             cluster member, and pass the address of the other. The new node does not need the \
             `join` setting when it restarts.",
        )
        .arg(
            Arg::new("address")
                .value_name("HOST[:PORT]")
                .required(true)
                .help("The Raft address of the other node; the default port is 9093"),
        )
}

pub(crate) fn init(matches: &ArgMatches) -> Result<(), Failure> {
    post_request(matches, "/cluster/init".to_owned())
}

pub(crate) fn join(matches: &ArgMatches) -> Result<(), Failure> {
    let address = matches.get_one::<String>("address").expect("required");
    let is_legal = |c: char| c.is_ascii_alphanumeric() || ".-_:[]".contains(c);
    if !address.chars().all(is_legal) {
        return Err(Failure::new(Exit::Usage, format!("{address} is not HOST or HOST:PORT")));
    }
    post_request(matches, format!("/cluster/join?address={address}"))
}

fn post_request(matches: &ArgMatches, path: String) -> Result<(), Failure> {
    let Response { status, body } = http::ask("POST", path)?;
    if status != 200 {
        return Err(Failure::new(Exit::Failed, body.trim()));
    }
    Format::of(matches).show(&body, &json!({ "message": body.trim_end() }));
    Ok(())
}
