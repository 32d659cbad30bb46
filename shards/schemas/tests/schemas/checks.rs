//! The checks of records in place: their reasons, their limits, and their agreement with the decoders.

use std::task::Poll;

use fastrand::Rng;
use schemas::{Budget, Checker, DataError, Format, Framed, Schema, SchemaId, Workspace};

use crate::{parse, proto3, record};

fn framed(payload: &[u8]) -> Framed<'_> {
    Framed { id: SchemaId::Id(1), payload, indexes: None }
}

pub(crate) fn checker(format: Format, text: &str) -> Checker {
    Checker::new(parse(format, text))
}

/// The result, and the number of pauses.
pub(crate) fn check(
    checker: &Checker,
    payload: &[u8],
    budget: &mut Budget,
) -> (Result<(), DataError>, usize) {
    let mut workspace = Workspace::default();
    let mut polls =
        (0..).map(|pauses| (checker.check(&framed(payload), budget, &mut workspace), pauses));
    polls
        .find_map(
            |(polled, pauses)| if let Poll::Ready(it) = polled { Some((it, pauses)) } else { None },
        )
        .unwrap()
}

/// Empty for a valid record.
pub(crate) fn reason(checker: &Checker, payload: &[u8]) -> String {
    let (checked, _) = check(checker, payload, &mut Budget::new(1 << 20));
    checked.err().map(|it| it.to_string()).unwrap_or_default()
}

/// The checker must accept a valid record, and judge corrupt copies of it as the decoder does.
/// Returns how many of those were invalid.
pub(crate) fn agrees_with_decoder(schema: &Schema, valid: &[u8], random: &mut Rng) -> usize {
    let checker = checker(schema.format(), &schema.text(false));
    assert_eq!(reason(&checker, valid), "", "{schema:?} {valid:?}");
    let is_invalid = |_: &usize| {
        let (mut bytes, at) = (valid.to_vec(), random.usize(..=valid.len()));
        match random.u8(..4) {
            0 => bytes.truncate(at),
            1 => bytes.insert(at, random.u8(..)),
            _ if at == bytes.len() => bytes.push(0),
            2 => bytes[at] ^= 1 << random.u8(..8),
            _ => drop(bytes.remove(at)),
        }
        let (decoded, reason) = (schema.decode(&bytes, None), reason(&checker, &bytes));
        let is_limit = matches!(decoded, Err(DataError::TooLarge(_)));
        // The libraries ignore a block's size, and the wire type of a map. And the decoder sees
        // only the last of several messages in a oneof.
        let is_stricter = ["size that it states", "cannot have wire type", "required field"]
            .iter()
            .any(|it| reason.contains(it));
        assert!(
            is_limit || is_stricter || decoded.is_ok() == reason.is_empty(),
            "{schema:?} {bytes:?}: {decoded:?}, but {reason:?}"
        );
        !reason.is_empty()
    };
    (0..8).filter(is_invalid).count()
}

#[test]
fn an_invalid_avro_record_names_its_field() {
    let fields = r#"{"name":"on","type":"boolean"}, {"name":"n","type":["null","int"]},
        {"name":"kind","type":{"type":"enum","name":"E","symbols":["A"]}},
        {"name":"tags","type":{"type":"map","values":{"type":"array","items":"string"}}}"#;
    let checker = checker(Format::Avro, &record(fields));
    let rows: [(&[u8], &str); 12] = [
        (b"\x01\x02\x05\0\x02\x02k\x02\x04\xc3\xa9\0\0", ""),
        (b"\0\0\0\x01\x06\x02k\0\0", ""),
        (b"\0\0\0\x01\x08\x02k\0\0", "/tags: a block does not have the size that it states"),
        (b"\x02", "/on: a boolean must be 0 or 1"),
        (b"\0\x04", "/n: the type has no branch number 2"),
        (b"\0\x02\x80\x80\x80\x80\x10", "/n: the number is too large for an int"),
        (b"\0\x02\x80", "/n: a number is malformed or cut off"),
        (b"\0\0\x01", "/kind: the type has no symbol number -1"),
        (b"\0\0\0\x02\x01", "/tags/0: the length is negative"),
        (b"\0\0\0\x02\0\x04\0\x02\xff", "/tags/0/1: the string is not UTF-8"),
        (b"\0\0\0", "/tags: the record ends before this value does"),
        (b"\0\0\0\0xy", "2 bytes follow the end of the record"),
    ];
    for (payload, expected) in rows {
        assert_eq!(reason(&checker, payload), expected, "{payload:?}");
    }
    assert_eq!(checker.record_name(&framed(b"")), Some("R"));
    assert_eq!(reason(&self::checker(Format::Avro, "\"bytes\""), b"raw"), "");
}

