//! A JSON tree that keeps key order, the digits of numbers, and lines.
//!
//! `serde_json::Value` keeps none of them without features that would change the whole broker.
//! serde_json still checks the syntax and decodes strings; this file only splits valid text.
//! Nesting and the number of values are bounded, so other files may recurse over a tree.

use std::str::FromStr;

use indexmap::IndexMap;
use serde::de::IgnoredAny;

use crate::limits::{at_most, DEPTH_MAX};
use crate::{DataError, SchemaError};

/// One level of an Avro schema takes up to three levels of JSON.
const NESTING_MAX: usize = 4 * DEPTH_MAX;
/// More than a decoded record can have.
const VALUES_MAX: usize = 600_000;

#[derive(Clone)]
pub(crate) struct Json {
    pub(crate) line: usize,
    pub(crate) value: Value,
}

#[derive(Clone)]
pub(crate) enum Value {
    Null,
    Bool(bool),
    Number(String),
    String(String),
    Array(Vec<Json>),
    Object(Box<IndexMap<String, Json>>),
}

impl Json {
    /// Of equal keys in a schema, the last one counts, as in other registries.
    pub(crate) fn parse(text: &str) -> Result<Json, SchemaError> {
        Json::split(text, false)
    }

    /// Equal keys in a record are an error, because one of the values would be lost.
    pub(crate) fn parse_record(text: &str) -> Result<Json, DataError> {
        Ok(Json::split(text, true)?)
    }

    fn split(text: &str, is_record: bool) -> Result<Json, SchemaError> {
        let text = text.trim_start_matches('\u{feff}');
        // Skipping a value does not recurse.
        serde_json::from_str::<IgnoredAny>(text).map_err(|error| {
            let reason = error.to_string();
            let reason = reason.split(" at line ").next().unwrap_or_default();
            let reason = format!("invalid JSON at column {}: {reason}", error.column());
            SchemaError::invalid(error.line(), reason)
        })?;
        Splitter { rest: text, line: 1, values: 0, is_record }.value(1)
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Json> {
        self.as_object()?.get(key)
    }

    pub(crate) fn as_object(&self) -> Option<&IndexMap<String, Json>> {
        match &self.value {
            Value::Object(members) => Some(members),
            _ => None,
        }
    }

    pub(crate) fn as_array(&self) -> Option<&[Json]> {
        match &self.value {
            Value::Array(items) => Some(items),
            _ => None,
        }
    }

    pub(crate) fn as_str(&self) -> Option<&str> {
        match &self.value {
            Value::String(text) => Some(text),
            _ => None,
        }
    }

    pub(crate) fn as_number<T: FromStr>(&self) -> Option<T> {
        match &self.value {
            Value::Number(digits) => digits.parse().ok(),
            _ => None,
        }
    }

    /// The text of a string or number.
    pub(crate) fn as_text(&self) -> Option<&str> {
        match &self.value {
            Value::Number(text) | Value::String(text) => Some(text),
            _ => None,
        }
    }

    pub(crate) fn replace_numbers(&mut self, replace: fn(&str) -> Value) {
        match &mut self.value {
            Value::Number(digits) => self.value = replace(digits),
            Value::Array(items) => items.iter_mut().for_each(|it| it.replace_numbers(replace)),
            Value::Object(members) => {
                members.values_mut().for_each(|it| it.replace_numbers(replace))
            }
            _ => {}
        }
    }

    /// An error of a schema, at this value's line.
    pub(crate) fn invalid(&self, reason: impl std::fmt::Display) -> SchemaError {
        SchemaError::invalid(self.line, reason)
    }

    /// An error of a record that has this value in place of `expected`.
    pub(crate) fn mismatch(&self, expected: &str) -> DataError {
        let found = match &self.value {
            Value::Array(_) => "an array".to_string(),
            Value::Object(_) => "an object".to_string(),
            _ => self.compact(false),
        };
        DataError::invalid(format_args!("expected {expected}, but found {found}"))
    }

    /// The text without white space, optionally with sorted keys.
    pub(crate) fn compact(&self, sorted: bool) -> String {
        let mut text = String::new();
        self.write(sorted, &mut text);
        text
    }

    fn write(&self, sorted: bool, text: &mut String) {
        match &self.value {
            Value::Null => text.push_str("null"),
            Value::Bool(value) => text.push_str(if *value { "true" } else { "false" }),
            Value::Number(digits) => text.push_str(digits),
            Value::String(value) => text.push_str(&quote(value)),
            Value::Array(items) => {
                text.push('[');
                for (position, item) in items.iter().enumerate() {
                    text.push_str(if position == 0 { "" } else { "," });
                    item.write(sorted, text);
                }
                text.push(']');
            }
            Value::Object(members) => {
                let mut members: Vec<_> = members.iter().collect();
                if sorted {
                    members.sort_unstable_by_key(|(key, _)| *key);
                }
                text.push('{');
                for (position, (key, value)) in members.into_iter().enumerate() {
                    text.push_str(if position == 0 { "" } else { "," });
                    text.push_str(&quote(key));
                    text.push(':');
                    value.write(sorted, text);
                }
                text.push('}');
            }
        }
    }

    /// The same tree in serde. A number beyond the range of `f64` becomes the nearest one within.
    pub(crate) fn to_serde(&self) -> serde_json::Value {
        match &self.value {
            Value::Null => serde_json::Value::Null,
            Value::Bool(value) => (*value).into(),
            Value::Number(_) => {
                let float = || self.as_number().unwrap_or(0.0_f64).clamp(f64::MIN, f64::MAX).into();
                let integer = self.as_number().and_then(serde_json::Number::from_i128);
                integer.map_or_else(float, serde_json::Value::Number)
            }
            Value::String(text) => text.as_str().into(),
            Value::Array(items) => items.iter().map(Json::to_serde).collect(),
            Value::Object(members) => {
                members.iter().map(|(key, it)| (key, it.to_serde())).collect()
            }
        }
    }
}

impl From<Value> for Json {
    fn from(value: Value) -> Json {
        Json { line: 1, value }
    }
}

impl From<&str> for Json {
    fn from(text: &str) -> Json {
        Value::String(text.to_string()).into()
    }
}

impl FromIterator<Json> for Json {
    fn from_iter<I: IntoIterator<Item = Json>>(items: I) -> Json {
        Value::Array(items.into_iter().collect()).into()
    }
}

pub(crate) fn quote(text: &str) -> String {
    serde_json::to_string(text).unwrap_or_default()
}

/// Builds the tree of a text whose syntax is valid.
struct Splitter<'a> {
    rest: &'a str,
    line: usize,
    values: usize,
    is_record: bool,
}

