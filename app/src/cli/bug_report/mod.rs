//! `chronik-server bug-report`: one JSON file with what a developer needs to know about a cluster.
//!
//! The file never has a record or a secret. Its fields are no interface.

mod anonymous;
mod cluster;
mod local;

use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::sync::mpsc;
use std::time::Duration;

use clap::{Arg, ArgMatches, Command};
use serde::{Deserialize, Serialize};
use serde_json::{json, Value};
use shards::metadata::FORMAT_LEVEL;

use super::client::connect::with_bootstrap;
use super::output::{format_flag, note};
use super::report::Format;
use super::topic::flags::switch;
use crate::config::Resolved;
use crate::failure::{Exit, Failure};
use crate::input::{moment, path};

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Report {
    time_s: i64,
    /// Sentences about what could not be collected.
    missing: Vec<String>,
    status: Option<Value>,
    nodes: Vec<Node>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Node {
    node_id: Option<i32>,
    missing: Vec<String>,
    /// Those of its topics, users and hosts.
    #[serde(skip_serializing)]
    names: Vec<String>,
    #[serde(flatten)]
    parts: Value,
}

pub(crate) fn command() -> Command {
    let file = Arg::new("file").long("file").value_name("FILE").value_parser(path::parser());
    let common = [
        file.help("The file to create [default: chronik-report-TIME.json]"),
        switch("anonymize", "Replace the names of topics, groups, users and hosts"),
        format_flag().global(false),
    ];
    let cluster = with_bootstrap(Command::new("cluster"))
        .about("Collect a report from all nodes that respond");
    Command::new("bug-report")
        .about("Write one file with settings, health, metrics and log lines, without records or secrets")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommands([cluster.args(common.clone()), local::command(common)])
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (source, matches) = matches.subcommand().expect("a subcommand is required");
    let now = moment::now_ms() / 1000;
    let report = if source == "cluster" { cluster::collect()? } else { local::collect(matches) };
    let of_nodes = report.nodes.iter().flat_map(|node| {
        let id = node.node_id.map(|it| format!("Node {it}: ")).unwrap_or_default();
        node.missing.iter().map(move |it| format!("{id}{it}"))
    });
    let missing = Vec::from_iter(report.missing.iter().cloned().chain(of_nodes));
    let names = Vec::from_iter(report.nodes.iter().flat_map(|it| &it.names).cloned());
    let nodes = report.nodes.len();
    let mut report = json!(Report { time_s: now, ..report });
    anonymous::each_text(&mut report, "", &mut |_, text| shorten_urls(text));
    if matches.get_flag("anonymize") {
        let failed =
            |error| Failure::new(Exit::Failed, format!("names cannot be replaced: {error}"));
        anonymous::replace(&mut report, &names).map_err(failed)?;
    }
    let file = matches.get_one::<PathBuf>("file").cloned();
    let file = file.unwrap_or_else(|| format!("chronik-report-{now}.json").into());
    let created = std::fs::File::options().write(true).create_new(true).mode(0o600).open(&file);
    created.and_then(|mut it| it.write_all(format!("{report:#}\n").as_bytes())).map_err(
        |error| {
            Failure::new(Exit::Failed, format!("{}: {error}", file.display()))
                .hint("name a new file with --file")
        },
    )?;
    missing.iter().for_each(|it| note(&format!("warning: missing: {}", net::text::line(it))));
    let text =
        format!("{} has the reports of {}\n", file.display(), net::text::counted(nodes, "node"));
    Format::of(matches).show(&text, &json!({ "file": file, "nodes": nodes, "missing": missing }));
    Ok(())
}

/// The part of a node's report that follows from its settings.
pub(crate) fn of_settings(resolved: &Resolved) -> Value {
    let settings = super::config::settings_json(resolved, true);
    json!({ "version": version(), "settings": settings, "warnings": resolved.warnings })
}

fn version() -> Value {
    json!({ "release": env!("CARGO_PKG_VERSION"), "format_level_max": FORMAT_LEVEL })
}

/// `None` if it takes longer. Its thread then stays behind.
pub(crate) fn in_time(
    timeout: Duration,
    part: impl FnOnce() -> Value + Send + 'static,
) -> Option<Value> {
    let (sender, receiver) = mpsc::channel();
    std::thread::Builder::new().spawn(move || sender.send(part())).ok()?;
    receiver.recv_timeout(timeout).ok()
}

/// Only the host of each URL stays. The other parts can be a password, a token of etcd or a signature.
fn shorten_urls(text: &mut String) {
    let mut parts = text.split("://");
    let mut shortened = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.find(|it: char| it.is_whitespace() || it == '"').unwrap_or(part.len());
        let after_login = part[..end].rsplit('@').next().unwrap_or_default();
        let is_http = shortened.ends_with("http") || shortened.ends_with("https");
        let host = after_login.split(|it| it == '?' || is_http && it == '/').next();
        shortened += &format!("://{}{}", host.unwrap_or_default(), &part[end..]);
    }
    *text = shortened;
}
