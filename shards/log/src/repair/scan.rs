//! What can still be read of a segment file, whatever has become of the rest.
//!
//! Goes from batch to batch as a reader does. Where the chain breaks, every later byte is tried as the
//! beginning of a batch that belongs there. Blocks that the disk cannot read count as corrupt, as long
//! as it can read others. Reads only.

use std::io;
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use net::batch::{checksum, HEADER_BYTES};

use super::placeholder::{is_placeholder, PLACEHOLDER_BYTES};
use crate::checkpoint::BLOCK;
use crate::context::LogContext;
use crate::epochs::{EpochList, EpochStart};
use crate::segment::batch::BatchHead;
use crate::store::reader::SegmentReader;
use crate::types::{LastBatch, Offset, PartitionIdentity, Position};

/// How much is read at once.
const READ_BYTES: usize = 1 << 20;

/// Intact batches that follow one another.
#[derive(Debug, Clone)]
pub(super) struct Stretch {
    pub bytes: Range<u64>,
    pub offsets: Range<Offset>,
    pub batches: u32,
    /// Largest timestamp, -1 for none, and the base offset of the first batch that has it.
    pub max_timestamp: (i64, Offset),
    /// The checksum of the first batch, as in its header.
    pub first_crc: u32,
    pub last: LastBatch,
    /// Of its batches, each with the first offset that has it.
    pub epochs: Vec<EpochStart>,
    /// Some of the batches stand for records that were lost before.
    pub has_placeholders: bool,
}

/// What should be in a segment.
pub(super) struct Expected<'a> {
    pub context: &'a LogContext,
    pub identity: &'a PartitionIdentity,
    pub offsets: Range<Offset>,
    /// Where its batches end at the latest.
    pub end: Position,
    pub epochs: &'a EpochList,
}

/// Finds the stretches of a segment, in order.
pub(super) async fn scan(
    file: &SegmentReader,
    expected: &Expected<'_>,
) -> io::Result<Vec<Stretch>> {
    let length = file.size().await?.min(expected.end.0);
    let context = expected.context;
    let mut reader = Reader::new(context, file, length);
    let mut stretches: Vec<Stretch> = Vec::new();
    let (mut at, mut next) = (0, expected.offsets.start);
    while next < expected.offsets.end {
        let is_next = |head: &BatchHead| head.base_offset == next && expected.admits(head);
        if let Some(batch) = reader.batch(at, &is_next).await? {
            let placeholder = is_placeholder(expected.identity, &batch.bytes);
            match stretches.last_mut().filter(|last| last.bytes.end == at) {
                Some(stretch) => stretch.take(&batch.head, placeholder),
                None => stretches.push(Stretch::begin(at, &batch.head, placeholder)),
            }
            at += u64::from(batch.head.length);
            next = batch.head.next_offset();
            continue;
        }
        match reader.next_batch(at, next, expected).await? {
            Some((position, head)) => (at, next) = (position, head.base_offset),
            None => break,
        }
    }
    Ok(stretches)
}

/// Whether a file begins with the batch that has this checksum; `None` if its beginning is corrupt
/// and does not tell.
pub(super) async fn begins_with(
    context: &LogContext,
    file: &SegmentReader,
    crc: u32,
) -> io::Result<Option<bool>> {
    let length = file.size().await?;
    let mut reader = Reader::new(context, file, length);
    let Ok(head) = BatchHead::parse(&reader.read(0, HEADER_BYTES).await?) else { return Ok(None) };
    if head.crc == crc {
        return Ok(Some(true));
    }
    let batch = reader.read(0, head.length as usize).await?;
    let (is_ours, is_intact) = (checksum(&batch) == crc, head.verify_crc(&batch).is_ok());
    Ok((is_ours || is_intact).then_some(is_ours))
}

