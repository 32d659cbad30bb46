//! Reads a segment's bytes from the disk, for the broker and for `inspect` and `repair`.
//!
//! It takes the bytes of holes from their kept files, and never looks at the cache. Belongs to one shard.

use std::io;
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use rt::disk::{Disk, Work};
use rt::{Buf, Dir, File, FileOptions, Permit, Semaphore, Shard, BLOCK_BYTES};

use super::files::{existing, file_name, FileKind};
use super::holes::{Holes, TABLE};
use super::spans::Span;
use crate::types::Offset;

/// Extents with at most this gap between them share a read.
const GAP_MAX_BYTES: u64 = BLOCK_BYTES as u64;
/// The kept files and tables that the readers of a shard have open at once on a disk.
const OPEN_MAX: u64 = 8;

/// What the readers of a shard share on one disk.
pub(super) struct ReadLimits {
    shard: Shard,
    open: Semaphore,
}

impl ReadLimits {
    pub(crate) fn new(shard: &Shard) -> ReadLimits {
        ReadLimits { shard: shard.clone(), open: Semaphore::new(OPEN_MAX) }
    }
}

#[derive(Clone)]
pub(crate) struct SegmentReader {
    file: File,
    holes: Option<Rc<Holes>>,
    /// None if no broker runs whose writes the reads could delay.
    limits: Option<Rc<ReadLimits>>,
    work: Work,
}

impl SegmentReader {
    pub(super) fn new(limits: &Rc<ReadLimits>, file: File) -> SegmentReader {
        SegmentReader { file, holes: None, limits: Some(limits.clone()), work: Work::READ }
    }

    pub(crate) fn with_holes(self, holes: Option<Rc<Holes>>) -> SegmentReader {
        SegmentReader { holes, ..self }
    }

    /// For reads that no client waits for.
    pub(crate) fn for_work(self, work: Work) -> SegmentReader {
        SegmentReader { work, ..self }
    }

    /// Opens a segment of a stopped broker.
    pub(crate) async fn open(dir: &Dir, base: Offset) -> io::Result<SegmentReader> {
        let file = dir.open_file(&file_name(base, FileKind::Segment), FileOptions::READ).await?;
        Ok(SegmentReader {
            file,
            holes: Holes::load(dir, base, &Rc::default()).await?,
            limits: None,
            work: Work::READ,
        })
    }

    pub(crate) async fn size(&self) -> io::Result<u64> {
        self.file.size().await
    }

    /// Returns fewer bytes only at the end of the file. The caller must verify the batches: a
    /// corrupt span reads as the segment file's own bytes, like any other corruption.
    pub(crate) async fn read(&self, position: u64, length: usize) -> io::Result<Bytes> {
        self.read_into(None, position, length).await
    }

    /// The same for a caller that verifies nothing, so a corrupt span is an error. No span may be
    /// released meanwhile.
    pub(crate) async fn read_whole(&self, position: u64, length: usize) -> io::Result<Bytes> {
        let (bytes, is_whole) = self.assemble(None, position, length).await?;
        is_whole.then_some(bytes).ok_or_else(|| {
            let path = self.file.path().display();
            let what = format!("a kept file of {path} or its table is missing or damaged");
            io::Error::new(io::ErrorKind::NotFound, what)
        })
    }

    /// As [`Self::read`]. `buf` has the capacity of [`buffer_bytes`].
    pub(super) async fn read_into(
        &self,
        buf: Option<Buf>,
        position: u64,
        length: usize,
    ) -> io::Result<Bytes> {
        Ok(self.assemble(buf, position, length).await?.0)
    }

    /// Also returns whether all spans could be read.
    async fn assemble(
        &self,
        buf: Option<Buf>,
        position: u64,
        length: usize,
    ) -> io::Result<(Bytes, bool)> {
        let read = self.read_parts(buf, position, length).await;
        let is_complete = read.as_ref().is_ok_and(|(bytes, _)| bytes.len() == length);
        // A removed file shrinks while it is open (`reclaim`), which is not corruption.
        if !is_complete && self.file.is_named().await.is_ok_and(|is_named| !is_named) {
            return Err(io::ErrorKind::NotFound.into());
        }
        read
    }

