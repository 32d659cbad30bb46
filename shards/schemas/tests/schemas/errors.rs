//! An invalid schema gets its line and reason, and an unusual one is accepted.

use schemas::{Format, Import, Schema, SchemaError};

use crate::{parse, parse_with, proto3, record};

/// Each text has its error in line 2.
fn rejects(format: Format, rows: &[(&str, &str)], complete: impl Fn(&str) -> String) {
    for (text, expected) in rows {
        let error = Schema::parse(format, &complete(text), &[]).expect_err(text).to_string();
        assert!(error.starts_with("line 2: ") && error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn avro() {
    let rows = [
        ("'int',,", "invalid JSON at column"),
        ("'nothing'", "the type nothing is unknown"),
        ("'array','items':'int'", "array needs an object of its own"),
        ("/* 'int'", "invalid JSON"),
        ("7", "a type must be"),
        ("['int','int']", "contains int twice"),
        ("[['int']]", "another union"),
        ("{'type':'array'}", "\"items\" is missing"),
        ("{'type':'fixed','name':'F','size':-1}", "\"size\""),
        ("{'type':'fixed','name':'R','size':1}", "defined twice"),
        ("{'type':'enum','name':'a-b','symbols':[]}", "\"a-b\" is invalid"),
        ("{'type':'enum','name':'E','symbols':['A','A']}", "defined twice"),
        ("{'type':'enum','name':'E','symbols':['A'],'default':'B'}", "not a symbol"),
        ("'int'},{'name':'a','type':'int'", "the field a is defined twice"),
        ("'\\ud800'", "not Unicode"),
    ];
    rejects(Format::Avro, &rows, |it| {
        record(&format!("{{'name':'a','type':\n{it}}}\n").replace('\'', "\""))
    });
}

#[test]
fn json_schema() {
    let rows = [
        ("'type':'text'", "\"type\" is invalid"),
        ("'maxLength':'a'", "\"maxLength\" is invalid"),
        ("'required':[1]", "an array of strings"),
        ("'properties':{'a':1}", "a schema must be"),
        ("'anyOf':{}", "an array of schemas"),
        ("'pattern':'('", "the pattern is invalid"),
        ("'$ref':'#/definitions/none'", "is unknown"),
        ("'$ref':'other.json'", "add a reference"),
    ];
    rejects(Format::Json, &rows, |it| format!("{{'items':{{\n{it}\n}}}}").replace('\'', "\""));
}

#[test]
fn a_reference_never_opens_a_file() {
    let path = concat!(env!("CARGO_TARGET_TMPDIR"), "/referenced.json");
    std::fs::write(path, "{}").unwrap();
    rejects(Format::Json, &[(path, "is unknown")], |it| format!("{{\n\"$ref\":\"file://{it}\"}}"));
    std::fs::write(path, "message A {}").unwrap();
    rejects(Format::Protobuf, &[(path, "is unknown")], |it| {
        proto3(&format!("import '{}'; message M {{ A a = 1; }}", &it[1..]))
    });
}

#[test]
fn protobuf() {
    let rows = [
        ("message M { int32 a = 1 }", "expected"),
        ("message M { Nothing a = 1; }", "'Nothing' is not defined"),
        ("message M { int32 a = 1; bool b = 1; }", "already used"),
        ("import 'other.proto'; message M { A a = 1; }", "add a reference"),
        ("option a = 'b;", "not closed"),
        ("message M { option map_entry = true; }", "a map entry needs"),
        ("enum E { A = 0; A = 1; }", "'E.A' is defined twice"),
        ("message M { map<float, M> a = 1; }", "a map entry needs"),
        ("message M { required int32 a = 1; }", "no required fields"),
        ("message M { int32 a = 4294967297; }", "32-bit"),
        ("message M {", "end of file"),
    ];
    rejects(Format::Protobuf, &rows, |it| proto3(&format!("{it}\n")));
    rejects(Format::Protobuf, &[("\nedition = '2023';", "editions")], str::to_string);
}

#[test]
fn an_error_in_an_import_names_it() {
    let imports = [Import { name: "other", text: "\n{" }];
    for (format, text) in
        [(Format::Avro, "\"int\""), (Format::Json, "{}"), (Format::Protobuf, "package a;")]
    {
        let Err(SchemaError::Invalid { line: None, reason }) =
            Schema::parse(format, text, &imports)
        else {
            panic!("{format:?}");
        };
        assert!(reason.starts_with("in the reference other: line 2: "), "{reason}");
    }
}

#[test]
fn a_schema_of_another_format_is_told_its_type() {
    let texts = [
        (Format::Avro, record("")),
        (Format::Json, r#"{"type":"object"}"#.to_string()),
        (Format::Protobuf, format!("// Licence\n{}", proto3(""))),
    ];
    for (actual, text) in texts {
        for format in Format::ALL.into_iter().filter(|it| *it != actual) {
            let error = Schema::parse(format, &text, &[]).unwrap_err().to_string();
            assert!(error.ends_with(&format!("(schemaType) to {}", actual.name())), "{error}");
        }
    }
}

#[test]
fn avro_may_have_comments() {
    let plain = r#"{"type":"fixed","name":"F","size":1,"doc":"é\"//a/*b*/\\"}"#;
    let commented = format!("/*/ \"é\n*/{plain} // \"end");
    assert_eq!(parse(Format::Avro, &commented).text(false), plain);
    parse_with(Format::Avro, "\"F\"", &[("f", &commented)]);
    rejects(Format::Avro, &[("/*\n*/ 7", "a type must be")], str::to_string);
}

#[test]
fn what_other_registries_hold_is_accepted() {
    let fields = [
        r#"{"name":"a","type":["null","string"],"default":"null"},
            {"name":"b","type":"int","default":null}"#,
        r#"{"name":"größe","type":{"type":"string","logicalType":"decimal"}}"#,
        r#"{"name":"a","type":"F"},{"name":"b","type":{"type":"fixed","name":"F","size":0}}"#,
        r#"{"name":"a","type":{"type":"error","name":"E","namespace":"my-db.1","fields":[]}}"#,
    ];
    fields.iter().for_each(|fields| drop(parse(Format::Avro, &record(fields))));
    parse_with(Format::Avro, r#"["null","R"]"#, &[("one", &record("")), ("two", &record(""))]);
    let generated = r##"{"$schema":"https://example.com/own",
        "definitions":{"a":{"pattern":"(?=a)[\\w-.]"}},
        "properties":{"a":{"$id":"/properties/a","items":{"$ref":"#/definitions/a"}}}}"##;
    parse(Format::Json, generated);
}
