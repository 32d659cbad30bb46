//! Prints the output of commands: tables with aligned columns, and text.
//!
//! Column names and their order are an interface, because scripts use them. Runs on the main thread
//! or on the shard of a command.

use std::fmt;
use std::io::{self, Write};
use std::sync::OnceLock;

use clap::{Arg, ArgMatches};
use net::text;

use super::progress;
use crate::failure::{Exit, Failure};

/// `--output`, for a command and the commands below it.
pub(crate) fn format_flag() -> Arg {
    Arg::new("output")
        .long("output")
        .value_name("FORMAT")
        .value_parser(["text", "json"])
        .ignore_case(true)
        .global(true)
        .help("The output format: human-readable text, or JSON with stable fields [default: text]")
}

pub(crate) fn is_json(matches: &ArgMatches) -> bool {
    matches.get_one::<String>("output").is_some_and(|format| format.eq_ignore_ascii_case("json"))
}

/// Prints one JSON document on one line. What could control a terminal is escaped as JSON does it.
pub(crate) fn print_json(value: &serde_json::Value) {
    let mut line = String::new();
    for character in value.to_string().chars() {
        let is_plain = character == ' ' || character.is_ascii_graphic();
        if is_plain || text::line(&character.to_string()).chars().eq([character]) {
            line.push(character);
        } else {
            line.extend(
                character.encode_utf16(&mut [0; 2]).iter().map(|it| format!("\\u{it:04x}")),
            );
        }
    }
    write(&(line + "\n"));
}

/// Prints a line to standard error: what is no part of the result.
pub(crate) fn note(line: &str) {
    progress::aside(|| crate::complain(&format!("{}\n", text::lines(line))));
}

/// Rows of text under column names, each column as wide as its widest cell.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    pub(crate) fn new(columns: &[&str]) -> Table {
        Table { rows: vec![columns.iter().map(|name| name.to_string()).collect()] }
    }

    /// Appends a row, of as many cells as there are columns.
    pub(crate) fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        let row = Vec::from_iter(cells.into_iter().map(|cell| text::line(&cell).into_owned()));
        debug_assert_eq!(row.len(), self.rows[0].len());
        self.rows.push(row);
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let columns = self.rows[0].len();
        let widest = |column: usize| {
            let cells = self.rows.iter().filter_map(|row| row.get(column));
            cells.map(|cell| cell.chars().count()).max().unwrap_or_default()
        };
        let widths: Vec<usize> = (0..columns).map(widest).collect();
        for row in &self.rows {
            let mut line = String::new();
            for (cell, width) in row.iter().zip(&widths) {
                line.push_str(&format!("{cell:<width$}  "));
            }
            writeln!(f, "{}", line.trim_end())?;
        }
        Ok(())
    }
}

/// Prints to standard output, without control characters.
pub(crate) fn print(text: &str) {
    write(&text::lines(text));
}

/// The first error of standard output.
static LOST: OnceLock<io::Error> = OnceLock::new();

fn write(text: &str) {
    remember(progress::aside(|| io::stdout().lock().write_all(text.as_bytes())));
}

/// Takes the result of a write to standard output. The command goes on, so that it leaves no change half done.
pub(crate) fn remember(written: io::Result<()>) {
    if let Err(error) = written {
        LOST.get_or_init(|| error);
    }
}

/// Whether a write to standard output has failed.
pub(crate) fn is_lost() -> bool {
    LOST.get().is_some()
}

/// Fails if output was lost. It is not an error if the reader has gone (`| head`).
pub(crate) fn finish() -> Result<(), Failure> {
    remember(io::stdout().flush());
    match LOST.get().filter(|error| error.kind() != io::ErrorKind::BrokenPipe) {
        None => Ok(()),
        Some(error) => {
            Err(Failure::new(Exit::Failed, format!("the output cannot be written: {error}"))
                .hint("the command has run, and any change that it makes has been made"))
        }
    }
}

/// `1,2,3`, or `-` for none.
pub(crate) fn list<T: fmt::Display>(items: impl IntoIterator<Item = T>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| or_dash(Some(item))).collect();
    match items.is_empty() {
        true => "-".into(),
        false => items.join(","),
    }
}

/// Text from a broker, without what could control a terminal.
pub(crate) fn plain(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// The text as one line, or `-` where there is none.
pub(crate) fn or_dash(text: Option<impl fmt::Display>) -> String {
    text.map_or("-".into(), |text| text::line(&text.to_string()).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_and_lines_end_with_their_text() {
        let mut table = Table::new(&["TOPIC", "LAG", "NOTE"]);
        table.row(["orders".into(), "7".into(), "".into()]);
        table.row(["größe".into(), "1000".into(), "late".into()]);
        assert_eq!(table.to_string(), "TOPIC   LAG   NOTE\norders  7\ngröße   1000  late\n");
    }

    #[test]
    fn lists_are_joined_and_never_empty() {
        assert_eq!(list([1, 2, 3]), "1,2,3");
        assert_eq!(list(Vec::<i32>::new()), "-");
    }
}
