//! `chronik-server standalone`: a broker in the foreground.

mod attempt;
mod force;
mod port;
mod process;
mod run;
mod screen;
mod signals;
mod systemd;
pub(super) mod validation;

use clap::{ArgMatches, Command};

use super::options;
use super::output::note;
use crate::config::data_dir::holds_data;
use crate::failure::{Failure, EXIT_CODES};

pub(crate) fn command() -> Command {
    let command = Command::new("standalone")
        .about("Start a broker in the foreground")
        .long_about(
            "Start a broker in the foreground. It serves the Kafka protocol and HTTP (metrics, \
             health checks, administration and the web console) on the same port. SIGTERM or \
             SIGINT starts a graceful shutdown. A second signal, at least a second later, \
             terminates the process immediately; no fsynced record is lost. SIGHUP reloads the \
             log filter and TLS certificates. SIGUSR1 asks the controller whether this node may \
             stop.\n\nSettings come from flags, environment variables \
             and the configuration file, in that order of precedence. Passwords and the gossip \
             key have no flags.",
        )
        .after_long_help(EXIT_CODES);
    options::with_options(command)
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    crate::logging::outlet::start()
        .map_err(|error| run::machine("the thread for the log cannot be started", &error))?;
    let signals = signals::Signals::start()?;
    let sources = options::sources(matches);
    let mut resolved = options::resolve(&sources)?;
    if crate::late_mounts::wait(&resolved.config)? {
        // Which settings it refuses depends on what the data directory contains.
        resolved = options::resolve(&sources)?;
    }
    if !holds_data(&resolved.config.broker.data_dir).unwrap_or(true) {
        options::refuse_doubts(&resolved)?;
    }
    crate::config::check_confirmed(&resolved)?;
    // Not through the log, whose filter may be the ambiguous value.
    resolved.doubts.iter().for_each(|doubt| note(&format!("warning: {doubt}")));
    run::run(resolved, sources, signals)
}
