//! Translates a pattern of `java.util.regex` for the `regex` crate.
//!
//! Both accept texts such as `a*+`, `\<` and `[[:alpha:]]`, with other meanings. So nothing is passed
//! through: each character is written as its number, and each class as its ranges. The result holds for
//! texts without line ends. Pure.

use super::{skip, take, until};

/// What the pattern has that cannot be translated.
type Result<T> = std::result::Result<T, &'static str>;

/// Bounds the recursion.
const DEPTH_MAX: usize = 30;
/// The members of the classes that have a name, as pairs of a first and a last character.
const CLASSES: [(&str, &str); 12] = [
    ("d", "09"),
    ("s", "\t\r  "),
    ("w", "09AZ__az"),
    ("Lower", "az"),
    ("Upper", "AZ"),
    ("Alpha", "AZaz"),
    ("Digit", "09"),
    ("Alnum", "09AZaz"),
    ("XDigit", "09AFaf"),
    ("Punct", "!/:@[`{~"),
    ("Space", "\t\r  "),
    ("ASCII", "\0\x7f"),
];

#[derive(Clone, Debug, Default)]
pub(super) struct Translation {
    pub(super) regex: String,
    /// The capturing groups, from number 1.
    pub(super) groups: Vec<Group>,
    pub(super) has_word_boundary: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Group {
    pub(super) name: Option<String>,
    /// In a repetition of a fixed length, Java can keep the text of a round that it has undone.
    pub(super) may_be_stale: bool,
}

/// The translation of a part of the pattern.
struct Piece {
    regex: String,
    may_be_empty: bool,
    /// Whether it has neither alternatives nor a repetition with a varying count.
    is_fixed: bool,
}

/// What a character of the pattern, or an escape, stands for.
enum Member {
    One(char),
    /// In brackets.
    Class(String),
}

struct Reader<'a> {
    rest: &'a str,
    result: Translation,
    ignores_case: bool,
    depth: usize,
}

impl Translation {
    pub(super) fn of(pattern: &str) -> Result<Translation> {
        let (rest, result) = (&*without_quotes(pattern), Translation::default());
        let mut reader = Reader { rest, result, ignores_case: false, depth: 0 };
        let regex = reader.alternatives()?.regex;
        match reader.rest {
            "" => Ok(Translation { regex, ..reader.result }),
            _ => Err("a `)` without a `(`"),
        }
    }
}

/// Writes each character between `\Q` and `\E` as an escape.
fn without_quotes(mut rest: &str) -> String {
    let mut result = String::new();
    loop {
        if skip(&mut rest, r"\Q") {
            let (quoted, after) = rest.split_once(r"\E").unwrap_or((rest, ""));
            result.extend(quoted.chars().map(numbered));
            rest = after;
            continue;
        }
        let Some(character) = take(&mut rest) else { return result };
        result.push(character);
        if character == '\\' {
            result.extend(take(&mut rest));
        }
    }
}

fn numbered(character: char) -> String {
    format!("\\x{{{:x}}}", u32::from(character))
}

