//! The commands that secure a broker and change it while it runs.
//!
//! All but `security` and `acl explain` use Kafka's protocol. Each checks its whole command line before it changes anything.

pub(super) mod acl;
mod broker;
mod client_metrics;
mod node_tls;
mod quota;
pub(super) mod security;
pub(super) mod user;

use admin::names::BadName;
use clap::{ArgMatches, Command};

use super::topic::flags::switch;

use super::client::connect::with_bootstrap;
use super::output::{format_flag, is_json, note, print, print_json};
use super::{confirm, Entry};
use crate::failure::{Exit, Failure};

pub(crate) const COMMANDS: &[Entry] = &[
    (user::command, user::run),
    (acl::command, acl::run),
    (security::command, security::run),
    (quota::command, quota::run),
    (broker::command, broker::run),
    (client_metrics::command, client_metrics::run),
];

/// A command that talks to a broker, and whose subcommands do the work.
fn family(name: &'static str, about: &'static str) -> Command {
    with_bootstrap(Command::new(name))
        .about(about)
        .arg(format_flag())
        .subcommand_required(true)
        .arg_required_else_help(true)
}

/// All values of a flag that may be repeated, each once.
fn values<T: Clone + Ord + Send + Sync + 'static>(matches: &ArgMatches, flag: &str) -> Vec<T> {
    let mut values: Vec<T> = matches.get_many(flag).unwrap_or_default().cloned().collect();
    values.sort();
    values.dedup();
    values
}

impl From<BadName> for Failure {
    fn from(error: BadName) -> Failure {
        Failure { hint: error.remedy().map(str::to_owned), ..usage(error.to_string()) }
    }
}

fn usage(message: impl Into<String>) -> Failure {
    Failure::new(Exit::Usage, message)
}

/// Shows what is at stake and asks, unless `--yes` is given.
fn ask(matches: &ArgMatches, stake: &str, request: &str) -> Result<(), Failure> {
    if confirm::is_given(matches) {
        return Ok(());
    }
    note(stake.trim_end());
    let refusal = Failure::new(Exit::Failed, "nothing was changed, because it was not confirmed");
    confirm::ask(request, refusal.hint("`--yes` makes the change without asking"))
}

/// Prints a result in the format that was asked for.
fn report(matches: &ArgMatches, text: &str, json: &serde_json::Value) {
    match is_json(matches) {
        true => print_json(json),
        false => print(text),
    }
}
