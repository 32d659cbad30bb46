//! An exact key that a user looks for, and whether a record has it.
//!
//! Bytes are compared without allocation. With a decoder, a key that names a schema is also compared
//! as JSON, so it is found in each of its encodings.

use net::records::Record;
use serde_json::Value;

use crate::output::Enough;
use crate::schema::{fields, Decode};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    bytes: Vec<u8>,
    /// None if the bytes are not JSON, or have a number that parsing may round.
    json: Option<Value>,
}

impl Key {
    pub fn new(bytes: Vec<u8>) -> Key {
        Key { json: serde_json::from_slice(&bytes).ok().filter(is_exact), bytes }
    }

    #[inline]
    pub(crate) fn matches(
        &self,
        record: &Record<'_>,
        decode: &mut Option<Decode<'_>>,
    ) -> Result<bool, Enough> {
        let is_equal = record.key == Some(&self.bytes[..]);
        match decode {
            Some(decode) if !is_equal && names_schema(record) => {
                let mut without_value = *record;
                without_value.value = None;
                let [decoded, _] = decode(&without_value)?;
                Ok(decoded.is_some_and(|json| self.equals_json(&json)))
            }
            _ => Ok(is_equal),
        }
    }

    /// A string needs no quotes.
    fn equals_json(&self, json: &str) -> bool {
        let equals = |value: Value| {
            value.as_str().map(str::as_bytes) == Some(&self.bytes[..])
                || self.json.as_ref() == Some(&value)
        };
        json.as_bytes() == self.bytes || serde_json::from_str(json).is_ok_and(equals)
    }
}

/// Whether the key has a header, or a prefix, with a schema id or GUID.
fn names_schema(record: &Record<'_>) -> bool {
    fields(record)[0].is_some_and(|(key, header)| {
        header.is_some() || matches!((key.first(), key.len()), (Some(0), 5..) | (Some(1), 17..))
    })
}

fn is_exact(value: &Value) -> bool {
    match value {
        Value::Number(number) => !number.is_f64(),
        Value::Array(items) => items.iter().all(is_exact),
        Value::Object(fields) => fields.values().all(is_exact),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_equal_in_any_layout_but_is_never_rounded() {
        let equals = |key: &str, json| Key::new(key.into()).equals_json(json);
        assert!(equals(r#"{"b": 2, "a": 1}"#, r#"{"a":1,"b":2}"#));
        assert!(equals("o-42", r#""o-42""#) && equals(r#""o-42""#, r#""o-42""#));
        assert!(!equals("o-42", r#""o-420""#) && !equals(r#"{"a":1}"#, r#"{"a":1,"b":2}"#));
        assert!(equals("[100000000000000000001]", "[100000000000000000001]"));
        assert!(!equals("[100000000000000000001]", "[100000000000000000002]"));
    }
}
