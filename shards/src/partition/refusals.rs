//! Why a batch gets NOT_ENOUGH_REPLICAS.
//!
//! Every producer retries after that code, so the broker uses it for all refusals that append nothing
//! and may pass. The message and a metric therefore name the cause, and `docs/reference/produce-errors.md` has the
//! remedy for each. Each shard counts the refusals that it makes.

use std::cell::Cell;
use std::fmt::Display;

use super::{AppendError, Full};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    MinInSync,
    NoMajority,
    RequestMemory,
    WalFull,
    Uncommitted,
    SegmentSpace,
    SlowDisk,
    AheadOfRetry,
    Restoring,
    Mirror,
    ProducersMax,
    OpenTransaction,
    AbortedMax,
    Coordinator,
    SchemaRegistry,
    Decompression,
}

/// In the order of the variants.
const NAMES: [&str; Refusal::Decompression as usize + 1] = [
    "min_insync_replicas",
    "no_majority",
    "request_memory",
    "wal_full",
    "uncommitted",
    "segment_space",
    "slow_disk",
    "ahead_of_retry",
    "restoring",
    "mirror",
    "producers_max",
    "open_transaction",
    "aborted_transactions_max",
    "transaction_coordinator",
    "schema_registry",
    "decompression",
];

impl Refusal {
    /// None if the error has another code.
    pub(crate) fn of(error: &AppendError) -> Option<Refusal> {
        Some(match error {
            AppendError::NoMajority => Refusal::NoMajority,
            AppendError::Full(Full::Backlog) => Refusal::RequestMemory,
            AppendError::Full(Full::Log) => Refusal::WalFull,
            AppendError::Full(Full::Group) => Refusal::Uncommitted,
            AppendError::Full(Full::Segment) => Refusal::SegmentSpace,
            AppendError::Full(Full::Disk) => Refusal::SlowDisk,
            AppendError::AheadOfRetry => Refusal::AheadOfRetry,
            AppendError::Restoring => Refusal::Restoring,
            AppendError::Mirror(_) => Refusal::Mirror,
            AppendError::NodeHasTooManyProducers => Refusal::ProducersMax,
            AppendError::TooManyProducers => Refusal::OpenTransaction,
            AppendError::TooManyAborted => Refusal::AbortedMax,
            other => {
                debug_assert_ne!(other.code(), net::ErrorCode::NotEnoughReplicas, "{other}");
                return None;
            }
        })
    }
}

/// The totals of one shard.
#[derive(Debug, Default)]
pub(crate) struct Refusals([Cell<u64>; NAMES.len()]);

impl Refusals {
    /// Counts a refused batch, and returns the message for its client.
    pub(crate) fn note(&self, cause: Refusal, reason: impl Display) -> String {
        self.0[cause as usize].update(|count| count + 1);
        format!("{reason} (cause: {})", NAMES[cause as usize])
    }

    pub(crate) fn by_cause(&self) -> impl Iterator<Item = (&'static str, u64)> + '_ {
        NAMES.into_iter().zip(self.0.iter().map(Cell::get))
    }
}
