//! Lifts the limit that an operator has set for the reassignments under way, when they have ended.
//!
//! `cluster/throttle` enforces it.

use std::time::Duration;

use metadata::{Command, Image, Partition};

use crate::shard::Broker;

/// Log filters of users name this target.
const LOG_TARGET: &str = "chronik_shards::cluster::membership::pace";

/// Between two looks at the image.
const INTERVAL: Duration = Duration::from_secs(1);
/// The limit is lifted when nothing has moved for so many looks: it is set just before the reassignments begin.
const IDLE_LOOKS: u8 = 5;

/// Whether a partition gets a replica on a node that had none.
pub(crate) fn changes_nodes(partition: &Partition) -> bool {
    partition
        .reassignment
        .as_ref()
        .is_some_and(|it| it.to.iter().any(|node| !it.from.contains(node)))
}

/// Whether a limit is set that applies to no reassignment.
pub(crate) fn is_unused(image: &Image) -> bool {
    let mut reassigning =
        image.tally().reassigning.iter().filter_map(|group| image.partition_by_group(*group));
    image.reassignment_bytes_per_second().is_some()
        && !reassigning.any(|found| changes_nodes(found.partition))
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
            if let Err(error) =
                broker.submit(Command::LimitReassignments { bytes_per_second: 0 }).await
            {
                tracing::debug!(target: LOG_TARGET, "the limit of moves is not lifted yet: {error}");
            }
        }
    }
}