impl Reader<'_> {
    fn skip(&mut self, prefix: &str) -> bool {
        skip(&mut self.rest, prefix)
    }

    /// Up to the end of the pattern or of a group.
    fn alternatives(&mut self) -> Result<Piece> {
        let mut all = self.sequence()?;
        if !self.rest.starts_with('|') {
            return Ok(all);
        }
        while self.skip("|") {
            let next = self.sequence()?;
            all.regex += &format!("|{}", next.regex);
            all.may_be_empty |= next.may_be_empty;
        }
        // The crate would read `.*a|.*b` as `.*(a|b)`, which prefers other matches. An alternative
        // that never matches prevents that.
        Ok(Piece { regex: all.regex + "|[a&&b]", is_fixed: false, ..all })
    }

    fn sequence(&mut self) -> Result<Piece> {
        let mut all = Piece { regex: String::new(), may_be_empty: true, is_fixed: true };
        while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
            if self.flags(")") {
                continue;
            }
            let first_group = self.result.groups.len();
            let atom = self.atom()?;
            let next = self.repeated(atom, first_group)?;
            all.regex += &next.regex;
            all.may_be_empty &= next.may_be_empty;
            all.is_fixed &= next.is_fixed;
        }
        Ok(all)
    }

    /// Takes `(?i` or the like, with this end. `s` changes nothing in a text without line ends.
    fn flags(&mut self, end: &str) -> bool {
        let Some(mut rest) = self.rest.strip_prefix("(?") else { return false };
        let (mut is_on, mut ignores_case) = (true, self.ignores_case);
        while !skip(&mut rest, end) {
            match take(&mut rest) {
                Some('-') if is_on => is_on = false,
                Some('i') => ignores_case = is_on,
                Some('s') => {}
                _ => return false,
            }
        }
        (self.rest, self.ignores_case) = (rest, ignores_case);
        true
    }

    fn atom(&mut self) -> Result<Piece> {
        let anchor = |it: &str| Ok(Piece { regex: it.into(), may_be_empty: true, is_fixed: true });
        let regex = match () {
            _ if self.rest.starts_with('(') => return self.group(),
            _ if self.rest.starts_with(['*', '+', '?', '{']) => {
                return Err("a possessive or misplaced quantifier");
            }
            _ if self.skip("^") || self.skip(r"\A") => return anchor("^"),
            _ if self.skip("$") || self.skip(r"\z") || self.skip(r"\Z") => return anchor("$"),
            _ if self.skip(r"\b") => {
                self.result.has_word_boundary = true;
                return anchor(r"(?-u:\b)");
            }
            _ if self.skip(".") => ".".into(),
            _ if self.skip("[") => self.nested(Reader::class)?,
            _ => match self.member()? {
                Member::One(it) => format!("[{}]", self.range(it, it)),
                Member::Class(class) => class,
            },
        };
        Ok(Piece { regex, may_be_empty: false, is_fixed: true })
    }

    fn nested<T>(&mut self, read: fn(&mut Self) -> Result<T>) -> Result<T> {
        self.depth += 1;
        let inner = if self.depth > DEPTH_MAX { Err("too many levels") } else { read(self) };
        self.depth -= 1;
        inner
    }

    fn group(&mut self) -> Result<Piece> {
        const OTHER: &str = "look-around, or another kind of group or flag that is not supported";
        let ignored_case = self.ignores_case;
        let captures = !self.flags(":") && self.skip("(");
        if captures {
            let is_name = |name: &&str| {
                name.starts_with(|it: char| it.is_ascii_alphabetic())
                    && name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_')
            };
            // Java rejects `?P<` and an underscore. They have one meaning, and 0.6.0 accepts them.
            let name = match self.skip("?<") || self.skip("?P<") {
                true => Some(until(&mut self.rest, '>').filter(is_name).ok_or(OTHER)?.to_owned()),
                false if self.rest.starts_with('?') => return Err(OTHER),
                false => None,
            };
            if name.is_some() && self.result.groups.iter().any(|it| it.name == name) {
                return Err("two groups of one name");
            }
            self.result.groups.push(Group { name, may_be_stale: false });
        }
        let inner = self.nested(Reader::alternatives)?;
        self.skip(")").then_some(()).ok_or("a `(` without a `)`")?;
        self.ignores_case = ignored_case;
        let kind = if captures { "" } else { "?:" };
        Ok(Piece { regex: format!("({kind}{})", inner.regex), ..inner })
    }

    /// Takes the quantifier of an atom, if it has one. Its groups begin at `first_group`.
    fn repeated(&mut self, atom: Piece, first_group: usize) -> Result<Piece> {
        let (min, max) = match () {
            _ if self.skip("?") => (0, Some(1)),
            _ if self.skip("*") => (0, None),
            _ if self.skip("+") => (1, None),
            _ if self.skip("{") => self.counts().ok_or("a malformed count in braces")?,
            _ => return Ok(atom),
        };
        let lazy = if self.skip("?") { "?" } else { "" };
        if (min, max) != (0, Some(1)) {
            // Java ends a repetition after an empty round, and the crate tries other rounds first.
            if atom.may_be_empty {
                return Err("a repetition of something that can be empty");
            }
            for group in &mut self.result.groups[first_group..] {
                group.may_be_stale |= atom.is_fixed;
            }
        }
        // The crate would drop the groups of such an atom.
        (max != Some(0)).then_some(()).ok_or("a count of 0")?;
        let most = max.map(|it| it.to_string()).unwrap_or_default();
        Ok(Piece {
            regex: format!("{}{{{min},{most}}}{lazy}", atom.regex),
            may_be_empty: atom.may_be_empty || min == 0,
            is_fixed: atom.is_fixed && max == Some(min),
        })
    }

    fn counts(&mut self) -> Option<(u16, Option<u16>)> {
        let text = until(&mut self.rest, '}').filter(|it| !it.contains('+'))?;
        let (min, max) = text.split_once(',').unwrap_or((text, text));
        let min = min.parse().ok()?;
        match max {
            "" => Some((min, None)),
            _ => Some((min, Some(max.parse().ok().filter(|max| *max >= min)?))),
        }
    }

    /// After its `[`.
    fn class(&mut self) -> Result<String> {
        const INTERSECTION: &str = "an intersection that is not written as [a-z&&[^b]]";
        let negation = if self.skip("^") { "^" } else { "" };
        let mut members = String::new();
        // At the start, `]` is a member.
        while members.is_empty() || !self.skip("]") {
            if self.rest.starts_with("[:") {
                return Err("a class like [:alpha:], which Java writes as \\p{Alpha}");
            } else if self.skip("[") {
                members += &self.nested(Reader::class)?;
            } else if self.skip("&&") {
                let is_plain = negation.is_empty() && !members.is_empty() && self.skip("[");
                is_plain.then_some(()).ok_or(INTERSECTION)?;
                members += &format!("&&{}", self.nested(Reader::class)?);
                self.rest.starts_with(']').then_some(()).ok_or(INTERSECTION)?;
            } else {
                members += &self.members()?;
            }
        }
        Ok(format!("[{negation}{members}]"))
    }

    /// A character, a range or a named class, within a class.
    fn members(&mut self) -> Result<String> {
        let first = match self.member()? {
            Member::One(first) => first,
            Member::Class(class) => return Ok(class),
        };
        if self.rest.starts_with("-]") || self.rest.starts_with("-[") || !self.skip("-") {
            return Ok(self.range(first, first));
        }
        match self.member()? {
            Member::One(last) if first <= last => Ok(self.range(first, last)),
            _ => Err("a malformed range"),
        }
    }

    fn member(&mut self) -> Result<Member> {
        const ESCAPE: &str = "a back reference, or another escape that is not supported";
        let first = take(&mut self.rest).ok_or("a `[` without a `]`")?;
        if first != '\\' {
            return Ok(Member::One(first));
        }
        let letter = take(&mut self.rest).ok_or("a backslash at its end")?;
        let member = match letter {
            'd' | 's' | 'w' | 'D' | 'S' | 'W' => {
                self.named(&letter.to_ascii_lowercase().to_string(), letter)
            }
            'p' | 'P' if self.skip("{") => {
                let name = until(&mut self.rest, '}').filter(|name| name.len() > 1);
                name.and_then(|name| self.named(name, letter))
            }
            'x' if self.skip("{") => until(&mut self.rest, '}').and_then(of_number),
            'x' | 'u' => {
                let split = self.rest.split_at_checked(if letter == 'x' { 2 } else { 4 });
                split.inspect(|it| self.rest = it.1).and_then(|it| of_number(it.0))
            }
            't' => Some(Member::One('\t')),
            'n' => Some(Member::One('\n')),
            'r' => Some(Member::One('\r')),
            _ => (!letter.is_ascii_alphanumeric()).then_some(Member::One(letter)),
        };
        member.ok_or(ESCAPE)
    }

    /// A capital `letter` in the escape negates the class.
    fn named(&self, name: &str, letter: char) -> Option<Member> {
        let pairs = CLASSES.iter().find(|it| it.0 == name)?.1.as_bytes().chunks(2);
        let ranges = String::from_iter(pairs.map(|it| self.range(it[0].into(), it[1].into())));
        let negation = if letter.is_ascii_uppercase() { "^" } else { "" };
        Some(Member::Class(format!("[{negation}{ranges}]")))
    }

    /// Java ignores the case of ASCII letters only.
    fn range(&self, first: char, last: char) -> String {
        let letters = ('A'..='Z').chain('a'..='z');
        let members = letters.filter(|it| self.ignores_case && (first..=last).contains(it));
        let others = members.map(|it| char::from(it as u8 ^ 0x20));
        format!("{}-{}{}", numbered(first), numbered(last), String::from_iter(others))
    }
}

fn of_number(digits: &str) -> Option<Member> {
    let number = u32::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'))?;
    char::from_u32(number).map(Member::One)
}
