//! Random pairs of Protobuf files: a compatible reader must decode the writer's records and lose
//! none of the fields that it knows.
//!
//! The judge is prost-reflect. The exceptions in Confluent's rules do not occur here: `bytes` are
//! always UTF-8, numbers fit the narrowest type, and messages keep their order. Pairs with the other
//! exceptions are skipped.

use fastrand::Rng;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, ReflectMessage};
use schemas::{Format, Schema};
use serde_json::{json, Value};

use crate::checks::agrees_with_decoder;
use crate::{parse, pick, short_or_long, Tally};

const TYPES: [&str; 18] = [
    "int32", "int64", "uint32", "uint64", "bool", "E", "sint32", "sint64", "string", "bytes", "M1",
    "M2", "fixed32", "sfixed32", "fixed64", "sfixed64", "float", "double",
];
/// `x` and `y` are oneofs.
const PLACES: [&str; 8] = ["optional", "optional", "required", "repeated", "map", "x", "x", "y"];

#[derive(Clone)]
struct Field {
    name: String,
    number: u32,
    type_: usize,
    place: &'static str,
}

#[derive(Clone)]
struct Model {
    is_proto3: bool,
    messages: [Vec<Field>; 3],
}

impl Model {
    fn mutate(&mut self, random: &mut Rng, change: usize) {
        let fields = &mut self.messages[random.usize(..3)];
        let (number, type_, place) =
            (random.u32(1..8), random.usize(..TYPES.len()), pick(random, &PLACES));
        let (at, is_free) =
            (random.usize(..fields.len().max(1)), fields.iter().all(|it| it.number != number));
        let name = format!("f{}", random.u32(..));
        match change {
            0 if is_free => fields.push(Field { name, number, type_, place }),
            _ if fields.is_empty() => {}
            1 => drop(fields.remove(at)),
            2 => fields[at].name = name,
            3 if is_free => fields[at].number = number,
            4 => fields[at].type_ = type_,
            5 => fields[at].type_ ^= 1,
            6 | 7 => fields[at].place = place,
            _ => {}
        }
    }

    /// A required message could make every record infinite.
    fn place(&self, field: &Field) -> &'static str {
        let is_optional = self.is_proto3 || TYPES[field.type_].starts_with('M');
        if field.place == "required" && is_optional {
            "optional"
        } else {
            field.place
        }
    }

    /// Whether this reader has a change of labels or oneofs that the rules can let pass.
    fn has_exception(&self, writer: &Model) -> bool {
        let is_exception =
            |read: &Field, written: &Field| match (self.place(read), writer.place(written)) {
                ("x" | "y", "repeated") | ("x", "y") | ("y", "x") => true,
                ("required", "optional" | "repeated") => {
                    matches!(TYPES[read.type_], "string" | "bytes")
                }
                _ => false,
            };
        self.messages.iter().zip(&writer.messages).any(|(read, written)| {
            let namesake = |field: &Field| written.iter().find(|it| it.number == field.number);
            read.iter().any(|field| namesake(field).is_some_and(|it| is_exception(field, it)))
        })
    }

    fn text(&self) -> String {
        let version = if self.is_proto3 { 3 } else { 2 };
        let mut text = format!("syntax = 'proto{version}'; enum E {{ A = 0; B = 1; }}");
        for (id, fields) in self.messages.iter().enumerate() {
            text += &format!("\nmessage M{id} {{");
            for place in ["optional", "required", "repeated", "map", "x", "y"] {
                let line = |it: &Field| match (place, TYPES[it.type_]) {
                    ("map", type_) => format!(" map<string, {type_}> {} = {};", it.name, it.number),
                    ("x" | "y", type_) => format!(" {type_} {} = {};", it.name, it.number),
                    (_, type_) => format!(" {place} {type_} {} = {};", it.name, it.number),
                };
                let lines: String =
                    fields.iter().filter(|it| self.place(it) == place).map(line).collect();
                let is_oneof = place.len() == 1 && !lines.is_empty();
                text += &if is_oneof { format!(" oneof {place} {{{lines} }}") } else { lines };
            }
            text += " }";
        }
        text
    }

    fn value(&self, random: &mut Rng, id: usize, depth: usize) -> Value {
        let (mut members, mut oneofs) = (json!({}), Vec::new());
        for field in &self.messages[id] {
            let place = self.place(field);
            if place != "required" && (depth > 2 || random.u8(..4) == 0 || oneofs.contains(&place))
            {
                continue;
            }
            oneofs.extend((place.len() == 1).then_some(place));
            let value = match TYPES[field.type_] {
                "bool" => json!(true),
                "string" | "bytes" => json!("dGV4dA=="),
                name @ ("M1" | "M2") => self.value(random, name[1..].parse().unwrap(), depth + 1),
                _ => json!(1),
            };
            members[&field.name] = match place {
                "repeated" => json!([value, value]),
                "map" => json!({ "key": value }),
                _ => value,
            };
        }
        members
    }
}

