//! Java's regular expressions and replacements, for the rules that give a principal its name.
//!
//! ACLs are written for the names that Kafka gives, so a result here is Java's or an error. What Java
//! could read or match otherwise is refused: a pattern when it is parsed, and a text when it is matched.
//! Matching is done by the `regex` crate, which never backtracks. Pure.

mod syntax;
#[cfg(test)]
mod tests;

use regex::Regex;

use syntax::Translation;

/// Java's `.` and `$` treat these specially.
const LINE_ENDS: [char; 5] = ['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}'];

#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    anywhere: Regex,
    whole: Regex,
    translation: Translation,
}

/// Java's result for this text is unknown. The login must fail, because a later rule would give
/// another name.
#[derive(Debug)]
pub(crate) struct Undecided;

/// A pattern, and what replaces its matches.
#[derive(Clone, Debug)]
pub(crate) struct Substitution {
    pub(crate) pattern: Pattern,
    /// In the syntax of the `regex` crate.
    replacement: String,
    /// It has `\1`, which is a group in sed and a digit in Java.
    has_escaped_digit: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Case {
    Same,
    Lower,
    Upper,
}

impl Pattern {
    pub(crate) fn parse(text: &str) -> Result<Pattern, String> {
        let wrong = |why: &str| format!("the pattern `{text}` has {why}; rewrite it");
        let translation = Translation::of(text).map_err(wrong)?;
        let built = |text: &str| Regex::new(text).map_err(|_| wrong("too many repetitions"));
        let whole = built(&format!("^(?:{})$", translation.regex))?;
        assert_eq!(whole.captures_len(), translation.groups.len() + 1);
        Ok(Pattern { anywhere: built(&translation.regex)?, whole, translation })
    }

    /// Whether it matches the whole text.
    pub(crate) fn matches(&self, text: &str) -> Result<bool, Undecided> {
        self.check(text).map(|()| self.whole.is_match(text))
    }

    fn check(&self, text: &str) -> Result<(), Undecided> {
        // Java's versions disagree on which other letters belong to a word.
        let has_unknown_words = self.translation.has_word_boundary && !text.is_ascii();
        (!has_unknown_words && !text.contains(LINE_ENDS)).then_some(()).ok_or(Undecided)
    }

    /// Takes the number or the name that follows a `$`.
    fn referred_group(&self, rest: &mut &str) -> Option<usize> {
        let groups = &self.translation.groups;
        if let Some((name, after)) = rest.strip_prefix('{').and_then(|it| it.split_once('}')) {
            *rest = after;
            let named =
                groups.iter().position(|it| it.name.as_deref() == Some(name)).map(|at| 1 + at);
            // Java rejects a number here. It has one meaning, and 0.6.0 accepts it.
            return named.or(name.parse().ok().filter(|number| *number <= groups.len()));
        }
        // Digits belong to the number as long as there is such a group.
        let mut found = None;
        while let Some(digit) = rest.chars().next().and_then(|it| it.to_digit(10)) {
            let number = found.unwrap_or(0) * 10 + digit as usize;
            if number > groups.len() {
                break;
            }
            (found, *rest) = (Some(number), &rest[1..]);
        }
        found
    }
}

impl Substitution {
    pub(crate) fn parse(pattern: &str, text: &str) -> Result<Substitution, String> {
        let wrong = |why: &str| format!("the replacement `{text}` has {why}; rewrite it");
        let (pattern, mut replacement, mut rest) = (Pattern::parse(pattern)?, String::new(), text);
        let mut has_escaped_digit = false;
        while let Some(character) = take(&mut rest) {
            has_escaped_digit |=
                character == '\\' && rest.starts_with(|it: char| it.is_ascii_digit());
            match character {
                '\\' => match take(&mut rest).ok_or_else(|| wrong("a backslash at its end"))? {
                    '$' => replacement += "$$",
                    other => replacement.push(other),
                },
                '$' => {
                    let group = pattern.referred_group(&mut rest);
                    let group = group.ok_or_else(|| wrong("a `$` that refers to no group"))?;
                    if group > 0 && pattern.translation.groups[group - 1].may_be_stale {
                        return Err(wrong("a reference to a group within a repetition"));
                    }
                    replacement += &format!("${{{group}}}");
                }
                other => replacement.push(other),
            }
        }
        Ok(Substitution { pattern, replacement, has_escaped_digit })
    }

    /// What it does, as in Kafka, although its author hardly means that.
    pub(crate) fn surprise(&self, is_global: bool) -> Option<&'static str> {
        let mut after_end = String::new();
        // The text stands for any of which a first match has left nothing.
        if let Some(found) = self.pattern.anywhere.captures_at("a", 1).filter(|_| is_global) {
            found.expand(&self.replacement, &mut after_end);
        }
        let can_end_in_match = self.pattern.anywhere.find("a").is_some_and(|it| !it.is_empty());
        match self.has_escaped_digit {
            true => Some("a replacement has `\\1` or the like, which is the digit itself; write `$1` for a group"),
            false => (can_end_in_match && !after_end.is_empty()).then_some(
                "a pattern also matches the empty text at the end, so its replacement appears twice in the name; begin it with `^`",
            ),
        }
    }

    /// Java's `replaceAll`, or `replaceFirst`. Unlike the `regex` crate's, it also replaces an empty
    /// match right after another one.
    pub(crate) fn apply(&self, text: &str, is_global: bool) -> Result<String, Undecided> {
        self.pattern.check(text)?;
        let (mut result, mut copied, mut from) = (String::new(), 0, 0);
        while let Some(found) = self.pattern.anywhere.captures_at(text, from) {
            let range = found.get(0).expect("group 0 is the match").range();
            result += &text[copied..range.start];
            found.expand(&self.replacement, &mut result);
            (copied, from) = (range.end, range.end);
            match text[from..].chars().next() {
                _ if !is_global => break,
                _ if !range.is_empty() => {}
                None => break,
                // Java continues in the middle of a surrogate pair.
                Some(next) if next.len_utf16() > 1 => return Err(Undecided),
                Some(next) => from += next.len_utf8(),
            }
        }
        Ok(result + &text[copied..])
    }
}

impl Case {
    /// Takes the `L` or `U` at the end of a rule, if there is one.
    pub(crate) fn parse(rest: &mut &str) -> Case {
        match () {
            _ if skip(rest, "L") => Case::Lower,
            _ if skip(rest, "U") => Case::Upper,
            _ => Case::Same,
        }
    }

    pub(crate) fn apply(self, name: String) -> Result<String, Undecided> {
        let is_words = || name.chars().all(|it| it.is_alphabetic() || it == ' ');
        match self {
            Case::Same => Ok(name),
            // A sigma has another form at the end of a word, and Java finds that end otherwise.
            Case::Lower if name.contains('Σ') && !is_words() => Err(Undecided),
            Case::Lower => Ok(name.to_lowercase()),
            Case::Upper => Ok(name.to_uppercase()),
        }
    }
}

/// Takes the prefix, if the text has it.
pub(crate) fn skip(text: &mut &str, prefix: &str) -> bool {
    text.strip_prefix(prefix).map(|rest| *text = rest).is_some()
}

/// Takes the text before `end`, and that character.
pub(crate) fn until<'a>(text: &mut &'a str, end: char) -> Option<&'a str> {
    let (before, after) = text.split_once(end)?;
    *text = after;
    Some(before)
}

fn take(text: &mut &str) -> Option<char> {
    let first = text.chars().next()?;
    *text = &text[first.len_utf8()..];
    Some(first)
}
