//! Questions before a change that cannot be taken back.
//!
//! Scripts answer with `--yes`; without a terminal nobody is asked, and nothing is changed.

use std::io::{BufRead, IsTerminal, Write as _};

use clap::{Arg, ArgAction, ArgMatches};

use super::progress;
use crate::failure::Failure;

/// The flag that answers every question of a command.
pub(crate) fn flag(help: &'static str) -> Arg {
    Arg::new("yes").long("yes").short('y').action(ArgAction::SetTrue).help(help)
}

pub(crate) fn is_given(matches: &ArgMatches) -> bool {
    matches.get_flag("yes")
}

/// Asks on the terminal, through standard error, because standard output may be a file. Anything but yes is `refusal`.
pub(crate) fn ask(request: &str, refusal: Failure) -> Result<(), Failure> {
    let input = std::io::stdin();
    if !input.is_terminal() {
        return Err(refusal);
    }
    progress::end();
    let _ = write!(std::io::stderr(), "{} [y/N] ", net::text::lines(request));
    let mut answer = String::new();
    let read = input.lock().read_line(&mut answer);
    let agreed = ["y", "yes"].contains(&answer.trim().to_lowercase().as_str());
    if read.is_err() || !agreed {
        return Err(refusal);
    }
    progress::waiting("making the change");
    Ok(())
}
