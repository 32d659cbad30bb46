//! Checks the batches of a source, and compares them with our own. Pure.

use std::collections::BTreeMap;

use bytes::Bytes;
use net::batch::{legacy, Batch, BatchError, BatchHeader, HEADER_BYTES};
use net::builder::Marker;
use net::compress::DECOMPRESSED_MAX_BYTES;
use net::records::DecompressedRecords;
use net::rewrite::with_records;

/// No log has such offsets. Below it, sums of offsets cannot overflow.
pub(super) const OFFSET_MAX: i64 = 1 << 62;

/// Takes the next batch of a response. `None` at its end, where an incomplete one may be.
pub(super) fn next(records: &mut Bytes) -> Option<Result<Batch, String>> {
    match Batch::split_from(records) {
        Err(BatchError::Truncated) => None,
        Err(BatchError::OldMagic(_)) => {
            let converted = legacy::split_from(records)?.map_err(|error| error.to_string());
            Some(converted.and_then(|batch| check(&batch).map(|()| batch)))
        }
        Err(error) => Some(Err(error.to_string())),
        Ok(batch) => Some(check(&batch).map(|()| batch)),
    }
}

fn check(batch: &Batch) -> Result<(), String> {
    batch.check_crc().map_err(|error| error.to_string())?;
    let header = &batch.header;
    let has_offsets = (0..OFFSET_MAX).contains(&header.base_offset)
        && (0..i32::MAX).contains(&header.last_offset_delta)
        && (0..=header.last_offset_delta + 1).contains(&header.record_count);
    if !has_offsets
        || header.codec().is_none()
        || (header.record_count > 0 && batch.bytes.len() == HEADER_BYTES)
    {
        return Err("the header of the record batch contradicts itself".to_owned());
    }
    // The partition would take it for the start of a transaction.
    let is_unknown = header.is_control() && Marker::read(header, &batch.bytes).is_none();
    match is_unknown && !is_gap(header) {
        true => Err("it is a control batch, but no transaction marker".to_owned()),
        false => Ok(()),
    }
}

/// Whether the batch only takes offsets: compaction has emptied it, or a repair has put it in the place of lost ones.
/// Even an emptied marker is one.
pub(super) fn is_gap(header: &BatchHeader) -> bool {
    header.record_count == 0 || (header.is_control() && !header.has_producer())
}

/// The batch as the mirror stores it. A delete horizon is removed, because it says that all replicas and the backup have
/// seen the tombstone, which is true only in the source.
pub(super) fn without_horizon(batch: Batch) -> Result<Batch, String> {
    if !batch.header.has_delete_horizon() {
        return Ok(batch);
    }
    let records =
        DecompressedRecords::new(&batch, DECOMPRESSED_MAX_BYTES).map_err(|it| it.to_string())?;
    let records: Vec<_> = records.iter().collect::<Result<_, _>>().map_err(|it| it.to_string())?;
    let mut header = batch.header;
    header.clear_delete_horizon();
    with_records(header, records.into_iter(), None).map_err(|error| error.to_string())
}

/// Whether two batches are the same one, of which compaction may have removed different records.
pub(super) fn agree(ours: &Batch, theirs: &Batch) -> bool {
    let identity = |it: &BatchHeader| {
        (
            it.base_offset,
            it.last_offset_delta,
            it.producer_id,
            it.producer_epoch,
            it.base_sequence,
            it.is_control(),
        )
    };
    let have_equal_records = || {
        let open = |batch| DecompressedRecords::new(batch, DECOMPRESSED_MAX_BYTES).ok();
        let Some((ours, theirs)) = open(ours).zip(open(theirs)) else { return false };
        let ours = BTreeMap::from_iter(
            ours.iter().flatten().map(|it| (it.offset, (it.timestamp, it.key, it.value))),
        );
        theirs.iter().flatten().all(|it| {
            ours.get(&it.offset).is_none_or(|own| *own == (it.timestamp, it.key, it.value))
        })
    };
    // A converted message has no leader epoch, and compaction can remove its first offsets.
    let is_rest = theirs.header.partition_leader_epoch < 0
        && theirs.header.base_offset > ours.header.base_offset
        && theirs.header.next_offset() == ours.header.next_offset();
    (is_rest || identity(&ours.header) == identity(&theirs.header))
        && (ours.header.crc == theirs.header.crc || have_equal_records())
}

#[cfg(test)]
mod tests {
    use net::batch::checksum;
    use net::builder::BatchBuilder;

    use super::*;

    fn batch(values: &[&[u8]]) -> Batch {
        let add =
            |builder: BatchBuilder, value: &&[u8]| builder.record(1000, Some(b"k"), Some(value));
        values.iter().fold(BatchBuilder::new().base_offset(7), add).build().unwrap()
    }

    fn compacted(batch: &Batch, skipped: usize, horizon_ms: Option<i64>) -> Batch {
        let records = DecompressedRecords::new(batch, 1 << 20).unwrap();
        with_records(batch.header, records.iter().flatten().skip(skipped), horizon_ms).unwrap()
    }

    #[test]
    fn every_cut_response_gives_its_whole_batches_and_no_error() {
        let one = batch(&[b"a"]).bytes;
        let two = Bytes::from([&one[..], &one].concat());
        for length in 0..=two.len() {
            let mut rest = two.slice(..length);
            let found: Result<Vec<_>, _> = std::iter::from_fn(|| next(&mut rest)).collect();
            assert_eq!(found.unwrap().len(), length / one.len());
        }
    }

    #[test]
    fn a_header_with_a_valid_checksum_is_not_trusted() {
        let edits: [fn(&mut BatchHeader); 6] = [
            |it| it.base_offset = -1,
            |it| it.base_offset = i64::MAX,
            |it| it.last_offset_delta = -1,
            |it| it.record_count = 2,
            |it| it.attributes = 7,
            |it| (it.attributes, it.producer_id) = (1 << 5, 3),
        ];
        for edit in edits {
            let (mut header, body) = (batch(&[b"a"]).header, batch(&[b"a"]).body());
            edit(&mut header);
            header.crc = checksum(&[&header.encode()[..], &body].concat());
            let mut bytes = Bytes::from([&header.encode()[..], &body].concat());
            assert!(next(&mut bytes).unwrap().is_err(), "{header:?}");
        }
    }

    #[test]
    fn a_compacted_copy_agrees_and_another_batch_does_not() {
        let whole = batch(&[b"a", b"b"]);
        assert!(agree(&whole, &compacted(&whole, 1, Some(9000))));
        assert!(!agree(&whole, &compacted(&batch(&[b"a", b"c"]), 1, None)));
        assert!(!agree(&whole, &batch(&[b"a"])));
    }

    #[test]
    fn a_batch_without_its_horizon_is_the_original() {
        let marker = BatchBuilder::marker(Marker::Commit, 3, 1, 0, 1000).unwrap();
        for whole in [batch(&[b"a", b"b"]), marker] {
            assert_eq!(
                without_horizon(compacted(&whole, 0, Some(9000))).unwrap().bytes,
                whole.bytes
            );
        }
    }
}
