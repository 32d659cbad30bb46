//! Reading batches: from memory, from the WAL, from segment files, in that order of preference.
//!
//! Batches from segments are verified before they are returned: the checksum, the magic, and the
//! fields that the checksum does not cover, which are the base offset (it must follow the previous
//! batch) and the epoch (it must match the history). Corrupt data is never returned. `corruption.rs`
//! says what is verified of batches in memory. Belongs to one shard.

pub(crate) mod blocks;
pub(crate) mod entries;
pub(crate) mod index_rebuild;
pub(crate) mod lookup;
pub(crate) mod record_times;
pub(crate) mod segment_identity;
mod verify;
mod walk;

use std::io;

use bytes::Bytes;
use rt::Mutation;
use thiserror::Error;
use wal::read_errors::is_corruption;

use super::partition::{PartitionInner, PartitionLog};
use super::state::{ReadBound, SegmentPart, Slices, Source};
use super::types::{CommittedBatch, Local, Offset, Position};
use crate::read::index_rebuild::rebuild_index;
use crate::read::segment_identity::ForeignSegment;
use crate::segment::batch::BatchFault;
use crate::segment::index::{find, search_stored, Below, Seek, Sought};

pub(crate) use walk::SegmentWalk;
use walk::READ_MIN_BYTES;

/// Shorter closed segments are searched without an index.
const INDEX_NEEDED_BYTES: u64 = 1 << 20;

/// What to read.
#[derive(Debug, Clone, Copy)]
pub struct ReadRequest {
    /// The first requested offset. The whole batch that contains it is returned.
    pub from: Offset,
    /// High watermark or last stable offset: batches end at or below it.
    pub up_to: Offset,
    /// Space for batches.
    pub max_bytes: u64,
    /// Return one batch even if it is larger than `max_bytes` (KIP-74).
    pub at_least_one: bool,
}

/// The result of a read.
#[derive(Debug, Clone, Default)]
pub struct ReadResponse {
    /// Whole batches in order, ready for a Fetch response.
    pub batches: Vec<Bytes>,
    /// Their length together.
    pub bytes: u64,
    /// The offset after the last record; the requested one when nothing was read.
    pub next_offset: Offset,
    /// Some of it came from a segment, whether or not that was cached.
    pub from_disk: bool,
}

