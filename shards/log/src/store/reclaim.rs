//! Frees the space of large files in steps, as maintenance.
//!
//! A file system may discard the blocks of a removed file at once, which holds up all writes to the
//! disk. A file that is still open keeps its blocks when its last name is removed, and can then be
//! shortened a little at a time. After a crash, the file system frees it. Belongs to one shard.

use std::cell::RefCell;
use std::io;
use std::sync::Arc;

use rt::disk::{Disk, Work};
use rt::{Dir, File, FileOptions, Permit, Semaphore, Shard};

use super::debt::{Account, Ledger, FREEING_SPEEDUP};
use super::files::{existing, Files};
use crate::types::PartitionIdentity;

/// The number of files that are kept open for this on each disk. Retention frees further ones at once.
pub(crate) const FILES_MAX: u64 = 8;
const LARGE_BYTES: u64 = 2 << 20;
/// Without commits the steps need no pauses. They stay short, because a producer may return.
const IDLE_DEBT: f64 = 0.6;

pub(crate) struct Reclaim {
    open: Vec<Semaphore>,
    pub wal_dir: RefCell<Option<Dir>>,
}

impl Reclaim {
    pub(crate) fn new(disks: usize) -> Reclaim {
        let open = (0..disks).map(|_| Semaphore::new(FILES_MAX)).collect();
        Reclaim { open, wal_dir: RefCell::default() }
    }
}

impl Files {
    /// Whether commits could suffer from work on any disk.
    pub(crate) fn has_commits(&self) -> bool {
        Disk::all(&self.shard).iter().any(Disk::has_commits)
    }

    /// Removes a name, which may be missing. It does not wait until the file's space is free.
    pub(super) async fn unlink(&self, dir: &Dir, name: &str) -> io::Result<()> {
        let disk = self.disks.holding(dir).unwrap_or(0);
        let permit = self.reclaim.open[disk].try_acquire(1).filter(|_| self.has_commits());
        self.unlink_with(dir, name, permit).await
    }

    /// Removes the large files of a replica that is gone for good, as fast as they can be freed.
    pub(crate) async fn free_large_files(&self, identity: &PartitionIdentity) -> io::Result<()> {
        let Some(disk) = self.disk(identity).filter(|_| self.has_commits()) else { return Ok(()) };
        let (mut dirs, mut large) = (vec![self.dir(identity).await?], Vec::new());
        self.forget_replica(identity);
        while let Some(dir) = dirs.pop() {
            for entry in existing(dir.list().await)?.unwrap_or_default() {
                if entry.is_dir {
                    dirs.push(dir.open_subdir(&entry.name).await?);
                } else if entry.len >= LARGE_BYTES {
                    let owed = self.ledgers[disk].owe(Account::Freeing, entry.len);
                    large.push((dir.clone(), entry.name, owed));
                }
            }
        }
        for (dir, name, _owed) in large {
            let permit = self.reclaim.open[disk].acquire(1).await;
            self.unlink_with(&dir, &name, Some(permit)).await?;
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
        let size = file.size().await?;
        if size < LARGE_BYTES || file.is_named().await? {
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
        let ledger = Arc::clone(&self.ledgers[self.disks.holding(dir).unwrap_or(0)]);
        let is_needed = ledger.headroom_bytes() < size
            || dir.space().await.is_ok_and(|space| space.available_bytes < space.total_bytes / 8);
        if is_safe && is_needed {
            // Closing the file frees it too, but nothing could wait for that.
            let _ = file.set_len(0).await;
        } else if is_safe {
            let shard = self.shard.clone();
            let free = async move {
                shorten(&shard, &ledger, &file).await;
                drop(permit);
            };
            self.shard.spawn(free).detach();
        }
        Ok(())
    }
}

/// Frees a file if it has no name. Its removal must be durable.
pub(crate) async fn shorten(shard: &Shard, ledger: &Arc<Ledger>, file: &File) {
    let disk = Disk::of(shard, file);
    let steps = async {
        // An operator may have made a hard link, for example as a backup.
        let mut length = if file.is_named().await? { 0 } else { file.size().await? };
        let mut owed = ledger.owe(Account::Freeing, length);
        while length > 0 {
            let debt = ledger.freeing_debt();
            let least = if disk.has_commits() { 0.0 } else { IDLE_DEBT };
            let _turn = disk.turn(Work::maintenance(debt.max(least)), 0).await;
            let step_bytes = disk.step_bytes(Work::maintenance(debt)) as u64;
            length = length.saturating_sub(FREEING_SPEEDUP * step_bytes);
            file.set_len(length).await?;
            owed.set(length);
        }
        io::Result::Ok(())
    };
    if let Err(error) = steps.await {
        tracing::debug!(%error, "a removed file is freed at once");
    }
}
