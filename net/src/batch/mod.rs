//! Record batches (magic 2): the 61-byte header, its checks and its rewriting.
//!
//! Owns everything about a batch that needs no broker state: parsing, the checks of a produced
//! batch in Kafka's order (kafka-semantics.md section 5) with their error codes, the checksum, and the fields
//! that a broker may rewrite. Assumes that a batch is in memory as one slice. Never decompresses or
//! reads records: `records.rs` does. Pure; on any shard.
//!
//! Layout, big endian: 0 base offset, 8 length, 12 leader epoch, 16 magic, 17 crc32c of all that
//! follows it, 21 attributes, 23 last offset delta, 27 base timestamp, 35 max timestamp,
//! 43 producer id, 51 producer epoch, 53 base sequence, 57 record count, 61 records.

pub mod builder;
pub mod compress;
pub mod decompress;
pub mod legacy;
mod one_shot;
pub mod record_scan;
pub mod record_stream;
pub mod record_summary;
pub mod records;
pub mod rewrite;
pub mod unpacked;

use bytes::Bytes;

use crate::batch::compress::{Codec, DECOMPRESSED_MAX_BYTES};
use crate::error::ErrorCode;
use crate::reader::{Malformed, Reader};

/// Bytes of a batch before its records.
pub const HEADER_BYTES: usize = 61;
/// Base offset and length, which the length field does not include.
pub const LENGTH_PREFIX_BYTES: usize = 12;
/// The fields up to the magic, without which a batch cannot be distinguished from garbage.
const MAGIC_END: usize = 17;
/// Where the checksummed part starts.
pub const CRC_START: usize = 21;
/// The smallest record, without key, value and headers: seven fields of one byte.
const RECORD_BYTES_MIN: usize = 7;
/// The smallest valid length field of any magic (the overhead of Kafka's oldest record format).
const LENGTH_MIN: i32 = 14;

const _: () = assert!(MAGIC_END < CRC_START && CRC_START < HEADER_BYTES);

const COMPRESSION_MASK: i16 = 0b111;
const LOG_APPEND_TIME_BIT: i16 = 1 << 3;
const TRANSACTIONAL_BIT: i16 = 1 << 4;
const CONTROL_BIT: i16 = 1 << 5;
pub(crate) const DELETE_HORIZON_BIT: i16 = 1 << 6;

/// The header of a batch of magic 2, with all fields unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchHeader {
    pub base_offset: i64,
    /// The number of bytes after this field. The whole batch has 12 more.
    pub batch_length: i32,
    pub partition_leader_epoch: i32,
    pub crc: u32,
    pub attributes: i16,
    pub last_offset_delta: i32,
    pub base_timestamp: i64,
    pub max_timestamp: i64,
    /// -1 without idempotence.
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub base_sequence: i32,
    pub record_count: i32,
}

/// Which clock the timestamps of a batch come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimestampType {
    CreateTime,
    LogAppendTime,
}

impl BatchHeader {
    /// Reads the header at the start of `bytes`. Checks only the length field and the magic.
    #[inline]
    pub fn parse(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
        // With a known length, the compiler leaves out the check before each field.
        match bytes.first_chunk::<HEADER_BYTES>() {
            Some(whole) => BatchHeader::read(Reader::new(whole)),
            None => BatchHeader::read(Reader::new(bytes)),
        }
    }

    #[inline(always)]
    fn read(mut reader: Reader<'_>) -> Result<BatchHeader, BatchError> {
        let base_offset = reader.i64()?;
        let batch_length = reader.i32()?;
        let partition_leader_epoch = reader.i32()?;
        let magic = reader.i8()?;
        if batch_length < LENGTH_MIN {
            return Err(BatchError::ImpossibleLength(batch_length));
        }
        match magic {
            0 | 1 => return Err(BatchError::OldMagic(magic)),
            2 => {}
            _ => return Err(BatchError::UnknownMagic(magic)),
        }
        if (batch_length as usize) < HEADER_BYTES - LENGTH_PREFIX_BYTES {
            return Err(BatchError::ImpossibleLength(batch_length));
        }
        Ok(BatchHeader {
            base_offset,
            batch_length,
            partition_leader_epoch,
            crc: reader.u32()?,
            attributes: reader.i16()?,
            last_offset_delta: reader.i32()?,
            base_timestamp: reader.i64()?,
            max_timestamp: reader.i64()?,
            producer_id: reader.i64()?,
            producer_epoch: reader.i16()?,
            base_sequence: reader.i32()?,
            record_count: reader.i32()?,
        })
    }

