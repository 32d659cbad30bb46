//! The validator of JSON Schema: unknown verdicts, patterns, the syntax of records, and its work.

use fastrand::Rng;
use schemas::{Budget, Checker, Format};
use serde_json::{json, Value};

use crate::checks::{check, checker, reason};
use crate::short_or_long;

fn modern(mut schema: Value) -> Checker {
    schema["$schema"] = json!("https://json-schema.org/draft/2020-12/schema");
    checker(Format::Json, &schema.to_string())
}

fn accepts(checker: &Checker, value: &Value) -> bool {
    reason(checker, value.to_string().as_bytes()).is_empty()
}

/// The steps and the pauses for a valid record.
fn work(checker: &Checker, record: &str) -> (usize, usize) {
    let mut budget = Budget::of_record(record.len());
    let before = budget.left();
    let (checked, pauses) = check(checker, record.as_bytes(), &mut budget);
    assert_eq!(checked, Ok(()));
    (before - budget.left(), pauses)
}

#[test]
fn a_record_is_rejected_only_if_no_unchecked_part_could_save_it() {
    let unknown = [
        json!({"format": "ipv4"}),
        json!({"pattern": "(?=a)"}),
        json!({"$ref": "https://json-schema.org/draft/2020-12/schema"}),
    ];
    for it in unknown {
        let (text, list, object) = (json!("x"), json!(["x", "y"]), json!({"a": "x"}));
        let named = json!({"properties": {"a": it}});
        let rows = [
            (json!({"not": it}), &text, true),
            (json!({"oneOf": [it, it]}), &text, true),
            (json!({"oneOf": [it, true]}), &text, true),
            (json!({"oneOf": [it, true, true]}), &text, false),
            (json!({"not": {"anyOf": [it, true]}}), &text, false),
            (json!({"allOf": [it, false]}), &text, false),
            (json!({"if": it, "then": false}), &text, true),
            (json!({"if": it, "else": false}), &text, true),
            (json!({"if": it, "then": false, "else": false}), &text, false),
            (json!({"not": {"if": it, "then": true}}), &text, false),
            (json!({"contains": it, "maxContains": 1}), &list, true),
            (json!({"contains": it, "minContains": 3}), &list, false),
            (json!({"not": {"contains": it, "unevaluatedItems": false}}), &list, true),
            (json!({"not": {"propertyNames": it}}), &object, true),
            (json!({"anyOf": [named, true], "unevaluatedProperties": false}), &object, true),
            (json!({"not": {"if": named, "unevaluatedProperties": false}}), &object, true),
        ];
        for (schema, value, expected) in rows {
            assert_eq!(accepts(&modern(schema.clone()), value), expected, "{schema}");
        }
    }
    for (matching, other) in [(false, true), (true, false)] {
        let schema =
            json!({"patternProperties": {"(?=a)": matching}, "additionalProperties": other});
        assert!(accepts(&modern(json!({"not": schema})), &json!({"a": 1})));
        assert!(accepts(&modern(schema), &json!({"a": 1})));
    }
}

#[test]
fn a_schema_that_names_no_draft_may_mean_another_dialect() {
    let tuple = json!({"prefixItems": [{"type": "number"}], "items": false});
    for (mut schema, value) in
        [(tuple, json!([1])), (json!({"type": "string", "nullable": true}), json!(null))]
    {
        assert!(accepts(&checker(Format::Json, &schema.to_string()), &value), "{schema}");
        schema["$schema"] = json!("http://json-schema.org/draft-07/schema#");
        assert!(!accepts(&checker(Format::Json, &schema.to_string()), &value), "{schema}");
    }
    let schema = json!({"$ref": "https://json-schema.org/schema", "unevaluatedProperties": false});
    assert!(accepts(&modern(schema), &json!({"type": "string"})));
}

