//! Records as JSON objects, one on each line. What is written here is read back as the same record.
//!
//! A key or value is a string or null. Its `_encoding` field says `utf8`, or `base64` for bytes that
//! are not UTF-8. The names of the fields are an interface, because scripts use them.

use std::io::{self, Write};

use data_encoding::BASE64;
use net::records::Record;
use serde_json::{Map, Value};

use crate::output::{Origin, Problem};

const PAIR_FIELDS: [&str; 4] = ["key", "key_encoding", "value", "value_encoding"];
/// `topic` and `offset` say where a record was read, and have no effect.
const RECORD_FIELDS: [&str; 6] =
    ["headers", "partition", "timestamp_ms", "timestamp", "topic", "offset"];

/// The name and the value of a header.
pub type Header = (String, Option<Vec<u8>>);

/// A record that a line describes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Described {
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<Header>,
    pub partition: Option<i32>,
    pub timestamp_ms: Option<i64>,
}

/// Why a line does not describe a record. The text follows the words "line N".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoRecord {
    #[error("is not valid JSON at column {0}")]
    Syntax(usize),
    #[error("is not a JSON object")]
    NoObject,
    #[error("has the unknown field `{0}`")]
    Unknown(String),
    #[error("has no field `value`")]
    NoValue,
    #[error("has a wrong `{field}`: it must be {expected}")]
    Wrong { field: &'static str, expected: &'static str },
}

pub(crate) fn write(
    out: &mut impl Write,
    Origin { topic, partition }: Origin<'_>,
    record: &Record<'_>,
    is_terminal: bool,
) -> Result<(), Problem> {
    record.check_headers()?;
    out.write_all(b"{\"topic\":")?;
    write_string(out, topic, is_terminal)?;
    let Record { offset, timestamp, .. } = record;
    write!(out, ",\"partition\":{partition},\"offset\":{offset},\"timestamp_ms\":{timestamp},")?;
    write_pair(out, record.key, record.value, is_terminal)?;
    out.write_all(b",\"headers\":[")?;
    for (index, header) in record.headers().enumerate() {
        let header = header?;
        out.write_all(if index == 0 { b"{" } else { b",{" })?;
        write_pair(out, Some(header.key), header.value, is_terminal)?;
        out.write_all(b"}")?;
    }
    Ok(out.write_all(b"]}\n")?)
}

fn write_pair(
    out: &mut impl Write,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    is_terminal: bool,
) -> io::Result<()> {
    let fields =
        [("\"key\":", ",\"key_encoding\":", key), (",\"value\":", ",\"value_encoding\":", value)];
    for (name, encoding_name, bytes) in fields {
        out.write_all(name.as_bytes())?;
        let mut encoding = "\"utf8\"";
        match bytes.map(|bytes| std::str::from_utf8(bytes).map_err(|_| bytes)) {
            None => out.write_all(b"null")?,
            Some(Ok(text)) => write_string(out, text, is_terminal)?,
            Some(Err(bytes)) => {
                write!(out, "\"{}\"", BASE64.encode(bytes))?;
                encoding = "\"base64\"";
            }
        }
        out.write_all(encoding_name.as_bytes())?;
        out.write_all(encoding.as_bytes())?;
    }
    Ok(())
}

fn write_string(out: &mut impl Write, text: &str, is_terminal: bool) -> io::Result<()> {
    if !is_terminal {
        return Ok(serde_json::to_writer(out, text)?);
    }
    // JSON escapes only the control characters below the space, and a terminal obeys more.
    for character in serde_json::to_string(text)?.chars() {
        let mut bytes = [0; 4];
        let plain = &*character.encode_utf8(&mut bytes);
        match net::text::line(plain) == plain {
            true => out.write_all(plain.as_bytes())?,
            false => write!(out, "\\u{:04x}", u32::from(character))?,
        }
    }
    Ok(())
}

pub(crate) fn read(line: &[u8]) -> Result<Described, NoRecord> {
    let parsed = serde_json::from_slice(line).map_err(|error| NoRecord::Syntax(error.column()))?;
    let Value::Object(mut fields) = parsed else { return Err(NoRecord::NoObject) };
    check_names(&fields, &RECORD_FIELDS)?;
    // A forgotten value must not delete a key.
    if !fields.contains_key("value") {
        return Err(NoRecord::NoValue);
    }
    Ok(Described {
        key: take_bytes(&mut fields, "key", "key_encoding", Some(line))?,
        value: take_bytes(&mut fields, "value", "value_encoding", Some(line))?,
        headers: headers(fields.remove("headers").unwrap_or_default(), line)?,
        partition: partition(fields.get("partition").unwrap_or(&Value::Null))?,
        timestamp_ms: timestamp_ms(&fields)?,
    })
}

