//! Loads a coordinator from the partition's log. Runs on the partition's shard.

use net::batch::Batch;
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
    read_all(shard, log, |batch, record| replay(coordinator, batch, record)).await?;
    coordinator.loaded(Now::on(shard));
    Ok(())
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
