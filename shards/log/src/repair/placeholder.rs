//! Batches that stand for records which nobody can read any more.
//!
//! Offsets follow one another without a gap, and all that reads a partition relies on it. So lost
//! records are replaced by a control batch that takes their offsets: clients skip control records
//! of a kind that they do not know, and go on with the offset behind it. It names its partition, so
//! that a segment which ends with one is known to be this partition's. Pure.

use std::ops::Range;

use bytes::Bytes;
use net::batch::BatchHeader;
use net::builder::BatchBuilder;

use crate::types::{Offset, PartitionIdentity};

/// The kind of control record: "CH". Kafka's own have small numbers.
const KIND: i16 = i16::from_be_bytes(*b"CH");

/// The length of every placeholder.
pub(crate) const PLACEHOLDER_BYTES: u32 = 92;
/// A placeholder takes no more offsets than its header can say.
pub(crate) const PLACEHOLDER_OFFSETS_MAX: i64 = i32::MAX as i64;
/// The offsets of the placeholder behind an end that is in doubt: more than any log can have lost there.
pub const RESERVED_OFFSETS: i64 = 10_000_000;

/// The batch that takes these offsets.
///
/// # Panics
/// If there are none, or more than [`PLACEHOLDER_OFFSETS_MAX`].
pub fn placeholder(identity: &PartitionIdentity, offsets: &Range<Offset>, epoch: i32) -> Bytes {
    let count = i32::try_from(offsets.end.0 - offsets.start.0).expect("as many as a batch takes");
    let about = [&identity.topic[..], &identity.partition.to_be_bytes()].concat();
    let builder = BatchBuilder::control(KIND, &about, count);
    let batch = builder.base_offset(offsets.start.0).leader_epoch(epoch).build();
    let bytes = batch.expect("it has a record, and is short").bytes;
    assert_eq!(bytes.len(), PLACEHOLDER_BYTES as usize, "all placeholders have one length");
    bytes
}

/// Whether a batch, of which at least so many bytes are given, is a placeholder of this partition.
pub fn is_placeholder(identity: &PartitionIdentity, batch: &[u8]) -> bool {
    let Some(batch) = batch.get(..PLACEHOLDER_BYTES as usize) else { return false };
    let Ok(header) = BatchHeader::parse(batch) else { return false };
    if !header.is_control() || header.last_offset_delta < 0 || header.last_offset_delta == i32::MAX
    {
        return false;
    }
    let offsets = Offset(header.base_offset)..Offset(header.next_offset());
    batch == placeholder(identity, &offsets, header.partition_leader_epoch)
}

/// Whether a batch is a placeholder in the middle of a log. Behind the one that ends a cut log, the leader
/// has written the missing markers.
pub fn may_hide_markers(header: &BatchHeader) -> bool {
    let offsets = header.next_offset() - header.base_offset;
    header.is_control() && !header.has_producer() && offsets != RESERVED_OFFSETS
}

#[cfg(test)]
mod tests {
    use net::batch::Batch;
    use net::records::DecompressedRecords;

    use super::*;

    fn identity(partition: i32) -> PartitionIdentity {
        PartitionIdentity::new([7; 16], partition, wal::Owner::default())
    }

    #[test]
    fn a_placeholder_is_one_control_record_over_all_its_offsets() {
        let mut bytes = placeholder(&identity(3), &(Offset(40)..Offset(1_000_040)), 9);
        assert!(is_placeholder(&identity(3), &bytes));
        assert!(!is_placeholder(&identity(4), &bytes), "of another partition");
        assert!(!is_placeholder(&identity(3), &bytes[1..]));
        let batch = Batch::split_from(&mut bytes).expect("a batch");
        batch.check_crc().expect("its checksum holds");
        let header = batch.header;
        assert!(header.is_control() && !header.has_producer());
        assert_eq!((header.base_offset, header.next_offset()), (40, 1_000_040));
        assert_eq!((header.partition_leader_epoch, header.effective_max_timestamp()), (9, -1));
        let records = DecompressedRecords::new(&batch, 0).expect("not compressed");
        let offsets: Vec<i64> =
            records.iter().map(|record| record.expect("whole").offset).collect();
        assert_eq!(offsets, [40]);
    }
}
