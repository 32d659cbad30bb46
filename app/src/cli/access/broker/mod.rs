//! `chronik-server broker config`: show the settings of running brokers, and change them (KIP-226).
//!
//! A value of one node wins over one of the cluster, and both win over what the node was started with.
//! Both are kept in the metadata, so they outlast a restart.

mod change;
mod described;
mod log_level;
mod names;
mod risks;

use std::collections::BTreeMap;

use admin::configs::Source;
use clap::{Arg, ArgMatches, Command};
use serde_json::json;

use self::change::Change;
use self::described::Nodes;
use super::{family, report, switch, values};
use crate::cli::client::connect::{in_session, Session};
use crate::cli::confirm;
use crate::cli::output::{list, or_dash, Table};
use crate::failure::Failure;
use crate::input::amounts;

const ABOUT_CHANGES: &str =
    "Use either Kafka's name for a setting (log.retention.ms) or its name in the configuration \
     file (log_retention_ms). A per-node value overrides the cluster-wide value. Both persist \
     across restarts, and override the file, environment variables and flags. `broker config list \
     --all` shows which settings require a restart instead.";

pub(crate) fn command() -> Command {
    let node = |help| {
        let node = Arg::new("node").long("node").visible_aliases(["node-id", "broker"]);
        node.value_name("ID").value_parser(node_id).help(help)
    };
    let names = || Arg::new("name").value_name("NAME").num_args(1..);
    let changing = |name| {
        Command::new(name)
            .arg(node("Change only this node [default: cluster-wide]"))
            .arg(confirm::flag(
                "Skip the confirmation of a change that deletes records or locks out clients",
            ))
            .after_help(ABOUT_CHANGES)
    };
    let list = Command::new("list")
        .visible_aliases(["get", "describe"])
        .about("List broker settings, their sources, and whether a change requires a restart")
        .arg(names().help("The settings to show [default: those that are set]"))
        .arg(node("Show only this node [default: all]"))
        .arg(switch("all", "Include settings that have their default value"));
    let set = changing("set").about("Change dynamic broker settings without a restart").arg(
        names().value_name("NAME=VALUE").allow_negative_numbers(true).required(true).help(
            "The settings to change. Sizes and durations accept units: log.retention.ms=3d \
             message.max.bytes=8MiB",
        ),
    );
    let unset = changing("unset")
        .visible_alias("delete")
        .about("Remove dynamic overrides of broker settings")
        .arg(names().required(true).help("The settings to reset"));
    let config = Command::new("config")
        .about("Show and change the settings of running brokers")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommands([list, set, unset]);
    let levels = log_level::command(node("Only this node [default: all]"));
    family("broker", "Show and change the settings of running brokers")
        .subcommands([config, levels])
}

fn node_id(text: &str) -> Result<i32, &'static str> {
    let id = amounts::integer(text).ok().and_then(|id| i32::try_from(id).ok());
    id.filter(|id| *id >= 0).ok_or("write the id of a node; `cluster status` shows them")
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    if let Some(matches) = matches.subcommand_matches("log-level") {
        return log_level::run(matches);
    }
    let config = matches.subcommand_matches("config").expect("the other subcommand");
    let (verb, matches) = config.subcommand().expect("a subcommand is required");
    let own = matches.clone();
    let change = match verb {
        "list" => return in_session(move |session| list_settings(session, own)),
        "set" => Change::setting(matches)?,
        "unset" => Change::unsetting(matches)?,
        other => unreachable!("clap knows no such subcommand: {other}"),
    };
    in_session(move |session| change.carry_out(session, own))
}

/// Nodes that agree about a setting share its row. If a node does not respond, the others are shown and
/// the command fails.
async fn list_settings(session: Session, matches: ArgMatches) -> Result<(), Failure> {
    let nodes = Nodes::describe(&session, matches.get_one("node").copied()).await?;
    if nodes.settings.is_empty() {
        return nodes.outcome();
    }
    let wanted: Vec<String> = values(&matches, "name");
    let wanted = Vec::from_iter(wanted.iter().map(|name| names::of_kafka(name)));
    if let Some(name) = wanted.iter().find(|name| nodes.any(name).is_none()) {
        return Err(names::not_described(name));
    }
    let mut rows = BTreeMap::<_, Vec<i32>>::new();
    for (node, settings) in &nodes.settings {
        for (name, setting) in settings {
            let is_shown = match wanted.is_empty() {
                true => matches.get_flag("all") || setting.source != Source::Default,
                false => wanted.contains(name),
            };
            if is_shown {
                let needs_restart = setting.is_read_only || names::needs_restart(name);
                let row = (name, setting.source, &setting.value, needs_restart);
                rows.entry(row).or_default().push(*node);
            }
        }
    }
    let mut table = Table::new(&["NAME", "SOURCE", "NODES", "CHANGE", "VALUE"]);
    let mut json = Vec::new();
    for ((name, source, value, needs_restart), nodes) in rows {
        let has_effect = names::why_no_effect(name).is_none();
        let change = match (has_effect, needs_restart) {
            (false, _) => "no-effect",
            (true, true) => "restart",
            (true, false) => "run-time",
        };
        let (source, shown) = (source.word(), or_dash(value.as_ref()));
        table.row([name.clone(), source.into(), list(&nodes), change.into(), shown]);
        json.push(json!({
            "name": name, "value": value, "source": source, "nodes": nodes,
            "needs_restart": needs_restart, "has_effect": has_effect,
        }));
    }
    report(&matches, &table.to_string(), &json!({"settings": json}));
    nodes.outcome()
}
