//! Rust source read as text, for the rules of `layering.rs`.
//!
//! It assumes the layout that rustfmt gives, and parses nothing but comments, literals, brackets and
//! the paths of `use`.

use std::collections::BTreeMap;

/// The code of a file with its test modules, comments and literals blanked; lines are kept.
pub fn shipped(source: &str) -> String {
    let lines = marked_lines(source).into_iter();
    lines.map(|(line, is_test)| if is_test { "\n".into() } else { line + "\n" }).collect()
}

/// How many lines a file has outside of its test modules.
pub fn shipped_lines(source: &str) -> usize {
    marked_lines(source).iter().filter(|(_, is_test)| !is_test).count()
}

/// Each line of code, and whether it belongs to a test module. Such a module need not be last.
fn marked_lines(source: &str) -> Vec<(String, bool)> {
    let code = code_only(source);
    let (mut lines, mut marked, mut is_test) = (code.lines().peekable(), Vec::new(), false);
    while let Some(line) = lines.next() {
        let opens = |next: &&str| next.starts_with("mod ") && next.ends_with('{');
        is_test |= line == "#[cfg(test)]" && lines.peek().is_some_and(opens);
        marked.push((line.to_string(), is_test));
        is_test &= line != "}";
    }
    marked
}

/// The lines on which the code names `path`, also in parts, as `use std::{fs, io};` names `std::fs`.
pub fn mentions(code: &str, path: &str) -> Vec<usize> {
    let mut positions: Vec<usize> = code.match_indices(path).map(|(at, _)| at).collect();
    for (at, _) in code.match_indices("use ") {
        let Some((tree, _)) = code[at + 4..].split_once(';') else { continue };
        let starts_word = !code[..at].ends_with(|c: char| c.is_alphanumeric() || c == '_');
        let is_in_parts = starts_word && !tree.contains(path);
        if is_in_parts && imported(tree).iter().any(|whole| whole.contains(path)) {
            positions.push(at);
        }
    }
    positions.into_iter().map(|at| line_of(code, at)).collect()
}

/// The whole paths of what follows `use`.
fn imported(tree: &str) -> Vec<String> {
    let (mut prefixes, mut paths) = (vec![String::new()], Vec::new());
    for part in tree.split_inclusive(['{', '}', ',']) {
        let prefix = prefixes.last().expect("the braces are balanced");
        let path = format!("{prefix}{}", part.trim_end_matches(['{', '}', ',']).trim());
        if part.ends_with('{') {
            prefixes.push(path);
            continue;
        }
        paths.push(path);
        if part.ends_with('}') {
            prefixes.pop();
        }
    }
    paths
}

/// Blanks comments, strings and characters, so that what is left is code.
pub fn code_only(source: &str) -> String {
    let bytes = source.as_bytes();
    let mut out = String::with_capacity(source.len());
    let mut at = 0;
    while at < bytes.len() {
        let end = literal_or_comment(bytes, at);
        if end == at {
            let width = source[at..].chars().next().map_or(1, char::len_utf8);
            out.push_str(&source[at..at + width]);
            at += width;
            continue;
        }
        let keep_quote = if bytes[at] == b'"' { "\"\"" } else { " " };
        out.push_str(keep_quote);
        out.extend(source[at..end].chars().filter(|c| *c == '\n'));
        at = end;
    }
    out
}

