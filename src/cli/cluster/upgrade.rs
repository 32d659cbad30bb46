//! `chronik-server cluster upgrade`: raises the format level. Also what `cluster status` says of releases.
//!
//! A node does the work (`POST /cluster/upgrade`), and says what the levels enable: this program may be older
//! than the nodes.

use std::collections::BTreeMap;
use std::io::IsTerminal;

use clap::{value_parser, Arg, ArgAction, ArgMatches, Command};
use serde_json::Value;

use crate::cli::client::connect::{bootstrap, on_shard};
use crate::cli::client::http::{self, Answer};
use crate::cli::confirm;
use crate::cli::output::{plain, print};
use crate::failure::{Exit, Failure};

pub fn command() -> Command {
    let level = Arg::new("level").long("level").value_name("N").value_parser(value_parser!(u16));
    let dry_run = Arg::new("dry-run").long("dry-run").action(ArgAction::SetTrue);
    Command::new("upgrade")
        .about("Raise the format level, once all nodes run the new release")
        .long_about(
            "Raise the format level, once all nodes run the new release. This is final: releases that do not \
             support the level can neither join the cluster nor open its data folders afterwards. Every member \
             must be up. On a terminal the command asks first.",
        )
        .arg(level.help("The new level [default: the highest one of the node that is asked]"))
        .arg(dry_run.help("Say what the level enables and whether it can be raised, and change nothing"))
        .arg(confirm::flag("Do not ask"))
}

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let level = matches.get_one::<u16>("level").map(|level| format!("&level={level}"));
    let plan = ask(matches, &format!("dry_run=true{}", level.unwrap_or_default()))?;
    let (from, to) = (&plan["from"], &plan["to"]);
    if from == to {
        print(&format!("the cluster is at format level {to} already\n"));
        return Ok(());
    }
    print(&format!(
        "the cluster is at format level {from}, and all its nodes support level {to}\n\n"
    ));
    for step in plan["enables"].as_array().into_iter().flatten() {
        print(&format!("level {}: {}\n", step["level"], plain(&step["text"])));
    }
    print("\nRaising the level is final: no node can go back to a release that does not support it.\n");
    if matches.get_flag("dry-run") {
        print("nothing has been changed\n");
        return Ok(());
    }
    if !confirm::is_given(matches) && std::io::stdin().is_terminal() {
        let refusal = Failure::new(Exit::Failed, "nothing has been changed");
        confirm::ask(&format!("Raise it to {to} now?"), refusal)?;
    }
    ask(matches, &format!("level={to}"))?;
    print(&format!("the cluster is at format level {to} now\n"));
    Ok(())
}

fn ask(matches: &ArgMatches, query: &str) -> Result<Value, Failure> {
    let (bootstrap, path) = (bootstrap(matches), format!("/cluster/upgrade?{query}"));
    let asked =
        on_shard(move |shard| async move { http::of_any(&shard, &bootstrap, "POST", &path).await });
    let Answer { status, body } = asked?;
    let plan = serde_json::from_str::<Value>(&body).ok().filter(|plan| plan["to"].is_u64());
    match (status, plan) {
        (200, Some(plan)) => Ok(plan),
        (405, _) => Err(Failure::new(
            Exit::Failed,
            "the broker runs version 0.1.0, which has no format levels",
        )
        .hint("install the new release on all nodes first")),
        _ => Err(Failure::new(Exit::Failed, body.trim())),
    }
}

/// What the nodes run, as `GET /cluster/status` says. A broker of version 0.1.0 says nothing of it.
#[derive(Default)]
pub struct Releases {
    level: Option<u64>,
    /// The version and the highest level of each member; none if it does not answer.
    nodes: BTreeMap<i64, Option<(String, u64)>>,
}

impl Releases {
    pub fn of(status: &Value) -> Releases {
        let nodes = status["nodes"].as_array().into_iter().flatten();
        let release =
            |node: &Value| Some((plain(&node["version"]), node["format_level_max"].as_u64()?));
        let members = nodes.filter(|node| node["joined"] != false);
        let nodes =
            members.filter_map(|node| Some((node["id"].as_i64()?, release(node)))).collect();
        Releases { level: status["format_level"].as_u64(), nodes }
    }

    /// The version of a node, and the levels that it supports.
    pub fn columns(&self, node: i64) -> [String; 2] {
        match self.nodes.get(&node).cloned().flatten() {
            None => ["-".into(), "-".into()],
            Some((version, 0)) => [version, "0".into()],
            Some((version, highest)) => [version, format!("0-{highest}")],
        }
    }

    /// A paragraph about the level of the cluster.
    pub fn summary(&self) -> String {
        let Some(level) = self.level else { return String::new() };
        let common =
            self.nodes.values().map(|it| it.as_ref().map(|(_, highest)| *highest)).min().flatten();
        match common.filter(|common| *common > level) {
            None => format!("\nformat level {level}\n"),
            Some(common) => format!(
                "\nformat level {level}; all nodes support level {common}, and `chronik-server cluster upgrade` \
                 raises it\n"
            ),
        }
    }
}
