//! Staging: writes long batches directly to their position in a segment, so that they are written
//! only once. That lowers the bytes written for each byte of payload from about 2.05 to 1.03.
//!
//! A batch that will be appended gets the position that follows from the order of the log. Its
//! whole blocks are written there at once, after all flushed data. Its *edges*, the parts that
//! share a block with its neighbours, are stored in the WAL with the pointer, and a flush round
//! writes them to the segment together with the neighbours. The WAL writes the pointer when the
//! blocks are durable. Only the pointer refers to this position until a checkpoint includes the
//! batch.
//!
//! Staging writes only into a *preallocation*: an existing file with a durable name and allocated space. So
//! the disk cannot be full, and a batch without a preallocation is written to the WAL like all others, while
//! space is preallocated for the next one. A batch that is too long for the WAL waits for its preallocation.
//! Belongs to one shard.

use std::cell::{Cell, RefCell};
use std::io;
use std::ops::Range;
use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use rt::{Buf, File};
use wal::read_errors::{is_corruption, retry_transient};
use wal::{DiskError, Index, Location, PayloadDurable};

use super::segment_flush::FULL_DISK_PAUSE;
use super::segment_writes::remove_strays;
use crate::checkpoint::BLOCK;
use crate::context::LogContext;
use crate::partition::{OpenError, PartitionInner, PartitionLog, Strays};
use crate::read::{Corruption, ReadError};
use crate::segment::batch;
use crate::segment::batch_positions::{Pin, Upcoming};
use crate::state::Preallocation;
use crate::syncs::is_full;
use crate::types::{Offset, PartitionIdentity, PlanInput, Position, StagedAt};

/// The pointer of a batch contains at least this many of its first bytes, so that its header is
/// there.
pub const STAGED_HEAD_BYTES: usize = 136;
/// The smallest batch for which a [`Layout`] exists.
const STAGED_LEAST_BYTES: u32 = BLOCK as u32 + STAGED_HEAD_BYTES as u32;
/// The maximum size of staged batches that a shard writes at once, unless a single one is larger.
/// The next frame of the log waits for all earlier writes, and a few MB are enough to keep the disk
/// busy.
pub(crate) const STAGED_IN_FLIGHT_BYTES: u64 = 2 << 20;
/// Space is preallocated in steps of this many batches or half of the segment's size, whichever is
/// more, within these limits.
const PREALLOCATION_BATCHES: u64 = 16;
const PREALLOCATION_MIN_BYTES: u64 = 4 << 20;
const PREALLOCATION_MAX_BYTES: u64 = 64 << 20;
/// Space is preallocated only if the disk keeps this much free space, which rounds, log files and
/// checkpoints need. Also, a failed `fallocate` on ext4 keeps the space that it got, up to the last
/// block.
const LEFT_ON_DISK_BYTES: u64 = 64 << 20;

/// How a staged batch is aligned to the blocks of its segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Layout {
    start: u64,
    end: u64,
}

impl Layout {
    pub(crate) fn new(position: Position, length: u32) -> Layout {
        Layout { start: position.0, end: position.0 + u64::from(length) }
    }

    /// The blocks that contain only this batch.
    pub(crate) fn blocks(&self) -> Range<u64> {
        let first = self.start.next_multiple_of(BLOCK);
        first..(self.end / BLOCK * BLOCK).max(first)
    }

    /// The first part of its edges.
    fn head(&self) -> Range<usize> {
        let shared = self.blocks().start - self.start;
        0..shared.max(STAGED_HEAD_BYTES as u64).min(self.end - self.start) as usize
    }

    /// The part of the batch after its last whole block.
    fn tail(&self) -> Range<usize> {
        (self.blocks().end - self.start) as usize..(self.end - self.start) as usize
    }

    fn edges_bytes(&self) -> usize {
        self.head().len() + self.tail().len()
    }

    /// The CRC-32C of the edges of this whole batch.
    pub(crate) fn edges_crc(&self, batch: &[u8]) -> u32 {
        rt::crc32c_append(rt::crc32c_append(0, &batch[self.head()]), &batch[self.tail()])
    }

    /// Returns a part of the batch from its edges; `None` if the edges do not match the batch.
    pub(crate) fn edge(&self, edges: &Bytes, part: &Range<usize>) -> Option<Bytes> {
        let (head, tail) = (self.head(), self.tail());
        let within = match part.end <= head.end {
            true => part.clone(),
            false => part.start + head.end - tail.start..part.end + head.end - tail.start,
        };
        (edges.len() == self.edges_bytes()).then(|| edges.slice(within))
    }
}

