//! The JSON text of a decoded record, which stops growing at its limit.
//!
//! JSON has no numbers that are not finite. They are the strings `NaN`, `Infinity` and `-Infinity`
//! in both directions, as in Protobuf's JSON mapping.

use std::fmt::{Debug, Display, Write};
use std::str::FromStr;

use crate::json::quote;
use crate::limits::{at_most, DECODED_MAX_BYTES};
use crate::DataError;

pub(crate) const NOT_FINITE: [&str; 3] = ["NaN", "Infinity", "-Infinity"];

#[derive(Default)]
pub(crate) struct Output(String);

impl Output {
    pub(crate) fn raw(&mut self, json: impl Display) -> Result<(), DataError> {
        write!(self.0, "{json}").map_err(DataError::invalid)?;
        Ok(at_most(self.0.len(), DECODED_MAX_BYTES, "bytes in a decoded record")?)
    }

    pub(crate) fn string(&mut self, text: &str) -> Result<(), DataError> {
        self.raw(quote(text))
    }

    pub(crate) fn float(&mut self, value: impl Into<f64> + Debug + Copy) -> Result<(), DataError> {
        match value.into() {
            f64::INFINITY => self.string("Infinity"),
            f64::NEG_INFINITY => self.string("-Infinity"),
            wide if wide.is_nan() => self.string("NaN"),
            _ => self.raw(format_args!("{value:?}")),
        }
    }

    /// Begins an item of an array.
    pub(crate) fn item(&mut self) -> Result<(), DataError> {
        self.raw(if self.0.ends_with(['[', '{']) { "" } else { "," })
    }

    /// Begins a member of an object.
    pub(crate) fn key(&mut self, key: &str) -> Result<(), DataError> {
        self.item()?;
        self.string(key)?;
        self.raw(':')
    }

    pub(crate) fn text(&self) -> &str {
        &self.0
    }

    /// Makes the value that begins at `start` the only member of an object.
    pub(crate) fn wrap(&mut self, start: usize, key: &str) -> Result<(), DataError> {
        self.0.insert_str(start, &format!("{{{}:", quote(key)));
        self.raw('}')
    }

    pub(crate) fn finish(self) -> String {
        self.0
    }
}

/// What [`parse_float`] accepts, for errors.
pub(crate) const FLOAT_RULE: &str = "within its range (add .0 to an integer that may be rounded)";

/// The reverse of [`Output::float`]. It refuses a number that overflows the type, and an integer
/// that the type would change.
pub(crate) fn parse_float<T: FromStr + Display + Into<f64> + Copy>(text: &str) -> Option<T> {
    let value: T = text.parse().ok()?;
    let wide: f64 = value.into();
    let is_kept = || {
        text.contains(['.', 'e', 'E']) || value.to_string() == text || format!("{wide:.0}") == text
    };
    (NOT_FINITE.contains(&text) || wide.is_finite() && is_kept()).then_some(value)
}
