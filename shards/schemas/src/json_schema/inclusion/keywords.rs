//! Compares the keywords of one subschema of the reader with what is known about the writer's
//! value.
//!
//! A keyword is satisfied if it does not apply to the writer's types, or if one of the writer's
//! nodes implies it. Those that the checker does not reason about, like `not` and `if`, must be
//! unchanged.

use std::cmp::Ordering::{self, Greater, Less};
use std::collections::BTreeSet;

use serde_json::Value;

use super::{Comparison, Node, Written, ANYTHING};
use crate::check::Verdict;
use crate::json_schema::keywords::{is_multiple, strings};

const NULL: u8 = 1;
const BOOLEAN: u8 = 2;
const OBJECT: u8 = 4;
const ARRAY: u8 = 8;
const STRING: u8 = 16;
const INTEGER: u8 = 32;
/// A number that is not an integer.
const FRACTION: u8 = 64;
const NUMBER: u8 = INTEGER | FRACTION;
pub(super) const ALL_TYPES: u8 = 127;
pub(super) const TYPES: [(&str, u8); 7] = [
    ("null", NULL),
    ("boolean", BOOLEAN),
    ("object", OBJECT),
    ("array", ARRAY),
    ("string", STRING),
    ("integer", INTEGER),
    ("number", FRACTION),
];

/// The types that `type` and `enum` allow.
pub(super) fn types_of(node: &Node) -> u8 {
    let named = |name: &Value| match name.as_str() {
        Some("number") => NUMBER,
        name => TYPES.iter().find(|it| Some(it.0) == name).map_or(0, |it| it.1),
    };
    let declared = match node.assertions.get("type") {
        Some(Value::Array(names)) => names.iter().fold(0, |all, name| all | named(name)),
        name => name.map_or(ALL_TYPES, named),
    };
    let listed = node.listed.as_ref().map(|it| it.iter().fold(0, |all, it| all | type_of(it)));
    declared & listed.unwrap_or(ALL_TYPES)
}

/// The types that a value can match. 1.0 equals 1.
fn type_of(json: &str) -> u8 {
    match json.bytes().next() {
        Some(b'n') => NULL,
        Some(b't' | b'f') => BOOLEAN,
        Some(b'{') => OBJECT,
        Some(b'[') => ARRAY,
        Some(b'"') => STRING,
        _ if json.parse().is_ok_and(|number: f64| number.fract() == 0.0) => INTEGER,
        _ => FRACTION,
    }
}

impl<'a> Comparison<'a> {
    pub(super) fn keywords(&mut self, reader: &'a Node, written: &Written) -> Verdict {
        let ids = written.nodes.iter().chain(written.nodes.is_empty().then_some(&ANYTHING));
        let writers: Vec<&Node> = ids.map(|id| &self.writer.nodes[*id]).collect();
        let weights = writers.iter().map(|it| it.weight + reader.weight);
        self.check.steps.spend(weights.sum())?;
        if written.types & !types_of(reader) != 0 {
            return Ok(false);
        }
        let mut compatible = true;
        for (keyword, value) in &reader.assertions {
            compatible &= match keyword.as_str() {
                "type" | "required" | "maxContains" | "minContains" => true,
                "enum" | "const" => lists_all(reader, &writers, written.types),
                _ if written.types & types_affected(keyword) == 0 => true,
                _ => {
                    writers.iter().chain([&&Node::default()]).any(|it| implies(it, keyword, value))
                }
            };
        }
        if written.types & OBJECT != 0 {
            compatible &= self.required(reader, &writers);
            compatible &= self.properties(reader, &writers)?;
            compatible &= self.other_properties(reader, &writers)?;
        }
        if written.types & ARRAY != 0 {
            compatible &= self.items(reader, &writers)?;
        }
        Ok(compatible & self.unchanged(reader, &writers, written.types)?)
    }

    fn required(&self, reader: &Node, writers: &[&Node]) -> bool {
        let known: BTreeSet<_> =
            writers.iter().flat_map(|it| strings(it.assertions.get("required"))).collect();
        strings(reader.assertions.get("required")).difference(&known).all(|name| {
            reader.named("properties", name).is_some_and(|id| self.reader.nodes[id].has_any_default)
        })
    }

