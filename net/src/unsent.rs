//! The outline of a fetch response, from which its unsent records can be read a second time.
//!
//! Kafka sends records from files, so a consumer that is busy costs it no memory. Here such a
//! response drops its records and keeps their offsets. Its length has been sent, so the second read
//! must give the same bytes: a digest of the batch headers, with their checksums, proves that.
//! Pure; on the shard of the connection.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hasher};

use bytes::{Buf, Bytes};

use crate::batch::{BatchHeader, CRC_START};

/// So much is read again at a time, or else one batch.
const RUN_MAX_BYTES: usize = 256 << 10;

/// The slices with the records of one partition.
#[derive(Debug)]
pub(crate) struct Section {
    pub source: u64,
    /// Of the first slice, by which it is found among the parts of the encoded response.
    pub address: usize,
    pub slices: usize,
}

#[derive(Default)]
pub(crate) struct Outline {
    /// The response as it was before any write, until it has been described.
    parts: Vec<Bytes>,
    sections: Vec<Section>,
    chunks: VecDeque<Chunk>,
    /// Of all chunks, and of those that are kept.
    bytes: usize,
    kept_bytes: usize,
}

pub(crate) enum Chunk {
    Kept(Bytes),
    Run(Run),
}

/// Batches that follow each other in a log.
pub(crate) struct Run {
    pub source: u64,
    pub offset: i64,
    next_offset: i64,
    pub bytes: usize,
    digest: DefaultHasher,
}

impl Outline {
    /// Most responses are sent at once, so this does not look at the records yet.
    pub(crate) fn of(parts: &[Bytes], sections: Vec<Section>) -> Outline {
        Outline { parts: parts.to_vec(), sections, ..Outline::default() }
    }

    /// Drops its references to records.
    pub(crate) async fn describe(&mut self, shard: &rt::Shard) {
        let mut sections = std::mem::take(&mut self.sections).into_iter().peekable();
        let mut parts = std::mem::take(&mut self.parts).into_iter().peekable();
        while let Some(address) = parts.peek().map(|part| part.as_ptr().addr()) {
            let Some(section) = sections.next_if(|it| it.address == address) else {
                self.keep(parts.next().unwrap_or_default());
                continue;
            };
            parts.by_ref().take(section.slices).for_each(|it| self.add(section.source, it));
            shard.yield_now().await;
        }
    }

    fn add(&mut self, source: u64, mut slice: Bytes) {
        while let Some(header) = first_batch(&slice) {
            let continues = matches!(self.chunks.back(), Some(Chunk::Run(run))
                if (run.source, run.next_offset) == (source, header.base_offset)
                    && run.bytes + header.size_bytes() <= RUN_MAX_BYTES);
            if !continues {
                self.chunks.push_back(Chunk::Run(Run::new(source, header.base_offset)));
            }
            if let Some(Chunk::Run(run)) = self.chunks.back_mut() {
                run.take(&header, &mut slice);
            }
            self.bytes += header.size_bytes();
        }
        self.keep(slice);
    }

    fn keep(&mut self, part: Bytes) {
        self.bytes += part.len();
        self.kept_bytes += part.len();
        self.chunks.extend((!part.is_empty()).then_some(Chunk::Kept(part)));
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.kept_bytes + self.chunks.capacity() * size_of::<Chunk>()
    }

    /// The chunk with the first of the response's last `left` bytes, and that byte's position in
    /// it. `left` must never grow.
    pub(crate) fn next(&mut self, left: usize) -> Option<(&Chunk, usize)> {
        loop {
            let length = match self.chunks.front()? {
                Chunk::Kept(part) => part.len(),
                Chunk::Run(run) => run.bytes,
            };
            if self.bytes - length < left {
                return Some((self.chunks.front()?, self.bytes - left));
            }
            self.bytes -= length;
            self.chunks.pop_front();
        }
    }
}

impl Run {
    fn new(source: u64, offset: i64) -> Run {
        Run { source, offset, next_offset: offset, bytes: 0, digest: DefaultHasher::new() }
    }

    fn take(&mut self, header: &BatchHeader, slice: &mut Bytes) {
        self.digest.write(&slice[..CRC_START]);
        self.bytes += header.size_bytes();
        self.next_offset = header.next_offset();
        slice.advance(header.size_bytes());
    }

    /// Whether these are its batches.
    pub(crate) fn matches(&self, slices: &[Bytes]) -> bool {
        let mut again = Run::new(self.source, self.offset);
        for mut slice in slices.iter().cloned() {
            while let Some(header) = first_batch(&slice) {
                again.take(&header, &mut slice);
            }
        }
        length(slices) == self.bytes && again.digest.finish() == self.digest.finish()
    }
}

pub(crate) fn length(parts: &[Bytes]) -> usize {
    parts.iter().map(Bytes::len).sum()
}

fn first_batch(slice: &[u8]) -> Option<BatchHeader> {
    BatchHeader::parse(slice).ok().filter(|header| header.size_bytes() <= slice.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::BatchBuilder;

    fn batch(offset: i64, value: &[u8]) -> Bytes {
        BatchBuilder::new().base_offset(offset).record(0, None, Some(value)).build().unwrap().bytes
    }

    #[test]
    fn a_run_ends_at_a_gap_and_accepts_only_its_own_batches() {
        let batches = [0, 1, 5].map(|offset| batch(offset, b"old"));
        let mut outline = Outline::default();
        outline.add(7, batches.concat().into());
        let Some((Chunk::Run(run), 1)) = outline.next(length(&batches) - 1) else { panic!() };
        assert!(run.matches(&batches[..2]));
        assert!(!run.matches(&batches[..1]) && !run.matches(&batches));
        assert!(!run.matches(&[batch(0, b"old"), batch(1, b"new")]));
        let Some((Chunk::Run(run), 0)) = outline.next(batches[2].len()) else { panic!() };
        assert_eq!((run.source, run.offset), (7, 5));
        assert!(outline.next(0).is_none());
    }
}
