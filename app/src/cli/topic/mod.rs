//! `chronik-server topic`: list, describe, create, alter, trim and delete topics of a running cluster.
//!
//! The output and the names of the flags are an interface. The broker responds to a change when it is
//! durable and the partitions accept records.

mod alter;
mod create;
mod delete;
pub(super) mod describe;
mod erase;
pub(super) mod flags;
pub(super) mod results;
pub(super) mod settings;
mod trim;

use clap::{Arg, ArgMatches, Command};

use super::client::connect::with_bootstrap;
use super::output::format_flag;
use crate::failure::Failure;

pub(crate) fn command() -> Command {
    with_bootstrap(Command::new("topic"))
        .about("List, describe, create, alter, trim and delete topics")
        .arg(format_flag())
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(Command::new("list").about("List all topic names, one per line"))
        .subcommand(describe::command())
        .subcommand(create::command())
        .subcommand(alter::command())
        .subcommand(alter::add_partitions_command())
        .subcommand(trim::command())
        .subcommand(erase::command())
        .subcommand(delete::command())
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    match matches.subcommand() {
        Some(("list", matches)) => describe::list(matches),
        Some(("describe", matches)) => describe::run(matches),
        Some(("create", matches)) => create::run(matches),
        Some(("alter", matches)) => alter::run(matches),
        Some(("add-partitions", matches)) => alter::add_partitions(matches),
        Some(("trim", matches)) => trim::run(matches),
        Some(("erase-key", matches)) => erase::run(matches),
        Some(("delete", matches)) => delete::run(matches),
        other => unreachable!("clap knows no such subcommand: {other:?}"),
    }
}

fn one_topic() -> Arg {
    Arg::new("topic").value_name("TOPIC").required(true).help("The topic name")
}

fn topics() -> Arg {
    Arg::new("topic").value_name("TOPIC").num_args(1..)
}

fn names(matches: &ArgMatches) -> Vec<String> {
    flags::many(matches, "topic")
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(crate) fn parse(arguments: &[&str]) -> Result<ArgMatches, clap::Error> {
        command().try_get_matches_from(std::iter::once("topic").chain(arguments.iter().copied()))
    }

    pub(crate) fn matches(arguments: &[&str]) -> ArgMatches {
        parse(arguments).unwrap().remove_subcommand().unwrap().1
    }

    #[test]
    fn the_bootstrap_broker_is_named_before_or_after_the_verb() {
        for asked in [["list", "-b", "h:1"], ["--bootstrap", "h:1", "list"]] {
            let matches = matches(&asked);
            assert_eq!(matches.get_one::<String>("bootstrap").unwrap(), "h:1");
        }
    }
}
