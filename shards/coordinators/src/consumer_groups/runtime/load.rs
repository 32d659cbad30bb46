//! Loads a coordinator from the partition's log. Runs on the partition's shard.

use std::collections::BTreeMap;

use net::batch::{Batch, BatchHeader};
use net::builder::Marker;
use rt::Shard;

use crate::consumer_groups::coordinator::Coordinator;
use crate::consumer_groups::records::{Record, RecordError};
use crate::journal::{read_all, CoordinatorLog};
use crate::Now;

/// Replays all committed records. An error means that the log could not be read.
pub(super) async fn load(
    shard: &Shard,
    log: &dyn CoordinatorLog,
    coordinator: &mut Coordinator,
) -> Result<(), String> {
    let mut open = BTreeMap::new();
    let reading = read_all(shard, log, |batch, record| {
        end_at_lost_markers(coordinator, log, &mut open, &batch.header);
        replay(coordinator, batch, record);
    });
    reading.await?;
    coordinator.loaded(Now::on(shard));
    Ok(())
}

/// A repair's placeholder may stand for markers, so the transactions that are open there end as the partition
/// knows it. `open` has the offset of each one's last batch, by producer id.
fn end_at_lost_markers(
    coordinator: &mut Coordinator,
    log: &dyn CoordinatorLog,
    open: &mut BTreeMap<i64, i64>,
    header: &BatchHeader,
) {
    match (header.is_transactional(), header.is_control()) {
        (true, false) => _ = open.insert(header.producer_id, header.base_offset),
        (true, true) => _ = open.remove(&header.producer_id),
        (false, false) => {}
        (false, true) => open.retain(|producer_id, offset| {
            let Some(marker) = log.outcome(*producer_id, *offset) else { return true };
            coordinator.end_transaction(*producer_id, marker);
            false
        }),
    }
}

/// A record that cannot be decoded is skipped, so that all other groups remain available.
fn replay(coordinator: &mut Coordinator, batch: &Batch, record: net::records::Record<'_>) {
    let (header, offset) = (&batch.header, record.offset);
    if header.is_control() {
        if let Some((marker, _)) = Marker::read(header, &batch.bytes) {
            coordinator.end_transaction(header.producer_id, marker);
        }
        return;
    }
    let (key, value) = (record.key.unwrap_or_default(), record.value);
    let replayed = match Record::decode(key, value) {
        Err(RecordError::UnknownKey(_)) => coordinator.replay_encoded(key, value),
        decoded if header.is_transactional() => {
            decoded.map(|record| coordinator.add_pending(header.producer_id, record))
        }
        decoded => decoded.map(|record| coordinator.replay(record)),
    };
    match replayed {
        Ok(()) => {}
        Err(error @ RecordError::UnknownKey(_)) => tracing::debug!(offset, "skipped a {error}"),
        Err(error) => tracing::error!(offset, "skipped a record of __consumer_offsets: {error}"),
    }
}
