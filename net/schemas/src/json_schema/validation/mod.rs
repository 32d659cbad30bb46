//! Validates records against a JSON schema, counts the work, and can pause.
//!
//! A record is parsed into a list of tokens (`document.rs`), and the schema's graph into rules
//! (`rules.rs`). `machine.rs` applies one to the other without recursion. A verdict has three
//! values: what is not checked, such as `format`, is unknown, and only a record that is invalid
//! whatever the unknown parts are is rejected. The work depends only on the record and the schema.

mod document;
mod machine;
mod number;
mod reasons;
mod rules;

use std::task::Poll;

use crate::walk::{Budget, Walked};
use crate::DataError;
use document::Tokens;
use machine::{Machine, State, Verdict};
pub(crate) use rules::Rules;

/// The buffers of a validation, which the next record reuses, and its state during a pause.
#[derive(Default)]
pub struct Workspace {
    tokens: Tokens,
    state: State,
    is_paused: bool,
}

impl Rules {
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
        let Workspace { tokens, state, is_paused } = workspace;
        if !std::mem::take(is_paused) {
            tokens.parse(record, budget)?;
            state.reset();
        }
        let document = tokens.of(record);
        match (Machine { rules: self, document, state, budget }).run()? {
            Some(Verdict::Valid | Verdict::Unknown) => Poll::Ready(Ok(())),
            Some(Verdict::Invalid(fault)) => {
                Poll::Ready(Err(Box::new(reasons::explain(self, document, fault))))
            }
            None => {
                *is_paused = true;
                Poll::Pending
            }
        }
    }
}
