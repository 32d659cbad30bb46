//! The record of which batches were validated, so that searches by time and retention can trust their headers.
//!
//! It is one offset, which a control entry sets before the first such batch. A leader withdraws it before it appends a
//! batch that may not be validated. Checkpoints and snapshots carry it with the producer states, and so do restore points.
//! It needs format level 13, from which no rollback leads to a release that would not withdraw it. On the partition's shard.

use metadata::{Image, SAFE_DEFAULTS_LEVEL};
use wal::Term;

use super::control::Control;
use super::{AppendError, Partition};
use crate::config::Options;

/// What a node does with the compressed batches of its clients.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Validation {
    is_on: bool,
    /// Whether the format level has the record.
    is_recorded: bool,
}

impl Validation {
    pub(crate) fn of(options: &Options, image: &Image) -> Validation {
        let is_recorded = image.format_level() >= SAFE_DEFAULTS_LEVEL;
        Validation { is_on: options.validate_compressed_batches, is_recorded }
    }
}

impl Partition {
    /// To be called before a client's batch is proposed.
    pub(super) fn record_validation(&mut self, term: Term) -> Result<(), AppendError> {
        let Validation { is_on, is_recorded } = self.validation.get();
        if !is_on && is_recorded && self.proposed_validated_from != Some((term, None)) {
            // After a repair or a recovery, this replica may lack a record that others have.
            return self.propose_validated_from(term, None);
        }
        let from = self.validated_from_in(term).unwrap_or(self.next_offset);
        self.record_validated_from(term, is_on.then_some(from))
    }

    /// The same before a batch of another log, with the record of that log.
    pub(super) fn record_validated_from(
        &mut self,
        term: Term,
        from: Option<i64>,
    ) -> Result<(), AppendError> {
        let known = self.validated_from_in(term);
        match from.filter(|_| from == known || self.validation.get().is_recorded) {
            from if from == known => Ok(()),
            from => self.propose_validated_from(term, from),
        }
    }

    fn propose_validated_from(&mut self, term: Term, from: Option<i64>) -> Result<(), AppendError> {
        self.propose_control(Control::ValidatedFrom(from))?;
        self.proposed_validated_from = Some((term, from));
        Ok(())
    }

    /// As of the end of this leader's log, in which the entries of earlier terms are committed.
    fn validated_from_in(&self, term: Term) -> Option<i64> {
        let proposed = self.proposed_validated_from.filter(|(own, _)| *own == term);
        proposed.map_or(self.producers.validated_from(), |(_, from)| from)
    }
}
