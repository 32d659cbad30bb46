//! The schema registry's parsers, checkers and converters, on two schemas and a record.
//!
//! The input is a byte for the format, then the parts with [`SEPARATOR`] between them. The second
//! schema may import the first, as `first`. An input whose first byte is `D` has a Protobuf
//! descriptor in binary as its first schema, because mutations of base64 would rarely be valid.

use data_encoding::BASE64;
use schemas::{Budget, Checker, DataError, Format, Framed, Import, Schema, SchemaError, SchemaId};

const SEPARATOR: &[u8] = b"\n~~\n";

pub fn schema(bytes: &[u8]) {
    let Some((kind, rest)) = bytes.split_first() else { return };
    let (first, rest) = split(rest);
    let (second, record) = split(rest);
    let (format, first) = match kind {
        b'A' => (Format::Avro, String::from_utf8_lossy(first)),
        b'J' => (Format::Json, String::from_utf8_lossy(first)),
        b'D' => (Format::Protobuf, BASE64.encode(first).into()),
        _ => (Format::Protobuf, String::from_utf8_lossy(first)),
    };
    let Some(older) = parse(format, &first, &[], record) else { return };
    let imports = [Import { name: "first", text: &first }];
    // A second version of a Protobuf file would clash with the first as an import.
    let second = String::from_utf8_lossy(second);
    let imports = &imports[..usize::from(format != Format::Protobuf || second.contains("first"))];
    if let Some(newer) = parse(format, &second, imports, record) {
        assert!(newer.problems_reading(&older).len() <= 20);
        assert!(older.problems_reading(&newer).len() <= 20);
    }
}

fn split(bytes: &[u8]) -> (&[u8], &[u8]) {
    let at = bytes.windows(SEPARATOR.len()).position(|window| window == SEPARATOR);
    at.map_or((bytes, &[]), |at| (&bytes[..at], &bytes[at + SEPARATOR.len()..]))
}

fn parse(format: Format, text: &str, imports: &[Import], record: &[u8]) -> Option<Schema> {
    let schema = Schema::parse(format, text, imports).ok()?;
    // One of the stored forms is enough for each input.
    let normalize = text.len().is_multiple_of(3);
    let stored = schema.serialized().filter(|_| text.len() % 3 == 1);
    let is_descriptor = stored.is_some();
    let stored = stored.unwrap_or_else(|| schema.text(normalize));
    match Schema::parse(format, &stored, imports) {
        // A descriptor lacks the options and imports that no reference declares.
        Ok(again) if is_descriptor => assert_eq!(again.problems_reading(&schema), [""; 0]),
        Ok(again) => {
            assert_eq!(again.fingerprint(normalize), schema.fingerprint(normalize), "{stored}");
            check(again, record);
        }
        Err(error) => assert!(matches!(error, SchemaError::TooLarge(_)), "{error}\n{stored}"),
    }
    convert(&schema, record);
    Some(schema)
}

/// The record is tried as bytes and as JSON. What one direction gives, the other must accept.
fn convert(schema: &Schema, record: &[u8]) {
    let is_limit = |error: &DataError| matches!(error, DataError::TooLarge(_));
    if let Ok(bytes) = schema.encode(&String::from_utf8_lossy(record), None) {
        assert_eq!(schema.decode(&bytes, None).err().filter(|it| !is_limit(it)), None);
    }
    if let Ok(json) = schema.decode(record, Some(&[0])) {
        // Decoding validates neither JSON records nor the precision of decimals.
        let is_validated =
            schema.format() != Format::Json && !schema.text(false).contains("decimal");
        let error = schema.encode(&json, None).err().filter(|it| is_validated && !is_limit(it));
        assert_eq!(error, None, "{json}");
    }
}

/// The record is checked as bytes. As JSON, its encoding must be valid.
fn check(schema: Schema, record: &[u8]) {
    let encoded = schema.encode(&String::from_utf8_lossy(record), None);
    let checker = Checker::new(schema);
    let violation = |payload| {
        let record = Framed { id: SchemaId::Id(1), payload, indexes: None };
        checker.record_name(&record);
        let (mut budget, mut workspace) = (Budget::new(1 << 20), schemas::Workspace::default());
        let checked = loop {
            if let std::task::Poll::Ready(it) = checker.check(&record, &mut budget, &mut workspace)
            {
                break it;
            }
        };
        checked.err().filter(|it| !matches!(it, DataError::TooLarge(_)))
    };
    violation(record);
    assert_eq!(encoded.as_deref().ok().and_then(violation), None);
}