/// Why a read failed.
#[derive(Debug, Error)]
pub enum ReadError {
    /// Below the log start or above the log end.
    #[error("offset {asked} outside of {log_start} to {log_end}")]
    OutOfRange {
        /// The offset asked for.
        asked: Offset,
        /// First readable offset.
        log_start: Offset,
        /// Log end.
        log_end: Offset,
    },
    /// The data on disk is corrupt.
    #[error("segment {base_offset} is damaged at position {position} (offset {offset}): {fault}")]
    Corrupt {
        /// The segment.
        base_offset: Offset,
        /// Where in it.
        position: Position,
        /// The offset that should be there.
        offset: Offset,
        /// What is wrong.
        fault: Corruption,
    },
    /// A batch that is not in a segment yet could not be read from the WAL.
    #[error("reading offset {offset} from the WAL: {what}")]
    Wal {
        /// Base offset of the batch.
        offset: Offset,
        /// The error of the WAL.
        what: String,
    },
    /// The records of a batch could not be searched.
    #[error("searching the batch at offset {offset}: {what}")]
    Search {
        /// Base offset of the batch.
        offset: Offset,
        /// The error of the search.
        what: String,
    },
    /// The partition was deleted in the meantime.
    #[error("the partition is deleted")]
    Removed,
    /// The file system failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

/// What is wrong with a segment.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Corruption {
    /// A batch is corrupt or is not the expected one.
    #[error(transparent)]
    Batch(#[from] BatchFault),
    /// The file ends before its sealed position.
    #[error("the file is truncated")]
    Truncated,
    /// No segment contains this offset, although it is above the log start.
    #[error("the segment is missing")]
    Missing,
    /// The file belongs to another segment or partition.
    #[error(transparent)]
    ForeignSegment(#[from] ForeignSegment),
    /// Its `.map` is unreadable, belongs to another segment, or contradicts its neighbours.
    #[error("map: {0}")]
    Map(String),
    /// The disk cannot read it.
    #[error("{0}")]
    Unreadable(String),
}

impl PartitionLog {
    /// Reads whole batches, from the one that contains `from` on. Empty when there is nothing
    /// below `up_to`, or no space for the first batch. It verifies cached batches too.
    pub async fn read(&self, request: ReadRequest) -> Result<ReadResponse, ReadError> {
        self.read_as(request, Slices::Batches).await
    }

    /// As [`Self::read`], but a slice may hold several batches, so that many short ones are sent
    /// as fast as a long one. Control batches and batches without records have their own slices.
    /// It is for consumers, and does not verify the checksums of cached batches again.
    pub async fn read_joined(&self, request: ReadRequest) -> Result<ReadResponse, ReadError> {
        self.read_as(request, Slices::Joined).await
    }

    async fn read_as(
        &self,
        request: ReadRequest,
        slices: Slices,
    ) -> Result<ReadResponse, ReadError> {
        let _reading = self.inner.readers.acquire(1).await;
        let inner = &*self.inner;
        {
            let state = inner.state.borrow();
            let (log_start, log_end) = (state.log_start, state.next_offset);
            let ignores_start = inner.context.shard.is_mutated(match state.remote_start {
                Some(_) => Mutation::ServeTiered,
                None => Mutation::ServeExpired,
            });
            if (request.from < log_start && !ignores_start) || request.from > log_end {
                return Err(ReadError::OutOfRange { asked: request.from, log_start, log_end });
            }
        }
        let response = inner.read_from(request, slices).await;
        if inner.removed.get() {
            return Err(ReadError::Removed);
        }
        if matches!(response, Err(ReadError::Corrupt { .. })) {
            // Retention may have deleted the segment during the read.
            let (log_start, log_end) = (self.log_start(), self.log_end());
            if request.from < log_start {
                return Err(ReadError::OutOfRange { asked: request.from, log_start, log_end });
            }
            inner.context.count(|stats| stats.corrupt_reads += 1);
        }
        response
    }

    /// Whether the tail holds `offset`, or the chunks hold about `bytes` bytes from there, or the
    /// rest of that segment.
    pub fn is_cached(&self, offset: Offset, bytes: u64) -> bool {
        if self.is_in_memory(offset) {
            return true;
        }
        let PartitionInner { state, context, identity, .. } = &*self.inner;
        let state = state.borrow();
        let Some(part) = state.segment_at(offset) else { return false };
        let seek = Seek::Offset(offset);
        let entry = match part.closed {
            true => context
                .files
                .index(identity, part.base_offset)
                .and_then(|index| search_stored(&index, part.base_offset, seek).ok()),
            false => state.active_index.as_ref().and_then(|index| index.find(seek).ok()),
        };
        entry.is_some_and(|entry| {
            let start = start_of(part, entry).position.0;
            let end = part.end.0.min(start.saturating_add(bytes.max(READ_MIN_BYTES)));
            context.files.has_cached(identity, part.base_offset, start..end)
        })
    }

    /// Whether a read has failed only because its records were deleted meanwhile.
    pub fn is_deleted(&self, error: &ReadError) -> bool {
        let state = self.inner.state.borrow();
        match *error {
            ReadError::Removed | ReadError::OutOfRange { .. } => true,
            ReadError::Wal { offset, .. } => offset < state.log_start,
            ReadError::Corrupt { base_offset, offset, .. } => {
                let part = state.segment_at(base_offset);
                offset < state.log_start && part.is_none_or(|it| it.next_offset <= state.log_start)
            }
            ReadError::Search { .. } | ReadError::Io(_) => false,
        }
    }

    /// The corruption that a flush or a read for another replica has found since the last call, if it was
    /// not returned as a [`ReadError`].
    pub fn take_failed_read(&self) -> Option<ReadError> {
        self.inner.failed_read.take()
    }
}

impl PartitionInner {
    /// Like `PartitionLog::read`, also below the log start.
    pub(crate) async fn read_from(
        &self,
        request: ReadRequest,
        slices: Slices,
    ) -> Result<ReadResponse, ReadError> {
        let mut response = ReadResponse { next_offset: request.from, ..ReadResponse::default() };
        loop {
            let bound = ReadBound {
                limit: request.up_to,
                max_bytes: request.max_bytes.saturating_sub(response.bytes),
                at_least_one: request.at_least_one && response.batches.is_empty(),
                slices,
            };
            let at = response.next_offset;
            let source = self.state.borrow().source(at, bound);
            let has_space = bound.max_bytes > 0 || bound.at_least_one;
            match source {
                Source::End => return Ok(response),
                _ if !has_space => return Ok(response),
                Source::Memory(batches, next) => {
                    let bytes: u64 = batches.iter().map(|batch| batch.len() as u64).sum();
                    self.context.count(|stats| stats.read_cache_bytes += bytes);
                    response.take(batches, bytes, next);
                }
                Source::Corrupt(base_offset) if self.evict_corrupt(base_offset) => {}
                Source::Corrupt(_) => return Err(wal_error(at, "it has no copy".to_owned())),
                Source::Wal(batch, location) => {
                    let CommittedBatch { index, length, staged, .. } = batch;
                    let read = match staged {
                        Some(at) => {
                            let read = self.read_staged(index, location, length, at).await;
                            read.map_err(|error| error.to_string())
                        }
                        None => {
                            self.context.reader.read(self.identity.owner, index, location).await
                        }
                    };
                    let verified = |bytes: Bytes| {
                        batch.verify(&bytes).map(|()| bytes).map_err(|it| it.to_string())
                    };
                    match read.and_then(verified) {
                        Ok(bytes) => response.take(vec![bytes], length.into(), batch.next_offset()),
                        // A round may have flushed the batch in the meantime, so that the WAL does
                        // not have it any more.
                        _ if self.state.borrow().flushed.index >= index => {
                            self.evict_flushed(at);
                        }
                        Err(what) => return Err(wal_error(at, what)),
                    }
                }
                Source::Segment(part) => {
                    let before = response.next_offset;
                    match self.read_segment(part, bound, &mut response).await {
                        // The batches before the corruption are returned; the next read reports the
                        // corruption.
                        Err(ReadError::Corrupt { .. }) if response.next_offset > before => {
                            return Ok(response);
                        }
                        done => done?,
                    }
                    if response.next_offset == before {
                        return Ok(response);
                    }
                }
                Source::Missing => return Err(self.missing(at)),
            }
        }
    }

    fn evict_flushed(&self, offset: Offset) {
        let mut state = self.state.borrow_mut();
        if let Some(base) = state.batch_at(offset).map(|batch| batch.base_offset) {
            state.evict(&(base..=base));
        }
    }

    fn missing(&self, offset: Offset) -> ReadError {
        let base_offset = offset;
        ReadError::Corrupt {
            base_offset,
            position: Position(0),
            offset,
            fault: Corruption::Missing,
        }
    }

    /// Boxed, so that the crates that read a log do not each compile the disk read.
    fn read_segment<'a>(
        &'a self,
        part: SegmentPart,
        bound: ReadBound,
        response: &'a mut ReadResponse,
    ) -> Local<'a, Result<(), ReadError>> {
        Box::pin(self.walk_segment(part, bound, response))
    }

