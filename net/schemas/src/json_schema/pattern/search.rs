//! Runs the automaton of a pattern over a string, counts the states that it visits, and can pause.
//!
//! The library's engines can do neither. This one keeps no cache either, so the work depends only on
//! the pattern and the string. It is at most the product of their sizes.

use regex_automata::nfa::thompson::{State, NFA};
use regex_automata::util::primitives::StateID;

pub(in crate::json_schema) struct Pattern {
    /// As the schema has it.
    pub text: String,
    pub(super) automaton: NFA,
    pub(super) has_dot: bool,
}

/// The progress of one search, and buffers for the next.
#[derive(Default)]
pub(in crate::json_schema) struct Search {
    at: usize,
    /// The states that the text before `at` leads to, and those that its next byte leads to.
    present: Vec<StateID>,
    next: Vec<StateID>,
    /// For each state, the last round that has visited it. Each byte of each search is a round.
    visited: Vec<u64>,
    round: u64,
}

impl Search {
    pub(crate) fn reset(&mut self) {
        self.at = 0;
        self.present.clear();
        self.next.clear();
    }
}

impl Pattern {
    /// Whether the pattern matches a part of the text, and the steps that were taken. Without a
    /// result after about `steps_max`, the next call with the same `search` continues.
    pub(crate) fn search(
        &self,
        text: &[u8],
        search: &mut Search,
        steps_max: usize,
    ) -> (Option<bool>, usize) {
        let (automaton, mut steps) = (&self.automaton, 0);
        if search.visited.len() < automaton.states().len() {
            search.visited.resize(automaton.states().len(), 0);
        }
        let is_anchored = automaton.is_always_start_anchored();
        let found = loop {
            let is_in_character = text.get(search.at).is_some_and(|it| it & 0xc0 == 0x80);
            if search.at == 0 || !(is_anchored || is_in_character) {
                search.present.push(automaton.start_anchored());
            }
            if self.advance(text, search, &mut steps) {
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

    /// Follows the present states through the next byte. Returns whether one is a match.
    fn advance(&self, text: &[u8], search: &mut Search, steps: &mut usize) -> bool {
        let Search { at, present, next, visited, round } = search;
        *round += 1;
        while let Some(id) = present.pop() {
            *steps += 1;
            if std::mem::replace(&mut visited[id.as_usize()], *round) == *round {
                continue;
            }
            match self.automaton.state(id) {
                State::ByteRange { trans } => {
                    next.extend(trans.matches(text, *at).then_some(trans.next))
                }
                State::Sparse(transitions) => next.extend(transitions.matches(text, *at)),
                State::Dense(transitions) => next.extend(transitions.matches(text, *at)),
                State::Look { look, next } => {
                    let holds = self.automaton.look_matcher().matches(*look, text, *at);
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
}
