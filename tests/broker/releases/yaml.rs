//! Reads the subset of YAML in which `console/openapi.yaml` is written.
//!
//! It knows block mappings, block sequences of flow values, and flow collections. All scalars
//! become strings. Anchors, double quotes and trailing comments are not supported.

use serde_json::{Map, Value};

pub fn parse(text: &str) -> Value {
    let has_content = |line: &&str| !line.trim().is_empty() && !line.trim().starts_with('#');
    block(&text.lines().filter(has_content).collect::<Vec<_>>())
}

fn block(lines: &[&str]) -> Value {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let is_item = |line: &str| line.trim_start().starts_with("- ");
    let (depth, is_sequence) = (indent(lines[0]), is_item(lines[0]));
    let entries = lines.chunk_by(|_, next| indent(next) > depth || (!is_sequence && is_item(next)));
    if is_sequence {
        return entries.map(|entry| flow(&mut &entry.concat()[depth + 2..])).collect();
    }
    let pair = |entry: &[&str]| {
        let text = entry.concat();
        let (key, mut rest) = text.split_once(':').expect(&text);
        let value = match entry[0][key.len() + 1..].trim() {
            "" => block(&entry[1..]),
            first if first.starts_with(['{', '[', '\'']) => flow(&mut rest),
            _ => rest.trim().into(),
        };
        (key.trim().trim_matches('\'').to_owned(), value)
    };
    entries.map(pair).collect()
}

fn flow(rest: &mut &str) -> Value {
    if skip(rest, '{') {
        let mut pairs = Map::new();
        while !skip(rest, '}') {
            let key = scalar(rest, &[':']);
            assert!(skip(rest, ':'), "expected a colon before `{rest}`");
            pairs.insert(key, flow(rest));
            skip(rest, ',');
        }
        pairs.into()
    } else if skip(rest, '[') {
        let mut items = Vec::new();
        while !skip(rest, ']') {
            items.push(flow(rest));
            skip(rest, ',');
        }
        items.into()
    } else {
        scalar(rest, &[',', '}', ']']).into()
    }
}

fn scalar(rest: &mut &str, ends: &[char]) -> String {
    // Two quotes in a row stand for one.
    let mut quoted = Vec::new();
    while skip(rest, '\'') {
        let (part, after) = rest.split_once('\'').expect("a closing quote");
        quoted.push(part);
        *rest = after;
    }
    if !quoted.is_empty() {
        return quoted.join("'");
    }
    let (plain, after) = rest.split_at(rest.find(ends).unwrap_or(rest.len()));
    assert!(!plain.is_empty(), "expected a value before `{after}`");
    *rest = after;
    plain.trim().to_owned()
}

fn skip(rest: &mut &str, token: char) -> bool {
    let after = rest.trim_start().strip_prefix(token);
    *rest = after.unwrap_or(rest);
    after.is_some()
}