#[test]
fn a_record_is_valid_if_one_reading_accepts_the_whole_of_it() {
    let (word, vin) = (json!({"pattern": r"^[\w ]+$"}), json!({"pattern": "^[A-Z&&[^IOQ]]{3}$"}));
    let kind = |name| json!({"$ref": "#/$defs/any", "const": name});
    let embedded = json!({"$id": "inner", "$schema": "https://json-schema.org/draft/2020-12/schema", "prefixItems": [{"type": "null"}]});
    let rows = [
        (word.clone(), json!("José"), json!("José!")),
        (word.clone(), json!("a\n"), json!("a\nb")),
        (json!({"pattern": r"^\w{1,200}$"}), json!("é"), json!("e!")),
        (
            json!({"dependencies": {"a": ["b"]}, "maxProperties": 1}),
            json!({"a": 1}),
            json!({"a": 1, "b": 2}),
        ),
        (vin.clone(), json!("ABC"), json!("ABI")),
        (json!({"pattern": "^[[:alpha:]]+$"}), json!("xyz"), json!("x1")),
        // Go applies `dependencies`, and Python has no POSIX classes.
        (
            json!({"dependencies": {"a": ["b"]}, "properties": {"a": {"pattern": "^[[:alpha:]]+$"}}}),
            json!({"a": "xyz", "b": 1}),
            json!({"a": "xyz"}),
        ),
        // In Python, `²` is part of a word, and a combining mark is not.
        (json!({"pattern": r"^\b.$"}), json!("²"), json!("\u{301}")),
        (json!({"pattern": r"^a\B.$"}), json!("a²"), json!("a\u{301}")),
        // In Java, a dot does not match U+0085.
        (json!({"not": {"pattern": "a.b"}}), json!("a\u{85}b"), json!("aéb")),
        (json!({"propertyNames": word}), json!({"é": 1}), json!({"é!": 1})),
        (
            json!({"dependentSchemas": {"a": {"dependencies": {"a": ["b"]}}}, "$defs": {"any": {}}, "properties": {"a": {"oneOf": [kind("a"), kind("b")]}}}),
            json!({"a": "a"}),
            json!({"a": "c"}),
        ),
        (json!({"pattern": r"^\S+$"}), json!("a\u{a0}b"), json!("a b")),
        (
            json!({"properties": {"a": word, "b": vin}}),
            json!({"a": "e", "b": "ABC"}),
            json!({"a": "é", "b": "ABC"}),
        ),
        (json!({"$defs": {"any": {}}, "oneOf": [kind("a"), kind("b")]}), json!("a"), json!("c")),
        (
            json!({"contains": {"const": 1}, "minContains": 0, "items": {"type": "number"}}),
            json!([2]),
            json!(["a"]),
        ),
        (json!({"prefixItems": [{"type": "number"}], "items": false}), json!([1]), json!(["a"])),
        (
            json!({"$schema": "http://json-schema.org/draft-07/schema#", "allOf": [embedded]}),
            json!([null]),
            json!([1]),
        ),
    ];
    for (schema, good, bad) in rows {
        let checker = checker(Format::Json, &schema.to_string());
        assert!(accepts(&checker, &good), "{schema}: {good}");
        assert!(!accepts(&checker, &bad), "{schema}: {bad}");
    }
}

/// Every reading differs for the first schema. The second means the same in all of them.
fn with_and_without_other_readings() -> [Checker; 2] {
    let object = |pattern| {
        let name = json!({"type": "string", "pattern": pattern});
        json!({"items": {"properties": {"name": name}, "required": ["name"]}})
    };
    let (mut open, mut named) = (object(r"^[\w\[ ]+$"), object(r"^[0-9A-Za-z_\x5b ]+$"));
    open["dependencies"] = json!({"a": ["b"]});
    open["prefixItems"] = json!([true]);
    open["items"]["properties"]["unused"] = json!({"pattern": "[a&&b][[:alpha:]]"});
    named["dependencies"] = json!({"a": ["b"]});
    named["items"]["properties"]["unused"] = json!({"pattern": "a"});
    named["$schema"] = json!("http://json-schema.org/draft-07/schema#");
    [open, named].map(|it| checker(Format::Json, &it.to_string()))
}

#[test]
fn other_readings_add_no_work_for_a_valid_record() {
    let record = json!(vec![json!({"name": "Ada King of Lovelace", "town": "Zürich"}); 1000]);
    let record = record.to_string();
    let [with, without] = with_and_without_other_readings().map(|it| work(&it, &record));
    assert_eq!(with, without);
}