impl<'a> Splitter<'a> {
    fn value(&mut self, depth: usize) -> Result<Json, SchemaError> {
        self.values += 1;
        at_most(self.values, VALUES_MAX, "JSON values")?;
        at_most(depth, NESTING_MAX, "levels of JSON")?;
        let (first, line) = (self.peek(), self.line);
        let value = match first {
            b'"' => Value::String(self.string()?),
            b'[' => {
                let mut items = Vec::new();
                self.take(1);
                while !self.closes() {
                    items.push(self.value(depth + 1)?);
                }
                Value::Array(items)
            }
            b'{' => {
                let mut members = IndexMap::new();
                self.take(1);
                while !self.closes() {
                    let key = self.string()?;
                    if self.is_record && members.contains_key(&key) {
                        let reason = format!("the key {} appears twice: remove one", quote(&key));
                        return Err(SchemaError::invalid(self.line, reason));
                    }
                    members.insert(key, self.value(depth + 1)?);
                }
                Value::Object(Box::new(members))
            }
            _ => {
                let is_part = |byte: &u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
                match self.take(self.rest.bytes().take_while(is_part).count()) {
                    "null" => Value::Null,
                    word @ ("true" | "false") => Value::Bool(word == "true"),
                    digits => Value::Number(digits.to_string()),
                }
            }
        };
        Ok(Json { line, value })
    }

    fn string(&mut self) -> Result<String, SchemaError> {
        let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter::<String>();
        // The check of the syntax lets unpaired surrogates pass.
        let Some(Ok(text)) = strings.next() else {
            return Err(SchemaError::invalid(self.line, "invalid JSON: a string is not Unicode"));
        };
        self.take(strings.byte_offset());
        Ok(text)
    }

    /// Consumes the end of an array or object, if that comes next.
    fn closes(&mut self) -> bool {
        matches!(self.peek(), b']' | b'}') && !self.take(1).is_empty()
    }

    /// Skips white space and separators, and returns the next byte.
    fn peek(&mut self) -> u8 {
        let is_separator = |byte: &u8| matches!(byte, b' ' | b'\t' | b'\r' | b'\n' | b',' | b':');
        let skipped = self.take(self.rest.bytes().take_while(is_separator).count());
        self.line += skipped.bytes().filter(|byte| *byte == b'\n').count();
        self.rest.bytes().next().unwrap_or_default()
    }

    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at_checked(bytes).unwrap_or_default();
        self.rest = rest;
        taken
    }
}
