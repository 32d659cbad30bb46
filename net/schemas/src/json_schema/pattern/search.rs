//! Runs the automaton of a pattern over a string, counts the states that it visits, and can pause.
//!
//! The library's engines can do neither. This one keeps no cache either, so the work depends only on
//! the pattern and the string. It is at most the product of their sizes.

use regex_automata::nfa::thompson::{State, NFA};
use regex_automata::util::look::Look;
use regex_automata::util::primitives::StateID;

use crate::json_schema::reading::Dialect;

pub(in crate::json_schema) struct Pattern {
    /// As the schema has it.
    pub text: String,
    pub(super) automaton: NFA,
    pub(super) variants: Vec<Variant>,
    pub(super) has_dot: bool,
}

/// The pattern in a dialect whose classes differ from those of ECMAScript.
pub(super) struct Variant {
    pub dialect: Dialect,
    /// Otherwise it differs only for text that is not printable ASCII.
    pub has_sets: bool,
    /// `None` if it is too large.
    pub automaton: Option<NFA>,
}

/// The progress of one search, and buffers for the next.
#[derive(Default)]
pub(in crate::json_schema) struct Search {
    at: usize,
    /// The place of the variant that it runs.
    variant: Option<usize>,
    /// The states that the text before `at` leads to, and those that its next byte leads to.
    present: Vec<StateID>,
    next: Vec<StateID>,
    /// For each state, the last round that has visited it. Each byte of each search is a round.
    visited: Vec<u64>,
    round: u64,
}

impl Search {
    pub(crate) fn has_begun(&self) -> bool {
        self.at > 0
    }

    pub(crate) fn reset(&mut self) {
        (self.at, self.variant) = (0, None);
        self.present.clear();
        self.next.clear();
    }
}

impl Pattern {
    pub(super) fn size_bytes(&self) -> usize {
        let automata = self.variants.iter().flat_map(|it| &it.automaton).chain([&self.automaton]);
        self.text.len() + automata.map(NFA::memory_usage).sum::<usize>()
    }

    /// The bits of the dialects in which this text may have another result.
    pub(crate) fn other_dialects(&self, text: &[u8]) -> u8 {
        let differs =
            |it: &Dialect| self.variant(text, *it).is_some() || end_of_line(text, *it) < text.len();
        Dialect::OTHERS.into_iter().filter(differs).map(Dialect::bit).sum()
    }

    /// Whether [`Self::search`] has an automaton for this text. Call it once, before the search.
    pub(crate) fn prepare(&self, text: &[u8], dialect: Dialect, search: &mut Search) -> bool {
        search.variant = self.variant(text, dialect);
        search.variant.is_none_or(|at| self.variants[at].automaton.is_some())
    }

    /// Its place, if it applies to this text.
    fn variant(&self, text: &[u8], dialect: Dialect) -> Option<usize> {
        let is_printable = || text.iter().all(|it| (b' '..=b'~').contains(it));
        self.variants
            .iter()
            .position(|it| it.dialect == dialect && (it.has_sets || !is_printable()))
    }

    /// Whether the pattern matches a part of the text, and the steps that were taken. Without a
    /// result after about `steps_max`, the next call with the same `search` continues.
    pub(crate) fn search(
        &self,
        text: &[u8],
        dialect: Dialect,
        search: &mut Search,
        steps_max: usize,
    ) -> (Option<bool>, usize) {
        let variant = search.variant.and_then(|at| self.variants[at].automaton.as_ref());
        let (automaton, mut steps) = (variant.unwrap_or(&self.automaton), 0);
        let line_end = end_of_line(text, dialect);
        if search.visited.len() < automaton.states().len() {
            search.visited.resize(automaton.states().len(), 0);
        }
        let is_anchored = automaton.is_always_start_anchored();
        let found = loop {
            let is_in_character = text.get(search.at).is_some_and(|it| it & 0xc0 == 0x80);
            if search.at == 0 || !(is_anchored || is_in_character) {
                search.present.push(automaton.start_anchored());
            }
            if advance(automaton, (text, line_end), search, &mut steps) {
                break true;
            }
            if search.at == text.len() || (is_anchored && search.next.is_empty()) {
                break false;
            }
            std::mem::swap(&mut search.present, &mut search.next);
            search.at += 1;
            if steps >= steps_max {
                return (None, steps);
            }
        };
        search.reset();
        (Some(found), steps)
    }

    /// Whether a match may rest on a dot that takes a line break other than `\n`. It does in Python,
    /// but not in ECMAScript and Java.
    pub(crate) fn is_in_doubt(&self, text: &[u8]) -> bool {
        let has_separator = || text.windows(3).any(|it| matches!(it, [0xe2, 0x80, 0xa8 | 0xa9]));
        self.has_dot && (text.contains(&b'\r') || (!text.is_ascii() && has_separator()))
    }
}

/// In Java and Python, `$` also matches before a final line break.
fn end_of_line(text: &[u8], dialect: Dialect) -> usize {
    let breaks: &[&str] = match dialect {
        Dialect::Java => &["\r\n", "\n", "\r", "\u{85}", "\u{2028}", "\u{2029}"],
        Dialect::Python => &["\n"],
        Dialect::EcmaScript | Dialect::Go => &[],
    };
    breaks.iter().find_map(|it| text.strip_suffix(it.as_bytes())).unwrap_or(text).len()
}

/// Follows the present states through the next byte. Returns whether one is a match.
fn advance(
    automaton: &NFA,
    (text, line_end): (&[u8], usize),
    search: &mut Search,
    steps: &mut usize,
) -> bool {
    let Search { at, present, next, visited, round, .. } = search;
    *round += 1;
    while let Some(id) = present.pop() {
        *steps += 1;
        if std::mem::replace(&mut visited[id.as_usize()], *round) == *round {
            continue;
        }
        match automaton.state(id) {
            State::ByteRange { trans } => {
                next.extend(trans.matches(text, *at).then_some(trans.next))
            }
            State::Sparse(transitions) => next.extend(transitions.matches(text, *at)),
            State::Dense(transitions) => next.extend(transitions.matches(text, *at)),
            State::Look { look, next } => {
                let holds = automaton.look_matcher().matches(*look, text, *at)
                    || (*look == Look::End && *at == line_end);
                present.extend(holds.then_some(*next));
            }
            State::Union { alternates } => present.extend_from_slice(alternates),
            State::BinaryUnion { alt1, alt2 } => present.extend([*alt1, *alt2]),
            State::Capture { next, .. } => present.push(*next),
            State::Fail => {}
            State::Match { .. } => return true,
        }
    }
    false
}