/// Follows the chain of batches from a place on for as long as it holds; `each` is given the place and
/// the first bytes of every batch.
pub(super) async fn follow(
    context: &LogContext,
    file: &SegmentReader,
    (mut at, mut next): (u64, Offset),
    mut epoch: i32,
    mut each: impl FnMut(u64, &BatchHead, &[u8]),
) -> io::Result<Offset> {
    let length = file.size().await?;
    let mut reader = Reader::new(context, file, length);
    loop {
        let is_next = |head: &BatchHead| head.base_offset == next && head.epoch >= epoch;
        let Some(Found { head, bytes }) = reader.batch(at, &is_next).await? else {
            return Ok(next);
        };
        each(at, &head, &bytes);
        at += u64::from(head.length);
        (next, epoch) = (head.next_offset(), head.epoch);
    }
}

impl Expected<'_> {
    fn admits(&self, head: &BatchHead) -> bool {
        let epoch = self.epochs.epoch_at(head.base_offset);
        head.next_offset() <= self.offsets.end && epoch.is_none_or(|epoch| epoch == head.epoch)
    }
}

impl Stretch {
    pub(crate) fn begin(at: u64, head: &BatchHead, placeholder: bool) -> Stretch {
        let mut stretch = Stretch {
            bytes: at..at,
            offsets: head.base_offset..head.base_offset,
            batches: 0,
            max_timestamp: (-1, head.base_offset),
            first_crc: head.crc,
            last: LastBatch { position: Position(at), crc: head.crc },
            epochs: Vec::new(),
            has_placeholders: false,
        };
        stretch.take(head, placeholder);
        stretch
    }

    fn take(&mut self, head: &BatchHead, placeholder: bool) {
        self.last = LastBatch { position: Position(self.bytes.end), crc: head.crc };
        if self.last_epoch() != Some(head.epoch) {
            self.epochs.push(EpochStart { epoch: head.epoch, start: head.base_offset });
        }
        self.bytes.end += u64::from(head.length);
        self.offsets.end = head.next_offset();
        self.batches += 1;
        self.has_placeholders |= placeholder;
        if head.max_timestamp > self.max_timestamp.0 {
            self.max_timestamp = (head.max_timestamp, head.base_offset);
        }
    }

    /// Appends the next stretch if it follows without a gap. Returns whether it does.
    pub(crate) fn join(&mut self, next: &Stretch) -> bool {
        if (self.bytes.end, self.offsets.end) != (next.bytes.start, next.offsets.start) {
            return false;
        }
        let last_epoch = self.last_epoch();
        self.epochs.extend(next.epochs.iter().filter(|start| Some(start.epoch) != last_epoch));
        self.bytes.end = next.bytes.end;
        self.offsets.end = next.offsets.end;
        self.batches += next.batches;
        self.last = next.last;
        self.has_placeholders |= next.has_placeholders;
        if next.max_timestamp.0 > self.max_timestamp.0 {
            self.max_timestamp = next.max_timestamp;
        }
        true
    }

    pub(crate) fn last_epoch(&self) -> Option<i32> {
        self.epochs.last().map(|last| last.epoch)
    }
}

/// A batch that is intact, with its first bytes.
struct Found {
    head: BatchHead,
    bytes: Bytes,
}

/// Reads a file through a window.
struct Reader<'a> {
    context: &'a LogContext,
    file: &'a SegmentReader,
    /// Nothing behind it is looked at.
    length: u64,
    /// Position of the window's first byte.
    start: u64,
    bytes: Bytes,
    /// Something of the file could be read.
    readable: bool,
}