/// A segment file, and the sync that several staged batches share.
pub(crate) struct StagingFile {
    file: File,
    written: Cell<u64>,
    synced: Cell<u64>,
}

/// A batch that is being written to its position.
pub struct StagedBatch {
    /// The place.
    pub at: StagedAt,
    /// CRC-32C of the whole batch.
    pub crc: u32,
    /// The edges for the pointer record.
    pub edges: Bytes,
    /// The batch in memory, after it was written.
    pub bytes: Rc<RefCell<Option<Bytes>>>,
    /// Resolves when its blocks are durable.
    pub durable: PayloadDurable,
}

/// A staged batch that recovery found in the WAL.
#[derive(Debug, Clone, Copy)]
pub struct StagedEntry {
    /// Raft index.
    pub index: Index,
    /// Offset of the first record.
    pub base_offset: Offset,
    /// Length in bytes.
    pub length: u32,
    /// Its place.
    pub at: StagedAt,
    /// Of its pointer in the WAL.
    pub location: Location,
}

impl PartitionLog {
    /// The shortest batch that is staged. Every staged batch contains a block boundary.
    pub fn staged_min_bytes(&self) -> u32 {
        self.inner.context.options.staged_min_bytes.max(STAGED_LEAST_BYTES)
    }

    /// Whether `stage` would accept this batch now. If not, space is preallocated for the next one.
    /// `before` contains the appended batches that are not committed yet. If `stage` is called next,
    /// it decides in the same way.
    pub fn would_stage(&self, next: &Upcoming, before: &dyn Fn(Index) -> Option<Upcoming>) -> bool {
        let inner = &self.inner;
        let now_ms = inner.context.shard.wall_ms();
        inner.asked.set(Some((next.index, now_ms)));
        let at = inner.with_input(next, now_ms, |state, input| {
            let cursor = state.place_before(next.index, before, input)?;
            Some(state.positions.peek(&cursor, next, input))
        });
        if at.is_none() && !inner.preallocating.replace(true) {
            inner.context.shard.spawn(find_end(Rc::clone(inner))).detach();
        }
        at.is_some_and(|at| inner.preallocated_file_for(at, next.length).is_some())
    }

    /// Stages the next batch: its blocks are being written when this returns. The caller must
    /// append a batch that was accepted, and report it if its entry is truncated.
    pub fn stage(
        &self,
        next: &Upcoming,
        before: &dyn Fn(Index) -> Option<Upcoming>,
        payload: &[Bytes],
    ) -> Option<StagedBatch> {
        let inner = &self.inner;
        // A moment later, a batch without timestamps might begin a segment that has no preallocation yet.
        let asked = inner.asked.take().filter(|(index, _)| *index == next.index);
        let now_ms = asked.map_or_else(|| inner.context.shard.wall_ms(), |(_, now_ms)| now_ms);
        let at = inner.with_input(next, now_ms, |state, input| {
            let mut cursor = state.place_before(next.index, before, input)?;
            let at = state.positions.step(&mut cursor, next, input);
            state.positions.cursor = Some(cursor);
            Some(at)
        })?;
        let file = inner.preallocated_file_for(at, next.length)?;
        let Upcoming { index, base_offset, length, .. } = *next;
        inner.state.borrow().assert_unwritten(at);
        let staged = inner.submit(file, at, length, payload);
        let edges_crc = Some(rt::crc32c_append(0, &staged.edges));
        inner.state.borrow_mut().positions.pin(Pin { index, base_offset, at, edges_crc });
        inner.context.count(|stats| stats.staged_bytes += u64::from(length));
        Some(staged)
    }

    /// Uncommitted entries from `from` on are truncated.
    pub fn unstage(&self, from: Index) {
        let begun = self.inner.state.borrow_mut().unplace(from);
        self.inner.close_lost_preallocation();
        if let Strays::These(strays) = &mut *self.inner.strays.borrow_mut() {
            strays.extend(begun);
        }
    }

