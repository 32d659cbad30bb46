//! The write-ahead log, as the driver uses it.
//!
//! The driver appends records, and events ([`super::Driver::durable`]) inform it which frames are
//! durable. It never waits. Tests use a log in memory.

use wal::{FrameNumber, Location, PayloadDurable, RecordRef, Wal, WalError};

/// The place of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Placed {
    /// The frame of the record. Frames become durable in the order of their numbers.
    pub frame: FrameNumber,
    /// The position of the record's body in that frame's bytes.
    pub position: u32,
    /// The place of the body in the log.
    pub location: Location,
}

/// Why a record was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JournalError {
    /// It exceeds the limit of the log. Nothing was written, and the log still works.
    #[error("a record of {bytes} bytes is too long for the write-ahead log ({max_bytes} at most)")]
    TooLong { bytes: u64, max_bytes: u64 },
    /// The log accepts no more records. This shard must stop, since decisions in memory cannot be
    /// made durable.
    #[error("the write-ahead log failed: {0}")]
    Failed(String),
    /// The replica cannot be created, because the log has records of it.
    #[error("{0}")]
    Refused(String),
}

/// A log that batches records into frames.
pub trait Journal {
    /// Appends a record. An entry truncates all entries of its owner from its index on.
    fn append(&mut self, record: RecordRef<'_>) -> Result<Placed, JournalError>;
    /// Appends a pointer record. Its frame becomes durable after `payload`.
    fn append_pointer(
        &mut self,
        record: RecordRef<'_>,
        payload: PayloadDurable,
    ) -> Result<Placed, JournalError>;
}

/// The shard's log as the driver's journal.
pub(crate) struct WalJournal<'a>(pub &'a Wal);

impl Journal for WalJournal<'_> {
    /// Never refuses an entry for lack of space: its space was checked when it was proposed, and
    /// raft-rs cannot give it back.
    fn append(&mut self, record: RecordRef<'_>) -> Result<Placed, JournalError> {
        judged(self.0.append_reserved(record))
    }

    fn append_pointer(
        &mut self,
        record: RecordRef<'_>,
        payload: PayloadDurable,
    ) -> Result<Placed, JournalError> {
        judged(self.0.append_pointer(record, payload))
    }
}

fn judged(placed: Result<wal::Placed, WalError>) -> Result<Placed, JournalError> {
    let placed = placed.map_err(|error| match error {
        WalError::Known(_) | WalError::Tombstoned(_) => JournalError::Refused(error.to_string()),
        WalError::TooLarge { bytes, max } => JournalError::TooLong { bytes, max_bytes: max },
        error => JournalError::Failed(error.to_string()),
    })?;
    Ok(Placed { frame: placed.frame, position: placed.offset, location: placed.location })
}