    /// The 61 bytes of this header.
    pub fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut out = [0; HEADER_BYTES];
        out[0..8].copy_from_slice(&self.base_offset.to_be_bytes());
        out[8..12].copy_from_slice(&self.batch_length.to_be_bytes());
        out[12..16].copy_from_slice(&self.partition_leader_epoch.to_be_bytes());
        out[16] = 2;
        out[17..21].copy_from_slice(&self.crc.to_be_bytes());
        out[21..23].copy_from_slice(&self.attributes.to_be_bytes());
        out[23..27].copy_from_slice(&self.last_offset_delta.to_be_bytes());
        out[27..35].copy_from_slice(&self.base_timestamp.to_be_bytes());
        out[35..43].copy_from_slice(&self.max_timestamp.to_be_bytes());
        out[43..51].copy_from_slice(&self.producer_id.to_be_bytes());
        out[51..53].copy_from_slice(&self.producer_epoch.to_be_bytes());
        out[53..57].copy_from_slice(&self.base_sequence.to_be_bytes());
        out[57..61].copy_from_slice(&self.record_count.to_be_bytes());
        out
    }

    /// Bytes of the whole batch. `parse` has made sure that this is at least 61.
    pub fn size_bytes(&self) -> usize {
        LENGTH_PREFIX_BYTES + self.batch_length as usize
    }

    pub fn last_offset(&self) -> i64 {
        self.base_offset.wrapping_add(i64::from(self.last_offset_delta))
    }

    /// The base offset of the batch after this one.
    pub fn next_offset(&self) -> i64 {
        self.last_offset().wrapping_add(1)
    }

    /// `None` if the codec bits are undefined.
    pub fn codec(&self) -> Option<Codec> {
        Codec::from_bits((self.attributes & COMPRESSION_MASK) as u8)
    }

    pub fn timestamp_type(&self) -> TimestampType {
        match self.attributes & LOG_APPEND_TIME_BIT {
            0 => TimestampType::CreateTime,
            _ => TimestampType::LogAppendTime,
        }
    }

    /// The time of a record with this timestamp delta, according to the timestamp type.
    #[inline]
    pub fn timestamp_of(&self, delta: i64) -> i64 {
        match self.timestamp_type() {
            TimestampType::LogAppendTime => self.max_timestamp,
            TimestampType::CreateTime => self.base_timestamp.wrapping_add(delta),
        }
    }

    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL_BIT != 0
    }

    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL_BIT != 0
    }

    /// Whether the base timestamp is a delete horizon, set by compaction (KIP-534).
    pub fn has_delete_horizon(&self) -> bool {
        self.attributes & DELETE_HORIZON_BIT != 0
    }

    /// Whether an idempotent or transactional producer wrote it.
    pub fn has_producer(&self) -> bool {
        self.producer_id >= 0
    }

    /// The largest timestamp, at least the base timestamp: some producers leave the maximum at -1.
    pub fn effective_max_timestamp(&self) -> i64 {
        // With LogAppendTime, the base timestamp is still the producer's, and means nothing.
        match self.has_delete_horizon() || self.timestamp_type() == TimestampType::LogAppendTime {
            true => self.max_timestamp,
            false => self.max_timestamp.max(self.base_timestamp),
        }
    }

    /// Whether the header itself shows that its largest timestamp cannot be trusted. Sarama before
    /// 1.45.1 leaves it at -1.
    pub fn lacks_max_timestamp(&self) -> bool {
        self.max_timestamp < self.effective_max_timestamp()
    }

    /// Clears a delete horizon that a client has set, with a new checksum.
    pub fn clear_delete_horizon(&mut self) {
        if self.has_delete_horizon() {
            self.change(|header| header.attributes &= !DELETE_HORIZON_BIT);
        }
    }

    /// Sets the fields that every append changes. The checksum does not include them.
    pub fn place(&mut self, base_offset: i64, leader_epoch: i32) {
        self.base_offset = base_offset;
        self.partition_leader_epoch = leader_epoch;
    }

    /// Turns the batch into one of LogAppendTime, with a new checksum.
    pub fn set_log_append_time(&mut self, now_ms: i64) {
        self.change(|header| {
            header.attributes |= LOG_APPEND_TIME_BIT;
            header.max_timestamp = now_ms;
        });
    }

    /// Turns the batch into one of CreateTime whose largest timestamp is `max_timestamp`, with a
    /// new checksum if that changes anything.
    pub fn set_create_time(&mut self, max_timestamp: i64) {
        if self.timestamp_type() == TimestampType::LogAppendTime {
            self.change(|header| header.attributes &= !LOG_APPEND_TIME_BIT);
        }
        let max_timestamp = max_timestamp.max(-1);
        if self.max_timestamp != max_timestamp {
            self.change(|header| header.max_timestamp = max_timestamp);
        }
    }

    /// Changes header fields that the checksum includes. Computes the new checksum from the old one
    /// without reading the records: crc32c(head || body) is linear in crc32c(head).
    fn change(&mut self, edit: impl FnOnce(&mut BatchHeader)) {
        let of_head = |header: &BatchHeader| checksum(&header.encode());
        let before = of_head(self);
        edit(self);
        let body_bytes = self.size_bytes() - HEADER_BYTES;
        self.crc = rt::crc32c_join(before ^ of_head(self), self.crc, body_bytes);
    }

    pub(crate) fn set_codec(&mut self, codec: Codec) {
        self.attributes = (self.attributes & !COMPRESSION_MASK) | codec as i16;
    }
}

