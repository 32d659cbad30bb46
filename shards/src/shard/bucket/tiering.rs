//! Retention of partitions that have records only in the bucket, or are to have. On the leader's shard.
//!
//! The log start moves by the topic's retention, over the remote segments and then the local ones. The local start
//! moves by the local retention, and never beyond the remote segments of a point that counts.

use std::time::Duration;

use log::{new_log_start, Offset, PartitionLog, ReadError, RetentionConfig};
use rt::Mutation;

use crate::partition::{PartitionRef, Remote};
use crate::shard::Broker;

/// The other partitions of the shard wait meanwhile.
const MANIFEST_PATIENCE: Duration = Duration::from_secs(5);

/// The new log start of a partition with a remote part. `is_reachable` becomes false when the bucket does not answer.
pub(crate) async fn log_start(
    broker: &Broker,
    (log, remote): (&PartitionLog, Remote),
    config: &RetentionConfig,
    is_reachable: &mut bool,
) -> Result<Option<Offset>, ReadError> {
    if !config.delete || (config.retention_ms < 0 && config.retention_bytes < 0) {
        return Ok(None);
    }
    let mut views = None;
    if let Some(reader) = remote.reader().ok().filter(|_| *is_reachable) {
        let read = broker
            .shard()
            .timeout(MANIFEST_PATIENCE, reader.views(remote.key, remote.offsets.clone()))
            .await;
        *is_reachable = read.is_ok();
        views = read.ok().and_then(Result::ok);
    }
    let Some(mut views) = views else {
        // The age of the remote part is unknown. But if the disk alone has too much, all of that part goes.
        return log.retention(&RetentionConfig { retention_ms: -1, ..*config }).await;
    };
    let now_ms = broker.shard().wall_ms();
    let mut local = log.checked_segment_views(config, now_ms).await?;
    // The first local segment may begin in the remote part, and no byte must count twice.
    if let Some(first) = local.first_mut().filter(|it| it.base_offset < log.log_start()) {
        let shared = views.iter().filter(|view| view.next_offset > first.base_offset);
        first.bytes = first.bytes.saturating_sub(shared.map(|view| view.bytes).sum()).max(1);
    }
    views.extend(local);
    let start = new_log_start(config, &views, Offset(remote.offsets.start), now_ms);
    Ok(start.map(|start| start.min(log.log_end())))
}

/// The new local start of a tiered partition.
pub(crate) async fn local_start(
    broker: &Broker,
    partition: &PartitionRef,
    trusts_clock: bool,
) -> Result<Option<Offset>, ReadError> {
    let (log, tiering) = (partition.borrow().log().clone(), partition.borrow().config().tiering);
    let Some(bucket) = broker.bucket().filter(|_| tiering.is_enabled && !tiering.is_paused) else {
        return Ok(None);
    };
    let retention_ms = if trusts_clock { tiering.local_retention_ms } else { -1 };
    let config = RetentionConfig {
        delete: true,
        retention_ms,
        retention_bytes: tiering.local_retention_bytes,
    };
    let Some(wanted) = log.retention(&config).await? else { return Ok(None) };
    let partition = partition.borrow();
    let state = partition
        .in_bucket()
        .filter(|it| it.start <= partition.log_start() && !partition.diverges_from(it));
    let Some(state) = state.filter(|_| bucket.is_sound(broker)) else { return Ok(None) };
    let group = partition.identity().owner.group;
    if state.sealed < wanted.0 {
        bucket.ask_for_seal(group);
    }
    let was_compacted = log.remote_start().is_none() && log.compacted().clean > log.log_start();
    if was_compacted && !bucket.is_swept(group, &state) {
        return Ok(None);
    }
    let limit = if broker.shard().broken(Mutation::LocalStartAhead) {
        wanted
    } else {
        Offset(state.sealed)
    };
    Ok(Some(wanted.min(limit)).filter(|start| *start > log.log_start()))
}
