//! Translates the syntax of RE2/J into that of the regex crates.
//!
//! The two look alike, but differ in quoting, in classes and in what is literal. So the expression is read by the rules
//! of RE2/J, and every literal character is written as its number. Pure; the time is linear.

use std::collections::BTreeSet;
use std::fmt::Write;

/// The highest count in a repetition.
const REPEAT_MAX: u32 = 1000;
/// The most Unicode classes. Each takes kilobytes before the size of the whole is known.
const UNICODE_CLASSES_MAX: usize = 256;

/// `None` if RE2/J refuses the expression. With `is_ascii`, the result needs to be right for ASCII text only.
pub(super) fn translate(expression: &str, is_ascii: bool) -> Option<String> {
    let (out, names) = Default::default();
    let mut reader =
        Reader { rest: expression, out, is_ascii, names, depth: 0, unicode_classes: 0 };
    let mut has_repeated = false;
    while !reader.rest.is_empty() {
        let repeats = reader.repetition()?;
        match repeats {
            true if has_repeated => return None,
            true => {}
            false => reader.item()?,
        }
        has_repeated = repeats;
    }
    (reader.depth == 0).then_some(reader.out)
}

struct Reader<'a> {
    rest: &'a str,
    out: String,
    is_ascii: bool,
    /// Of the named groups.
    names: BTreeSet<&'a str>,
    /// The number of open groups.
    depth: usize,
    unicode_classes: usize,
}

impl<'a> Reader<'a> {
    fn next(&mut self) -> Option<char> {
        let mut chars = self.rest.chars();
        let next = chars.next()?;
        self.rest = chars.as_str();
        Some(next)
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// The characters at the beginning that fit.
    fn span(&mut self, fits: impl Fn(char) -> bool) -> &'a str {
        let (span, rest) =
            self.rest.split_at(self.rest.find(|it| !fits(it)).unwrap_or(self.rest.len()));
        self.rest = rest;
        span
    }

    /// Copies an operator of repetition, if one is next.
    fn repetition(&mut self) -> Option<bool> {
        let before = self.rest;
        if !(self.eat("*") || self.eat("+") || self.eat("?") || self.eat("{") && self.counts()?) {
            self.rest = before;
            return Some(false);
        }
        self.eat("?");
        self.out.push_str(&before[..before.len() - self.rest.len()]);
        Some(true)
    }

    /// Reads what follows a brace. If these are no counts, the brace is literal.
    fn counts(&mut self) -> Option<bool> {
        let least = self.span(|it| it.is_ascii_digit());
        let most = if self.eat(",") { self.span(|it| it.is_ascii_digit()) } else { least };
        let is_padded = |digits: &str| digits.len() > 1 && digits.starts_with('0');
        if least.is_empty() || is_padded(least) || is_padded(most) || !self.eat("}") {
            return Some(false);
        }
        let least: u32 = least.parse().ok()?;
        let most: u32 = if most.is_empty() { least } else { most.parse().ok()? };
        (least <= most && most <= REPEAT_MAX).then_some(true)
    }

    fn item(&mut self) -> Option<()> {
        if self.eat(r"\Q") {
            let (quoted, rest) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
            self.rest = rest;
            quoted.chars().for_each(|it| self.literal(it));
        } else if let Some(class) = self.named_class()? {
            self.class_of(&class);
        } else if let Some(anchor) = [r"\A", r"\z", r"\b", r"\B"].iter().find(|it| self.eat(it)) {
            let _ = write!(self.out, "(?-u:{anchor})");
        } else {
            match self.next()? {
                '(' => self.group()?,
                ')' => {
                    self.depth = self.depth.checked_sub(1)?;
                    self.out.push(')');
                }
                '[' => self.class()?,
                '\\' => self.escape().map(|it| self.literal(it))?,
                '.' if self.is_ascii => self.out.push_str("[[:ascii:]]"),
                same @ ('|' | '^' | '$' | '.') => self.out.push(same),
                other => self.literal(other),
            }
        }
        Some(())
    }

    fn literal(&mut self, character: char) {
        self.out.push_str(&number_of(character));
    }

    /// Reads what follows an opening parenthesis.
    fn group(&mut self) -> Option<()> {
        let mut flags = String::new();
        if self.eat("?P<") || self.eat("?<") {
            let name = self.span(|it| it.is_ascii_alphanumeric() || it == '_');
            (!name.is_empty() && self.eat(">") && self.names.insert(name)).then_some(())?;
        } else if self.eat("?") {
            flags = self.flags()?;
            if self.eat(")") {
                if !flags.is_empty() {
                    let _ = write!(self.out, "(?{flags})");
                }
                return Some(());
            }
            self.eat(":").then_some(())?;
        }
        self.depth += 1;
        write!(self.out, "(?{flags}:").ok()
    }

