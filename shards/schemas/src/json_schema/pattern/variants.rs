//! The patterns of a schema in the other dialects than ECMAScript, as far as those differ.
//!
//! Only validation builds them, and it looks at them only after the default reading has failed.

use regex_automata::nfa::thompson::NFA;
use regex_automata::util::look::Look;

use super::search::{end_of_line, has_next_line};
use super::{automaton_of, parser, Pattern, Patterns, Search, COMPILED_MAX_BYTES};
use super::{compilation_bytes, syntax, unicode_classes};
use crate::json_schema::reading::Dialect;

/// For all variants together. Those beyond it are not compiled.
const VARIANTS_MAX_BYTES: usize = 8 << 20;

/// Each `u8` is a set of dialects.
#[derive(Default)]
pub(in crate::json_schema) struct Variants {
    /// By the number of the pattern.
    lists: Vec<Vec<Variant>>,
    charged_bytes: usize,
    /// The dialects that may differ for printable ASCII, and for other text.
    for_printable: u8,
    for_unprintable: u8,
    has_end: bool,
    has_dot: bool,
}

/// A pattern in a dialect whose classes differ from those of ECMAScript.
struct Variant {
    dialect: Dialect,
    /// Otherwise it differs only for text that is not printable ASCII.
    has_sets: bool,
    /// `None` if it is too large.
    automaton: Option<NFA>,
}

impl Variants {
    pub(crate) fn new(patterns: &Patterns) -> Variants {
        let mut variants = Variants::default();
        variants.lists.resize_with(patterns.compiled.len(), Vec::new);
        for pattern in patterns.compiled.values().flatten() {
            variants.has_end |= pattern.automaton.look_set_any().contains(Look::End);
            variants.has_dot |= pattern.has_dot;
            for dialect in Dialect::OTHERS {
                variants.add(pattern, dialect);
            }
        }
        variants
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.lists.iter().flatten().flat_map(|it| &it.automaton).map(NFA::memory_usage).sum()
    }

    /// Whether every dialect reads all patterns as ECMAScript does.
    pub(crate) fn is_empty(&self) -> bool {
        self.for_unprintable == 0 && !self.has_end && !self.has_dot
    }

    /// The dialects in which a pattern may have another result for this text.
    pub(crate) fn dialects(&self, text: &[u8]) -> u8 {
        if is_printable(text) {
            return self.for_printable;
        }
        let differs = |it: &Dialect| {
            (self.has_end && end_of_line(text, *it) < text.len())
                || (self.has_dot && *it == Dialect::Java && has_next_line(text))
        };
        let dialects = Dialect::OTHERS.into_iter().filter(differs);
        dialects.fold(self.for_unprintable, |all, it| all | it.bit())
    }

    /// The automaton for a new or paused search. `None` if it is too large.
    pub(crate) fn automaton<'a>(
        &'a self,
        pattern: &'a Pattern,
        (text, dialect): (&[u8], Dialect),
        search: &mut Search,
    ) -> Option<&'a NFA> {
        if dialect == Dialect::EcmaScript {
            return Some(&pattern.automaton);
        }
        let list = &self.lists[pattern.number];
        if !search.has_begun() {
            let applies = |it: &Variant| it.has_sets || !is_printable(text);
            search.variant = list.iter().position(|it| it.dialect == dialect && applies(it));
        }
        search.variant.map_or(Some(&pattern.automaton), |at| list[at].automaton.as_ref())
    }

    /// Adds nothing if the dialect reads the pattern as ECMAScript does, or cannot read it.
    fn add(&mut self, pattern: &Pattern, dialect: Dialect) {
        let usual = &pattern.translated;
        let Some(own) = syntax::translate(&pattern.text, dialect).filter(|it| it != usual) else {
            return;
        };
        self.charged_bytes += compilation_bytes(&pattern.text, unicode_classes(&own));
        let mut automaton = None;
        if self.charged_bytes <= VARIANTS_MAX_BYTES {
            let Ok(tree) = parser().parse(&own) else { return };
            automaton = automaton_of(&tree);
            self.charged_bytes += automaton.as_ref().map_or(COMPILED_MAX_BYTES, NFA::memory_usage);
        }
        // A class has a bracket or an intersection in it.
        let has_sets =
            dialect != Dialect::Python && (usual.contains("\\[") || usual.contains("\\&\\&"));
        self.for_printable |= if has_sets { dialect.bit() } else { 0 };
        self.for_unprintable |= dialect.bit();
        self.lists[pattern.number].push(Variant { dialect, has_sets, automaton });
    }
}

fn is_printable(text: &[u8]) -> bool {
    text.iter().all(|it| (b' '..=b'~').contains(it))
}
