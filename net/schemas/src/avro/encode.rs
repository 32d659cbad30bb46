//! Converts JSON to an Avro record.
//!
//! It accepts what `decode` prints, plain numbers for times, and unions with Avro's wrapper, like
//! `{"string": "a"}`. A missing field gets its default, and an unknown field is an error.
//! A union's value without a wrapper goes to the first branch that accepts it. The branches that
//! may change the value come last: records that add defaults, `double` and `float`.

use apache_avro::types::Value;
use indexmap::IndexMap;
use num_bigint::Sign;
use uuid::Uuid;

use super::{binary, Avro, Field, Kind, Logical, Type, DURATION_PARTS};
use crate::json::{self, Json};
use crate::limits::{check_depth, Steps};
use crate::logical::parse_decimal;
use crate::output::parse_float;
use crate::DataError;

type Converted = Result<Value, DataError>;

impl Avro {
    pub(crate) fn encode(&self, json: &Json) -> Result<Vec<u8>, DataError> {
        let mut encoder =
            Encoder { types: &self.types, steps: Steps::default(), in_default: false };
        binary::write(&self.binary, encoder.value(self.root, json, 1)?)
    }
}

struct Encoder<'a> {
    types: &'a [Type],
    steps: Steps,
    /// A default is written in terms of the underlying type, and not of the logical type.
    in_default: bool,
}

