//! Protobuf as Confluent's clients write and read it: message indexes, spellings, and the files
//! that protoc would reject.

use data_encoding::BASE64;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::DescriptorPool;
use schemas::{pin_message_indexes, Format, Schema};

use crate::{parse, parse_with, proto3};

const ORDER: &str = "
message Order {
  map<string, string> labels = 1;
  message Placed {
    int32 paid = 1;
  }
  message Refunded {
    int32 returned = 1;
  }
}
";

fn schema(text: &str) -> Schema {
    parse(Format::Protobuf, text)
}

/// The descriptor that an independent compiler makes, as Python's serializer sends it.
fn compiled(text: &str) -> Schema {
    let mut pool = DescriptorPool::global();
    let money = "package google.type; message Money {}";
    for (name, text) in [("google/type/money.proto", money), ("a.proto", text)] {
        pool.add_file_descriptor_proto(protox_parse::parse(name, text).unwrap()).unwrap();
    }
    schema(&BASE64.encode(&pool.get_file_by_name("a.proto").unwrap().encode_to_vec()))
}

fn descriptor(schema: &Schema) -> FileDescriptorProto {
    let bytes = BASE64.decode(schema.serialized().unwrap().as_bytes()).unwrap();
    FileDescriptorProto::decode(&*bytes).unwrap()
}

