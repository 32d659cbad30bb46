//! The task that compacts the replicas of a shard, one after the other. `shards/log/src/compaction`
//! does the work; this decides how far it may go.

use std::time::Duration;

use log::{CompactionLimits, Offset, ReadError};
use wal::{GroupId, Index};

use super::Broker;
use crate::partition::PartitionRef;

/// The pause is taken in steps of this length at most, so that a change of it has a prompt effect.
const PAUSE_STEP: Duration = Duration::from_secs(1);
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// Runs for as long as the shard lives.
pub(super) async fn follow(broker: Broker) {
    let shard = broker.shard();
    loop {
        let since = shard.now();
        let due = || since + broker.config().cleaner_backoff.max(PAUSE_MIN);
        while shard.now() < due() {
            shard.sleep_until(due().min(shard.now() + PAUSE_STEP)).await;
        }
        while compact_all(&broker).await {}
    }
}

/// Returns whether there was anything to do.
async fn compact_all(broker: &Broker) -> bool {
    let mut has_worked = false;
    for partition in broker.partition_table().partitions() {
        // A clock that is ahead would remove tombstones early.
        if !partition.borrow().config().cleanup.compact
            || broker.nodes().clock_ahead_ms(broker.shard()).is_some()
        {
            continue;
        }
        match compact(broker, &partition).await {
            Ok(was_due) => has_worked |= was_due,
            Err(ReadError::Removed) => {}
            Err(error) => {
                let identity = partition.borrow().identity().clone();
                tracing::error!(
                    "cannot compact {}-{}: {error}",
                    identity.topic,
                    identity.partition
                );
            }
        }
        partition.borrow_mut().forget_aborted();
        broker.shard().yield_now().await;
    }
    has_worked
}

async fn compact(broker: &Broker, partition: &PartitionRef) -> Result<bool, ReadError> {
    let (log, config) = (partition.borrow().log().clone(), partition.borrow().config().compaction);
    let shards = u64::from(broker.shard().count());
    let limits = CompactionLimits {
        stable: Offset(partition.borrow().last_stable_offset()),
        replicated: replicated(broker, log.identity().owner.group),
        key_map_bytes: broker.config().cleaner_key_map_bytes / shards,
        bytes_per_s: broker.config().cleaner_bytes_per_s / shards,
        // Half of the reserve, since compaction is what frees a disk that is full of compacted topics.
        free_bytes_min: broker.options().disk_reserve_bytes / 2,
    };
    log.compact(&config, &limits, &|| partition.borrow().producers().for_compaction()).await
}

/// The last entry that all followers have which can catch up. The others will need a snapshot.
fn replicated(broker: &Broker, group: GroupId) -> Index {
    let nodes = broker.nodes();
    let can_follow =
        |node| nodes.is_alive(node) && !nodes.is_full(node) && !nodes.is_offline(node, group);
    let followers = broker.groups().followers(group).into_iter();
    let following =
        followers.filter(|it| broker.node_of(group, it.replica).is_some_and(can_follow));
    following.map(|follower| follower.matched).min().unwrap_or(Index(u64::MAX))
}
