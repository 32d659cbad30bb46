//! Records as JSON and as bytes, and Confluent's wire format.

use schemas::{frame, unframe, Format, Framed, Schema, SchemaId};

use crate::{parse, parse_with, proto3, record};

pub(crate) fn round_trip(schema: &Schema, json: &str) -> String {
    let bytes = schema.encode(json, None).unwrap_or_else(|error| panic!("{error}: {json}"));
    schema.decode(&bytes, None).unwrap()
}

pub(crate) fn rejection(schema: &Schema, json: &str) -> String {
    schema.encode(json, None).expect_err(json).to_string()
}

#[test]
fn the_prefix_is_in_the_data_or_in_a_header() {
    let framed = Framed { id: SchemaId::Id(258), payload: b"x", indexes: None };
    assert_eq!(
        (unframe(&frame(258, b"x"), None), frame(258, b"")),
        (Some(framed), vec![0, 0, 0, 1, 2])
    );
    let header = [&[1][..], &[7; 16], &[2, 2]].concat();
    let framed = Framed { id: SchemaId::Guid([7; 16]), payload: b"x", indexes: Some(&[2, 2]) };
    assert_eq!(unframe(b"x", Some(&header)), Some(framed));
    for data in [&[][..], &[0, 0, 0, 1], &[1; 16], &[2; 20]] {
        assert_eq!(unframe(data, None), None);
    }
}

