//! Public items of earlier releases that the broker no longer uses.
//!
//! They keep programs working that were written against those releases. New code never calls them.

use std::any::Any;
use std::fs::{File, TryLockError};
use std::io::{self, Read, Write};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;

use crate::disk::{Disk, Work};
use crate::error::located;
use crate::fs::{Dir, DirInner};
use crate::sim::World;
use crate::{AnyMutation, Buf, Instant, Shard};

/// The former names of [`crate::thread_channel`].
pub mod cross {
    pub use crate::thread_channel::{
        channel, oneshot, ThreadAnswer as CrossAnswer, ThreadOneshot as CrossOneshot,
        ThreadReceiver as CrossReceiver, ThreadSender as CrossSender,
    };
}

/// Disables transparent huge pages for this process, if the kernel allows that. Call this before
/// threads start.
#[deprecated(note = "use `restrict_huge_pages`, which keeps huge pages for disk buffers")]
pub fn use_small_pages() {
    let (on, unused): (libc::c_ulong, libc::c_ulong) = (1, 0);
    // SAFETY: takes plain numbers and touches no memory of ours.
    unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, on, unused, unused, unused) };
}

/// An exclusive lock, held until it is dropped or the process exits.
pub struct LockGuard {
    _held: Box<dyn Any>,
}

impl Dir {
    /// Locks a file, which is created if it is missing, and writes `owner` into it. If the file is
    /// already locked, this fails with `WouldBlock` and names that owner.
    #[deprecated(note = "use `std::fs::File::try_lock` before the shards start")]
    pub async fn lock(&self, name: &str, owner: &str) -> io::Result<LockGuard> {
        let (path, owner) = (self.join(name)?, owner.to_owned());
        let guard = match &self.inner {
            DirInner::Uring(dir) => {
                dir.io(&path, move |path| lock(path, &owner)).await.and_then(guard)
            }
            DirInner::Sim(dir) => dir.lock(name, owner).await.and_then(guard),
        };
        guard.map_err(|error| located("lock", &path, error))
    }
}

/// Returns the locked file, or its content if another owner has the lock.
fn lock(path: &Path, owner: &str) -> io::Result<Result<File, Vec<u8>>> {
    let mut file =
        File::options().read(true).write(true).create(true).truncate(false).open(path)?;
    match file.try_lock() {
        Ok(()) => {
            file.set_len(0)?;
            file.write_all(owner.as_bytes())?;
            Ok(Ok(file))
        }
        Err(TryLockError::WouldBlock) => {
            let mut holder = Vec::new();
            file.read_to_end(&mut holder)?;
            Ok(Err(holder))
        }
        Err(TryLockError::Error(error)) => Err(error),
    }
}

fn guard(attempt: Result<impl Any, Vec<u8>>) -> io::Result<LockGuard> {
    attempt.map(|held| LockGuard { _held: Box::new(held) }).map_err(|holder| {
        let message = format!("held by {}", String::from_utf8_lossy(&holder).trim());
        io::Error::new(io::ErrorKind::WouldBlock, message)
    })
}

/// Deliberate faults of the cache and the files of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum StorageMutation {
    CacheUnsealed,
    CacheOutlivesSegment,
    CacheIgnoresGeneration,
    CacheIgnoresTopic,
    ServeExpired,
    ServeTiered,
    SkipReceipts,
    RecycleKept,
    ReleaseBeforeSync,
    TableNotSynced,
    ServeHoles,
}

impl StorageMutation {
    fn current(self) -> AnyMutation {
        match self {
            Self::CacheUnsealed => AnyMutation::CacheUnsealed,
            Self::CacheOutlivesSegment => AnyMutation::CacheOutlivesSegment,
            Self::CacheIgnoresGeneration => AnyMutation::CacheIgnoresGeneration,
            Self::CacheIgnoresTopic => AnyMutation::CacheIgnoresTopic,
            Self::ServeExpired => AnyMutation::ServeExpired,
            Self::ServeTiered => AnyMutation::ServeTiered,
            Self::SkipReceipts => AnyMutation::SkipReceipts,
            Self::RecycleKept => AnyMutation::RecycleKept,
            Self::ReleaseBeforeSync => AnyMutation::ReleaseBeforeSync,
            Self::TableNotSynced => AnyMutation::TableNotSynced,
            Self::ServeHoles => AnyMutation::ServeHoles,
        }
    }
}

impl Shard {
    /// Whether this deliberate fault is active. Always false outside the simulator.
    pub fn has_mutation(&self, mutation: StorageMutation) -> bool {
        self.is_mutated(mutation.current())
    }
}

impl World {
    /// Switches a deliberate fault of the storage on, on every node.
    pub fn add_mutation(&self, mutation: StorageMutation) {
        self.mutate(mutation.current());
    }
}

/// Background writes that take turns in the scheduler of their disk.
#[derive(Clone)]
pub struct DiskBudget(Shard);

impl DiskBudget {
    pub fn of(shard: &Shard) -> DiskBudget {
        DiskBudget(shard.clone())
    }

    /// As [`crate::File::write_at`]. An urgent write gets the largest share of the disk.
    pub async fn write(
        &self,
        file: &crate::File,
        buf: Buf,
        position: u64,
        is_urgent: bool,
    ) -> io::Result<Buf> {
        let work = if is_urgent { Work::flush(1.0) } else { Work::maintenance(0.5) };
        Disk::of(&self.0, file).write(work, file, buf, position).await
    }
}

/// The rate of short WAL frames on a disk with an IOPS limit.
pub struct FrameBudget(std::sync::Arc<crate::disk::Device>);

impl FrameBudget {
    /// That of the disk with this file.
    pub fn of(shard: &Shard, file: &crate::File) -> FrameBudget {
        FrameBudget(Disk::of(shard, file).device)
    }

    /// The number of frames that all shards have written.
    pub fn frames(&self) -> u64 {
        self.0.frame_rate.frames()
    }

    /// The time until which a frame must wait, if any. `turn` holds its place between calls.
    pub fn wait(&self, now: Instant, bytes: u64, turn: &mut Option<Instant>) -> Option<Instant> {
        self.0.frame_rate.wait(now, bytes, turn)
    }

    /// Reports a frame that has just become durable.
    pub fn note(&self, now: Instant, bytes: u64, took: Duration) {
        self.0.frame_rate.note(now, bytes, took);
    }
}

/// Reads that take turns in the scheduler of their disk.
pub struct ReadWindow(Shard);

impl ReadWindow {
    pub fn of(shard: &Shard) -> ReadWindow {
        ReadWindow(shard.clone())
    }

    /// As [`crate::File::read_at`]. `buf` must be empty, and its capacity must be that of the blocks
    /// with these bytes.
    pub async fn read(
        &self,
        file: &crate::File,
        buf: Buf,
        at: u64,
        length: usize,
    ) -> io::Result<Bytes> {
        Disk::of(&self.0, file).read(Work::READ, file, buf, at, length).await
    }

    /// Reports the time of a write and its fsync, for which clients have waited.
    pub fn note_write(&self, file: &crate::File, took: Duration) {
        Disk::of(&self.0, file).device.meter.note_commit(self.0.now(), 0, took);
    }
}
