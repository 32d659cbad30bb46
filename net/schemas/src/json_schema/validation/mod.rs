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

use std::task::Poll;

use super::draft::Draft;
use super::reading::READINGS;
use crate::walk::{Budget, Walked, PAUSE_STEPS};
use crate::DataError;
use document::Tokens;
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
    /// After the default reading has failed: why, and the dialects that could have differed.
    failure: Option<(Fault, u8)>,
    admissions: u64,
}

impl Workspace {
    /// How many checks since the last call only another reading than the default has passed.
    pub fn take_other_readings(&mut self) -> u64 {
        std::mem::take(&mut self.admissions)
    }
}

/// The rules of the default draft, and those of the others if the schema has a different meaning there.
pub(crate) struct Validator {
    pub(super) usual: Rules,
    pub(super) others: Vec<(Draft, Rules)>,
}

impl Validator {
    /// An estimate of its memory.
    pub(crate) fn size_bytes(&self) -> usize {
        self.usual.size_bytes + self.others.iter().map(|(_, it)| it.size_bytes).sum::<usize>()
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
            let rules = self.of_draft(READINGS[*reading].0).unwrap_or(&self.usual);
            let fault = match (Machine { rules, document, state, budget }).run()? {
                Some(Verdict::Valid | Verdict::Unknown) => {
                    *admissions += u64::from(*reading > 0);
                    return Poll::Ready(Ok(()));
                }
                Some(Verdict::Invalid(fault)) => fault,
                None => break,
            };
            let (first, dialects) = *failure.get_or_insert((fault, state.other_dialects));
            let differs = |at: &usize| {
                self.of_draft(READINGS[*at].0).is_some() || dialects & READINGS[*at].1.bit() != 0
            };
            let Some(next) = (*reading + 1..READINGS.len()).find(differs) else {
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

    fn of_draft(&self, draft: Draft) -> Option<&Rules> {
        self.others.iter().find(|it| it.0 == draft).map(|it| &it.1)
    }
}