fn check_names(fields: &Map<String, Value>, further: &[&str]) -> Result<(), NoRecord> {
    let is_known = |name: &str| PAIR_FIELDS.contains(&name) || further.contains(&name);
    match fields.keys().find(|name| !is_known(name)) {
        Some(name) => Err(NoRecord::Unknown(name.chars().take(100).collect())),
        None => Ok(()),
    }
}

/// The bytes of a key or value. If `object` is the text of `fields`, the field may be any JSON, which
/// is taken as it was written: parsing it would sort its fields and round its numbers.
fn take_bytes(
    fields: &mut Map<String, Value>,
    field: &'static str,
    encoding: &'static str,
    object: Option<&[u8]>,
) -> Result<Option<Vec<u8>>, NoRecord> {
    let is_base64 = match fields.get(encoding).filter(|it| !it.is_null()).map(Value::as_str) {
        None | Some(Some("utf8" | "utf-8")) => false,
        Some(Some("base64")) => true,
        _ => return Err(NoRecord::Wrong { field: encoding, expected: "\"utf8\" or \"base64\"" }),
    };
    let wrong = |expected| NoRecord::Wrong { field, expected };
    match (fields.remove(field).unwrap_or_default(), is_base64) {
        (Value::Null, _) => Ok(None),
        (Value::String(text), false) => Ok(Some(text.into_bytes())),
        (Value::String(text), true) => {
            BASE64.decode(text.as_bytes()).map(Some).map_err(|_| wrong("base64"))
        }
        (_, true) => Err(wrong("base64")),
        (_, false) => {
            let written = object.and_then(|object| member(object, field));
            Ok(Some(written.ok_or(wrong("a string or null in a header"))?.to_vec()))
        }
    }
}

fn headers(headers: Value, line: &[u8]) -> Result<Vec<Header>, NoRecord> {
    let wrong = || NoRecord::Wrong {
        field: "headers",
        expected: r#"{"NAME":"VALUE"} or [{"key":"NAME","value":"VALUE"}], with names in UTF-8"#,
    };
    let listed = |header| {
        let Value::Object(mut fields) = header else { return Err(wrong()) };
        check_names(&fields, &[])?;
        let name = take_bytes(&mut fields, "key", "key_encoding", None)?;
        let name = name.and_then(|name| String::from_utf8(name).ok()).ok_or_else(wrong)?;
        Ok((name, take_bytes(&mut fields, "value", "value_encoding", None)?))
    };
    let named = |(name, value, written): (String, Value, &[u8])| match value {
        Value::Null => (name, None),
        Value::String(text) => (name, Some(text.into_bytes())),
        _ => (name, Some(written.to_vec())),
    };
    match headers {
        Value::Null => Ok(Vec::new()),
        Value::Array(list) => list.into_iter().map(listed).collect(),
        Value::Object(_) => {
            Ok(members(member(line, "headers").ok_or_else(wrong)?).map(named).collect())
        }
        _ => Err(wrong()),
    }
}

fn partition(number: &Value) -> Result<Option<i32>, NoRecord> {
    match number.as_i64().map(i32::try_from) {
        Some(Ok(number @ 0..)) => Ok(Some(number)),
        // Kafka's clients write -1 for any partition.
        Some(Ok(-1)) => Ok(None),
        None if number.is_null() => Ok(None),
        _ => Err(NoRecord::Wrong { field: "partition", expected: "a whole number from 0" }),
    }
}

fn timestamp_ms(fields: &Map<String, Value>) -> Result<Option<i64>, NoRecord> {
    let given = |field| Some((field, fields.get(field).filter(|it| !it.is_null())?));
    let Some((field, time)) = given("timestamp_ms").or_else(|| given("timestamp")) else {
        return Ok(None);
    };
    let date = || chrono::DateTime::parse_from_rfc3339(time.as_str()?).ok();
    // This field names no unit. As milliseconds, ten digits are in 1970, and retention would delete the record.
    let is_seconds =
        |number| field == "timestamp" && (1_000_000_000..10_000_000_000).contains(&number);
    let ms = time
        .as_i64()
        .map(|it| if is_seconds(it) { it * 1_000 } else { it })
        .or_else(|| Some(date()?.timestamp_millis()));
    let expected = "milliseconds since 1970, or a time such as \"2026-03-01T14:30:00Z\"";
    // A record without a timestamp has -1.
    ms.filter(|ms| *ms >= -1).map(Some).ok_or(NoRecord::Wrong { field, expected })
}

