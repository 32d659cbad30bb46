//! Writes a closed segment with its map and index under temporary names. FORMAT.md section 7.
//!
//! Readers verify that offsets have no gaps, so gap batches take the offsets of removed batches. The
//! map says that the segment holds no Raft entries. Belongs to one shard.

use std::io;
use std::ops::Range;

use net::batch::{Batch, BatchHeader};
use net::rewrite::gap_batch;
use rt::disk::{Disk, Work};
use rt::{Buf, File, FileOptions, Mutation};
use wal::{Index, Term};

use super::segment_swap::{discard, temporary_name};
use super::steps::on_thread;
use crate::checkpoint::BLOCK;
use crate::partition::PartitionInner;
use crate::read::ReadError;
use crate::segment::index::{encode_index, IndexCursor, IndexEntry};
use crate::segment::map::{ClosedFacts, SegmentMap};
use crate::state::ClosedSegment;
use crate::store::files::FileKind;
use crate::types::{LastBatch, Offset, Position};

/// Requests run after this much of a batch was copied.
const COPY_MAX_BYTES: usize = 256 << 10;
/// A longer index is encoded on a thread.
const INLINE_INDEX_ENTRIES_MAX: usize = 4096;

/// Takes batches in order. It must end with [`SegmentWriter::finish`], also after an error.
pub(crate) struct SegmentWriter<'a> {
    log: &'a PartitionInner,
    pub work: Work,
    /// Created by the first write.
    file: Option<File>,
    /// The bytes after `written`.
    buffer: Buf,
    written: u64,
    /// The first batch, and the last one with its position.
    ends: Option<(BatchHeader, BatchHeader, Position)>,
    /// Offsets of removed batches that have no gap batch yet, and their leader epoch.
    gap: Option<(Range<i64>, i32)>,
    cursor: IndexCursor,
    index: Vec<IndexEntry>,
}

impl PartitionInner {
    /// Whether batches with these offsets and this size may be one segment.
    pub(crate) fn fits_segment(&self, offsets: Range<Offset>, bytes: u64) -> bool {
        bytes <= self.config.borrow().segment_bytes
            && offsets.end.0 - offsets.start.0 <= i32::MAX.into()
    }
}

