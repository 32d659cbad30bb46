//! Converts single JSON values to Protobuf's binary encoding, without the key of their field.
//!
//! A default value, and no other, consists only of zero bytes. An integer is never rounded.

use data_encoding::{BASE64URL_NOPAD, BASE64_NOPAD};
use prost_reflect::prost::encoding::encode_varint;
use prost_reflect::Kind;

use super::stand_in::{declared, value_number};
use super::{type_name, WellKnown};
use crate::error::choices;
use crate::json::{Json, Value};
use crate::logical::{parse_decimal, Time, SECOND_NS};
use crate::output::{parse_float, FLOAT_RULE};
use crate::DataError;

pub(super) fn encode(kind: &Kind, json: &Json) -> Option<Vec<u8>> {
    let zigzag = |value: i64| varint((value << 1) ^ (value >> 63));
    Some(match (kind, &json.value) {
        (Kind::Bool, Value::Bool(value)) => vec![u8::from(*value)],
        (Kind::Enum(values), Value::String(name)) => varint(value_number(values, name)?.into()),
        (Kind::Int32 | Kind::Enum(_), _) => varint(integer::<i32>(json)?.into()),
        (Kind::Int64, _) => varint(integer(json)?),
        (Kind::Uint32, _) => varint(integer::<u32>(json)?.into()),
        (Kind::Uint64, _) => varint(integer::<u64>(json)? as i64),
        (Kind::Sint32, _) => zigzag(integer::<i32>(json)?.into()),
        (Kind::Sint64, _) => zigzag(integer(json)?),
        (Kind::Fixed32, _) => integer::<u32>(json)?.to_le_bytes().into(),
        (Kind::Fixed64, _) => integer::<u64>(json)?.to_le_bytes().into(),
        (Kind::Sfixed32, _) => integer::<i32>(json)?.to_le_bytes().into(),
        (Kind::Sfixed64, _) => integer::<i64>(json)?.to_le_bytes().into(),
        (Kind::Float, _) => parse_float::<f32>(json.as_text()?)?.to_le_bytes().into(),
        (Kind::Double, _) => parse_float::<f64>(json.as_text()?)?.to_le_bytes().into(),
        (Kind::String, Value::String(text)) => sized(text.as_bytes()),
        (Kind::Bytes, Value::String(text)) => {
            let text = text.trim_end_matches('=').as_bytes();
            sized(&BASE64_NOPAD.decode(text).or_else(|_| BASE64URL_NOPAD.decode(text)).ok()?)
        }
        _ => return None,
    })
}

pub(super) fn expected(kind: &Kind) -> String {
    match kind {
        Kind::Enum(values) => {
            format!("one of {}", choices(values.values().map(|it| declared(it.name()).to_string())))
        }
        Kind::Float | Kind::Double => format!("a {} {FLOAT_RULE}", type_name(kind)),
        Kind::Bytes => "a string in base64".to_string(),
        _ => type_name(kind),
    }
}

/// The JSON mapping also allows `1.0`, `1e3` and `"1"`.
pub(super) fn integer<T: TryFrom<i128>>(json: &Json) -> Option<T> {
    let text = json.as_text()?;
    let wide: i128 = text.parse().ok().or_else(|| parse_decimal(text, 20, 0)?.try_into().ok())?;
    wide.try_into().ok()
}

pub(super) fn varint(value: i64) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_varint(value as u64, &mut bytes);
    bytes
}

pub(super) fn sized(bytes: &[u8]) -> Vec<u8> {
    [&varint(bytes.len() as i64), bytes].concat()
}

/// The seconds and nanoseconds of a `Timestamp` or `Duration`.
pub(super) fn parse_time(well_known: WellKnown, json: &Json) -> Result<(i64, i32), DataError> {
    let text = json.as_str().unwrap_or_default();
    let (parts, expected) = if well_known == WellKnown::Timestamp {
        let ns = Time::Utc.parse(text);
        (ns.map(|ns| (ns.div_euclid(SECOND_NS), ns.rem_euclid(SECOND_NS))), Time::Utc.expected(1))
    } else {
        let ns = text.strip_suffix('s').and_then(|number| parse_decimal(number, 30, 9));
        let ns = ns.and_then(|ns| i128::try_from(ns).ok());
        (ns.map(|ns| (ns / SECOND_NS, ns % SECOND_NS)), "a duration like \"1.5s\"".to_string())
    };
    let parts = parts.and_then(|(seconds, nanos)| Some((seconds.try_into().ok()?, nanos as i32)));
    parts.ok_or_else(|| json.mismatch(&expected))
}
