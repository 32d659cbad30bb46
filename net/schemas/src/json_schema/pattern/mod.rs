//! The regular expressions of a JSON schema.
//!
//! They run as an automaton, in linear time, with the meaning of ECMAScript and of each dialect that differs. A pattern that cannot be
//! run, because of look-around, back-references or its size, does not make the schema invalid. It
//! still counts for compatibility, but whether a string matches it is unknown.

mod search;
mod syntax;

use std::collections::BTreeMap;
use std::sync::Arc;

use regex_automata::nfa::thompson::{WhichCaptures, NFA};
use regex_syntax::ast::ErrorKind;

use super::reading::Dialect;
use super::resources::Place;
use crate::limits::{at_most, Exceeded, Steps};
use crate::SchemaError;
use search::Variant;
pub(super) use search::{Pattern, Search};

const PATTERN_MAX_BYTES: usize = 4096;
const COMPILED_MAX_BYTES: usize = 1 << 20;
/// For all patterns together.
const TOTAL_MAX_BYTES: usize = 32 << 20;
/// The same for their variants in other dialects. Those beyond it are not compiled.
const VARIANTS_MAX_BYTES: usize = 8 << 20;
/// The least that a compilation is charged.
const USE_BYTES: usize = 10_000;
/// The states that a search visits in one step of a comparison.
const STEP_STATES: usize = 256;

#[derive(Clone, Default)]
pub(super) struct Patterns {
    /// `None` for a pattern that cannot be run.
    compiled: BTreeMap<String, Option<Arc<Pattern>>>,
    total_bytes: usize,
    variant_bytes: usize,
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
        let compiled = automaton.map(|automaton| {
            let variants = Dialect::OTHERS.into_iter();
            let variants = variants.filter_map(|it| self.variant(pattern, it, classes)).collect();
            Arc::new(Pattern { text: pattern.into(), automaton, variants, has_dot })
        });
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
            let (found, states) =
                pattern.search(text.as_bytes(), Dialect::EcmaScript, &mut search, STEP_STATES);
            steps.spend(states / STEP_STATES)?;
            if found.is_some() {
                return Ok(found);
            }
        }
    }

    fn compile(&mut self, pattern: &str, place: &Place) -> Result<Option<NFA>, SchemaError> {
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
        match automaton_of(&tree) {
            Some(automaton) => Ok(Some(automaton)),
            None => Ok(self.charge(COMPILED_MAX_BYTES).map(|()| None)?),
        }
    }

    /// `None` if the dialect reads the pattern as ECMAScript does, or cannot read it.
    fn variant(&mut self, pattern: &str, dialect: Dialect, classes: usize) -> Option<Variant> {
        let translated = syntax::translate(pattern, dialect)?;
        if Some(&translated) == syntax::translate(pattern, Dialect::EcmaScript).as_ref() {
            return None;
        }
        let has_sets = dialect != Dialect::Python && has_sets(pattern);
        let shorthands = translated.matches("\\p").count();
        self.variant_bytes += USE_BYTES * (1 + classes.max(shorthands)) + 100 * pattern.len();
        if self.variant_bytes > VARIANTS_MAX_BYTES {
            return Some(Variant { dialect, has_sets, automaton: None });
        }
        let automaton = automaton_of(&parser().parse(&translated).ok()?);
        self.variant_bytes += automaton.as_ref().map_or(COMPILED_MAX_BYTES, NFA::memory_usage);
        Some(Variant { dialect, has_sets, automaton })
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

/// Whether a class has a bracket or an intersection in it.
fn has_sets(pattern: &str) -> bool {
    syntax::translate(pattern, Dialect::EcmaScript)
        .is_some_and(|it| it.contains("\\[") || it.contains("\\&\\&"))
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
