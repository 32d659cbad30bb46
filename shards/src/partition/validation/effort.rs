//! Limits what the batches of one Produce request may cost together, and what one attempt at a
//! batch may decompress.
//!
//! The caller first tries a batch with a low limit on its shard. If that was not enough, it discards
//! the attempt and repeats it elsewhere with a higher one. Pure.

use std::cell::Cell;

use net::batch::Batch;
use net::compress::{Codec, CompressError};
use net::decompress::{decompressed_max_bytes, SCANNED_MAX_BYTES};
use net::records::RecordError;
use net::ErrorCode;

use super::Refused;

/// What a request may decompress for each purpose, in addition to a multiple of its own size.
const REQUEST_BYTES: [u64; 2] = [8 << 30, 64 << 20];
const REQUEST_RATIO: u64 = 8;

/// Why a batch is decompressed.
#[derive(Clone, Copy)]
pub(super) enum Purpose {
    /// Its records are only streamed, which costs time but no memory.
    Scan,
    /// It is copied in memory, now or by compaction.
    Copy,
}

#[derive(Clone)]
pub(crate) struct Effort {
    /// Whether the headers of compressed batches are believed if they are plausible.
    pub trusts_headers: bool,
    request_bytes: u64,
    /// Decompressed so far, by purpose. The batch that exceeds a limit is completed.
    spent_bytes: [Cell<u64>; 2],
    /// Refusals that may list their invalid records.
    listings: Cell<usize>,
    attempt_max_bytes: usize,
    is_attempt_exceeded: Cell<bool>,
}

impl Effort {
    pub(crate) fn of_request(size_bytes: usize) -> Effort {
        Effort {
            trusts_headers: false,
            request_bytes: size_bytes as u64,
            spent_bytes: Default::default(),
            listings: 100.into(),
            attempt_max_bytes: usize::MAX,
            is_attempt_exceeded: false.into(),
        }
    }

    /// A copy for one attempt, which decompresses a batch to at most `max_bytes`.
    pub(crate) fn attempt(&self, max_bytes: usize) -> Effort {
        Effort { attempt_max_bytes: max_bytes, ..self.clone() }
    }

    /// Whether the batch was refused only because of the limit of this attempt.
    pub(crate) fn is_attempt_exceeded(&self) -> bool {
        self.is_attempt_exceeded.get()
    }

    pub(crate) fn spent_bytes(&self) -> u64 {
        self.spent_bytes.iter().map(Cell::get).sum()
    }

    /// The limit for decompressing this batch.
    pub(super) fn allowed(&self, batch: &Batch, purpose: Purpose) -> Result<usize, Refused> {
        let budget_bytes = REQUEST_BYTES[purpose as usize] + REQUEST_RATIO * self.request_bytes;
        let is_spent = self.spent_bytes[purpose as usize].get() >= budget_bytes;
        if is_spent && batch.header.codec() != Some(Codec::None) {
            let message = "the batches of this request decompress to too much; send this one again";
            // Clients retry, and the first batches of each request pass.
            return Err(Refused::with_message(ErrorCode::NotEnoughReplicas, message.to_owned()));
        }
        Ok(purpose.max_bytes(batch).min(self.attempt_max_bytes))
    }

    pub(super) fn spend(&self, purpose: Purpose, bytes: usize) {
        self.spent_bytes[purpose as usize].update(|spent| spent + bytes as u64);
    }

    /// Nobody knows how far a batch was decompressed that cannot be read.
    pub(super) fn wasted(&self, batch: &Batch, purpose: Purpose, error: RecordError) {
        if batch.header.codec() != Some(Codec::None) {
            self.spend(purpose, purpose.max_bytes(batch).min(self.attempt_max_bytes));
        }
        if let RecordError::Compress(CompressError::TooLarge { limit_bytes }) = error {
            self.is_attempt_exceeded.set(limit_bytes < purpose.max_bytes(batch));
        }
    }

    pub(crate) fn shortened(&self, refused: Refused) -> Refused {
        match self.listings.replace(self.listings.get().saturating_sub(1)) {
            0 => Refused { record_errors: Vec::new(), ..refused },
            _ => refused,
        }
    }
}

impl Purpose {
    fn max_bytes(self, batch: &Batch) -> usize {
        match self {
            Purpose::Scan => SCANNED_MAX_BYTES,
            Purpose::Copy => decompressed_max_bytes(batch),
        }
    }
}
