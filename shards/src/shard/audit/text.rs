//! The plain text of a change for the audit log, shortened without copying what is left out. Pure.
//!
//! Text from a client is always [`quoted`], which escapes it. Each quoted string is cut by itself, so
//! that a long name or value hides nothing that follows it. A cut ends with `…`.

use std::fmt::{self, Display, Write};

use net::audit::{json, Value};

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

/// The same change as text, such as `set "retention.ms"="8"`.
pub(crate) fn setting_text(operation: &str, name: &str, value: Option<&str>) -> impl Display {
    fmt::from_fn(move |f| {
        write!(f, "{operation} {}", quoted(name))?;
        match value {
            Some(_) => write!(f, "={}", quoted(shown(name, value))),
            None => Ok(()),
        }
    })
}

/// In double quotes, with quotes, backslashes and control characters escaped.
pub(crate) fn quoted(text: &str) -> impl Display {
    fmt::from_fn(move |f| write!(f, "{text:?}"))
}

/// Separated by commas, or `none`.
pub(crate) fn listed(items: impl Iterator<Item: Display> + Clone) -> impl Display {
    fmt::from_fn(move |f| {
        let mut items = items.clone();
        let Some(first) = items.next() else { return f.write_str("none") };
        write!(f, "{first}")?;
        items.try_for_each(|item| write!(f, ", {item}"))
    })
}

pub(crate) fn described(what: &dyn Display) -> String {
    let mut short = Short::default();
    if write!(short, "{what}").is_err() {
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
                None | Some(..=STRING_MAX_CHARS) => self.text.push(it),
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
    fn settings_are_plain_escaped_and_without_secrets() {
        let settings = [
            ("set", "retention.ms", Some("Some(8)\n")),
            ("delete", "a\"b", None),
            ("set", "ssl.key.password", Some("hush")),
        ];
        let texts = settings.iter().map(|(verb, name, value)| setting_text(verb, name, *value));
        assert_eq!(
            described(&listed(texts)),
            r#"set "retention.ms"="Some(8)\n", delete "a\"b", set "ssl.key.password"="(not shown)""#
        );
        assert_eq!(described(&listed(0..0)), "none");
    }

    #[test]
    fn a_long_string_hides_nothing_after_it() {
        assert_eq!(described(&format_args!("{}, 1", quoted("a\"b"))), r#""a\"b", 1"#);
        let long = "\"".repeat(9000);
        let quotes = described(&listed([&*long, "last"].into_iter().map(quoted)));
        assert_eq!(quotes, format!(r#""{}…", "last""#, r#"\""#.repeat(255)));
        let many = described(&listed(std::iter::repeat_n(7, 100_000)));
        assert!(many.len() < TEXT_MAX_BYTES + 8 && many.ends_with('…'));
    }
}
