//! The JSON text of a decoded record, which stops growing at its limit.
//!
//! JSON has no numbers that are not finite. They are the strings `NaN`, `Infinity` and `-Infinity`
//! in both directions, as in Protobuf's JSON mapping.

use std::fmt::{Debug, Display, Write};
use std::str::FromStr;

use crate::json::{quote, Json};
use crate::limits::{at_most, DECODED_MAX_BYTES};
use crate::DataError;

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

    pub(crate) fn finish(self) -> String {
        self.0
    }
}

/// The reverse of [`Output::float`]. A number that overflows the type is not accepted.
pub(crate) fn parse_float<T: FromStr + Into<f64> + Copy>(json: &Json) -> Option<T> {
    match json.as_str() {
        Some(text @ ("NaN" | "Infinity" | "-Infinity")) => text.parse().ok(),
        _ => json.as_number().filter(|value: &T| (*value).into().is_finite()),
    }
}
