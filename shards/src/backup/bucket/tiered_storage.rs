//! Retention of partitions that have records only in the bucket, or are to have. On the leader's shard.
//!
//! The local log start moves by the local retention, and never beyond the remote segments of the last two restore points, which are read back first.

use std::time::Duration;

use backup::format::{Manifest, PartitionState};
use backup::replay::Depth;
use backup::Error;
use futures_util::{stream, StreamExt};
use log::{Offset, ReadError, RetentionConfig};
use rt::Mutation;

use super::scrub::{self, Fault};
use super::Bucket;
use crate::partition::control::Control;
use crate::partition::PartitionRef;
use crate::shard::replicas::upkeep::{move_start, MANIFEST_TIMEOUT};
use crate::shard::Broker;

/// Log filters of users name this target.
const LOG_TARGET: &str = "chronik_shards::backup::bucket::tiering";

/// One step of local retention reads back so many remote segments, and so many at the same time.
const VERIFIED_PER_STEP: usize = 32;
const VERIFIED_AT_ONCE: usize = 4;

/// Applies local retention for as long as the shard lives. It waits for the bucket, so it runs apart from other retention.
pub(crate) async fn follow(broker: Broker) {
    let (Some(bucket), mut has_more) = (broker.bucket(), false) else { return };
    loop {
        let check_ms =
            u64::try_from(broker.metadata().config().log_retention_check_interval_ms).unwrap_or(1);
        if !std::mem::take(&mut has_more) {
            broker.shard().sleep(Duration::from_millis(check_ms.max(1))).await;
        }
        for partition in broker.partition_table().partitions() {
            match step(&broker, bucket, &partition).await {
                Ok(is_unfinished) => has_more |= is_unfinished,
                Err(error) => {
                    tracing::warn!(target: LOG_TARGET, "local retention waits until the bucket can be read: {error}");
                    break;
                }
            }
        }
    }
}

/// Moves the local log start of a partition. Returns whether another step can move it further.
async fn step(broker: &Broker, bucket: &Bucket, partition: &PartitionRef) -> Result<bool, Error> {
    let advance = |start| move_start(partition, "local", Control::LocalLogStart, start);
    let wanted = local_log_start(broker, bucket, partition).await;
    let (state, from) = (partition.borrow().in_bucket(), partition.borrow().local_log_start());
    let (Ok(Some(Offset(to))), Some(state)) = (&wanted, state) else {
        advance(wanted.map(|_| None));
        return Ok(false);
    };
    let is_trusted = [Mutation::TierWithoutProof, Mutation::LocalLogStartAhead]
        .map(|it| broker.shard().is_mutated(it));
    let group = partition.borrow().identity().owner.group;
    let (verified, faults) = match is_trusted.contains(&true) {
        true => (*to, Vec::new()),
        false => read_back(bucket, &state, from..*to).await?,
    };
    let is_intact = faults.is_empty();
    faults.into_iter().for_each(|fault| bucket.note_fault(broker, group, fault));
    // The settings or the ownership may have changed meanwhile.
    let wanted = local_log_start(broker, bucket, partition).await;
    advance(wanted.map(|it| it.map(|it| it.min(Offset(verified))).filter(|it| it.0 > from)));
    if verified >= *to || !is_intact {
        return Ok(false);
    }
    let committed = partition.borrow_mut().wait_for_appended();
    let _ = broker.shard().timeout(MANIFEST_TIMEOUT, committed).await;
    Ok(partition.borrow().local_log_start() > from)
}

/// The offset up to which the bucket has just returned all these records intact, and what it has lost.
pub(super) async fn read_back(
    bucket: &Bucket,
    state: &PartitionState,
    offsets: std::ops::Range<i64>,
) -> Result<(i64, Vec<Fault>), Error> {
    let (store, mut verified, mut faults) = (bucket.store(), offsets.start, Vec::new());
    let entries = match Manifest::segments_within(store, state, offsets).await {
        Err(error) if error.is_loss() => return Ok((verified, vec![Fault::new(None, error)])),
        entries => entries?,
    };
    let check = async |entry| Ok((entry, scrub::check(store, entry, Depth::Batches).await?));
    let entries = stream::iter(entries.into_iter().take(VERIFIED_PER_STEP));
    let mut checked = std::pin::pin!(entries.map(&check).buffered(VERIFIED_AT_ONCE));
    while let Some(outcome) = checked.next().await {
        match outcome.map_err(|error: Error| error)? {
            (entry, None) if entry.base <= verified => verified = entry.end,
            (_, fault) => faults.extend(fault),
        }
    }
    Ok((verified, faults))
}

/// The local log start that a tiered partition should have, if this replica leads it and the catalog is right.
async fn local_log_start(
    broker: &Broker,
    bucket: &Bucket,
    partition: &PartitionRef,
) -> Result<Option<Offset>, ReadError> {
    let (log, config) = (partition.borrow().log().clone(), partition.borrow().config().clone());
    let (tiered_storage, leads) = (config.tiered_storage, partition.borrow().is_leader());
    if !leads || config.is_restoring || !tiered_storage.is_enabled || tiered_storage.is_paused {
        return Ok(None);
    }
    let trusts_clock = broker.nodes().clock_ahead_ms(broker.shard()).is_none();
    let retention_ms = if trusts_clock { tiered_storage.local_retention_ms } else { -1 };
    let config = RetentionConfig {
        delete: true,
        retention_ms,
        retention_bytes: tiered_storage.local_retention_bytes,
    };
    let Some(mut wanted) = log.retention(&config).await? else { return Ok(None) };
    if partition.borrow().config().link.is_some() {
        // A link compares its last batch with the source, and reads only the disk.
        let segments = log.checked_segment_views(&config, broker.shard().wall_ms()).await?;
        let last = segments.iter().rfind(|it| it.next_offset > it.base_offset);
        wanted = last.map_or(wanted, |it| wanted.min(it.base_offset));
    }
    let partition = partition.borrow();
    let state = partition
        .in_bucket()
        .filter(|it| it.start <= partition.log_start() && !partition.diverges_from(it));
    let newest = bucket.reader.catalog().map_or(0, |it| it.number());
    let pending = &partition.pending_deletions;
    let may_shrink = pending.point == newest + 1 || pending.upload_term != partition.term();
    let Some(state) = state.filter(|_| bucket.is_sound() && !may_shrink) else { return Ok(None) };
    let group = partition.identity().owner.group;
    if state.segments_end < wanted.0 {
        bucket.request_segment_upload(group);
    }
    let was_compacted = log.remote_start().is_none() && log.compacted().clean > log.log_start();
    if was_compacted && !bucket.is_rewritten(group, &state) {
        return Ok(None);
    }
    let limit = if broker.shard().is_mutated(Mutation::LocalLogStartAhead) {
        wanted
    } else {
        let confirmed = bucket.confirmed.borrow();
        let before = confirmed.as_ref().and_then(|it| it.partition(partition.key()));
        Offset(state.segments_end.min(before.map_or(0, |it| it.segments_end)))
    };
    Ok(Some(wanted.min(limit)).filter(|start| *start > log.log_start()))
}
