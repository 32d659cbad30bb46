//! Random JSON schemas, with boon on the original texts as the judge.
//!
//! Our translation between drafts must keep the meaning of every keyword. A compatible reader must
//! accept what the writer accepts, if both have only keywords that Confluent's rules compare fully.

use fastrand::Rng;
use schemas::Format;
use serde_json::{json, Value};

use crate::{parse, parse_with, pick, short_or_long, Tally};

const NAMES: [&str; 3] = ["a", "b", "ab"];
const TYPES: [&str; 7] = ["null", "boolean", "object", "array", "string", "integer", "number"];

fn random_value(random: &mut Rng, depth: usize) -> Value {
    match random.usize(..if depth < 2 { 10 } else { 5 }) {
        0 => pick(random, &[json!(null), json!(true), json!(false)]),
        1 | 2 => pick(random, &[json!(0), json!(1), json!(2), json!(3), json!(4), json!(1.5)]),
        3 | 4 => json!(pick(random, &["", "a", "b", "ab", "bab"])),
        5 | 6 => (0..random.usize(..4)).map(|_| random_value(random, depth + 1)).collect(),
        _ => {
            let member =
                |_| (pick(random, &["a", "b", "ab", "c"]), random_value(random, depth + 1));
            let members: Vec<_> = (0..3).map(member).collect();
            members.into_iter().take(random.usize(..4)).collect()
        }
    }
}

struct Generator {
    random: Rng,
    is_2020: bool,
}

impl Generator {
    fn schema(&mut self, depth: usize) -> Value {
        let mut schema = json!({});
        (0..self.random.usize(1..4)).for_each(|_| self.add_keyword(&mut schema, depth));
        schema
    }

    /// A recursive reference is allowed only below a property or an item.
    fn inner(&mut self, depth: usize) -> Value {
        match self.random.usize(..8) {
            0 => json!(self.random.bool()),
            1 => json!({"$ref": "#"}),
            _ => self.schema(depth + 1),
        }
    }

    fn add_keyword(&mut self, schema: &mut Value, depth: usize) {
        // Draft 7 ignores the keywords beside a reference, but boon applies some of them.
        if !self.is_2020 {
            schema.as_object_mut().unwrap().remove("$ref");
        }
        let random = &mut self.random.fork();
        let (name, small) = (pick(random, &NAMES), random.usize(..4));
        let (tuple, rest) =
            if self.is_2020 { ("prefixItems", "items") } else { ("items", "additionalItems") };
        match random.usize(..if depth < 2 { 26 } else { 11 }) {
            0..=2 => schema["type"] = json!(pick(random, &TYPES)),
            3 => schema["type"] = json!([pick(random, &TYPES[..3]), pick(random, &TYPES[3..])]),
            4 => {
                schema[pick(
                    random,
                    &["maximum", "minimum", "exclusiveMaximum", "exclusiveMinimum"],
                )] = json!(small)
            }
            5 => {
                schema[pick(random, &["maxLength", "minLength", "maxItems", "minItems"])] =
                    json!(small)
            }
            6 => {
                schema[pick(random, &["maxProperties", "minProperties", "multipleOf"])] =
                    json!(small + 1)
            }
            7 => schema["enum"] = json!([json!(null), json!("a"), json!(1), json!(1.5)][..=small]),
            8 => schema[pick(random, &["const", "default"])] = random_value(random, 2),
            9 => schema["required"] = json!([name]),
            10 if small < 2 => schema["pattern"] = json!(pick(random, &["^a", "b$"])),
            10 => schema["uniqueItems"] = json!(random.bool()),
            11..=14 => schema["properties"][name] = self.inner(depth),
            15 | 16 => {
                schema["additionalProperties"] =
                    if small < 2 { json!(false) } else { self.inner(depth) }
            }
            17 => schema["patternProperties"][pick(random, &["^a", "b$"])] = self.inner(depth),
            18 => schema[pick(random, &["items", rest])] = self.inner(depth),
            19 => schema[tuple] = json!([self.inner(depth)]),
            20..=22 => {
                let branches = (0..=small.min(2)).map(|_| self.schema(depth + 1)).collect();
                schema[pick(random, &["anyOf", "oneOf", "allOf"])] = branches;
            }
            23 => {
                schema[pick(random, &["not", "if", "then", "else", "contains", "propertyNames"])] =
                    self.schema(2)
            }
            24 if small < 2 => schema["dependencies"][name] = json!(["c"]),
            24 => schema["dependencies"][name] = self.schema(2),
            _ => {
                schema[pick(random, &["unevaluatedProperties", "unevaluatedItems"])] = json!(false)
            }
        }
    }
}

