//! Validates records against a JSON schema, counts the work, and can pause.
//!
//! A record is parsed into a list of tokens (`document.rs`), and the schema's graph into rules
//! (`rules.rs`). `machine.rs` applies one to the other without recursion. A verdict has three
//! values: what is not checked, such as `format`, is unknown, and only a record that is invalid
//! whatever the unknown parts are is rejected. The work depends only on the record and the schema.
//!
//! After a failure, the other readings are tried (`reading.rs`), as far as they differ for this schema and record.

mod document;
mod machine;
mod number;
mod reasons;
mod rules;

use std::sync::Arc;
use std::task::Poll;

use super::pattern::Variants;
use super::reading::{Keywords, READINGS};
use crate::walk::{Budget, Walked, PAUSE_STEPS};
use crate::DataError;
use document::{Document, Kind, Tokens, STEP_BYTES};
use machine::{Fault, Machine, State, Verdict};
pub(super) use rules::Rules;

/// The buffers of a validation, which the next record reuses, and its state during a pause.
#[derive(Default)]
pub struct Workspace {
    tokens: Tokens,
    state: State,
    is_paused: bool,
    /// The place of the present reading.
    reading: usize,
    /// After the default reading has failed: why, and the dialects that may differ for the record.
    failure: Option<(Fault, u8)>,
    admissions: u64,
}

impl Workspace {
    /// How many checks since the last call only another reading than the default has passed.
    pub fn take_other_readings(&mut self) -> u64 {
        std::mem::take(&mut self.admissions)
    }
}

/// The rules of the default reading, and what differs in the others.
pub(crate) struct Validator {
    pub(super) usual: Arc<Rules>,
    pub(super) others: Vec<(Keywords, Rules)>,
    pub(super) variants: Variants,
    /// All rules share their patterns.
    pub(super) patterns_bytes: usize,
}

impl Validator {
    /// An estimate of its memory.
    pub(crate) fn size_bytes(&self) -> usize {
        let others: usize = self.others.iter().map(|(_, it)| it.size_bytes).sum();
        self.usual.size_bytes + others + self.variants.size_bytes() + self.patterns_bytes
    }

    pub(crate) fn validate(&self, record: &[u8]) -> Result<(), DataError> {
        let (mut budget, mut workspace) = (Budget::of_record(record.len()), Workspace::default());
        loop {
            if let Poll::Ready(result) = self.poll(record, &mut budget, &mut workspace) {
                return result.map_err(|error| *error);
            }
        }
    }

    /// After `Pending`, the next call with this workspace must have the same record.
    pub(crate) fn poll(
        &self,
        record: &[u8],
        budget: &mut Budget,
        workspace: &mut Workspace,
    ) -> Poll<Walked> {
        let Workspace { tokens, state, is_paused, reading, failure, admissions } = workspace;
        if !std::mem::take(is_paused) {
            tokens.parse(record, budget)?;
            (*reading, *failure) = (0, None);
            state.reset(READINGS[0].1);
        }
        let (document, before) = (tokens.of(record), budget.left());
        loop {
            let (rules, variants) = (self.rules(*reading), &self.variants);
            let fault = match (Machine { rules, variants, document, state, budget }).run()? {
                Some(Verdict::Valid | Verdict::Unknown) => {
                    *admissions += u64::from(*reading > 0);
                    return Poll::Ready(Ok(()));
                }
                Some(Verdict::Invalid(fault)) => fault,
                None => break,
            };
            let (first, dialects) = match *failure {
                Some(known) => known,
                None => *failure.insert((fault, self.dialects(document, budget)?)),
            };
            let Some(next) = self.next_reading(*reading, dialects) else {
                return Poll::Ready(Err(Box::new(reasons::explain(&self.usual, document, first))));
            };
            *reading = next;
            state.reset(READINGS[next].1);
            if before - budget.left() > PAUSE_STEPS {
                break;
            }
        }
        *is_paused = true;
        Poll::Pending
    }

    fn rules(&self, reading: usize) -> &Rules {
        if reading == 0 {
            return &self.usual;
        }
        // Without a `dependencies` to drop, Python's reading has the rules of Go's.
        let own = READINGS[reading].0;
        let find = |keywords| self.others.iter().find(|it| it.0 == keywords);
        let found = find(own).or_else(|| find(Keywords { drops_dependencies: false, ..own }));
        found.map_or(&self.usual, |it| &it.1)
    }

    /// The dialects in which a pattern may have another result for a string or key of the record.
    fn dialects(&self, document: Document<'_>, budget: &mut Budget) -> Walked<u8> {
        if self.variants.is_empty() {
            return Ok(0);
        }
        let tokens = 0..document.token(0).end;
        let mut strings = tokens.filter(|it| document.token(*it).kind == Kind::String);
        strings.try_fold(0, |dialects, string| {
            let text = document.bytes(string);
            budget.spend(2 + text.len() / STEP_BYTES)?;
            Ok(dialects | self.variants.dialects(text))
        })
    }

    /// The next reading that differs from all earlier ones, if only these dialects do.
    fn next_reading(&self, last: usize, dialects: u8) -> Option<usize> {
        let meaning = |at: usize| {
            let dialect = Some(READINGS[at].1).filter(|it| dialects & it.bit() != 0);
            (std::ptr::from_ref(self.rules(at)), dialect)
        };
        (last + 1..READINGS.len()).find(|at| (0..*at).all(|it| meaning(it) != meaning(*at)))
    }
}
