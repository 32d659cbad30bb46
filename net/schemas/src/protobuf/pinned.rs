//! Keeps the meaning of records whose message indexes count the entries that `map<K, V>` implies.
//!
//! Such text gets a last line that says so, and thus means the same wherever it is parsed. Java
//! ignores that line, so text that was printed from a descriptor also gets its entries written out.
//! An author's text does not, because Java may have written records by its own count of it.

use super::names::entry_name;
use super::tokens::{TokenCount, Tokens};

const MARK: &str = "// Message indexes of this version count the entries of maps, as protoc does.";

/// Rewrites Protobuf text so that its message indexes count map entries where protoc puts them.
/// `None` if no index depends on that. It takes linear time, and needs no imports.
pub fn pin_message_indexes(text: &str) -> Option<String> {
    if !text.contains("map") || is_pinned(text) || !has_message_after_map(text) {
        return None;
    }
    let expanded = with_written_entries(text);
    Some(format!("{}\n{MARK}\n", expanded.as_deref().unwrap_or(text).trim_end()))
}

pub(super) fn is_pinned(text: &str) -> bool {
    text.trim_end().ends_with(MARK)
}

fn has_message_after_map(text: &str) -> bool {
    let Ok(mut tokens) = Tokens::of(text, &mut TokenCount::default()) else { return false };
    let mut has_map = false;
    let mut outer = Vec::new();
    loop {
        match (tokens.take(), tokens.peek(0), tokens.peek(1)) {
            ("", ..) => return false,
            ("{", ..) => outer.push(std::mem::take(&mut has_map)),
            ("}", ..) => has_map = outer.pop().unwrap_or_default(),
            ("map", "<", _) => has_map = true,
            ("message", _, "{") | ("group", _, "=") if has_map => return true,
            _ => {}
        }
    }
}

/// `None` unless the text has the printer's layout: one statement in each line, no comments, and an
/// empty line exactly before each outermost block.
fn with_written_entries(text: &str) -> Option<String> {
    let label = match text.lines().next()? {
        "syntax = \"proto2\";" => "optional ",
        "syntax = \"proto3\";" => "",
        _ => return None,
    };
    let mut expanded = String::new();
    let mut depth = 0_usize;
    for line in text.strip_suffix('\n')?.lines() {
        let statement = line.trim_start_matches(' ');
        let indent = &line[..line.len() - statement.len()];
        let opens = statement.ends_with(" {");
        depth = depth.checked_sub(usize::from(statement == "}"))?;
        let is_statement = opens || statement.ends_with(';') || matches!(statement, "" | "}");
        let has_comment = statement.split('"').next()?.contains('/');
        let is_spaced = expanded.ends_with("\n\n") == (opens && depth == 0);
        if indent.len() != 2 * depth || !is_statement || has_comment || !is_spaced {
            return None;
        }
        depth += usize::from(opens);
        let Some(map) = statement.strip_prefix("map<") else {
            expanded.extend([line, "\n"]);
            continue;
        };
        let (types, field) = map.split_once("> ")?;
        let (key, value) = types.split_once(", ")?;
        let entry = entry_name(field.split_once(" = ")?.0);
        expanded += &format!(
            "{indent}repeated {entry} {field}\n{indent}message {entry} {{ option map_entry = true; \
             {label}{key} key = 1; {label}{value} value = 2; }}\n"
        );
    }
    Some(expanded)
}
