//! Hostile schemas and records: each must end in a result or an error, and soon.
//!
//! The cases at a limit show that the stack suffices in a debug build. The large ones run with
//! `CHRONIK_LONG=1`, and print their times with `--nocapture`.

use std::time::Instant;

use data_encoding::BASE64;
use schemas::{
    DataError, Format, Import, Schema, SchemaError, DEPTH_MAX, FILES_MAX, TOTAL_MAX_BYTES,
};

use crate::{parse, proto3, record, short_or_long};

fn nest(open: &str, inner: &str, close: &str, levels: usize) -> String {
    [open.repeat(levels), inner.to_string(), close.repeat(levels)].concat()
}

fn list(count: usize, separator: &str, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(separator)
}

fn is_too_large(format: Format, text: &str, imports: &[Import]) -> bool {
    matches!(Schema::parse(format, text, imports), Err(SchemaError::TooLarge(_)))
}

#[track_caller]
fn assert_too_large<T>(result: Result<T, DataError>) {
    let error = result.map(drop).unwrap_err();
    assert!(matches!(error, DataError::TooLarge(_)), "{error}");
}

/// A JSON schema whose definitions each refer to the next, with `NEXT` in `link`.
fn chain(length: usize, link: &str, last: &str) -> String {
    let next = |it: usize| format!(r##"{{"$ref":"#/definitions/{}"}}"##, it + 1);
    let links = list(length, ",", |it| format!(r#""{it}":{}"#, link.replace("NEXT", &next(it))));
    format!(r##"{{"$ref":"#/definitions/0","definitions":{{{links},"{length}":{last}}}}}"##)
}

#[test]
fn size_and_files() {
    for format in Format::ALL {
        assert!(is_too_large(format, &" ".repeat(TOTAL_MAX_BYTES + 1), &[]));
        assert!(is_too_large(format, "", &[Import { name: "a", text: "" }; FILES_MAX]));
    }
}

#[test]
fn nested_schemas() {
    let options = "import 'google/protobuf/descriptor.proto'; message M { optional M m = 1; }
        extend google.protobuf.FileOptions { optional M m = 5000; } option (m) =";
    let cases: [(Format, &dyn Fn(usize) -> String); 4] = [
        (Format::Avro, &|levels| nest(r#"{"type":"array","items":"#, r#""int""#, "}", levels - 1)),
        (Format::Json, &|levels| nest(r#"{"properties":{"a":"#, "{}", "}}", levels - 1)),
        (Format::Protobuf, &|levels| format!("{options}{};", nest("{m", "{}", "}", levels - 1))),
        (Format::Protobuf, &|levels| nest("message M {", "", "}", levels - 33)),
    ];
    for (format, text) in cases {
        let deepest = parse(format, &text(DEPTH_MAX));
        assert!(parse(format, &deepest.text(true)).problems_reading(&deepest).is_empty());
        assert!(is_too_large(format, &text(DEPTH_MAX + 1), &[]), "{format:?}");
        assert!(is_too_large(format, &text(20_000), &[]), "{format:?}");
    }
    assert!(is_too_large(
        Format::Protobuf,
        &format!("{}{} = {{}};", options.trim_end_matches(" ="), ".m".repeat(5000)),
        &[]
    ));
    parse(Format::Protobuf, &format!("//{0}\noption go_package = '{0}';", "é".repeat(20_000)));
    parse(Format::Json, &format!(r#"{{"const":{}}}"#, nest("[", "", "]", 4 * DEPTH_MAX - 1)));
}

/// A field of Protobuf's encoding that holds `bytes`.
fn delimited(number: u32, bytes: &[u8]) -> Vec<u8> {
    let mut field = Vec::new();
    prost_reflect::prost::encoding::bytes::encode(number, &bytes.to_vec(), &mut field);
    field
}

#[test]
fn hostile_descriptors() {
    let text = "import 'google/protobuf/descriptor.proto'; message M { optional M m = 1; }
        extend google.protobuf.FileOptions { optional M m = 5000; }";
    let valid = parse(Format::Protobuf, text).serialized().unwrap();
    let valid = BASE64.decode(valid.as_bytes()).unwrap();
    let nested = |number, levels| (0..levels).fold(Vec::new(), |it, _| delimited(number, &it));
    let rows = [
        (delimited(8, &delimited(5000, &nested(1, 98))), "levels of nesting"),
        (delimited(8, &delimited(5000, &nested(1, 500))), "levels of nesting"),
        (delimited(4, &nested(3, 500)), "levels of nesting"),
        (vec![80, 7], "import does not exist"),
        (delimited(4, &delimited(1, b"A {} message B")), "is invalid"),
    ];
    for (more, expected) in rows {
        let text = BASE64.encode(&[&valid[..], &more].concat());
        let error = Schema::parse(Format::Protobuf, &text, &[]).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn chains_of_references() {
    let link = |it: usize| {
        record(&format!(r#"{{"name":"a","type":"T{it}"}}"#))
            .replace("\"R\"", &format!("\"T{}\"", it + 1))
    };
    let texts = [r#"{"type":"fixed","name":"T0","size":1}"#.to_string()]
        .into_iter()
        .chain((0..80).map(link));
    let texts: Vec<_> = texts.collect();
    let imports: Vec<_> = texts.iter().map(|text| Import { name: "a", text }).collect();
    assert!(is_too_large(Format::Avro, "\"T80\"", &imports));
    for link in ["NEXT", r#"{"properties":{"a":NEXT}}"#, r#"{"anyOf":[NEXT]}"#] {
        let [long, other] =
            ["{}", r#"{"type":"null"}"#].map(|last| parse(Format::Json, &chain(300, link, last)));
        assert!(other.problems_reading(&long)[0].contains("too complex"), "{link}");
        long.encode(&nest(r#"{"a":"#, "1", "}", 100), None).unwrap();
    }
    let cycle = parse(Format::Json, r##"{"anyOf":[{"$ref":"#"}]}"##);
    assert_too_large(cycle.encode("1", None));
    assert!(!parse(Format::Json, r#"{"type":"null"}"#).problems_reading(&cycle).is_empty());
    let public = |it: usize| list(it, "", |earlier| format!("import public '{earlier}';")) + ";";
    let files: Vec<_> = (0..40).map(|it| (it.to_string(), public(it))).collect();
    let imports: Vec<_> = files.iter().map(|(name, text)| Import { name, text }).collect();
    Schema::parse(Format::Protobuf, &public(40), &imports).unwrap();
}

#[test]
fn nested_records() {
    let avro = parse(Format::Avro, &record(r#"{"name":"a","type":["null","R"]}"#));
    let protobuf = parse(Format::Protobuf, &proto3("message M { M a = 1; }"));
    let json = parse(Format::Json, r##"{"properties":{"a":{"$ref":"#"}}}"##);
    // A debug build has lower limits where the libraries need much stack.
    let decoded = if cfg!(debug_assertions) { 12 } else { 31 };
    let nested = |levels| nest(r#"{"a":"#, "null", "}", levels);
    for (schema, levels) in [(&avro, decoded), (&protobuf, DEPTH_MAX)] {
        schema.decode(&schema.encode(&nested(levels), None).unwrap(), None).unwrap();
        assert_too_large(schema.encode(&nested(DEPTH_MAX + 1), None));
    }
    json.encode(&nested(4 * DEPTH_MAX - 1), None).unwrap();
    avro.encode(&nested(DEPTH_MAX / 2 - 1), None).unwrap();
    let alternatives = chain(2000, r#"{"oneOf":[NEXT]}"#, "false");
    assert!(matches!(
        parse(Format::Json, &alternatives).encode("1", None),
        Err(DataError::Invalid { .. })
    ));
    let arrays =
        parse(Format::Avro, &nest(r#"{"type":"array","items":"#, r#""int""#, "}", DEPTH_MAX - 1));
    arrays.encode(&nest("[", "1", "]", DEPTH_MAX - 1), None).unwrap();
    assert_too_large(avro.decode(&[2; 100_000], None));
    assert_too_large(parse(Format::Avro, &record(r#"{"name":"a","type":"R"}"#)).decode(&[], None));
    assert_too_large(json.decode(nest("[", "", "]", 100_000).as_bytes(), None));
    assert!(protobuf.decode(&[0x13; 100_000], Some(&[0])).is_err());
    let groups =
        parse(Format::Protobuf, "message M { optional group G = 1 { optional M m = 1; } }");
    assert!(groups.decode(&[0x0b; 100_000], Some(&[0])).is_err());
}

#[test]
fn records_that_are_larger_than_their_bytes() {
    let billions = [254, 255, 255, 255, 15, 0];
    for text in [
        r#"{"type":"array","items":"null"}"#,
        r#""string""#,
        r#"{"type":"fixed","name":"F","size":2000000000}"#,
    ] {
        assert_too_large(parse(Format::Avro, text).decode(&billions, None));
    }
    let decimal = parse(Format::Avro, r#"{"type":"bytes","logicalType":"decimal","precision":9}"#);
    assert_too_large(decimal.decode(&[&[128, 128, 2][..], &[1; 1 << 14]].concat(), None));
    assert!(decimal.encode("1e30000", None).is_err());
    let named = parse(
        Format::Protobuf,
        &proto3(&format!("message M {{ repeated M {} = 1; }}", "a".repeat(500))),
    );
    assert_too_large(named.decode(&[10, 0].repeat(3000), Some(&[0])));
}

#[test]
fn exponential_alternatives_and_large_patterns() {
    let doubling = parse(Format::Json, &chain(40, r#"{"anyOf":[NEXT,NEXT]}"#, "false"));
    assert!(matches!(doubling.encode("1", None), Err(DataError::Invalid { .. })));
    assert!(is_too_large(Format::Json, &format!(r#"{{"pattern":"{}"}}"#, "a".repeat(5000)), &[]));
    parse(Format::Json, r#"{"pattern":"((a{1000}){1000}){1000}"}"#);
    parse(Format::Json, &format!(r#"{{"pattern":"{}"}}"#, nest("(", "a", ")*", 1000)));
    parse(Format::Json, &format!(r#"{{"pattern":"{}"}}"#, nest("(", "a", ")*", 15)));
}

fn large_schemas() -> Vec<(&'static str, Format, String)> {
    let fields = |count| {
        list(count, "", |it| format!("optional int32 f{it} = {} [deprecated = true];", it + 20_000))
    };
    let avro_fields =
        |count, type_: &str| list(count, ",", |it| format!(r#"{{"name":"f{it}","type":{type_}}}"#));
    let aliases = list(50_000, ",", |it| format!("\"a{it}\""));
    let doubling = list(30, ",", |it| {
        let fields = avro_fields(2, &format!(r#""T{}","default":{{}}"#, it + 1));
        record(&fields).replace("\"R\"", &format!("\"T{it}\""))
    });
    let properties = |count, schema: &str| {
        format!(
            r#"{{"properties":{{{}}}}}"#,
            list(count, ",", |it| format!(r#""{it}":{}"#, schema.replace('N', &it.to_string())))
        )
    };
    vec![
        (
            "aliases",
            Format::Avro,
            record(&avro_fields(45_000, r#""int""#)).replacen(
                '{',
                &format!(r#"{{"aliases":[{aliases}],"#),
                1,
            ),
        ),
        (
            "doubling",
            Format::Avro,
            format!(r#"[{doubling},{}]"#, record("").replace("\"R\"", "\"T30\"")),
        ),
        (
            "union",
            Format::Avro,
            format!(
                "[{}]",
                list(20_000, ",", |it| format!(r#"{{"type":"fixed","name":"F{it}","size":1}}"#))
            ),
        ),
        (
            "values",
            Format::Json,
            format!(r#"{{"enum":[{}]}}"#, list(500_000, ",", |it| it.to_string())),
        ),
        ("properties", Format::Json, properties(7490, r#"{"type":"string"}"#)),
        ("cycle", Format::Json, properties(3740, r##"{"$ref":"#"}"##)),
        ("patterns", Format::Json, properties(5000, r#"{"pattern":"N\\p{L}{50}"}"#)),
        ("small patterns", Format::Json, properties(5000, r#"{"pattern":"^N[a-z]+\\d$"}"#)),
        ("options", Format::Protobuf, format!("message M {{ {} }}", fields(9000))),
        (
            "fields",
            Format::Protobuf,
            format!("message M {{ {} }}", fields(45_000).replace("[deprecated = true]", "")),
        ),
        (
            "errors",
            Format::Protobuf,
            format!("message M {{ {} }}", list(45_000, "", |it| format!("optional M a{it} = 1;"))),
        ),
        (
            "ranges",
            Format::Protobuf,
            format!(
                "message M {{ extensions {} [{}]; }}",
                list(20_000, ",", |_| "1".into()),
                list(20_000, ",", |_| "a=1".into())
            ),
        ),
        (
            "reserved",
            Format::Protobuf,
            format!("message M {{ {} {} }}", "reserved 1 to max;".repeat(1000), fields(450)),
        ),
    ]
}

#[test]
fn large_schemas_take_bounded_time() {
    for (name, format, text) in short_or_long(Vec::new as fn() -> _, large_schemas)() {
        let start = Instant::now();
        let parsed = Schema::parse(format, &text, &[]);
        let parsing = start.elapsed();
        if let Ok(schema) = &parsed {
            schema.fingerprint(true);
            schema.problems_reading(schema);
            let _ = (schema.decode(&[0], None), schema.encode("{}", None));
        }
        println!("{name}: {parsing:?} to parse, {:?} in all, {:?}", start.elapsed(), parsed.err());
        assert!(start.elapsed().as_secs() < 120, "{name}");
    }
}
