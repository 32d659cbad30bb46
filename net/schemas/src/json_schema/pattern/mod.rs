//! The regular expressions of a JSON schema.
//!
//! They are written for ECMAScript, and run as an automaton, in linear time. A pattern that cannot be
//! run, because of look-around, back-references or its size, does not make the schema invalid. It
//! still counts for compatibility, but whether a string matches it is unknown.

mod search;
mod syntax;

use std::collections::BTreeMap;
use std::sync::Arc;

use regex_automata::nfa::thompson::{WhichCaptures, NFA};
use regex_syntax::ast::ErrorKind;

use super::resources::Place;
use crate::limits::{at_most, Exceeded, Steps};
use crate::SchemaError;
pub(super) use search::{Pattern, Search};

const PATTERN_MAX_BYTES: usize = 4096;
const COMPILED_MAX_BYTES: usize = 1 << 20;
/// For all patterns together.
const TOTAL_MAX_BYTES: usize = 32 << 20;
/// The least that a compilation is charged.
const USE_BYTES: usize = 10_000;
/// The states that a search visits in one step of a comparison.
const STEP_STATES: usize = 256;

#[derive(Default)]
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
        // A Unicode class has up to a thousand ranges, even where it is never compiled.
        let classes = pattern.matches("\\p").count() + pattern.matches("\\P").count();
        self.charge(USE_BYTES * (1 + classes) + 100 * pattern.len())?;
        let automaton = self.compile(pattern, place)?;
        self.charge(automaton.as_ref().map_or(0, NFA::memory_usage))?;
        let has_dot = pattern.replace("\\\\", "").replace("\\.", "").contains('.');
        let compiled =
            automaton.map(|it| Arc::new(Pattern { text: pattern.into(), automaton: it, has_dot }));
        self.compiled.insert(pattern.to_string(), compiled);
        Ok(())
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.compiled.values().flatten().map(|it| it.text.len() + it.automaton.memory_usage()).sum()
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
            let (found, states) = pattern.search(text.as_bytes(), &mut search, STEP_STATES);
            steps.spend(states / STEP_STATES)?;
            if found.is_some() {
                return Ok(found);
            }
        }
    }

    fn compile(&mut self, pattern: &str, place: &Place) -> Result<Option<NFA>, SchemaError> {
        let Some(translated) = syntax::translate(pattern) else { return Ok(None) };
        let tree =
            match regex_syntax::ParserBuilder::new().nest_limit(32).build().parse(&translated) {
                Ok(tree) => tree,
                Err(regex_syntax::Error::Parse(error)) if is_invalid(pattern, error.kind()) => {
                    return Err(
                        place.invalid(format_args!("the pattern is invalid: {}", error.kind()))
                    );
                }
                Err(_) => return Ok(None),
            };
        let config = NFA::config().which_captures(WhichCaptures::None);
        let config = config.nfa_size_limit(Some(COMPILED_MAX_BYTES));
        match NFA::compiler().configure(config).build_from_hir(&tree) {
            Ok(automaton) => Ok(Some(automaton)),
            Err(_) => Ok(self.charge(COMPILED_MAX_BYTES).map(|()| None)?),
        }
    }

    fn charge(&mut self, bytes: usize) -> Result<(), Exceeded> {
        self.total_bytes += bytes;
        at_most(self.total_bytes, TOTAL_MAX_BYTES, "bytes of compiled patterns")
    }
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