#[test]
fn an_invalid_record_is_read_again_only_where_that_can_change_the_verdict() {
    let passes = |mut schema: Value, last: &str| {
        schema["items"] = json!({"pattern": r"^\w+$"});
        let checker = checker(Format::Json, &schema.to_string());
        let mut items = vec!["abcdefghij"; 100];
        let (valid, _) = work(&checker, &json!(items).to_string());
        items.push(last);
        let mut budget = Budget::new(1 << 20);
        assert!(check(&checker, json!(items).to_string().as_bytes(), &mut budget).0.is_err());
        (((1 << 20) - budget.left()) as f64 / valid as f64).round() as usize
    };
    assert_eq!(passes(json!({}), "!"), 1);
    assert_eq!(passes(json!({}), "é!"), 2, "Python");
    assert_eq!(passes(json!({}), "!\n"), 3, "Java and Python");
    assert_eq!(passes(json!({"dependencies": {}}), "!"), 2, "Python");
    assert_eq!(passes(json!({"minContains": 1}), "!"), 3, "drafts 2019-09 and 2020-12");
}

#[test]
fn patterns_have_the_meaning_of_ecmascript() {
    let rows = [
        (r"^[!#-\[\]-~]+$", "orders:read", "two words"),
        (r"^[\--9]$", ".", ","),
        (r"^[--/]$", ".", "0"),
        (r"^[+--]$", ",", "."),
        (r"^[a-c-e]+$", "b-e", "d"),
        (r"^[\w-.]+$", "a-.", "/"),
        (r"^[a-\d]+$", "a-7", "b"),
        (r"^[\x41-\u0043\p{Ll}-]+$", "Bé-", "D"),
        (r"^[^^a&&b~~[]$", "c", "&"),
        (r"^.{2}$", "é😀", "abc"),
        (r"\bb|^$", "a b", "ab"),
        (r"^(a*)*b", "aab", "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"),
    ];
    for (pattern, good, bad) in rows {
        let checker = modern(json!({ "pattern": pattern }));
        assert!(accepts(&checker, &json!(good)) && !accepts(&checker, &json!(bad)), "{pattern}");
    }
    assert!(accepts(&modern(json!({"pattern": r"[\]-!]"})), &json!("a")), "0.6.0 has stored it");
}

