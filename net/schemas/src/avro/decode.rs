//! Prints an Avro record as JSON for people.
//!
//! Unions have no wrapper, maps are sorted by key, and logical types are text or exact numbers. A
//! time outside the years 1 to 9999 stays a number. Other bytes are a string with one character for
//! each byte, as in Avro's own JSON encoding.

use apache_avro::types::Value;
use num_bigint::BigInt;
use uuid::Uuid;

use super::{binary, Avro, Kind, Logical, DURATION_PARTS};
use crate::limits::{at_most, check_depth};
use crate::logical::{print_decimal, DIGITS_MAX};
use crate::output::Output;
use crate::DataError;

type Printed = Result<(), DataError>;

impl Avro {
    pub(crate) fn decode(&self, payload: &[u8], output: &mut Output) -> Printed {
        self.print(self.root, &binary::read(&self.binary, payload)?, 1, output)
    }

    fn print(&self, id: usize, value: &Value, depth: usize, output: &mut Output) -> Printed {
        check_depth(depth)?;
        match (&self.types[id].kind, value) {
            (Kind::Union(ids), Value::Union(branch, value)) => {
                self.print(ids[*branch as usize], value, depth + 1, output)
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