    /// Reads from one segment. If the index has led to a wrong position, it is rebuilt from the
    /// segment once, and the read is repeated.
    async fn walk_segment(
        &self,
        part: SegmentPart,
        bound: ReadBound,
        response: &mut ReadResponse,
    ) -> Result<(), ReadError> {
        let from = response.next_offset;
        let (start, indexed) = self.locate(part, Seek::Offset(from)).await?;
        let before_bytes = response.bytes;
        let mut read = SegmentWalk::cached(self, part, start).collect(from, bound, response).await;
        if let Some(offset) = doubted(&read) {
            let max_bytes = bound.max_bytes.saturating_sub(response.bytes - before_bytes);
            let (from, bound) = (response.next_offset, ReadBound { max_bytes, ..bound });
            read = SegmentWalk::new(self, part, start).collect(from, bound, response).await;
            if read.is_ok() {
                self.context.files.forget_chunks(&self.identity, part.base_offset);
                self.note_corrupt_memory(&format_args!("offset {offset}"));
            }
        }
        match read {
            Err(error @ ReadError::Corrupt { .. }) if indexed && response.next_offset == from => {
                match self.relocate(part, Seek::Offset(from), start).await? {
                    Some(start) => {
                        SegmentWalk::cached(self, part, start).collect(from, bound, response).await
                    }
                    None => Err(error),
                }
            }
            done => done,
        }
    }

