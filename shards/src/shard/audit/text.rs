//! Shortens the description of a change for the audit log, without copying what is left out. Pure.
//!
//! Each quoted string is cut by itself, so that a long name or value hides nothing that follows it. A cut ends with `…`.

use std::fmt::{self, Debug, Write};

use net::audit::{json, Value};

/// Their values are shown without them.
const WRAPPERS: [&str; 2] = ["Some", "Limit"];
const STRING_MAX_CHARS: usize = 255;
/// Enough for all configurations of a topic.
pub(crate) const TEXT_MAX_BYTES: usize = 16 << 10;

/// One change of a configuration, as a detail of an event.
pub(crate) fn setting(operation: &str, name: &str, value: Option<&str>) -> Value {
    json!({ "operation": operation, "name": name, "value": shown(name, value) })
}

/// No setting here is a secret, but a client may send one of Kafka's.
pub(crate) fn shown<'a>(name: &str, value: Option<&'a str>) -> &'a str {
    let is_secret =
        ["password", "secret", "jaas", "keystore.key"].iter().any(|it| name.contains(it));
    if is_secret {
        "(not shown)"
    } else {
        value.unwrap_or_default()
    }
}

pub(crate) fn described(what: &dyn Debug) -> String {
    let mut short = Short::default();
    if write!(short, "{what:?}").is_err() {
        short.text.push('…');
    }
    short.text
}

#[derive(Default)]
struct Short {
    text: String,
    /// How many characters the current string has had, an escaped one counting once.
    quoted: Option<usize>,
    after_backslash: bool,
    /// For each open parenthesis, whether it is that of a wrapper.
    open: Vec<bool>,
}

impl Short {
    fn push_unquoted(&mut self, it: char) {
        if it == '(' {
            let start = self.text.trim_end_matches(char::is_alphabetic).len();
            let is_wrapper = WRAPPERS.contains(&&self.text[start..]);
            self.open.push(is_wrapper);
            if is_wrapper {
                return self.text.truncate(start);
            }
        }
        if it != ')' || self.open.pop() != Some(true) {
            self.text.push(it);
        }
    }
}

impl Write for Short {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for it in text.chars() {
            let is_escaped = std::mem::take(&mut self.after_backslash);
            self.after_backslash = it == '\\' && !is_escaped;
            self.quoted = match self.quoted {
                None => (it == '"').then_some(0),
                Some(_) if it == '"' && !is_escaped => None,
                Some(count) => Some(count + usize::from(!is_escaped)),
            };
            match self.quoted {
                None => self.push_unquoted(it),
                Some(..=STRING_MAX_CHARS) => self.text.push(it),
                Some(count) if count == STRING_MAX_CHARS + 1 && !is_escaped => self.text.push('…'),
                Some(_) => {}
            }
            if self.text.len() > TEXT_MAX_BYTES {
                return Err(fmt::Error);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_no_wrappers_but_strings_stay_unchanged() {
        let text = described(&Some((format_args!("Some(Limit(1.5))"), Some("Some(a)"))));
        assert_eq!(text, r#"(1.5, "Some(a)")"#);
    }

    #[test]
    fn a_long_string_hides_nothing_after_it() {
        assert_eq!(described(&("a\"b", 1)), r#"("a\"b", 1)"#);
        let quotes = described(&("\"".repeat(9000), "last"));
        assert_eq!(quotes, format!(r#"("{}…", "last")"#, r#"\""#.repeat(255)));
        let many = described(&vec![7; 100_000]);
        assert!(many.len() < TEXT_MAX_BYTES + 8 && many.ends_with('…'));
    }
}
