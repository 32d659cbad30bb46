//! The regular expressions of a JSON schema.
//!
//! They run as an automaton, in linear time, with the meaning of ECMAScript and of each dialect that differs. A pattern that cannot be
//! run, because of look-around, back-references or its size, does not make the schema invalid. It
//! still counts for compatibility, but whether a string matches it is unknown.

mod search;
mod syntax;
mod variants;

use std::collections::BTreeMap;
use std::sync::Arc;

use regex_automata::nfa::thompson::{WhichCaptures, NFA};
use regex_syntax::ast::ErrorKind;

use super::reading::Dialect;
use super::resources::Place;
use crate::limits::{at_most, Exceeded, Steps};
use crate::SchemaError;
pub(super) use search::{Pattern, Search};
pub(super) use variants::Variants;

const PATTERN_MAX_BYTES: usize = 4096;
const COMPILED_MAX_BYTES: usize = 1 << 20;
/// For all patterns together.
const TOTAL_MAX_BYTES: usize = 32 << 20;
/// The least that a compilation is charged.
const USE_BYTES: usize = 10_000;
/// The states that a search visits in one step of a comparison.
const STEP_STATES: usize = 256;

#[derive(Clone, Default)]
pub(super) struct Patterns {
    /// `None` for a pattern that cannot be run.
    compiled: BTreeMap<String, Option<Arc<Pattern>>>,
    total_bytes: usize,
}

impl Patterns {
    pub(super) fn add(&mut self, pattern: &str, place: &Place) -> Result<(), SchemaError> {
        if self.compiled.contains_key(pattern) {
            return Ok(());
        }
        at_most(pattern.len(), PATTERN_MAX_BYTES, "bytes in a pattern")?;
        self.charge(compilation_bytes(pattern, unicode_classes(pattern)))?;
        let compiled = self.compile(pattern, place)?.map(Arc::new);
        self.compiled.insert(pattern.to_string(), compiled);
        Ok(())
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.compiled.values().flatten().map(|it| it.size_bytes()).sum()
    }

    /// `None` if the pattern cannot be run.
    pub(super) fn find(&self, pattern: &str) -> Option<&Arc<Pattern>> {
        self.compiled.get(pattern)?.as_ref()
    }

    /// `None` if the pattern cannot be run.
    pub(super) fn matches(
        &self,
        pattern: &str,
        text: &str,
        steps: &mut Steps,
    ) -> Result<Option<bool>, Exceeded> {
        steps.spend_on(pattern)?;
        let (Some(pattern), mut search) = (self.find(pattern), Search::default()) else {
            return Ok(None);
        };
        steps.spend(pattern.automaton.states().len() / (16 * STEP_STATES))?;
        loop {
            let input = (text.as_bytes(), Dialect::EcmaScript);
            let (found, states) = search.run(&pattern.automaton, input, STEP_STATES);
            steps.spend(states / STEP_STATES)?;
            if found.is_some() {
                return Ok(found);
            }
        }
    }

    fn compile(&mut self, pattern: &str, place: &Place) -> Result<Option<Pattern>, SchemaError> {
        let Some(translated) = syntax::translate(pattern, Dialect::EcmaScript) else {
            return Ok(None);
        };
        let tree = match parser().parse(&translated) {
            Ok(tree) => tree,
            Err(regex_syntax::Error::Parse(error)) if is_invalid(pattern, error.kind()) => {
                return Err(place.invalid(format_args!("the pattern is invalid: {}", error.kind())));
            }
            Err(_) => return Ok(None),
        };
        let automaton = automaton_of(&tree);
        self.charge(automaton.as_ref().map_or(COMPILED_MAX_BYTES, NFA::memory_usage))?;
        Ok(automaton.map(|automaton| Pattern {
            text: pattern.into(),
            translated,
            number: self.compiled.len(),
            automaton,
            has_dot: pattern.replace("\\\\", "").replace("\\.", "").contains('.'),
        }))
    }

    fn charge(&mut self, bytes: usize) -> Result<(), Exceeded> {
        self.total_bytes += bytes;
        at_most(self.total_bytes, TOTAL_MAX_BYTES, "bytes of compiled patterns")
    }
}

fn parser() -> regex_syntax::Parser {
    regex_syntax::ParserBuilder::new().nest_limit(32).build()
}

fn automaton_of(tree: &regex_syntax::hir::Hir) -> Option<NFA> {
    let config = NFA::config().which_captures(WhichCaptures::None);
    let config = config.nfa_size_limit(Some(COMPILED_MAX_BYTES));
    NFA::compiler().configure(config).build_from_hir(tree).ok()
}

/// A Unicode class has up to a thousand ranges, even where it is never compiled.
fn compilation_bytes(pattern: &str, unicode_classes: usize) -> usize {
    USE_BYTES * (1 + unicode_classes) + 100 * pattern.len()
}

fn unicode_classes(pattern: &str) -> usize {
    pattern.matches("\\p").count() + pattern.matches("\\P").count()
}

/// Whether no dialect accepts the pattern.
fn is_invalid(pattern: &str, error: &ErrorKind) -> bool {
    match error {
        // Release 0.6.0 has stored schemas with a reversed range that begins at `]` or `-`.
        ErrorKind::ClassRangeInvalid => !pattern.contains("]-") && !pattern.contains("--"),
        ErrorKind::ClassUnclosed | ErrorKind::GroupUnclosed | ErrorKind::GroupUnopened => true,
        _ => false,
    }
}
