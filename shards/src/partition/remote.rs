//! A partition's side of the bucket: its records that are only there, and batches that come back from it.

use std::ops::Range;

use backup::format::PartitionState;
use backup::{Error, PartitionKey, Reader};
use log::Offset;
use net::batch::Batch;
use wal::Term;

use super::control::Control;
use super::{AppendError, Appended, Partition};

/// The records of a partition below its local log start.
#[derive(Clone)]
pub(crate) struct Remote {
    pub key: PartitionKey,
    pub offsets: Range<i64>,
    reader: Option<Reader>,
}

/// Deletions that are decided but have not taken effect. The disk and the bucket must not both
/// give up records because the other has them.
#[derive(Default)]
pub(crate) struct PendingDeletions {
    /// The highest local log start that was proposed in a term.
    pub local_log_start: (Term, i64),
    /// This restore point may have fewer remote segments than the one before it.
    pub point: u64,
    /// The term of this replica's last upload. `point` does not cover the leaders since then.
    pub upload_term: Term,
}

impl Remote {
    pub(crate) fn reader(&self) -> Result<&Reader, Error> {
        self.reader
            .as_ref()
            .ok_or_else(|| Error::Refused("this node has no object store".to_owned()))
    }
}

impl Partition {
    pub(crate) fn use_bucket(&mut self, reader: Option<Reader>) {
        self.reader = reader;
    }

    pub(crate) fn key(&self) -> PartitionKey {
        (self.identity.topic_id, self.identity.partition)
    }

    /// The first offset that this replica has on its disk.
    pub fn local_log_start(&self) -> i64 {
        self.log.log_start().0
    }

    pub(crate) fn remote(&self) -> Option<Remote> {
        let offsets = self.log.remote_start()?.0..self.local_log_start();
        Some(Remote { key: self.key(), offsets, reader: self.reader.clone() })
    }

    pub(crate) fn leads_since(&self) -> rt::Instant {
        self.leads_since
    }

    /// Whether the remote records are to be deleted. The configuration alone is no consent: a restored topic has remote
    /// records without ever having been tiered.
    pub(crate) fn disables_tiered_storage(&self) -> bool {
        self.disables_tiered_storage
    }

    /// The consent is lost with a restart, so a leader acts on it at once. Retention repeats that if it fails.
    pub(super) fn apply_tiered_storage_config(&mut self, was_tiered: bool) {
        self.disables_tiered_storage = self.config.tiered_storage.deletes_remote
            && (was_tiered || self.disables_tiered_storage);
        if was_tiered && self.disables_tiered_storage && self.remote().is_some() {
            let _ = self.propose_control(Control::LogStart(self.local_log_start()));
        }
    }

    /// What the bucket has of this partition, as far as this node knows.
    pub(crate) fn in_bucket(&self) -> Option<PartitionState> {
        self.reader.as_ref()?.catalog()?.partition(self.key()).copied()
    }

    /// Whether the bucket has records that this log has not. That happens when a partition goes on after a loss.
    /// Only a leader knows it.
    pub(crate) fn diverges_from(&self, state: &PartitionState) -> bool {
        let is_compared = state.epoch >= 0 && state.end > self.local_log_start();
        let epoch = self.log.epoch_at(Offset(state.end - 1)).filter(|_| is_compared);
        state.end > self.high_watermark() || epoch.is_some_and(|epoch| epoch != state.epoch)
    }

    /// A request for records below the local log start has failed. Another replica could do no better.
    pub(crate) fn note_remote_failure(&self, offset: i64, error: &Error) {
        let Some(reader) = &self.reader else { return };
        if error.is_loss() {
            reader.suspect(self.key(), offset);
        }
        if reader.may_report() {
            let (topic, partition, url) =
                (&*self.identity.topic, self.identity.partition, reader.store().url());
            tracing::error!(
                topic,
                partition,
                "the records from offset {offset} on cannot be read from {url}: {error}"
            );
        }
    }

    /// Appends a batch that a restore or a link has read, without the checks of its producer.
    ///
    /// # Panics
    /// If it does not have the next offset.
    pub(crate) fn append_restored(
        &mut self,
        batch: &Batch,
        validated_from: Option<i64>,
    ) -> Result<Appended, AppendError> {
        let term = self.check_open()?;
        assert_eq!(
            batch.header.base_offset, self.next_offset,
            "a restored record keeps its offset"
        );
        self.record_validated_from(term, validated_from)?;
        self.propose_batch(batch, term, None)
    }
}
