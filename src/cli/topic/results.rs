//! Prints the results of the commands for topics, partitions, groups and transactions, as text or as JSON.
//!
//! Tables are made from the JSON, so that both forms show the same.

use clap::ArgMatches;
use serde_json::{json, Value};

use crate::cli::output::{is_json, list, note, print, print_json, Table};
use crate::failure::Failure;

/// The form that `--output` asks for.
#[derive(Clone, Copy, Debug)]
pub struct Format {
    is_json: bool,
}

impl Format {
    pub fn of(matches: &ArgMatches) -> Format {
        Format { is_json: is_json(matches) }
    }

    /// Prints the result in one of its two forms.
    pub fn show(self, text: &str, document: &Value) {
        match self.is_json {
            true => print_json(document),
            false => print(text),
        }
    }

    /// Prints a part of the text that the JSON document will contain too.
    pub fn text(self, text: &str) {
        if !self.is_json {
            print(text);
        }
    }

    /// Prints what a person must see in either form. Beside JSON it goes to standard error.
    pub fn tell(self, text: &str) {
        match self.is_json {
            true => note(text.trim_end()),
            false => print(text),
        }
    }
}

/// The results of a command that works on several things, of which some may fail.
pub struct Results {
    format: Format,
    done: Vec<Value>,
    failure: Option<Failure>,
}

impl Results {
    pub fn new(format: Format) -> Results {
        Results { format, done: Vec::new(), failure: None }
    }

    /// Prints the text at once, or keeps the item for the JSON document.
    pub fn add(&mut self, text: &str, item: Value) {
        self.format.text(text);
        self.done.push(item);
    }

    /// Keeps the first failure, with which the command ends, and prints the others at once.
    pub fn fail(&mut self, failure: Failure) {
        match self.failure {
            None => self.failure = Some(failure),
            Some(_) => note(failure.to_string().trim_end()),
        }
    }

    /// Prints the JSON document, with what has succeeded in `field`.
    pub fn end(self, field: &str) -> Result<(), Failure> {
        self.format.show("", &json!({ field: self.done }));
        self.failure.map_or(Ok(()), Err)
    }
}

/// A table with a row for each object. A column is its heading and the field that it shows.
pub fn table<const N: usize>(columns: [(&str, &str); N], rows: &[Value]) -> String {
    let mut table = Table::new(&columns.map(|(heading, _)| heading));
    for row in rows {
        table.row(columns.map(|(_, field)| cell(&row[field])));
    }
    table.to_string()
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".into(),
        Value::String(text) => text.clone(),
        Value::Array(items) => list(items.iter().map(cell)),
        other => other.to_string(),
    }
}
