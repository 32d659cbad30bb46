//! Copies the files of a replica into its future directory, and reads every copied byte back.
//!
//! Closed segments and the sealed blocks of the active one never change, so they are copied while the
//! replica runs, within the operator's limit. The rest is copied at full speed while it waits.
//! Belongs to one shard; the shards that copy at the same time share the limit.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;

use rt::disk::{Disk, Work};
use rt::{throttle, Dir, DirEntry, File, FileOptions};

use crate::checkpoint::BLOCK;
use crate::partition::PartitionLog;
use crate::store::files::{existing, file_name, parse_name, FileKind};
use crate::store::holes::parse_holes_name;
use crate::store::reader::SegmentReader;
use crate::successor::CopyLimits;
use crate::types::Offset;

/// The number of moves that run on the node.
#[derive(Clone, Default)]
struct Running(Arc<AtomicU64>);

pub(super) struct Copier<'a> {
    log: &'a PartitionLog,
    disk: usize,
    source: Dir,
    target: Dir,
    limits: &'a dyn Fn() -> CopyLimits,
    running: Running,
    /// False while the replica waits.
    is_throttled: bool,
    /// The length of the copied part of each segment that is not complete; whole blocks.
    copied: BTreeMap<Offset, u64>,
    /// Closed segments whose files are all copied.
    complete: BTreeSet<Offset>,
}

