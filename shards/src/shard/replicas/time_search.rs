//! Finds a record by its timestamp, for ListOffsets and for the start of a share group. On the partition's shard.

use log::{Offset, TimeHit};
use net::ErrorCode;

use super::storage::Search;
use crate::partition::{PartitionRef, Remote};

/// Kafka's number, in place of a time, for the record with the largest timestamp.
pub(crate) const MAX_TIMESTAMP: i64 = -3;

/// Searches the log, and the bucket for the records before it.
pub(crate) async fn search(
    partition: &PartitionRef,
    time: i64,
    end: i64,
) -> Result<Option<TimeHit>, ErrorCode> {
    let log = partition.borrow().log().clone();
    let local = loop {
        let start = log.log_start();
        let found = match time {
            MAX_TIMESTAMP => log.max_timestamp(&Search).await,
            time => log.first_at_or_after(time, Offset(end), &Search).await,
        };
        // Retention may have deleted a segment during the search.
        if found.is_ok() || log.log_start() == start {
            break found;
        }
    };
    let local = local.map_err(|error| {
        partition.borrow_mut().note_unreadable(&error);
        ErrorCode::KafkaStorageError
    })?;
    // Afterwards, so that it has the records that have left the disk meanwhile.
    let Some(remote) = partition.borrow().remote() else { return Ok(local) };
    let earlier = search_bucket(&remote, time, local).await.map_err(|error| {
        partition.borrow().note_remote_failure(remote.offsets.start, &error);
        ErrorCode::KafkaStorageError
    })?;
    Ok(earlier.or(local))
}

async fn search_bucket(
    remote: &Remote,
    time: i64,
    local: Option<TimeHit>,
) -> Result<Option<TimeHit>, backup::Error> {
    let (reader, key, offsets) = (remote.reader()?, remote.key, remote.offsets.clone());
    let time = match time {
        MAX_TIMESTAMP => {
            let newest = reader.max_timestamp(key, offsets.clone()).await?;
            newest.filter(|newest| local.is_none_or(|hit| hit.timestamp <= *newest))
        }
        time => Some(time),
    };
    let Some(time) = time else { return Ok(None) };
    reader.first_at_or_after(key, offsets, time, &Search).await
}