    /// Reads the batch of a staged entry that no checkpoint includes yet.
    pub async fn read_staged(
        &self,
        index: Index,
        location: Location,
        length: u32,
        at: StagedAt,
    ) -> Result<Bytes, String> {
        let is_committed = index <= self.last_entry().0;
        let read = self.inner.read_staged(index, location, length, at).await;
        read.map_err(|error| {
            // Another wrong checksum is no proof: the entry may have been truncated or deleted meanwhile.
            let is_pending = is_committed && index > self.flushed();
            let is_wrong = is_pending && error.kind() == io::ErrorKind::InvalidData;
            if is_wrong || is_corruption(&self.inner.context.shard, &error) {
                let (offset, fault) = (self.log_end(), Corruption::Unreadable(error.to_string()));
                let StagedAt { segment: base_offset, position } = at;
                let corrupt = ReadError::Corrupt { base_offset, position, offset, fault };
                self.inner.failed_read.replace(Some(corrupt));
            } else if error.kind() == io::ErrorKind::PermissionDenied {
                let denied = io::Error::new(error.kind(), error.to_string());
                self.inner.failed_read.replace(Some(denied.into()));
            }
            error.to_string()
        })
    }

    /// Checks that every recovered pointer leads to its batch.
    pub async fn verify_staged(&self, staged: &[StagedEntry]) -> Result<(), OpenError> {
        for entry in staged {
            let StagedEntry { index, length, at, location, .. } = *entry;
            let read = self.inner.read_staged(index, location, length, at).await;
            read.map_err(|what| OpenError::Segment {
                base_offset: at.segment,
                what: format!("the batch of entry {index} at {}: {what}", at.position),
            })?;
        }
        Ok(())
    }
}