/// `shape` decides the structure. `noise` changes a few decisions, which gives another version.
fn version(mut shape: Rng, noise: &mut Rng, depth: usize) -> Value {
    let mut choose = |count: usize| {
        let usual = shape.usize(..count);
        if noise.usize(..6) == 0 {
            noise.usize(..count)
        } else {
            usual
        }
    };
    let [kind, low, high] = [if depth < 2 { 9 } else { 4 }, 2, 3].map(&mut choose);
    let mut inner = || version(shape.fork(), noise, depth + 1);
    match kind {
        0 => json!({"type": TYPES[5 + low], "maximum": high}),
        1 => json!({"type": "number", "exclusiveMinimum": low, "multipleOf": high + 1}),
        2 => json!({"type": "string", "minLength": low, "maxLength": high}),
        3 => json!({"enum": NAMES[..=high]}),
        4 => json!({"type": "array", "items": inner(), "minItems": low, "maxItems": high}),
        5 => json!({"not": inner()}),
        6 => json!({(["anyOf", "allOf"][low]): Value::from_iter((0..=high).map(|_| inner()))}),
        _ => json!({
            "type": "object",
            "properties": Value::from_iter(NAMES[..=high].iter().map(|name| (*name, inner()))),
            "required": NAMES[..low],
            "additionalProperties": kind == 7,
        }),
    }
}

fn judge(schema: &Value) -> impl Fn(&Value) -> bool + use<> {
    let (mut compiler, mut schemas) = (boon::Compiler::new(), boon::Schemas::new());
    compiler.set_default_draft(boon::Draft::V7);
    compiler.add_resource("schema:///judge", schema.clone()).unwrap();
    let index = compiler.compile("schema:///judge", &mut schemas).unwrap();
    move |value| schemas.validate(value, index).is_ok()
}

#[test]
fn json_records_are_validated_by_the_schemas_draft() {
    for seed in 0..short_or_long(100, 10_000) {
        let mut generator = Generator { random: Rng::with_seed(seed), is_2020: seed % 2 == 0 };
        let mut text = generator.schema(0);
        let draft = if generator.is_2020 { "draft/2020-12" } else { "draft-07" };
        let scheme = if generator.is_2020 { "https" } else { "http" };
        text["$schema"] = json!(format!("{scheme}://json-schema.org/{draft}/schema"));
        let schema = parse(Format::Json, &text.to_string());
        // Python's validator does not know this keyword in draft 2020-12.
        let in_python = text.to_string().replace(r#""dependencies""#, r#""unknown""#);
        let in_python: Value = serde_json::from_str(&in_python).unwrap();
        let judges = [judge(&text), judge(&in_python)];
        let is_valid = |value: &Value| judges[0](value) || generator.is_2020 && judges[1](value);
        for _ in 0..60 {
            let value = random_value(&mut generator.random, 0);
            let is_encoded = schema.encode(&value.to_string(), None).is_ok();
            assert_eq!(is_encoded, is_valid(&value), "seed {seed}: {value}\n{text}");
        }
        let moved = json!({"$schema": text["$schema"], "$ref": "old"}).to_string();
        let moved = parse_with(Format::Json, &moved, &[("old", &text.to_string())]);
        assert_eq!(moved.problems_reading(&schema), [""; 0], "seed {seed}: {text}");
    }
}

#[test]
fn a_compatible_json_reader_accepts_the_writers_records() {
    let pairs = short_or_long(300, 10_000);
    let mut tally = Tally::default();
    for seed in 0..pairs {
        let random = &mut Rng::with_seed(seed);
        let shape = random.fork();
        let texts = [(); 2].map(|()| version(shape.clone(), random, 0));
        let schemas = texts.each_ref().map(|it| parse(Format::Json, &it.to_string()));
        for order in [[0, 1], [1, 0]] {
            if !tally.count(&schemas[order[0]], &schemas[order[1]]) {
                continue;
            }
            let [is_read, is_written] = order.map(|at| judge(&texts[at]));
            for value in (0..60).map(|_| random_value(random, 0)).filter(is_written) {
                assert!(is_read(&value), "seed {seed}: {value}\n{schemas:?}");
                tally.checked += 1;
            }
        }
    }
    tally.assert_balanced(pairs);
}
