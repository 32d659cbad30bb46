//! The limit that an operator has set for the moves under way. It holds for all of them together.
//!
//! Each shard takes the share of the partitions that it leads. Replicas that are refilled on their own node are not
//! limited, because their partitions are short of a copy.

use std::collections::BTreeSet;
use std::time::Duration;

use metadata::{Command, Image, Partition};
use wal::GroupId;

use crate::shard::Broker;

/// Between two looks at the image.
const INTERVAL: Duration = Duration::from_secs(1);
/// The limit is lifted when nothing has moved for so many looks: it is set just before the moves begin.
const IDLE_LOOKS: u8 = 5;

/// Whether a partition gets a replica on a node that had none.
pub(crate) fn changes_nodes(partition: &Partition) -> bool {
    partition.moving.as_ref().is_some_and(|it| it.to.iter().any(|node| !it.from.contains(node)))
}

/// Whether a limit is set that applies to no reassignment.
pub(crate) fn is_unused(image: &Image) -> bool {
    let mut moving =
        image.tally().moving.iter().filter_map(|group| image.partition_by_group(*group));
    image.move_bytes_per_second().is_some() && !moving.any(|found| changes_nodes(found.partition))
}

/// Lets those of the `moving` groups that this shard leads copy what they may in `time`.
pub(super) fn allow(broker: &Broker, image: &Image, moving: &[GroupId], time: Duration) {
    let Some(rate) = image.move_bytes_per_second() else { return };
    let is_limited = |group: &&GroupId| {
        image.partition_by_group(**group).is_some_and(|it| changes_nodes(it.partition))
    };
    // All of them are limited, because this shard may lead any of them before the next call.
    let all: BTreeSet<GroupId> = moving.iter().filter(is_limited).copied().collect();
    let leads =
        |group: &&GroupId| broker.partition(**group).is_some_and(|it| it.borrow().is_leader());
    let share = all.iter().filter(leads).count() as f64 / all.len().max(1) as f64;
    broker.groups().limit_reads(all, (rate as f64 * share * time.as_secs_f64()).ceil() as u64);
}

/// Runs on shard 0 for as long as it lives.
pub(crate) async fn lift_when_done(broker: Broker) {
    let mut idle_looks = 0;
    loop {
        broker.shard().sleep(INTERVAL).await;
        let is_idle = super::decides(&broker) && is_unused(&broker.image());
        idle_looks = if is_idle { idle_looks + 1 } else { 0 };
        if idle_looks == IDLE_LOOKS {
            idle_looks = 0;
            if let Err(error) = broker.submit(Command::LimitMoves { bytes_per_second: 0 }).await {
                tracing::debug!("the limit of moves is not lifted yet: {error}");
            }
        }
    }
}
