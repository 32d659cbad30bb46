//! Java's properties files, as Kafka's brokers and tools read them.
//!
//! A file in UTF-8 or UTF-16 is read as such. Other bytes are ISO 8859-1, as in Java. Pure.

use encoding_rs::{Encoding, UTF_8};
use java_properties::{LineContent, PropertiesIter};

use super::text;

/// One key of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Property {
    pub name: String,
    /// None if it has a malformed escape.
    pub value: Option<String>,
    /// What follows `NAME=` on its line, for kcat's keys, in which a backslash is no escape.
    pub literal: Option<String>,
    /// 1-based.
    pub line: usize,
}

pub(crate) const ESCAPE_ADVICE: &str = "a backslash begins an escape here; write two for one";

/// In the order of their lines. Of two with one name, the later one counts.
pub(crate) fn parse(bytes: &[u8]) -> Vec<Property> {
    let (mut found, mut seen) = (with_repeats(bytes), std::collections::BTreeSet::new());
    found.reverse();
    found.retain(|property| seen.insert(property.name.clone()));
    found.reverse();
    found
}

/// Also those that a later line replaces.
pub(crate) fn with_repeats(bytes: &[u8]) -> Vec<Property> {
    let text = decode(bytes);
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    let mut found: Vec<Property> = Vec::new();
    for read in PropertiesIter::new_with_encoding(text.as_bytes(), UTF_8) {
        let line = read.as_ref().map_or_else(|it| it.line_number(), |it| Some(it.line_number()));
        let Some(line) = line else { break };
        let written = lines.get(line - 1).copied().unwrap_or_default();
        let (left, right) = written.split_once('=').unwrap_or((written, ""));
        let (name, value) = match read.map(LineContent::from) {
            Ok(LineContent::KVPair(name, value)) => (name, Some(value.trim().to_owned())),
            Err(_) if !written.starts_with(['#', '!']) => (left.trim().to_owned(), None),
            _ => continue,
        };
        let is_whole = left.trim() == name && !right.ends_with('\\');
        let literal = is_whole.then(|| right.trim().to_owned());
        found.push(Property { name, value, literal, line });
    }
    found
}

/// Java writes ISO 8859-1, and an editor may since have added UTF-8 to the same file.
fn decode(bytes: &[u8]) -> String {
    if Encoding::for_bom(bytes).is_some_and(|(encoding, _length)| encoding != UTF_8) {
        return text::decode(bytes);
    }
    let characters = bytes.utf8_chunks().flat_map(|chunk| {
        chunk.valid().chars().chain(chunk.invalid().iter().copied().map(char::from))
    });
    text::decode(String::from_iter(characters).as_bytes())
}

/// The value of an option in a JAAS line, such as `Module required username="a" password=b;`.
pub(crate) fn jaas_option(line: &str, wanted: &str) -> Option<String> {
    jaas_options(line).find(|(name, _)| *name == wanted).map(|(_, value)| value)
}

/// The names and values of all options of a JAAS line.
pub(crate) fn jaas_options(mut rest: &str) -> impl Iterator<Item = (&str, String)> {
    std::iter::from_fn(move || {
        let (before, after) = rest.split_once('=')?;
        let (value, next) = jaas_value(after.trim_start())?;
        rest = next;
        Some((before.split_whitespace().next_back().unwrap_or_default(), value))
    })
}

/// The value at the start, and what follows it. None if its quote is not closed.
fn jaas_value(text: &str) -> Option<(String, &str)> {
    let Some(quote) = text.chars().next().filter(|it| ['"', '\''].contains(it)) else {
        let end = text.find(|it: char| it.is_whitespace() || it == ';').unwrap_or(text.len());
        return Some((text[..end].to_owned(), &text[end..]));
    };
    let (mut value, mut characters) = (String::new(), text[1..].chars());
    loop {
        match characters.next()? {
            '\\' => value.push(characters.next()?),
            end if end == quote => return Some((value, characters.as_str())),
            other => value.push(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_as_java_reads_it() {
        let file =
            b"# C:\\users \xfc\ra=0\rb : x\\:y \r  c 1,\\\r   2\ra = gr\xfcn\\u00df\rd=\\users";
        let read = parse(file);
        let values = read.iter().map(|it| (it.name.as_str(), it.value.as_deref(), it.line));
        assert_eq!(
            Vec::from_iter(values),
            [("b", Some("x:y"), 3), ("c", Some("1,2"), 4), ("a", Some("grünß"), 6), ("d", None, 7)]
        );
        assert_eq!(read[3].literal.as_deref(), Some("\\users"));
    }

    #[test]
    fn options_of_a_login_module_may_have_spaces_quotes_and_escapes() {
        let line = r#"M required note="password=no" username = a password= "b\"; c=d";"#;
        assert_eq!(jaas_option(line, "username").as_deref(), Some("a"));
        assert_eq!(jaas_option(line, "password").as_deref(), Some("b\"; c=d"));
        assert_eq!(jaas_option("M required password=b;", "password").as_deref(), Some("b"));
        assert_eq!(jaas_option("M required password=\"b;", "password"), None);
    }
}
