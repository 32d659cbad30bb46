//! Prints an Avro record as JSON for people.
//!
//! A union's value has Avro's wrapper only if `encode` would otherwise choose another branch. Maps
//! are sorted by key, and logical types are text or exact numbers. A time outside the years 1 to
//! 9999 stays a number. Other bytes are a string with one character for each byte, as in Avro's own
//! JSON encoding.

use apache_avro::types::Value;
use num_bigint::BigInt;
use uuid::Uuid;

use super::encode::Encoder;
use super::{binary, Avro, Kind, Logical, Type, DURATION_PARTS};
use crate::json::Json;
use crate::limits::{at_most, check_depth, Steps};
use crate::logical::{print_decimal, DIGITS_MAX};
use crate::output::Output;
use crate::DataError;

type Printed = Result<(), DataError>;

impl Avro {
    pub(crate) fn decode(&self, payload: &[u8], output: &mut Output) -> Printed {
        let value = binary::read(&self.binary, payload, self.has_raw_bytes)?;
        Printer { types: &self.types, steps: Steps::default() }.print(self.root, &value, 1, output)
    }
}

struct Printer<'a> {
    types: &'a [Type],
    /// The work of finding out which wrappers are needed.
    steps: Steps,
}

impl Printer<'_> {
    /// Whether `encode` gives `text` to `branch`. Beyond the limit of work, the result is no.
    fn is_implied(&mut self, ids: &[usize], branch: usize, text: &str, depth: usize) -> bool {
        let types = self.types;
        let is_null = |id: &usize| matches!(types[*id].kind, Kind::Null);
        let key = text.strip_prefix("{\"").and_then(|rest| rest.split('"').next());
        let is_rival =
            |id: &usize| (*id != ids[branch] && !is_null(id)) || key == Some(&types[*id].name);
        if is_null(&ids[branch]) || !ids.iter().any(is_rival) {
            return true;
        }
        let json = self.steps.spend(text.len() / 16).ok().and_then(|()| Json::parse(text).ok());
        let mut encoder = Encoder::new(types, &mut self.steps);
        json.is_some_and(|json| encoder.union(ids, &json, depth) == Ok(branch))
    }

    fn print(&mut self, id: usize, value: &Value, depth: usize, output: &mut Output) -> Printed {
        check_depth(depth)?;
        let types = self.types;
        match (&types[id].kind, value) {
            (Kind::Union(ids), Value::Union(branch, value)) => {
                let (branch, start) = (*branch as usize, output.text().len());
                self.print(ids[branch], value, depth + 1, output)?;
                match self.is_implied(ids, branch, &output.text()[start..], depth + 1) {
                    true => Ok(()),
                    false => output.wrap(start, &types[ids[branch]].name),
                }
            }
            (Kind::Enum { symbols, .. }, Value::Enum(at, _)) => {
                output.string(&symbols[*at as usize])
            }
            (Kind::Array(id), Value::Array(items)) => {
                output.raw('[')?;
                for item in items {
                    output.item()?;
                    self.print(*id, item, depth + 1, output)?;
                }
                output.raw(']')
            }
            (Kind::Map(id), Value::Map(entries)) => {
                let mut entries: Vec<_> = entries.iter().collect();
                entries.sort_unstable_by_key(|(key, _)| *key);
                output.raw('{')?;
                for (key, value) in entries {
                    output.key(key)?;
                    self.print(*id, value, depth + 1, output)?;
                }
                output.raw('}')
            }
            (Kind::Record(fields), Value::Record(values)) => {
                output.raw('{')?;
                for ((name, field), (_, value)) in fields.iter().zip(values) {
                    output.key(name)?;
                    self.print(field.type_, value, depth + 1, output)?;
                }
                output.raw('}')
            }
            _ => print_scalar(self.types[id].logical, value, output),
        }
    }
}

fn print_scalar(logical: Option<Logical>, value: &Value, output: &mut Output) -> Printed {
    match value {
        Value::Boolean(value) => output.raw(value),
        Value::Int(value) => print_integer(logical, (*value).into(), output),
        Value::Long(value) => print_integer(logical, *value, output),
        Value::Float(value) => output.float(*value),
        Value::Double(value) => output.float(*value),
        Value::String(text) => output.string(text),
        Value::Bytes(bytes) | Value::Fixed(_, bytes) => print_bytes(logical, bytes, output),
        _ => output.raw("null"),
    }
}

fn print_integer(logical: Option<Logical>, value: i64, output: &mut Output) -> Printed {
    let Some(Logical::Time { time, unit_ns }) = logical else { return output.raw(value) };
    match time.print(i128::from(value) * unit_ns) {
        Some(text) => output.string(&text),
        None => output.raw(value),
    }
}

fn print_bytes(logical: Option<Logical>, bytes: &[u8], output: &mut Output) -> Printed {
    match logical {
        Some(Logical::Decimal { scale, .. }) => {
            at_most(bytes.len(), DIGITS_MAX, "bytes in a decimal")?;
            output.raw(print_decimal(&BigInt::from_signed_bytes_be(bytes), scale))
        }
        Some(Logical::Uuid) => {
            output.string(&Uuid::from_slice(bytes).map_err(DataError::invalid)?.to_string())
        }
        Some(Logical::Duration) => {
            output.raw('{')?;
            for (name, part) in DURATION_PARTS.iter().zip(bytes.as_chunks().0) {
                output.key(name)?;
                output.raw(u32::from_le_bytes(*part))?;
            }
            output.raw('}')
        }
        _ => output.string(&bytes.iter().map(|byte| char::from(*byte)).collect::<String>()),
    }
}
