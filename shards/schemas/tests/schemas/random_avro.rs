//! Random pairs of Avro schemas, against two independent judges.
//!
//! apache-avro must resolve the writer's records whenever we call a pair compatible. The one
//! exception is in Avro itself: `bytes` that are not UTF-8 cannot be read as `string`, so the
//! records have none. `oracle/run.sh` compares verdicts and printed schemas with those of Avro's
//! Java library.

use std::collections::BTreeSet;
use std::process::Command;

use apache_avro::reader::datum::GenericDatumReader;
use fastrand::Rng;
use schemas::Format;
use serde_json::{json, Value};

use crate::checks::agrees_with_decoder;
use crate::{parse, parse_with, pick, short_or_long, Tally};

const PRIMITIVES: [&str; 8] =
    ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
const FIELDS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
/// The first types are records, then come an enum and a fixed.
const RECORDS: usize = 3;
const NAMED: usize = RECORDS + 2;

#[derive(Clone)]
enum Type {
    Primitive(&'static str),
    Array(Box<Type>),
    Map(Box<Type>),
    Union(Vec<Type>),
    Named(usize),
}

#[derive(Clone)]
struct Field {
    name: &'static str,
    alias: Option<&'static str>,
    type_: Type,
    has_default: bool,
}

#[derive(Clone)]
struct Model {
    /// The full name of each named type, and its aliases.
    names: Vec<(String, Vec<String>)>,
    records: Vec<Vec<Field>>,
    symbols: Vec<&'static str>,
    has_enum_default: bool,
    size: usize,
}

/// A record contains itself or an earlier one only where the value can be empty.
fn random_type(random: &mut Rng, first_named: usize, depth: usize) -> Type {
    match random.usize(..if depth < 2 { 10 } else { 6 }) {
        0..=3 => Type::Primitive(pick(random, &PRIMITIVES)),
        4 | 5 => Type::Named(random.usize(first_named..NAMED)),
        6 => Type::Array(Box::new(random_type(random, 0, depth + 1))),
        7 => Type::Map(Box::new(random_type(random, 0, depth + 1))),
        8 => union(vec![Type::Primitive("null"), random_type(random, 0, depth + 1)]),
        _ => union((0..3).map(|_| random_type(random, first_named, depth + 1)).collect()),
    }
}

/// Flattens the branches, and keeps the first of each kind.
fn union(branches: Vec<Type>) -> Type {
    let flat =
        branches
            .into_iter()
            .flat_map(|it| if let Type::Union(inner) = it { inner } else { vec![it] });
    let mut kinds = BTreeSet::new();
    let is_new = |branch: &Type| {
        kinds.insert(match branch {
            Type::Primitive(name) => name.to_string(),
            Type::Named(id) => id.to_string(),
            other => matches!(other, Type::Map(_)).to_string(),
        })
    };
    Type::Union(flat.filter(is_new).collect())
}

fn mutate_type(random: &mut Rng, type_: &mut Type, first_named: usize) {
    match (random.usize(..5), &mut *type_) {
        (0..=2, Type::Array(inner) | Type::Map(inner)) => mutate_type(random, inner, 0),
        (0..=2, Type::Primitive(name)) => *name = pick(random, &PRIMITIVES[2..]),
        (0..=2, Type::Union(branches)) if branches.len() > 1 => {
            branches.remove(random.usize(1..branches.len()));
        }
        (0..=3, _) => *type_ = union(vec![type_.clone(), random_type(random, first_named, 1)]),
        _ => *type_ = random_type(random, first_named, 0),
    }
}

impl Model {
    fn random(random: &mut Rng) -> Model {
        let name = |id| (format!("{}.T{id}", ["x", "y.z"][id % 2]), Vec::new());
        let mut model = Model {
            names: (0..NAMED).map(name).collect(),
            records: vec![Vec::new(); RECORDS],
            symbols: vec!["A", "B"],
            has_enum_default: random.bool(),
            size: 2,
        };
        for id in [0, 0, 0, 0, 1, 1, 2, 2] {
            model.add_field(random, id);
        }
        model
    }

    fn add_field(&mut self, random: &mut Rng, id: usize) {
        let name = pick(random, &FIELDS);
        if self.records[id].iter().all(|field| field.name != name) {
            let type_ = random_type(random, id + 1, 0);
            self.records[id].push(Field { name, alias: None, type_, has_default: random.bool() });
        }
    }