impl Encoder<'_> {
    fn value(&mut self, id: usize, json: &Json, depth: usize) -> Converted {
        check_depth(depth)?;
        self.steps.spend_on(json.as_text().unwrap_or_default())?;
        let type_ = &self.types[id];
        match (&type_.kind, &json.value) {
            (Kind::Union(ids), _) => self.union(ids, json, depth + 1),
            (Kind::Record(fields), json::Value::Object(given)) => self.record(fields, given, depth),
            (Kind::Array(id), json::Value::Array(items)) => {
                let items = items.iter().enumerate().map(|(position, item)| {
                    self.value(*id, item, depth + 1).map_err(|error| error.within(position))
                });
                items.collect::<Result<_, _>>().map(Value::Array)
            }
            (Kind::Map(id), json::Value::Object(entries)) => {
                let entries = entries.iter().map(|(key, json)| {
                    self.steps.spend_on(key)?;
                    let value = self.value(*id, json, depth + 1);
                    Ok((key.clone(), value.map_err(|error| error.within(key))?))
                });
                entries.collect::<Result<_, _>>().map(Value::Map)
            }
            _ => {
                let logical = type_.logical.filter(|_| !self.in_default);
                if let Some(Logical::Decimal { precision, .. }) = logical {
                    let size = if let Kind::Fixed(size) = type_.kind { size } else { 0 };
                    self.steps.spend((precision + size) / 32)?;
                }
                scalar(&type_.kind, logical, json).ok_or_else(|| json.mismatch(&expected(type_)))
            }
        }
    }

    fn record(
        &mut self,
        fields: &IndexMap<String, Field>,
        given: &IndexMap<String, Json>,
        depth: usize,
    ) -> Converted {
        for name in given.keys() {
            self.steps.spend(name.len() / 32 + usize::from(given.len() > 16))?;
            if !fields.contains_key(name) && !self.in_default {
                return Err(DataError::invalid("the schema has no such field").within(name));
            }
        }
        let mut values = Vec::new();
        for (position, (name, field)) in fields.iter().enumerate() {
            let value = match (given.get(name), &field.default) {
                (Some(json), _) => self.value(field.type_, json, depth + 1),
                (None, Some(default)) => {
                    let outer = std::mem::replace(&mut self.in_default, true);
                    let value = self.value(field.type_, default, depth + 1);
                    self.in_default = outer;
                    value
                }
                (None, None) => Err(DataError::invalid("the field is missing and has no default")),
            };
            values.push((position.to_string(), value.map_err(|error| error.within(name))?));
        }
        Ok(Value::Record(values))
    }

    fn union(&mut self, ids: &[usize], json: &Json, depth: usize) -> Converted {
        let types = self.types;
        self.steps.spend(ids.len() / 4)?;
        let mut attempts: Vec<_> = (0..ids.len()).map(|branch| (branch, json)).collect();
        attempts.retain(|(branch, _)| may_accept(&types[ids[*branch]], json));
        attempts.sort_by_key(|(branch, _)| match &types[ids[*branch]].kind {
            Kind::Record(fields) => {
                i32::from(Some(fields.len()) != json.as_object().map(IndexMap::len))
            }
            Kind::Float => 2,
            Kind::Double => 1,
            _ => 0,
        });
        if let Some((name, inner)) =
            json.as_object().filter(|it| it.len() == 1).and_then(|it| it.first())
        {
            let has_name =
                |id: &usize| types[*id].name == *name || types[*id].simple_name() == name;
            attempts.extend(ids.iter().position(has_name).map(|branch| (branch, inner)));
        }
        // The attempt that got furthest is most likely the one that was meant.
        let mut best: Option<(usize, DataError)> = None;
        for (branch, json) in attempts {
            let error = match self.value(ids[branch], json, depth) {
                Ok(value) => return Ok(Value::Union(branch as u32, Box::new(value))),
                Err(error) => error,
            };
            let DataError::Invalid { field, .. } = &error else { return Err(error) };
            self.steps.spend_on(field)?;
            let progress = field.matches('/').count();
            if best.as_ref().is_none_or(|(furthest, _)| progress >= *furthest) {
                best = Some((progress, error));
            }
        }
        Err(best.map(|(_, error)| error).unwrap_or_else(|| {
            let names: Vec<_> = ids.iter().take(10).map(|id| types[*id].name.as_str()).collect();
            json.mismatch(&format!("one of [{}]", names.join(", ")))
        }))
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

fn scalar(kind: &Kind, logical: Option<Logical>, json: &Json) -> Option<Value> {
    Some(match (kind, &json.value) {
        (Kind::Null, json::Value::Null) => Value::Null,
        (Kind::Boolean, json::Value::Bool(value)) => Value::Boolean(*value),
        (Kind::Int, _) => Value::Int(integer(logical, json)?.try_into().ok()?),
        (Kind::Long, _) => Value::Long(integer(logical, json)?.try_into().ok()?),
        (Kind::Float, _) => Value::Float(parse_float(json)?),
        (Kind::Double, _) => Value::Double(parse_float(json)?),
        (Kind::String, json::Value::String(text)) => Value::String(text.clone()),
        (Kind::Enum { symbols, .. }, json::Value::String(symbol)) => {
            Value::Enum(symbols.get_index_of(symbol)? as u32, String::new())
        }
        (Kind::Bytes, _) => Value::Bytes(bytes(logical, 0, json)?),
        (Kind::Fixed(size), _) => {
            Value::Fixed(*size, bytes(logical, *size, json).filter(|it| it.len() == *size)?)
        }
        _ => return None,
    })
}

fn integer(logical: Option<Logical>, json: &Json) -> Option<i128> {
    match (logical, json.as_str()) {
        (Some(Logical::Time { time, unit_ns }), Some(text)) => {
            time.parse(text).filter(|ns| ns % unit_ns == 0).map(|ns| ns / unit_ns)
        }
        _ => json.as_number(),
    }
}

/// A decimal is extended to `size` bytes.
fn bytes(logical: Option<Logical>, size: usize, json: &Json) -> Option<Vec<u8>> {
    match logical {
        Some(Logical::Decimal { precision, scale }) => {
            let unscaled = parse_decimal(json.as_text()?, precision, scale)?;
            let bytes = unscaled.to_signed_bytes_be();
            let sign = if unscaled.sign() == Sign::Minus { 0xff } else { 0 };
            Some([vec![sign; size.saturating_sub(bytes.len())], bytes].concat())
        }
        Some(Logical::Uuid) => Some(Uuid::try_parse(json.as_str()?).ok()?.as_bytes().to_vec()),
        Some(Logical::Duration) if json.as_object()?.len() == DURATION_PARTS.len() => {
            let part = |name: &&str| json.get(name)?.as_number().map(u32::to_le_bytes);
            Some(DURATION_PARTS.iter().map(part).collect::<Option<Vec<_>>>()?.concat())
        }
        _ => json.as_str()?.chars().map(|it| u8::try_from(it).ok()).collect(),
    }
}

fn expected(type_: &Type) -> String {
    match (type_.logical, &type_.kind) {
        (Some(Logical::Time { time, .. }), _) => time.example().to_string(),
        (Some(Logical::Decimal { precision, scale }), _) => {
            format!("a decimal with precision {precision} and scale {scale}")
        }
        (Some(Logical::Uuid), _) => "a UUID".to_string(),
        (Some(Logical::Duration), _) => format!("an object with {}", DURATION_PARTS.join(", ")),
        (None, Kind::Enum { .. }) => format!("a symbol of {}", type_.name),
        (None, Kind::Fixed(size)) => format!("a string of {size} bytes"),
        (None, _) => type_.name.clone(),
    }
}
