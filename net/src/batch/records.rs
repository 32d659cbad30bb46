//! The records of a batch, decompressed as a whole and iterated lazily: for callers that need keys
//! and values. All others use `record_scan.rs`.
//!
//! A stored batch may never have been validated, so this code treats its contents as
//! untrusted: counts are compared with the remaining bytes, a record must fill exactly its own
//! length, and offsets must rise and be within the batch. No number in the data determines an
//! allocation, and the caller sets a limit for decompression. Pure; on any shard, and on threads
//! for blocking work for large batches.

use bytes::{BufMut, Bytes, BytesMut};

use crate::batch::compress::{Codec, CompressError};
use crate::batch::decompress;
use crate::batch::{checksum, Batch, BatchHeader, HEADER_BYTES};
use crate::reader::{Malformed, Reader};

/// Why the records of a batch cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// A record ends too early, or does not fill its length.
    #[error("a record is malformed")]
    Malformed,
    /// An offset is outside of the batch, or not above the previous one.
    #[error("a record's offset delta {0} does not fit its batch")]
    Offset(i64),
    /// Bytes after the last record.
    #[error("bytes follow the last record")]
    Trailing,
    #[error("unknown compression codec")]
    UnknownCodec,
    #[error(transparent)]
    Compress(#[from] CompressError),
}

impl From<Malformed> for RecordError {
    fn from(_: Malformed) -> RecordError {
        RecordError::Malformed
    }
}

/// One record. Its fields are slices of the decompressed batch.
#[derive(Debug, Clone, Copy)]
pub struct Record<'a> {
    pub offset: i64,
    /// The time according to the batch's timestamp type.
    pub timestamp: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub(crate) header_count: u32,
    pub(crate) headers: &'a [u8],
}

impl<'a> Record<'a> {
    /// Checks that the record has as many headers as it says, and that they end where the record
    /// ends.
    #[inline]
    pub fn check_headers(&self) -> Result<(), RecordError> {
        if self.header_count == 0 && self.headers.is_empty() {
            return Ok(());
        }
        let mut headers = self.headers();
        headers.by_ref().try_for_each(|header| header.map(drop))?;
        match headers.reader.remaining() {
            0 => Ok(()),
            _ => Err(RecordError::Malformed),
        }
    }

    /// The record's headers for another record, if they are well-formed.
    pub fn copy_headers(&self) -> Result<EncodedHeaders, RecordError> {
        self.check_headers()?;
        Ok(EncodedHeaders { count: self.header_count, bytes: self.headers.to_vec() })
    }

    /// Iterates over the record's headers, which are parsed lazily.
    #[inline]
    pub fn headers(&self) -> Headers<'a> {
        Headers { reader: Reader::new(self.headers), left: self.header_count }
    }
}

/// A record header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header<'a> {
    /// UTF-8 by convention, not checked.
    pub key: &'a [u8],
    pub value: Option<&'a [u8]>,
}

/// The headers of a record in their stored form, so that many small ones take no more memory.
#[derive(Debug, Clone, Default)]
pub struct EncodedHeaders {
    pub(crate) count: u32,
    pub(crate) bytes: Vec<u8>,
}

impl EncodedHeaders {
    pub fn size_bytes(&self) -> usize {
        self.bytes.len()
    }
}

/// Iterates over the headers of one record; ends after the first error.
#[derive(Debug, Clone)]
pub struct Headers<'a> {
    reader: Reader<'a>,
    left: u32,
}

impl<'a> Iterator for Headers<'a> {
    type Item = Result<Header<'a>, RecordError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        let header = read_header(&mut self.reader);
        if header.is_err() {
            self.left = 0;
        }
        Some(header)
    }
}

fn read_header<'a>(reader: &mut Reader<'a>) -> Result<Header<'a>, RecordError> {
    let key = read_field(reader)?.ok_or(RecordError::Malformed)?;
    Ok(Header { key, value: read_field(reader)? })
}

/// A nullable field: a zigzag length, then its bytes.
#[inline(always)]
fn read_field<'a>(reader: &mut Reader<'a>) -> Result<Option<&'a [u8]>, RecordError> {
    match reader.varint()? {
        -1 => Ok(None),
        length @ 0.. => Ok(Some(reader.take(length as usize)?)),
        _ => Err(RecordError::Malformed),
    }
}

/// A batch with decompressed records, which can be iterated several times.
#[derive(Debug, Clone)]
pub struct DecompressedRecords {
    header: BatchHeader,
    records: Bytes,
}

