//! Text for people: numbers with their nouns, shortened names, and escapes. Pure.
//!
//! The escapes keep the text of clients from controlling a terminal, or from forging a line of a table or a log.

use std::borrow::Cow;
use std::fmt::Display;

/// A number with its noun: `1 ACL`, `2 ACLs`.
pub fn counted<N: Display + PartialEq + From<u8>>(number: N, noun: &str) -> String {
    format!("{number} {noun}{}", if number == N::from(1) { "" } else { "s" })
}

/// As many characters of the text as fit into `max_bytes`.
pub(crate) fn shortened(text: &str, max_bytes: usize) -> &str {
    &text[..text.floor_char_boundary(max_bytes)]
}

/// Control characters, other ends of lines, and the marks that change the direction of writing.
fn is_active(it: char) -> bool {
    it.is_control() || matches!(it, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escaped(text: &str, is_kept: impl Fn(char) -> bool) -> Cow<'_, str> {
    let is_escaped = |it: char| is_active(it) && !is_kept(it);
    if !text.contains(is_escaped) {
        return text.into();
    }
    let mut out = String::with_capacity(text.len());
    for it in text.chars() {
        match is_escaped(it) {
            true => out.extend(it.escape_default()),
            false => out.push(it),
        }
    }
    out.into()
}

/// The text as one line, with escapes such as `\n` and `\u{1b}`.
pub fn line(text: &str) -> Cow<'_, str> {
    escaped(text, |_| false)
}

/// The same for text that may have several lines, and tabs.
pub fn lines(text: &str) -> Cow<'_, str> {
    escaped(text, |it| it == '\n' || it == '\t')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortening_never_splits_a_character() {
        assert_eq!([0, 3, 4, 99].map(|max| shortened("größe", max)), ["", "gr", "grö", "größe"]);
    }

    #[test]
    fn only_what_acts_is_escaped() {
        let text = "größe\\ \u{1b}[2J\u{9b}\u{202e}\r\n";
        assert_eq!(line(text), r"größe\ \u{1b}[2J\u{9b}\u{202e}\r\n");
        assert_eq!(lines("a\n\u{7}"), "a\n\\u{7}");
    }
}
