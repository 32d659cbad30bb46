//! Records as JSON: the form that `consume` prints, and the one reader of all forms.
//!
//! `consume` prints a key or value as a string or null. Its `_encoding` field says `utf8`, or `base64`
//! for bytes that are not UTF-8. The reader also takes the records and whole responses of the HTTP
//! API, and the lines of `kcat -J`. The names of the fields are an interface, because scripts use them.

mod documents;
mod raw;
mod record;

use std::io::{self, Write};

use data_encoding::BASE64;
use net::records::Record;

pub use self::documents::{Listed, Unpacker};
pub use self::record::{Described, Input};
use crate::output::{Origin, Problem};

/// The name and the value of a header.
pub type Header = (String, Option<Vec<u8>>);

/// Why a text does not describe a record. The message follows the words "line N" or "record N".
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
    #[error("has the field `{0}` twice")]
    Repeated(&'static str),
    #[error("is not UTF-8")]
    NotUtf8,
    #[error("has a wrong header: expected an object with key and value")]
    NoHeader,
    #[error(
        "has a wrong `{0}`: a key or value is a string, null, or an object with encoding and data"
    )]
    NoContent(&'static str),
    #[error("has data in `{field}` that is not {encoding}")]
    Undecodable { field: &'static str, encoding: &'static str },
    #[error("was printed with a truncated `{0}`")]
    Truncated(&'static str),
    #[error("was printed with incomplete headers")]
    IncompleteHeaders,
}

pub(crate) fn write(
    out: &mut impl Write,
    Origin { topic, partition }: Origin<'_>,
    record: &Record<'_>,
    decoded: Option<&[Option<String>; 2]>,
    is_terminal: bool,
) -> Result<(), Problem> {
    record.check_headers()?;
    out.write_all(b"{\"topic\":")?;
    write_string(out, topic, is_terminal)?;
    let Record { offset, timestamp, .. } = record;
    write!(out, ",\"partition\":{partition},\"offset\":{offset},\"timestamp_ms\":{timestamp},")?;
    write_pair(out, record.key, record.value, is_terminal)?;
    for (json, name) in decoded.into_iter().flatten().zip(["key", "value"]) {
        write!(out, ",\"{name}_decoded\":")?;
        write_json(out, json.as_deref().unwrap_or("null"), is_terminal)?;
    }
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
    write_json(out, &serde_json::to_string(text)?, is_terminal)
}

/// Writes compact JSON.
fn write_json(out: &mut impl Write, json: &str, is_terminal: bool) -> io::Result<()> {
    if !is_terminal {
        return out.write_all(json.as_bytes());
    }
    // JSON escapes only the control characters below the space, and a terminal obeys more.
    for character in json.chars() {
        let mut bytes = [0; 4];
        let plain = &*character.encode_utf8(&mut bytes);
        match net::text::line(plain) == plain {
            true => out.write_all(plain.as_bytes())?,
            false => {
                for unit in character.encode_utf16(&mut [0; 2]) {
                    write!(out, "\\u{unit:04x}")?;
                }
            }
        }
    }
    Ok(())
}

/// The record of a line that has passed the [`Unpacker`].
pub(crate) fn read(line: &[u8]) -> Result<Described, NoRecord> {
    // The unpacker passes on a document that it cannot read, so that its fault is reported here.
    let (object, rest) = raw::next_value(line, line)?;
    if !raw::skip_blanks(rest).is_empty() {
        Listed::of(line, usize::MAX)?;
        return Err(NoRecord::Syntax(line.len() - raw::skip_blanks(rest).len() + 1));
    }
    Input::Lines.record(object).map_err(|cause| Listed::of(line, usize::MAX).err().unwrap_or(cause))
}

#[cfg(test)]
mod tests {
    use net::builder::BatchBuilder;
    use net::records::DecompressedRecords;

    use super::*;

    #[test]
    fn a_record_is_read_as_it_was_written() {
        let (key, value) = ("\"\n\u{9b}é\u{e0001}".as_bytes(), b"\xff\0".as_slice());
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
            write(&mut line, Origin { topic: "t", partition: 2 }, &record, None, is_terminal)
                .unwrap();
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
            (r#"{"value":""} {"value":""}"#, "column 14"),
            (r#"{"value":"\ud800"}"#, "`value`"),
            (r#"{"value":"","payload":""}"#, "`value`"),
            (r#"{"value":"","ts":1700000000}"#, "`ts`"),
            (r#"{"payload":null,"payload_error":"no schema"}"#, "`payload_error`"),
            (r#"{"payload":"","headers":["name"]}"#, "`headers`"),
            (r#"{"records":{}}"#, "`records`: it must be an array"),
        ] {
            let said = read(line.as_bytes()).unwrap_err().to_string();
            assert!(said.contains(cause), "{line}: {said}");
        }
    }
}
