//! Decides whether a record has an exact key, or contains a text without regard to case in any script. Pure.
//!
//! For a text, both sides get Unicode's full case folding, so `STRASSE` finds `Straße`. In addition, the dotted
//! and dotless I of Turkish count as `i`. Bytes that are not UTF-8 are compared as they are.
//! A field with JSON escapes is searched twice: as it is written, and with the escapes resolved.

use memchr::memmem::Finder;
use net::records::Record;
use serde_json::Value;

use crate::error::{Error, Result};
use crate::http::query::Query;

const SEARCH_MAX_BYTES: usize = 1024;
/// A field is folded in chunks of this size, because folding can triple its length.
const CHUNK_BYTES: usize = 64 << 10;
const DOT_ABOVE: char = '\u{307}';

/// Recent characters that fold to a single one, each with that one, by their lowest bits.
type Known = [(char, char); 512];

pub(crate) enum Search {
    Text(Box<Text>),
    /// The bytes of a key, and the values that it may have after decoding.
    Key {
        bytes: Vec<u8>,
        decoded: Vec<Value>,
    },
}

pub(crate) struct Text {
    /// Folded, and not empty.
    needle: Finder<'static>,
    in_keys: bool,
    in_values: bool,
    in_headers: bool,
    folded: Vec<u8>,
    known: Box<Known>,
}

impl Search {
    /// None if the request searches for nothing.
    pub(crate) fn of(query: &Query) -> Result<Option<Search>> {
        let places = ["both", "key", "value", "headers", "all", "exact_key", "exact_key_hex"];
        let text = query.text("search").unwrap_or_default();
        if text.len() > SEARCH_MAX_BYTES {
            return Err(Error::invalid("search takes at most 1,024 bytes."));
        }
        Ok(Some(match query.choice("search_in", &places)? {
            "exact_key" | "exact_key_hex" if query.text("search").is_none() => {
                return Err(Error::invalid("Give the key as search."));
            }
            "exact_key" => {
                let decoded = serde_json::from_str(text).into_iter().chain([text.into()]).collect();
                Search::Key { bytes: text.into(), decoded }
            }
            "exact_key_hex" => {
                let digits = String::from_iter(text.split_whitespace());
                let bytes = data_encoding::HEXLOWER_PERMISSIVE.decode(digits.as_bytes());
                let mistake =
                    |_| Error::invalid("Write the key as pairs of hex digits, such as 00 2a.");
                Search::Key { bytes: bytes.map_err(mistake)?, decoded: Vec::new() }
            }
            _ if text.is_empty() => return Ok(None),
            within => Search::Text(Box::new(Text::new(text, within))),
        }))
    }

    /// `json` is that of the key and of the value, which is searched as well as their bytes.
    pub(crate) fn matches(&mut self, record: &Record<'_>, json: [Option<&[u8]>; 2]) -> bool {
        match self {
            Search::Text(text) => text.matches(record, json),
            Search::Key { bytes, decoded } => {
                let value = json[0].and_then(|it| serde_json::from_slice(it).ok());
                record.key == Some(bytes) || value.is_some_and(|it| decoded.contains(&it))
            }
        }
    }
}

impl Text {
    fn new(text: &str, within: &str) -> Text {
        let (mut needle, mut known) = (Vec::new(), Box::new([('\0', '\0'); _]));
        fold(text.as_bytes(), &mut known, &mut needle);
        Text {
            needle: Finder::new(&needle).into_owned(),
            in_keys: matches!(within, "key" | "both" | "all"),
            in_values: matches!(within, "value" | "both" | "all"),
            in_headers: matches!(within, "headers" | "all"),
            folded: Vec::new(),
            known,
        }
    }

    fn matches(&mut self, record: &Record<'_>, decoded: [Option<&[u8]>; 2]) -> bool {
        let pairs = [[record.key, record.value], decoded]
            .map(|[key, value]| [key.filter(|_| self.in_keys), value.filter(|_| self.in_values)]);
        let headers = self.in_headers.then(|| record.headers()).into_iter().flatten();
        let headers = headers.map_while(|it| it.ok()).flat_map(|it| [Some(it.key), it.value]);
        pairs.into_iter().flatten().chain(headers).flatten().any(|field| self.is_in(field))
    }

    fn is_in(&mut self, field: &[u8]) -> bool {
        self.is_in_folded(field) || unescaped(field).is_some_and(|field| self.is_in_folded(&field))
    }