/// The index of `Order.Placed` for the readers of descriptors, and for Java, which counts in text.
fn indexes_of_placed(text: &str) -> [usize; 2] {
    let schema = schema(text);
    let nested = &descriptor(&schema).message_type[0].nested_type;
    let index = nested.iter().position(|it| it.name() == "Placed").unwrap();
    let record = [4, 0, 2 * index as u8, 8, 1];
    assert_eq!(schema.decode(&record, None).unwrap(), r#"{"paid":1}"#);
    assert_eq!(schema.encode(r#"{"paid":1}"#, Some("Order.Placed")).unwrap(), record);
    [index, text.split("message ").skip(2).position(|it| it.starts_with("Placed")).unwrap()]
}

#[test]
fn all_readers_count_as_the_writer_does() {
    let authored = schema(&proto3(ORDER));
    let python = compiled(&proto3(ORDER));
    let java = schema(&python.text(false));
    for (writer, indexes) in [(&authored, [0, 0]), (&python, [1, 1]), (&java, [1, 0])] {
        let stored = [false, true].map(|normalize| indexes_of_placed(&writer.text(normalize)));
        assert_eq!(stored, indexes.map(|it| [it, it]), "{writer:?}");
    }
    assert_eq!(java.fingerprint(false), python.stored_fingerprint(false));
    assert_ne!(java.fingerprint(false), authored.stored_fingerprint(false));
    assert_eq!(java.fingerprint(true), authored.stored_fingerprint(true));
    assert_ne!(java.fingerprint(true), java.stored_fingerprint(true));
}

#[test]
fn pinned_text_counts_entries() {
    let python = compiled(&proto3(ORDER));
    let pinned = pin_message_indexes(&proto3(ORDER)).unwrap();
    assert_eq!(indexes_of_placed(&pinned), [1, 0]);
    assert_eq!(indexes_of_placed(&schema(&pinned).text(false)), [1, 1]);
    assert_eq!(pin_message_indexes(&pinned), None);
    for normalize in [false, true] {
        assert_eq!(schema(&pinned).stored_fingerprint(normalize), python.fingerprint(normalize));
    }
    let unaffected = "message A { message B {} map<int32, B> m = 1; B message = 2; } message C {}";
    assert_eq!(pin_message_indexes(&proto3(unaffected)), None);
}

#[test]
fn indexes_follow_a_file_that_only_reexports_another() {
    let wrapper = parse_with(Format::Protobuf, "import public 'a';", &[("a", &proto3(ORDER))]);
    assert_eq!(wrapper.decode(&[4, 0, 2, 8, 1], None).unwrap(), r#"{"returned":1}"#);
}

#[test]
fn the_parser_agrees_with_a_compiler() {
    let odd = r#"package a . b; ; option java_package = "\x41\101\u00e9\a\v\?" 'b';
        message M { optional .a .b. M message = 0x10; optional int64 option = 010 [default = - 0xF];
            optional double c = 1 [default = 1.e+3]; optional float d = 2 [default = nan];
            oneof e { group G = 3 {} } extensions 100, 200 to max; }"#;
    for text in [include_str!("everything.proto"), odd] {
        assert_eq!(schema(text).fingerprint(true), compiled(text).fingerprint(true), "{text}");
    }
}

#[test]
fn a_file_equals_what_java_prints_for_it() {
    let rows = [
        ("oneof o { M a = 1; } optional M b = 2;", "optional .M b = 2; oneof o { .M a = 1; }"),
        ("optional float a = 1 [default = 1.50e1];", "optional float a = 1 [default = 15];"),
        ("optional bytes a = 1 [default = 'xy'];", "optional bytes a = 1 [default = xy];"),
        ("option (a) = { b { c: 1 } d: 2 d: 3 };", "option (a) = { b: { c: 1 }, d: [2, 3] };"),
        (
            "option (confluent.message_meta).tags = 'a';",
            "option (confluent.message_meta) = { tags: ['a'] };",
        ),
        (
            "map<int32, M> a = 1;",
            "repeated aEntry a = 1; message aEntry { option map_entry = true;
                optional int32 key = 1; optional M value = 2; }",
        ),
    ];
    let identity = |body| schema(&format!("message M {{ {body} }}")).fingerprint(false);
    for (written, printed) in rows {
        assert_eq!(identity(written), identity(printed), "{written}");
    }
    assert_ne!(identity("option (a) = 1;"), identity("option (a) = 2;"));
}

#[test]
fn what_java_uses_is_accepted_served_and_importable() {
    let rows = [
        ("string _id = 1; optional string id = 2;", r#"{"_id":"a","id":"b"}"#),
        ("int32 a_b = 1; int32 aB = 2; int32 AB = 3;", r#"{"a_b":1,"aB":2,"AB":3}"#),
        ("enum A { X = 0; } enum B { Y = 0; X = 1; } A a = 1; B b = 2;", r#"{"a":"X","b":"X"}"#),
        ("enum A { X = 1; Y = 2; Z = 2; } repeated A a = 1;", r#"{"a":["X",0]}"#),
        ("int32 a = 1; oneof a { int32 b = 2; }", r#"{"a":1,"b":2}"#),
        ("reserved 1; int32 a = 1 [default = 5]; oneof o {}", r#"{"a":1}"#),
        (r"int32 a = 1 [(b.c).d = '\d+', (e) = [1, 2], newer = true];", r#"{"a":1}"#),
        ("google.protobuf.Duration a = 1; google.type.Month b = 2;", r#"{"a":"1s","b":"MAY"}"#),
        ("repeated.google.protobuf.Duration a = 1;", r#"{"a":["1s"]}"#),
        ("confluent.type.Variant a = 1;", r#"{"a":{"metadata":"AQ==","value":""}}"#),
    ];
    for (body, json) in rows {
        let text = proto3(&format!("package my-db; import 'gogo.proto'; message M {{ {body} }}"));
        let parsed = schema(&text);
        let record = parsed.encode(json, None).expect(body);
        for served in [parsed.text(true), parsed.serialized().unwrap()] {
            assert_eq!(schema(&served).decode(&record, None).unwrap(), json);
            let user = proto3("import 'm'; message N { my-db.M m = 1; }");
            parse_with(Format::Protobuf, &user, &[("m", &served)]);
        }
    }
}

#[test]
fn references_may_clash_with_each_other_and_with_built_in_files() {
    let options = proto3(
        "package google.protobuf; message MessageOptions { repeated bool map_entry = 7; }
        message Other { map<int32, int32> a = 1; }",
    );
    schema(&options);
    let [a, b] = ["a", "b"]
        .map(|it| format!("extend google.protobuf.FileOptions {{ optional bool {it} = 5000; }}"));
    let text = proto3("option (a) = true; option (b) = true; message M { map<int32, M> m = 1; }");
    let parsed = parse_with(Format::Protobuf, &text, &[("o", &options), ("a", &a), ("b", &b)]);
    assert!(parsed.text(true).contains("option (.a) = true;\noption (b) = true;"));
}

#[test]
fn an_imported_type_may_change_its_file_and_package() {
    let order = |package: &str, type_: &str| {
        let money = proto3(&format!("package {package}; message Money {{ {type_} cents = 1; }}"));
        let text = proto3(&format!("import 'money.proto'; message M {{ {package}.Money m = 1; }}"));
        parse_with(Format::Protobuf, &text, &[("Money", &money), ("again", &money)])
    };
    let old = order("v1", "int32");
    assert_eq!(descriptor(&old).dependency, ["Money"]);
    assert_eq!(order("v2", "int64").problems_reading(&old), [""; 0]);
    assert!(order("v2", "string").problems_reading(&old)[0].starts_with("/v2.Money/cents"));
}

#[test]
fn extensions_can_be_left_out() {
    let kept = "option deprecated = true; option (confluent.message_meta).rules = { name: 'r' };";
    let omitted = "option (a) = 1; extensions 5; extend M { optional M m = 5; }";
    let full = schema(&format!("message M {{ {kept} {omitted} }}"));
    let plain = schema(&format!("message M {{ {kept} }}"));
    assert_eq!(full.without_extensions().unwrap(), plain.text(true));
}
