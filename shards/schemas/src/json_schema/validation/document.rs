//! A JSON record as a list of tokens in the order of its text, which point into that text.
//!
//! A value is the position of its token. The members of an object follow it, each as a key and a
//! value. Only strings with escapes are copied. Nothing here recurses.

use ring::digest::{Context, SHA256};

use super::number::Number;
use crate::limits::at_most;
use crate::walk::{invalid, Budget, Walked};
use crate::DataError;

const NESTING_MAX: usize = 1000;
/// Each takes 16 bytes.
const TOKENS_MAX: usize = 8_000_000;
const TOKEN_STEPS: usize = 4;
/// Reading takes one step for this many bytes.
pub(super) const STEP_BYTES: usize = 8;
/// Up to this many keys are compared in pairs, and more are sorted.
const FEW_KEYS: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Null,
    Boolean,
    Object,
    Array,
    String,
    Number,
}

#[derive(Clone, Copy)]
pub(super) struct Token {
    pub kind: Kind,
    /// For a string, that it has no escapes; for a number, no fraction or exponent.
    pub is_plain: bool,
    pub depth: u16,
    start: u32,
    /// The bytes of a scalar, or the items or members of a container.
    pub len: u32,
    /// The token after it and all that it contains.
    pub end: u32,
}

#[derive(Default)]
pub(super) struct Tokens {
    list: Vec<Token>,
    unescaped: Vec<u8>,
    /// The containers that have not ended yet.
    open: Vec<u32>,
    keys: Vec<u32>,
}

#[derive(Clone, Copy)]
pub(super) struct Document<'a> {
    text: &'a [u8],
    list: &'a [Token],
    unescaped: &'a [u8],
}

impl Tokens {
    pub(crate) fn parse(&mut self, text: &[u8], budget: &mut Budget) -> Walked {
        at_most(text.len(), u32::MAX as usize, "bytes in a record").map_err(DataError::from)?;
        budget.spend(text.len() / STEP_BYTES)?;
        crate::walk::text(text).map_err(|_| invalid("the record is not UTF-8"))?;
        self.list.clear();
        self.unescaped.clear();
        self.open.clear();
        let at = if text.starts_with("\u{feff}".as_bytes()) { 3 } else { 0 };
        Parser { tokens: self, text, at, budget }.run()
    }

    /// `text` is what was parsed last.
    pub(crate) fn of<'a>(&'a self, text: &'a [u8]) -> Document<'a> {
        Document { text, list: &self.list, unescaped: &self.unescaped }
    }
}

impl<'a> Document<'a> {
    pub(crate) fn token(self, value: u32) -> Token {
        self.list[value as usize]
    }

    /// The contents of a string, or the text of another scalar.
    pub(crate) fn bytes(self, scalar: u32) -> &'a [u8] {
        let Token { kind, is_plain, start, len, .. } = self.token(scalar);
        let source = if kind == Kind::String && !is_plain { self.unescaped } else { self.text };
        &source[start as usize..][..len as usize]
    }

    pub(crate) fn number(self, value: u32) -> Number {
        Number::parse(self.bytes(value))
    }

    /// Whether it is a number with more digits than are kept.
    pub(crate) fn is_rounded(self, value: u32) -> bool {
        let Token { kind, is_plain, len, .. } = self.token(value);
        let is_exact = || is_plain && matches!(self.number(value), Number::Integer(_));
        kind == Kind::Number && len > 17 && !is_exact()
    }

    /// The items of an array, or the keys of an object.
    pub(crate) fn children(self, container: u32) -> impl Iterator<Item = u32> + 'a {
        let Token { kind, len, .. } = self.token(container);
        let mut next = container + 1;
        (0..len).map(move |_| {
            let end = self.token(next + u32::from(kind == Kind::Object)).end;
            std::mem::replace(&mut next, end)
        })
    }

    /// A number that two values share only if they are equal. That of a long one is a hash.
    pub(crate) fn identity(self, value: u32, budget: &mut Budget) -> Walked<u128> {
        let mut inner = Vec::new();
        for at in (value..self.token(value).end).rev() {
            let Token { kind, len, .. } = self.token(at);
            let width = if kind == Kind::Object { 2 } else { 1 };
            let (form, contents) = match kind {
                Kind::Array | Kind::Object => {
                    budget.spend(32 + 16 * len as usize)?;
                    let first = inner.len() - width * len as usize;
                    if kind == Kind::Object {
                        inner[first..].as_chunks_mut::<2>().0.sort_unstable();
                    }
                    (0, hash(inner.drain(first..).map(u128::to_le_bytes)))
                }
                Kind::Number => match self.number(at) {
                    Number::Integer(exact) => (0, exact as u128),
                    Number::Double(double) => (1, double.to_bits().into()),
                },
                _ if len < 15 => {
                    let bytes = self.bytes(at).iter();
                    (0, bytes.fold(1, |all, byte| all << 8 | u128::from(*byte)))
                }
                _ => (1, hash([self.bytes(at)].into_iter())),
            };
            budget.spend(4 + len as usize / 2)?;
            let identity = contents << 4 | form << 3 | kind as u128;
            if at == value {
                return Ok(identity);
            }
            inner.push(identity);
        }
        unreachable!("a value ends after its own token")
    }
}

