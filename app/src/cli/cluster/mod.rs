//! `chronik-server cluster`: the state of a running cluster (`status`), who leads its partitions (`leaders.rs`), where
//! their replicas are (`rebalance.rs`, `balancer.rs`), who loads it (`clients.rs`), who belongs to it (`members.rs`, `removal.rs`),
//! who may stop (`stops.rs`), and its format level (`upgrade.rs`).

mod balancer;
mod clients;
mod leaders;
mod members;
pub(super) mod progress;
pub(super) mod rebalance;
mod removal;
mod status;
mod stops;
mod upgrade;

use clap::{ArgMatches, Command};

use super::client::connect::with_bootstrap;
use super::output::format_flag;
use crate::failure::Failure;

pub(crate) fn command() -> Command {
    with_bootstrap(Command::new("cluster"))
        .about("Manage a cluster: status, membership, leadership, rebalancing and upgrades")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .arg(format_flag())
        .subcommand(status::command())
        .subcommand(stops::allow_command())
        .subcommand(stops::resume_command())
        .subcommand(leaders::transfer_command())
        .subcommand(rebalance::command())
        .subcommand(balancer::command())
        .subcommand(clients::command())
        .subcommand(members::init_command())
        .subcommand(members::join_command())
        .subcommand(removal::command())
        .subcommand(upgrade::command())
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    match matches.subcommand() {
        Some(("status", matches)) => status::run(matches),
        Some(("allow-stop", matches)) => stops::allow(matches),
        Some(("resume", matches)) => stops::resume(matches),
        Some(("transfer-leader", matches)) => leaders::transfer(matches),
        Some(("rebalance", matches)) => rebalance::run(matches),
        Some(("balancer", matches)) => balancer::run(matches),
        Some(("clients", matches)) => clients::run(matches),
        Some(("init", matches)) => members::init(matches),
        Some(("join", matches)) => members::join(matches),
        Some(("remove", matches)) => removal::run(matches),
        Some(("upgrade", matches)) => upgrade::run(matches),
        other => unreachable!("clap knows no such subcommand: {other:?}"),
    }
}
