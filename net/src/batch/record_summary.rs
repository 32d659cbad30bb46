//! Checks the records of a usual batch in one short loop.
//!
//! Nearly all uncompressed batches have consecutive offsets, no headers, and numbers of at most two
//! bytes. This file accepts only those, with fewer instructions than the full parser. It
//! reports no errors: `record_scan.rs` judges every batch that it does not accept. Pure; on any shard.

use crate::batch::compress::Codec;
use crate::batch::{Batch, TimestampType, HEADER_BYTES};

/// What a topic's rules need to know about all records of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    /// The smallest and the largest timestamp, in milliseconds.
    pub earliest_ms: i64,
    pub latest_ms: i64,
    pub all_have_keys: bool,
}

/// `None` unless the batch is usual and [`crate::batch::record_scan::scan`] would find no fault in it.
pub fn summary(batch: &Batch) -> Option<Summary> {
    let (header, mut rest) = (&batch.header, &batch.bytes[HEADER_BYTES..]);
    let is_usual = header.codec() == Some(Codec::None)
        && header.timestamp_type() == TimestampType::CreateTime
        && (0..=header.last_offset_delta).contains(&header.record_count.wrapping_sub(1));
    if !is_usual {
        return None;
    }
    let (mut earliest, mut latest, mut key_bits) = (i64::MAX, i64::MIN, 0);
    for offset_delta in 0..header.record_count as usize {
        let (time, key) = split_record(&mut rest, offset_delta)?;
        let time_delta = (time >> 1) as i64 ^ -((time & 1) as i64);
        (earliest, latest) = (earliest.min(time_delta), latest.max(time_delta));
        key_bits |= key;
    }
    rest.is_empty().then_some(Summary {
        earliest_ms: header.base_timestamp.checked_add(earliest)?,
        latest_ms: header.base_timestamp.checked_add(latest)?,
        all_have_keys: key_bits.is_multiple_of(2),
    })
}

/// Takes the first record from `records`, and returns its time delta and the length of its key. All
/// numbers stay in their zigzag form: a length is twice its value, and 1 stands for null.
#[inline(always)]
fn split_record(records: &mut &[u8], offset_delta: usize) -> Option<(usize, usize)> {
    let head: &[u8; 9] = records.first_chunk()?;
    let (length, start) = short_varint(head, 0)?;
    let (time, at) = short_varint(head, start + 1)?;
    let (offset, at) = short_varint(head, at)?;
    let (key, at) = short_varint(head, at)?;
    let (value, at) = short_varint(records, at + key / 2)?;
    let (record, rest) = records.split_at_checked(at + value / 2 + 1)?;
    let is_length = |zigzag: usize| zigzag == 1 || zigzag.is_multiple_of(2);
    let is_usual = length == 2 * (record.len() - start)
        && offset == 2 * offset_delta
        && is_length(key)
        && is_length(value)
        && record.last() == Some(&0);
    *records = rest;
    is_usual.then_some((time, key))
}

/// The unsigned varint of one or two bytes at this position, and the position after it.
#[inline(always)]
fn short_varint(bytes: &[u8], at: usize) -> Option<(usize, usize)> {
    let low = usize::from(*bytes.get(at)?);
    if low < 0x80 {
        return Some((low, at + 1));
    }
    let high = usize::from(*bytes.get(at + 1)?);
    (high < 0x80).then_some((low - 0x80 + (high << 7), at + 2))
}
