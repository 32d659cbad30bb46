//! Runs the moves of this shard's replicas between the node's data directories, one at a time.
//!
//! AlterReplicaLogDirs requests them, and the log does the work. One task per shard, on a node with
//! several data directories.

use std::cell::Cell;
use std::time::Duration;

use log::CopyLimits;

use crate::config::broker::directory_move_bytes_per_s;
use crate::shard::partition_table::SLOW_WALK;
use crate::shard::Broker;

const INTERVAL: Duration = Duration::from_secs(1);

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    let (options, known) = (broker.options(), Cell::new((u64::MAX, 0)));
    let limits = || {
        broker.metadata().with_image(|image| {
            if known.get().0 != image.version() {
                known.set((image.version(), directory_move_bytes_per_s(&options.settings, image)));
            }
        });
        CopyLimits { bytes_per_s: known.get().1, free_bytes_min: options.disk_reserve_bytes }
    };
    while !broker.shutdown().has_begun() {
        broker.shard().sleep(INTERVAL).await;
        for partition in broker.partition_table().walk(SLOW_WALK, Some).await {
            broker.shard().yield_now().await;
            let log = partition.borrow().log().clone();
            let moved = log.run_move(&limits).await;
            let partition = partition.borrow();
            let (topic, partition) = (&*partition.identity().topic, partition.identity().partition);
            match moved {
                Ok(false) => {}
                Ok(true) => tracing::info!(topic, partition, "the replica has moved to another data directory"),
                Err(error) => tracing::error!(
                    topic,
                    partition,
                    "the move to another data directory has failed: {error}; correct that, and request it again"
                ),
            }
        }
    }
}
