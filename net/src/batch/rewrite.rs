//! Copies of record batches with fewer records, as compaction writes them.
//!
//! A copy keeps its range of offsets, its producer and its leader epoch, and each record keeps its
//! offset and time. The caller decides which records stay. Pure; on any shard.

use std::ops::Range;

use crate::batch::builder::{put_field, put_varlong, BuildError};
use crate::batch::compress::{compress, Codec};
use crate::batch::records::{seal, Record};
use crate::batch::{
    Batch, BatchHeader, TimestampType, DELETE_HORIZON_BIT, HEADER_BYTES, LENGTH_PREFIX_BYTES,
};

/// The length field of a batch without records.
const EMPTY_LENGTH: i32 = (HEADER_BYTES - LENGTH_PREFIX_BYTES) as i32;

/// The batch of `header` with only these records, which may be none. `horizon_ms` becomes its delete
/// horizon (KIP-534).
pub fn with_records<'a>(
    mut header: BatchHeader,
    records: impl Iterator<Item = Record<'a>>,
    horizon_ms: Option<i64>,
) -> Result<Batch, BuildError> {
    if let Some(horizon_ms) = horizon_ms {
        header.attributes |= DELETE_HORIZON_BIT;
        header.base_timestamp = horizon_ms;
    }
    let (mut body, mut fields, mut newest) = (Vec::new(), Vec::new(), -1);
    header.record_count = 0;
    for record in records {
        if header.record_count == 0 && !header.has_delete_horizon() {
            header.base_timestamp = record.timestamp;
        }
        fields.clear();
        fields.push(0);
        put_varlong(&mut fields, record.timestamp.wrapping_sub(header.base_timestamp));
        put_varlong(&mut fields, record.offset - header.base_offset);
        put_field(&mut fields, record.key);
        put_field(&mut fields, record.value);
        put_varlong(&mut fields, record.header_count.into());
        fields.extend_from_slice(record.headers);
        put_field(&mut body, Some(&fields));
        header.record_count += 1;
        newest = newest.max(record.timestamp);
    }
    if header.record_count == 0 {
        header.set_codec(Codec::None);
        header.attributes &= !DELETE_HORIZON_BIT;
        (header.base_timestamp, header.max_timestamp) = (-1, -1);
    } else if header.timestamp_type() == TimestampType::CreateTime {
        header.max_timestamp = newest;
    }
    if let Some(codec) = header.codec().filter(|codec| *codec != Codec::None) {
        body = compress(codec, None, &body)?;
    }
    let length = body.len() + EMPTY_LENGTH as usize;
    header.batch_length = i32::try_from(length).map_err(|_| BuildError::TooLarge(length))?;
    Ok(seal(header, &body))
}

/// A batch without records and without a producer, which takes the offsets of removed batches.
///
/// # Panics
/// If there are more than 2^31 offsets.
pub fn filler(offsets: Range<i64>, leader_epoch: i32) -> Batch {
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

/// Whether these bytes are exactly one [`filler`].
pub fn is_filler(bytes: &[u8]) -> bool {
    bytes.len() == HEADER_BYTES && BatchHeader::parse(bytes).is_ok_and(|it| !it.has_producer())
}
