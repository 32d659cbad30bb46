//! Shows the result of a command as text or as JSON.
//!
//! A command that has a result shows it once, also if it then fails. One without a result prints no JSON at all.

use std::io::IsTerminal;

use clap::ArgMatches;
use serde_json::Value;

use crate::cli::output::{is_json, note, print, print_json};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Text,
    Json,
}

impl Format {
    pub(crate) fn of(matches: &ArgMatches) -> Format {
        match is_json(matches) {
            true => Format::Json,
            false => Format::Text,
        }
    }

    /// Shows a part of the text that people need before the result: a plan that they confirm or wait for. With JSON
    /// it goes to standard error, if that is a terminal.
    pub(crate) fn preview(self, text: &str) {
        match self {
            Format::Text => print(text),
            Format::Json if text.is_empty() || !std::io::stderr().is_terminal() => {}
            Format::Json => note(text.strip_suffix('\n').unwrap_or(text)),
        }
    }

    /// Prints a part of the text that the JSON document will contain too.
    pub(crate) fn text(self, text: &str) {
        if self == Format::Text {
            print(text);
        }
    }

    /// Prints what a person must see in either form. Beside JSON it goes to standard error.
    pub(crate) fn tell(self, text: &str) {
        match self {
            Format::Text => print(text),
            Format::Json => note(text.trim_end()),
        }
    }

    /// Shows the result. The JSON has all of it, and the text what no preview has shown.
    pub(crate) fn show(self, text: &str, json: &Value) {
        match self {
            Format::Text => print(text),
            Format::Json => print_json(json),
        }
    }
}
