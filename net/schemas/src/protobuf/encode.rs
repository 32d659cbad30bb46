//! Converts JSON to a Protobuf record.
//!
//! It accepts what `decode` prints, and the other forms of Protobuf's JSON mapping: names in camel
//! case, integers in strings, enums as numbers, and null for a field that is not set.
//! An unknown field, a missing required field, and two fields of one oneof are errors.

use std::collections::BTreeSet;

use data_encoding::{BASE64URL_NOPAD, BASE64_NOPAD};
use prost_reflect::prost::Message;
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage, Value,
};

use super::print::type_name;
use super::{wire, Protobuf, WellKnown};
use crate::json::{self, Json};
use crate::limits::{check_depth, Steps};
use crate::logical::{parse_decimal, Time, SECOND_NS};
use crate::output::parse_float;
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
        Ok([wire::write_indexes(&descriptor), message.encode_to_vec()].concat())
    }

    fn find_message(&self, name: Option<&str>) -> Option<MessageDescriptor> {
        let Some(name) = name else { return self.file.messages().next() };
        let names = [format!("{}.{name}", self.file.package_name()), name.to_string()];
        let mut found =
            names.iter().filter_map(|it| self.file.parent_pool().get_message_by_name(it));
        found.find(|message| message.parent_file() == self.file)
    }
}

struct Encoder(Steps);

impl Encoder {
    fn message(
        &mut self,
        descriptor: &MessageDescriptor,
        json: &Json,
        depth: usize,
    ) -> Converted<DynamicMessage> {
        check_depth(depth)?;
        self.0.spend(4 + descriptor.fields().len() / 32)?;
        let mut message = DynamicMessage::new(descriptor.clone());
        let only = match (WellKnown::of(descriptor), &json.value) {
            (Some(WellKnown::Wrapper), _) => 1,
            (Some(WellKnown::Value), json::Value::Null) => {
                set(&mut message, 1, Value::EnumNumber(0))?;
                return Ok(message);
            }
            (Some(WellKnown::Value), json::Value::Number(_)) => 2,
            (Some(WellKnown::Value), json::Value::String(_)) => 3,
            (Some(WellKnown::Value), json::Value::Bool(_)) => 4,
            (Some(WellKnown::Value), json::Value::Object(_)) => 5,
            (Some(WellKnown::Value), json::Value::Array(_)) => 6,
            (Some(time), json::Value::String(_)) => {
                let (seconds, nanos) = parse_time(time, json)?;
                set(&mut message, 1, Value::I64(seconds))?;
                set(&mut message, 2, Value::I32(nanos))?;
                return Ok(message);
            }
            _ => return self.members(message, json, depth),
        };
        if let Some(field) = descriptor.get_field(only) {
            set(&mut message, only, self.field(&field, json, depth)?)?;
        }
        Ok(message)
    }

    fn members(
        &mut self,
        mut message: DynamicMessage,
        json: &Json,
        depth: usize,
    ) -> Converted<DynamicMessage> {
        let descriptor = message.descriptor();
        let mut oneofs = BTreeSet::new();
        for (name, json) in json.as_object().ok_or_else(|| json.mismatch("an object"))? {
            let member = self.member(&mut message, name, json, &mut oneofs, depth);
            member.map_err(|error| error.within(name))?;
        }
        if let Some(field) =
            descriptor.fields().find(|it| it.is_required() && !message.has_field(it))
        {
            return Err(DataError::invalid("the required field is missing").within(field.name()));
        }
        Ok(message)
    }

    fn member(
        &mut self,
        message: &mut DynamicMessage,
        name: &str,
        json: &Json,
        oneofs: &mut BTreeSet<String>,
        depth: usize,
    ) -> Converted<()> {
        let descriptor = message.descriptor();
        let field = descriptor.get_field_by_name(name).or(descriptor.get_field_by_json_name(name));
        let Some(field) = field else {
            self.0.spend(descriptor.extensions().len() / 32)?;
            let extension = descriptor.get_extension_by_json_name(name);
            let extension =
                extension.ok_or_else(|| DataError::invalid("the schema has no such field"))?;
            let value = self.values(
                &extension.kind(),
                extension.is_list(),
                extension.is_map(),
                json,
                depth,
            )?;
            *message.get_extension_mut(&extension) = value;
            return Ok(());
        };
        let takes_null =
            field.kind().as_message().and_then(WellKnown::of) == Some(WellKnown::Value);
        if matches!(json.value, json::Value::Null) && (!takes_null || field.is_list()) {
            return Ok(());
        }
        if let Some(oneof) = field.containing_oneof().filter(|it| !oneofs.insert(it.name().into()))
        {
            return Err(DataError::invalid(format_args!(
                "the oneof {} is already set",
                oneof.name()
            )));
        }
        set(message, field.number(), self.field(&field, json, depth)?)
    }

