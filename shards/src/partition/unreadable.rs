//! Records that cannot be read any more, as requests have found them.
//!
//! The partition goes on serving all others. Health and metrics name it until the log start has passed
//! the corruption, or the process ends. A denied access is reported likewise, but causes no re-replication.

use std::time::Duration;

use log::{Offset, ReadError};
use net::batch::{checksum, Batch, HEADER_BYTES};
use rt::Instant;
use wal::read_errors::{is_denial, DENIAL_HINT};

use super::{AppendError, Partition};

/// If no replica can read some records, the group must not change its leader all the time.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(10);

/// The last corruption that was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Unreadable {
    offset: Offset,
    reason: String,
}

/// Whether a replica has read all its records for another one, which is to be filled from it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Verification {
    #[default]
    Unknown,
    Running,
    Passed(Instant),
}

impl Partition {
    /// A read has failed because of the partition's own data. Consumers ask for the same records again
    /// and again, so the log gets each reason once.
    pub fn note_unreadable(&mut self, error: &ReadError) {
        let reason = error.to_string();
        if self.log.is_deleted(error) || self.unreadable() == Some(&reason) {
            return;
        }
        let (topic, partition) = (&*self.identity.topic, self.identity.partition);
        if is_denial(&reason) {
            // It must not hide corruption.
            if self.unreadable().is_none() {
                tracing::error!(
                    topic,
                    partition,
                    "some records cannot be read: {reason}; {DENIAL_HINT}"
                );
                self.unreadable = Some(Unreadable { offset: self.log.log_end(), reason });
            }
            return;
        }
        tracing::error!(
            topic,
            partition,
            "some records cannot be read: {reason}; if files are damaged and no other replica can refill this one, \
             stop the broker and run `chronik-server repair`"
        );
        if let ReadError::Corrupt { offset, .. } | ReadError::Wal { offset, .. } = *error {
            // Corruption below the log start must not hide any above it.
            if offset >= self.log.log_start() || self.unreadable().is_none() {
                self.unreadable = Some(Unreadable { offset, reason });
            }
        }
    }

    /// Refuses a batch that was intact when it arrived, and has changed while it waited for its append.
    pub(crate) fn verify_waited(&self, batch: &Batch) -> Result<(), AppendError> {
        // The header may have been rewritten.
        let crc = rt::crc32c_append(checksum(&batch.header.encode()), &batch.bytes[HEADER_BYTES..]);
        if crc == batch.header.crc {
            return Ok(());
        }
        self.log.note_corrupt_memory(&"before its append");
        Err(AppendError::Failed(
            "the batch was corrupted in the broker's memory; send it again".into(),
        ))
    }

    /// Takes note of corruption that a flush or a read for another replica has found.
    pub(crate) fn note_failed_copy(&mut self) {
        let of_entries = self.successors.as_ref().and_then(|it| it.fault.take());
        if let Some(error) = of_entries.or_else(|| self.log.take_failed_read()) {
            self.note_unreadable(&error);
        }
    }

    /// Whether another replica is to lead now, because this one cannot read what a third one lacks.
    pub(crate) fn may_transfer_leadership(&mut self, now: Instant) -> bool {
        let is_due =
            self.last_leadership_transfer.is_none_or(|last| last + TRANSFER_INTERVAL <= now);
        if is_due {
            self.last_leadership_transfer = Some(now);
        }
        is_due
    }

    /// Why some records at or above the log start cannot be read, as far as anybody has tried.
    pub(crate) fn unreadable(&self) -> Option<&str> {
        let known = self.unreadable.as_ref();
        known.filter(|known| known.offset >= self.log.log_start()).map(|known| &*known.reason)
    }
}