    fn mutate(&mut self, random: &mut Rng) {
        let (id, named) =
            (random.usize(..2 * RECORDS).saturating_sub(RECORDS), random.usize(..NAMED));
        let (fields, name) = (&mut self.records[id], pick(random, &FIELDS));
        let at = random.usize(..fields.len().max(1));
        match random.usize(..14) {
            0 => self.symbols = pick(random, &[&["A"][..], &["B", "A"], &["A", "B", "C"]]).to_vec(),
            1 => (self.size, self.has_enum_default) = (random.usize(1..3), random.bool()),
            2 | 3 => {
                let old = self.names[named].0.clone();
                let simple = old.rsplit('.').next().unwrap();
                let new = pick(
                    random,
                    &[format!("{old}n"), format!("w.{simple}"), format!("w{named}.Same")],
                );
                let aliases = pick(random, &[vec![], vec![old.clone()], vec![simple.to_string()]]);
                self.names[named] = (new, aliases);
            }
            _ if fields.is_empty() => self.add_field(random, id),
            4 | 5 => self.add_field(random, id),
            6 => drop(fields.remove(at)),
            7 => random.shuffle(fields),
            8 if fields.iter().all(|field| field.name != name) => {
                (fields[at].name, fields[at].alias) = (name, Some(fields[at].name));
            }
            8 => fields[at].alias = Some(name),
            9 => fields[at].has_default ^= true,
            _ => mutate_type(random, &mut fields[at].type_, id + 1),
        }
    }

    fn text(&self) -> String {
        self.schema(&Type::Named(0), &mut BTreeSet::new()).to_string()
    }

    fn schema(&self, type_: &Type, defined: &mut BTreeSet<usize>) -> Value {
        let id = match type_ {
            Type::Primitive(name) => return json!(name),
            Type::Array(items) => {
                return json!({"type": "array", "items": self.schema(items, defined)})
            }
            Type::Map(values) => {
                return json!({"type": "map", "values": self.schema(values, defined)})
            }
            Type::Union(branches) => {
                return branches.iter().map(|it| self.schema(it, defined)).collect()
            }
            Type::Named(id) if !defined.insert(*id) => return json!(self.names[*id].0),
            Type::Named(id) => *id,
        };
        let field = |field: &Field| {
            let type_ = self.schema(&field.type_, defined);
            let mut json =
                json!({"name": field.name, "type": type_, "aliases": Vec::from_iter(field.alias)});
            if field.has_default {
                json["default"] = self.value(&field.type_, None, 0);
            }
            json
        };
        let mut json = match id {
            0..RECORDS => {
                let fields: Value = self.records[id].iter().map(field).collect();
                json!({"type": "record", "fields": fields})
            }
            RECORDS if self.has_enum_default => {
                json!({"type": "enum", "symbols": self.symbols, "default": "A"})
            }
            RECORDS => json!({"type": "enum", "symbols": self.symbols}),
            _ => json!({"type": "fixed", "size": self.size}),
        };
        (json["name"], json["aliases"]) = (json!(self.names[id].0), json!(self.names[id].1));
        json
    }

