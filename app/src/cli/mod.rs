//! The command line: defines all commands, and calls the code for each.
//!
//! The flags of `standalone` come from the option registry. Each subcommand has its own file, with
//! a `command()` that describes it and a function that runs it.

mod access;
mod backup;
mod bench;
mod bug_report;
mod certs;
mod client;
mod cluster;
mod config;
mod confirm;
mod consume;
mod convert;
mod definitions;
mod diagnose;
mod doctor;
mod duration;
mod group;
mod inspect;
mod link;
mod old_directory;
mod options;
mod order;
mod output;
mod partition;
mod produce;
mod profile;
mod progress;
mod repair;
mod report;
#[cfg_attr(not(feature = "schema-registry"), path = "schema/absent.rs")]
mod schema;
mod setup;
mod shell;
mod standalone;
mod topic;
mod transaction;

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{ArgMatches, Command};
use shards::metadata::FORMAT_LEVEL;

use crate::failure::{Exit, Failure, EXIT_CODES};

/// The description of a command, and the function that runs it.
type Entry = (fn() -> Command, fn(&ArgMatches) -> Result<(), Failure>);

/// All commands, in the order of the help.
const COMMANDS: &[&[Entry]] = &[
    &[
        (standalone::command, standalone::run),
        (topic::command, topic::run),
        (partition::command, partition::run),
        (group::command, group::run),
        (transaction::command, transaction::run),
        (diagnose::command, diagnose::run),
        (produce::command, produce::run),
        (consume::command, consume::run),
    ],
    schema::COMMANDS,
    access::COMMANDS,
    definitions::COMMANDS,
    bench::COMMANDS,
    &[
        (cluster::command, cluster::run),
        (backup::command, backup::run),
        (link::command, link::run),
        (profile::command, profile::run),
        (config::command, config::run),
        (setup::command, setup::run),
        (certs::command, certs::run),
        (inspect::command, inspect::run),
        (doctor::command, doctor::run),
        (bug_report::command, bug_report::run),
        (repair::command, repair::run),
    ],
    shell::COMMANDS,
];

/// These block signals, before which no thread may start, or read standard input.
const WITHOUT_SPINNER: [&str; 5] = ["standalone", "produce", "consume", "bench", "user"];

/// Parses `arguments` (the program's name first) and runs the command.
pub(crate) fn run(arguments: impl IntoIterator<Item = OsString>) -> Result<(), Failure> {
    let mut program = command();
    let arguments = order::command_first(&program, arguments.into_iter().collect())?;
    let names: Vec<String> = program.get_subcommands().map(|it| it.get_name().into()).collect();
    let parsed = program.try_get_matches_from_mut(arguments);
    if !parsed.as_ref().is_ok_and(|matches| matches.subcommand_name() == Some("standalone")) {
        rt::signals::unblock();
    }
    let matches = match parsed {
        Ok(matches) => matches,
        Err(error) => return usage(error),
    };
    client::target::choose(&program, &matches)?;
    let (name, matches) = matches.subcommand().expect("a command is required");
    let place = names.iter().position(|it| it == name).expect("clap knows only these commands");
    let (_, run) = COMMANDS.concat()[place];
    if !WITHOUT_SPINNER.contains(&name) {
        progress::waiting(&format!("`{name}` is working"));
    }
    let result = run(matches);
    progress::end();
    result.and(output::finish())
}

/// Prints help and version. Every other message of clap is an error in the command line.
fn usage(error: clap::Error) -> Result<(), Failure> {
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => {
            output::remember(error.print());
            output::finish()
        }
        // The program or a group of commands was called without a subcommand: prints the help, and
        // fails.
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            let _ = error.print();
            Err(Failure::silent(Exit::Usage))
        }
        _ => {
            let text = error.render().to_string();
            let text = text.trim_end();
            Err(Failure::new(Exit::Usage, text.strip_prefix("error: ").unwrap_or(text)))
        }
    }
}

fn command() -> Command {
    let start = "`chronik-server standalone` starts a broker on port 9092 with data in ./data. \
                 Its flags can also precede the word `standalone`, or be used without it.";
    Command::new("chronik-server")
        .version(format!("{} (format levels 0 to {FORMAT_LEVEL})", env!("CARGO_PKG_VERSION")))
        .about(
            "A Kafka-compatible, thread-per-core broker that by default fsyncs before it \
             acknowledges.",
        )
        .after_help(start)
        .after_long_help(format!("{start}\n\n{EXIT_CODES}"))
        .subcommand_required(true)
        .arg_required_else_help(true)
        .disable_help_subcommand(true)
        .max_term_width(100)
        .subcommands(COMMANDS.concat().iter().map(|(describe, _)| describe()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run_with(arguments: &[&str]) -> Result<(), Failure> {
        run(std::iter::once("chronik-server").chain(arguments.iter().copied()).map(OsString::from))
    }

    #[test]
    fn the_command_line_is_consistent() {
        command().debug_assert();
    }

    #[test]
    fn wrong_usage_is_explained_and_exits_with_2() {
        let failure = run_with(&["config", "refrence"]).unwrap_err();
        assert_eq!(failure.exit, Exit::Usage);
        assert!(failure.message.contains("reference"), "{failure}");
        assert_eq!(run_with(&[]).unwrap_err().exit, Exit::Usage);
    }

    #[test]
    fn an_unknown_flag_is_refused_by_its_name() {
        let failure = run_with(&["standalone", "--s3-bucket=a"]).unwrap_err();
        assert_eq!(failure.exit, Exit::Usage);
        assert!(failure.message.contains("--s3-bucket"), "{failure}");
    }
}
