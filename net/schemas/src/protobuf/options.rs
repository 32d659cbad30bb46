//! Prints the values of Protobuf options and defaults.
//!
//! The output is the same for equal values: fields are in the order of their numbers, and maps are
//! sorted. Options that no imported file declares have no name, and are left out.

use std::fmt::Write;

use prost_reflect::{DynamicMessage, Kind, MapKey, Value};

/// One `name = value` for each option, and for each item of a repeated one.
pub(super) fn assignments(options: &DynamicMessage) -> Vec<String> {
    members(options, ["(.", ")"], " = ")
}

fn members(message: &DynamicMessage, [open, close]: [&str; 2], assign: &str) -> Vec<String> {
    let fields = message.fields().map(|(field, value)| match field.kind() {
        Kind::Message(group) if field.is_group() && open == "[" => {
            (group.name().to_string(), field.kind(), value)
        }
        kind => (field.name().to_string(), kind, value),
    });
    let extensions = message
        .extensions()
        .map(|(it, value)| (format!("{open}{}{close}", it.full_name()), it.kind(), value));
    let mut members = Vec::new();
    for (name, kind, value) in fields.chain(extensions) {
        let items = match (value, &kind) {
            (Value::List(items), _) => items.iter().map(|item| constant(item, &kind)).collect(),
            (Value::Map(map), Kind::Message(entry)) => {
                let kind = entry.map_entry_value_field().kind();
                let entry = |(key, value): (&MapKey, &Value)| {
                    let key = constant(&key.clone().into(), &Kind::String);
                    format!("{{ key: {key}, value: {} }}", constant(value, &kind))
                };
                let mut entries: Vec<_> = map.iter().map(entry).collect();
                entries.sort_unstable();
                entries
            }
            _ => vec![constant(value, &kind)],
        };
        members.extend(items.iter().map(|item| format!("{name}{assign}{item}")));
    }
    members
}

pub(super) fn constant(value: &Value, kind: &Kind) -> String {
    match value {
        Value::Bool(value) => value.to_string(),
        Value::I32(value) => value.to_string(),
        Value::I64(value) => value.to_string(),
        Value::U32(value) => value.to_string(),
        Value::U64(value) => value.to_string(),
        Value::F32(value) => format!("{value:?}").to_lowercase(),
        Value::F64(value) => format!("{value:?}").to_lowercase(),
        Value::String(text) => literal(text.as_bytes()),
        Value::Bytes(bytes) => literal(bytes),
        Value::EnumNumber(number) => match kind.as_enum().and_then(|it| it.get_value(*number)) {
            Some(value) => value.name().to_string(),
            None => number.to_string(),
        },
        Value::Message(message) => {
            format!("{{ {} }}", members(message, ["[", "]"], ": ").join(", "))
        }
        Value::List(_) | Value::Map(_) => "[]".to_string(),
    }
}

pub(super) fn literal(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    let escape = |text: &mut String, byte: u8| write!(text, "\\{byte:03o}").unwrap_or_default();
    for chunk in bytes.utf8_chunks() {
        for it in chunk.valid().chars() {
            match it {
                '"' | '\\' | '\n' => text.extend(it.escape_default()),
                _ if it.is_ascii_control() => escape(&mut text, it as u8),
                _ => text.push(it),
            }
        }
        chunk.invalid().iter().for_each(|byte| escape(&mut text, *byte));
    }
    text + "\""
}
