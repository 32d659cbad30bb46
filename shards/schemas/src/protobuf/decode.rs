//! Prints a Protobuf record as JSON for people.
//!
//! It follows Protobuf's JSON mapping, with these differences: fields keep their declared names,
//! 64-bit integers are numbers, fields without presence appear even if they are zero, and `Any` and
//! `FieldMask` are ordinary messages. Unknown fields are left out.

use data_encoding::BASE64;
use prost_reflect::{DynamicMessage, Kind, MapKey, ReflectMessage, Value};

use super::stand_in::{declared, value_name};
use super::{indexes, wire, Protobuf, WellKnown};
use crate::limits::Steps;
use crate::logical::{print_decimal, Time, SECOND_NS};
use crate::output::Output;
use crate::DataError;

type Printed = Result<(), DataError>;

impl Protobuf {
    pub(crate) fn decode(
        &self,
        mut payload: &[u8],
        indexes: Option<&[u8]>,
        output: &mut Output,
    ) -> Printed {
        let first = || indexes::read(&self.indexed, &mut &[0][..]);
        let descriptor = match indexes {
            Some([]) => first()?,
            Some(mut indexes) => indexes::read(&self.indexed, &mut indexes)?,
            None if indexes::are_absent(&self.indexed, payload) => first()?,
            None => indexes::read(&self.indexed, &mut payload)?,
        };
        let mut steps = Steps::default();
        let message = wire::decode(descriptor, payload, &mut steps)?;
        Printer { output, steps }.message(&message)
    }
}

struct Printer<'a> {
    output: &'a mut Output,
    steps: Steps,
}

impl Printer<'_> {
    fn message(&mut self, message: &DynamicMessage) -> Printed {
        let descriptor = message.descriptor();
        let well_known = WellKnown::of(&descriptor);
        if let Some(text) = well_known.and_then(|it| time_text(it, message)) {
            return self.output.string(&text);
        }
        let only = match well_known {
            Some(WellKnown::Wrapper) => descriptor.get_field(1),
            // Field 1 stands for null.
            Some(WellKnown::Value) => match message.fields().find(|(it, _)| it.number() != 1) {
                None => return self.output.raw("null"),
                set => set.map(|(field, _)| field),
            },
            _ => None,
        };
        if let Some(field) = only {
            return self.value(&message.get_field(&field), &field.kind());
        }
        let fields = &descriptor.descriptor_proto().field;
        self.steps.spend(fields.len() / 8)?;
        self.output.raw('{')?;
        for field in fields.iter().filter_map(|it| descriptor.get_field(it.number() as u32)) {
            if !field.supports_presence() || message.has_field(&field) {
                self.output.key(declared(field.name()))?;
                self.value(&message.get_field(&field), &field.kind())?;
            } else if field.is_required() {
                return Err(DataError::invalid("the required field is missing")
                    .within(declared(field.name())));
            }
        }
        for (extension, value) in message.extensions() {
            self.output.key(extension.json_name())?;
            self.value(value, &extension.kind())?;
        }
        self.output.raw('}')
    }

    fn value(&mut self, value: &Value, kind: &Kind) -> Printed {
        match value {
            Value::Bool(value) => self.output.raw(value),
            Value::I32(value) => self.output.raw(value),
            Value::I64(value) => self.output.raw(value),
            Value::U32(value) => self.output.raw(value),
            Value::U64(value) => self.output.raw(value),
            Value::F32(value) => self.output.float(*value),
            Value::F64(value) => self.output.float(*value),
            Value::String(text) => self.output.string(text),
            Value::Bytes(bytes) => self.output.string(&BASE64.encode(bytes)),
            Value::EnumNumber(number) => match value_name(kind, *number) {
                Some(name) => self.output.string(&name),
                None => self.output.raw(number),
            },
            Value::Message(message) => self.message(message),
            Value::List(items) => {
                self.output.raw('[')?;
                for item in items {
                    self.output.item()?;
                    self.value(item, kind)?;
                }
                self.output.raw(']')
            }
            Value::Map(map) => {
                let entry = kind.as_message();
                let kind = entry.map_or(Kind::Bytes, |entry| entry.map_entry_value_field().kind());
                let mut entries: Vec<_> = map.iter().collect();
                entries.sort_unstable_by_key(|(key, _)| *key);
                self.output.raw('{')?;
                for (key, value) in entries {
                    self.output.key(&key_text(key))?;
                    self.value(value, &kind)?;
                }
                self.output.raw('}')
            }
        }
    }
}

fn key_text(key: &MapKey) -> String {
    match key {
        MapKey::String(text) => text.clone(),
        _ => super::values::constant(&key.clone().into(), &Kind::Bool),
    }
}

/// `None` for other types, and for values that are out of range.
fn time_text(well_known: WellKnown, message: &DynamicMessage) -> Option<String> {
    let seconds = i128::from(message.get_field_by_number(1)?.as_i64()?);
    let nanos = i128::from(message.get_field_by_number(2)?.as_i32()?);
    let ns = seconds * SECOND_NS + nanos;
    match well_known {
        WellKnown::Timestamp if (0..SECOND_NS).contains(&nanos) => Time::Utc.print(ns),
        WellKnown::Duration if ns % SECOND_NS == nanos => {
            let number = print_decimal(&ns.into(), 9);
            Some(format!("{}s", number.trim_end_matches('0').trim_end_matches('.')))
        }
        _ => None,
    }
}