impl<'a> Copier<'a> {
    pub(crate) fn new(
        log: &'a PartitionLog,
        disk: usize,
        (source, target): (Dir, Dir),
        limits: &'a dyn Fn() -> CopyLimits,
    ) -> Copier<'a> {
        let running = log.inner.context.shard.common(Running::default);
        running.0.fetch_add(1, Ordering::Relaxed);
        let (copied, complete) = Default::default();
        Copier { log, disk, source, target, limits, running, is_throttled: true, copied, complete }
    }

    /// Copies what will not change any more, and returns its bytes.
    pub(crate) async fn copy_sealed(&mut self) -> io::Result<u64> {
        let (log, mut new_bytes, mut copied_bytes) = (self.log, 0, 0);
        let (parts, settled) = (log.inner.state.borrow().parts(), log.inner.settled.get());
        for part in parts {
            let base = part.base_offset;
            if !self.complete.contains(&base) {
                let is_final = part.closed && part.next_offset <= settled;
                let from = self.copied.get(&base).copied().unwrap_or(0);
                let to = if is_final { part.end.0 } else { part.end.0 / BLOCK * BLOCK };
                // Retention may remove a segment at any time.
                let copied = existing(self.copy_segment(base, from..to, is_final).await)?;
                new_bytes += copied.map_or(0, |()| to.saturating_sub(from));
            }
            copied_bytes += part.end.0;
            let mut moves = log.inner.context.files.moves.borrow_mut();
            if let Some(pending) = moves.get_mut(&log.identity().owner) {
                (pending.copied_bytes, pending.copied_to) = (copied_bytes, part.next_offset);
            }
        }
        Ok(new_bytes)
    }

    async fn copy_segment(
        &mut self,
        base: Offset,
        bytes: Range<u64>,
        is_final: bool,
    ) -> io::Result<()> {
        self.copy(&file_name(base, FileKind::Segment), bytes.clone()).await?;
        self.copied.insert(base, bytes.end / BLOCK * BLOCK);
        if is_final {
            self.copy_whole(&file_name(base, FileKind::Map)).await?;
            self.copy_index(&file_name(base, FileKind::Index)).await?;
            self.complete.insert(base);
        }
        Ok(())
    }

    /// Makes the copy equal to the source, and durable. Nothing may write to the source meanwhile.
    pub(crate) async fn copy_rest(&mut self) -> io::Result<()> {
        self.is_throttled = false;
        let files = self.source_files().await?;
        for DirEntry { name, len, .. } in &files {
            match parse_name(name) {
                Some((base, _)) if self.complete.contains(&base) => {}
                Some((_, FileKind::Index)) => self.copy_index(name).await?,
                Some((base, FileKind::Segment)) => {
                    self.copy(name, self.copied.get(&base).copied().unwrap_or(0)..*len).await?
                }
                _ => self.copy(name, 0..*len).await?,
            }
        }
        for copy in self.target.list().await? {
            if files.binary_search_by(|file| file.name.cmp(&copy.name)).is_err() {
                self.target.unlink(&copy.name).await?;
            }
        }
        self.target.sync().await?;
        let is_data = |it: &DirEntry| !matches!(parse_name(&it.name), Some((_, FileKind::Index)));
        let (files, copies) = (self.source_files().await?, self.target.list().await?);
        match files.into_iter().filter(is_data).eq(copies.into_iter().filter(is_data)) {
            true => Ok(()),
            false => Err(io::Error::other("the copy has other files or lengths than its source")),
        }
    }

    /// The directories of holes are left out, because the copies of their segments have none.
    async fn source_files(&self) -> io::Result<Vec<DirEntry>> {
        let mut files = self.source.list().await?;
        files.retain(|it| parse_holes_name(&it.name).is_none());
        Ok(files)
    }

    /// An index that cannot be copied is left out, and rebuilt when it is needed.
    async fn copy_index(&self, name: &str) -> io::Result<()> {
        if self.copy_whole(name).await.is_err() {
            existing(self.target.unlink(name).await)?;
        }
        Ok(())
    }

    async fn copy_whole(&self, name: &str) -> io::Result<()> {
        let length = self.source.open_file(name, FileOptions::READ).await?.size().await?;
        self.copy(name, 0..length).await
    }

    /// Copies these bytes of a file, the first of which begins a block, and ends the copy with them.
    async fn copy(&self, name: &str, bytes: Range<u64>) -> io::Result<()> {
        let from = self.source.open_file(name, FileOptions::READ_DIRECT).await?;
        let files = &self.log.inner.context.files;
        let from = files.reader_of(from).for_work(self.work()).with_holes(match parse_name(name) {
            Some((base, FileKind::Segment)) => files.holes(self.log.identity(), base).await?,
            _ => None,
        });
        let options = FileOptions::READ_WRITE_DIRECT;
        let to = match existing(self.target.open_file(name, options).await)? {
            Some(file) => file,
            None => self.target.create_file(name, options).await?,
        };
        let disk = Disk::of(&self.log.inner.context.shard, &to);
        let mut position = bytes.start;
        while position < bytes.end {
            let length = (disk.step_bytes(self.work()) as u64).min(bytes.end - position);
            if self.is_throttled {
                self.wait_for(length).await?;
            }
            self.copy_step(&from, &to, position, length as usize).await?;
            position += length;
        }
        to.set_len(bytes.end).await?;
        to.sync().await
    }

    async fn copy_step(
        &self,
        from: &SegmentReader,
        to: &File,
        position: u64,
        length: usize,
    ) -> io::Result<()> {
        let context = &self.log.inner.context;
        let needed_bytes = (self.limits)().free_bytes_min.saturating_add(length as u64);
        if self.target.space().await?.available_bytes < needed_bytes {
            let what = "the target directory has no space besides disk_reserve_bytes";
            return Err(io::Error::new(io::ErrorKind::StorageFull, what));
        }
        let bytes = from.read_whole(position, length).await?;
        let padded_bytes = length.next_multiple_of(BLOCK as usize);
        let mut buffer = context.shard.buffer(padded_bytes);
        buffer.extend_from_slice(&bytes);
        buffer.resize_zeroed(padded_bytes);
        Disk::of(&context.shard, to).write(self.work(), to, buffer, position).await?;
        // The source is read again, because a bad read of it would otherwise become permanent.
        let copied = context
            .files
            .reader_of(to.clone())
            .for_work(self.work())
            .read(position, length)
            .await?;
        match copied == from.read_whole(position, length).await? {
            true => Ok(()),
            false => {
                Err(io::Error::other(format!("{} differs from its source", to.path().display())))
            }
        }
    }

    /// The last part of a move is not throttled, because readers and rounds wait for it.
    fn work(&self) -> Work {
        Work::maintenance(if self.is_throttled { 0.4 } else { 1.0 })
    }

    /// Waits until these bytes may be copied. It notices within a second that the limit has changed.
    async fn wait_for(&self, mut bytes: u64) -> io::Result<()> {
        let shard = &self.log.inner.context.shard;
        while bytes > 0 {
            self.log.check_wanted(self.disk)?;
            let rate = (self.limits)().bytes_per_s.max(1);
            let moves = self.running.0.load(Ordering::Relaxed);
            let part = bytes.min((rate / moves / 4).max(1));
            throttle(shard, shard.now(), part * moves, rate).await;
            bytes -= part;
        }
        Ok(())
    }
}

impl Drop for Copier<'_> {
    fn drop(&mut self) {
        self.running.0.fetch_sub(1, Ordering::Relaxed);
    }
}
