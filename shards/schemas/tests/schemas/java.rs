//! Avro and JSON schemas and records, as Confluent's Java clients send them.
//!
//! Single quotes in the texts stand for double quotes.

use schemas::{Format, Schema};

use crate::{parse, parse_with, record};

fn quoted(text: &str) -> String {
    text.replace('\'', "\"")
}

fn field(members: &str) -> Schema {
    parse(Format::Avro, &record(&quoted(&format!("{{'name':'a',{members}}}"))))
}

#[test]
fn avro_identity_ignores_what_java_loses() {
    let rows = [
        ("'type':'double','default':0.00", "'type':'double','default':0", true),
        ("'type':'float','default':'1e1'", "'type':'float','default':10.0", true),
        ("'type':{'type':'long','doc':'When'}", "'type':'long'", true),
        ("'type':'int','order':'ASCENDING','aliases':[],'doc':null", "'type':'int'", true),
        ("'type':'int','aliases':['c','b','c']", "'type':'int','aliases':['b','c']", true),
        ("'type':'int','order':'ignore'", "'type':'int'", false),
        ("'type':{'type':'long','own':1}", "'type':'long'", false),
        ("'type':['int','double'],'default':1", "'type':['int','double'],'default':1.0", false),
    ];
    for (one, other, expected) in rows {
        assert_eq!(
            field(one).fingerprint(false) == field(other).fingerprint(false),
            expected,
            "{one}"
        );
    }
}

#[test]
fn avro_references_and_repeated_definitions_are_inlined_once() {
    let fixed = quoted("{'type':'fixed','name':'F','namespace':'n','size':1}");
    let text = |a: &str, b: &str| {
        record(&quoted(&format!("{{'name':'a','type':{a}}},{{'name':'b','type':{b}}}")))
    };
    let inlined = text(&fixed, "'n.F'");
    for schema in [
        parse_with(Format::Avro, &text("'n.F'", "'n.F'"), &[("any", &fixed)]),
        parse(Format::Avro, &text("'n.F'", &fixed)),
        parse(Format::Avro, &text(&fixed, &fixed)),
    ] {
        assert_eq!(schema.validate(), Ok(()));
        assert_eq!(schema.resolved().unwrap(), inlined);
        assert_eq!(schema.fingerprint(false), parse(Format::Avro, &inlined).fingerprint(false));
    }
    let conflict =
        parse_with(Format::Avro, &text("'n.F'", &fixed.replace('1', "2")), &[("f", &fixed)]);
    assert!(conflict.validate().unwrap_err().to_string().contains("defined twice"));
    assert_eq!(conflict.decode(b"xyz", None).unwrap(), quoted("{'a':'x','b':'yz'}"));
    assert_ne!(conflict.fingerprint(false), parse(Format::Avro, &inlined).fingerprint(false));
}

#[test]
fn avro_that_java_cannot_parse_is_readable_but_not_valid() {
    for (members, reason) in [("'order':'up'", "\"order\" must be"), ("'default':''", "a number")] {
        let schema = field(&format!("'type':'float',{members}"));
        assert!(schema.validate().unwrap_err().to_string().contains(reason));
        assert_eq!(schema.decode(&[0; 4], None).unwrap(), quoted("{'a':0.0}"));
    }
}

#[test]
fn top_level_bytes_need_no_length() {
    let bytes = parse(Format::Avro, "\"bytes\"");
    assert_eq!(bytes.encode("\"hello\"", None).unwrap(), b"hello");
    for payload in [&b"hello"[..], b"\x0ahello"] {
        assert_eq!(bytes.decode(payload, None).unwrap(), "\"hello\"");
    }
    assert_eq!(bytes.decode(b"", None).unwrap(), "\"\"");
    let ambiguous = r#""\u0004ab""#;
    assert_eq!(bytes.decode(&bytes.encode(ambiguous, None).unwrap(), None).unwrap(), ambiguous);
    let decimal = quoted("{'type':'bytes','logicalType':'decimal','precision':9}");
    let decimal = parse(Format::Avro, &decimal);
    for number in ["0", "-1", "512"] {
        assert_eq!(decimal.decode(&decimal.encode(number, None).unwrap(), None).unwrap(), number);
    }
}

#[test]
fn json_identity_ignores_the_spelling_of_fractions() {
    let identity = |it| parse(Format::Json, &format!("{{\"maximum\":{it}}}")).fingerprint(false);
    for (one, other) in [("1e3", "1E+3"), ("0.00000010", "1.0E-7"), ("-0.00", "0.0"), ("5e0", "5")]
    {
        assert_eq!(identity(one), identity(other), "{one}");
    }
    for (one, other) in [("1e3", "1e2"), ("-0.1", "0.1"), ("10", "1"), ("5.0", "5")] {
        assert_ne!(identity(one), identity(other), "{one}");
    }
}

#[test]
fn json_schemas_that_confluent_loads_are_accepted() {
    let other = quoted("{'definitions':{'a':{'type':'null'}}}");
    let rows = [
        ("{'$ref':'other.json#/$defs/a'}", "1"),
        ("{'type':['null','object','null'],'required':['a','a']}", "{}"),
        ("{'allOf':[],'items':{'anyOf':[]},'minLength':-1}", "[1]"),
        ("{'$schema':'http://json-schema.org/schema#','items':[{'type':'null'}]}", "[1]"),
    ];
    for (text, invalid) in rows {
        let schema = parse_with(Format::Json, &quoted(text), &[("other.json#", &other)]);
        assert!(schema.encode("null", None).is_ok(), "{text}");
        assert!(schema.encode(invalid, None).is_err(), "{text}");
    }
}
