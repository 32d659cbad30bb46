//! Iterates over the batches of a segment, and verifies each of them.
//!
//! Consumers, followers and the backup read through the cache. A checksum is verified once for all
//! consumers, and each time for the others, which make copies. The scrub, compaction and searches read
//! the disk. Belongs to one shard.

use std::io;

use bytes::{Buf, Bytes};
use net::batch::{BatchHeader, HEADER_BYTES};
use rt::disk::Work;
use rt::Mutation;

use super::{BatchStart, Corruption, ReadError, ReadResponse};
use crate::partition::PartitionInner;
use crate::segment::batch::{BatchFault, BatchHead};
use crate::state::{ReadBound, SegmentPart, Slices};
use crate::store::cache::{Origin, Sealed};
use crate::types::{Offset, Position};

/// The longest read ahead of a batch or of a request.
const READ_MAX_BYTES: u64 = 2 << 20;
/// The shortest, unless the segment ends.
pub(super) const READ_MIN_BYTES: u64 = 16 << 10;

pub(crate) struct SegmentWalk<'a> {
    pub(super) inner: &'a PartitionInner,
    pub(super) part: SegmentPart,
    /// The next batch.
    at: BatchStart,
    /// The bytes read ahead, which begin with the next batch.
    bytes: Bytes,
    origin: Origin,
    is_cached: bool,
    pub work: Work,
    /// False after a read ahead has failed.
    reads_ahead: bool,
}

impl<'a> SegmentWalk<'a> {
    /// Reads the disk, and leaves the cache alone.
    pub(crate) fn new(inner: &'a PartitionInner, part: SegmentPart, at: BatchStart) -> Self {
        let (bytes, origin) = Default::default();
        SegmentWalk {
            inner,
            part,
            at,
            bytes,
            origin,
            is_cached: false,
            work: Work::READ,
            reads_ahead: true,
        }
    }

    /// The same for maintenance with this debt.
    pub(crate) fn maintaining(
        inner: &'a PartitionInner,
        part: SegmentPart,
        at: BatchStart,
        debt: f64,
    ) -> Self {
        SegmentWalk { work: Work::maintenance(debt), ..SegmentWalk::new(inner, part, at) }
    }

    /// Reads through the cache. The caller must hold a permit of `PartitionInner::readers`.
    pub(crate) fn cached(inner: &'a PartitionInner, part: SegmentPart, at: BatchStart) -> Self {
        SegmentWalk { is_cached: true, ..SegmentWalk::new(inner, part, at) }
    }

    /// Where the next batch begins.
    pub(crate) fn at(&self) -> BatchStart {
        self.at
    }

    /// Whether an earlier read has reached this position. A single read gets no read-ahead.
    fn continues(&self) -> bool {
        let (at, files) = (self.at.position.0, &self.inner.context.files);
        files.has_cached(&self.inner.identity, self.part.base_offset, at..at + 1)
    }

    /// Starts the disk reads for this request of `bytes` bytes, and for one more of that size.
    pub(crate) async fn read_ahead(&self, bytes: u64) {
        if let Some(segment) = self.cached_part() {
            let files = &self.inner.context.files;
            files.read_ahead(segment, self.at.position.0, bytes.min(READ_MAX_BYTES)).await;
        }
    }

    /// Adds the batches from the one with the offset `from` on.
    pub(super) async fn collect(
        &mut self,
        from: Offset,
        bound: ReadBound,
        response: &mut ReadResponse,
    ) -> Result<(), ReadError> {
        // The last slice reaches to the end of its buffer, until it is known how much of it counts.
        let mut last_bytes = None;
        let collected = self.collect_slices(from, bound, response, &mut last_bytes).await;
        end_slice(response, &mut last_bytes);
        collected
    }

