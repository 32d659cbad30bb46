//! The regular expressions of a JSON schema.
//!
//! They are written for ECMAScript, and run by an engine that takes linear time. A pattern that
//! this engine cannot run, because of look-around, back-references or its size, does not make the
//! schema invalid. It still counts for compatibility, but records are not checked against it.

use std::collections::BTreeMap;

use regex_automata::meta::Regex;
use regex_syntax::ast::ErrorKind;

use super::resources::Place;
use crate::limits::{at_most, Exceeded, Steps};
use crate::SchemaError;

const PATTERN_MAX_BYTES: usize = 4096;
const COMPILED_MAX_BYTES: usize = 1 << 20;
/// For all patterns together.
const TOTAL_MAX_BYTES: usize = 32 << 20;
/// The least that a compilation is charged.
const USE_BYTES: usize = 10_000;
/// What the searches with a usual pattern cache. The engine's limit is 2 MiB.
const CACHED_BYTES: usize = 64 << 10;

#[derive(Default)]
pub(super) struct Patterns {
    /// `None` for a pattern that cannot be run.
    compiled: BTreeMap<String, Option<(String, Regex)>>,
    total_bytes: usize,
}

impl Patterns {
    /// All uses of a `pattern` share one compilation, but boon compiles a key of
    /// `patternProperties` again for each.
    pub(super) fn add(
        &mut self,
        pattern: &str,
        is_key: bool,
        place: &Place,
    ) -> Result<(), SchemaError> {
        if !is_key && self.compiled.contains_key(pattern) {
            return Ok(());
        }
        at_most(pattern.len(), PATTERN_MAX_BYTES, "bytes in a pattern")?;
        // A Unicode class has up to a thousand ranges, even where it is never compiled.
        let classes = pattern.matches("\\p").count() + pattern.matches("\\P").count();
        self.charge(USE_BYTES * (1 + classes) + 100 * pattern.len())?;
        if !self.compiled.contains_key(pattern) {
            let compiled = self.compile(pattern, place)?;
            self.compiled.insert(pattern.to_string(), compiled);
        }
        Ok(self.charge(self.find(pattern).map_or(0, |(_, regex)| regex.memory_usage()))?)
    }

    /// An estimate for them and for boon's copies, with the states that searches have cached.
    pub(super) fn size_bytes(&self) -> usize {
        2 * (self.total_bytes + self.compiled.len() * CACHED_BYTES)
    }

    /// The pattern in the syntax of the regex crate, if it can be run.
    pub(super) fn translated(&self, pattern: &str) -> Option<&str> {
        self.find(pattern).map(|(translated, _)| translated.as_str())
    }

    /// `None` if the pattern cannot be run.
    pub(super) fn matches(
        &self,
        pattern: &str,
        text: &str,
        steps: &mut Steps,
    ) -> Result<Option<bool>, Exceeded> {
        steps.spend_on(pattern)?;
        let Some((_, regex)) = self.find(pattern) else { return Ok(None) };
        // At worst, each byte visits every state.
        steps.spend(text.len().saturating_mul(regex.memory_usage()) / 8192)?;
        Ok(Some(regex.is_match(text)))
    }

    fn find(&self, pattern: &str) -> Option<&(String, Regex)> {
        self.compiled.get(pattern)?.as_ref()
    }

    fn compile(
        &mut self,
        pattern: &str,
        place: &Place,
    ) -> Result<Option<(String, Regex)>, SchemaError> {
        let Some(translated) = translate(pattern) else { return Ok(None) };
        let config = Regex::config().nfa_size_limit(Some(COMPILED_MAX_BYTES));
        let syntax = regex_automata::util::syntax::Config::new().nest_limit(32);
        let error = match Regex::builder().configure(config).syntax(syntax).build(&translated) {
            Ok(regex) => return Ok(Some((translated, regex))),
            Err(error) => error,
        };
        match error.syntax_error() {
            Some(regex_syntax::Error::Parse(error)) if is_invalid_everywhere(error.kind()) => {
                Err(place.invalid(format_args!("the pattern is invalid: {}", error.kind())))
            }
            Some(_) => Ok(None),
            None => Ok(self.charge(COMPILED_MAX_BYTES).map(|()| None)?),
        }
    }

    fn charge(&mut self, bytes: usize) -> Result<(), Exceeded> {
        self.total_bytes += bytes;
        at_most(self.total_bytes, TOTAL_MAX_BYTES, "bytes of compiled patterns")
    }
}

fn is_invalid_everywhere(error: &ErrorKind) -> bool {
    use ErrorKind::{ClassRangeInvalid, ClassUnclosed, GroupUnclosed, GroupUnopened};
    matches!(error, ClassRangeInvalid | ClassUnclosed | GroupUnclosed | GroupUnopened)
}

/// Rewrites what the two syntaxes read differently. boon would replace the classes too, but parses
/// the whole pattern again after each.
fn translate(pattern: &str) -> Option<String> {
    let (mut translated, mut in_class) = (String::new(), false);
    let mut rest = pattern.chars();
    while let Some(it) = rest.next() {
        let ahead = rest.as_str();
        match it {
            '\\' => match rest.next()? {
                'd' => translated.push_str("[0-9]"),
                'D' => translated.push_str("[^0-9]"),
                'w' => translated.push_str("[0-9A-Za-z_]"),
                'W' => translated.push_str("[^0-9A-Za-z_]"),
                's' => translated.push_str(r"[\t-\r\p{Z}\x{feff}]"),
                'S' => translated.push_str(r"[^\t-\r\p{Z}\x{feff}]"),
                'a' | 'c' => return None,
                'b' | 'B' if in_class => return None,
                edge @ ('b' | 'B') => translated.push_str(&format!("(?-u:\\{edge})")),
                plain @ ('<' | '>') => translated.push(plain),
                other => translated.extend(['\\', other]),
            },
            '[' | '&' | '~' if in_class => translated.extend(['\\', it]),
            '-' if in_class && translated.ends_with([']', '-']) => translated.push_str("\\-"),
            '[' if ahead.starts_with(']') || ahead.starts_with("^]") => return None,
            // ECMAScript has no flags within a pattern, and folding the case of a class is slow.
            '(' if !in_class && ahead.starts_with('?') && !ahead[1..].starts_with([':', '<']) => {
                return None;
            }
            _ => {
                in_class = it == '[' || (in_class && it != ']');
                translated.push(it);
            }
        }
    }
    Some(translated)
}
