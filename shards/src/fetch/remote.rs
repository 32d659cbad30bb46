//! Reads the records of a partition that only the bucket has, on leaders and followers.
//!
//! A read never waits, so it holds up no other partition of its request. If the records are not in the cache, it
//! starts their load and gives none. A failure is never OFFSET_OUT_OF_RANGE, after which consumers would skip records.

use futures_util::FutureExt;
use log::ReadRequest;
use net::ErrorCode;

use super::{end_at_lost_marker, FetchedPartition, Item};
use crate::partition::{Partition, Remote};

/// For an offset below the local log start. `found` has all but the records.
pub(super) fn read(
    partition: &Partition,
    item: &Item,
    request: ReadRequest,
    mut found: FetchedPartition,
) -> FetchedPartition {
    let from = request.from.0;
    let Some(remote) = partition.remote().filter(|remote| remote.offsets.contains(&from)) else {
        // Retention has deleted the records during the read: the response is the same as a moment later.
        return FetchedPartition::failed(item.slot, ErrorCode::OffsetOutOfRange);
    };
    let offsets = from..remote.offsets.end.min(request.up_to.0);
    let reading = async {
        remote
            .reader()?
            .read(remote.key, offsets, request.max_bytes as usize, request.at_least_one)
            .await
    };
    match reading.now_or_never() {
        None => found.is_loading = true,
        Some(Ok(read)) => {
            found.records = read.batches;
            if item.read_committed {
                found.aborted = read.aborted;
                end_at_lost_marker(&mut found.records, &found.aborted);
            }
        }
        Some(Err(error)) => {
            partition.note_remote_failure(from, &error);
            return FetchedPartition::failed(item.slot, ErrorCode::KafkaStorageError);
        }
    }
    found
}

/// Waits until a read from this offset has its records, or its error.
pub(super) async fn wait(remote: Remote, offset: i64) {
    if let Ok(reader) = remote.reader() {
        let _ = reader.prepare(remote.key, offset).await;
    }
}
