//! `chronik-server version`: the release of this program.
//!
//! The text is that of `--version`. It says nothing about a running broker; `cluster status` does
//! that.

use clap::{ArgMatches, Command};
use serde_json::json;
use shards::metadata::FORMAT_LEVEL;

use crate::cli;
use crate::cli::output::{format_flag, is_json, print, print_json};
use crate::failure::Failure;

pub(crate) fn command() -> Command {
    Command::new("version")
        .about("Print the version and the supported format levels")
        .arg(format_flag())
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let program = cli::command();
    match is_json(matches) {
        true => print_json(&json!({
            "name": program.get_name(),
            "version": env!("CARGO_PKG_VERSION"),
            "format_level_min": 0,
            "format_level_max": FORMAT_LEVEL,
        })),
        false => print(&program.render_version()),
    }
    Ok(())
}
