//! Converts JSON to a Protobuf record.
//!
//! It accepts what `decode` prints, and the other forms of Protobuf's JSON mapping: names in camel
//! case, integers in strings, enums as numbers, and null for a field that is not set.
//! An unknown field, a missing required field, and a field, key or oneof set twice are errors.
//! The bytes are written here, in the order of field numbers and map keys, because prost-reflect
//! writes maps in random order and drops the sign of -0.0.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::prost::encoding::{encode_key, WireType};
use prost_reflect::{Kind, MessageDescriptor};

use super::scalar::{self, parse_time, sized, varint};
use super::{indexes, stand_in, Protobuf, WellKnown};
use crate::error::choices;
use crate::json::{Json, Value};
use crate::limits::{check_depth, Steps};
use crate::DataError;

type Converted<T> = Result<T, DataError>;

impl Protobuf {
    pub(crate) fn encode(&self, json: &Json, name: Option<&str>) -> Converted<Vec<u8>> {
        let descriptor = self.find_message(name).ok_or_else(|| {
            DataError::invalid(
                format!("the schema has no message {}", name.unwrap_or("")).trim_end(),
            )
        })?;
        let message = Encoder(Steps::default()).message(&descriptor, json, 1)?;
        Ok([indexes::write(&descriptor), message].concat())
    }

    fn find_message(&self, name: Option<&str>) -> Option<MessageDescriptor> {
        let Some(name) = name else { return self.indexed.messages().next() };
        let names = [format!("{}.{name}", self.indexed.package_name()), name.to_string()];
        let mut found =
            names.iter().filter_map(|it| self.indexed.parent_pool().get_message_by_name(it));
        found.find(|message| message.parent_file() == self.indexed)
    }
}

/// What fields and extensions have in common.
struct Field {
    number: u32,
    kind: Kind,
    is_list: bool,
    is_map: bool,
    is_packed: bool,
    is_group: bool,
    has_presence: bool,
}

/// The library has no public trait for the two kinds of descriptors.
macro_rules! field {
    ($descriptor:ident) => {
        Field {
            number: $descriptor.number(),
            kind: $descriptor.kind(),
            is_list: $descriptor.is_list(),
            is_map: $descriptor.is_map(),
            is_packed: $descriptor.is_packed(),
            is_group: $descriptor.is_group(),
            has_presence: $descriptor.supports_presence(),
        }
    };
}

struct Encoder(Steps);

impl Encoder {
    fn message(
        &mut self,
        message: &MessageDescriptor,
        json: &Json,
        depth: usize,
    ) -> Converted<Vec<u8>> {
        check_depth(depth)?;
        self.0.spend(4 + message.fields().len() / 32)?;
        let only = match (WellKnown::of(message), &json.value) {
            (Some(WellKnown::Wrapper), _) => 1,
            (Some(WellKnown::Value), Value::Null) => return Ok(keyed(1, WireType::Varint, &[0])),
            (Some(WellKnown::Value), Value::Number(_)) => 2,
            (Some(WellKnown::Value), Value::String(_)) => 3,
            (Some(WellKnown::Value), Value::Bool(_)) => 4,
            (Some(WellKnown::Value), Value::Object(_)) => 5,
            (Some(WellKnown::Value), Value::Array(_)) => 6,
            (Some(time), Value::String(_)) => {
                let (seconds, nanos) = parse_time(time, json)?;
                let parts = [(1, seconds), (2, nanos.into())].into_iter().filter(|it| it.1 != 0);
                return Ok(parts
                    .flat_map(|it| keyed(it.0, WireType::Varint, &varint(it.1)))
                    .collect());
            }
            _ => return self.members(message, json, depth),
        };
        message.get_field(only).map_or(Ok(Vec::new()), |it| self.field(&field!(it), json, depth))
    }

