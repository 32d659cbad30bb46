//! The commands that secure a broker and change it while it runs.
//!
//! They use only Kafka's protocol. Each checks its whole command line before it changes anything.

mod acl;
mod broker;
mod quota;
mod user;

use clap::{ArgMatches, Command};

use super::topic::flags::switch;

use super::client::connect::with_bootstrap;
use super::output::{format_flag, is_json, note, print, print_json};
use super::{confirm, Entry};
use crate::failure::{Exit, Failure};

pub const COMMANDS: &[Entry] = &[
    (user::command, user::run),
    (acl::command, acl::run),
    (quota::command, quota::run),
    (broker::command, broker::run),
];

const USER_PREFIX: &str = "User:";

/// The longest name of a user, a client or a resource: a string of Kafka's protocol.
const NAME_MAX_BYTES: usize = i16::MAX as usize;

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

/// Why a text cannot be a name.
#[derive(Debug, thiserror::Error)]
enum BadName {
    #[error("the name is empty; is a variable of the shell not set?")]
    Empty,
    #[error("a name has at most {NAME_MAX_BYTES} bytes")]
    Long,
}

fn name(text: &str) -> Result<String, BadName> {
    match text.len() {
        0 => Err(BadName::Empty),
        1..=NAME_MAX_BYTES => Ok(text.to_owned()),
        _ => Err(BadName::Long),
    }
}

/// The name of a user, which may be written as a principal.
fn user_name(text: &str) -> Result<String, BadName> {
    match text.split_at_checked(USER_PREFIX.len()) {
        Some((prefix, rest)) if prefix.eq_ignore_ascii_case(USER_PREFIX) => name(rest),
        _ => name(text),
    }
}

/// Refuses to create something for a name that no client would ever send, such as one from a file
/// with Windows line ends. Lists and deletions take such names, because other tools may have stored them.
fn check_new_name(name: &str) -> Result<(), Failure> {
    match name.contains(char::is_control) || name.trim() != name {
        true => Err(usage(format!("{name:?} has a control character, or a space at an end"))
            .hint("remove it from the name")),
        false => Ok(()),
    }
}

fn usage(message: impl Into<String>) -> Failure {
    Failure::new(Exit::Usage, message)
}

/// Shows what is at stake and asks, unless `--yes` is given.
fn ask(matches: &ArgMatches, stake: &str, question: &str) -> Result<(), Failure> {
    if confirm::is_given(matches) {
        return Ok(());
    }
    note(stake.trim_end());
    let refusal = Failure::new(Exit::Failed, "nothing was changed, because it was not confirmed");
    confirm::ask(question, refusal.hint("`--yes` makes the change without asking"))
}

/// Prints a result in the format that was asked for.
fn report(matches: &ArgMatches, text: &str, json: &serde_json::Value) {
    match is_json(matches) {
        true => print_json(json),
        false => print(text),
    }
}