/// The end of the comment or literal that starts at `at`; `at` itself where none does.
fn literal_or_comment(bytes: &[u8], at: usize) -> usize {
    let rest = &bytes[at..];
    let before = at.checked_sub(1).map(|at| bytes[at]);
    let in_word = before.is_some_and(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if rest.starts_with(b"//") {
        return at + rest.iter().position(|byte| *byte == b'\n').unwrap_or(rest.len());
    }
    if rest.starts_with(b"/*") {
        return at + find(&rest[2..], b"*/").map_or(rest.len(), |found| found + 4);
    }
    if rest[0] == b'r' && !in_word {
        let hashes = rest[1..].iter().take_while(|byte| **byte == b'#').count();
        if rest.get(1 + hashes) == Some(&b'"') {
            let close = [b"\"".as_slice(), &vec![b'#'; hashes]].concat();
            let body = 2 + hashes;
            let length = find(&rest[body..], &close).map_or(rest.len(), |f| body + f + close.len());
            return at + length;
        }
    }
    if rest[0] == b'"' {
        return at + quoted(rest, b'"');
    }
    // A character, and not a lifetime: the closing quote comes right after it.
    let is_char = match rest {
        [b'\'', b'\\', ..] => true,
        [b'\'', first, ..] if first.is_ascii() => rest.get(2) == Some(&b'\''),
        [b'\'', ..] => rest.iter().skip(2).take(4).any(|byte| *byte == b'\''),
        _ => false,
    };
    if is_char {
        return at + quoted(rest, b'\'');
    }
    at
}

fn quoted(rest: &[u8], quote: u8) -> usize {
    let mut at = 1;
    while at < rest.len() && rest[at] != quote {
        at += if rest[at] == b'\\' { 2 } else { 1 };
    }
    (at + 1).min(rest.len())
}

fn find(bytes: &[u8], wanted: &[u8]) -> Option<usize> {
    bytes.windows(wanted.len()).position(|window| window == wanted)
}

pub fn line_of(text: &str, position: usize) -> usize {
    text[..position].matches('\n').count() + 1
}

/// Every function with a body: its name, first line, and number of lines.
pub fn functions(code: &str) -> Vec<(String, usize, usize)> {
    let mut found = Vec::new();
    for (position, _) in code.match_indices("fn ") {
        let starts_word = !code[..position].ends_with(|c: char| c.is_alphanumeric() || c == '_');
        let name: String =
            code[position + 3..].chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
        if !starts_word || name.is_empty() {
            continue;
        }
        // The semicolon of an array type does not end the signature.
        let mut arrays = 0;
        let open = code[position..].bytes().position(|byte| {
            arrays += i32::from(byte == b'[') - i32::from(byte == b']');
            arrays == 0 && matches!(byte, b'{' | b';')
        });
        let Some(open) = open.map(|open| position + open) else { continue };
        if code.as_bytes()[open] == b';' {
            continue;
        }
        let mut depth = 0;
        let close = code[open..].bytes().position(|byte| {
            depth += i32::from(byte == b'{') - i32::from(byte == b'}');
            depth == 0
        });
        let end = close.map_or(code.len(), |close| open + close);
        let first = line_of(code, position);
        found.push((name, first, line_of(code, end) - first + 1));
    }
    found
}

#[test]
fn a_path_is_found_in_a_list_of_imports() {
    let code =
        "use std::{\n    io::{self, Read},\n    time::{Duration, Instant},\n};\nuse std::fs;";
    assert_eq!(mentions(code, "std::time::Instant"), [1]);
    assert_eq!(mentions(code, "std::fs"), [5]);
    assert_eq!(mentions(code, "std::io::Duration"), [0; 0]);
}

#[test]
fn code_after_a_test_module_is_shipped() {
    let source = "#[cfg(test)]\nmod tests {\n    use std::fs;\n}\nuse std::env;\n";
    assert_eq!(shipped(source), "\n\n\n\nuse std::env;\n");
    assert_eq!(shipped_lines(source), 1);
}

#[test]
fn a_function_may_have_an_array_in_its_signature() {
    assert_eq!(functions("fn key() -> [u8; 4] {\n}"), [("key".to_string(), 1, 2)]);
}

/// The checks must see code and overlook prose.
#[test]
fn blanking_keeps_code_and_drops_prose() {
    let source = r##"
// HashMap in prose
let a = "HashMap \" {"; let b = r#"HashMap " "#; /* HashMap */ let c = '{';
fn f<'a>(x: &'a str) -> char { '\'' }
use std::collections::HashMap;
"##;
    let code = code_only(source);
    assert_eq!(code.matches("HashMap").count(), 1, "{code}");
    assert_eq!(line_of(&code, code.find("HashMap").unwrap()), 5);
    assert_eq!(functions(&code), [("f".to_string(), 4, 1)]);
    let with_tests = "fn a() {}\n#[cfg(test)]\nmod tests {\n    use std::fs;\n}\n";
    assert!(!shipped(with_tests).contains("std::fs"));
    let lengths: BTreeMap<_, _> = functions("fn one() {\n\n}\nfn two();\nfn three() {}")
        .into_iter()
        .map(|(name, _, lines)| (name, lines))
        .collect();
    assert_eq!(lengths, BTreeMap::from([("one".into(), 3), ("three".into(), 1)]));
}