    async fn read_parts(
        &self,
        buf: Option<Buf>,
        position: u64,
        length: usize,
    ) -> io::Result<(Bytes, bool)> {
        let wanted = position..position + length as u64;
        let found = self.holes.as_ref().map(|holes| (holes, holes.within(&wanted)));
        let Some((holes, spans)) = found.filter(|(_, spans)| !spans.is_empty()) else {
            return Ok((self.read_file(&self.file, buf, wanted).await?, true));
        };
        let end = wanted.end.min(self.size().await?).max(position);
        let mut kept = Vec::new();
        let mut is_whole = true;
        for span in spans {
            let read = Box::pin(self.read_span(holes, &span, position..end, &mut kept));
            is_whole &= existing(read.await)? == Some(true);
        }
        // The segment is read last, because it has the bytes of a span that has just been released.
        let mut parts = Vec::new();
        let mut at = position;
        for (start, bytes) in kept.into_iter().chain([(end, Bytes::new())]) {
            if at < start {
                parts.push(self.read_file(&self.file, None, at..start).await?);
            }
            at = start + bytes.len() as u64;
            parts.push(bytes);
        }
        if parts.iter().map(Bytes::len).sum::<usize>() as u64 != end - position {
            let path = self.file.path().display();
            return Err(io::Error::other(format!("the holes of {path} do not fit it")));
        }
        let Some(mut buf) = buf else { return Ok((parts.concat().into(), is_whole)) };
        parts.iter().for_each(|part| buf.extend_from_slice(part));
        Ok((buf.freeze(), is_whole))
    }

    /// Adds the wanted bytes of a span to `kept`, with their positions. False if some are missing.
    async fn read_span(
        &self,
        holes: &Holes,
        span: &Span,
        wanted: Range<u64>,
        kept: &mut Vec<(u64, Bytes)>,
    ) -> io::Result<bool> {
        let mut open = self.open_permit().await;
        let options = FileOptions { direct: self.limits.is_some(), ..FileOptions::READ };
        let record = async {
            let table = holes.dir.open_file(TABLE, options).await?;
            table.read_at(span.record_position.into(), span.record_bytes()).await
        };
        let record = record.await;
        let file = holes.dir.open_file(&span.name(), options).await?;
        let mut extents = record.as_ref().ok().and_then(|record| span.decode(record));
        if extents.is_none() {
            // The rebuild reads other spans, which need permits too.
            drop(open.take());
            extents = Box::pin(self.rebuild(holes, span, &file)).await?;
        }
        let Some(extents) = extents else { return record.map(|_| false) };
        // Each chunk has its position in the segment, and its range in the file.
        let mut chunks: Vec<(u64, Range<u64>)> = Vec::new();
        let mut start = span.positions.start;
        for extent in extents {
            let end = start + u64::from(extent.length);
            let (from, to) = (start.max(wanted.start), end.min(wanted.end));
            let in_file = |at| u64::from(extent.position) + (at - start);
            chunks.extend((from < to).then(|| (from, in_file(from)..in_file(to))));
            start = end;
        }
        let near = chunks.chunk_by(|(_, left), (_, right)| {
            (left.end..=left.end + GAP_MAX_BYTES).contains(&right.start)
        });
        let near: Vec<_> = near.collect();
        let reads = near
            .iter()
            .map(|it| self.read_file(&file, None, it[0].1.start..it[it.len() - 1].1.end));
        for (chunks, bytes) in near.iter().zip(rt::join_all(reads).await) {
            let bytes = bytes?;
            let index = |at| (at - chunks[0].1.start) as usize;
            for (position, range) in *chunks {
                let Some(chunk) = bytes.get(index(range.start)..index(range.end)) else {
                    return Ok(false);
                };
                kept.push((*position, bytes.slice_ref(chunk)));
            }
        }
        Ok(true)
    }

    async fn open_permit(&self) -> Option<Permit> {
        Some(self.limits.as_ref()?.open.acquire(1).await)
    }

    pub(crate) async fn read_file(
        &self,
        file: &File,
        buf: Option<Buf>,
        range: Range<u64>,
    ) -> io::Result<Bytes> {
        let (position, length) = (range.start, (range.end - range.start) as usize);
        let Some(ReadLimits { shard, .. }) = self.limits.as_deref() else {
            return file.read_at(position, length).await;
        };
        let buf = buf.unwrap_or_else(|| shard.buffer(buffer_bytes(position, length)));
        Disk::of(shard, file).read(self.work, file, buf, position, length).await
    }
}

/// The length of a read together with the bytes before it in its first block.
pub(super) fn buffer_bytes(position: u64, length: usize) -> usize {
    (position % BLOCK_BYTES as u64) as usize + length
}