fn hash(parts: impl Iterator<Item = impl AsRef<[u8]>>) -> u128 {
    let mut context = Context::new(&SHA256);
    parts.for_each(|it| context.update(it.as_ref()));
    let hash = context.finish();
    u128::from_le_bytes(std::array::from_fn(|at| hash.as_ref()[at]))
}

struct Parser<'a> {
    tokens: &'a mut Tokens,
    text: &'a [u8],
    at: usize,
    budget: &'a mut Budget,
}

impl Parser<'_> {
    fn run(&mut self) -> Walked {
        self.value()?;
        while let Some(&container) = self.tokens.open.last() {
            let Token { kind, len, .. } = self.tokens.list[container as usize];
            if self.skip(if kind == Kind::Array { b']' } else { b'}' }) {
                self.close(container)?;
                continue;
            }
            if len > 0 && !self.skip(b',') {
                return Err(self.expected("a comma or a closing bracket"));
            }
            self.tokens.list[container as usize].len += 1;
            if kind == Kind::Object {
                self.key()?;
            }
            self.value()?;
        }
        self.peek().map_or(Ok(()), |_| Err(self.expected("the end of the record")))
    }

    fn key(&mut self) -> Walked {
        if self.peek() != Some(b'"') {
            return Err(self.expected("a key in double quotes"));
        }
        self.value()?;
        self.skip(b':').then_some(()).ok_or_else(|| self.expected("a colon"))
    }

    /// Reads a scalar, or the beginning of a container.
    fn value(&mut self) -> Walked {
        self.budget.spend(TOKEN_STEPS)?;
        let (first, position) = (self.peek(), self.tokens.list.len());
        let mut token = Token {
            kind: Kind::Null,
            is_plain: true,
            depth: self.tokens.open.len() as u16,
            start: self.at as u32,
            len: 0,
            end: position as u32 + 1,
        };
        match first {
            Some(b'"') => self.string(&mut token)?,
            Some(b'-' | b'0'..=b'9') => self.number(&mut token)?,
            Some(bracket @ (b'[' | b'{')) => {
                token.kind = if bracket == b'[' { Kind::Array } else { Kind::Object };
                self.at += 1;
                self.tokens.open.push(position as u32);
                at_most(self.tokens.open.len(), NESTING_MAX, "levels of nesting")
                    .map_err(DataError::from)?;
            }
            _ => {
                let words =
                    [("null", Kind::Null), ("true", Kind::Boolean), ("false", Kind::Boolean)];
                let found = words.iter().find(|it| self.rest().starts_with(it.0.as_bytes()));
                let (word, kind) = found.ok_or_else(|| self.expected("a value"))?;
                (token.kind, token.len) = (*kind, word.len() as u32);
                self.at += word.len();
            }
        }
        self.tokens.list.push(token);
        Ok(at_most(position + 1, TOKENS_MAX, "JSON keys and values").map_err(DataError::from)?)
    }

    /// Equal keys are an error, because readers would not agree on the value.
    fn close(&mut self, container: u32) -> Walked {
        let Tokens { list, unescaped, open, keys } = &mut *self.tokens;
        open.pop();
        list[container as usize].end = list.len() as u32;
        let document = Document { text: self.text, list, unescaped };
        if document.token(container).kind == Kind::Array {
            return Ok(());
        }
        keys.clear();
        keys.extend(document.children(container));
        let are_equal = |one: u32, other: u32| {
            document.token(one).len == document.token(other).len
                && document.bytes(one) == document.bytes(other)
        };
        let repeated = if keys.len() <= FEW_KEYS {
            (1..keys.len()).find(|at| keys[..*at].iter().any(|it| are_equal(*it, keys[*at])))
        } else {
            self.budget.spend(2 * keys.len() * keys.len().ilog2() as usize)?;
            keys.sort_unstable_by_key(|it| document.bytes(*it));
            (1..keys.len()).find(|at| are_equal(keys[at - 1], keys[*at]))
        };
        let Some(at) = repeated else { return Ok(()) };
        let key = String::from_utf8_lossy(document.bytes(keys[at]));
        Err(invalid(format_args!("the key {key:.100?} appears twice: remove one")))
    }

    fn number(&mut self, token: &mut Token) -> Walked {
        self.accept(b"-");
        if !self.accept(b"0") {
            self.digits()?;
        }
        let whole_end = self.at;
        if self.accept(b".") {
            self.digits()?;
        }
        if self.accept(b"eE") {
            self.accept(b"+-");
            self.digits()?;
        }
        token.kind = Kind::Number;
        (token.is_plain, token.len) = (self.at == whole_end, self.at as u32 - token.start);
        Ok(())
    }

    fn digits(&mut self) -> Walked {
        let count = self.rest().iter().take_while(|it| it.is_ascii_digit()).count();
        self.at += count;
        (count > 0).then_some(()).ok_or_else(|| self.expected("a digit"))
    }

    fn string(&mut self, token: &mut Token) -> Walked {
        let (text, copy_start) = (self.text, self.tokens.unescaped.len());
        self.at += 1;
        loop {
            let is_plain = |it: &&u8| !matches!(it, b'"' | b'\\' | ..b' ');
            let plain = &text[self.at..][..self.rest().iter().take_while(is_plain).count()];
            (token.kind, token.start, token.len) = (Kind::String, self.at as u32, plain.len() as _);
            self.at += plain.len();
            let has_ended = self.accept(b"\"");
            if has_ended && token.is_plain {
                return Ok(());
            }
            token.is_plain = false;
            self.tokens.unescaped.extend_from_slice(plain);
            if has_ended {
                token.start = copy_start as u32;
                token.len = (self.tokens.unescaped.len() - copy_start) as u32;
                return Ok(());
            }
            self.budget.spend(TOKEN_STEPS)?;
            let escaped = self.escape().ok_or_else(|| self.expected("a quote or an escape"))?;
            self.tokens.unescaped.extend_from_slice(escaped.encode_utf8(&mut [0; 4]).as_bytes());
        }
    }

    /// JavaScript writes half a surrogate pair if a string was cut there. That is valid JSON.
    fn escape(&mut self) -> Option<char> {
        if let Some(first) = self.unit_at(self.at) {
            let units = [Some(first), self.unit_at(self.at + 6)].into_iter().flatten();
            let decoded = char::decode_utf16(units).next()?.unwrap_or(char::REPLACEMENT_CHARACTER);
            self.at += 6 * decoded.len_utf16();
            return Some(decoded);
        }
        let [b'\\', letter, ..] = self.rest() else { return None };
        let position = br#""\/bfnrt"#.iter().position(|it| it == letter)?;
        self.at += 2;
        Some(b"\"\\/\x08\x0c\n\r\t"[position].into())
    }

    fn unit_at(&self, at: usize) -> Option<u16> {
        let mut digits = self.text.get(at..at + 6)?.strip_prefix(b"\\u")?.iter();
        digits.try_fold(0, |all, it| Some(all << 4 | char::from(*it).to_digit(16)? as u16))
    }

    fn rest(&self) -> &[u8] {
        &self.text[self.at..]
    }

    /// Consumes the next byte if it is one of these.
    fn accept(&mut self, bytes: &[u8]) -> bool {
        let is_next = self.text.get(self.at).is_some_and(|next| bytes.iter().any(|it| it == next));
        self.at += usize::from(is_next);
        is_next
    }

    /// Consumes white space, and then this byte if it is next.
    fn skip(&mut self, byte: u8) -> bool {
        self.peek();
        self.accept(&[byte])
    }

    fn peek(&mut self) -> Option<u8> {
        while let Some(b' ' | b'\t' | b'\r' | b'\n') = self.text.get(self.at) {
            self.at += 1;
        }
        self.text.get(self.at).copied()
    }

    #[cold]
    fn expected(&self, what: &str) -> Box<DataError> {
        invalid(format_args!("invalid JSON at byte {}: expected {what}", self.at + 1))
    }
}