#[test]
fn an_invalid_protobuf_record_names_its_field() {
    let text = "syntax = 'proto2'; package p;
        message M { required int32 id = 1; repeated fixed32 codes = 2; optional Line line = 3;
          optional group Part = 4 { optional string name = 1; } extensions 100 to 199;
          map<int32, M> parts = 6; message Line { optional string text = 1; } }
        extend M { optional string note = 100; }";
    let checker = checker(Format::Protobuf, text);
    let rows: [(&[u8], &str); 13] = [
        (b"\0\x08\x01\x32\x02\x08\x01", "/parts/value: the required field is missing"),
        (b"\0\x08\x01\x12\x04abcd\x15abcd\x1a\x03\x0a\x01a\x23\x0a\0\x24", ""),
        (b"\0\x08\x01\x48\x07\x4b\x08\x01\x4c", ""),
        (b"\x08\x01", ""),
        (b"\x04\0\x02\x0a\x01a", ""),
        (b"\x02\x02", "the message indexes name no message of the schema"),
        (b"\0", "/id: the required field is missing"),
        (b"\0\x0a\0", "/id: the field's type cannot have wire type 2"),
        (b"\0\x12\x03abc", "/codes: the record ends before this value does"),
        (b"\0\x1a\x03\x0a\x01\xff", "/line/text: the string is not UTF-8"),
        (b"\0\x23\x2c", "/part/5: no value can begin with wire type 4"),
        (b"\0\xa2\x06\x01\xff", "/[p.note]: the string is not UTF-8"),
        (b"\0\0", "a field cannot have the number 0"),
    ];
    for (payload, expected) in rows {
        assert_eq!(reason(&checker, payload), expected, "{payload:?}");
    }
    assert_eq!(checker.record_name(&framed(b"\0")), Some("p.M"));
    let in_header = Framed { indexes: Some(b"\x04\0\x02"), ..framed(b"") };
    assert!(checker.record_name(&in_header).is_some_and(|it| it.starts_with("p.M.")));
}

#[test]
fn a_json_record_is_validated() {
    let checker = checker(Format::Json, r#"{"title":"T","properties":{"n":{"minimum":1}}}"#);
    assert!(checker.is_json() && checker.record_name(&framed(b"")) == Some("T"));
    assert_eq!(reason(&checker, br#"{"n":1}"#), "");
    assert!(reason(&checker, br#"{"n":0}"#).starts_with("/n: "));
    for wrong in [&b"{"[..], b"\"\xff\"", br#"{"n":0,"n":1}"#] {
        assert_ne!(reason(&checker, wrong), "", "{wrong:?}");
    }
}

#[test]
fn nesting_and_work_are_bounded() {
    let list = checker(Format::Avro, &record(r#"{"name":"next","type":["null","R"]}"#));
    let nested = |levels: usize| [vec![2; levels - 1], vec![0]].concat();
    assert_eq!(reason(&list, &nested(64)), "");
    assert!(reason(&list, &nested(100_000)).contains("64 levels of nesting"));
    let groups = [vec![0], vec![0x0b; 100_000]].concat();
    let empty = checker(Format::Protobuf, &proto3("message M {}"));
    assert!(reason(&empty, &groups).contains("64 levels of nesting"));

    let doubling = (0..24).map(|n| {
        format!(r##""{n}":{{"allOf":[{{"$ref":"#/d/{0}"}},{{"$ref":"#/d/{0}"}}]}}"##, n + 1)
    });
    let doubling = Vec::from_iter(doubling).join(",");
    let doubling = format!(
        r##"{{"$schema":"https://json-schema.org/schema","unevaluatedItems":false,"$ref":"#/d/0","d":{{{doubling},"24":{{"minItems":1}}}}}}"##
    );
    let endless: [(_, &str, &[u8]); 2] = [
        (Format::Avro, r#"{"type":"array","items":"null"}"#, b"\xfe\xff\xff\xff\xff\xff\x7f\0"),
        (Format::Json, &doubling, b"[1]"),
    ];
    for (format, text, payload) in endless {
        let mut budget = Budget::new(100_000);
        assert!(check(&checker(format, text), payload, &mut budget).0.is_err());
        assert!(budget.is_spent(), "{text}");
    }
}
