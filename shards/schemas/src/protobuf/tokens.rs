//! Splits Protobuf text into tokens, and reads names, numbers and strings from them.
//!
//! As in Confluent's registry, a name may contain hyphens, a string may span lines, and an unknown
//! escape sequence stands for its second character.

use std::fmt::Display;

use super::Loaded;
use crate::limits::{at_most, check_name, Exceeded};
use crate::SchemaError;

const TOKENS_MAX: usize = 300_000;
const BEFORE_NAMES: [&str; 5] = ["repeated.", "optional.", "required.", "stream.", "extend."];

/// The tokens of all files of a schema so far.
#[derive(Clone, Default)]
pub(super) struct TokenCount(usize);

impl TokenCount {
    pub(super) fn add(&mut self, count: usize) -> Result<(), Exceeded> {
        self.0 += count;
        at_most(self.0, TOKENS_MAX, "Protobuf tokens")
    }
}

pub(super) struct Tokens<'a> {
    /// Each with its line. Comments are left out.
    all: Vec<(&'a str, usize)>,
    position: usize,
}

impl<'a> Tokens<'a> {
    pub(super) fn of(mut rest: &'a str, count: &mut TokenCount) -> Loaded<Tokens<'a>> {
        let mut all = Vec::new();
        let mut line = 1;
        while let Some(first) = rest.chars().next() {
            let unclosed = || SchemaError::invalid(line, "a string or comment is not closed");
            let token;
            (token, rest) = rest.split_at(token_length(rest, first).ok_or_else(unclosed)?);
            let is_comment = first == '#' || (first == '/' && token.len() > 1);
            if !is_comment && !first.is_whitespace() {
                count.add(1)?;
                all.push((token, line));
            }
            line += token.matches('\n').count();
        }
        Ok(Tokens { all, position: 0 })
    }

    /// Empty beyond the end.
    pub(super) fn peek(&self, ahead: usize) -> &'a str {
        self.all.get(self.position + ahead).map_or("", |it| it.0)
    }

    pub(super) fn take(&mut self) -> &'a str {
        let token = self.peek(0);
        self.position += 1;
        token
    }

    /// Takes the next token if it is `expected`.
    pub(super) fn accept(&mut self, expected: &str) -> bool {
        let is_next = self.peek(0) == expected;
        self.position += usize::from(is_next);
        is_next
    }

    pub(super) fn require(&mut self, expected: &str) -> Loaded<()> {
        match self.accept(expected) {
            true => Ok(()),
            false => Err(self.unexpected(&format!("'{expected}'"))),
        }
    }

    /// A name or a number. White space may follow a sign and surround a dot.
    pub(super) fn word(&mut self) -> Loaded<String> {
        let mut word = String::new();
        while self.peek(0).starts_with(is_in_word) {
            word += self.take();
            check_name(&word)?;
            let is_open = word == "-" || (word.ends_with('.') && word.parse::<f64>().is_err());
            if !is_open && !self.peek(0).starts_with('.') {
                break;
            }
        }
        match word.is_empty() {
            true => Err(self.unexpected("a name or number")),
            false => Ok(word),
        }
    }

    pub(super) fn number(&mut self) -> Loaded<i32> {
        let word = self.word()?;
        let number = integer(&word).and_then(|it| it.try_into().ok());
        number.ok_or_else(|| self.error(format!("expected a 32-bit integer, but found '{word}'")))
    }

    /// Adjacent strings are joined. `None` if no string follows.
    pub(super) fn string(&mut self) -> Option<Vec<u8>> {
        let mut bytes: Option<Vec<u8>> = None;
        while self.peek(0).starts_with(['"', '\'']) {
            let quoted = self.take();
            bytes.get_or_insert_default().extend(unescape(&quoted[1..quoted.len() - 1]));
        }
        bytes
    }

    /// A string, with or without quotes.
    pub(super) fn bytes(&mut self) -> Loaded<Vec<u8>> {
        self.string().map_or_else(|| self.word().map(String::into_bytes), Ok)
    }

    /// Bytes that are not UTF-8 are Latin-1, as Java reads their escape sequences.
    pub(super) fn text(&mut self) -> Loaded<String> {
        let text = String::from_utf8(self.bytes()?);
        Ok(text.unwrap_or_else(|it| it.into_bytes().into_iter().map(char::from).collect()))
    }

    pub(super) fn line(&self) -> usize {
        self.all.get(self.position).or(self.all.last()).map_or(1, |it| it.1)
    }

    pub(super) fn error(&self, reason: impl Display) -> SchemaError {
        SchemaError::invalid(self.line(), reason)
    }

    pub(super) fn unexpected(&self, expected: &str) -> SchemaError {
        match self.peek(0) {
            "" => self.error(format!("expected {expected}, but reached end of file")),
            found => self.error(format!("expected {expected}, but found '{found}'")),
        }
    }
}

