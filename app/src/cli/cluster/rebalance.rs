//! `chronik-server cluster rebalance`: leaders return to their places, and nodes get their share of the replicas.
//!
//! A broker makes the plan and begins it (`POST /admin/rebalance`), and the reassignments go on if this command ends. Column
//! names are an interface.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{value_parser, Arg, ArgAction, ArgMatches, Command};
use rt::Shard;
use serde_json::json;
use shards::http::documents::{Cancellation, Reassignment, Rebalance, Verbatim};

use super::progress::{self, ReassignmentBar};
use super::{balancer, leaders};
use crate::cli::client::connect::{bootstrap, on_shard};
use crate::cli::client::http;
use crate::cli::output::{list, plain, Table};
use crate::cli::report::Format;
use crate::failure::{Exit, Failure};
use crate::input::amounts::{self, Unreadable};

/// Between two looks at the progress.
const INTERVAL: Duration = Duration::from_secs(1);
/// The progress is given up when no broker has shown it for so long.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// Reassignments that are named while they begin; a dry run names all.
const NAMED_MAX: usize = 20;
const CANCELLED: &str =
    "another command has cancelled the move, or the controller has for lack of disk space";

pub(crate) fn command() -> Command {
    let flag = |name: &'static str, help: &'static str| {
        Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
    };
    Command::new("rebalance")
        .about("Restore preferred leaders, and reassign a share of the replicas to empty nodes")
        .long_about(
            "Restore preferred leaders, and reassign a share of the replicas to empty nodes. The \
             command shows the plan and its progress. Reassignments continue if it is \
             interrupted; run it again to see the progress.",
        )
        .arg(flag("replicas", "Balance replicas across all nodes, by count and by size"))
        .arg(
            Arg::new("replication-factor")
                .long("replication-factor")
                .value_name("N")
                .value_parser(value_parser!(u8).range(1..=64))
                .help("Raise the replication factor of all partitions to at least N"),
        )
        .arg(Arg::new("rate").long("rate").value_name("BYTES").value_parser(rate).help(
            "Throttle all reassignments to this total rate per second, such as 50MiB; 0 means \
             unlimited",
        ))
        .arg(flag("dry-run", "Show the reassignment plan without executing it"))
        .arg(flag("no-wait", "Do not wait for reassignments to complete"))
        .arg(
            flag(
                "cancel",
                "Cancel reassignments in progress, except those that decommission a node",
            )
            .conflicts_with_all([
                "replicas",
                "replication-factor",
                "rate",
                "dry-run",
                "no-wait",
            ]),
        )
}

/// Bytes in a second: `50MiB`, or `50 MiB/s`.
pub(crate) fn rate(text: &str) -> Result<u64, Unreadable> {
    let size = text.trim().strip_suffix("/s").unwrap_or(text);
    u64::try_from(amounts::bytes(size)?).map_err(|_| Unreadable::Size(text.into()))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (is_dry, cancels, waits) =
        (matches.get_flag("dry-run"), matches.get_flag("cancel"), !matches.get_flag("no-wait"));
    let factor = matches.get_one::<u8>("replication-factor").copied();
    let parameters = [
        matches.get_flag("replicas").then(|| "replicas=true".to_owned()),
        factor.map(|count| format!("replication_factor={count}")),
        matches.get_one::<u64>("rate").map(|rate| format!("rate={rate}")),
        is_dry.then(|| "dry_run=true".to_owned()),
        cancels.then(|| "action=cancel".to_owned()),
    ];
    let path = format!(
        "/admin/rebalance?{}",
        parameters.into_iter().flatten().collect::<Vec<_>>().join("&")
    );
    let more = match matches.get_flag("replicas") {
        true => "",
        false => "`--replicas` also balances the nodes that have some replicas\n",
    };
    let (bootstrap, format) = (bootstrap(), Format::of(matches));
    on_shard(move |shard| async move {
        let response = http::of_any(&shard, &bootstrap, "POST", &path).await?;
        let (response, cancelled) = match cancels {
            true => (Rebalance::default(), response.document::<Cancellation>()?.cancelled),
            false => (response.document()?, 0),
        };
        let replicas = &response.replicas;
        let show = |text: &str, is_finished: bool| {
            let json = json!({
                "moved": response.leaders.moved,
                "failed": response.leaders.failed,
                "replicas": replicas,
                "excluded_from_balancer": response.excluded_from_balancer,
                "cancelled": cancelled,
                "dry_run": is_dry,
                "finished": is_finished,
            });
            format.show(text, &json);
        };
        let more = if replicas.is_empty() { more } else { "" };
        if cancels {
            show(&format!("{cancelled} move(s) taken back\n"), false);
            return Ok(());
        }
        if is_dry {
            show(
                &format!("{}nothing has been changed\n{more}", plan(&response, usize::MAX)),
                false,
            );
            return Ok(());
        }
        let (text, failure) = begun(&response);
        format.preview(&(text + more));
        let end = match waits {
            true => follow(&shard, &bootstrap, !replicas.is_empty()).await,
            false => Ok(End::NotAwaited),
        };
        let end = match (end, factor) {
            (Ok(End::Reassigned), Some(factor)) => {
                check_factor(&shard, &bootstrap, factor, replicas).await.map(|()| End::Reassigned)
            }
            (end, _) => end,
        };
        let text = if end == Ok(End::Reassigned) { "no replica moves any more\n" } else { "" };
        show(text, matches!(end, Ok(End::Reassigned | End::NothingReassigned)));
        end.and(failure.map_or(Ok(()), Err))
    })
}

