//! Converts messages of the formats 0 and 1, which an old Kafka log may still have, to batches.
//!
//! Each message becomes one batch, so the result does not depend on where a response begins or
//! ends. Offsets, timestamps, keys, values and the codec are preserved. Pure; on any shard.

use bytes::{Buf, Bytes};

use super::compress::{Codec, CompressError, DECOMPRESSED_MAX_BYTES};
use super::decompress::decompress;
use super::records::Record;
use super::rewrite::{gap_batch, with_records};
use super::{Batch, COMPRESSION_MASK, LENGTH_PREFIX_BYTES, LOG_APPEND_TIME_BIT};
use crate::reader::{Malformed, Reader};

#[derive(Debug, thiserror::Error)]
pub enum LegacyError {
    #[error("a message of format 0 or 1 is corrupt")]
    Corrupt,
    #[error("a message of format 0 or 1 cannot be decompressed: {0}")]
    Compress(#[from] CompressError),
}

impl From<Malformed> for LegacyError {
    fn from(_: Malformed) -> LegacyError {
        LegacyError::Corrupt
    }
}

struct Message<'a> {
    magic: i8,
    attributes: i16,
    record: Record<'a>,
}

/// Takes the first message of `bytes`. `None` if it is incomplete.
pub fn split_from(bytes: &mut Bytes) -> Option<Result<Batch, LegacyError>> {
    let length = LENGTH_PREFIX_BYTES + bytes.get(8..LENGTH_PREFIX_BYTES)?.get_u32() as usize;
    (length <= bytes.len()).then(|| convert(&bytes.split_to(length)))
}

fn convert(bytes: &[u8]) -> Result<Batch, LegacyError> {
    let outer = Message::read(&mut Reader::new(bytes))?;
    let codec = Codec::from_bits((outer.attributes & COMPRESSION_MASK) as u8);
    let Some(codec) = codec.filter(|it| *it != Codec::None) else {
        return codec.and_then(|_| outer.batch(vec![outer.record])).ok_or(LegacyError::Corrupt);
    };
    let inner = decompress(codec, outer.record.value.unwrap_or_default(), DECOMPRESSED_MAX_BYTES)?;
    let mut reader = Reader::new(&inner);
    let mut records = Vec::new();
    while reader.remaining() > 0 {
        records.push(Message::read(&mut reader)?.record);
    }
    outer.batch(records).ok_or(LegacyError::Corrupt)
}

impl<'a> Message<'a> {
    fn read(reader: &mut Reader<'a>) -> Result<Message<'a>, LegacyError> {
        let offset = reader.i64()?;
        let body = field(reader)?.and_then(<[u8]>::split_first_chunk);
        let (stored, body) = body.ok_or(LegacyError::Corrupt)?;
        let mut crc = flate2::Crc::new();
        crc.update(body);
        if crc.sum() != u32::from_be_bytes(*stored) {
            return Err(LegacyError::Corrupt);
        }
        let body = &mut Reader::new(body);
        let magic = body.i8()?;
        let attributes = body.i8()?.into();
        let timestamp = if magic > 0 { body.i64()? } else { -1 };
        let key = field(body)?;
        let value = field(body)?;
        let record = Record { offset, timestamp, key, value, header_count: 0, headers: &[] };
        Ok(Message { magic, attributes, record })
    }

    /// `None` if the offsets of its records are impossible.
    fn batch(&self, mut records: Vec<Record<'_>>) -> Option<Batch> {
        // In format 1, inner offsets are relative, and the wrapper has that of the last record.
        if self.magic > 0 {
            let shift = self.record.offset.checked_sub(records.last()?.offset)?;
            for record in &mut records {
                record.offset = record.offset.checked_add(shift)?;
            }
        }
        records.is_sorted_by(|left, right| left.offset < right.offset).then_some(())?;
        let offsets = records.first()?.offset..records.last()?.offset.checked_add(1)?;
        i32::try_from(offsets.end.checked_sub(offsets.start)?).ok()?;
        let mut header = gap_batch(offsets, -1).header;
        header.attributes = self.attributes & (COMPRESSION_MASK | LOG_APPEND_TIME_BIT);
        header.max_timestamp = self.record.timestamp;
        with_records(header, records.into_iter(), None).ok()
    }
}

fn field<'a>(reader: &mut Reader<'a>) -> Result<Option<&'a [u8]>, Malformed> {
    usize::try_from(reader.i32()?).ok().map(|length| reader.take(length)).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compress::compress;
    use crate::records::DecompressedRecords;

    fn message(offset: i64, [magic, attributes]: [u8; 2], time: i64, value: &[u8]) -> Vec<u8> {
        let sized = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes(), bytes].concat();
        let time = &time.to_be_bytes()[..8 * usize::from(magic)];
        let body = [&[magic, attributes], time, &[0xff; 4], &sized(value)].concat();
        let mut crc = flate2::Crc::new();
        crc.update(&body);
        let body = [&crc.sum().to_be_bytes(), &body[..]].concat();
        [&offset.to_be_bytes(), &sized(&body)[..]].concat()
    }

    #[test]
    fn records_keep_their_offsets_and_times() {
        let wrapped = |kind: [u8; 2], offsets: [i64; 2]| {
            let inner = offsets.map(|it| message(it, [kind[0], 0], 5, b"v")).concat();
            message(12, kind, 9, &compress(Codec::Gzip, None, &inner).unwrap())
        };
        for (bytes, expected) in [
            (message(7, [0, 0], 0, b"v"), vec![(7, -1)]),
            (message(7, [1, 0], 5, b"v"), vec![(7, 5)]),
            (wrapped([0, 1], [10, 12]), vec![(10, -1), (12, -1)]),
            (wrapped([1, 1], [0, 2]), vec![(10, 5), (12, 5)]),
            (wrapped([1, 9], [0, 2]), vec![(10, 9), (12, 9)]),
        ] {
            let batch = split_from(&mut bytes.clone().into()).unwrap().unwrap();
            batch.check_crc().unwrap();
            let records = DecompressedRecords::new(&batch, 1 << 20).unwrap();
            let records = records.iter().flatten().filter(|it| it.value == Some(b"v"));
            assert_eq!(Vec::from_iter(records.map(|it| (it.offset, it.timestamp))), expected);
            for at in LENGTH_PREFIX_BYTES..bytes.len() {
                assert!(split_from(&mut bytes[..at].to_vec().into()).is_none());
                let mut changed = bytes.clone();
                changed[at] ^= 1;
                assert!(convert(&changed).is_err());
            }
        }
        assert!(convert(&wrapped([1, 1], [2, 0])).is_err());
    }
}