/// The text of a field of a valid object.
fn member<'a>(object: &'a [u8], field: &str) -> Option<&'a [u8]> {
    members(object).filter(|(name, ..)| name == field).last().map(|(.., written)| written)
}

/// Name, value and text of each field of a valid object, in the order in which they were written.
fn members(mut rest: &[u8]) -> impl Iterator<Item = (String, Value, &[u8])> {
    // Before each name and each value stands one of `{`, `,` and `:`.
    let mut next = move || {
        let text = rest.trim_ascii_start().get(1..)?.trim_ascii_start();
        let mut values = serde_json::Deserializer::from_slice(text).into_iter::<Value>();
        let value = values.next()?.ok()?;
        let written;
        (written, rest) = text.split_at(values.byte_offset());
        Some((value, written))
    };
    std::iter::from_fn(move || {
        let (Value::String(name), _) = next()? else { return None };
        next().map(|(value, written)| (name, value, written))
    })
}

#[cfg(test)]
mod tests {
    use net::builder::BatchBuilder;
    use net::records::DecompressedRecords;

    use super::*;

    #[test]
    fn a_record_is_read_as_it_was_written() {
        let (key, value) = ("\"\n\u{9b}é".as_bytes(), b"\xff\0".as_slice());
        let headers = [("b", Some(value)), ("a", None), ("b", Some(b"".as_slice()))];
        let batch = BatchBuilder::new().record_with_headers(7, Some(key), Some(value), &headers);
        let records = DecompressedRecords::new(&batch.build().unwrap(), 1 << 20).unwrap();
        let expected = Described {
            key: Some(key.into()),
            value: Some(value.into()),
            headers: headers.map(|(name, value)| (name.into(), value.map(Vec::from))).into(),
            partition: Some(2),
            timestamp_ms: Some(7),
        };
        for is_terminal in [false, true] {
            let (record, mut line) = (records.iter().next().unwrap().unwrap(), Vec::new());
            write(&mut line, Origin { topic: "t", partition: 2 }, &record, is_terminal).unwrap();
            assert_eq!(read(&line).unwrap(), expected);
            assert_eq!(String::from_utf8(line).unwrap().contains('\u{9b}'), !is_terminal);
        }
    }

    #[test]
    fn json_inside_a_line_is_kept_as_it_was_written() {
        let line = br#" { "key" : 12345678901234567890123, "value": {"z": 1.10, "a":["}"]} ,
            "headers":{"z":"1","a":true,"n":null}, "timestamp":"1970-01-01T00:00:01Z"}"#;
        let record = read(line).unwrap();
        assert_eq!(record.key.unwrap(), b"12345678901234567890123");
        assert_eq!(record.value.unwrap(), br#"{"z": 1.10, "a":["}"]}"#);
        let headers = [("z", Some("1")), ("a", Some("true")), ("n", None)];
        assert_eq!(
            record.headers,
            headers.map(|(name, value)| (name.into(), value.map(Vec::from)))
        );
        assert_eq!(record.timestamp_ms, Some(1000));
        assert_eq!(read(br#"{"value":null,"headers":{}}"#).unwrap(), Described::default());
    }

    #[test]
    fn a_wrong_line_is_refused_with_its_cause() {
        for (line, cause) in [
            ("{", "column 1"),
            ("[]", "not a JSON object"),
            (r#"{"key":"k"}"#, "no field `value`"),
            (r#"{"vaule":"v"}"#, "`vaule`"),
            (r#"{"value":"!","value_encoding":"base64"}"#, "must be base64"),
            (r#"{"value":"","value_encoding":"hex"}"#, "`value_encoding`"),
            (r#"{"value":"","partition":"1"}"#, "`partition`"),
            (r#"{"value":"","timestamp":1.5}"#, "`timestamp`"),
            (r#"{"value":"","headers":[{"value":"v"}]}"#, "`headers`"),
        ] {
            let said = read(line.as_bytes()).unwrap_err().to_string();
            assert!(said.contains(cause), "{line}: {said}");
        }
    }
}
