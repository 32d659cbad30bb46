//! Why a schema or a record is rejected.
//!
//! Reasons quote their input, so the constructors shorten them: an error is never much larger than
//! a line of text, whatever the client sent.

use std::fmt::Display;

const REASON_MAX_BYTES: usize = 400;

/// Why a schema cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SchemaError {
    /// The schema exceeds a limit of size, depth or work.
    #[error("{0}")]
    TooLarge(String),
    /// The schema breaks a rule of its format. Lines count from 1. An error in an import has no
    /// `line`; its reason names the import and the line there.
    #[error("{}{reason}", line.map(|line| format!("line {line}: ")).unwrap_or_default())]
    Invalid { line: Option<usize>, reason: String },
}

impl SchemaError {
    pub(crate) fn invalid(line: impl Into<Option<usize>>, reason: impl Display) -> SchemaError {
        SchemaError::Invalid { line: line.into(), reason: shorten(&reason.to_string()) }
    }

    /// Attributes the error to an import.
    pub(crate) fn in_import(self, name: &str) -> SchemaError {
        match self {
            SchemaError::TooLarge(_) => self,
            _ => SchemaError::invalid(None, format_args!("in the reference {name}: {self}")),
        }
    }
}

/// Why a record cannot be converted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DataError {
    /// The record exceeds a limit of size, depth or work.
    #[error("{0}")]
    TooLarge(String),
    /// The record does not match the schema. `field` is a path like `/items/0/price`, or empty.
    #[error("{}{reason}", if field.is_empty() { String::new() } else { format!("{field}: ") })]
    Invalid { field: String, reason: String },
}

impl DataError {
    pub(crate) fn invalid(reason: impl Display) -> DataError {
        DataError::Invalid { field: String::new(), reason: shorten(&reason.to_string()) }
    }

    /// Prepends the enclosing field or position to the path.
    pub(crate) fn within(mut self, parent: impl Display) -> DataError {
        if let DataError::Invalid { field, .. } = &mut self {
            *field = format!("/{}{field}", shorten(&parent.to_string()));
        }
        self
    }
}

/// Records in JSON share the parser of schemas.
impl From<SchemaError> for DataError {
    fn from(error: SchemaError) -> DataError {
        match error {
            SchemaError::TooLarge(reason) => DataError::TooLarge(reason),
            SchemaError::Invalid { reason, .. } => DataError::invalid(reason),
        }
    }
}

/// Lists the first of the names that the input could have had.
pub(crate) fn choices(mut names: impl Iterator<Item = impl AsRef<str>>) -> String {
    let first: Vec<_> = names.by_ref().take(10).map(|name| shorten(name.as_ref())).collect();
    format!("[{}{}]", first.join(", "), if names.next().is_some() { ", ..." } else { "" })
}

pub(crate) fn shorten(text: &str) -> String {
    match (0..=REASON_MAX_BYTES).rev().find(|at| text.is_char_boundary(*at)) {
        Some(end) if end < text.len() => format!("{}...", &text[..end]),
        _ => text.to_string(),
    }
}
