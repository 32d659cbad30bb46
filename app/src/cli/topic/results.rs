//! Prints the results of the commands for topics, partitions, groups and transactions, as text or as JSON.
//!
//! Tables are made from the JSON, so that both forms show the same.

use serde_json::{json, Value};

use crate::cli::output::{list, note, Table};
pub(crate) use crate::cli::report::Format;
use crate::failure::Failure;

/// The results of a command that works on several things, of which some may fail.
pub(crate) struct Results {
    format: Format,
    done: Vec<Value>,
    failure: Option<Failure>,
}

impl Results {
    pub(crate) fn new(format: Format) -> Results {
        Results { format, done: Vec::new(), failure: None }
    }

    /// Prints the text at once, or keeps the item for the JSON document.
    pub(crate) fn add(&mut self, text: &str, item: Value) {
        self.format.text(text);
        self.done.push(item);
    }

    /// Keeps the first failure, with which the command ends, and prints the others at once.
    pub(crate) fn fail(&mut self, failure: Failure) {
        match self.failure {
            None => self.failure = Some(failure),
            Some(_) => note(failure.to_string().trim_end()),
        }
    }

    /// Prints the JSON document, with what has succeeded in `field`.
    pub(crate) fn end(self, field: &str) -> Result<(), Failure> {
        self.format.show("", &json!({ field: self.done }));
        self.failure.map_or(Ok(()), Err)
    }
}

/// A table with a row for each object. A column is its heading and the field that it shows.
pub(crate) fn table<'a>(columns: impl AsRef<[(&'a str, &'a str)]>, rows: &[Value]) -> String {
    let (headings, fields): (Vec<_>, Vec<_>) = columns.as_ref().iter().copied().unzip();
    let mut table = Table::new(&headings);
    for row in rows {
        table.row(fields.iter().map(|field| cell(&row[field])));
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
