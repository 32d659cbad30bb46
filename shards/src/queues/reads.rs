//! Reads the log for a queue, on the shard that leads its partition.
//!
//! A read covers only wanted records that lie close together, so the finished ones between the
//! others cost nothing. It does not count as traffic of the topic: only a delivery does.

use std::ops::Range;

use net::batch::{Batch, Batches};
use net::ErrorCode;

use super::gaps::Aborted;
use super::queue::Queue;
use crate::fetch::sessions::Ask;
use crate::fetch::{self, FetchedPartition, Item};

/// The size of a read while the size of the records is unknown, and the least size of later ones.
const FIRST_READ_BYTES: usize = 1 << 20;
const READ_MIN_BYTES: usize = 16 << 10;

/// The size of a read for up to `records` of these ascending offsets. It ends before a long gap.
pub(super) fn expected_bytes(
    queue: &Queue,
    wanted: impl Iterator<Item = Range<i64>>,
    mut records: usize,
) -> usize {
    let (each, mut span, mut end) = (queue.record_bytes.get(), 0, None);
    for offsets in wanted {
        let gap = (offsets.start - end.replace(offsets.end).unwrap_or(offsets.start)) as usize;
        if records == 0 || gap.saturating_mul(each) > READ_MIN_BYTES {
            break;
        }
        let taken = records.min((offsets.end - offsets.start) as usize);
        (span, records) = (span + gap + taken, records - taken);
    }
    match each {
        0 => FIRST_READ_BYTES,
        _ => each * (span + span / 8) + READ_MIN_BYTES,
    }
}

/// Reads about `bytes` at the group's isolation level, and cuts them as [`fetch::fit`] does.
pub(super) async fn batches(
    queue: &Queue,
    from: i64,
    bytes: usize,
    (max_bytes, at_least_one): (usize, bool),
) -> Result<(Vec<Batch>, Aborted), ErrorCode> {
    let mut found = read(queue, item(queue, from, queue.settings().reads_committed), bytes).await;
    match found.error {
        // Retention has overtaken the read.
        ErrorCode::OffsetOutOfRange => return Ok(Default::default()),
        error => error.is_none().then_some(()).ok_or(error)?,
    }
    fetch::fit(&mut found.records, max_bytes, at_least_one);
    let batches =
        found.records.iter().cloned().flat_map(Batches::new).collect::<Result<Vec<_>, _>>();
    let batches = batches.or(Err(ErrorCode::KafkaStorageError))?;
    if let Some((first, last)) = batches.first().zip(batches.last()) {
        let offsets = (last.header.next_offset() - first.header.base_offset).max(1) as usize;
        queue.record_bytes.set(found.bytes().div_ceil(offsets));
    }
    let aborted = found.aborted.iter();
    Ok((batches, aborted.map(|it| ((it.producer_id, it.first_offset), it.marker_offset)).collect()))
}

/// Returns at least one batch, if there is any.
pub(super) async fn read(queue: &Queue, item: Item, max_bytes: usize) -> FetchedPartition {
    let network = queue.broker.network();
    let log = queue.partition.borrow().log().clone();
    let from = log::Offset(item.ask.fetch_offset);
    let reserved = match log.is_cached(from, max_bytes as u64) || from >= log.log_end() {
        true => None,
        false => Some((network.admit_disk_read(max_bytes).await, network.memory.charge(max_bytes))),
    };
    let find = |group| queue.broker.partition_table().find(group);
    let reading = fetch::read_uncounted(&find, &item, max_bytes);
    network.hold_briefly(queue.broker.shard(), max_bytes, || drop(reserved), reading).await
}

pub(super) fn item(queue: &Queue, fetch_offset: i64, read_committed: bool) -> Item {
    let ask =
        Ask { fetch_offset, current_leader_epoch: -1, last_fetched_epoch: -1, max_bytes: i32::MAX };
    let group = queue.raft_group();
    Item { slot: 0, group, ask, read_committed, from_follower: false, may_be_outdated: false }
}