    async fn collect_slices(
        &mut self,
        from: Offset,
        bound: ReadBound,
        response: &mut ReadResponse,
        last_bytes: &mut Option<usize>,
    ) -> Result<(), ReadError> {
        let mut remaining_bytes = bound.max_bytes;
        let mut continues = self.continues();
        while let Some(head) = self.head(remaining_bytes).await? {
            if head.next_offset() <= from {
                self.pass(&head);
                continue;
            }
            if std::mem::take(&mut continues) {
                self.read_ahead(remaining_bytes).await;
            }
            let first = bound.at_least_one && response.batches.is_empty();
            let fits = u64::from(head.length) <= remaining_bytes;
            if head.next_offset() > bound.limit || !(fits || first) {
                break;
            }
            let length = head.length as usize;
            if self.bytes.len() < length {
                self.fill_batch(&head, remaining_bytes).await?;
            }
            self.check(&head, bound.slices)?;
            let may_join = bound.slices == Slices::Joined
                && length > HEADER_BYTES
                && BatchHeader::parse(&self.bytes).is_ok_and(|it| !it.is_control());
            match last_bytes.as_mut().zip(response.batches.last()) {
                Some((used, last)) if may_join && *used + length <= last.len() => *used += length,
                _ => {
                    end_slice(response, last_bytes);
                    response.batches.push(self.bytes.clone());
                    *last_bytes = Some(length);
                }
            }
            if !may_join {
                end_slice(response, last_bytes);
            }
            self.pass(&head);
            remaining_bytes = remaining_bytes.saturating_sub(length as u64);
            response.bytes += length as u64;
            response.next_offset = head.next_offset();
            response.from_disk = true;
        }
        Ok(())
    }

    /// Returns the header of the next batch, after checking its base offset and epoch; `None` at
    /// the end of the sealed part. Reads about `want` bytes ahead.
    pub(crate) async fn head(&mut self, want: u64) -> Result<Option<BatchHead>, ReadError> {
        if self.at.position >= self.part.end {
            // A closed segment must end where the next one begins, and the active one where the
            // checkpoint says. Otherwise bytes or a whole segment are missing.
            return match self.at.offset < self.part.next_offset {
                true => Err(self.inner.corruption_error(self.part, self.at, Corruption::Truncated)),
                false => Ok(None),
            };
        }
        if self.bytes.len() < HEADER_BYTES {
            self.fill(HEADER_BYTES, want).await?;
        }
        let head = BatchHead::parse(&self.bytes).map_err(|fault| self.fault(fault))?;
        let (found, expected) = (head.base_offset.0, self.at.offset.0);
        if found != expected {
            return Err(self.fault(BatchFault::BaseOffset { found, expected }));
        }
        let (found, end) = (head.next_offset().0, self.part.next_offset.0);
        if found > end {
            return Err(self.fault(BatchFault::Beyond { found, end }));
        }
        let expected = self.inner.state.borrow().epochs.epoch_at(head.base_offset);
        match expected {
            Some(expected) if expected != head.epoch => {
                Err(self.fault(BatchFault::Epoch { found: head.epoch, expected }))
            }
            _ => Ok(Some(head)),
        }
    }

    /// Returns the whole batch of the last header, after verifying its checksum, and continues
    /// after it.
    pub(crate) async fn batch(&mut self, head: &BatchHead) -> Result<Bytes, ReadError> {
        self.batch_and_more(head, 0).await
    }

    /// The same; if the disk is needed, it reads about `want` bytes.
    pub(crate) async fn batch_and_more(
        &mut self,
        head: &BatchHead,
        want: u64,
    ) -> Result<Bytes, ReadError> {
        let length = head.length as usize;
        if self.bytes.len() < length {
            self.fill_batch(head, want).await?;
        }
        self.check(head, Slices::Batches)?;
        let batch = self.bytes.slice(..length);
        self.pass(head);
        Ok(batch)
    }