/// The sequence number `delta` records after `base`.
pub fn sequence_after(base: i32, delta: i32) -> i32 {
    ((i64::from(base) + i64::from(delta)) & i64::from(i32::MAX)) as i32
}

/// The checksum of a whole batch, which its header should contain.
pub fn checksum(batch: &[u8]) -> u32 {
    rt::crc32c_append(0, batch.get(CRC_START..).unwrap_or_default())
}

/// Why a batch is refused. The messages appear in the client's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    #[error("the partition's data has no record batch")]
    NoBatch,
    #[error("the record batch is truncated")]
    Truncated,
    #[error("Produce requests with version 3 and above must contain exactly one record batch")]
    MoreThanOneBatch,
    #[error("record format {0} is not supported; only format 2 is")]
    OldMagic(i8),
    #[error("unknown record format {0}")]
    UnknownMagic(i8),
    #[error("invalid length {0} of a record batch")]
    ImpossibleLength(i32),
    #[error("Produce requests below version 7 must not use ZStandard compression")]
    ZstdTooEarly,
    #[error("unknown compression codec {0}")]
    UnknownCodec(u8),
    #[error("the record batch has checksum {stored:#010x}, but its bytes have {computed:#010x}")]
    WrongCrc { stored: u32, computed: u32 },
    #[error("the record batch has {size_bytes} bytes; the topic accepts {max_message_bytes}")]
    TooLarge { size_bytes: usize, max_message_bytes: i32 },
    #[error(
        "the record batch has {size_bytes} bytes, which exceeds the topic's segment size of \
             {segment_bytes}"
    )]
    LargerThanSegment { size_bytes: usize, segment_bytes: i32 },
    #[error("the base offset of a record batch from a client must be 0, not {0}")]
    BaseOffset(i64),
    #[error("{record_count} records contradict the last offset delta {last_offset_delta}")]
    RecordCount { record_count: i32, last_offset_delta: i32 },
    #[error("clients are not allowed to write control records")]
    Control,
    #[error("sequence {base_sequence} with producer id {producer_id}")]
    Sequence { producer_id: i64, base_sequence: i32 },
    #[error("{record_count} records do not fit into {body_bytes} bytes")]
    NoSpaceForRecords { record_count: i32, body_bytes: usize },
}

impl BatchError {
    /// The error code in the Produce response.
    pub fn code(&self) -> ErrorCode {
        match self {
            BatchError::UnknownMagic(_)
            | BatchError::ImpossibleLength(_)
            | BatchError::WrongCrc { .. } => ErrorCode::CorruptMessage,
            BatchError::ZstdTooEarly | BatchError::UnknownCodec(_) => {
                ErrorCode::UnsupportedCompressionType
            }
            BatchError::TooLarge { .. } => ErrorCode::MessageTooLarge,
            BatchError::LargerThanSegment { .. } => ErrorCode::RecordListTooLarge,
            BatchError::NoBatch
            | BatchError::Truncated
            | BatchError::MoreThanOneBatch
            | BatchError::OldMagic(_)
            | BatchError::BaseOffset(_)
            | BatchError::RecordCount { .. }
            | BatchError::NoSpaceForRecords { .. }
            | BatchError::Control
            | BatchError::Sequence { .. } => ErrorCode::InvalidRecord,
        }
    }

    /// Whether Kafka checks this before it reads the log. The response then has log start -1.
    pub fn hides_log_start(&self) -> bool {
        !matches!(
            self,
            BatchError::BaseOffset(_)
                | BatchError::RecordCount { .. }
                | BatchError::NoSpaceForRecords { .. }
                | BatchError::Control
                | BatchError::Sequence { .. }
        )
    }
}

impl From<Malformed> for BatchError {
    fn from(_: Malformed) -> BatchError {
        BatchError::Truncated
    }
}

/// A complete batch and its parsed header; `bytes.len() == header.size_bytes()`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    pub header: BatchHeader,
    pub bytes: Bytes,
}

