//! Finds the parts of a JSON text without building a tree.
//!
//! A part stays as it was written, with the order of its fields and the digits of its numbers.
//! Strings may contain bytes that are not UTF-8, because `kcat -J` prints binary data that way.

use std::fmt;

use serde::de::{Deserializer as _, IgnoredAny, Visitor};
use serde_json::Deserializer;

use super::NoRecord;
use crate::splitter::UTF8_MARK;

/// Skips white space and byte order marks.
pub(crate) fn skip_blanks(mut text: &[u8]) -> &[u8] {
    while let Some(rest) = text.trim_ascii_start().strip_prefix(UTF8_MARK) {
        text = rest;
    }
    text.trim_ascii_start()
}

/// The first value of `rest`, and what follows it. `rest` is the end of `whole`, and a syntax error
/// counts the bytes of `whole`.
pub(crate) fn next_value<'a>(
    whole: &[u8],
    rest: &'a [u8],
) -> Result<(&'a [u8], &'a [u8]), NoRecord> {
    let text = skip_blanks(rest);
    let mut values = Deserializer::from_slice(text).into_iter::<IgnoredAny>();
    match values.next() {
        Some(Ok(_)) => Ok(text.split_at(values.byte_offset())),
        Some(Err(error)) => {
            let lines =
                text.split_inclusive(|it| *it == b'\n').take(error.line().saturating_sub(1));
            let before = whole.len() - text.len() + lines.map(<[u8]>::len).sum::<usize>();
            Err(NoRecord::Syntax(before + error.column()))
        }
        None => Err(NoRecord::Syntax(whole.len())),
    }
}

/// The elements of a valid array, or the names and values of a valid object in turn.
pub(crate) fn items(mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    // One of `[`, `{`, `,` and `:` precedes each item.
    std::iter::from_fn(move || {
        let item;
        (item, rest) = next_value(rest, rest.trim_ascii_start().get(1..)?).ok()?;
        Some(item)
    })
}

/// The name, with its quotes, and the value of each field of a valid object.
pub(crate) fn members(object: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let mut items = items(object);
    std::iter::from_fn(move || items.next().zip(items.next()))
}

/// The bytes of a string. None for another value, and for half a surrogate pair.
pub(crate) fn string(text: &[u8]) -> Option<Vec<u8>> {
    let inner = text.strip_prefix(b"\"")?.strip_suffix(b"\"")?;
    if !inner.contains(&b'\\') {
        return Some(inner.into());
    }
    match str::from_utf8(text) {
        Ok(text) => serde_json::from_str(text).ok().map(String::into_bytes),
        Err(_) => Deserializer::from_slice(text).deserialize_bytes(AnyBytes).ok(),
    }
}

struct AnyBytes;

impl Visitor<'_> for AnyBytes {
    type Value = Vec<u8>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a string")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
        Ok(bytes.into())
    }
}

/// Whether a string, with its quotes, is this name.
pub(crate) fn is_named(text: &[u8], name: &str) -> bool {
    match text.contains(&b'\\') {
        true => string(text).is_some_and(|text| text == name.as_bytes()),
        false => text.len() == name.len() + 2 && text[1..].starts_with(name.as_bytes()),
    }
}

/// The error for a field with this name, which has its quotes.
pub(crate) fn unknown(name: &[u8]) -> NoRecord {
    NoRecord::Unknown(String::from_utf8_lossy(&name[1..name.len() - 1]).chars().take(100).collect())
}
