//! The gap batch with which a restore takes the offsets of records that stay in the bucket.
//!
//! A later entry moves the local log start past it. The metadata can end the restore before a replica has applied that
//! entry, and a consumer that got the batch would skip the records. So the batch has a mark, and no fetch returns it.

use std::ops::Range;

use bytes::Bytes;
use net::batch::{checksum, Batch, BatchHeader};
use net::rewrite::gap_batch;

use super::control::Control;
use super::Partition;

/// The base timestamp, which is -1 in other gap batches.
const MARK: i64 = -2;

pub(crate) fn remote_gap_batch(offsets: Range<i64>) -> Batch {
    let mut header = BatchHeader { base_timestamp: MARK, ..gap_batch(offsets, 0).header };
    header.crc = checksum(&header.encode());
    Batch { header, bytes: header.encode().to_vec().into() }
}

/// The offset after the first of these batches, if that is such a gap batch.
pub(crate) fn remote_gap_end(batches: &[Bytes]) -> Option<i64> {
    let header = BatchHeader::parse(batches.first()?).ok()?;
    (header.record_count == 0 && header.base_timestamp == MARK).then(|| header.next_offset())
}

impl Partition {
    /// A leader has applied all entries. If a fetch still reaches the gap, `repair` has lost the local log start.
    pub(crate) fn pass_remote_gap(&mut self, end: i64) {
        // A follower cannot propose, and the consumer asks again in any case.
        let _ = self.propose_control(Control::LocalLogStart(end));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_a_valid_gap_batch_that_differs_from_the_others() {
        let batch = remote_gap_batch(0..50);
        batch.check_crc().unwrap();
        assert!(net::rewrite::is_gap_batch(&batch.bytes));
        assert_eq!(remote_gap_end(&[batch.bytes]), Some(50));
        assert_eq!(remote_gap_end(&[gap_batch(0..50, 0).bytes]), None);
    }
}
