//! A decompressed batch with an index, from which a caller takes a few records many times.
//!
//! Each copy is an uncompressed batch with the offsets, the timestamps and the producer of the
//! original, as after compaction. Its records are unchanged. A copy gets a new checksum, so the
//! original's is verified first, and each record has its own while it is kept here. Pure.

use std::ops::Range;

use crate::batch::compress::Codec;
use crate::batch::records::{seal, DecompressedRecords};
use crate::batch::{Batch, BatchHeader, HEADER_BYTES, LENGTH_PREFIX_BYTES};

#[derive(Debug)]
pub struct Unpacked {
    header: BatchHeader,
    /// It shares no memory with the original.
    bytes: Vec<u8>,
    /// Ascending.
    records: Vec<Entry>,
}

#[derive(Debug)]
struct Entry {
    offset: i64,
    position: Range<u32>,
    crc: u32,
}

impl Unpacked {
    /// Keeps the records whose offsets `is_kept` selects. `None` if the batch is corrupt or
    /// malformed, or decompresses to more than `limit_bytes`.
    pub fn new(
        batch: &Batch,
        limit_bytes: usize,
        mut is_kept: impl FnMut(i64) -> bool,
    ) -> Option<Unpacked> {
        batch.check_crc().ok()?;
        let all = DecompressedRecords::new(batch, limit_bytes.min(i32::MAX as usize / 2)).ok()?;
        let (mut bytes, mut records) = (Vec::new(), Vec::new());
        for record in all.encoded() {
            let (offset, encoded) = record.ok()?;
            if is_kept(offset) {
                let position = bytes.len() as u32..(bytes.len() + encoded.len()) as u32;
                records.push(Entry { offset, position, crc: rt::crc32c_append(0, encoded) });
                bytes.extend_from_slice(encoded);
            }
        }
        bytes.shrink_to_fit();
        records.shrink_to_fit();
        Some(Unpacked { header: batch.header, bytes, records })
    }

    /// Those of the original.
    pub fn offsets(&self) -> Range<i64> {
        self.header.base_offset..self.header.next_offset()
    }

    /// The memory that it takes.
    pub fn size_bytes(&self) -> usize {
        size_of::<Unpacked>() + self.bytes.len() + self.records.len() * size_of::<Entry>()
    }

    /// The offset and the size of each record in this range.
    pub fn sizes(&self, offsets: Range<i64>) -> impl Iterator<Item = (i64, usize)> + '_ {
        self.entries(offsets).map(|it| (it.offset, it.position.len()))
    }

    /// A batch with the records in these ascending ranges. `None` if one has changed in memory.
    pub fn batch_with(&self, ranges: impl IntoIterator<Item = Range<i64>>) -> Option<Batch> {
        let (mut header, mut body) = (BatchHeader { record_count: 0, ..self.header }, Vec::new());
        for entry in ranges.into_iter().flat_map(|offsets| self.entries(offsets)) {
            let record = self.bytes.get(entry.position.start as usize..entry.position.end as usize);
            body.extend_from_slice(record.filter(|it| rt::crc32c_append(0, it) == entry.crc)?);
            header.record_count += 1;
        }
        header.set_codec(Codec::None);
        header.batch_length = (HEADER_BYTES - LENGTH_PREFIX_BYTES + body.len()).try_into().ok()?;
        Some(seal(header, &body))
    }

    fn entries(&self, offsets: Range<i64>) -> impl Iterator<Item = &Entry> {
        let first = self.records.partition_point(|it| it.offset < offsets.start);
        self.records[first..].iter().take_while(move |it| it.offset < offsets.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::builder::BatchBuilder;

    fn original(codec: Codec) -> Batch {
        let builder = BatchBuilder::new().codec(codec).base_offset(100).producer(7, 1, 40);
        let mut builder = builder.transactional();
        for at in 0..10_u8 {
            let headers = [("trace", Some(&[at][..]))];
            builder.push(5000 - i64::from(at), Some(&[at]), Some(&[at; 50]), &headers);
        }
        builder.build().unwrap()
    }

    fn shown(batch: &Batch) -> Vec<String> {
        let records = DecompressedRecords::new(batch, 1 << 20).unwrap();
        records.iter().map(|it| format!("{:?}", it.unwrap())).collect()
    }

    #[test]
    fn a_copy_has_the_chosen_records_unchanged() {
        for codec in Codec::ALL {
            let batch = original(codec);
            let unpacked = Unpacked::new(&batch, 1 << 20, |offset| offset != 104).unwrap();
            let copy = unpacked.batch_with([90..101, 103..106, 109..200]).unwrap();
            let copy = Batch::split_from(&mut copy.bytes.clone()).unwrap();
            assert_eq!(copy.check_crc(), Ok(()));
            assert_eq!(shown(&copy), [0, 3, 5, 9].map(|at| shown(&batch)[at].clone()));
            let BatchHeader { attributes, batch_length, crc, record_count, .. } = batch.header;
            let same = BatchHeader { attributes, batch_length, crc, record_count, ..copy.header };
            assert!(same == batch.header && copy.header.is_transactional());
        }
    }

    #[test]
    fn no_corrupt_record_gets_a_new_checksum() {
        let batch = original(Codec::None);
        let mut bytes = batch.bytes.to_vec();
        bytes[HEADER_BYTES + 20] ^= 1;
        let flipped = Batch { bytes: bytes.into(), ..batch.clone() };
        assert!(Unpacked::new(&flipped, 1 << 20, |_| true).is_none());
        assert!(Unpacked::new(&original(Codec::Zstd), 100, |_| true).is_none());
        let mut unpacked = Unpacked::new(&batch, 1 << 20, |_| true).unwrap();
        unpacked.bytes[20] ^= 1;
        assert!(unpacked.batch_with(Some(100..101)).is_none());
        assert!(unpacked.batch_with(Some(101..110)).is_some());
    }
}
