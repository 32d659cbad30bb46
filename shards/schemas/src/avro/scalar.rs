//! Reads Avro's integers and bytes from JSON, with their logical types, and says what is expected.
//!
//! The caller has checked the kind of the type. A value that would lose digits is refused.

use num_bigint::Sign;
use uuid::Uuid;

use super::{Kind, Logical, Type, DURATION_PARTS};
use crate::error::choices;
use crate::json::Json;
use crate::logical::parse_decimal;
use crate::output::FLOAT_RULE;

pub(super) fn integer(logical: Option<Logical>, json: &Json) -> Option<i128> {
    match (logical, json.as_str()) {
        (Some(Logical::Time { time, unit_ns }), Some(text)) => {
            time.parse(text).filter(|ns| ns % unit_ns == 0).map(|ns| ns / unit_ns)
        }
        _ => json.as_number(),
    }
}

/// A decimal is extended to `size` bytes.
pub(super) fn bytes(logical: Option<Logical>, size: usize, json: &Json) -> Option<Vec<u8>> {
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

pub(super) fn expected(type_: &Type, logical: Option<Logical>) -> String {
    match (logical, &type_.kind) {
        (Some(Logical::Time { time, unit_ns }), _) => time.expected(unit_ns),
        (Some(Logical::Decimal { precision, scale }), _) => {
            format!("a decimal number with precision {precision} and scale {scale}")
        }
        (Some(Logical::Uuid), _) => "a UUID".to_string(),
        (Some(Logical::Duration), _) => format!("an object with {}", DURATION_PARTS.join(", ")),
        (None, Kind::Enum { symbols, .. }) => format!("one of {}", choices(symbols.iter())),
        (None, Kind::Float | Kind::Double) => format!("a {} {FLOAT_RULE}", type_.name),
        (None, Kind::Bytes) => "a string with one character up to U+00FF for each byte".to_string(),
        (None, Kind::Fixed(size)) => format!("a string of {size} bytes"),
        (None, _) => type_.name.clone(),
    }
}