impl PartitionInner {
    fn with_input<T>(
        &self,
        next: &Upcoming,
        now_ms: i64,
        act: impl FnOnce(&mut crate::state::LogState, &PlanInput<'_>) -> T,
    ) -> T {
        let config = self.config.borrow();
        let input = PlanInput {
            config: &config,
            mirror_end: self.is_mirror.get().then_some(next.base_offset),
            now_ms,
            random: self.context.shard.random(),
        };
        act(&mut self.state.borrow_mut(), &input)
    }

    /// To be called when the state may have given up its preallocation.
    pub(crate) fn close_lost_preallocation(&self) {
        if self.state.borrow().preallocation.is_none() {
            self.preallocated_file.take();
        }
    }

    /// The open file of a segment that has the preallocation.
    fn preallocated_file_of(&self, segment: Offset) -> Option<Rc<StagingFile>> {
        let (preallocation, file) =
            (self.state.borrow().preallocation, self.preallocated_file.borrow().clone());
        assert_eq!(
            preallocation.is_some(),
            file.is_some(),
            "the room has an open file, and nothing else has"
        );
        file.filter(|_| preallocation.is_some_and(|preallocation| preallocation.segment == segment))
    }

    /// The file, if there is space at this position. Preallocates more space when little is left.
    fn preallocated_file_for(
        self: &Rc<Self>,
        at: StagedAt,
        length: u32,
    ) -> Option<Rc<StagingFile>> {
        let end = Layout::new(at.position, length).blocks().end;
        let step = (u64::from(length) * PREALLOCATION_BATCHES).max(end / 2);
        let step = step.clamp(PREALLOCATION_MIN_BYTES, PREALLOCATION_MAX_BYTES);
        let state = self.state.borrow();
        let preallocation = state
            .preallocation
            .as_ref()
            .filter(|preallocation| preallocation.segment == at.segment);
        let upto = preallocation.map_or(0, |preallocation| preallocation.upto);
        let file = self.preallocated_file_of(at.segment).filter(|_| end <= upto);
        if end + step / 2 > upto && !self.preallocating.get() {
            // Not much more than the segment needs; unused space is freed when it is closed.
            let most = self.config.borrow().segment_bytes.next_multiple_of(BLOCK);
            let wanted = (end + step).min(most.max(end));
            if wanted > upto {
                self.preallocating.set(true);
                let more = wanted - upto.max(at.position.0.min(wanted));
                let make = preallocate(Rc::clone(self), at.segment, wanted, more);
                self.context.shard.spawn(make).detach();
            }
        }
        file
    }

    fn submit(
        self: &Rc<Self>,
        file: Rc<StagingFile>,
        at: StagedAt,
        length: u32,
        payload: &[Bytes],
    ) -> StagedBatch {
        let layout = Layout::new(at.position, length);
        let first = at.position.0 / BLOCK * BLOCK;
        let skip = (at.position.0 - first) as usize;
        let whole = skip + length as usize;
        let (partition, payload) = (Rc::clone(self), payload.to_vec());
        let fill = move || {
            let mut buf = partition.context.files.cache.buffer(whole);
            buf.resize_zeroed(skip);
            payload.iter().for_each(|slice| buf.extend_from_slice(slice));
            assert_eq!(buf.len(), whole, "the payload has the stated length");
            buf
        };
        let buf = fill();
        let batch = &buf[skip..];
        let crc = batch::whole_checksum(batch);
        let edges = [&batch[layout.head()], &batch[layout.tail()]].concat().into();
        // The first and the last block may contain parts of other batches. A flush round writes
        // those blocks, with the edges of this batch, but only after this batch is durable.
        let written_bytes = (layout.blocks().end - first) as usize;
        let (bytes, kept) = (Rc::new(RefCell::new(None)), skip..whole);
        let (sender, durable) = rt::oneshot();
        let (cell, partition) = (Rc::clone(&bytes), Rc::clone(self));
        let staging =
            self.staging.try_acquire(1).expect("a move gives the room up before it waits");
        let since = self.context.shard.now();
        self.context.staged_since.borrow_mut().push_back(since);
        let disk = self.context.known_disk(&self.identity);
        self.context.unflushed.begin_staged(disk, length.into());
        let write = async move {
            let _staging = staging;
            let written = partition.write_staged(&file, (first, written_bytes), buf, fill).await;
            partition.context.unflushed.end_staged(disk, length.into());
            let mut in_flight = partition.context.staged_since.borrow_mut();
            let own = in_flight.partition_point(|it| *it < since);
            in_flight.remove(own);
            let outcome = written.map(|mut buf| {
                buf.set_len(whole);
                *cell.borrow_mut() = Some(buf.freeze().slice(kept));
            });
            // If nobody waits, the log has ended.
            let _ = sender.send(outcome);
        };
        self.context.shard.spawn(write).detach();
        StagedBatch { at, crc, edges, bytes, durable }
    }

    /// Reads a staged batch: its blocks from the segment, its edges from the WAL.
    pub(crate) async fn read_staged(
        &self,
        index: Index,
        location: Location,
        length: u32,
        at: StagedAt,
    ) -> io::Result<Bytes> {
        let read = self.context.reader.read_edges(self.identity.owner, index, location).await;
        let (crc, edges) = read.map_err(io::Error::other)?;
        read_blocks(&self.context, &self.identity, (at, length), crc, &edges).await
    }
}

/// Puts a staged batch together: its blocks from the segment, and its edges.
pub(crate) async fn read_blocks(
    context: &LogContext,
    identity: &PartitionIdentity,
    (at, length): (StagedAt, u32),
    crc: u32,
    edges: &Bytes,
) -> io::Result<Bytes> {
    let layout = Layout::new(at.position, length);
    if edges.len() != layout.edges_bytes() {
        return Err(io::Error::other(format!("{} bytes beside its pointer", edges.len())));
    }
    let (head, tail, blocks) = (layout.head(), layout.tail(), layout.blocks());
    let from = layout.start + head.end as u64;
    let capacity = (blocks.end - from) as usize;
    let read = || async {
        let file = context.files.reader_of(context.files.segment(identity, at.segment).await?);
        file.read(from, capacity).await
    };
    let middle = retry_transient(&context.shard, read).await?;
    let mut batch = BytesMut::with_capacity(length as usize);
    batch.extend_from_slice(&edges[..head.len()]);
    batch.extend_from_slice(&middle);
    batch.extend_from_slice(&edges[edges.len() - tail.len()..]);
    if batch.len() != length as usize || rt::crc32c_append(0, &batch) != crc {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "its checksum is wrong"));
    }
    Ok(batch.freeze())
}

impl PartitionInner {
    /// Writes the blocks of a batch and makes them durable. This must succeed, because the group
    /// has accepted the batch. If the disk is full, it writes the same bytes again later.
    async fn write_staged(
        &self,
        staging: &StagingFile,
        (position, length): (u64, usize),
        mut buf: Buf,
        fill: impl Fn() -> Buf,
    ) -> Result<Buf, DiskError> {
        loop {
            buf.set_len(length);
            match self.try_staged(staging, position, buf).await {
                Err(error) if is_full(&error) && !self.context.closing.get() => {
                    tracing::warn!(%error, "a record batch waits for disk space in its segment");
                    self.context.shard.sleep(FULL_DISK_PAUSE).await;
                    buf = fill();
                }
                done => return done.map_err(DiskError::from),
            }
        }
    }

