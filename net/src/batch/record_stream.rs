//! The records of a batch with their keys and values, a few at a time, for batches of any size.
//!
//! It holds the codec's window, and a chunk that is only as large as its largest record needs. The
//! order of offsets is checked within each chunk. Treats the contents as untrusted, like
//! `records.rs`. Pure.

use crate::batch::compress::CompressError;
use crate::batch::decompress::{Decompression, STEP_BYTES};
use crate::batch::records::{RecordError, Records};
use crate::batch::{Batch, BatchHeader, HEADER_BYTES};
use crate::reader::Reader;

const VARINT_MAX_BYTES: usize = 5;

pub struct RecordStream<'a> {
    /// It counts the records that no chunk has had yet.
    header: BatchHeader,
    from: Decompression<'a>,
    record_max_bytes: usize,
    buffer: Vec<u8>,
    /// The part of the buffer that was the last chunk.
    chunk_bytes: usize,
}

impl<'a> RecordStream<'a> {
    /// The most that one call decompresses, except for a whole block of snappy.
    pub const CHUNK_BYTES: usize = STEP_BYTES;

    /// The limits are for all records together, and for each one.
    pub fn new(
        batch: &'a Batch,
        limit_bytes: usize,
        record_max_bytes: usize,
    ) -> Result<RecordStream<'a>, RecordError> {
        let codec = batch.header.codec().ok_or(RecordError::UnknownCodec)?;
        let from = Decompression::new(codec, &batch.bytes[HEADER_BYTES..], limit_bytes)?;
        let header = batch.header;
        Ok(RecordStream { header, from, record_max_bytes, buffer: Vec::new(), chunk_bytes: 0 })
    }

    /// Decompresses another chunk. Returns the records that it completes, which may be none, or
    /// `None` after the last one.
    pub fn next_chunk(&mut self) -> Result<Option<Records<'_>>, RecordError> {
        self.buffer.drain(..std::mem::take(&mut self.chunk_bytes));
        if let Some((_, length)) = first_record(&self.buffer)?
            && length > self.record_max_bytes
        {
            return Err(CompressError::TooLarge { limit_bytes: self.record_max_bytes }.into());
        }
        let filled = self.buffer.len();
        self.buffer.resize(filled + STEP_BYTES, 0);
        let read = self.from.read(&mut self.buffer[filled..])?;
        self.buffer.truncate(filled + read);
        match (self.header.record_count <= 0, read) {
            (true, _) if self.buffer.is_empty() => return Ok(None),
            (true, _) => return Err(RecordError::Trailing),
            (false, 0) => return Err(RecordError::Malformed),
            (false, _) => {}
        }
        let mut chunk = BatchHeader { record_count: 0, ..self.header };
        while chunk.record_count < self.header.record_count {
            let rest = &self.buffer[self.chunk_bytes..];
            let size = first_record(rest)?.map(|(prefix, length)| prefix + length);
            let Some(size) = size.filter(|it| *it <= rest.len()) else { break };
            self.chunk_bytes += size;
            chunk.record_count += 1;
        }
        self.header.record_count -= chunk.record_count;
        Ok(Some(Records::new(chunk, &self.buffer[..self.chunk_bytes])))
    }
}

/// The size of the length field and its value, unless the bytes end within it.
fn first_record(bytes: &[u8]) -> Result<Option<(usize, usize)>, RecordError> {
    let mut reader = Reader::new(bytes);
    match reader.varint().ok().map(usize::try_from) {
        Some(Ok(length)) => Ok(Some((bytes.len() - reader.remaining(), length))),
        None if bytes.len() < VARINT_MAX_BYTES => Ok(None),
        _ => Err(RecordError::Malformed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::BatchBuilder;
    use crate::compress::Codec;

    fn lengths(batch: &Batch, record_max_bytes: usize) -> Result<Vec<usize>, RecordError> {
        let mut stream = RecordStream::new(batch, usize::MAX, record_max_bytes)?;
        let mut lengths = Vec::new();
        while let Some(records) = stream.next_chunk()? {
            for record in records {
                lengths.push(record?.value.unwrap().len());
            }
        }
        assert!(stream.buffer.capacity() <= 4 * STEP_BYTES.max(record_max_bytes));
        Ok(lengths)
    }

    #[test]
    fn each_record_appears_once_wherever_the_chunks_end() {
        let sizes = Vec::from_iter((0..3000).map(|it| if it == 900 { 200_000 } else { it % 700 }));
        for codec in Codec::ALL {
            let mut builder = BatchBuilder::new().codec(codec);
            sizes.iter().for_each(|it| builder.push(0, None, Some(&vec![7; *it]), &[]));
            let mut batch = builder.build().unwrap();
            assert_eq!(lengths(&batch, 210_000).as_ref(), Ok(&sizes), "{codec:?}");
            let too_large = CompressError::TooLarge { limit_bytes: 100_000 };
            assert_eq!(lengths(&batch, 100_000), Err(too_large.into()));
            for (count, error) in [(2999, RecordError::Trailing), (3001, RecordError::Malformed)] {
                batch.header.record_count = count;
                assert_eq!(lengths(&batch, 210_000), Err(error), "{codec:?}");
            }
        }
    }
}
