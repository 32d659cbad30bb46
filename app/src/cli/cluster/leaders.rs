//! `chronik-server cluster transfer-leader`: which node leads which partition.
//!
//! The broker that is asked does it all (`POST /admin/transfer-leader`); here its response is shown. Column names
//! are an interface.

use std::fmt::Write as _;

use clap::{value_parser, Arg, ArgGroup, ArgMatches, Command};
use serde_json::json;
use shards::http::documents::{Transfers, Verbatim};

use crate::cli::client::http;
use crate::cli::output::Table;
use crate::cli::report::Format;
use crate::failure::{Exit, Failure};

/// Partitions that are named; the others are counted.
const NAMED_MAX: usize = 20;

pub(crate) fn transfer_command() -> Command {
    let number = |name: &'static str, value: &'static str, help: &'static str| {
        let parser = value_parser!(u32).range(..=i32::MAX as i64);
        Arg::new(name).long(name).value_name(value).value_parser(parser).help(help)
    };
    Command::new("transfer-leader")
        .about("Transfer partition leadership to other nodes, for example before maintenance")
        .long_about(
            "Transfer partition leadership to other nodes, for example before maintenance. Only \
             in-sync replicas are eligible, and clients switch to the new leader transparently. \
             Leadership returns to the preferred replica after five minutes, or when you run \
             `cluster rebalance`.",
        )
        .arg(number(
            "from",
            "NODE",
            "Transfer all leaderships from this node, including the controller role (__meta)",
        ))
        .arg(Arg::new("topic").long("topic").value_name("TOPIC").help(
            "Transfer leadership of this topic's partitions; `__meta` selects the controller",
        ))
        .arg(
            number("partition", "N", "Transfer only this partition of the topic").requires("topic"),
        )
        .arg(number(
            "to",
            "NODE",
            "The new leader [default: the in-sync replica with the fewest leaderships]",
        ))
        .group(ArgGroup::new("what").args(["from", "topic"]).required(true).multiple(true))
}

pub(crate) fn transfer(matches: &ArgMatches) -> Result<(), Failure> {
    let number = |name| matches.get_one::<u32>(name).map(|number| format!("{name}={number}"));
    let topic = matches.get_one::<String>("topic").map(|topic| format!("topic={topic}"));
    let is_name = |c: char| c.is_ascii_alphanumeric() || "._-=".contains(c);
    if let Some(wrong) = topic.as_ref().filter(|topic| !topic.chars().all(is_name)) {
        return Err(Failure::new(Exit::Usage, format!("{wrong} is not the name of a topic")));
    }
    let parameters = [topic, number("partition"), number("from"), number("to")];
    let parameters: Vec<String> = parameters.into_iter().flatten().collect();
    let path = format!("/admin/transfer-leader?{}", parameters.join("&"));
    let transfers: Verbatim<Transfers> = http::ask("POST", path)?.document()?;
    let (text, failure) = describe(&transfers);
    Format::of(matches).show(&text, &json!(transfers));
    failure.map_or(Ok(()), Err)
}

/// What to print, and the failure if a partition has not moved.
pub(crate) fn describe(Transfers { moved, failed, .. }: &Transfers) -> (String, Option<Failure>) {
    let mut out = match (moved.len(), failed.len()) {
        (0, 0) => "nothing to move: the leaders are there already\n".to_owned(),
        (0, _) => String::new(),
        (1, _) => "1 leader moved:\n\n".to_owned(),
        (count, _) => format!("{count} leaders moved:\n\n"),
    };
    if !moved.is_empty() {
        let mut table = Table::new(&["TOPIC", "PARTITION", "FROM", "TO"]);
        for it in moved.iter().take(NAMED_MAX) {
            let from = json!(it.from).to_string();
            table.row([it.topic.clone(), it.partition.to_string(), from, it.to.to_string()]);
        }
        let _ = write!(out, "{table}");
        if moved.len() > NAMED_MAX {
            let _ = writeln!(out, "and {} more", moved.len() - NAMED_MAX);
        }
    }
    if failed.is_empty() {
        return (out, None);
    }
    let message = format!("{} partition(s) keep their leaders", failed.len());
    let failure = failed
        .iter()
        .take(NAMED_MAX)
        .map(|it| format!("{} {}: {}", it.topic, it.partition, it.reason))
        .fold(Failure::new(Exit::Failed, message), |failure, detail| failure.detail(detail));
    (out, Some(failure.hint("`chronik-server cluster status` shows which nodes are down")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lists(status: u16, body: &str) -> Result<Transfers, Failure> {
        http::Response { status, body: body.into() }.document()
    }

    #[test]
    fn what_has_moved_and_what_not_is_shown() {
        let body = r#"{"moved": [{"topic": "t", "partition": 0, "from": 1, "to": 2}],
            "failed": [{"topic": "u", "partition": 3, "reason": "no other replica is in sync"}]}"#;
        let (text, failure) = describe(&lists(503, body).unwrap());
        assert_eq!(
            text,
            "1 leader moved:\n\nTOPIC  PARTITION  FROM  TO\nt      0          1     2\n"
        );
        assert_eq!(failure.unwrap().details, ["u 3: no other replica is in sync"]);
        let (text, failure) = describe(&lists(200, r#"{"moved": [], "failed": []}"#).unwrap());
        assert!(text.starts_with("nothing to move") && failure.is_none());
        assert_eq!(lists(404, "there is no topic x\n").unwrap_err().message, "there is no topic x");
        assert!(lists(503, r#"{"message": "no healthy upstream"}"#).is_err());
    }

    #[test]
    fn fields_of_other_releases_neither_appear_nor_vanish() {
        let sent = json!({ "failed": [{ "topic": "t", "new": [1] }], "new": null });
        let read: Verbatim<Transfers> = serde_json::from_value(sent.clone()).unwrap();
        assert_eq!((read.failed[0].topic.as_str(), json!(read)), ("t", sent));
    }
}