    /// Asked when an index has led to corruption, to `start`: another place to begin, by an index made
    /// anew. That is done once for each segment; after that it is the segment that is corrupt.
    pub(crate) async fn relocate(
        &self,
        part: SegmentPart,
        seek: Seek,
        start: BatchStart,
    ) -> Result<Option<BatchStart>, ReadError> {
        let turn = self.index_scan.acquire(1).await;
        let found = if self.rebuilt.borrow().contains(&part.base_offset) {
            // Another reader may have rebuilt it since this one has looked.
            drop(turn);
            self.locate(part, seek).await?.0
        } else {
            start_of(part, find(&rebuild_index(self, part, true).await?, seek))
        };
        Ok(Some(found).filter(|found| *found != start))
    }

    /// A batch boundary at or before the requested offset, and whether it comes from an index.
    /// Every read of a segment begins here; the first one checks whether it is the right segment.
    pub(crate) async fn locate(
        &self,
        mut part: SegmentPart,
        seek: impl Sought,
    ) -> Result<(BatchStart, bool), ReadError> {
        let seek = Below(seek, part.end);
        if !part.closed {
            if let Some(found) = self.locate_active(part, seek).await? {
                return Ok(found);
            }
            // A round has closed the segment in the meantime, or has given it up.
            let now = self.state.borrow().segment_at(part.base_offset);
            match now.filter(|now| now.closed && now.base_offset == part.base_offset) {
                Some(closed) => part = closed,
                None => return Ok((start_of(part, None), false)),
            }
        }
        self.check_origin(part).await?;
        if let Some(found) = self.locate_stored(part, seek).await {
            return Ok(found);
        }
        // The first reader rebuilds the index for all who wait here.
        let _turn = self.index_scan.acquire(1).await;
        if self.rebuilt.borrow().contains(&part.base_offset)
            && let Some(found) = self.locate_stored(part, seek).await
        {
            return Ok(found);
        }
        let fresh = rebuild_index(self, part, false).await?;
        Ok((start_of(part, find(&fresh, seek)), false))
    }

    /// `None` if the index of this closed segment must be rebuilt.
    async fn locate_stored(
        &self,
        part: SegmentPart,
        seek: impl Sought,
    ) -> Option<(BatchStart, bool)> {
        let mut index = self.context.files.index(&self.identity, part.base_offset);
        if index.is_none() {
            let _turn = self.index_load.acquire(1).await;
            index = self.context.index(&self.identity, part.base_offset).await;
        }
        let first = (start_of(part, None), false);
        let Some(index) = index else { return (part.end.0 <= INDEX_NEEDED_BYTES).then_some(first) };
        // Rebuilt and still without entries: the segment has a single batch.
        let is_rebuilt = self.rebuilt.borrow().contains(&part.base_offset);
        if index.is_empty() && (is_rebuilt || part.end.0 <= READ_MIN_BYTES) {
            return Some(first);
        }
        let entry = search_stored(&index, part.base_offset, seek).ok()?;
        Some((start_of(part, entry), entry.is_some()))
    }

