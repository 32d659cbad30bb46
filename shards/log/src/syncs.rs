//! Syncs the files of a partition, and informs every writer if a sync has failed.
//!
//! Rounds and staged batches write to the same files concurrently, but the kernel reports a lost
//! write only once, to the first caller. After a failed sync, the data of all writers may be lost,
//! even if it was written without the page cache, since its blocks may not belong to the file after
//! a power failure. So all syncs are done here, one after the other, and each writer states when it
//! began to write.
//!
//! If a sync fails because the disk is full, all writers of that time write their data again, which
//! is still in memory or in the WAL. After any other failure, nothing is synced any more, and the
//! process ends. One per partition.

use std::cell::Cell;
use std::io;

use rt::{File, Permit, Semaphore};

/// The error of a sync that was cancelled.
const EIO: i32 = 5;

/// The time at which a writer began; to be taken before its first write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Since(u64);

pub(super) struct Syncs {
    /// Held during a sync.
    turn: Semaphore,
    /// How many have failed because the disk was full.
    full: Cell<u64>,
    /// The error of one that has failed for another reason.
    broken: Cell<Option<i32>>,
}

impl Default for Syncs {
    fn default() -> Self {
        Syncs { turn: Semaphore::new(1), full: Cell::new(0), broken: Cell::new(None) }
    }
}

impl Syncs {
    /// A writer begins.
    pub(crate) fn now(&self) -> Since {
        Since(self.full.get())
    }

    /// Makes all writes to `file` since then durable. After an error of kind `StorageFull`, the
    /// caller must write all of it again.
    pub(crate) async fn sync(&self, file: &File, since: Since) -> io::Result<()> {
        self.turn(since).await?.sync(file).await
    }

    /// Locks the syncs for a writer that began at this time: no other sync runs until the lock is
    /// released.
    pub(crate) async fn turn(&self, since: Since) -> io::Result<Turn<'_>> {
        let held = self.turn.acquire(1).await;
        if let Some(error) = self.broken.get() {
            return Err(io::Error::from_raw_os_error(error));
        }
        if since != self.now() {
            let what = "the disk was full when these bytes were to be made durable";
            return Err(io::Error::new(io::ErrorKind::StorageFull, what));
        }
        Ok(Turn { syncs: self, _held: held })
    }
}

/// See [`Syncs::turn`].
pub(super) struct Turn<'a> {
    syncs: &'a Syncs,
    _held: Permit,
}

impl Turn<'_> {
    pub(crate) async fn sync(self, file: &File) -> io::Result<()> {
        let Syncs { full, broken, .. } = self.syncs;
        // It counts as failed until it has succeeded, because it may be cancelled.
        broken.set(Some(EIO));
        let synced = file.sync().await;
        broken.set(match &synced {
            Ok(()) => None,
            Err(error) if is_full(error) => {
                full.set(full.get() + 1);
                None
            }
            Err(error) => Some(rt::os_code(error).unwrap_or(EIO)),
        });
        synced
    }
}

/// Whether the disk or the user's quota is full, so that the write can be repeated later.
pub(super) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