/// Decimal, hexadecimal or octal.
pub(super) fn integer(word: &str) -> Option<i128> {
    let (sign, digits) = word.strip_prefix('-').map_or((1, word), |digits| (-1, digits));
    let magnitude = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => u64::from_str_radix(&digits[2..], 16),
        [b'0', ..] => u64::from_str_radix(digits, 8).or(digits.parse()),
        _ => digits.parse(),
    };
    Some(sign * i128::from(magnitude.ok()?))
}

pub(super) fn is_in_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | '.' | '-' | '+')
}

/// `None` if the token is not closed.
fn token_length(rest: &str, first: char) -> Option<usize> {
    let until = |ends: fn(char) -> bool| rest.find(ends).or(Some(rest.len()));
    match first {
        '/' if rest.starts_with("/*") => rest[2..].find("*/").map(|at| at + 4),
        _ if first == '#' || rest.starts_with("//") => until(|it| it == '\n'),
        '"' | '\'' => {
            let mut is_escaped = true;
            let ends = |it: char| {
                let ends = it == first && !is_escaped;
                is_escaped = it == '\\' && !is_escaped;
                ends
            };
            rest.find(ends).map(|at| at + 1)
        }
        // A keyword needs no space before a full name, or before a sign.
        _ if BEFORE_NAMES.iter().any(|it| rest.starts_with(it)) => rest.find('.'),
        _ if rest.strip_prefix("to-").is_some_and(|it| it.starts_with(char::is_numeric)) => Some(2),
        _ if is_in_word(first) => until(|it| !is_in_word(it)),
        _ if first.is_whitespace() => until(|it| !it.is_whitespace()),
        _ => Some(first.len_utf8()),
    }
}

pub(super) fn unescape(mut rest: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    while let Some((plain, escape)) = rest.split_once('\\') {
        bytes.extend(plain.bytes());
        let Some(first) = escape.chars().next() else { return bytes };
        let (start, radix, digits_max) = match first {
            '0'..='7' => (0, 8, 3),
            'x' | 'X' => (1, 16, 2),
            'u' => (1, 16, 4),
            'U' => (1, 16, 8),
            _ => (first.len_utf8(), 16, 0),
        };
        let digits = escape[start..].chars().take(digits_max).take_while(|it| it.is_digit(radix));
        let end = start + digits.count();
        match (u32::from_str_radix(&escape[start..end], radix), "abtnvfr".find(first)) {
            (Ok(code), _) if digits_max < 4 => bytes.push(code as u8),
            (Ok(code), _) => bytes.extend(String::from_iter(char::from_u32(code)).bytes()),
            // These control characters have consecutive codes.
            (_, Some(position)) => bytes.push(7 + position as u8),
            _ => bytes.extend(escape[..end].bytes()),
        }
        rest = &escape[end..];
    }
    bytes.extend(rest.bytes());
    bytes
}
