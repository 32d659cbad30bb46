//! Looks at the text of a schema before a parser does, or after one has failed.
//!
//! It assumes nothing about the text, and never decides whether a schema is valid.

use crate::json::Json;
use crate::{Format, SchemaError};

/// Replaces `//` and `/* */` comments with spaces, so that lines and columns stay the same.
pub(crate) fn without_comments(text: &str) -> String {
    let (mut kept, mut rest, mut in_string) = (String::new(), text, false);
    while let Some(first) = rest.chars().next() {
        let comment_bytes = match rest.as_bytes() {
            [b'/', b'/', ..] if !in_string => rest.find('\n').unwrap_or(rest.len()),
            [b'/', b'*', ..] if !in_string => match rest[2..].find("*/") {
                Some(end) => end + 4,
                None => break,
            },
            _ => 0,
        };
        let is_escape = rest.starts_with("\\\"") || rest.starts_with("\\\\");
        if comment_bytes > 0 {
            kept.extend(
                rest.bytes().take(comment_bytes).map(|it| if it == b'\n' { '\n' } else { ' ' }),
            );
            rest = &rest[comment_bytes..];
        } else {
            let taken;
            (taken, rest) = rest.split_at(first.len_utf8() + usize::from(is_escape));
            kept.push_str(taken);
            in_string ^= first == '"';
        }
    }
    kept + rest
}

/// Adds the likely cause to the error of a schema that seems to have another format.
pub(crate) fn suggest_format(error: SchemaError, format: Format, text: &str) -> SchemaError {
    let SchemaError::Invalid { line, reason } = &error else { return error };
    let Some(likely) = guess_format(text).filter(|it| *it != format) else { return error };
    let (given, likely) = (format.name(), likely.name());
    let hint = format!("if the schema is not {given}, set its type (schemaType) to {likely}");
    SchemaError::Invalid { line: *line, reason: format!("{reason}; {hint}") }
}

fn guess_format(text: &str) -> Option<Format> {
    let text = without_comments(text);
    let Ok(json) = Json::parse(&text) else {
        let words = ["syntax", "package", "import", "option", "message", "enum"];
        return words
            .iter()
            .any(|it| text.trim_start().starts_with(it))
            .then_some(Format::Protobuf);
    };
    match json.get("type").and_then(Json::as_str) {
        Some("record" | "enum" | "fixed" | "map") => Some(Format::Avro),
        Some("object" | "integer" | "number") => Some(Format::Json),
        _ => json.get("$schema").or(json.get("properties")).map(|_| Format::Json),
    }
}
