//! `broker log-level`: shows and changes the log levels of running nodes (KIP-412).

use std::collections::BTreeMap;
use std::time::Duration;

use admin::configs::{alter_resource, describe_resource};
use clap::{Arg, ArgAction, ArgMatches, Command};
use serde_json::json;

use super::described::Nodes;
use crate::cli::access::{report, usage};
use crate::cli::client::connect::{in_session, Session};
use crate::cli::duration;
use crate::cli::output::{list, Table};
use crate::cli::topic::flags::many;
use crate::failure::Failure;

const BROKER_LOGGER: i8 = 8;

pub(crate) fn command(node: Arg) -> Command {
    let levels = Arg::new("set").value_name("[LOGGER=]LEVEL").num_args(1..).value_delimiter(',');
    let reset = Arg::new("reset").long("reset").value_name("LOGGER").action(ArgAction::Append);
    let duration = Arg::new("for").long("for").value_name("DURATION").requires("set");
    Command::new("log-level")
        .about("Show and change the log levels of running brokers")
        .arg(levels.help(
            "The levels to set, such as debug or chronik_wal=trace. The default logger is root",
        ))
        .arg(reset.help("A logger that returns to its configured level; can be repeated"))
        .arg(
            duration
                .value_parser(duration::with_unit)
                .help("End the change after this time, such as 10m [default: at the restart]"),
        )
        .arg(node)
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let end = matches.get_one::<Duration>("for").map(|it| u32::try_from(it.as_millis()));
    let end = end
        .transpose()
        .map_err(|_| usage("--for is too long").hint("leave it out, or give at most 49d"))?;
    let set = many::<String>(matches, "set").into_iter().map(|word| {
        let (name, level) = word.split_once('=').unwrap_or(("root", &word));
        (name.to_owned(), Some(end.map_or(level.to_owned(), |ms| format!("{level} for {ms}"))))
    });
    let changes =
        Vec::from_iter(many(matches, "reset").into_iter().map(|it| (it, None)).chain(set));
    let matches = matches.clone();
    in_session(move |session| apply(session, changes, matches))
}

/// The other nodes are still changed and shown if one fails.
async fn apply(
    session: Session,
    changes: Vec<(String, Option<String>)>,
    matches: ArgMatches,
) -> Result<(), Failure> {
    let (mut rows, mut outcome) = (BTreeMap::<_, Vec<i32>>::new(), Ok(()));
    for node in Nodes::ids(&session, matches.get_one("node").copied()).await? {
        let resource = || (BROKER_LOGGER, node.to_string(), Some(node));
        let levels = async {
            if !changes.is_empty() {
                let what = format!("the log levels of node {node} were not changed");
                alter_resource(&session, resource(), &what, &changes, false).await?;
            }
            let what = format!("the log levels of node {node} cannot be read");
            describe_resource(&session, resource(), &what, false).await
        };
        match levels.await {
            Ok(levels) => levels
                .into_iter()
                .for_each(|(name, it)| rows.entry((name, it.value)).or_default().push(node)),
            Err(failure) => outcome = outcome.and(Err(failure)),
        }
    }
    rows.retain(|(name, _), _| changes.is_empty() || changes.iter().any(|it| it.0 == *name));
    if !rows.is_empty() {
        let (mut table, mut json) = (Table::new(&["LOGGER", "LEVEL", "NODES"]), Vec::new());
        for ((name, level), nodes) in rows {
            json.push(json!({ "name": name, "level": level, "nodes": nodes }));
            table.row([name, level.unwrap_or_default(), list(nodes)]);
        }
        report(&matches, &table.to_string(), &json!({ "loggers": json }));
    }
    outcome
}