    fn is_in_folded(&mut self, mut rest: &[u8]) -> bool {
        self.folded.clear();
        while !rest.is_empty() {
            // A chunk does not end within a character, and a match may begin in the previous chunk.
            let continuation =
                rest.iter().skip(CHUNK_BYTES).take(3).take_while(|it| **it >> 6 == 2);
            let chunk;
            (chunk, rest) = rest.split_at(rest.len().min(CHUNK_BYTES + continuation.count()));
            self.folded.drain(..self.folded.len().saturating_sub(self.needle.needle().len()));
            fold(chunk, &mut self.known, &mut self.folded);
            if self.needle.find(&self.folded).is_some() {
                return true;
            }
        }
        false
    }
}

/// Appends the folded bytes.
fn fold(bytes: &[u8], known: &mut Known, out: &mut Vec<u8>) {
    if bytes.is_ascii() {
        let start = out.len();
        out.extend_from_slice(bytes);
        return out[start..].make_ascii_lowercase();
    }
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\0'..='\x7f' => out.push(character.to_ascii_lowercase() as u8),
                // These ranges have the scripts of East Asia, which have no case.
                '\u{2e00}'..='\u{a63f}' | '\u{ac00}'..='\u{faff}' => push(character, out),
                _ => fold_letter(character, known, out),
            }
        }
        out.extend_from_slice(chunk.invalid());
    }
}

fn fold_letter(character: char, known: &mut Known, out: &mut Vec<u8>) {
    let known = &mut known[character as usize % known.len()];
    if known.0 == character {
        return push(known.1, out);
    }
    // The way through upper case joins `ß` with `ss`, and `ς` with `σ`.
    let all = character.to_lowercase().flat_map(char::to_uppercase).flat_map(char::to_lowercase);
    for (place, folded) in all.enumerate() {
        *known = if place == 0 && folded != DOT_ABOVE { (character, folded) } else { ('\0', '\0') };
        if folded != DOT_ABOVE || out.last() != Some(&b'i') {
            push(folded, out);
        }
    }
}

fn push(character: char, out: &mut Vec<u8>) {
    out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
}

/// Resolves the escapes `\uXXXX`, `\/`, `\"` and `\\`. None if the field has no backslash.
fn unescaped(field: &[u8]) -> Option<Vec<u8>> {
    memchr::memchr(b'\\', field)?;
    let (mut out, mut rest) = (Vec::with_capacity(field.len()), field);
    while let Some(at) = memchr::memchr(b'\\', rest) {
        out.extend_from_slice(&rest[..at]);
        rest = &rest[at..];
        let units = rest.as_chunks::<6>().0.iter().map_while(|escape| {
            let digits = str::from_utf8(escape.strip_prefix(b"\\u")?).ok()?;
            u16::from_str_radix(digits, 16).ok()
        });
        let (character, length) = match (char::decode_utf16(units).next(), rest) {
            (Some(Ok(character)), _) => (character, 6 * character.len_utf16()),
            (_, [_, escaped @ (b'/' | b'"' | b'\\'), ..]) => (char::from(*escaped), 2),
            _ => ('\\', 1),
        };
        push(character, &mut out);
        rest = &rest[length..];
    }
    out.extend_from_slice(rest);
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finds(text: &str, field: impl AsRef<[u8]>) -> bool {
        Text::new(text, "all").is_in(field.as_ref())
    }

    #[test]
    fn every_character_is_folded_as_its_other_cases_are() {
        let folded = |text: String| {
            let mut out = Vec::new();
            fold(text.as_bytes(), &mut [('\0', '\0'); _], &mut out);
            out
        };
        for character in '\0'..='\u{1ffff}' {
            let others = [character.to_lowercase().collect(), character.to_uppercase().collect()];
            assert!(
                others.map(folded).iter().all(|it| *it == folded(character.into())),
                "{character}"
            );
        }
    }

    #[test]
    fn a_match_may_cross_the_end_of_a_chunk() {
        for padding in CHUNK_BYTES - 12..CHUNK_BYTES + 2 {
            assert!(finds("i𐐨öß", "x".repeat(padding) + "İ𐐀ÖSS"), "{padding}");
        }
    }

    #[test]
    fn escapes_are_searched_as_written_and_resolved() {
        let field = r#"\u00d6z \ud83d\ude00 a\/b \\u00c4 \ud83d \u12 \"#;
        for text in ["öz", r"\U00D6", "😀", "a/b", r"\ud83d \u12 \"] {
            assert!(finds(text, field), "{text}");
        }
        assert!(!finds("ä", field) && !finds("oz", field));
    }
}