#[test]
fn numbers_and_strings_are_compared_by_their_values() {
    let rows = [
        (json!({"multipleOf": 0.01}), "19.99", "19.995"),
        (json!({"not": {"multipleOf": 0.01}}), "19.995", "19.99"),
        (json!({"multipleOf": 0.5}), "1e308", "1e-308"),
        (json!({"type": "integer"}), "1.0e2", "1.5"),
        (json!({"maximum": 9_007_199_254_740_992_u64}), "9007199254740992", "9007199254740993"),
        (json!({"maximum": 0.1}), "0.10000000000000001", "0.11"),
        (json!({"exclusiveMaximum": 1}), "0.99999999999999999999", "1.0"),
        (
            json!({"const": {"a": [1, "😀"], "b": 0}}),
            r#"{"b":-0.0,"a":[1.0,"\ud83d\ude00"]}"#,
            "{}",
        ),
        (json!({"exclusiveMaximum": 1e20}), "99999999999999999999", "1e20"),
        (json!({"multipleOf": 1000}), "1.712345678123e18", "1001"),
        (json!({"uniqueItems": true}), "[100000000000000000001,100000000000000000002]", "[1,1]"),
        (json!({"not": {"pattern": "^a.b$"}}), r#""a\rb""#, r#""a b""#),
        (json!({"maxLength": 2}), r#""\ud83d\u00e9""#, r#""a\nb""#),
        (json!({"uniqueItems": true}), r#"[[1,[2]],[[1],2],"1",1,true,"true"]"#, "[{},1,{ }]"),
    ];
    for (schema, good, bad) in rows {
        let checker = modern(schema);
        assert_eq!(reason(&checker, good.as_bytes()), "", "{good}");
        assert_ne!(reason(&checker, bad.as_bytes()), "", "{bad}");
    }
}

#[test]
fn the_syntax_is_that_of_serde() {
    let text =
        br#" {"a":[1,-0.5e+3,true,null,"\u00e9\n\/"],"b":{"c":false,"d":[[],{}]},"f":10E2} "#;
    let (checker, mut random, mut valid) = (modern(json!({})), Rng::with_seed(1), 0);
    for _ in 0..short_or_long(5000, 500_000) {
        let (mut record, at) = (text.to_vec(), random.usize(..text.len()));
        let other = *random.choice(b"{}[]\",:\\ \n\0.+-019eEu/tx").unwrap();
        match random.u8(..4) {
            0 => record.truncate(at),
            1 => record.insert(at, other),
            2 => record[at] = other,
            _ => drop(record.remove(at)),
        }
        let is_json = serde_json::from_slice::<serde::de::IgnoredAny>(&record).is_ok();
        let reason = reason(&checker, &record);
        assert_eq!(reason.is_empty(), is_json, "{}: {reason}", String::from_utf8_lossy(&record));
        valid += usize::from(is_json);
    }
    assert!(valid > 500);
    let nested = |levels| "[".repeat(levels) + &"]".repeat(levels);
    assert_eq!(reason(&checker, nested(1000).as_bytes()), "");
    assert!(reason(&checker, nested(1001).as_bytes()).contains("1000 levels of nesting"));
    let many = Value::from_iter((0..40).map(|it| (it.to_string(), it))).to_string();
    assert!(reason(&checker, many.replace("\"39\"", r#""\u0031""#).as_bytes()).contains("twice"));
}

/// The key that decides comes last, after the contents that all alternatives share.
#[test]
fn the_work_for_recursive_alternatives_is_linear() {
    let content = json!({"items": {"$ref": "#"}});
    let kind = |it| json!({"properties": {"type": {"const": it}}});
    let children = json!({"properties": {"content": content}});
    let with_children = |it| json!({"properties": {"content": content, "type": {"const": it}}});
    let closed = |it| json!({"$ref": format!("#/$defs/{it}"), "unevaluatedProperties": false});
    let definitions = Value::from_iter((0..11).map(|it| (it.to_string(), with_children(it))));
    let dynamic = |it| json!({"properties": {"content": {"items": {"$dynamicRef": "#node"}}, "type": {"const": it}}});
    let tree = json!({"$id": "tree", "$dynamicAnchor": "node", "oneOf": Value::from_iter((0..11).map(dynamic))});
    let wrapped = json!({"properties": {"content": {"items": {"$ref": "#/$defs/open", "unevaluatedProperties": false}}}});
    let alternatives =
        Value::from_iter((0..11).map(|it| json!({"allOf": [{"$ref": "#/$defs/all"}, kind(it)]})));
    let schemas = [
        json!({"oneOf": Value::from_iter((0..11).map(closed)), "$defs": definitions}),
        json!({"$ref": "#/$defs/open", "$defs": {"open": {"oneOf": alternatives}, "all": wrapped}}),
        json!({"$dynamicAnchor": "node", "$ref": "tree", "$defs": {"tree": tree}}),
        json!({"oneOf": Value::from_iter((0..11).map(with_children))}),
        json!({"anyOf": Value::from_iter((0..11).map(with_children)), "unevaluatedProperties": false}),
        json!({"allOf": Value::from_iter((0..11).map(|it| json!({"if": kind(it), "then": children})))}),
    ];
    let page = |levels| r#"{"content":["#.repeat(levels) + &r#"],"type":10}"#.repeat(levels);
    for checker in schemas.map(modern) {
        let [(short, _), (long, _)] = [40, 400].map(|levels| work(&checker, &page(levels)));
        assert!(long < 12 * short && long < 200 * page(400).len(), "{short} and {long} steps");
    }
}

#[test]
fn a_long_check_pauses_and_keeps_its_verdict() {
    let checker = modern(json!({"items": {"pattern": "^(ab)+$", "minLength": 2}}));
    for items in [vec!["ab".repeat(100_000)], vec!["ab".to_owned(); 20_000]] {
        let record = json!(items).to_string();
        let (steps, pauses) = work(&checker, &record);
        assert!(pauses > steps / 100_000 && pauses > 3, "{pauses} pauses in {steps} steps");
        let wrong = record.replace("b\"]", "\"]");
        let (checked, _) = check(&checker, wrong.as_bytes(), &mut Budget::of_record(wrong.len()));
        assert!(checked.unwrap_err().to_string().starts_with(&format!("/{}: ", items.len() - 1)));
    }
}

#[test]
fn a_usual_schema_takes_little_memory() {
    let field = |it| (format!("field_{it}"), json!({"type": "string", "pattern": "^[a-z]+$"}));
    let schema = json!({"properties": Value::from_iter((0..100).map(field))});
    assert!(modern(schema).size_bytes() < 100 << 10);
}
