//! Settings of a shard's log. The defaults are those of a node with one shard.

use crate::error::WalError;
use crate::format::{
    blocks, BLOCK_BYTES, FRAME_HEADER_BYTES, RECORD_ALIGN_BYTES, RECORD_HEADER_BYTES,
};
use crate::inventory::INVENTORY_EMPTY_BYTES;

/// The smallest log file.
const FILE_MIN_BYTES: u64 = 8 * BLOCK_BYTES;
/// A record with a body of this size fits into every log, even with the smallest files.
pub const BODY_ALWAYS_TAKEN_BYTES: usize = body_max_bytes(FILE_MIN_BYTES) as usize;

/// Lengths in frames have 32 bits.
const FILE_MAX_BYTES: u64 = u32::MAX as u64 / BLOCK_BYTES * BLOCK_BYTES;
/// See [`relocation_step_bytes`].
const RELOCATION_STEP_BYTES: u64 = 256 << 10;

/// How a frame is made durable. Chosen by [`crate::probe`] or by configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flush {
    /// The file is open with O_DSYNC: a write is durable when it completes.
    Dsync,
    /// A write, then fdatasync.
    Fdatasync,
}

/// See the fields. `budget_bytes >= 4 * file_bytes`, `frame_max_bytes <= file_bytes / 2`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WalOptions {
    /// Size of a log file.
    pub file_bytes: u64,
    /// The size of a file that is created at the start if there is no spare file.
    pub first_file_bytes: u64,
    /// The maximum size of all files of the shard, spare files included.
    pub budget_bytes: u64,
    /// The maximum size of a frame; only a single record may need a larger one.
    pub frame_max_bytes: u64,
    pub flush: Flush,
    /// Whether spare files are created until the budget is used, so that the log never runs out of
    /// disk space.
    pub fill_ahead: bool,
}

impl WalOptions {
    /// The share of one of `shards` shards in a node's budget.
    pub fn for_shards(node_budget_bytes: u64, shards: u16) -> WalOptions {
        let budget_bytes = node_budget_bytes / u64::from(shards.max(1));
        let file_bytes = (budget_bytes / 16).clamp(4 << 20, 64 << 20) / BLOCK_BYTES * BLOCK_BYTES;
        WalOptions {
            file_bytes,
            first_file_bytes: file_bytes.min(4 << 20),
            budget_bytes: budget_bytes.max(4 * file_bytes),
            frame_max_bytes: file_bytes.min(4 << 20) / 2,
            flush: Flush::Fdatasync,
            fill_ahead: true,
        }
    }

    pub(crate) fn check(&self) -> Result<(), WalError> {
        let whole = |bytes: u64| bytes.is_multiple_of(BLOCK_BYTES) && bytes >= FILE_MIN_BYTES;
        let complaint = if !whole(self.file_bytes) || !whole(self.first_file_bytes) {
            "file sizes must be multiples of 4096, and at least 32768"
        } else if self.first_file_bytes > self.file_bytes {
            "the first file must not be larger than the others"
        } else if self.budget_bytes < 4 * self.file_bytes {
            "the budget must hold at least four files"
        } else if self.frame_max_bytes < BLOCK_BYTES || self.frame_max_bytes > self.file_bytes / 2 {
            "frame_max_bytes must lie between 4096 and half a file"
        } else if self.file_bytes > FILE_MAX_BYTES {
            "a file must be smaller than 4 GiB"
        } else {
            return Ok(());
        };
        Err(WalError::Options(complaint.to_owned()))
    }

    /// Adapts the options to a log whose longest live record has this size. The record may have
    /// been written with other options, and must fit into a file to be relocated.
    pub(crate) fn fitted_to(self, longest: u64) -> WalOptions {
        if longest <= self.record_max_bytes() {
            return self;
        }
        // The limit up to which a file is recycled if space is short (`recycle::candidate`).
        let file_bytes = blocks(relocation_bytes(longest, &self).div_ceil(7) * 8);
        let file_bytes = file_bytes.min(FILE_MAX_BYTES);
        WalOptions { file_bytes, budget_bytes: self.budget_bytes.max(4 * file_bytes), ..self }
    }

    /// Options with which the log takes records of these lengths at once.
    pub fn with_space_for(self, bodies: &[u64]) -> WalOptions {
        let longest = bodies.iter().max().map_or(0, |bytes| bytes + BLOCK_BYTES);
        let fitted = self.fitted_to(longest);
        let budget_bytes = fitted.budget_bytes + 2 * bodies.iter().sum::<u64>();
        WalOptions { first_file_bytes: fitted.file_bytes, budget_bytes, ..fitted }
    }

    /// The longest body that a record of such a log can have.
    pub fn body_max_bytes(&self) -> u64 {
        body_max_bytes(self.file_bytes)
    }

    /// The size of the largest record, including its header.
    pub(crate) fn record_max_bytes(&self) -> u64 {
        record_max_bytes(self.file_bytes)
    }
}

const fn record_max_bytes(file_bytes: u64) -> u64 {
    file_bytes - BLOCK_BYTES - FRAME_HEADER_BYTES as u64
}

const fn body_max_bytes(file_bytes: u64) -> u64 {
    record_max_bytes(file_bytes) - (RECORD_HEADER_BYTES + RECORD_ALIGN_BYTES) as u64
}

/// How much is relocated at a time; frames with new records are written between two steps.
pub(crate) fn relocation_step_bytes(options: &WalOptions) -> u64 {
    RELOCATION_STEP_BYTES.min(options.frame_max_bytes)
}

/// The maximum size that the relocation of this many live bytes from one file needs, including
/// frames and padding. Besides the current frame, a step may need three frames: one of its own, a
/// second one in the next file, and a third one for a last record that is longer than a frame.
pub(crate) fn relocation_bytes(live: u64, options: &WalOptions) -> u64 {
    const FRAMES: u64 = 3;
    let steps = live.div_ceil(relocation_step_bytes(options));
    live + steps * FRAMES * (FRAME_HEADER_BYTES as u64 + INVENTORY_EMPTY_BYTES + BLOCK_BYTES)
}