/// Fails if one of the `planned` partitions still has fewer replicas, because its reassignment was cancelled.
async fn check_factor(
    shard: &Shard,
    bootstrap: &str,
    factor: u8,
    planned: &[Verbatim<Reassignment>],
) -> Result<(), Failure> {
    let path = format!("/admin/rebalance?replication_factor={factor}&dry_run=true");
    let again: Rebalance = http::of_any(shard, bootstrap, "POST", &path).await?.document()?;
    let planned = BTreeSet::from_iter(planned.iter().map(|it| (&it.topic, it.partition)));
    let mut short = again.replicas.iter().filter(|it| it.from.len() < usize::from(factor));
    let Some(it) = short.find(|it| planned.contains(&(&it.topic, it.partition))) else {
        return Ok(());
    };
    let message = format!(
        "partition {} of topic `{}` has not got its replicas",
        it.partition,
        plain(&it.topic)
    );
    Err(Failure::new(Exit::Failed, message).hint(CANCELLED))
}

/// What the broker has done and begun, and the failure if a leader has not moved.
fn begun(response @ Rebalance { leaders, replicas, .. }: &Rebalance) -> (String, Option<Failure>) {
    let (mut text, failure) = leaders::describe(leaders);
    if !replicas.is_empty() {
        if leaders.moved.is_empty() {
            text.clear();
        }
        text += &plan(response, NAMED_MAX);
        text += "the moves go on if this command is interrupted; `--cancel` takes them back\n";
    }
    (text, failure)
}

fn plan(
    Rebalance { replicas, excluded_from_balancer, .. }: &Rebalance,
    named_max: usize,
) -> String {
    if replicas.is_empty() {
        return "no replica needs to move\n".to_owned();
    }
    let mut table = Table::new(&["TOPIC", "PARTITION", "FROM", "TO", "BYTES"]);
    for it in replicas.iter().take(named_max) {
        let (from, to) = (list(&it.from), list(&it.to));
        table.row([plain(&it.topic), it.partition.to_string(), from, to, it.bytes.to_string()]);
    }
    let more = replicas.len().checked_sub(named_max).filter(|more| *more > 0);
    let more = more.map(|more| format!("and {more} more\n")).unwrap_or_default();
    let bytes = progress::bytes(replicas.iter().map(|it| it.bytes).sum());
    let excluded = match balancer::excluded(excluded_from_balancer) {
        lines if lines.is_empty() => lines,
        lines => format!("this also moves topics that the balancer leaves alone:\n{lines}\n"),
    };
    format!(
        "the replicas of {} partitions change, and {bytes} are copied:\n\n{table}{more}\n{excluded}",
        replicas.len()
    )
}

/// Why the command no longer follows the reassignments.
#[derive(PartialEq, Eq)]
enum End {
    Reassigned,
    NothingReassigned,
    NotAwaited,
}

/// Shows the progress until nothing moves. Unless it `has_begun` reassignments itself, it does not stay for those that wait.
async fn follow(shard: &Shard, bootstrap: &str, has_begun: bool) -> Result<End, Failure> {
    let brokers: Vec<String> = bootstrap.split(',').map(str::to_owned).collect();
    let (mut heard_at, mut has_shown, mut bar) =
        (shard.now(), has_begun, ReassignmentBar::default());
    while shard.now().saturating_since(heard_at) < SILENCE_MAX {
        match progress::ask(shard, &brokers, "").await {
            None if !has_shown => return Ok(End::NotAwaited),
            None => {}
            Some(reassignments) if reassignments.partitions == 0 => {
                return Ok(if has_shown { End::Reassigned } else { End::NothingReassigned });
            }
            Some(reassignments) => {
                bar.show(&reassignments, shard.now());
                if !has_begun && !progress::waiting(&reassignments).is_empty() {
                    return Ok(End::NotAwaited);
                }
                (heard_at, has_shown) = (shard.now(), true);
            }
        }
        shard.sleep(INTERVAL).await;
    }
    Err(Failure::new(Exit::Failed, "no broker shows how far the moves are")
        .hint("they continue: ask another node with `cluster status -b HOST:PORT`"))
}