impl DecompressedRecords {
    /// Decompresses the records if needed, to at most `limit_bytes`. The records of an uncompressed
    /// batch are not copied.
    pub fn new(batch: &Batch, limit_bytes: usize) -> Result<DecompressedRecords, RecordError> {
        let records = match batch.header.codec().ok_or(RecordError::UnknownCodec)? {
            Codec::None => batch.body(),
            codec => decompress::decompress(codec, &batch.body(), limit_bytes)?.into(),
        };
        Ok(DecompressedRecords { header: batch.header, records })
    }

    pub fn size_bytes(&self) -> usize {
        self.records.len()
    }

    #[inline]
    pub fn iter(&self) -> Records<'_> {
        Records::new(self.header, &self.records)
    }

    /// Those of the whole batch.
    pub fn offsets(&self) -> std::ops::Range<i64> {
        self.header.base_offset..self.header.next_offset()
    }

    /// Later iterations begin at this offset, or at a malformed record before it.
    pub fn skip_to(&mut self, offset: i64) {
        let passed = self.encoded().map_while(Result::ok).take_while(|(at, _)| *at < offset);
        let (count, bytes) = passed.fold((0, 0), |sum, (_, it)| (sum.0 + 1, sum.1 + it.len()));
        self.header.record_count -= count;
        self.records = self.records.slice(bytes..);
    }

    /// The offset of each record, and its bytes in the batch.
    pub(super) fn encoded(&self) -> impl Iterator<Item = Result<(i64, &[u8]), RecordError>> {
        let mut records = self.iter();
        let position = |it: &Records<'_>| self.records.len() - it.reader.remaining();
        std::iter::from_fn(move || {
            let start = position(&records);
            Some(records.next()?.map(|it| (it.offset, &self.records[start..position(&records)])))
        })
    }
}

impl<'a> IntoIterator for &'a DecompressedRecords {
    type Item = Result<Record<'a>, RecordError>;
    type IntoIter = Records<'a>;

    fn into_iter(self) -> Records<'a> {
        self.iter()
    }
}

/// Iterates over the records of a batch, as many as its header counts; ends after the first error.
#[derive(Debug, Clone)]
pub struct Records<'a> {
    header: BatchHeader,
    reader: Reader<'a>,
    left: u32,
    last_delta: i64,
    /// The length field of the last record that was read.
    pub(super) last_bytes: usize,
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, RecordError>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        let record = self.read();
        if record.is_err() {
            self.left = 0;
        }
        Some(record)
    }
}

impl<'a> Records<'a> {
    pub(crate) fn new(header: BatchHeader, records: &'a [u8]) -> Records<'a> {
        let left = header.record_count.max(0) as u32;
        Records { header, reader: Reader::new(records), left, last_delta: -1, last_bytes: 0 }
    }

    /// Inlined, so that a caller pays only for the fields that it uses.
    #[inline(always)]
    fn read(&mut self) -> Result<Record<'a>, RecordError> {
        let length = self.reader.varint()?;
        let length = usize::try_from(length).map_err(|_| RecordError::Malformed)?;
        let mut fields = Reader::new(self.reader.take(length)?);
        fields.i8()?;
        let timestamp_delta = fields.varlong()?;
        let offset_delta = i64::from(fields.varint()?);
        if offset_delta <= self.last_delta
            || offset_delta > i64::from(self.header.last_offset_delta)
        {
            return Err(RecordError::Offset(offset_delta));
        }
        let key = read_field(&mut fields)?;
        let value = read_field(&mut fields)?;
        let header_count = fields.varint()?;
        let headers = fields.take(fields.remaining())?;
        // A header takes at least two bytes.
        if header_count < 0 || header_count as usize > headers.len() / 2 {
            return Err(RecordError::Malformed);
        }
        if header_count == 0 && !headers.is_empty() {
            return Err(RecordError::Malformed);
        }
        if self.left == 0 && self.reader.remaining() > 0 {
            return Err(RecordError::Trailing);
        }
        (self.last_delta, self.last_bytes) = (offset_delta, length);
        Ok(Record {
            offset: self.header.base_offset.wrapping_add(offset_delta),
            timestamp: self.header.timestamp_of(timestamp_delta),
            key,
            value,
            header_count: header_count as u32,
            headers,
        })
    }
}

/// Puts header and records together and computes the checksum.
pub(crate) fn seal(mut header: BatchHeader, records: &[u8]) -> Batch {
    let mut bytes = BytesMut::with_capacity(HEADER_BYTES + records.len());
    bytes.put_slice(&header.encode());
    bytes.put_slice(records);
    header.crc = checksum(&bytes);
    bytes[..HEADER_BYTES].copy_from_slice(&header.encode());
    Batch { header, bytes: bytes.freeze() }
}