    /// Each flag once; switching it off wins.
    fn flags(&mut self) -> Option<String> {
        const FLAGS: &str = "imsU";
        let on = self.span(|it| FLAGS.contains(it));
        let off = match self.eat("-") {
            true => Some(self.span(|it| FLAGS.contains(it))).filter(|off| !off.is_empty())?,
            false => "",
        };
        let set = FLAGS.chars().filter(|it| on.contains(*it) && !off.contains(*it));
        let cleared = FLAGS.chars().filter(|it| off.contains(*it));
        Some(set.chain((!off.is_empty()).then_some('-')).chain(cleared).collect())
    }

    /// Reads what follows an opening bracket.
    fn class(&mut self) -> Option<()> {
        let mut class = String::from(if self.eat("^") { "[^" } else { "[" });
        let mut is_first = true;
        while std::mem::take(&mut is_first) || !self.eat("]") {
            if let Some(named) =
                self.posix_class()?.map_or_else(|| self.named_class(), |it| Some(Some(it)))?
            {
                class.push_str(&named);
                continue;
            }
            let low = self.class_character()?;
            let is_range = !self.rest.starts_with("-]") && self.eat("-");
            let high = if is_range { self.class_character()? } else { low };
            let _ = write!(class, "{}-{}", number_of(low), number_of(high));
        }
        class.push(']');
        self.class_of(&class);
        Some(())
    }

    fn class_of(&mut self, class: &str) {
        let _ = match self.is_ascii {
            true => write!(self.out, "[{class}&&[:ascii:]]"),
            false => write!(self.out, "{class}"),
        };
    }

    fn class_character(&mut self) -> Option<char> {
        match self.next()? {
            '\\' => self.escape(),
            other => Some(other),
        }
    }

    /// `[:alpha:]` within a class, if it is next.
    fn posix_class(&mut self) -> Option<Option<String>> {
        const NAMES: &str =
            "alnum alpha ascii blank cntrl digit graph lower print punct space upper word xdigit";
        let found = self.rest.strip_prefix("[:").and_then(|rest| rest.split_once(":]"));
        let Some((name, rest)) = found else { return Some(None) };
        self.rest = rest;
        let is_known = NAMES.split(' ').any(|it| it == name.strip_prefix('^').unwrap_or(name));
        is_known.then(|| Some(format!("[[:{name}:]]")))
    }

    /// A class of Perl or of Unicode, if one is next.
    fn named_class(&mut self) -> Option<Option<String>> {
        let Some(&[b'\\', letter]) = self.rest.as_bytes().first_chunk() else { return Some(None) };
        let mut is_negated = letter.is_ascii_uppercase();
        let members = match letter.to_ascii_lowercase() {
            b'd' => "0-9",
            b'w' => "0-9A-Za-z_",
            b's' => r"\t\n\f\r\x20",
            b'p' => "",
            _ => return Some(None),
        };
        self.rest = &self.rest[2..];
        let mut members = members.to_owned();
        if members.is_empty() {
            let name = if self.eat("{") {
                is_negated ^= self.eat("^");
                let name = self.span(|it| it.is_ascii_alphabetic() || it == '_');
                self.eat("}").then(|| name.to_owned())?
            } else {
                self.next()?.to_string()
            };
            self.unicode_classes += 1;
            let is_name = name.starts_with(|it: char| it.is_ascii_uppercase());
            (is_name && self.unicode_classes <= UNICODE_CLASSES_MAX).then_some(())?;
            let is_category = name.len() <= 2 && name != "Yi" || name == "Any";
            members = format!(r"\p{{{}={name}}}", if is_category { "gc" } else { "sc" });
        }
        Some(Some(format!("[{}{members}]", if is_negated { "^" } else { "" })))
    }

    /// The character that follows a backslash stands for.
    fn escape(&mut self) -> Option<char> {
        let is_octal = |rest: &str| rest.starts_with(|it: char| it.is_digit(8));
        let code = match self.next()? {
            // A single digit would be a backreference.
            first @ '0'..='7' if first == '0' || is_octal(self.rest) => {
                let mut code = first.to_digit(8)?;
                for _ in 0..2 {
                    if is_octal(self.rest) {
                        code = 8 * code + self.next()?.to_digit(8)?;
                    }
                }
                code
            }
            'x' if self.eat("{") => {
                let digits = self.span(|it| it.is_ascii_hexdigit());
                u32::from_str_radix(digits, 16).ok().filter(|_| self.eat("}"))?
            }
            'x' => 16 * self.next()?.to_digit(16)? + self.next()?.to_digit(16)?,
            'a' => 7,
            't' => 9,
            'n' => 10,
            'v' => 11,
            'f' => 12,
            'r' => 13,
            other if other.is_ascii_alphanumeric() => return None,
            other => other.into(),
        };
        char::from_u32(code)
    }
}

fn number_of(character: char) -> String {
    format!(r"\x{{{:x}}}", u32::from(character))
}
