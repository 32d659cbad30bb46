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
    match Record::decode(record.key.unwrap_or_default(), record.value) {
        Ok(record) if header.is_transactional() => {
            coordinator.add_pending(header.producer_id, record)
        }
        Ok(record) => coordinator.replay(record),
        Err(error @ RecordError::UnknownKey(_)) => tracing::debug!(offset, "skipped a {error}"),
        Err(error) => tracing::error!(offset, "skipped a record of __consumer_offsets: {error}"),
    }
}
