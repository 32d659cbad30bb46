//! Reads the segments of a shard slowly, again and again, so that corruption is found while other replicas can mend it.

use std::time::Duration;

use log::{Offset, ReadError};
use rt::throttle;

use crate::partition::PartitionRef;
use crate::shard::Broker;

/// Log filters of users name this target.
const LOG_TARGET: &str = "chronik_shards::shard::replicas::scan";

/// What is read at a time.
const STEP_BYTES: u64 = 256 << 10;
/// What a step counts for at least, since it opens a file.
const STEP_MIN_BYTES: u64 = 32 << 10;
/// A start has other things to read.
const FIRST_PAUSE: Duration = Duration::from_secs(15);
/// The pause after a pass is its duration times this factor, within the two limits below.
const PAUSE_FACTOR: u32 = 100;
const PAUSE_MIN: Duration = Duration::from_secs(60);
const PAUSE_MAX: Duration = Duration::from_secs(24 * 3600);

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    let shard = broker.shard();
    let rate =
        broker.options().replica_recovery.scan_bytes_per_second.div_ceil(shard.count().into());
    shard.sleep(FIRST_PAUSE).await;
    while !broker.shutdown().has_begun() {
        let began = shard.now();
        let mut groups: Vec<_> = broker
            .partition_table()
            .partitions()
            .iter()
            .map(|it| it.borrow().identity().owner.group)
            .collect();
        // A node that is restarted often must not always read the same partitions.
        let first = shard.wall_ms().unsigned_abs() as usize % groups.len().max(1);
        groups.rotate_left(first);
        for partition in groups.into_iter().filter_map(|group| broker.partition(group)) {
            scrub(&broker, &partition, rate).await;
            shard.yield_now().await;
        }
        let took = shard.now().saturating_since(began);
        shard.sleep((took * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

/// Returns whether all segments of a partition were read without a fault.
pub(super) async fn scrub(
    broker: &Broker,
    partition: &PartitionRef,
    bytes_per_second: u64,
) -> bool {
    let (mut from, end) = (Offset(0), Offset(partition.borrow().high_watermark()));
    let (shard, log) = (broker.shard(), partition.borrow().log().clone());
    // A snapshot may replace the log meanwhile.
    let is_current = || {
        let partition = partition.borrow();
        partition.failure().is_none() && !partition.is_deleted() && partition.log().is_same(&log)
    };
    // Producers may be faster than the scrub.
    while from < end {
        if broker.shutdown().has_begun() || !is_current() {
            return false;
        }
        let began = shard.now();
        let (next, bytes) = match log.verify(from, STEP_BYTES).await {
            Ok(Some(read)) => read,
            Ok(None) => break,
            Err(error @ ReadError::Corrupt { .. }) if is_current() => {
                partition.borrow_mut().note_unreadable(&error);
                return false;
            }
            Err(error) if is_current() && wal::read_errors::is_denial(&error.to_string()) => {
                partition.borrow_mut().note_unreadable(&error);
                return false;
            }
            Err(ReadError::Io(error)) => {
                tracing::warn!(target: LOG_TARGET, "the scan for damage cannot read a segment: {error}");
                return false;
            }
            Err(_) => return false,
        };
        from = next;
        broker.stats().count_scrubbed(bytes);
        throttle(shard, began, bytes.max(STEP_MIN_BYTES), bytes_per_second).await;
    }
    true
}