    /// Compares the properties that either side names.
    fn properties(&mut self, reader: &'a Node, writers: &[&'a Node]) -> Verdict {
        let nodes = writers.iter().chain([&reader]);
        let names: BTreeSet<_> =
            nodes.flat_map(|it| it.each("properties")).map(|it| it.0).collect();
        let mut compatible = true;
        for name in names {
            let (mut read, possible) =
                self.reader.subschemas_of(reader, name, &mut self.check.steps)?;
            read.extend(possible);
            let mut written = Vec::new();
            self.check.steps.spend(writers.len())?;
            for writer in writers.iter().filter(|_| !read.is_empty()) {
                written.extend(self.writer.subschemas_of(writer, name, &mut self.check.steps)?.0);
            }
            for id in read {
                compatible &= self.reads_all(id, written.iter().copied())?;
            }
        }
        Ok(compatible)
    }

    /// Compares the properties that neither side names. One of the writer's nodes must suffice.
    fn other_properties(&mut self, reader: &Node, writers: &[&Node]) -> Verdict {
        for writer in writers {
            let rest = writer.child("additionalProperties").unwrap_or(ANYTHING);
            let mut compatible = true;
            for (pattern, read) in reader.each("patternProperties") {
                let sources = match writer.named("patternProperties", pattern) {
                    Some(same) => vec![same],
                    None => writer.each("patternProperties").map(|it| it.1).chain([rest]).collect(),
                };
                for written in sources {
                    compatible &= self.reads_all(read, [written])?;
                }
            }
            if let Some(read) = reader.child("additionalProperties") {
                let patterns = writer.each("patternProperties");
                let dropped =
                    patterns.filter(|it| reader.named("patternProperties", it.0).is_none());
                for written in dropped.map(|it| it.1).chain([rest]) {
                    compatible &= self.reads_all(read, [written])?;
                }
            }
            if compatible {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn items(&mut self, reader: &Node, writers: &[&Node]) -> Verdict {
        let prefixes = writers.iter().chain([&reader]).map(|it| it.each("prefixItems").count());
        let prefix = prefixes.max().unwrap_or_default();
        (0..=prefix).try_fold(true, |all, position| {
            let written = writers.iter().map(|it| it.item(position));
            Ok(all & self.reads_all(reader.item(position), written)?)
        })
    }

    /// Checks the keywords that one of the writer's nodes must have too.
    fn unchanged(&mut self, reader: &Node, writers: &[&Node], types: u8) -> Verdict {
        let mut compatible = true;
        for keyword in reader.children.keys().filter(|it| types & types_affected(it) != 0) {
            // The meaning of some depends on their neighbours.
            let group: Vec<&str> = match *keyword {
                "not" | "propertyNames" | "dependentSchemas" => vec![keyword],
                "if" => vec!["if", "then", "else"],
                "contains" => vec!["contains", "maxContains", "minContains"],
                "unevaluatedItems" | "unevaluatedProperties" => {
                    let nodes = writers.iter().chain([&reader]);
                    let all: BTreeSet<_> =
                        nodes.flat_map(|it| it.children.keys().copied()).collect();
                    all.into_iter().collect()
                }
                _ => continue,
            };
            let mut holds = false;
            for writer in writers {
                holds = holds || self.have_equal(&group, reader, writer)?;
            }
            compatible &= holds;
        }
        Ok(compatible)
    }

    fn have_equal(&mut self, keywords: &[&str], reader: &Node, writer: &Node) -> Verdict {
        for keyword in keywords {
            let has_same_size = reader.each(keyword).count() == writer.each(keyword).count();
            if !has_same_size || reader.assertions.get(*keyword) != writer.assertions.get(*keyword)
            {
                return Ok(false);
            }
            for (name, read) in reader.each(keyword) {
                let Some(written) = writer.named(keyword, name) else { return Ok(false) };
                if !self.are_equal(read, written)? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}

fn types_affected(keyword: &str) -> u8 {
    match keyword {
        "maximum" | "minimum" | "exclusiveMaximum" | "exclusiveMinimum" | "multipleOf" => NUMBER,
        "maxLength" | "minLength" | "pattern" | "format" => STRING,
        "maxItems" | "minItems" | "uniqueItems" | "contains" | "unevaluatedItems" => ARRAY,
        "not" | "if" => ALL_TYPES,
        _ => OBJECT,
    }
}

/// Whether the reader's `enum` and `const` have every value of the writer.
fn lists_all(reader: &Node, writers: &[&Node], types: u8) -> bool {
    let Some(read) = &reader.listed else { return true };
    // With both keywords, `values` has only the constant, which the list may lack.
    let both = ["enum", "const"].map(|keyword| reader.assertions.get(keyword));
    if matches!(both, [Some(Value::Array(list)), Some(constant)] if !list.contains(constant)) {
        return false;
    }
    let is_read = |value: &str| type_of(value) & types == 0 || read.contains(value);
    let mut lists = writers.iter().filter_map(|it| it.listed.as_ref());
    lists.any(|written| written.iter().all(|value| is_read(value)))
        || (types & !(NULL | BOOLEAN) == 0 && ["null", "true", "false"].into_iter().all(is_read))
}

/// Whether the writer's node guarantees the reader's assertion.
fn implies(writer: &Node, keyword: &str, read: &Value) -> bool {
    let own = writer.assertions.get(keyword);
    let is_flagged = own == Some(&Value::Bool(true));
    let order = |keyword: &str| compare(writer.assertions.get(keyword)?, read);
    let within = |keyword: &str, beyond: Ordering| order(keyword).is_some_and(|it| it != beyond);
    match keyword {
        "maximum" => within("maximum", Greater) || within("exclusiveMaximum", Greater),
        "minimum" => within("minimum", Less) || within("exclusiveMinimum", Less),
        // In draft 4, these are flags on the other bound.
        "exclusiveMaximum" | "exclusiveMinimum" if read.is_boolean() => {
            *read == false || is_flagged
        }
        "exclusiveMaximum" if is_flagged => within("maximum", Greater),
        "exclusiveMinimum" if is_flagged => within("minimum", Less),
        "exclusiveMaximum" => within(keyword, Greater) || order("maximum") == Some(Less),
        "exclusiveMinimum" => within(keyword, Less) || order("minimum") == Some(Greater),
        "maxLength" | "maxItems" | "maxProperties" => within(keyword, Greater),
        "minLength" | "minItems" | "minProperties" => within(keyword, Less) || *read == 0,
        "uniqueItems" => *read == false || own == Some(read),
        "multipleOf" => {
            let factors = own.and_then(Value::as_number).zip(read.as_number());
            own == Some(read) || factors.is_some_and(|(written, read)| is_multiple(written, read))
        }
        "dependentRequired" => read.as_object().into_iter().flatten().all(|(name, required)| {
            strings(Some(required)).is_subset(&strings(own.and_then(|it| it.get(name))))
        }),
        _ => own == Some(read),
    }
}

fn compare(left: &Value, right: &Value) -> Option<Ordering> {
    match (left.as_number()?.as_i128(), right.as_number()?.as_i128()) {
        (Some(left), Some(right)) => Some(left.cmp(&right)),
        _ => left.as_f64()?.partial_cmp(&right.as_f64()?),
    }
}
