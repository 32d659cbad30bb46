//! Keeps the meaning of records whose message indexes count the entries that `map<K, V>` implies.
//!
//! Such text gets a last line that says so, and thus means the same wherever it is parsed. Java
//! ignores that line, and keeps its own count. Writing the entries out would change what it reads
//! from JavaScript's serializer and its own, and a record does not tell who wrote it.

use super::tokens::{TokenCount, Tokens};

const MARK: &str = "// Message indexes of this version count the entries of maps, as protoc does.";

/// Marks Protobuf text so that its message indexes count map entries where protoc puts them.
/// `None` if no index depends on that. It takes linear time, and needs no imports.
pub fn pin_message_indexes(text: &str) -> Option<String> {
    let is_affected = text.contains("map") && !is_pinned(text) && has_message_after_map(text);
    is_affected.then(|| format!("{text}\n{MARK}\n"))
}

/// The reverse of [`pin_message_indexes`]. `None` for other text.
pub fn unpinned(text: &str) -> Option<&str> {
    text.trim_end().strip_suffix(MARK)?.strip_suffix('\n')
}

pub(super) fn is_pinned(text: &str) -> bool {
    unpinned(text).is_some()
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
