//! Copies of record batches with fewer records, as compaction writes them.
//!
//! A copy keeps its range of offsets, its producer and its leader epoch, and each record keeps its
//! offset and time. The caller decides which records stay. Pure; on any shard.

use std::ops::Range;

use crate::batch::builder::{put_field, put_varlong, BuildError};
use crate::batch::compress::{compress, Codec};
use crate::batch::records::{seal, Record};
use crate::batch::{
    checksum, Batch, BatchHeader, TimestampType, DELETE_HORIZON_BIT, HEADER_BYTES,
    LENGTH_PREFIX_BYTES,
};

/// The length field of a batch without records.
const EMPTY_LENGTH: i32 = (HEADER_BYTES - LENGTH_PREFIX_BYTES) as i32;
/// The attributes and six varints of a record.
const RECORD_OVERHEAD_MAX_BYTES: usize = 1 + 10 + 5 * 5;
/// The checksum follows the copy in chunks of this size, while they are in the processor's cache.
const CHECKSUM_STEP_BYTES: usize = 16 << 10;

/// The batch of `header` with only these records, which may be none. `horizon_ms` becomes its delete
/// horizon (KIP-534).
pub fn with_records<'a>(
    header: BatchHeader,
    records: impl Iterator<Item = Record<'a>>,
    horizon_ms: Option<i64>,
) -> Result<Batch, BuildError> {
    let mut rewrite = Rewrite::new(header, horizon_ms, 0);
    records.for_each(|record| rewrite.push(&record));
    rewrite.to_batch()
}

/// [`with_records`] for a caller that pauses between records.
pub struct Rewrite {
    header: BatchHeader,
    newest_ms: i64,
    /// Space for the header, then the uncompressed records.
    bytes: Vec<u8>,
    /// The checksum of `bytes[HEADER_BYTES..crc_end]`.
    crc: u32,
    crc_end: usize,
}

impl Rewrite {
    /// With the sum of [`Self::max_bytes`] as `capacity_bytes`, the copy is never reallocated.
    pub fn new(mut header: BatchHeader, horizon_ms: Option<i64>, capacity_bytes: usize) -> Rewrite {
        if let Some(horizon_ms) = horizon_ms {
            header.attributes |= DELETE_HORIZON_BIT;
            header.base_timestamp = horizon_ms;
        }
        header.record_count = 0;
        let mut bytes = Vec::with_capacity(HEADER_BYTES + capacity_bytes);
        bytes.resize(HEADER_BYTES, 0);
        Rewrite { header, newest_ms: -1, bytes, crc: 0, crc_end: HEADER_BYTES }
    }

    /// The most that a record takes in a copy.
    #[inline]
    pub fn max_bytes(record: &Record<'_>) -> usize {
        RECORD_OVERHEAD_MAX_BYTES + content_bytes(record)
    }

    pub fn push(&mut self, record: &Record<'_>) {
        let Rewrite { header, bytes, .. } = self;
        if header.record_count == 0 && !header.has_delete_horizon() {
            header.base_timestamp = record.timestamp;
        }
        let time = record.timestamp.wrapping_sub(header.base_timestamp);
        let (offset, count) = (record.offset - header.base_offset, record.header_count.into());
        let length = |field: Option<&[u8]>| field.map_or(-1, |it| it.len() as i64);
        let numbers = [time, offset, length(record.key), length(record.value), count];
        let numbers_bytes: usize = numbers.into_iter().map(varlong_bytes).sum();
        put_varlong(bytes, (1 + numbers_bytes + content_bytes(record)) as i64);
        bytes.push(0);
        put_varlong(bytes, time);
        put_varlong(bytes, offset);
        put_field(bytes, record.key);
        put_field(bytes, record.value);
        put_varlong(bytes, count);
        bytes.extend_from_slice(record.headers);
        header.record_count += 1;
        self.newest_ms = self.newest_ms.max(record.timestamp);
        if self.bytes.len() >= self.crc_end + CHECKSUM_STEP_BYTES && self.codec().is_none() {
            self.update_crc();
        }
    }

    /// Takes constant time if the batch has no codec. The batch then keeps the unused capacity.
    pub fn finish(mut self) -> Result<Batch, BuildError> {
        if self.codec().is_some() {
            return self.to_batch();
        }
        self.update_crc();
        let body_bytes = self.bytes.len() - HEADER_BYTES;
        let mut header = self.final_header(body_bytes)?;
        header.crc = rt::crc32c_join(checksum(&header.encode()), self.crc, body_bytes);
        self.bytes[..HEADER_BYTES].copy_from_slice(&header.encode());
        Ok(Batch { header, bytes: self.bytes.into() })
    }

    /// Compresses or copies the records into a batch without unused capacity.
    pub fn to_batch(&self) -> Result<Batch, BuildError> {
        let records = &self.bytes[HEADER_BYTES..];
        let compressed = self.codec().map(|codec| compress(codec, None, records)).transpose()?;
        let body = compressed.as_deref().unwrap_or(records);
        Ok(seal(self.final_header(body.len())?, body))
    }

    fn codec(&self) -> Option<Codec> {
        self.header.codec().filter(|codec| *codec != Codec::None && self.header.record_count > 0)
    }

    fn update_crc(&mut self) {
        self.crc = rt::crc32c_append(self.crc, &self.bytes[self.crc_end..]);
        self.crc_end = self.bytes.len();
    }

    fn final_header(&self, body_bytes: usize) -> Result<BatchHeader, BuildError> {
        let mut header = self.header;
        if header.record_count == 0 {
            header.set_codec(Codec::None);
            header.attributes &= !DELETE_HORIZON_BIT;
            (header.base_timestamp, header.max_timestamp) = (-1, -1);
        } else if header.timestamp_type() == TimestampType::CreateTime {
            header.max_timestamp = self.newest_ms;
        }
        let length = body_bytes + EMPTY_LENGTH as usize;
        header.batch_length = i32::try_from(length).map_err(|_| BuildError::TooLarge(length))?;
        Ok(header)
    }
}

#[inline]
fn content_bytes(record: &Record<'_>) -> usize {
    record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len) + record.headers.len()
}

fn varlong_bytes(value: i64) -> usize {
    let zigzag = ((value << 1) ^ (value >> 63)) as u64;
    (zigzag | 1).ilog2() as usize / 7 + 1
}

/// A batch without records and without a producer, which takes the offsets of removed batches.
///
/// # Panics
/// If there are more than 2^31 offsets.
pub fn gap_batch(offsets: Range<i64>, leader_epoch: i32) -> Batch {
    let last_offset_delta = i32::try_from(offsets.end - 1 - offsets.start);
    let header = BatchHeader {
        base_offset: offsets.start,
        batch_length: EMPTY_LENGTH,
        partition_leader_epoch: leader_epoch,
        crc: 0,
        attributes: 0,
        last_offset_delta: last_offset_delta.expect("the offsets fit into one batch"),
        base_timestamp: -1,
        max_timestamp: -1,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        record_count: 0,
    };
    seal(header, &[])
}

/// Whether these bytes are exactly one [`gap_batch`].
pub fn is_gap_batch(bytes: &[u8]) -> bool {
    bytes.len() == HEADER_BYTES && BatchHeader::parse(bytes).is_ok_and(|it| !it.has_producer())
}
