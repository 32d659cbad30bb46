//! Converts JSON to an Avro record.
//!
//! It accepts what `decode` prints, plain numbers for times, and unions with Avro's wrapper, like
//! `{"string": "a"}`. A missing field gets its default, and an unknown field is an error.
//! A wrapper with a branch's full name comes first, so that every branch can be named. Any other
//! value goes to the first branch that accepts it. The branches that may change the value come
//! last: records that add defaults, `double` and `float`.
//! The bytes are written here, because apache-avro writes maps in random order.

use std::fmt::Display;
use std::str::FromStr;

use indexmap::IndexMap;
use prost_reflect::prost::encoding::encode_varint;

use super::binary::without_length;
use super::scalar::{bytes, expected, integer};
use super::{Avro, Field, Kind, Logical, Type};
use crate::error::choices;
use crate::json::{self, Json};
use crate::limits::{check_depth, Steps};
use crate::output::{parse_float, NOT_FINITE};
use crate::DataError;

type Written<T = ()> = Result<T, DataError>;

impl Avro {
    pub(crate) fn encode(&self, json: &Json) -> Written<Vec<u8>> {
        let mut steps = Steps::default();
        let mut encoder = Encoder::new(&self.types, &mut steps);
        encoder.value(self.root, json, 1)?;
        let root = &self.types[self.root];
        let (Kind::Bytes, Some(bare)) = (&root.kind, without_length(&encoder.bytes)) else {
            return Ok(encoder.bytes);
        };
        // Confluent's deserializers expect no length. If a decimal seems to begin with one, another
        // sign byte removes the doubt and keeps the value.
        Ok(match root.logical {
            _ if self.has_raw_bytes || without_length(bare).is_none() => bare.to_vec(),
            Some(_) => [&[if bare[0] < 0x80 { 0 } else { 0xff }], bare].concat(),
            None => encoder.bytes,
        })
    }
}

pub(super) struct Encoder<'a> {
    types: &'a [Type],
    steps: &'a mut Steps,
    bytes: Vec<u8>,
    /// A default has the underlying type and not the logical type, and never has a wrapper.
    in_default: bool,
}

