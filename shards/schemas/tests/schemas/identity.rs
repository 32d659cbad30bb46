//! Which schemas are equal, and what the registry stores for them.

use data_encoding::BASE64;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use schemas::{Format, Schema};

use crate::{parse, parse_with, proto3, record};

const EVERYTHING: &str = include_str!("everything.proto");

fn are_equal(format: Format, left: &str, right: &str, normalize: bool) -> bool {
    let [left, right] = [left, right].map(|text| parse(format, text));
    for schema in [&left, &right] {
        let stored = parse(format, &schema.text(normalize));
        assert_eq!(stored.fingerprint(normalize), schema.fingerprint(normalize), "{schema:?}");
    }
    left.fingerprint(normalize) == right.fingerprint(normalize)
}

fn descriptor(schema: &Schema) -> FileDescriptorProto {
    let bytes = BASE64.decode(schema.serialized().unwrap().as_bytes()).unwrap();
    FileDescriptorProto::decode(&*bytes).unwrap()
}

#[test]
fn json_keeps_its_order_and_digits() {
    let text =
        "\u{feff}{ \"type\": \"number\",\r\n \"maximum\": 1.10e400, \"title\": \"\\u00e9\" }";
    let schema = parse(Format::Json, text);
    assert_eq!(schema.text(false), r#"{"type":"number","maximum":1.10e400,"title":"é"}"#);
    assert_eq!(schema.text(true), r#"{"maximum":1.10e400,"title":"é","type":"number"}"#);
    assert!(are_equal(Format::Json, text, &schema.text(true), false));
    let same = r#"{"type":"string","doc":""}"#;
    assert_ne!(
        parse(Format::Json, same).fingerprint(true),
        parse(Format::Avro, same).fingerprint(true)
    );
}

#[test]
fn avro_spellings_are_equal_but_docs_and_defaults_count() {
    let short = r#"{"type":"record","name":"R","namespace":"n","aliases":["Q"],"fields":[
        {"name":"a","type":{"type":"int"}},{"name":"b","type":["null","R"]}]}"#;
    let full = r#"{"name":"n.R","type":"record","aliases":["n.Q"],"fields":[
        {"type":"int","name":"a"},{"name":"b","type":["null",{"type":"n.R"}]}]}"#;
    assert!(are_equal(Format::Avro, short, full, false));
    let plain = record(r#"{"name":"a","type":"int"}"#);
    for more in [r#""doc":"new""#, r#""default":0"#, r#""aliases":["b"]"#] {
        let other = record(&format!(r#"{{"name":"a","type":"int",{more}}}"#));
        assert!(!are_equal(Format::Avro, &plain, &other, true), "{more}");
    }
}

/// Karapace's issue 442, and Redpanda's 26858.
#[test]
fn protobuf_ignores_comments_and_normalizes_order() {
    let imports = ["import 'google/type/date.proto';", "import 'google/protobuf/any.proto';"];
    let one =
        proto3(&format!("package p; {} message M {{ int32 a_b = 1; M m = 2; }}", imports.concat()));
    let spelled = one.replace("M m", "// Why.\r\n .p.M m").replace("= 1", "= 1 [json_name = 'aB']");
    assert!(are_equal(Format::Protobuf, &one, &format!("\u{feff}{spelled}"), false));
    let other = proto3(&format!(
        "package p; {}{} message M {{ M m = 2; int32 a_b = 1; }}",
        imports[1], imports[0]
    ));
    assert!(!are_equal(Format::Protobuf, &one, &other, false));
    assert!(are_equal(Format::Protobuf, &one, &other, true));
    assert!(!are_equal(Format::Protobuf, &one, &one.replace("int32", "optional int32"), true));
    assert!(parse(Format::Protobuf, &spelled).text(false).contains("// Why.\n"));
}

#[test]
fn a_descriptor_survives_the_printer() {
    let newer = proto3(
        "message M { optional int32 a = 1; map<int32, M> m = 2; message N {} oneof o { N n = 3; }
            int32 c = 4 [(confluent.field_meta) = { params: [{ key: 'k', value: 'v' }] }]; }",
    );
    // Confluent's registry stores the entries of maps like this.
    let explicit = proto3(
        "message M { repeated TagsEntry tags = 1;
            message TagsEntry { option map_entry = true; string key = 1; string value = 2; } }",
    );
    for text in [EVERYTHING, &newer, &explicit] {
        let schema = parse(Format::Protobuf, text);
        let serialized = schema.serialized().unwrap();
        assert!(are_equal(Format::Protobuf, text, &serialized, false));
        assert!(are_equal(Format::Protobuf, text, &serialized, true));
        assert_eq!(descriptor(&parse(Format::Protobuf, &serialized)), descriptor(&schema));
    }
    let printed = parse(Format::Protobuf, EVERYTHING).text(true);
    let rule = r#"option (.shop.v1.rule) = { name: "r", limits: { key: "a", value: 1 }, limits:"#;
    assert!(printed.contains(rule) && printed.contains(r#"(.shop.v1.tags) = "b"]"#), "{printed}");
}

#[test]
fn a_descriptor_needs_no_file_name_or_json_names() {
    let schema = parse(Format::Protobuf, &proto3("message Visit { string who_is = 1; }"));
    let mut file = descriptor(&schema);
    (file.name, file.message_type[0].field[0].json_name) = (Some("visit.proto".into()), None);
    let sent = parse(Format::Protobuf, &BASE64.encode(&file.encode_to_vec()));
    assert_eq!(sent.fingerprint(false), schema.fingerprint(false));
    assert_eq!(sent.text(false), proto3("\nmessage Visit {\n  string who_is = 1;\n}\n"));
}

#[test]
fn normalizing_keeps_message_indexes() {
    let text = proto3(
        "message M { map<int32, N> z = 9; message N { int32 a = 1; } map<int32, N> y = 1; }",
    );
    let schema = parse(Format::Protobuf, &text);
    let bytes = schema.encode(r#"{"a":1}"#, Some("M.N")).unwrap();
    assert_eq!(bytes, [4, 0, 0, 8, 1]);
    assert_eq!(
        parse(Format::Protobuf, &schema.text(true)).decode(&bytes, None).unwrap(),
        r#"{"a":1}"#
    );
}

#[test]
fn built_in_and_public_imports_resolve() {
    let types =
        "calendar_period color date datetime dayofweek decimal expr fraction interval latlng \
        localized_text money month phone_number postal_address quaternion timeofday";
    let imports: String =
        types.split(' ').map(|it| format!("import 'google/type/{it}.proto';")).collect();
    parse(Format::Protobuf, &proto3(&(imports + "import 'confluent/type/decimal.proto';")));
    let first = parse(Format::Protobuf, "message A {}").serialized().unwrap();
    let chain = [("a", &*first), ("b", "import public 'a';"), ("c", "import public 'b';")];
    parse_with(Format::Protobuf, "import 'c'; message M { optional A a = 1; }", &chain);
}