impl<'a> Reader<'a> {
    fn new(context: &'a LogContext, file: &'a SegmentReader, length: u64) -> Reader<'a> {
        Reader { context, file, length, start: 0, bytes: Bytes::new(), readable: false }
    }

    /// The batch at a position, if there is one that `is_expected`, and intact.
    async fn batch(
        &mut self,
        at: u64,
        is_expected: &impl Fn(&BatchHead) -> bool,
    ) -> io::Result<Option<Found>> {
        let header = self.read(at, HEADER_BYTES).await?;
        let Ok(head) = BatchHead::parse(&header) else { return Ok(None) };
        if !is_expected(&head) || at + u64::from(head.length) > self.length {
            return Ok(None);
        }
        let bytes = self.read(at, head.length as usize).await?;
        let intact = head.verify_crc(&bytes).is_ok();
        let kept = bytes.len().min(PLACEHOLDER_BYTES as usize);
        Ok(intact.then(|| Found { head, bytes: bytes.slice(..kept) }))
    }

    /// The next batch behind the one at `from`, which should have begun with offset `lost`.
    async fn next_batch(
        &mut self,
        from: u64,
        lost: Offset,
        expected: &Expected<'_>,
    ) -> io::Result<Option<(u64, BatchHead)>> {
        let is_later = |head: &BatchHead| head.base_offset > lost && expected.admits(head);
        // Its header may say where it ends. Records may hold batches of their own, so this is
        // asked first.
        let header = self.read(from, HEADER_BYTES).await?;
        if let Ok(head) = BatchHead::parse(&header) {
            let (end, next) = (from + u64::from(head.length), head.next_offset());
            let is_next = |head: &BatchHead| head.base_offset == next && is_later(head);
            let found =
                if head.base_offset == lost { self.batch(end, &is_next).await? } else { None };
            if let Some(found) = found {
                return Ok(Some((end, found.head)));
            }
        }
        let mut at = from + 1;
        while at + HEADER_BYTES as u64 <= self.length {
            let bytes = self.read(at, READ_BYTES).await?;
            let Some(last) = bytes.len().checked_sub(HEADER_BYTES) else { return Ok(None) };
            for place in 0..=last {
                if !may_begin(&bytes[place..], lost, expected.offsets.end) {
                    continue;
                }
                let position = at + place as u64;
                if let Some(found) = self.batch(position, &is_later).await? {
                    return Ok(Some((position, found.head)));
                }
            }
            at += last as u64 + 1;
        }
        Ok(None)
    }

    /// Up to `length` bytes at a position; fewer at the end.
    async fn read(&mut self, at: u64, length: usize) -> io::Result<Bytes> {
        let length = self.length.saturating_sub(at).min(length as u64) as usize;
        let skip = at.checked_sub(self.start).and_then(|skip| usize::try_from(skip).ok());
        let held = skip.filter(|skip| skip.saturating_add(length) <= self.bytes.len());
        if let Some(skip) = held {
            return Ok(self.bytes.slice(skip..skip + length));
        }
        let ahead = self.length.saturating_sub(at).min(length.max(READ_BYTES) as u64) as usize;
        self.bytes = match self.file.read(at, ahead).await {
            Ok(bytes) => bytes,
            Err(error) => self.read_around_faults(at, ahead, error).await?,
        };
        self.context.count(|stats| stats.read_disk_bytes += self.bytes.len() as u64);
        self.readable = true;
        self.start = at;
        Ok(self.bytes.slice(..length.min(self.bytes.len())))
    }

    /// Reads block by block. Those that cannot be read count as zeros, unless that is all of them.
    async fn read_around_faults(
        &self,
        from: u64,
        length: usize,
        mut error: io::Error,
    ) -> io::Result<Bytes> {
        let (mut bytes, mut readable) = (BytesMut::with_capacity(length), self.readable);
        while bytes.len() < length {
            let at = from + bytes.len() as u64;
            let space = (BLOCK - at % BLOCK).min((length - bytes.len()) as u64) as usize;
            match self.file.read(at, space).await {
                Ok(block) if block.is_empty() => break,
                Ok(block) => {
                    readable = true;
                    bytes.extend_from_slice(&block);
                }
                Err(again) => {
                    error = again;
                    bytes.resize(bytes.len() + space, 0);
                }
            }
        }
        match readable {
            true => Ok(bytes.freeze()),
            false => Err(error),
        }
    }
}

/// Whether a batch of magic 2 with an offset between these may begin here; for a quick no.
fn may_begin(bytes: &[u8], after: Offset, end: Offset) -> bool {
    const MAGIC: usize = 16;
    let Some(offset) = bytes.first_chunk().filter(|_| bytes[MAGIC] == 2) else { return false };
    let offset = i64::from_be_bytes(*offset);
    offset > after.0 && offset < end.0
}