    /// `None` if the segment is not the active one any more.
    async fn locate_active(
        &self,
        part: SegmentPart,
        seek: impl Sought,
    ) -> Result<Option<(BatchStart, bool)>, ReadError> {
        self.load_active_index().await;
        let look_up = || {
            let state = self.state.borrow();
            state.active.as_ref().filter(|active| active.base_offset == part.base_offset)?;
            Some(state.active_index.as_ref()?.find(seek))
        };
        let mut found = look_up();
        if matches!(found, Some(Err(_))) {
            self.fill_index_gap().await?;
            found = look_up();
        }
        let entry = found.map(|found| found.unwrap_or_else(|gap| gap.start));
        Ok(entry.map(|entry| (start_of(part, entry), entry.is_some())))
    }

    pub(crate) fn corruption_error(
        &self,
        part: SegmentPart,
        at: BatchStart,
        fault: impl Into<Corruption>,
    ) -> ReadError {
        ReadError::Corrupt {
            base_offset: part.base_offset,
            position: at.position,
            offset: at.offset,
            fault: fault.into(),
        }
    }

    /// What an error of opening or reading a segment means.
    pub(crate) fn failed_read(
        &self,
        part: SegmentPart,
        at: BatchStart,
        error: io::Error,
    ) -> ReadError {
        if error.kind() == io::ErrorKind::NotFound {
            return self.corruption_error(part, at, Corruption::Missing);
        }
        if !is_corruption(&self.context.shard, &error) {
            return error.into();
        }
        // A read that begins below the log start still keeps consumers from the records above it.
        let log_start = self.state.borrow().log_start;
        let offset =
            if log_start < part.next_offset { at.offset.max(log_start) } else { at.offset };
        self.corruption_error(
            part,
            BatchStart { offset, ..at },
            Corruption::Unreadable(error.to_string()),
        )
    }
}

impl ReadResponse {
    fn take(&mut self, batches: Vec<Bytes>, bytes: u64, next_offset: Offset) {
        self.batches.extend(batches);
        self.bytes += bytes;
        self.next_offset = next_offset;
    }
}

/// The offset of corruption that may be only in the cache. The disk must confirm it.
fn doubted(read: &Result<(), ReadError>) -> Option<Offset> {
    match read {
        Err(ReadError::Corrupt {
            fault: Corruption::Missing | Corruption::Unreadable(_), ..
        }) => None,
        Err(ReadError::Corrupt { offset, .. }) => Some(*offset),
        _ => None,
    }
}

fn wal_error(offset: Offset, what: String) -> ReadError {
    ReadError::Wal { offset, what }
}

/// A batch boundary in a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct BatchStart {
    pub position: Position,
    /// Base offset of the batch that begins there.
    pub offset: Offset,
    /// Number of batches before it.
    pub ordinal: u64,
}

impl BatchStart {
    /// The beginning of the segment with this base offset.
    pub(crate) fn first(base_offset: Offset) -> BatchStart {
        BatchStart { position: Position(0), offset: base_offset, ordinal: 0 }
    }
}

fn start_of(part: SegmentPart, entry: Option<crate::segment::index::IndexEntry>) -> BatchStart {
    match entry {
        Some(entry) => BatchStart {
            position: entry.position,
            offset: entry.offset,
            ordinal: u64::from(entry.ordinal),
        },
        None => BatchStart::first(part.base_offset),
    }
}