impl Batch {
    /// Removes one batch from the front of `bytes`.
    pub fn split_from(bytes: &mut Bytes) -> Result<Batch, BatchError> {
        let header = BatchHeader::parse(bytes)?;
        if header.size_bytes() > bytes.len() {
            return Err(BatchError::Truncated);
        }
        Ok(Batch { header, bytes: bytes.split_to(header.size_bytes()) })
    }

    /// Check 3 of a Produce: exactly one batch of magic 2, with a codec that this version may use.
    /// The methods below are the next checks, in order; the broker makes its own checks in between.
    pub fn from_produce(records: Option<&Bytes>, version: i16) -> Result<Batch, BatchError> {
        let mut rest = match records {
            None => return Err(BatchError::NoBatch),
            Some(records) if records.is_empty() => return Err(BatchError::NoBatch),
            Some(records) => records.clone(),
        };
        let batch = Batch::split_from(&mut rest)?;
        check_tail(&rest)?;
        match batch.header.codec() {
            Some(Codec::Zstd) if version < 7 => Err(BatchError::ZstdTooEarly),
            Some(_) => Ok(batch),
            None => {
                Err(BatchError::UnknownCodec((batch.header.attributes & COMPRESSION_MASK) as u8))
            }
        }
    }

    /// Check 4: sizes, then the checksum. This is the only check that reads all bytes.
    pub fn check_integrity(
        &self,
        max_message_bytes: i32,
        segment_bytes: i32,
    ) -> Result<(), BatchError> {
        let size_bytes = self.bytes.len();
        if size_bytes as i64 > i64::from(max_message_bytes) {
            return Err(BatchError::TooLarge { size_bytes, max_message_bytes });
        }
        self.check_crc()?;
        if size_bytes as i64 > i64::from(segment_bytes) {
            return Err(BatchError::LargerThanSegment { size_bytes, segment_bytes });
        }
        Ok(())
    }

    /// Checks only the checksum, as after a read from disk.
    pub fn check_crc(&self) -> Result<(), BatchError> {
        let (stored, computed) = (self.header.crc, checksum(&self.bytes));
        match stored == computed {
            true => Ok(()),
            false => Err(BatchError::WrongCrc { stored, computed }),
        }
    }

    /// Check 6: the header fields of a client's batch.
    pub fn check_fields(&self) -> Result<(), BatchError> {
        let header = &self.header;
        if header.base_offset != 0 {
            return Err(BatchError::BaseOffset(header.base_offset));
        }
        let BatchHeader { record_count, last_offset_delta, producer_id, base_sequence, .. } =
            *header;
        if record_count < 1 || i64::from(record_count) != i64::from(last_offset_delta) + 1 {
            return Err(BatchError::RecordCount { record_count, last_offset_delta });
        }
        let body_bytes = match header.codec() {
            Some(Codec::None) => self.bytes.len() - HEADER_BYTES,
            _ => DECOMPRESSED_MAX_BYTES,
        };
        if record_count as usize > body_bytes / RECORD_BYTES_MIN {
            return Err(BatchError::NoSpaceForRecords { record_count, body_bytes });
        }
        if header.is_control() {
            return Err(BatchError::Control);
        }
        let lacks_producer = header.is_transactional() && !header.has_producer();
        if lacks_producer || header.has_producer() && base_sequence < 0 {
            return Err(BatchError::Sequence { producer_id, base_sequence });
        }
        Ok(())
    }

    /// The records, compressed or not.
    pub fn body(&self) -> Bytes {
        self.bytes.slice(HEADER_BYTES..)
    }
}

/// Checks the bytes after the only batch of a Produce. Allowed are a few bytes that cannot be a
/// batch, and a truncated batch.
fn check_tail(tail: &[u8]) -> Result<(), BatchError> {
    if tail.len() < MAGIC_END {
        return Ok(());
    }
    match BatchHeader::parse(tail) {
        Ok(header) if header.size_bytes() <= tail.len() => Err(BatchError::MoreThanOneBatch),
        Err(BatchError::OldMagic(_)) => Err(BatchError::MoreThanOneBatch),
        Ok(_) | Err(BatchError::Truncated) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Iterates over consecutive batches. Ends after the first error.
#[derive(Debug, Clone)]
pub struct Batches {
    rest: Bytes,
}

impl Batches {
    pub fn new(bytes: Bytes) -> Batches {
        Batches { rest: bytes }
    }
}

impl Iterator for Batches {
    type Item = Result<Batch, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let batch = Batch::split_from(&mut self.rest);
        if batch.is_err() {
            self.rest = Bytes::new();
        }
        Some(batch)
    }
}

#[cfg(test)]
mod tests;