#[test]
fn avro_values_are_readable_and_exact() {
    let logical = |type_: &str, name: &str| format!(r#"{{"type":{type_},"logicalType":"{name}"}}"#);
    let decimal = r#""bytes","precision":30,"scale":2"#;
    let rows: [(String, &str, &[u8]); 14] = [
        (
            r#""long""#.into(),
            "-9223372036854775808",
            &[255, 255, 255, 255, 255, 255, 255, 255, 255, 1],
        ),
        (r#""float""#.into(), "0.1", &[205, 204, 204, 61]),
        (r#""float""#.into(), r#""-Infinity""#, &[0, 0, 128, 255]),
        (r#""bytes""#.into(), r#""\u0000ÿ""#, &[0, 255]),
        (r#"["null","float","long"]"#.into(), "7", &[4, 14]),
        (logical(r#""int""#, "date"), r#""1969-12-31""#, &[1]),
        (logical(r#""int""#, "date"), "2147483647", &[254, 255, 255, 255, 15]),
        (logical(r#""int""#, "time-millis"), r#""00:00:00.001""#, &[2]),
        (logical(r#""long""#, "timestamp-micros"), r#""1969-12-31T23:59:59.999999Z""#, &[1]),
        (logical(r#""long""#, "local-timestamp-millis"), r#""1970-01-01T00:00:00""#, &[0]),
        (logical(decimal, "decimal"), "-0.05", &[251]),
        (logical(r#""fixed","name":"F","size":2,"precision":4"#, "decimal"), "-1", &[255, 255]),
        (
            logical(r#""fixed","name":"F","size":16"#, "uuid"),
            r#""01010101-0101-0101-0101-010101010101""#,
            &[1; 16],
        ),
        (
            logical(r#""fixed","name":"F","size":12"#, "duration"),
            r#"{"months":0,"days":0,"milliseconds":0}"#,
            &[0; 12],
        ),
    ];
    for (text, json, bytes) in rows {
        let schema = parse(Format::Avro, &text);
        assert_eq!(schema.decode(bytes, None).unwrap(), json, "{text}");
        assert_eq!(schema.encode(json, None).unwrap(), bytes, "{text}");
    }
    let schema = parse(Format::Avro, &logical(decimal, "decimal"));
    assert_eq!(round_trip(&schema, "1234567890123456789012.5e1"), "12345678901234567890125.00");
    assert!(rejection(&schema, "0.001").contains("precision 30 and scale 2"));
}

#[test]
fn avro_records_take_defaults_and_wrappers_and_name_wrong_fields() {
    let fields = r#"{"name":"z","type":["null","string","R"],"default":null},
        {"name":"a","type":{"type":"array","items":"int"}}"#;
    let schema = parse(Format::Avro, &record(fields));
    assert_eq!(round_trip(&schema, r#"{"a":[1]}"#), r#"{"z":null,"a":[1]}"#);
    assert_eq!(round_trip(&schema, r#"{"a":[],"z":{"string":"s"}}"#), r#"{"z":"s","a":[]}"#);
    assert_eq!(
        round_trip(&schema, r#"{"a":[],"z":{"R":{"a":[]}}}"#),
        r#"{"z":{"z":null,"a":[]},"a":[]}"#
    );
    assert_eq!(
        rejection(&schema, r#"{"a":[],"z":{"a":[1,"2"]}}"#),
        r#"/z/a/1: expected int, but found "2""#
    );
    assert_eq!(rejection(&schema, "{}"), "/a: the field is missing and has no default");
    assert_eq!(rejection(&schema, r#"{"a":[],"b":1}"#), "/b: the schema has no such field");
    for wrong in [&[0][..], &[0, 0, 0], &[6, 0], &[2, 20, 0]] {
        assert!(schema.decode(wrong, None).is_err(), "{wrong:?}");
    }
}

#[test]
fn protobuf_records_follow_their_indexes() {
    let text = "package p; message First {}
        message Visit { string who = 2; uint64 n = 1; message Inner {} }";
    let schema = parse(Format::Protobuf, &proto3(text));
    let json = r#"{"who":"ada","n":0}"#;
    assert_eq!(schema.encode(json, Some("Visit")).unwrap(), b"\x02\x02\x12\x03ada");
    assert_eq!(schema.decode(b"\x02\x02\x12\x03ada", None).unwrap(), json);
    assert_eq!(schema.decode(b"\x12\x03ada", Some(&[2, 2])).unwrap(), json);
    assert_eq!(schema.encode("{}", Some("p.Visit.Inner")).unwrap(), [4, 2, 0]);
    assert_eq!(schema.encode("{}", None).unwrap(), [0]);
    // KafkaJS writes no indexes.
    let single = parse(Format::Protobuf, &proto3("message M { int32 a = 1; }"));
    assert_eq!(single.decode(&[8, 5], None).unwrap(), r#"{"a":5}"#);
    assert!(schema.decode(&[2, 4], None).is_err() && schema.encode("{}", Some("Other")).is_err());
}

#[test]
fn protobuf_values_are_readable_and_exact() {
    let imports = ["timestamp", "duration", "wrappers", "struct"]
        .map(|it| format!("import 'google/protobuf/{it}.proto';"));
    let text =
        "package google.protobuf; message M { uint64 big_one = 1; bytes b = 2; enum E { X = 0; }
        repeated E e = 3; map<int32, bool> m = 4; Timestamp t = 5; Duration d = 6; Int32Value w = 7;
        Struct s = 8; oneof o { float x = 9; M y = 10; } }";
    let schema = parse(Format::Protobuf, &proto3(&(imports.concat() + text)));
    let json = r#"{"big_one":18446744073709551615,"b":"AP8=","e":["X",7],"m":{"-1":true,"2":false},
        "t":"2024-05-17T09:30:00.250Z","d":"-1.5s","w":0,"s":{"a":[null,1.5,"x",{}]},"x":"NaN"}"#;
    assert_eq!(round_trip(&schema, json), json.replace(['\n', ' '], ""));
    assert_eq!(
        round_trip(&schema, r#"{"bigOne":"5","t":null}"#),
        r#"{"big_one":5,"b":"","e":[],"m":{}}"#
    );
    assert_eq!(
        rejection(&schema, r#"{"y":{"big_one":-1}}"#),
        "/y/big_one: expected uint64, but found -1"
    );
    assert_eq!(rejection(&schema, r#"{"x":1,"y":{}}"#), "/y: the oneof o is already set");
    let schema = parse(Format::Protobuf, include_str!("everything.proto"));
    let json =
        r#"{"id":1,"lines_by_name":{"a":{}},"part":[{"size":2}],"codes":[3],"[shop.v1.note]":"n"}"#;
    assert_eq!(round_trip(&schema, json), json);
    assert_eq!(rejection(&schema, "{}"), "/id: the required field is missing");
}

#[test]
fn json_records_are_validated_through_references() {
    let text = r##"{"$id":"https://example.com/a/order.json","required":["to"],"properties":{
        "to":{"$ref":"address.json"},
        "from":{"$ref":"https://example.com/zip#code"},"next":{"$ref":"#"}}}"##;
    let zip = r##"{"$id":"https://example.com/zip",
        "definitions":{"z":{"$id":"#code","pattern":"^\\d+$"}}}"##;
    let address = r#"{"properties":{"zip":{"$ref":"zip.json#/definitions/z"}}}"#;
    let schema = parse_with(Format::Json, text, &[("zip.json", zip), ("address.json", address)]);
    assert_eq!(round_trip(&schema, "{ \"to\": {},\n\"n\": 1.50 }"), r#"{"to":{},"n":1.50}"#);
    assert!(
        rejection(&schema, r#"{"to":{},"next":{"to":{"zip":"三"}}}"#).starts_with("/next/to/zip: ")
    );
    assert!(rejection(&schema, r#"{"to":{},"from":"x"}"#).starts_with("/from: "));
    assert!(rejection(&schema, "{}").contains("'to'"));
    assert!(schema.decode(b"{", None).is_err());
}