    /// Skips the batch of the last header.
    pub(crate) fn pass(&mut self, head: &BatchHead) {
        self.bytes.advance(self.bytes.len().min(head.length as usize));
        let position = Position(self.at.position.0 + u64::from(head.length));
        self.at = BatchStart { position, offset: head.next_offset(), ordinal: self.at.ordinal + 1 };
    }

    /// Verifies the checksum of the next batch, unless an earlier check suffices, and counts the read.
    fn check(&self, head: &BatchHead, slices: Slices) -> Result<(), ReadError> {
        let length = u64::from(head.length);
        let positions = self.at.position.0..self.at.position.0 + length;
        let is_hit = self.origin.is_verified(&positions);
        if !is_hit || slices == Slices::Batches {
            head.verify_crc(&self.bytes[..length as usize]).map_err(|fault| self.fault(fault))?;
        }
        self.origin.serve(&positions);
        if self.is_cached {
            self.inner.context.count(|stats| match is_hit {
                true => stats.read_cache_bytes += length,
                false => stats.read_disk_bytes += length,
            });
        }
        Ok(())
    }

    /// Gets the whole batch. It may come from another chunk than the header that has been checked.
    async fn fill_batch(&mut self, head: &BatchHead, want: u64) -> Result<(), ReadError> {
        self.fill(head.length as usize, want).await?;
        match BatchHead::parse(&self.bytes) == Ok(*head) {
            true => Ok(()),
            false => Err(self.fault(BatchFault::Checksum)),
        }
    }

    /// Gets at least `need` bytes from the next batch on.
    async fn fill(&mut self, need: usize, want: u64) -> Result<(), ReadError> {
        let position = self.at.position.0;
        let left = self.part.end.0.saturating_sub(position);
        if need as u64 > left {
            return Err(self.fault(BatchFault::Length));
        }
        let files = &self.inner.context.files;
        let length = (want.clamp(READ_MIN_BYTES, READ_MAX_BYTES).min(left) as usize).max(need);
        let ahead = match self.cached_part() {
            _ if !self.reads_ahead => None,
            Some(segment) => files.read_cached(segment, position, need, want).await,
            None => self.read(length).await.ok(),
        };
        self.reads_ahead = ahead.is_some();
        (self.bytes, self.origin) = match ahead {
            Some(ahead) => ahead,
            // The bad sector may belong to a later batch.
            None => {
                let read = self.read(need).await;
                read.map_err(|error| self.inner.failed_read(self.part, self.at, error))?
            }
        };
        if self.bytes.len() < need {
            return Err(self.inner.corruption_error(self.part, self.at, Corruption::Truncated));
        }
        Ok(())
    }

    async fn read(&self, length: usize) -> io::Result<(Bytes, Origin)> {
        let files = &self.inner.context.files;
        let reader = files.reader(&self.inner.identity, self.part.base_offset).await?;
        Ok((reader.for_work(self.work).read(self.at.position.0, length).await?, Origin::default()))
    }

    /// What the cache may keep. Staged batches after the sealed position can still be truncated.
    fn cached_part(&self) -> Option<Sealed<'a>> {
        let PartitionInner { context, identity, removed, .. } = self.inner;
        let end = match context.shard.is_mutated(Mutation::CacheUnsealed) {
            true => u64::MAX,
            false => self.part.end.0,
        };
        let is_used = self.is_cached && context.files.cache.budget.limit_bytes() > 0;
        (is_used && !removed.get()).then_some(Sealed { identity, base: self.part.base_offset, end })
    }

    fn fault(&self, fault: BatchFault) -> ReadError {
        if self.is_cached {
            // The disk may give the right bytes the next time.
            self.inner.context.files.forget_chunks(&self.inner.identity, self.part.base_offset);
        }
        self.inner.corruption_error(self.part, self.at, fault)
    }
}

fn end_slice(response: &mut ReadResponse, last_bytes: &mut Option<usize>) {
    if let Some((last, length)) = response.batches.last_mut().zip(last_bytes.take()) {
        last.truncate(length);
    }
}
