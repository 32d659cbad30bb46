//! `chronik-server backup`: the state of the backup and its restore points, restores (`restore.rs`) and checks (`verify.rs`).
//!
//! All but `verify` ask a node over HTTP, so they need no credentials for the bucket. Column names are an interface.

mod moment;
mod reclaim;
mod restore;
mod verify;

use backup::time;
use clap::{value_parser, Arg, ArgMatches, Command};
use net::text::counted;
use serde::de::DeserializeOwned;
use serde_json::json;
use shards::backup::documents::{BackupStatus, DeletedTopic, RestorePoints};
use shards::http::documents::Verbatim;

use super::client::connect::with_bootstrap;
use super::client::http::{self, Response};
use super::cluster::progress::bytes;
use super::output::{format_flag, or_dash, plain, Table};
use crate::cli::report::Format;
use crate::failure::{Exit, Failure};

pub(crate) fn command() -> Command {
    let status = Command::new("status")
        .about("Show the backup's owner and age, and the deleted topics that can be restored")
        .long_about(
            "Show which cluster owns the backup, the backup's age, and the deleted topics that \
             can be restored. Exits with code 1 if the backup is unhealthy.",
        );
    let limit = Arg::new("limit")
        .long("limit")
        .value_name("N")
        .value_parser(value_parser!(u64).range(1..=200));
    let points = Command::new("points")
        .about("List the latest restore points")
        .arg(moment::flag("List restore points up to this time"))
        .arg(limit.default_value("20").help("The maximum number of restore points to list"));
    Command::new("backup")
        .about("Inspect and verify the backup in the object store, and restore a cluster or topic")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .arg(format_flag())
        .subcommands([status, points, restore::command(), reclaim::command()].map(with_bootstrap))
        .subcommand(verify::command())
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    match matches.subcommand() {
        Some(("status", matches)) => status(matches),
        Some(("points", matches)) => restore_points(matches),
        Some(("restore", matches)) => restore::run(matches),
        Some(("reclaim", matches)) => reclaim::run(matches),
        Some(("verify", matches)) => verify::run(matches),
        other => unreachable!("clap knows no such subcommand: {other:?}"),
    }
}

fn point_flag(help: &'static str) -> Arg {
    Arg::new("point")
        .long("point")
        .value_name("N")
        .value_parser(value_parser!(u64))
        .conflicts_with("at")
        .help(help)
}

fn document<T: DeserializeOwned>(response: Response) -> Result<Verbatim<T>, Failure> {
    match response.status {
        200 => response.document(),
        _ => Err(response.refusal()),
    }
}

fn status(matches: &ArgMatches) -> Result<(), Failure> {
    let status = document::<BackupStatus>(http::ask("GET", "/backup/status".to_owned())?)?;
    Format::of(matches).show(&describe_status(&status), &json!(status));
    status.problem.as_ref().map_or(Ok(()), |it| Err(Failure::new(Exit::Failed, plain(it))))
}

fn describe_status(status: &BackupStatus) -> String {
    let mut out = String::new();
    let mut line = |name: &str, text: String| out += &format!("{name:<12}{text}\n");
    line("bucket", plain(&status.url));
    if let Some((newest, owner)) = status.newest.as_ref().zip(status.owner.as_ref()) {
        let whose = match *owner == status.cluster_id {
            true if status.is_owner == Some(false) => "another state of this cluster",
            true => "this cluster",
            false => "another cluster",
        };
        line("owner", format!("{whose}, {}", plain(owner)));
        let (topics, size) = (counted(status.topics, "topic"), bytes(status.bytes));
        line("contents", format!("{topics}, about {size}"));
        line("history", format!("points {} to {}", or_dash(status.oldest), newest.number));
    }
    let last = status.consistent.as_ref().map(|it| {
        let age = (status.now_ms - it.time_ms) as f64 / 1000.0;
        format!("point {} of {}, {age:.1} s ago", it.number, time::format(it.time_ms))
    });
    line("consistent", last.unwrap_or("no point yet".to_owned()));
    if let Some(newest) = status.newest.as_ref().filter(|it| it.behind_partitions > 0) {
        let (count, size) = (newest.behind_partitions, bytes(newest.behind_bytes));
        line("behind", format!("{count} partitions, about {size}; {}", plain(&newest.reason)));
    }
    if let Some(restore) = &status.restore {
        let what = restore.topic.as_ref().map_or("the cluster".into(), |it| format!("topic {it}"));
        let hint = "`chronik-server backup restore` shows how far";
        line("restore", format!("{what} from point {}; {hint}", restore.point));
    }
    out + &describe_deleted(&status.deleted_topics)
}

fn describe_deleted(topics: &[DeletedTopic]) -> String {
    let mut table = Table::new(&["DELETED-TOPIC", "LAST-POINT", "TIME"]);
    for topic in topics {
        table.row([plain(&topic.name), topic.point.to_string(), time::format(topic.time_ms)]);
    }
    match topics.is_empty() {
        true => String::new(),
        false => format!("\n{table}"),
    }
}

fn restore_points(matches: &ArgMatches) -> Result<(), Failure> {
    let at =
        matches.get_one::<i64>("at").map(|at_ms| format!("&at_ms={at_ms}")).unwrap_or_default();
    let limit = matches.get_one::<u64>("limit").expect("it has a default");
    let points =
        document::<RestorePoints>(http::ask("GET", format!("/backup/points?limit={limit}{at}"))?)?;
    Format::of(matches).show(&describe_restore_points(&points), &json!(points));
    Ok(())
}

fn describe_restore_points(RestorePoints { points, oldest, .. }: &RestorePoints) -> String {
    let mut table = Table::new(&["POINT", "TIME", "CONSISTENT", "WHY-NOT"]);
    for it in points {
        let consistent = if it.consistent { "yes" } else { "no" }.to_owned();
        table.row([it.number.to_string(), time::format(it.time_ms), consistent, plain(&it.reason)]);
    }
    let Some(oldest) = oldest else { return table.to_string() };
    let (number, time) = (oldest.number, time::format(oldest.time_ms));
    format!("{table}\nthe history begins with point {number} of {time}\n")
}