    fn members(
        &mut self,
        message: &MessageDescriptor,
        json: &Json,
        depth: usize,
    ) -> Converted<Vec<u8>> {
        let known =
            || choices(message.fields().map(|it| stand_in::declared(it.name()).to_string()));
        let members = json.as_object();
        let members =
            members.ok_or_else(|| json.mismatch(&format!("an object with {}", known())))?;
        let (mut fields, mut oneofs) = (BTreeMap::new(), BTreeSet::new());
        for (name, json) in members {
            let invalid = |reason: String| DataError::invalid(reason).within(name);
            let declared = message.get_field_by_name(name).or(message.get_field_by_json_name(name));
            let field = match &declared {
                Some(declared) => field!(declared),
                None => {
                    self.0.spend(message.extensions().len() / 32)?;
                    let extension = message.get_extension_by_json_name(name).map(|it| field!(it));
                    extension.ok_or_else(|| {
                        invalid(format!("the schema has no such field, only {}", known()))
                    })?
                }
            };
            let takes_null =
                field.kind.as_message().and_then(WellKnown::of) == Some(WellKnown::Value);
            if matches!(json.value, Value::Null) && (!takes_null || field.is_list) {
                continue;
            }
            if fields.contains_key(&field.number) {
                return Err(invalid("the field is already set under its other name".to_string()));
            }
            let oneof = declared.and_then(|it| it.containing_oneof());
            if let Some(oneof) = oneof.filter(|it| !oneofs.insert(it.name().to_string())) {
                let name = stand_in::declared(oneof.name());
                return Err(invalid(format!("the oneof {name} is already set")));
            }
            let bytes = self.field(&field, json, depth).map_err(|error| error.within(name))?;
            fields.insert(field.number, bytes);
        }
        match message.fields().find(|it| it.is_required() && !fields.contains_key(&it.number())) {
            Some(it) => Err(DataError::invalid("the required field is missing").within(it.name())),
            None => Ok(fields.into_values().collect::<Vec<_>>().concat()),
        }
    }

    fn field(&mut self, field: &Field, json: &Json, depth: usize) -> Converted<Vec<u8>> {
        if let Some(entry) = field.kind.as_message().filter(|_| field.is_map) {
            return self.map(field.number, entry, json, depth);
        }
        if !field.is_list {
            let value = self.value(field, json, depth)?;
            let is_omitted = !field.has_presence && value.iter().all(|byte| *byte == 0);
            return Ok(if is_omitted { Vec::new() } else { field.keyed(&value) });
        }
        let items = json.as_array().ok_or_else(|| json.mismatch("an array"))?;
        let mut bytes = Vec::new();
        for (position, item) in items.iter().enumerate() {
            let value = self.value(field, item, depth).map_err(|error| error.within(position))?;
            bytes.extend(if field.is_packed { value } else { field.keyed(&value) });
        }
        if field.is_packed && !items.is_empty() {
            bytes = keyed(field.number, WireType::LengthDelimited, &sized(&bytes));
        }
        Ok(bytes)
    }

    /// An entry has its key and value even if they are zero, as in Google's libraries.
    fn map(
        &mut self,
        number: u32,
        entry: &MessageDescriptor,
        json: &Json,
        depth: usize,
    ) -> Converted<Vec<u8>> {
        let [keys, values] =
            [entry.map_entry_key_field(), entry.map_entry_value_field()].map(|it| field!(it));
        let mut entries = BTreeMap::new();
        for (name, json) in json.as_object().ok_or_else(|| json.mismatch("an object"))? {
            let key = match (&keys.kind, name.parse()) {
                (Kind::Bool, Ok(value)) => Value::Bool(value),
                _ => Value::String(name.clone()),
            };
            let key = Json { line: json.line, value: key };
            let order =
                scalar::integer::<i128>(&key).filter(|_| keys.kind != Kind::String).ok_or(name);
            let key = self.value(&keys, &key, depth).map_err(|error| error.within(name))?;
            let value = self.value(&values, json, depth + 1).map_err(|error| error.within(name))?;
            let both = sized(&[keys.keyed(&key), values.keyed(&value)].concat());
            if entries.insert(order, keyed(number, WireType::LengthDelimited, &both)).is_some() {
                return Err(DataError::invalid("the map already has this key").within(name));
            }
        }
        Ok(entries.into_values().collect::<Vec<_>>().concat())
    }

    /// One value without its key.
    fn value(&mut self, field: &Field, json: &Json, depth: usize) -> Converted<Vec<u8>> {
        let Kind::Message(message) = &field.kind else {
            let bytes = scalar::encode(&field.kind, json);
            return bytes.ok_or_else(|| json.mismatch(&scalar::expected(&field.kind)));
        };
        let bytes = self.message(message, json, depth + 1)?;
        // Each enclosing message copies the bytes again.
        self.0.spend(bytes.len() / 512)?;
        Ok(if field.is_group { bytes } else { sized(&bytes) })
    }
}

impl Field {
    fn keyed(&self, value: &[u8]) -> Vec<u8> {
        if !self.is_group {
            return keyed(self.number, self.kind.wire_type(), value);
        }
        let mut bytes = keyed(self.number, WireType::StartGroup, value);
        encode_key(self.number, WireType::EndGroup, &mut bytes);
        bytes
    }
}

fn keyed(number: u32, wire_type: WireType, value: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_key(number, wire_type, &mut bytes);
    bytes.extend(value);
    bytes
}
