//! Random pairs of JSON schemas: a compatible reader must accept what the writer accepts.
//!
//! The judge is boon on the original texts, so the test also covers our translation between drafts.
//! For the two exceptions in Confluent's rules, the judge gets a relaxed reader: `oneOf` is
//! `anyOf`, and a property with a default is not required.

use fastrand::Rng;
use schemas::Format;
use serde_json::{json, Value};

use crate::{parse, pick, short_or_long, Tally};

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

    fn mutate(&mut self, schema: &mut Value, depth: usize) {
        let Some(keyword) = self.random.choice(
            schema.as_object().into_iter().flatten().map(|it| it.0.clone()).collect::<Vec<_>>(),
        ) else {
            return *schema = self.schema(2);
        };
        match (self.random.usize(..6), &*keyword, &mut schema[&keyword]) {
            (0..=2, "items" | "additionalProperties", inner) if inner.is_object() => {
                self.mutate(inner, depth + 1)
            }
            (0..=3, "properties" | "patternProperties", Value::Object(members)) => {
                let at = self.random.usize(..members.len());
                self.mutate(members.values_mut().nth(at).unwrap(), depth + 1);
            }
            (0, "anyOf" | "oneOf" | "allOf", Value::Array(items)) => items.push(self.schema(2)),
            (1..=3, "anyOf" | "oneOf" | "allOf" | "prefixItems", Value::Array(items)) => {
                self.mutate(&mut items[0], depth + 1);
            }
            (0..=3, _, number) if number.is_u64() => *number = json!(self.random.usize(1..5)),
            (4 | 5, ..) => drop(schema.as_object_mut().unwrap().remove(&keyword)),
            _ => self.add_keyword(schema, depth),
        }
    }
}

fn relax(schema: &mut Value) {
    match schema {
        Value::Array(items) => items.iter_mut().for_each(relax),
        Value::Object(members) => {
            let exact = ["not", "if", "const", "default"];
            members.iter_mut().filter(|it| !exact.contains(&&**it.0)).for_each(|it| relax(it.1));
            if let Some(branches) = members.remove("oneOf") {
                let all = members.entry("allOf").or_insert(json!([]));
                all.as_array_mut().unwrap().push(json!({ "anyOf": branches }));
            }
            let name = schema["required"][0].as_str().unwrap_or_default();
            if schema["properties"][name].get("default").is_some() {
                schema["required"] = json!([]);
            }
        }
        _ => {}
    }
}

fn judge(schema: &Value) -> impl Fn(&Value) -> bool {
    let (mut compiler, mut schemas) = (boon::Compiler::new(), boon::Schemas::new());
    compiler.set_default_draft(boon::Draft::V7);
    compiler.add_resource("schema:///judge", schema.clone()).unwrap();
    let index = compiler.compile("schema:///judge", &mut schemas).unwrap();
    move |value| schemas.validate(value, index).is_ok()
}

#[test]
fn a_compatible_json_reader_accepts_the_writers_records() {
    let (pairs, mut tally) = (short_or_long(150, 10_000), Tally::default());
    for seed in 0..pairs {
        let mut generator = Generator { random: Rng::with_seed(seed), is_2020: seed % 2 == 0 };
        let old = generator.schema(0);
        let mut new = old.clone();
        (0..=seed % 3 / 2).for_each(|_| generator.mutate(&mut new, 0));
        let mut pair = if generator.random.bool() { [new, old] } else { [old, new] };
        for schema in pair.iter_mut().filter(|_| generator.is_2020) {
            schema["$schema"] = json!("https://json-schema.org/draft/2020-12/schema");
        }
        let [read, written] = pair.each_ref().map(|it| parse(Format::Json, &it.to_string()));
        let [mut reader, writer] = pair;
        if !tally.count(&read, &written) {
            continue;
        }
        relax(&mut reader);
        let (is_read, is_written) = (judge(&reader), judge(&writer));
        for _ in 0..60 {
            let value = random_value(&mut generator.random, 0);
            let is_valid = is_written(&value);
            let is_encoded = written.encode(&value.to_string(), None).is_ok();
            assert_eq!(is_encoded, is_valid, "seed {seed}: {value}\n{writer}");
            assert!(
                !is_valid || is_read(&value),
                "seed {seed}: {value}\n{}\n{writer}",
                read.text(false)
            );
            tally.checked += usize::from(is_valid);
        }
    }
    tally.assert_balanced(pairs);
}
