//! `chronik-server partition`: moves the replicas of partitions, and recovers partitions without a majority.
//!
//! `move` uses Kafka's protocol, and `recover` the broker's HTTP interface.

mod reassign;
mod reassignment_progress;
mod recover;

use clap::{ArgMatches, Command};

use super::client::connect::with_bootstrap;
use super::output::format_flag;
use crate::failure::Failure;

pub(crate) fn command() -> Command {
    with_bootstrap(Command::new("partition"))
        .about("Reassign partitions, and recover partitions that have lost quorum")
        .arg(format_flag())
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(reassign::command())
        .subcommand(recover::command())
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    match matches.subcommand() {
        Some(("move", matches)) => reassign::run(matches),
        Some(("recover", matches)) => recover::run(matches),
        other => unreachable!("clap knows no such subcommand: {other:?}"),
    }
}
