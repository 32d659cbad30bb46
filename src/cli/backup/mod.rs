//! `chronik-server backup`: the state of the backup and its points, restores (`restore.rs`) and checks (`verify.rs`).
//!
//! All but `verify` ask a node over HTTP, so they need no credentials for the bucket. Column names are an interface.

mod moment;
mod reclaim;
mod restore;
mod verify;

use backup::time;
use clap::{value_parser, Arg, ArgMatches, Command};
use net::text::counted;
use serde_json::Value;

use super::client::connect::{bootstrap, on_shard, with_bootstrap};
use super::client::http::{self, Answer};
use super::cluster::progress::bytes;
use super::output::{format_flag, plain, Table};
use crate::cli::report::{items, Format};
use crate::failure::{Exit, Failure};

pub fn command() -> Command {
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

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
    match matches.subcommand() {
        Some(("status", matches)) => status(matches),
        Some(("points", matches)) => points(matches),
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

fn get(path: String) -> Result<Value, Failure> {
    let bootstrap = bootstrap();
    json(on_shard(async move |shard| http::of_any(&shard, &bootstrap, "GET", &path).await)?)
}

fn json(Answer { status, body }: Answer) -> Result<Value, Failure> {
    match (status, serde_json::from_str(&body)) {
        (200, Ok(value @ Value::Object(_))) => Ok(value),
        (404 | 405, _) => {
            Err(Failure::new(Exit::Failed, "the broker runs a release without backups")
                .hint("upgrade it first"))
        }
        _ => Err(Failure::new(if status == 400 { Exit::Usage } else { Exit::Failed }, body.trim())),
    }
}

fn time_of(point: &Value) -> String {
    point["time_ms"].as_i64().map_or("-".to_owned(), time::format)
}

fn size(value: &Value) -> String {
    bytes(value.as_u64().unwrap_or_default())
}

fn status(matches: &ArgMatches) -> Result<(), Failure> {
    let status = get("/backup/status".to_owned())?;
    Format::of(matches).show(&describe_status(&status), &status);
    match &status["problem"] {
        Value::Null => Ok(()),
        problem => Err(Failure::new(Exit::Failed, plain(problem))),
    }
}

fn describe_status(status: &Value) -> String {
    let (newest, consistent, restore) =
        (&status["newest"], &status["consistent"], &status["restore"]);
    let mut out = String::new();
    let mut line = |name: &str, text: String| out += &format!("{name:<12}{text}\n");
    line("bucket", plain(&status["url"]));
    if !newest.is_null() {
        let whose = match status["owner"] == status["cluster_id"] {
            true if status["is_owner"] == false => "another state of this cluster",
            true => "this cluster",
            false => "another cluster",
        };
        line("owner", format!("{whose}, {}", plain(&status["owner"])));
        line(
            "contents",
            format!(
                "{}, about {}",
                counted(status["topics"].as_u64().unwrap_or(0), "topic"),
                size(&status["bytes"])
            ),
        );
        line("history", format!("points {} to {}", status["oldest"], newest["number"]));
    }
    let age_ms =
        status["now_ms"].as_i64().zip(consistent["time_ms"].as_i64()).map(|(now, then)| now - then);
    let last = |age_ms| {
        format!(
            "point {} of {}, {:.1} s ago",
            consistent["number"],
            time_of(consistent),
            age_ms as f64 / 1000.0
        )
    };
    line("consistent", age_ms.map_or("no point yet".to_owned(), last));
    if newest["behind_partitions"].as_u64() > Some(0) {
        let (count, reason) = (&newest["behind_partitions"], plain(&newest["reason"]));
        line(
            "behind",
            format!("{count} partitions, about {}; {reason}", size(&newest["behind_bytes"])),
        );
    }
    if !restore.is_null() {
        let what = restore["topic"]
            .as_str()
            .map_or("the cluster".to_owned(), |name| format!("topic {name}"));
        line(
            "restore",
            format!(
                "{what} from point {}; `chronik-server backup restore` shows how far",
                restore["point"]
            ),
        );
    }
    out + &describe_deleted(items(&status["deleted_topics"]))
}

fn describe_deleted(topics: &[Value]) -> String {
    let mut table = Table::new(&["DELETED-TOPIC", "LAST-POINT", "TIME"]);
    for topic in topics {
        table.row([plain(&topic["name"]), plain(&topic["point"]), time_of(topic)]);
    }
    match topics.is_empty() {
        true => String::new(),
        false => format!("\n{table}"),
    }
}

fn points(matches: &ArgMatches) -> Result<(), Failure> {
    let at =
        matches.get_one::<i64>("at").map(|at_ms| format!("&at_ms={at_ms}")).unwrap_or_default();
    let limit = matches.get_one::<u64>("limit").expect("it has a default");
    let answer = get(format!("/backup/points?limit={limit}{at}"))?;
    Format::of(matches).show(&describe_points(&answer), &answer);
    Ok(())
}

fn describe_points(answer: &Value) -> String {
    let mut table = Table::new(&["POINT", "TIME", "CONSISTENT", "WHY-NOT"]);
    for point in items(&answer["points"]) {
        let consistent = if point["consistent"] == true { "yes" } else { "no" };
        table.row([
            plain(&point["number"]),
            time_of(point),
            consistent.to_owned(),
            plain(&point["reason"]),
        ]);
    }
    match &answer["oldest"] {
        Value::Null => table.to_string(),
        oldest => {
            let (number, time) = (&oldest["number"], time_of(oldest));
            format!("{table}\nthe history begins with point {number} of {time}\n")
        }
    }
}