impl<'a> Encoder<'a> {
    pub(super) fn new(types: &'a [Type], steps: &'a mut Steps) -> Encoder<'a> {
        Encoder { types, steps, bytes: Vec::new(), in_default: false }
    }

    pub(super) fn default(&mut self, id: usize, json: &Json, depth: usize) -> Written {
        let outer = std::mem::replace(&mut self.in_default, true);
        let written = self.value(id, json, depth);
        self.in_default = outer;
        written
    }

    fn value(&mut self, id: usize, json: &Json, depth: usize) -> Written {
        check_depth(depth)?;
        self.steps.spend_on(json.as_text().unwrap_or_default())?;
        let type_ = &self.types[id];
        match (&type_.kind, &json.value) {
            (Kind::Union(ids), _) => self.union(ids, json, depth + 1).map(drop),
            (Kind::Record(fields), json::Value::Object(given)) => self.record(fields, given, depth),
            (Kind::Array(id), json::Value::Array(items)) => {
                self.long(items.len() as i64);
                for (position, item) in items.iter().enumerate() {
                    self.value(*id, item, depth + 1).map_err(|error| error.within(position))?;
                }
                self.bytes.extend((!items.is_empty()).then_some(0));
                Ok(())
            }
            (Kind::Map(id), json::Value::Object(entries)) => {
                entries.keys().try_for_each(|key| self.steps.spend_on(key))?;
                let mut entries: Vec<_> = entries.iter().collect();
                entries.sort_unstable_by_key(|(key, _)| *key);
                self.long(entries.len() as i64);
                for (key, json) in &entries {
                    self.sized(key.as_bytes());
                    self.value(*id, json, depth + 1).map_err(|error| error.within(key))?;
                }
                self.bytes.extend((!entries.is_empty()).then_some(0));
                Ok(())
            }
            // Avro's Java library cuts or pads such a default.
            (Kind::Fixed(size), json::Value::String(text)) if self.in_default => {
                self.steps.spend(size / 32)?;
                let bytes = text.chars().map(|it| u8::try_from(it).unwrap_or(b'?'));
                self.bytes.extend(bytes.chain(std::iter::repeat(0)).take(*size));
                Ok(())
            }
            _ => {
                let logical = type_.logical.filter(|_| !self.in_default);
                if let Some(Logical::Decimal { precision, .. }) = logical {
                    let size = if let Kind::Fixed(size) = type_.kind { size } else { 0 };
                    self.steps.spend((precision + size) / 32)?;
                }
                let written = self.scalar(&type_.kind, logical, json);
                written.ok_or_else(|| json.mismatch(&expected(type_, logical)))
            }
        }
    }

    fn record(
        &mut self,
        fields: &IndexMap<String, Field>,
        given: &IndexMap<String, Json>,
        depth: usize,
    ) -> Written {
        for name in given.keys() {
            self.steps.spend(name.len() / 32 + usize::from(given.len() > 16))?;
            if !fields.contains_key(name) && !self.in_default {
                return Err(DataError::invalid("the schema has no such field").within(name));
            }
        }
        fields.iter().try_for_each(|(name, field)| {
            let written = match (given.get(name), &field.default) {
                (Some(json), _) => self.value(field.type_, json, depth + 1),
                (None, Some(default)) => self.default(field.type_, default, depth + 1),
                (None, None) => Err(DataError::invalid("the field is missing and has no default")),
            };
            written.map_err(|error| error.within(name))
        })
    }

    /// Returns the branch that it has chosen.
    pub(super) fn union(&mut self, ids: &[usize], json: &Json, depth: usize) -> Written<usize> {
        self.steps.spend(ids.len() / 4)?;
        let start = self.bytes.len();
        // The attempt that got furthest is most likely the one that was meant.
        let mut best: Option<((usize, bool), DataError)> = None;
        for (branch, attempt) in self.attempts(ids, json) {
            self.bytes.truncate(start);
            self.long(branch as i64);
            let Err(error) = self.value(ids[branch], attempt, depth) else { return Ok(branch) };
            let DataError::Invalid { field, reason } = &error else { return Err(error) };
            self.steps.spend(1 + (field.len() + reason.len()) / 32)?;
            let is_wrapped = !std::ptr::eq(attempt, json);
            let progress = (field.matches('/').count() + usize::from(is_wrapped), is_wrapped);
            if best.as_ref().is_none_or(|(furthest, _)| progress >= *furthest) {
                best = Some((progress, error));
            }
        }
        Err(best.map(|(_, error)| error).unwrap_or_else(|| {
            json.mismatch(&format!(
                "one of {}",
                choices(ids.iter().map(|id| &self.types[*id].name))
            ))
        }))
    }

    /// The branches to try in order, each with its value.
    fn attempts<'j>(&self, ids: &[usize], json: &'j Json) -> Vec<(usize, &'j Json)> {
        let branches = || ids.iter().map(|id| &self.types[*id]).enumerate();
        let bare = branches().filter(|(_, type_)| may_accept(type_, json));
        let mut attempts: Vec<_> = bare.map(|(branch, _)| (branch, json)).collect();
        if self.in_default && json.as_str().is_none() {
            return attempts;
        }
        attempts.sort_by_key(|(branch, _)| match &self.types[ids[*branch]].kind {
            Kind::Record(fields) => {
                i32::from(Some(fields.len()) != json.as_object().map(IndexMap::len))
            }
            Kind::Float => 2,
            Kind::Double => 1,
            _ => 0,
        });
        let only = json.as_object().filter(|it| it.len() == 1).and_then(|it| it.first());
        let Some((name, inner)) = only else { return attempts };
        let mut similar = branches().filter(|(_, type_)| type_.simple_name() == name);
        if let Some((branch, _)) = branches().find(|(_, type_)| type_.name == *name) {
            attempts.insert(0, (branch, inner));
        } else if let (Some((branch, _)), None) = (similar.next(), similar.next()) {
            attempts.push((branch, inner));
        }
        attempts
    }

    fn scalar(&mut self, kind: &Kind, logical: Option<Logical>, json: &Json) -> Option<()> {
        match (kind, &json.value) {
            (Kind::Null, json::Value::Null) => {}
            (Kind::Boolean, json::Value::Bool(value)) => self.bytes.push(u8::from(*value)),
            (Kind::Int, _) => self.long(i32::try_from(integer(logical, json)?).ok()?.into()),
            (Kind::Long, _) => self.long(integer(logical, json)?.try_into().ok()?),
            (Kind::Float, _) => self.bytes.extend(self.float::<f32>(json)?.to_le_bytes()),
            (Kind::Double, _) => self.bytes.extend(self.float::<f64>(json)?.to_le_bytes()),
            (Kind::String, json::Value::String(text)) => self.sized(text.as_bytes()),
            (Kind::Enum { symbols, .. }, json::Value::String(symbol)) => {
                self.long(symbols.get_index_of(symbol)? as i64);
            }
            (Kind::Bytes, _) => self.sized(&bytes(logical, 0, json)?),
            (Kind::Fixed(size), _) => {
                self.bytes.extend(bytes(logical, *size, json).filter(|it| it.len() == *size)?);
            }
            _ => return None,
        }
        Some(())
    }

    fn float<T: FromStr + Display + Into<f64> + Copy>(&self, json: &Json) -> Option<T> {
        match json.as_text()? {
            // Avro's Java library rounds a default, and also takes it as a string.
            text if self.in_default => text.parse().ok(),
            text if json.as_str().is_none() || NOT_FINITE.contains(&text) => parse_float(text),
            _ => None,
        }
    }

    fn long(&mut self, value: i64) {
        encode_varint(((value << 1) ^ (value >> 63)) as u64, &mut self.bytes);
    }

    fn sized(&mut self, bytes: &[u8]) {
        self.long(bytes.len() as i64);
        self.bytes.extend(bytes);
    }
}

/// Excludes the branches whose errors would only distract.
fn may_accept(type_: &Type, json: &Json) -> bool {
    match (&type_.kind, &json.value) {
        (Kind::Null, json::Value::Null) => true,
        (Kind::Null, _) | (_, json::Value::Null) => false,
        (Kind::Record(_) | Kind::Map(_), value) => matches!(value, json::Value::Object(_)),
        (_, json::Value::Object(_)) => matches!(type_.logical, Some(Logical::Duration)),
        _ => true,
    }
}
