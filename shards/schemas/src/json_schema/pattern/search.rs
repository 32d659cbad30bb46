//! Runs the automaton of a pattern over a string, counts the states that it visits, and can pause.
//!
//! The library's engines can do neither. This one keeps no cache either, so the work depends only on
//! the pattern and the string. It is at most the product of their sizes.

use std::sync::LazyLock;

use regex_automata::nfa::thompson::{State, NFA};
use regex_automata::util::look::Look;
use regex_automata::util::primitives::StateID;
use regex_syntax::hir::{Class, ClassUnicode, HirKind};

use crate::json_schema::reading::Dialect;

pub(in crate::json_schema) struct Pattern {
    /// As the schema has it.
    pub text: String,
    /// Its meaning in ECMAScript, in the syntax of the regex crate.
    pub(super) translated: String,
    /// Its place among the patterns of its schema.
    pub(super) number: usize,
    pub(super) automaton: NFA,
    pub(super) has_dot: bool,
}

/// The progress of one search, and buffers for the next.
#[derive(Default)]
pub(in crate::json_schema) struct Search {
    at: usize,
    /// The place of the variant that it runs.
    pub(super) variant: Option<usize>,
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

    /// Whether the automaton matches a part of the text, and the steps that were taken. Without a
    /// result after about `steps_max`, the next call with the same arguments continues.
    pub(crate) fn run(
        &mut self,
        automaton: &NFA,
        (text, dialect): (&[u8], Dialect),
        steps_max: usize,
    ) -> (Option<bool>, usize) {
        let mut steps = 0;
        let line_end = end_of_line(text, dialect);
        if self.visited.len() < automaton.states().len() {
            self.visited.resize(automaton.states().len(), 0);
        }
        let is_anchored = automaton.is_always_start_anchored();
        let found = loop {
            let is_in_character = text.get(self.at).is_some_and(|it| it & 0xc0 == 0x80);
            if self.at == 0 || !(is_anchored || is_in_character) {
                self.present.push(automaton.start_anchored());
            }
            if advance(automaton, (text, line_end), self, &mut steps) {
                break true;
            }
            if self.at == text.len() || (is_anchored && self.next.is_empty()) {
                break false;
            }
            std::mem::swap(&mut self.present, &mut self.next);
            self.at += 1;
            if steps >= steps_max {
                return (None, steps);
            }
        };
        self.reset();
        (Some(found), steps)
    }
}

impl Pattern {
    pub(super) fn size_bytes(&self) -> usize {
        self.text.len() + self.translated.len() + self.automaton.memory_usage()
    }

    /// Whether a match may rest on a dot that takes a line break other than `\n`. It does in Python,
    /// but not in ECMAScript and Java.
    pub(crate) fn is_in_doubt(&self, text: &[u8], dialect: Dialect) -> bool {
        let has_separator = || {
            text.windows(3).any(|it| matches!(it, [0xe2, 0x80, 0xa8 | 0xa9]))
                || (dialect == Dialect::Java && has_next_line(text))
        };
        self.has_dot && (text.contains(&b'\r') || (!text.is_ascii() && has_separator()))
    }
}

/// Only Java takes U+0085 for a line break.
pub(super) fn has_next_line(text: &[u8]) -> bool {
    text.windows(2).any(|it| it == "\u{85}".as_bytes())
}

/// In Java and Python, `$` also matches before a final line break.
pub(super) fn end_of_line(text: &[u8], dialect: Dialect) -> usize {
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
                let holds = match look {
                    Look::End => *at == text.len() || *at == line_end,
                    Look::WordUnicode => is_python_boundary(text, *at) == Some(true),
                    Look::WordUnicodeNegate => is_python_boundary(text, *at) == Some(false),
                    _ => automaton.look_matcher().matches(*look, text, *at),
                };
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

/// Whether Python's `\b` holds here. The library's differs, because its words include combining
/// marks and lack numbers such as `²`. `None` within a character.
#[cold]
fn is_python_boundary(text: &[u8], at: usize) -> Option<bool> {
    static WORD: LazyLock<ClassUnicode> = LazyLock::new(|| {
        let class = format!("[{}]", super::syntax::members('w', Dialect::Python));
        match regex_syntax::parse(&class).map(|it| it.into_kind()) {
            Ok(HirKind::Class(Class::Unicode(class))) => class,
            _ => unreachable!("the constant is a class"),
        }
    });
    let is_word = |it: char| {
        let ranges = WORD.ranges();
        let next = ranges.partition_point(|range| range.end() < it);
        ranges.get(next).is_some_and(|range| range.start() <= it)
    };
    if text.get(at).is_some_and(|it| it & 0xc0 == 0x80) {
        return None;
    }
    let before = text[at.saturating_sub(4)..at].utf8_chunks().last();
    let after = text[at..text.len().min(at + 4)].utf8_chunks().next();
    let before = before.and_then(|it| it.valid().chars().next_back());
    let after = after.and_then(|it| it.valid().chars().next());
    Some(before.is_some_and(is_word) != after.is_some_and(is_word))
}
