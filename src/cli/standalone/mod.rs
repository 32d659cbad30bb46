//! `chronik-server standalone`: a broker in the foreground.

mod attempt;
mod force;
mod port;
mod run;
mod screen;

use clap::{ArgMatches, Command};

use super::options;
use super::output::note;
use crate::config::data_dir::holds_data;
use crate::failure::{Failure, EXIT_CODES};

pub fn command() -> Command {
    let command = Command::new("standalone")
        .about("Start a broker in the foreground")
        .long_about(
            "Start a broker in the foreground. It serves Kafka clients, and metrics and health \
             over HTTP on the same port, until SIGTERM or SIGINT stops it. A second signal, at \
             least a second later, ends the process at once; no durable record is lost. SIGHUP \
             reloads the log filter.\n\nEvery option can be set by a flag, an environment variable \
             or the configuration file. Flags override the environment, and the environment \
             overrides the file.",
        )
        .after_long_help(EXIT_CODES);
    options::with_options(command)
}

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let sources = options::sources(matches);
    let resolved = options::resolve(&sources)?;
    if !holds_data(&resolved.config.data_dir).unwrap_or(true) {
        options::refuse_doubts(&resolved)?;
    }
    // Not through the log, whose filter may be the ambiguous value.
    resolved.doubts.iter().for_each(|doubt| note(&format!("warning: {doubt}")));
    run::run(resolved, sources)
}
