//! `chronik-server cluster upgrade`: raises the format level.
//!
//! A node does the work (`POST /cluster/upgrade`), and says what the levels enable: this program may be older
//! than the nodes.

use std::io::IsTerminal;

use clap::{value_parser, Arg, ArgAction, ArgMatches, Command};
use serde_json::Value;

use crate::cli::client::connect::{bootstrap, on_shard};
use crate::cli::client::http::{self, Answer};
use crate::cli::output::plain;
use crate::cli::report::{items, Format};
use crate::cli::{confirm, progress};
use crate::failure::{Exit, Failure};

pub fn command() -> Command {
    let level = Arg::new("level").long("level").value_name("N").value_parser(value_parser!(u16));
    let dry_run = Arg::new("dry-run").long("dry-run").action(ArgAction::SetTrue);
    Command::new("upgrade")
        .about("Finalize a rolling upgrade by raising the cluster's format level")
        .long_about(
            "Finalize a rolling upgrade by raising the cluster's format level. All members must \
             be up and running the new release. This is irreversible: releases that do not \
             support the level can no longer join the cluster or open its data directories. On a \
             terminal, the command prompts for confirmation.",
        )
        .arg(
            level.help(
                "The new format level [default: the highest that the contacted node supports]",
            ),
        )
        .arg(dry_run.help(
            "Show what the format level enables and whether it can be raised, without raising it",
        ))
        .arg(confirm::flag("Upgrade without confirmation"))
}

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let level = matches.get_one::<u16>("level").map(|level| format!("&level={level}"));
    let (format, is_dry) = (Format::of(matches), matches.get_flag("dry-run"));
    progress::waiting("asking all nodes for their releases");
    let mut plan = ask(&format!("dry_run=true{}", level.unwrap_or_default()))?;
    plan["dry_run"] = is_dry.into();
    let (from, to) = (&plan["from"], &plan["to"]);
    let text = if from == to {
        format!("the cluster is at format level {to} already\n")
    } else if is_dry {
        format!("{}nothing has been changed\n", describe(&plan))
    } else {
        format.preview(&describe(&plan));
        if !confirm::is_given(matches) && std::io::stdin().is_terminal() {
            let refusal = Failure::new(Exit::Failed, "nothing has been changed");
            confirm::ask(&format!("Raise it to {to} now?"), refusal)?;
        }
        progress::waiting(&format!("raising the format level to {to}"));
        ask(&format!("level={to}"))?;
        format!("the cluster is at format level {to} now\n")
    };
    format.show(&text, &plan);
    Ok(())
}

fn describe(plan: &Value) -> String {
    let (from, to) = (&plan["from"], &plan["to"]);
    let line = |step: &Value| format!("level {}: {}\n", step["level"], plain(&step["text"]));
    let steps: String = items(&plan["enables"]).iter().map(line).collect();
    format!(
        "the cluster is at format level {from}, and all its nodes support level {to}\n\n{steps}\n\
         Raising the level is final: no node can go back to a release that does not support it.\n"
    )
}

fn ask(query: &str) -> Result<Value, Failure> {
    let (bootstrap, path) = (bootstrap(), format!("/cluster/upgrade?{query}"));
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
