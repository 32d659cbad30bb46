//! The compatibility rules, one row each.
//!
//! A row has the reader, the writer, and a part of the first problem; an empty one means
//! compatible.

use schemas::Format;

use crate::{parse, parse_with, proto3, record};

fn judge(format: Format, rows: &[(&str, &str, &str)], complete: impl Fn(&str) -> String) {
    for (reader, writer, expected) in rows {
        let [read, written] = [reader, writer].map(|text| parse(format, &complete(text)));
        let problems = read.problems_reading(&written);
        let is_right = problems
            .first()
            .map_or(expected.is_empty(), |it| !expected.is_empty() && it.contains(expected));
        assert!(is_right, "{reader}\nreading {writer}\ngives {problems:?}, not {expected:?}");
    }
}

#[test]
fn avro_fields() {
    let a = r#"{"name":"a","type":"int"}"#;
    let inner = r#"{"type":"record","name":"I","fields":[]}"#;
    let rows: &[(&str, &str, &str)] = &[
        ("", a, ""),
        // Redpanda's issues 4120 and 16649.
        (r#"{"name":"b","type":["null","int"],"default":null}"#, a, ""),
        (r#"{"name":"b","type":["null","int"]}"#, a, "/b: the reader's field has no default"),
        (
            r#"{"name":"b","type":"string","default":null}"#,
            a,
            "default is invalid: expected string",
        ),
        (r#"{"name":"b","type":{"type":"fixed","name":"F","size":4},"default":""}"#, a, ""),
        (r#"{"name":"b","type":"float","default":16777217}"#, a, ""),
        (r#"{"name":"b","type":"double","default":"1.5"}"#, a, ""),
        (r#"{"name":"b","type":"int","aliases":["a"]}"#, a, ""),
        (r#"{"name":"a","type":"long"}"#, a, ""),
        (a, r#"{"name":"a","type":"long"}"#, "/a: the reader's int cannot read the writer's long"),
        (r#"{"name":"a","type":{"type":"int","logicalType":"date"}}"#, a, ""),
        (
            r#"{"name":"n","type":["null","R"]},{"name":"b","type":"int","default":0}"#,
            r#"{"name":"n","type":["null","R"]}"#,
            "",
        ),
        (
            &format!(r#"{{"name":"q","type":{inner}}},{{"name":"p","type":"I"}}"#),
            &format!(r#"{{"name":"p","type":{inner}}},{{"name":"q","type":"I"}}"#),
            "",
        ),
    ];
    judge(Format::Avro, rows, record);
}

#[test]
fn avro_types() {
    let two = r#"{"type":"enum","name":"E","symbols":["X","Y"]}"#;
    let fixed = r#"{"type":"fixed","name":"F","size":2}"#;
    let rows = [
        // Apicurio's issue 2572.
        (r#"{"type":"enum","name":"E","symbols":["X"]}"#, two, "lacks the symbol Y"),
        (r#"{"type":"enum","name":"E","symbols":["X"],"default":"X"}"#, two, ""),
        (r#"{"type":"fixed","name":"F","size":3}"#, fixed, "the size of F"),
        (r#"{"type":"fixed","name":"G","size":2}"#, fixed, "needs an alias"),
        (r#"{"type":"fixed","name":"G","size":2,"aliases":["F"]}"#, fixed, ""),
        (r#""bytes""#, r#""string""#, ""),
        (r#"["null","long"]"#, r#"["int","string"]"#, "union lacks the writer's string"),
        (r#""double""#, r#"["int","float"]"#, ""),
    ];
    judge(Format::Avro, &rows, str::to_string);
}

#[test]
fn protobuf_fields() {
    let old = "int32 a = 1; string b = 2;";
    let rows = [
        ("int32 a = 1; string b = 2; bool c = 3;", old, ""),
        ("int32 a = 1;", old, ""),
        ("int64 a = 1; bytes c = 2;", old, ""),
        ("enum E { X = 0; } E a = 1; repeated string b = 2;", old, ""),
        ("oneof o { int32 a = 1; bool c = 3; }", old, ""),
        ("map<string, int64> n = 1;", "map<string, int32> m = 1;", ""),
        ("map<string, string> m = 1;", "map<string, int32> m = 1;", "/M.MEntry/value"),
        ("string a = 1;", old, "/M/a: the reader's string cannot read the writer's int32"),
        ("sint32 a = 1;", old, "cannot read"),
        ("repeated int32 a = 1;", old, ""),
        ("repeated int32 a = 1;", "optional int32 a = 1;", "single and repeated"),
        ("oneof o { int32 a = 1; string b = 2; }", old, "/M/o: the reader's oneof has several"),
        ("oneof o { int32 a = 1; bool c = 3; }", "int32 a = 1; oneof o { bool c = 3; }", "several"),
        ("oneof o { int32 a = 1; }", "oneof o { int32 a = 1; bool c = 3; }", "lacks the field c"),
        ("message N {} N a = 1;", "message N {} M a = 1;", "cannot read"),
        ("", "message N {}", "/M.N: the reader lacks the writer's message"),
    ];
    judge(Format::Protobuf, &rows, |fields| proto3(&format!("message M {{ {fields} }}")));
}

#[test]
fn protobuf_files() {
    let required = "message M { required int32 a = 1; }";
    let rows = [
        ("message M {} message N {}", "message M {} enum E { X = 0; }", ""),
        ("message Other {}", "message M {}", "lacks the writer's message"),
        ("package a; message M {}", "package b; message M {}", "package"),
        (required, "message M {}", "the writer lacks this required field"),
        ("message M {}", required, "the reader lacks this required field"),
        (required, "message M { optional int32 a = 1; }", "required for the reader"),
    ];
    judge(Format::Protobuf, &rows, str::to_string);
}

#[test]
fn json_schema() {
    let (one, two) =
        (r#""properties":{"a":{"type":"string"}}"#, r#""properties":{"a":{},"b":{"type":"null"}}"#);
    let [closed_one, closed_two] =
        [one, two].map(|it| format!(r#"{it},"additionalProperties":false"#));
    let nullable =
        r##""anyOf":[{"type":"null"},{"$ref":"#/$defs/s"}],"$defs":{"s":{"type":"string"}}"##;
    let numbers = r#""anyOf":[{"type":"integer"},{"type":"number"}]"#;
    let list = r##""properties":{"next":{"$ref":"#"},"n":{"maximum":5}}"##;
    let rows: &[(&str, &str, &str)] = &[
        (two, one, "/b: the reader restricts this, but the writer's object is open"),
        (one, r#""properties":{"a":{"type":"string"},"b":{"type":"null"}}"#, ""),
        (&closed_two, &closed_one, ""),
        (
            r#""additionalProperties":false"#,
            &closed_one,
            "/a: the writer allows this, but the reader's object is closed",
        ),
        (&format!(r#"{one},"required":["a"]"#), one, "/a: the property is required"),
        (r#""properties":{"a":{"default":1}},"required":["a"]"#, one, ""),
        (r#""type":"number""#, r#""type":"integer""#, ""),
        (r#""type":"integer""#, r#""type":"number""#, "integer cannot replace the writer's number"),
        (r#""maxLength":5"#, r#""maxLength":9"#, "maxLength is stricter"),
        (r#""maxLength":5"#, r#""type":"integer""#, ""),
        (r#""maximum":9223372036854775807"#, r#""maximum":9223372036854776000"#, ""),
        (r#""enum":[1,2]"#, r#""const":1"#, ""),
        (r#""enum":[1]"#, r#""enum":[1,2]"#, "enum is stricter"),
        (r#""oneOf":[{"type":"null"},{"type":"string"}]"#, r#""type":["string","null"]"#, ""),
        (r#""type":"string""#, r#""anyOf":[{"type":"null"},{"type":"string"}]"#, "anyOf"),
        (r#""pattern":"^(?!a)","title":"new""#, r#""pattern":"^(?!a)","minLength":1"#, ""),
        (&nullable.replace("anyOf", "oneOf"), nullable, ""),
        (&numbers.replace("anyOf", "oneOf"), numbers, "oneOf cannot replace"),
        (nullable, &nullable.replace("anyOf", "oneOf"), ""),
        (r#""multipleOf":0.01"#, r#""multipleOf":0.07"#, ""),
        (r#""multipleOf":0.02"#, r#""multipleOf":0.07"#, "multipleOf"),
        (r#""pattern":"a""#, r#""pattern":"b""#, "pattern"),
        (r#""not":{"const":1}"#, r#""not":{"const":1},"minimum":0"#, ""),
        (r#""not":{"const":1}"#, r#""not":{"const":2}"#, "not is stricter"),
        (&list.replace('5', "6"), list, ""),
        (&list.replace('5', "4"), list, "maximum"),
        (
            r#""exclusiveMaximum":5"#,
            r#""$schema":"http://json-schema.org/draft-04/schema#",
                "maximum":5,"exclusiveMaximum":true"#,
            "",
        ),
    ];
    judge(Format::Json, rows, |members| format!("{{{members}}}"));
}

#[test]
fn json_schema_draft_7() {
    let rows = [
        ("'type':'string','format':'email'", "'type':'string'", ""),
        ("'not':{'enum':[1]}", "'not':{'enum':[1,2]}", ""),
        ("'not':{'enum':[1,2]}", "'not':{'enum':[1]}", "not is stricter"),
        (
            "'dependencies':{'a':{'maxProperties':3}}",
            "'dependencies':{'a':{'maxProperties':2}}",
            "",
        ),
        ("'dependencies':{'a':['b','c']}", "'dependencies':{'a':['b']}", "/a: the reader's depend"),
        ("'type':'array','contains':{'const':1}", "'type':'array'", ""),
        ("'type':'object','required':['a'],'propertyNames':{'maxLength':1}", "'type':'object'", ""),
        ("'type':'object','patternProperties':{'a':false}", "'type':'object'", ""),
        ("'if':{'const':1},'then':false", "'if':{'const':2},'then':true", ""),
        ("'type':'null','if':{},'then':{}", "'type':'null'", "cannot replace"),
        ("'type':'string','connect.type':'bytes'", "'type':'number','connect.type':'bytes'", ""),
        ("'items':[{},{}],'additionalItems':false", "'items':[{}],'additionalItems':false", ""),
        ("'items':[{},{'const':1}]", "'items':[{}]", "/1: the reader restricts this"),
        // The first pairing that fits must be revised.
        ("'anyOf':[{'maximum':9},{'maximum':2}]", "'anyOf':[{'maximum':1},{'maximum':8}]", ""),
        ("'anyOf':[{'maximum':9},{'maximum':2}]", "'anyOf':[{'maximum':3},{'maximum':10}]", "max"),
    ];
    judge(Format::Json, &rows, |members| format!("{{{members}}}").replace('\'', "\""));
}

#[test]
fn json_schema_draft_2020() {
    let closed = "'unevaluatedProperties':false";
    let extended = "'properties':{'a':{'const':1}},'unevaluatedProperties':false";
    let rows = [
        (extended, closed, ""),
        (closed, extended, "/a: the writer allows this"),
        (closed, "'type':'object'", "unevaluatedProperties is stricter"),
        ("'unevaluatedItems':{'type':'number'}", "'unevaluatedItems':{'type':'integer'}", ""),
        ("'contains':{'const':1},'maxContains':3", "'contains':{},'maxContains':2", ""),
        ("'contains':{},'minContains':2", "'contains':{}", "minContains is stricter"),
        ("'type':'object','dependencies':{'a':['b']}", "'type':'object'", ""),
        ("'type':'object','dependentRequired':{'a':['b']}", "'type':'object'", "dependency"),
    ];
    let draft = "'$schema':'https://json-schema.org/draft/2020-12/schema'";
    judge(Format::Json, &rows, |members| format!("{{{draft},{members}}}").replace('\'', "\""));
}

#[test]
fn a_change_in_a_reference_counts() {
    let cases = [
        (
            Format::Avro,
            record(r#"{"name":"p","type":"I"}"#),
            record(r#"{"name":"x","type":"TYPE"}"#).replace("\"R\"", "\"I\""),
            "int",
        ),
        (
            Format::Json,
            r#"{"items":{"$ref":"I#/definitions/x"}}"#.into(),
            r#"{"definitions":{"x":{"type":"TYPE"}}}"#.into(),
            "integer",
        ),
        (
            Format::Protobuf,
            proto3("import 'I'; message M { I p = 1; }"),
            proto3("message I { TYPE x = 1; }"),
            "int32",
        ),
    ];
    for (format, text, import, number) in cases {
        let with = |type_| parse_with(format, &text, &[("I", &import.replace("TYPE", type_))]);
        assert_eq!(with(number).problems_reading(&with(number)), [""; 0]);
        assert_eq!(with("string").problems_reading(&with(number)).len(), 1, "{format:?}");
        let is_equal = with("string").fingerprint(false) == with(number).fingerprint(false);
        assert_eq!(is_equal, format != Format::Avro);
    }
}

#[test]
fn formats_differ_and_problems_are_limited() {
    let (avro, json) = (parse(Format::Avro, &record("")), parse(Format::Json, "true"));
    assert_eq!(json.problems_reading(&avro).len(), 1);
    let fields: Vec<_> = (0..30).map(|it| format!(r#"{{"name":"f{it}","type":"int"}}"#)).collect();
    assert_eq!(parse(Format::Avro, &record(&fields.join(","))).problems_reading(&avro).len(), 20);
}