    fn field(&mut self, field: &FieldDescriptor, json: &Json, depth: usize) -> Converted<Value> {
        self.values(&field.kind(), field.is_list(), field.is_map(), json, depth)
    }

    fn values(
        &mut self,
        kind: &Kind,
        is_list: bool,
        is_map: bool,
        json: &Json,
        depth: usize,
    ) -> Converted<Value> {
        if let Some(entry) = kind.as_message().filter(|_| is_map) {
            let (keys, values) = (entry.map_entry_key_field(), entry.map_entry_value_field());
            let entries = json.as_object().ok_or_else(|| json.mismatch("an object"))?;
            let entries = entries.iter().map(|(name, json)| {
                let value = match (keys.kind(), name.parse()) {
                    (Kind::Bool, Ok(value)) => json::Value::Bool(value),
                    _ => json::Value::String(name.clone()),
                };
                let key = scalar(&keys.kind(), &Json { line: json.line, value });
                let key = key.and_then(Value::into_map_key);
                let key = key.ok_or_else(|| DataError::invalid("the key has the wrong type"));
                let entry =
                    key.and_then(|key| Ok((key, self.value(&values.kind(), json, depth + 1)?)));
                entry.map_err(|error| error.within(name))
            });
            return entries.collect::<Result<_, _>>().map(Value::Map);
        }
        if !is_list {
            return self.value(kind, json, depth);
        }
        let items = json.as_array().ok_or_else(|| json.mismatch("an array"))?.iter().enumerate();
        let items =
            items.map(|(at, item)| self.value(kind, item, depth).map_err(|it| it.within(at)));
        items.collect::<Result<_, _>>().map(Value::List)
    }

    fn value(&mut self, kind: &Kind, json: &Json, depth: usize) -> Converted<Value> {
        // Each enclosing message measures the value again while it is encoded.
        self.0.spend(depth / 8)?;
        match kind {
            Kind::Message(message) => self.message(message, json, depth + 1).map(Value::Message),
            _ => scalar(kind, json)
                .ok_or_else(|| json.mismatch(type_name(kind).trim_start_matches('.'))),
        }
    }
}

fn set(message: &mut DynamicMessage, number: u32, value: Value) -> Converted<()> {
    message.try_set_field_by_number(number, value).map_err(DataError::invalid)
}

fn scalar(kind: &Kind, json: &Json) -> Option<Value> {
    Some(match (kind, &json.value) {
        (Kind::Bool, json::Value::Bool(value)) => Value::Bool(*value),
        (Kind::Int32 | Kind::Sint32 | Kind::Sfixed32, _) => {
            Value::I32(json.as_text()?.parse().ok()?)
        }
        (Kind::Int64 | Kind::Sint64 | Kind::Sfixed64, _) => {
            Value::I64(json.as_text()?.parse().ok()?)
        }
        (Kind::Uint32 | Kind::Fixed32, _) => Value::U32(json.as_text()?.parse().ok()?),
        (Kind::Uint64 | Kind::Fixed64, _) => Value::U64(json.as_text()?.parse().ok()?),
        (Kind::Float, _) => Value::F32(parse_float(json)?),
        (Kind::Double, _) => Value::F64(parse_float(json)?),
        (Kind::String, json::Value::String(text)) => Value::String(text.clone()),
        (Kind::Bytes, json::Value::String(text)) => {
            let text = text.trim_end_matches('=').as_bytes();
            Value::Bytes(
                BASE64_NOPAD.decode(text).or_else(|_| BASE64URL_NOPAD.decode(text)).ok()?.into(),
            )
        }
        (Kind::Enum(values), json::Value::String(name)) => {
            Value::EnumNumber(values.get_value_by_name(name)?.number())
        }
        (Kind::Enum(_), _) => Value::EnumNumber(json.as_number()?),
        _ => return None,
    })
}

/// The seconds and nanoseconds of a `Timestamp` or `Duration`.
fn parse_time(well_known: WellKnown, json: &Json) -> Converted<(i64, i32)> {
    let text = json.as_str().unwrap_or_default();
    let (parts, expected) = if well_known == WellKnown::Timestamp {
        let ns = Time::Utc.parse(text);
        (ns.map(|ns| (ns.div_euclid(SECOND_NS), ns.rem_euclid(SECOND_NS))), Time::Utc.example())
    } else {
        let ns = text.strip_suffix('s').and_then(|number| parse_decimal(number, 30, 9));
        let ns = ns.and_then(|ns| i128::try_from(ns).ok());
        (ns.map(|ns| (ns / SECOND_NS, ns % SECOND_NS)), "a duration like \"1.5s\"")
    };
    let parts = parts.and_then(|(seconds, nanos)| Some((seconds.try_into().ok()?, nanos as i32)));
    parts.ok_or_else(|| json.mismatch(expected))
}
