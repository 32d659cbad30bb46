//! A conversion keeps every value, refuses what it would change, and always gives the same bytes.

use prost_reflect::prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage};
use schemas::{Format, Schema};

use crate::records::{rejection, round_trip};
use crate::{parse, proto3, record};

fn message(fields: &str) -> Schema {
    parse(Format::Protobuf, &proto3(&format!("message M {{ {fields} }}")))
}

#[test]
fn an_avro_union_keeps_its_branch() {
    let named = |name: &str| record(r#"{"name":"id","type":"int"}"#).replace('R', name);
    let events = format!("[{},{}]", named("a.E"), named("E"));
    let map = r#"["null",{"type":"map","values":"int"},"int"]"#;
    let optional = r#"["null",{"type":"map","values":"null"}]"#;
    let rows: [(&str, &str, &[u8]); 10] = [
        (&events, r#"{"id":1}"#, &[0, 2]),
        (&events, r#"{"E":{"id":1}}"#, &[2, 2]),
        (r#"["int","long"]"#, r#"{"long":1}"#, &[2, 2]),
        (r#"["int","long"]"#, "2147483648", &[2, 128, 128, 128, 128, 16]),
        (r#"["string","bytes"]"#, r#"{"bytes":"a"}"#, &[2, 2, b'a']),
        (r#"["float","string"]"#, r#"{"float":"Infinity"}"#, &[0, 0, 0, 128, 127]),
        (map, "1", &[4, 2]),
        (map, r#"{"a":1}"#, b"\x02\x02\x02a\x02\0"),
        (map, r#"{"map":{"int":1}}"#, b"\x02\x02\x06int\x02\0"),
        (optional, r#"{"map":{"null":null}}"#, b"\x02\x02\x08null\0"),
    ];
    for (text, json, bytes) in rows {
        let schema = parse(Format::Avro, text);
        assert_eq!(schema.decode(bytes, None).unwrap(), json, "{text}");
        assert_eq!(schema.encode(json, None).unwrap(), bytes, "{text}");
    }
    let similar = parse(Format::Avro, &format!("[{},{}]", named("a.E"), named("b.E")));
    rejection(&similar, r#"{"E":{"id":1}}"#);
}

#[test]
fn maps_are_written_in_order() {
    let json = r#"{"5":0,"3":0,"1":0,"6":0,"2":0,"4":0}"#;
    let avro = parse(Format::Avro, r#"{"type":"map","values":"int"}"#);
    let entries: Vec<_> = (b'1'..=b'6').flat_map(|key| [2, key, 0]).collect();
    assert_eq!(avro.encode(json, None).unwrap(), [&[12], &entries[..], &[0]].concat());
    let bytes = message("map<int32, int32> m = 1;").encode(&format!(r#"{{"m":{json}}}"#), None);
    assert_eq!(bytes.unwrap()[1..], Vec::from_iter((1..=6).flat_map(|key| [10, 4, 8, key, 16, 0])));
}

#[test]
fn protobuf_scalars_have_the_bytes_of_prost() {
    let signed =
        ["int32", "int64", "sint32", "sint64", "sfixed32", "sfixed64"].map(|it| (it, "-300"));
    let unsigned = ["uint32", "uint64", "fixed32", "fixed64"].map(|it| (it, "4294967295"));
    let others = [("float", "0.1"), ("double", "0.1"), ("bool", "true"), ("string", "\"a\"")];
    for (type_, value) in signed.into_iter().chain(unsigned).chain(others) {
        let schema = message(&format!(
            "repeated {type_} a = 3; {type_} b = 2; repeated {type_} c = 1 [packed = false];"
        ));
        let json = format!(r#"{{"a":[{value},{value}],"b":{value},"c":[{value}]}}"#);
        assert_eq!(round_trip(&schema, &json), json);
        let file = data_encoding::BASE64.decode(schema.serialized().unwrap().as_bytes()).unwrap();
        let mut pool = DescriptorPool::new();
        pool.decode_file_descriptor_proto(&*file).unwrap();
        let bytes = &schema.encode(&json, None).unwrap()[1..];
        let read = DynamicMessage::decode(pool.get_message_by_name("M").unwrap(), bytes).unwrap();
        assert_eq!(read.encode_to_vec(), bytes, "{type_}");
    }
}

#[test]
fn protobuf_takes_every_form_of_a_number() {
    let schema = message("double x = 1; int32 n = 2;");
    assert_eq!(round_trip(&schema, r#"{"x":-0.0}"#), r#"{"x":-0.0,"n":0}"#);
    assert_eq!(round_trip(&schema, r#"{"x":"1.5","n":1e3}"#), r#"{"x":1.5,"n":1000}"#);
    assert_eq!(
        round_trip(&schema, r#"{"x":123456789012345680000}"#),
        r#"{"x":1.2345678901234568e20,"n":0}"#
    );
}

#[test]
fn what_would_change_is_refused_with_the_reason() {
    let avro = |text| parse(Format::Avro, text);
    let time = avro(r#"{"type":"long","logicalType":"timestamp-millis"}"#);
    let protobuf =
        message("int32 a_b = 1; map<int32, bool> m = 2; float f = 3; enum E { X = 0; } E e = 4;");
    let rows = [
        (&avro(r#"["long","double"]"#), "9223372036854775809", "add .0"),
        (&avro(r#"{"type":"enum","name":"E","symbols":["A","B"]}"#), r#""C""#, "one of [A, B]"),
        (&time, r#""2024-01-01T00:00:00.123456Z""#, "at most 3 decimal places"),
        (&time, r#""2024-01-01T00:00:00.0000000001Z""#, "at most 3 decimal places"),
        (&time, r#""2016-12-31T23:59:60Z""#, "a timestamp"),
        (&parse(Format::Json, "{}"), r#"{"a":1,"a":2}"#, "\"a\" appears twice"),
        (&protobuf, r#"{"a_b":1,"aB":2}"#, "/aB: the field is already set"),
        (&protobuf, r#"{"m":{"1":true,"01":false}}"#, "/m/01: the map already has this key"),
        (&protobuf, r#"{"a_b":1.5}"#, "expected int32"),
        (&protobuf, r#"{"f":16777217}"#, "add .0"),
        (&protobuf, r#"{"e":"Y"}"#, "one of [X]"),
        (&protobuf, r#"{"@type":""}"#, "only [a_b, m, f, e]"),
    ];
    for (schema, json, expected) in rows {
        let error = rejection(schema, json);
        assert!(error.contains(expected), "{json}: {error}");
    }
}

#[test]
fn multiples_are_decimal() {
    for (text, form) in [
        ("CENTS", "N"),
        (r#"{"items":CENTS}"#, "[0.07,N]"),
        (r#"{"contains":CENTS}"#, "[0.001,N]"),
        (r#"{"anyOf":[{"type":"null"},CENTS]}"#, "N"),
        (r#"{"oneOf":[{"type":"null"},CENTS]}"#, "N"),
    ] {
        let schema =
            parse(Format::Json, &text.replace("CENTS", r#"{"multipleOf":0.01,"maximum":20}"#));
        round_trip(&schema, &form.replace('N', "19.99"));
        rejection(&schema, &form.replace('N', "19.991"));
        rejection(&schema, &form.replace('N', "20.01"));
    }
}

#[test]
fn a_repeated_pattern_counts_once() {
    let properties =
        Vec::from_iter((0..150).map(|it| format!(r#""{it}":{{"pattern":"^.{{1,255}}$"}}"#)));
    let schema = parse(Format::Json, &format!(r#"{{"properties":{{{}}}}}"#, properties.join(",")));
    assert!(rejection(&schema, r#"{"0":"a","149":""}"#).starts_with("/149: "));
}
