//! `chronik-server cluster upgrade`: raises the format level.
//!
//! A node does the work (`POST /cluster/upgrade`), and says what the levels enable: this program may be older
//! than the nodes.

use std::io::IsTerminal;

use clap::{value_parser, Arg, ArgAction, ArgMatches, Command};
use serde_json::json;
use shards::http::documents::{Level, Upgrade, Verbatim};

use crate::cli::client::http;
use crate::cli::output::plain;
use crate::cli::report::Format;
use crate::cli::{confirm, progress};
use crate::failure::{Exit, Failure};

pub(crate) fn command() -> Command {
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

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let level = matches.get_one::<u16>("level").map(|level| format!("&level={level}"));
    let (format, is_dry) = (Format::of(matches), matches.get_flag("dry-run"));
    progress::waiting("asking all nodes for their releases");
    let plan = ask(&format!("dry_run=true{}", level.unwrap_or_default()))?;
    let to = plan.to;
    let text = if plan.from == to {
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
    let mut json = json!(plan);
    json["dry_run"] = is_dry.into();
    format.show(&text, &json);
    Ok(())
}

fn describe(Upgrade { from, to, enables, .. }: &Upgrade) -> String {
    let line = |step: &Level| format!("level {}: {}\n", step.level, plain(&step.text));
    let steps: String = enables.iter().map(line).collect();
    format!(
        "the cluster is at format level {from}, and all its nodes support level {to}\n\n{steps}\n\
         Raising the level is final: no node can go back to a release that does not support it.\n"
    )
}

fn ask(query: &str) -> Result<Verbatim<Upgrade>, Failure> {
    let response = http::ask("POST", format!("/cluster/upgrade?{query}"))?;
    match response.status {
        200 => response.document(),
        _ => Err(Failure::new(Exit::Failed, response.body.trim())),
    }
}
