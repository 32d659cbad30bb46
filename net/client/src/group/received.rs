//! The batches of one partition in a ShareFetch response, from which a worker takes range after range.
//!
//! Each batch is verified and decompressed once, however many ranges it has. One that cannot be read
//! is passed on as it is, so that the caller reports it.

use std::ops::Range;

use bytes::Bytes;
use net::batch::unpacked::Unpacked;
use net::batch::Batch;
use net::compress::DECOMPRESSED_MAX_BYTES;

pub(super) struct Received {
    /// From the first batch that the next range can need.
    rest: Bytes,
    /// The last batch that a range has needed a part of.
    unpacked: Option<Unpacked>,
}

impl Received {
    pub(crate) fn new(records: Bytes) -> Received {
        Received { rest: records, unpacked: None }
    }

    /// Batches with the records of this range, and perhaps others. Ranges must ascend.
    pub(crate) fn batches_for(&mut self, offsets: Range<i64>) -> Bytes {
        let (mut rest, mut batches) = (self.rest.clone(), Vec::new());
        while !rest.is_empty() {
            let Ok(batch) = Batch::split_from(&mut rest) else {
                batches.push(rest);
                break;
            };
            let own = batch.header.base_offset..batch.header.next_offset();
            if own.end <= offsets.start {
                self.rest = rest.clone();
            } else if own.start >= offsets.end {
                break;
            } else if offsets.start <= own.start && own.end <= offsets.end {
                batches.push(batch.bytes);
            } else {
                batches.push(self.part_of(&batch, offsets.clone()).unwrap_or(batch.bytes));
            }
        }
        batches.concat().into()
    }

    fn part_of(&mut self, batch: &Batch, offsets: Range<i64>) -> Option<Bytes> {
        if self.unpacked.as_ref().is_none_or(|it| it.offsets().start != batch.header.base_offset) {
            self.unpacked = Unpacked::new(batch, DECOMPRESSED_MAX_BYTES, |it| it >= offsets.start);
        }
        Some(self.unpacked.as_ref()?.batch_with(Some(offsets))?.bytes)
    }
}

#[cfg(test)]
mod tests {
    use net::batch::Batches;
    use net::builder::BatchBuilder;
    use net::compress::Codec;

    use super::*;

    #[test]
    fn a_range_gets_only_its_records_and_a_part_of_a_batch_needs_no_decompression() {
        let batch = |base| {
            let mut builder = BatchBuilder::new().codec(Codec::Gzip).base_offset(base);
            (0..10).for_each(|_| builder.push(0, None, Some(b"job"), &[]));
            builder.build().unwrap().bytes
        };
        let mut received = Received::new([0, 10, 20, 30].map(batch).concat().into());
        let mut shown = |offsets| {
            let headers = Batches::new(received.batches_for(offsets)).map(|it| it.unwrap().header);
            Vec::from_iter(headers.map(|it| (it.base_offset, it.record_count, it.codec().unwrap())))
        };
        assert_eq!(shown(1..2), [(0, 1, Codec::None)]);
        assert_eq!(
            shown(8..21),
            [(0, 2, Codec::None), (10, 10, Codec::Gzip), (20, 1, Codec::None)]
        );
        assert_eq!(shown(30..40), [(30, 10, Codec::Gzip)]);
    }
}