fn descriptor(schema: &Schema, id: usize) -> MessageDescriptor {
    let bytes = data_encoding::BASE64.decode(schema.serialized().unwrap().as_bytes()).unwrap();
    let mut pool = DescriptorPool::new();
    pool.decode_file_descriptor_proto(&*bytes).unwrap();
    pool.get_message_by_name(&format!("M{id}")).unwrap()
}

fn is_complete(read: &DynamicMessage, written: &DynamicMessage) -> bool {
    read.descriptor().fields().all(|field| {
        let is_written = written.has_field_by_number(field.number());
        read.has_field(&field) == is_written && (is_written || !field.is_required())
    })
}

#[test]
fn a_compatible_protobuf_reader_reads_the_writers_records() {
    let (pairs, mut tally) = (short_or_long(120, 3000), Tally::default());
    for seed in 0..pairs {
        let random = &mut Rng::with_seed(seed);
        let mut writer = Model { is_proto3: random.bool(), messages: Default::default() };
        (0..12).for_each(|_| writer.mutate(random, 0));
        let mut reader = writer.clone();
        for _ in 0..2 {
            let change = random.usize(..8);
            reader.mutate(random, change);
        }
        let [read, written] = [&reader, &writer].map(|it| parse(Format::Protobuf, &it.text()));
        if !tally.count(&read, &written) || reader.has_exception(&writer) {
            continue;
        }
        for id in 0..3 {
            let json = writer.value(random, id, 0).to_string();
            let context =
                format!("seed {seed}: M{id} {json}\n{}\n{}", reader.text(), writer.text());
            let bytes = written.encode(&json, Some(&format!("M{id}"))).expect(&context);
            let payload = &bytes[if id == 0 { 1 } else { 2 }..];
            let decode =
                |schema| DynamicMessage::decode(descriptor(schema, id), payload).expect(&context);
            assert!(is_complete(&decode(&read), &decode(&written)), "{context}");
            read.decode(&bytes, None).expect(&context);
            tally.checked += 1;
        }
    }
    tally.assert_balanced(pairs);
}

#[test]
fn the_protobuf_checker_agrees_with_the_decoder() {
    let (seeds, mut invalid) = (short_or_long(200, 10_000), 0);
    for seed in 0..seeds {
        let random = &mut Rng::with_seed(seed);
        let mut model = Model { is_proto3: random.bool(), messages: Default::default() };
        (0..12).for_each(|_| model.mutate(random, 0));
        let (schema, id) = (parse(Format::Protobuf, &model.text()), random.usize(..3));
        let json = model.value(random, id, 0).to_string();
        let bytes = schema.encode(&json, Some(&format!("M{id}"))).unwrap();
        invalid += agrees_with_decoder(&schema, &bytes, random);
    }
    assert!((2 * seeds..8 * seeds).contains(&(invalid as u64)), "{invalid}");
}
