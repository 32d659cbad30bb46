//! Translates a pattern of ECMAScript to the syntax of the regex crate.
//!
//! It rewrites what the two read differently, and leaves all errors to the crate's parser.

/// A character, in any spelling, or a class of them.
struct Atom {
    text: String,
    is_class: bool,
}

/// `None` if the pattern has something that the crate would misread.
pub(super) fn translate(pattern: &str) -> Option<String> {
    let (mut translated, mut rest) = (String::new(), pattern);
    while let Some(next) = take(&mut rest) {
        match next {
            '\\' if rest.starts_with(['b', 'B']) => {
                translated += &format!("(?-u:\\{})", take(&mut rest)?);
            }
            '\\' => translated += &escape(&mut rest)?.text,
            '[' => translated += &class(&mut rest)?,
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
fn class(rest: &mut &str) -> Option<String> {
    let mut translated = String::from("[");
    if let Some(after) = rest.strip_prefix('^') {
        (translated, *rest) = ("[^".to_owned(), after);
    }
    // Java and Python read this bracket as a character.
    if rest.starts_with(']') {
        return None;
    }
    while !rest.is_empty() && !rest.starts_with(']') {
        let first = atom(rest)?;
        translated += &first.text;
        let end = rest.strip_prefix('-').filter(|it| !it.is_empty() && !it.starts_with(']'));
        if let Some(end) = end {
            *rest = end;
            let last = atom(rest)?;
            translated += if first.is_class || last.is_class { "\\-" } else { "-" };
            translated += &last.text;
        }
    }
    translated.extend(take(rest));
    Some(translated)
}

fn atom(rest: &mut &str) -> Option<Atom> {
    let text = match take(rest)? {
        '\\' => return escape(rest),
        special @ ('[' | '&' | '~' | '-' | '^') => format!("\\{special}"),
        plain => plain.to_string(),
    };
    Some(Atom { text, is_class: false })
}

/// Reads what follows a backslash.
fn escape(rest: &mut &str) -> Option<Atom> {
    let letter = take(rest)?;
    let text = match letter {
        'd' => "[0-9]".to_owned(),
        'D' => "[^0-9]".to_owned(),
        'w' => "[0-9A-Za-z_]".to_owned(),
        'W' => "[^0-9A-Za-z_]".to_owned(),
        's' => r"[\t-\r\p{Z}\x{feff}]".to_owned(),
        'S' => r"[^\t-\r\p{Z}\x{feff}]".to_owned(),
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

fn take(rest: &mut &str) -> Option<char> {
    let mut characters = rest.chars();
    let first = characters.next();
    *rest = characters.as_str();
    first
}