    /// Without `random`, the smallest value.
    fn value(&self, type_: &Type, random: Option<&mut Rng>, depth: usize) -> Value {
        let mut random = random.filter(|_| depth < 5);
        let choice = random.as_mut().map_or(0, |random| random.usize(..60));
        let mut inner = |type_| self.value(type_, random.as_deref_mut(), depth + 1);
        match type_ {
            Type::Primitive("null") => Value::Null,
            Type::Primitive("boolean") => json!(choice > 30),
            Type::Primitive("int") => json!(choice),
            Type::Primitive("long") => json!(choice << 40),
            Type::Primitive("float" | "double") => json!(choice as f64 + 0.5),
            Type::Primitive(_) => json!(format!("text {choice}")),
            Type::Array(items) => (0..choice % 3).map(|_| inner(items)).collect(),
            Type::Map(values) => {
                (0..choice % 3).map(|key| (format!("k{key}"), inner(values))).collect()
            }
            Type::Union(branches) => inner(&branches[choice % branches.len()]),
            Type::Named(id @ 0..RECORDS) => {
                self.records[*id].iter().map(|field| (field.name, inner(&field.type_))).collect()
            }
            Type::Named(RECORDS) => json!(self.symbols[choice % self.symbols.len()]),
            Type::Named(_) => json!("x".repeat(self.size)),
        }
    }
}

/// A reader and a writer.
fn pair(random: &mut Rng) -> (Model, Model) {
    let old = Model::random(random);
    let mut new = old.clone();
    (0..random.usize(1..4)).for_each(|_| new.mutate(random));
    if random.bool() {
        (new, old)
    } else {
        (old, new)
    }
}

/// apache-avro ignores the aliases of fields, so the writer's fields get the reader's names. That
/// is impossible if two of the reader's fields read the same one.
fn apply_aliases(reader: &Model, mut writer: Model) -> Option<Model> {
    for (read, written) in reader.records.iter().zip(&mut writer.records) {
        let mut names = BTreeSet::new();
        for field in written {
            let old = field.name;
            let mut readers = read.iter().filter(|it| it.name == old || it.alias == Some(old));
            field.name = readers.next().map_or(old, |it| it.name);
            (field.alias, field.has_default) = (None, false);
            if readers.next().is_some() || !names.insert(field.name) {
                return None;
            }
        }
    }
    Some(writer)
}

#[test]
fn the_avro_checker_agrees_with_the_decoder() {
    let (seeds, mut invalid) = (short_or_long(300, 10_000), 0);
    for seed in 0..seeds {
        let random = &mut Rng::with_seed(seed);
        let model = Model::random(random);
        let schema = parse(Format::Avro, &model.text());
        let json = model.value(&Type::Named(0), Some(random), 0).to_string();
        invalid += agrees_with_decoder(&schema, &schema.encode(&json, None).unwrap(), random);
    }
    assert!((2 * seeds..8 * seeds).contains(&(invalid as u64)), "{invalid}");
}

#[test]
fn a_compatible_avro_reader_reads_the_writers_records() {
    // This sets the library's global limits before the library chooses its own.
    parse(Format::Avro, "\"null\"").decode(&[], None).unwrap();
    let (pairs, mut tally) = (short_or_long(200, 5000), Tally::default());
    for seed in 0..pairs {
        let random = &mut Rng::with_seed(seed);
        let (reader, writer) = pair(random);
        let (read, written) =
            (parse(Format::Avro, &reader.text()), parse(Format::Avro, &writer.text()));
        if !tally.count(&read, &written) {
            continue;
        }
        let context = format!("seed {seed}\n{read:?}\n{written:?}");
        let Some(renamed) = apply_aliases(&reader, writer.clone()) else { continue };
        let [theirs, ours] = [reader, renamed].map(|it| apache_avro::Schema::parse_str(&it.text()));
        // The library rejects the valid defaults of some recursive types.
        let (Ok(theirs), Ok(ours)) = (theirs, ours) else { continue };
        let judge = GenericDatumReader::builder(&ours).reader_schema(&theirs).build().unwrap();
        for _ in 0..4 {
            let json = writer.value(&Type::Named(0), Some(random), 0).to_string();
            let bytes = written.encode(&json, None).expect(&context);
            let decoded = written.decode(&bytes, None).expect(&context);
            assert_eq!(written.encode(&decoded, None).expect(&context), bytes, "{context}");
            assert_eq!(
                decoded.parse::<Value>().unwrap(),
                json.parse::<Value>().unwrap(),
                "{context}"
            );
            if let Err(error) = judge.read_value(&mut &bytes[..]) {
                panic!("{error}\n{json}\n{context}");
            }
            tally.checked += 1;
        }
    }
    tally.assert_balanced(pairs);
}

#[test]
#[ignore = "needs Java: oracle/run.sh runs it"]
fn verdicts_are_those_of_avro_for_java() {
    let pairs = oracle_pairs();
    let texts = (0..pairs).map(|seed| pair(&mut Rng::with_seed(seed)));
    let texts: Vec<_> = texts.map(|(reader, writer)| [reader.text(), writer.text()]).collect();
    let verdicts = ask_java("verdict", &texts);
    let mut tally = Tally::default();
    for ([reader, writer], verdict) in texts.iter().zip(verdicts.lines()) {
        let compatible = tally.count(&parse(Format::Avro, reader), &parse(Format::Avro, writer));
        assert_eq!(compatible, verdict == "COMPATIBLE", "Java says {verdict}\n{reader}\n{writer}");
        tally.checked += 1;
    }
    tally.assert_balanced(pairs);
}

#[test]
#[ignore = "needs Java: oracle/run.sh runs it"]
fn identity_survives_the_printer_of_avro_for_java() {
    let files = |seed| {
        let random = &mut Rng::with_seed(seed);
        let model = pair(random).0;
        let mut defined = BTreeSet::new();
        [random.usize(1..NAMED), 0].map(|id| {
            let mut schema = model.schema(&Type::Named(id), &mut defined);
            decorate_type(random, &mut schema, "");
            schema.to_string().replace("\"<", "").replace(">\"", "")
        })
    };
    let texts: Vec<_> = (0..oracle_pairs()).map(files).collect();
    let mut valid = 0;
    for ([reference, text], printed) in texts.iter().zip(ask_java("print", &texts).lines()) {
        let context = format!("{reference}\n{text}\n{printed}");
        let schema = parse_with(Format::Avro, text, &[("other", reference)]);
        let validated = parse(Format::Avro, reference).validate().and(schema.validate());
        assert_eq!(validated.is_err(), printed == "INVALID", "{context}");
        if printed != "INVALID" {
            assert_eq!(schema.resolved().unwrap(), printed, "{context}");
            let sent = parse(Format::Avro, printed);
            assert_eq!(schema.fingerprint(false), sent.fingerprint(false), "{context}");
            valid += 1;
        }
    }
    println!("Java has printed {valid} of {} schemas", texts.len());
    assert!(valid > texts.len() / 2);
}

/// Respells a type, and adds members that Java keeps, changes, drops or refuses.
fn decorate_type(random: &mut Rng, schema: &mut Value, outer: &str) {
    match schema {
        Value::Array(branches) => {
            return branches.iter_mut().for_each(|it| decorate_type(random, it, outer));
        }
        Value::String(_) if random.bool() => return,
        Value::String(name) if PRIMITIVES.contains(&name.as_str()) => {
            *schema = json!({"type": name})
        }
        Value::String(name) => return *name = name.trim_start_matches(&format!("{outer}.")).into(),
        _ => {}
    }
    let name = schema["name"].as_str().unwrap_or_default().to_string();
    let (namespace, simple) = name.rsplit_once('.').unwrap_or((outer, ""));
    if random.bool() {
        schema["name"] = json!(simple);
        schema["namespace"] = json!((namespace != outer || random.bool()).then_some(namespace));
    }
    for key in ["items", "values"] {
        if let Some(inner) = schema.get_mut(key) {
            decorate_type(random, inner, namespace);
        }
    }
    for field in schema["fields"].as_array_mut().into_iter().flatten() {
        decorate_type(random, &mut field["type"], namespace);
        field[pick(random, &["doc", "default", "size", "namespace", "own"])] = annotation(random);
        match random.usize(..100) {
            0 => field["order"] = annotation(random),
            1..40 => field["order"] = json!(pick(random, &["ascending", "Descending", "IGNORE"])),
            _ => {}
        }
    }
    if schema["type"] == "record" && random.usize(..8) == 0 {
        schema["type"] = json!("error");
    }
    if random.bool() {
        schema["aliases"] =
            (0..3).map(|_| pick(random, &["B", "x.B", "y.z.A", ".C", "map"])).collect();
    }
    schema[pick(random, &["doc", "doc", "order", "logicalType", "own"])] = annotation(random);
}

/// Angle brackets mark a number whose spelling serde_json would change.
fn annotation(random: &mut Rng) -> Value {
    match random.usize(..8) {
        0 => json!({"b": annotation(random), "a": [annotation(random), null]}),
        1 => json!(pick(random, &["", "date", "NaN", "-Infinity", "inf", " 1.50f", "2", "a\n/"])),
        2 => {
            json!(pick(random, &["<0.00>", "<-0>", "<-0.0>", "<1e400>", "<1234567890123456789>"]))
        }
        3 => json!(random.i32(..)),
        4 => Value::Null,
        _ => json!(format!("<{}.{}0e{}>", random.i8(..), random.u16(..), random.i8(-9..9))),
    }
}

fn oracle_pairs() -> u64 {
    std::env::var("ORACLE_PAIRS").expect("oracle/run.sh sets the variable").parse().unwrap()
}

fn ask_java(command: &str, texts: &[[String; 2]]) -> String {
    let directory = std::env::var("ORACLE_DIRECTORY").expect("oracle/run.sh sets the variable");
    let file = format!("{directory}/{command}");
    std::fs::write(&file, texts.concat().join("\n")).unwrap();
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/oracle/Oracle.java");
    let output = Command::new("java").args([source, command, &file]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let lines = String::from_utf8(output.stdout).unwrap();
    assert_eq!(lines.lines().count(), texts.len());
    lines
}
