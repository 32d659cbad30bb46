//! `chronik-server cluster balancer`: what the balancer is doing and why, or what it would do.
//!
//! It changes nothing. The broker configuration `auto.balance.enable` switches the balancer on.

use clap::{Arg, ArgAction, ArgMatches, Command};
use serde_json::json;
use shards::balancer::{BalancerMove, BalancerStatus, ExcludedTopics};
use shards::http::documents::Verbatim;

use crate::cli::client::http;
use crate::cli::output::{list, plain, Table};
use crate::cli::report::Format;
use crate::failure::Failure;

const NAMED_MAX: usize = 50;

pub(crate) fn command() -> Command {
    let help = "Measure for a few seconds and show the next moves, at most 200, even if the balancer is off";
    Command::new("balancer")
        .about("Show what the automatic balancer is doing, or what it would do")
        .long_about(
            "Show what the automatic balancer is doing, or what it would do. To switch it on, run \
             `chronik-server broker config set auto.balance.enable=true`.",
        )
        .arg(Arg::new("dry-run").long("dry-run").action(ArgAction::SetTrue).help(help))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (method, path, title) = match matches.get_flag("dry-run") {
        true => ("POST", "/cluster/balancer/dry-run", "dry run"),
        false => ("GET", "/cluster/balancer", "balancer"),
    };
    let status: Verbatim<BalancerStatus> = http::ask(method, path.to_owned())?.document()?;
    let mut text = summary(title, &status);
    if !status.moves.is_empty() {
        let mut table = Table::new(&["TOPIC", "PARTITION", "KIND", "FROM", "TO", "REASON"]);
        for BalancerMove { topic, partition, kind, from, to, reason } in status.moves.clone() {
            table.row([topic, partition.to_string(), kind, list(from), list(to), reason]);
        }
        text += &format!("\n{table}");
    }
    if status.excluded.count > 0 {
        text += "\nthe balancer leaves these topics alone; `topic alter TOPIC --config auto.balance=true` includes one:\n";
        text += &excluded(&status.excluded);
    }
    Format::of(matches).show(&text, &json!(status));
    Ok(())
}

/// One line for each of the first topics. The JSON output has more of them.
pub(super) fn excluded(ExcludedTopics { count, topics }: &ExcludedTopics) -> String {
    let named = &topics[..topics.len().min(NAMED_MAX)];
    let lines = named.iter().map(|it| format!("  {} {}\n", plain(&it.topic), plain(&it.reason)));
    let more = (*count > named.len()).then(|| format!("  and {} more\n", count - named.len()));
    lines.chain(more).collect()
}

pub(super) fn summary(title: &str, status: &BalancerStatus) -> String {
    format!("{title}: {} ({})\n", status.state, plain(&status.reason))
}
