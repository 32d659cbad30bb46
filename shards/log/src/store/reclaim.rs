//! Frees the space of large files in steps, as maintenance.
//!
//! A file system may discard the blocks of a removed file at once, which holds up all writes to the
//! disk. A file that is still open keeps its blocks when its last name is removed, and can then be
//! shortened a little at a time. After a crash, the file system frees it. Belongs to one shard.

use std::cell::RefCell;
use std::io;

use rt::disk::{Disk, Work};
use rt::{Dir, File, FileOptions, Permit, Semaphore, Shard};

use super::files::{existing, Files};
use crate::types::PartitionIdentity;

/// The number of files that are kept open for this. Retention frees further ones at once.
pub(crate) const FILES_MAX: u64 = 8;
const LARGE_BYTES: u64 = 2 << 20;
/// Discarding takes a disk far less time than writing.
const STEPS_AT_ONCE: u64 = 4;
const WORK: Work = Work::maintenance(0.25);
/// Without commits the steps need no pauses. They stay short, because a producer may return.
const IDLE_WORK: Work = Work::maintenance(0.6);

pub(crate) struct Reclaim {
    open: Semaphore,
    pub wal_dir: RefCell<Option<Dir>>,
}

impl Default for Reclaim {
    fn default() -> Reclaim {
        Reclaim { open: Semaphore::new(FILES_MAX), wal_dir: RefCell::default() }
    }
}

impl Files {
    /// Whether commits could suffer from work on any disk.
    pub fn has_commits(&self) -> bool {
        Disk::all(&self.shard).iter().any(Disk::has_commits)
    }

    /// Removes a name, which may be missing. It does not wait until the file's space is free.
    pub(super) async fn unlink(&self, dir: &Dir, name: &str) -> io::Result<()> {
        let permit = self.reclaim.open.try_acquire(1).filter(|_| self.has_commits());
        self.unlink_with(dir, name, permit).await
    }

    /// Removes the large files of a replica that is gone for good, as fast as they can be freed.
    pub async fn free_large_files(&self, identity: &PartitionIdentity) -> io::Result<()> {
        let is_known = self.disk(identity).is_some();
        if !is_known || !self.has_commits() {
            return Ok(());
        }
        let mut dirs = vec![self.dir(identity).await?];
        self.forget_replica(identity);
        while let Some(dir) = dirs.pop() {
            for entry in existing(dir.list().await)?.unwrap_or_default() {
                if entry.is_dir {
                    dirs.push(dir.open_subdir(&entry.name).await?);
                } else if entry.len >= LARGE_BYTES {
                    let permit = self.reclaim.open.acquire(1).await;
                    self.unlink_with(&dir, &entry.name, Some(permit)).await?;
                }
            }
        }
        Ok(())
    }

    async fn unlink_with(&self, dir: &Dir, name: &str, permit: Option<Permit>) -> io::Result<()> {
        let mut held = None;
        if let Some(permit) = permit {
            // A file that cannot be opened is freed at once.
            held = dir.open_file(name, FileOptions::READ_WRITE_DIRECT).await.ok().zip(Some(permit));
        }
        existing(dir.unlink(name).await)?;
        let Some((file, permit)) = held else { return Ok(()) };
        if file.size().await? < LARGE_BYTES || file.is_named().await? {
            return Ok(());
        }
        // A power cut must not bring a shortened file back. For a kept file, that includes its name
        // in the WAL. Another segment's link may return, but nothing relies on it any more.
        dir.sync().await?;
        let mut is_safe = true;
        if name.ends_with(".kept") {
            let wal_dir = self.reclaim.wal_dir.borrow().clone();
            is_safe = wal_dir.is_some();
            if let Some(wal_dir) = wal_dir {
                wal_dir.sync().await?;
            }
        }
        let is_needed =
            dir.space().await.is_ok_and(|space| space.available_bytes < space.total_bytes / 8);
        if is_safe && is_needed {
            // Closing the file frees it too, but blocks the shard meanwhile.
            let _ = file.set_len(0).await;
        } else if is_safe {
            let shard = self.shard.clone();
            let free = async move {
                shorten(&shard, &file).await;
                drop(permit);
            };
            self.shard.spawn(free).detach();
        }
        Ok(())
    }
}

/// Frees a file if it has no name. Its removal must be durable.
pub(crate) async fn shorten(shard: &Shard, file: &File) {
    let disk = Disk::of(shard, file);
    let steps = async {
        // An operator may have made a hard link, for example as a backup.
        let mut length = if file.is_named().await? { 0 } else { file.size().await? };
        // Closing the file would free the rest on the shard's own thread.
        while length > 0 {
            let work = if disk.has_commits() { WORK } else { IDLE_WORK };
            let _turn = disk.turn(work, 0).await;
            length = length.saturating_sub(STEPS_AT_ONCE * disk.step_bytes(WORK) as u64);
            file.set_len(length).await?;
        }
        io::Result::Ok(())
    };
    if let Err(error) = steps.await {
        tracing::debug!(%error, "a removed file is freed at once");
    }
}
