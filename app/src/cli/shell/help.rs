//! `chronik-server help`: the help of a command, by its name.
//!
//! `help topic create` prints what `topic create --help` prints. `man` finds its command in the same
//! way. No name is ever run as a command.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue};
use clap::{Arg, ArgMatches, Command};

use crate::cli;
use crate::failure::{Exit, Failure};

/// The argument that names a command.
pub(crate) const NAMES: &str = "command";

pub(crate) fn command() -> Command {
    Command::new("help").about("Print help for the program or a command").arg(names())
}

pub(crate) fn names() -> Arg {
    Arg::new(NAMES)
        .value_name("COMMAND")
        .num_args(1..)
        .help("A command, such as `topic create` [default: the program]")
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let program = cli::command();
    find(&program, matches)?;
    let line = [program.get_name()].into_iter().chain(words(matches)).chain(["--help"]);
    cli::run(line.map(OsString::from))
}

/// The command that the argument [`names`] stands for.
pub(crate) fn find<'a>(program: &'a Command, matches: &ArgMatches) -> Result<&'a Command, Failure> {
    let (mut found, mut path) = (program, program.get_name().to_owned());
    for word in words(matches) {
        found = found.find_subcommand(word).ok_or_else(|| unknown(found, &path, word))?;
        path = format!("{path} {word}");
    }
    Ok(found)
}

/// `help "topic create"` names two words as well.
fn words(matches: &ArgMatches) -> impl Iterator<Item = &str> {
    let names = matches.get_many::<String>(NAMES).unwrap_or_default();
    names.flat_map(|name| name.split_whitespace())
}

fn unknown(parent: &Command, path: &str, word: &str) -> Failure {
    let hint = match nearest(parent, word) {
        Some(name) => format!("did you mean `{name}`?"),
        None if parent.has_subcommands() => format!("`{path} --help` lists its commands"),
        None => format!("leave out `{word}`"),
    };
    Failure::new(Exit::Usage, format!("`{path}` has no command `{word}`")).hint(hint)
}

/// The name that clap would suggest on the command line.
fn nearest(parent: &Command, word: &str) -> Option<String> {
    let names = parent.get_subcommands().map(|it| Command::new(it.get_name().to_owned()));
    let bare = Command::new("bare").no_binary_name(true).disable_help_subcommand(true);
    let error = bare.subcommands(names).try_get_matches_from([word]).err()?;
    match error.get(ContextKind::SuggestedSubcommand)? {
        // The most similar one is the last.
        ContextValue::Strings(names) => names.last().cloned(),
        _ => None,
    }
}