impl SegmentWriter<'_> {
    pub(crate) fn new(log: &PartitionInner, debt: f64) -> SegmentWriter<'_> {
        let (buffer, cursor) =
            (log.context.shard.buffer(BLOCK as usize), IndexCursor::new(Offset(0)));
        SegmentWriter {
            log,
            work: Work::maintenance(debt),
            file: None,
            buffer,
            written: 0,
            ends: None,
            gap: None,
            cursor,
            index: Vec::new(),
        }
    }

    /// Whether the segment has space for this batch. It always has for the first one.
    pub(crate) fn fits(&self, next: &BatchHeader) -> bool {
        self.ends.is_none_or(|(first, ..)| {
            let offsets = Offset(first.base_offset)..Offset(next.next_offset());
            self.log.fits_segment(offsets, self.length() + next.size_bytes() as u64)
        })
    }

    pub(crate) async fn append(&mut self, batch: &Batch) -> io::Result<()> {
        self.fill_gap().await?;
        self.put(batch).await
    }

    /// Leaves a batch out. A gap batch ends with its epoch, or consumers would see a truncation.
    pub(crate) async fn skip(&mut self, header: &BatchHeader) -> io::Result<()> {
        let epoch = header.partition_leader_epoch;
        if self.gap.as_ref().is_some_and(|(_, before)| *before != epoch) {
            self.fill_gap().await?;
        }
        let start = self.gap.as_ref().map_or(header.base_offset, |(offsets, _)| offsets.start);
        self.gap = Some((start..header.next_offset(), epoch));
        Ok(())
    }

    /// Makes the files durable. If that fails, or if `copied` is an error, it removes them.
    pub(crate) async fn finish(
        mut self,
        copied: Result<(), ReadError>,
        closed_ms: i64,
    ) -> Result<ClosedSegment, ReadError> {
        let closed = match copied {
            Ok(()) => self.close(closed_ms).await.map_err(ReadError::Io),
            Err(error) => Err(error),
        };
        if closed.is_err() {
            discard(self.log).await;
        }
        closed
    }

    async fn close(&mut self, closed_ms: i64) -> io::Result<ClosedSegment> {
        self.fill_gap().await?;
        let length = self.length();
        self.buffer.resize_zeroed(self.buffer.len().next_multiple_of(BLOCK as usize));
        let (file, log) = (self.write().await?, self.log);
        file.set_len(length).await?;
        if !log.context.shard.is_mutated(Mutation::SegmentSwapBeforeSync) {
            file.sync().await?;
        }
        let (first, last, position) = self.ends.expect("a segment has a batch");
        let (base_offset, next_offset) = (Offset(first.base_offset), Offset(last.next_offset()));
        let facts = Some(ClosedFacts {
            length,
            next_offset,
            last_index: Index(0),
            last_term: Term(0),
            batches: self.cursor.batches,
            max_timestamp: self.cursor.max_timestamp,
            max_timestamp_offset: self.cursor.max_timestamp_offset.max(base_offset),
            closed_ms,
            last: LastBatch { position, crc: last.crc },
        });
        let map = SegmentMap {
            base_offset,
            first_index: Index(1),
            first_term: Term(0),
            first_crc: first.crc,
            closed: facts,
            bare: Vec::new(),
        };
        let entries = std::mem::take(&mut self.index);
        let index = match entries.len() {
            ..=INLINE_INDEX_ENTRIES_MAX => encode_index(base_offset, &entries),
            _ => on_thread(&log.context.shard, move || encode_index(base_offset, &entries)).await,
        };
        let dir = log.context.files.dir(&log.identity).await?;
        dir.replace(&self.name(FileKind::Index), &index).await?;
        // This syncs the directory with all three names.
        dir.replace(&self.name(FileKind::Map), &map.encode(&log.identity)).await?;
        Ok(ClosedSegment { base_offset, next_offset, length, facts, known: true })
    }

    async fn fill_gap(&mut self) -> io::Result<()> {
        let Some((offsets, epoch)) = self.gap.take() else { return Ok(()) };
        self.put(&gap_batch(offsets, epoch)).await
    }

    async fn put(&mut self, batch: &Batch) -> io::Result<()> {
        let (header, position) = (batch.header, Position(self.length()));
        let first = self.ends.map_or(header, |(first, last, _)| {
            assert_eq!(last.next_offset(), header.base_offset, "offsets have no gaps");
            first
        });
        self.ends = Some((first, header, position));
        let (offset, time) = (Offset(header.base_offset), header.effective_max_timestamp());
        let interval = self.log.config.borrow().index_interval_bytes;
        self.index.extend(self.cursor.batch(offset, position, time, interval));
        let mut rest = &batch.bytes[..];
        loop {
            let space = self.buffer.capacity() - self.buffer.len();
            let fitting;
            (fitting, rest) = rest.split_at(rest.len().min(space).min(COPY_MAX_BYTES));
            self.buffer.extend_from_slice(fitting);
            if rest.is_empty() {
                return Ok(());
            }
            if fitting.len() == space {
                self.write().await?;
            } else {
                self.log.context.shard.yield_until_idle().await;
            }
        }
    }

    /// Writes the buffer, which holds whole blocks.
    async fn write(&mut self) -> io::Result<File> {
        let context = &self.log.context;
        let file = match self.file.take() {
            Some(file) => file,
            None => {
                let dir = context.files.dir(&self.log.identity).await?;
                discard(self.log).await;
                dir.create_file(&self.name(FileKind::Segment), FileOptions::READ_WRITE_DIRECT)
                    .await?
            }
        };
        let disk = Disk::of(&context.shard, &file);
        let next = context.shard.buffer(disk.step_bytes(self.work));
        let full = std::mem::replace(&mut self.buffer, next);
        self.written += disk.write(self.work, &file, full, self.written).await?.len() as u64;
        Ok(self.file.insert(file).clone())
    }

    fn length(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    fn name(&self, kind: FileKind) -> String {
        temporary_name(self.log.state.borrow().compacted.segment_swaps + 1, kind)
    }
}