    async fn try_staged(&self, staging: &StagingFile, position: u64, buf: Buf) -> io::Result<Buf> {
        let bytes = (buf.len() as u64).min(STAGED_IN_FLIGHT_BYTES);
        let _share = self.context.staging(&self.identity).acquire(bytes).await;
        let since = self.syncs.now();
        let disk = rt::disk::Disk::of(&self.context.shard, &staging.file);
        let _committing = disk.begin_commit();
        disk.note_staged(buf.len() as u64);
        let buf = staging.file.write_at(buf, position).await?;
        let mine = staging.written.get() + 1;
        staging.written.set(mine);
        let turn = self.syncs.turn(since).await?;
        if staging.synced.get() < mine {
            let covered = staging.written.get();
            turn.sync(&staging.file).await?;
            staging.synced.set(covered);
        }
        Ok(buf)
    }
}

/// After a start, positions are unknown until the index of the active segment is loaded.
async fn find_end(partition: Rc<PartitionInner>) {
    partition.load_active_index().await;
    partition.preallocating.set(false);
}

/// Allocates space for staging in the newest segment, which may not exist yet, up to a position.
async fn preallocate(partition: Rc<PartitionInner>, segment: Offset, upto: u64, more: u64) {
    match try_preallocate(&partition, segment, upto, more).await {
        Ok(()) => {}
        // Without a preallocation, batches are written to the WAL.
        Err(error) if is_refused(&error) => {
            tracing::debug!(%error, "cannot allocate space for staged batches");
        }
        Err(_) if partition.removed.get() => {}
        // The name may not be durable, so the file must not be used.
        Err(error) => partition.context.fail(error),
    }
    partition.preallocating.set(false);
}

fn is_refused(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), FileTooLarge | QuotaExceeded | StorageFull)
}

async fn try_preallocate(
    partition: &Rc<PartitionInner>,
    segment: Offset,
    upto: u64,
    more: u64,
) -> io::Result<()> {
    // Only the newest segment may be extended, since earlier ones may be closed at any time.
    let _turn = partition.files_turn.acquire(1).await;
    let newest = |partition: &PartitionInner| {
        partition.state.borrow().positions.latest() == Some(segment) && !partition.removed.get()
    };
    if !newest(partition) {
        return Ok(());
    }
    remove_strays(partition).await?;
    let available_bytes = partition.context.files.available_bytes_for(&partition.identity).await;
    if available_bytes < more + LEFT_ON_DISK_BYTES {
        return Ok(());
    }
    let file = match partition.preallocated_file_of(segment) {
        Some(file) => file,
        None => Rc::new(StagingFile::open(partition, segment).await?),
    };
    match file.file.allocate(upto).await {
        // The longest batches cannot go anywhere else. If the disk fills up, their writes wait.
        Err(error) if error.kind() == io::ErrorKind::Unsupported => {}
        allocated => allocated?,
    }
    if newest(partition) {
        partition.state.borrow_mut().preallocation = Some(Preallocation { segment, upto });
        partition.preallocated_file.replace(Some(file));
    }
    Ok(())
}

impl StagingFile {
    async fn open(partition: &PartitionInner, segment: Offset) -> io::Result<StagingFile> {
        let (files, identity) = (&partition.context.files, &partition.identity);
        let file = files.create_segment(identity, segment).await?;
        // This applies to an existing file too: a round may have created it and not synced its name
        // yet.
        files.dir(identity).await?.sync().await?;
        Ok(StagingFile { file, written: Cell::new(0), synced: Cell::new(0) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_its_edges_and_its_blocks() {
        for (position, length) in [
            (0, 20_000),
            (1, 20_000),
            (4095, 8193),
            (4096, 8192),
            (100, 12_188),
            (4095, 4232),
            (1, 4232),
        ] {
            let layout = Layout::new(Position(position), length);
            let batch: Bytes = (0..length).map(|at| (at / 7 + at) as u8).collect();
            let (head, tail, blocks) = (layout.head(), layout.tail(), layout.blocks());
            let edges = Bytes::from([&batch[head.clone()], &batch[tail.clone()]].concat());
            assert_eq!(edges.len(), layout.edges_bytes());
            assert!(head.end as u64 >= blocks.start - position && head.end >= 128);
            assert_eq!(tail.start as u64, blocks.end - position);
            assert!(blocks.start % 4096 == 0 && blocks.end % 4096 == 0);
            assert!(blocks.start <= blocks.end);
            let shared = 0..(blocks.start - position) as usize;
            for part in [shared, tail] {
                assert_eq!(layout.edge(&edges, &part), Some(batch.slice(part)));
            }
            assert_eq!(layout.edge(&edges.slice(1..), &(0..1)), None);
        }
    }
}
