//! Translates a pattern of one dialect to the syntax of the regex crate.
//!
//! It rewrites what the two read differently, and leaves all errors to the crate's parser.

use crate::json_schema::reading::Dialect;

/// A character, in any spelling, or a class of them.
struct Atom {
    text: String,
    is_class: bool,
}

/// `None` if the pattern has something that the crate would misread.
pub(super) fn translate(pattern: &str, dialect: Dialect) -> Option<String> {
    let (mut translated, mut rest) = (String::new(), pattern);
    while let Some(next) = take(&mut rest) {
        match next {
            '\\' if rest.starts_with(['b', 'B']) => {
                let flags = if dialect == Dialect::Python { "" } else { "-u" };
                translated += &format!("(?{flags}:\\{})", take(&mut rest)?);
            }
            '\\' => translated += &escape(&mut rest, dialect)?.text,
            '[' => translated += &class(&mut rest, dialect, 0)?,
            // ECMAScript has no flags within a pattern, and folding the case of a class is slow.
            '(' if rest.strip_prefix('?').is_some_and(|it| !it.starts_with([':', '<'])) => {
                return None;
            }
            _ => translated.push(next),
        }
    }
    Some(translated)
}

/// Reads what follows an opening bracket.
fn class(rest: &mut &str, dialect: Dialect, depth: usize) -> Option<String> {
    let mut translated = String::from("[");
    if let Some(after) = rest.strip_prefix('^') {
        (translated, *rest) = ("[^".to_owned(), after);
    }
    // Java and Python read this bracket as a character.
    if rest.starts_with(']') {
        return None;
    }
    while !rest.is_empty() && !rest.starts_with(']') {
        if let Some(part) = set_syntax(rest, dialect, depth) {
            translated += &part?;
            continue;
        }
        let first = atom(rest, dialect)?;
        translated += &first.text;
        let end = rest.strip_prefix('-').filter(|it| !it.is_empty() && !it.starts_with(']'));
        if let Some(end) = end {
            *rest = end;
            let last = atom(rest, dialect)?;
            translated += if first.is_class || last.is_class { "\\-" } else { "-" };
            translated += &last.text;
        }
    }
    translated.extend(take(rest));
    Some(translated)
}

/// Reads an intersection or a nested class of Java, or a POSIX class of Go, if one follows. The crate has them too.
fn set_syntax(rest: &mut &str, dialect: Dialect, depth: usize) -> Option<Option<String>> {
    const DEPTH_MAX: usize = 16;
    let length = match dialect {
        Dialect::Java if rest.starts_with('[') => {
            take(rest);
            return Some((depth < DEPTH_MAX).then(|| class(rest, dialect, depth + 1)).flatten());
        }
        Dialect::Java if rest.starts_with("&&") => 2,
        Dialect::Go if rest.starts_with("[:") => rest[2..].find(":]")? + 4,
        _ => return None,
    };
    let part;
    (part, *rest) = rest.split_at(length);
    Some(Some(part.to_owned()))
}

fn atom(rest: &mut &str, dialect: Dialect) -> Option<Atom> {
    let text = match take(rest)? {
        '\\' => return escape(rest, dialect),
        special @ ('[' | '&' | '~' | '-' | '^') => format!("\\{special}"),
        plain => plain.to_string(),
    };
    Some(Atom { text, is_class: false })
}

/// Reads what follows a backslash.
fn escape(rest: &mut &str, dialect: Dialect) -> Option<Atom> {
    let letter = take(rest)?;
    let text = match letter {
        'd' | 'w' | 's' => format!("[{}]", members(letter, dialect)),
        'D' | 'W' | 'S' => format!("[^{}]", members(letter.to_ascii_lowercase(), dialect)),
        'v' if dialect == Dialect::Java => r"[\n-\r\x85\u2028\u2029]".to_owned(),
        'a' | 'b' | 'B' | 'c' => return None,
        '<' | '>' => letter.to_string(),
        // Java's class of this name has more characters than Unicode's.
        'p' | 'P' if rest.starts_with("{Punct}") => return None,
        _ => {
            let length = match letter {
                'p' | 'P' | 'u' | 'x' if rest.starts_with('{') => rest.find('}')? + 1,
                'p' | 'P' => 1,
                'x' => 2,
                'u' => 4,
                _ => 0,
            };
            let argument;
            (argument, *rest) = rest.split_at_checked(length)?;
            format!("\\{letter}{argument}")
        }
    };
    Some(Atom { text, is_class: "dDwWsSpP".contains(letter) })
}

/// Of the class `\d`, `\w` or `\s`.
pub(super) fn members(letter: char, dialect: Dialect) -> &'static str {
    match (letter, dialect) {
        ('d', Dialect::Python) => r"\p{Nd}",
        ('d', _) => "0-9",
        ('w', Dialect::Python) => r"\p{L}\p{N}_",
        ('w', _) => "0-9A-Za-z_",
        (_, Dialect::EcmaScript) => r"\t-\r\p{Z}\x{feff}",
        (_, Dialect::Java) => r"\t-\r\x20",
        (_, Dialect::Python) => r"\t-\r\x1c-\x1f\x85\p{Z}",
        (_, Dialect::Go) => r"\t\n\f\r\x20",
    }
}

fn take(rest: &mut &str) -> Option<char> {
    let mut characters = rest.chars();
    let first = characters.next();
    *rest = characters.as_str();
    first
}
