//! The gap batch with which a restore takes the offsets of records that stay in the bucket.
//!
//! A later entry moves the local log start past it. The metadata can end the restore before a replica has applied that
//! entry, and a consumer that got the batch would skip the records. So the batch has a mark, and no fetch returns it.

use std::ops::Range;

use net::batch::{checksum, Batch, BatchHeader};
use net::rewrite::gap_batch;

/// The base timestamp, which is -1 in other gap batches.
const MARK: i64 = -2;

pub(crate) fn remote_gap_batch(offsets: Range<i64>) -> Batch {
    let mut header = BatchHeader { base_timestamp: MARK, ..gap_batch(offsets, 0).header };
    header.crc = checksum(&header.encode());
    Batch { header, bytes: header.encode().to_vec().into() }
}

pub(crate) fn begins_with_remote_gap(bytes: &[u8]) -> bool {
    BatchHeader::parse(bytes).is_ok_and(|it| it.record_count == 0 && it.base_timestamp == MARK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_a_valid_gap_batch_that_differs_from_the_others() {
        let batch = remote_gap_batch(0..50);
        batch.check_crc().unwrap();
        assert!(net::rewrite::is_gap_batch(&batch.bytes));
        assert!(begins_with_remote_gap(&batch.bytes));
        assert!(!begins_with_remote_gap(&gap_batch(0..50, 0).bytes));
    }
}
