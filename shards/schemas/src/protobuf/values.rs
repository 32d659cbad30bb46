//! Reads and prints the values of Protobuf options and defaults.
//!
//! The output is the same for equal values: fields are in the order of their numbers, or of their
//! names where the type is unknown, and maps are sorted.

use std::collections::BTreeMap;
use std::fmt::Write;

use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::{DynamicMessage, Kind, MapKey, Value};

use super::stand_in::{declared, value_name};
use super::tokens::{integer, Tokens};
use super::Loaded;
use crate::limits::check_depth;

/// Reads one value or a list of them, and returns each in Protobuf's text format.
pub(super) fn read(tokens: &mut Tokens, depth: usize) -> Loaded<Vec<String>> {
    if !tokens.accept("[") {
        return Ok(vec![read_single(tokens, depth)?]);
    }
    let mut items = Vec::new();
    while !tokens.accept("]") {
        items.push(read_single(tokens, depth)?);
        tokens.accept(",");
    }
    Ok(items)
}

fn read_single(tokens: &mut Tokens, depth: usize) -> Loaded<String> {
    let close = match tokens.peek(0) {
        "{" => "}",
        "<" => ">",
        _ => return tokens.string().map_or_else(|| tokens.word(), |it| Ok(literal(&it))),
    };
    tokens.take();
    check_depth(depth + 1)?;
    let mut members = BTreeMap::<String, Vec<String>>::new();
    while !tokens.accept(close) {
        let key = read_key(tokens)?;
        tokens.accept(":");
        members.entry(key).or_default().extend(read(tokens, depth + 1)?);
        tokens.accept(",");
        tokens.accept(";");
    }
    let members = Vec::from_iter(members.iter().filter_map(|(key, items)| match &items[..] {
        [] => None,
        [only] => Some(format!("{key}: {only}")),
        _ => Some(format!("{key}: [{}]", items.join(", "))),
    }));
    Ok(format!("{{ {} }}", members.join(", ")))
}

/// The name of a field, or in brackets that of an extension or the type URL of an `Any`.
fn read_key(tokens: &mut Tokens) -> Loaded<String> {
    if !tokens.accept("[") {
        return tokens.word();
    }
    let mut parts = vec![tokens.word()?];
    while tokens.accept("/") {
        parts.push(tokens.word()?);
    }
    tokens.require("]")?;
    Ok(format!("[{}]", parts.join("/")))
}

/// Returns a default as a descriptor holds it. A named type is `None`.
pub(super) fn read_default(tokens: &mut Tokens, type_: Option<Type>) -> Loaded<String> {
    let text = match type_ {
        None | Some(Type::String) => return tokens.text(),
        Some(Type::Bytes) => return Ok(tokens.bytes()?.escape_ascii().to_string()),
        _ => tokens.text()?,
    };
    let text = integer(&text).map_or(text, |it| it.to_string());
    let float = match type_ {
        Some(Type::Float) => text.parse().ok().map(Value::F32),
        Some(Type::Double) => text.parse().ok().map(Value::F64),
        _ => None,
    };
    Ok(float.map_or(text, |it| constant(&it, &Kind::Double)))
}

/// One `name = value` for each option, and for each item of a repeated one.
pub(super) fn assignments(options: &DynamicMessage) -> Vec<String> {
    members(options, ["(.", ")"], " = ")
}

fn members(message: &DynamicMessage, [open, close]: [&str; 2], assign: &str) -> Vec<String> {
    let fields = message.fields().map(|(field, value)| match field.kind() {
        Kind::Message(group) if field.is_group() && open == "[" => {
            (group.name().to_string(), field.kind(), value)
        }
        kind => (declared(field.name()).to_string(), kind, value),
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
        Value::EnumNumber(number) => value_name(kind, *number).unwrap_or(number.to_string()),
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
