//! Fills a new log with the live records of another one: for a change of the number of shards, and for
//! a migration.
//!
//! The records are written as relocated ones, so their order is not checked. The log counts only when
//! the layout names its generation. Unlike a running log, it does not wait for space on a full disk.

use std::cell::Cell;

use rt::{Dir, Shard};

use crate::error::WalError;
use crate::format::RecordKind;
use crate::options::WalOptions;
use crate::record::{Head, Parts, RecordClass, RecordRef};
use crate::recover::fence_parts;
use crate::types::{Identity, Owner};
use crate::wal::Wal;

/// This much is copied before the copy waits until it is durable, which limits the memory that it needs.
const STEP_BYTES: usize = 4 << 20;

/// A log that is being filled. [`Import::finish`] must be called, also after an error.
pub struct Import {
    wal: Wal,
    since_wait_bytes: Cell<usize>,
}

impl Import {
    /// Creates the log in an empty directory. It will get at most `live_bytes`, in records of at most
    /// `longest_bytes`, both with their headers.
    pub async fn open(
        shard: &Shard,
        dir: Dir,
        options: WalOptions,
        identity: Identity,
        live_bytes: u64,
        longest_bytes: u64,
    ) -> Result<Import, WalError> {
        // The records may come from larger files.
        let options = options.fitted_to(longest_bytes);
        // The log may exceed its budget; recycling reduces it later.
        let budget_bytes = options.budget_bytes + live_bytes * 2;
        let options = WalOptions { fill_ahead: false, budget_bytes, ..options };
        let (wal, _) = Wal::open(shard, dir, options, identity).await?;
        Ok(Import { wal, since_wait_bytes: Cell::new(0) })
    }

    pub async fn record(&self, record: RecordRef<'_>) -> Result<(), WalError> {
        let parts = record.parts();
        let is_append = parts.kind == RecordKind::Append;
        let kind = if is_append { RecordKind::Relocated } else { parts.kind };
        self.put(&Parts { relocated: true, kind, ..parts }).await
    }

    /// Fences a replica, with the body of a fence record.
    pub async fn fence(&self, owner: Owner, body: [u8; 24]) -> Result<(), WalError> {
        self.put(&fence_parts(owner, Head::of(&body))).await
    }

    /// Stops the log. Without an error, all records are durable.
    pub async fn finish(self) -> Result<(), WalError> {
        self.wal.stop().await;
        self.wal.poisoned().map_or(Ok(()), Err)
    }

    pub(crate) fn shard(&self) -> &Shard {
        &self.wal.core.shard
    }

    pub(crate) async fn put(&self, parts: &Parts<'_>) -> Result<(), WalError> {
        let core = &self.wal.core;
        core.put(parts, RecordClass::Needed)?;
        self.since_wait_bytes.set(self.since_wait_bytes.get() + parts.body_length());
        if self.since_wait_bytes.get() < STEP_BYTES {
            return Ok(());
        }
        self.since_wait_bytes.set(0);
        let newest = self.wal.newest();
        core.wait_for(|state| state.durable >= newest || state.lacks_file()).await?;
        if core.state().lacks_file() {
            // A log that stops tries once more, and then fails with the error of the disk.
            self.wal.stop().await;
            let full = std::io::Error::from(std::io::ErrorKind::StorageFull);
            return Err(self.wal.poisoned().unwrap_or(full.into()));
        }
        self.wal.discard_frames();
        Ok(())
    }
}
