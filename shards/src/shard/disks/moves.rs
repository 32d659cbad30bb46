//! Runs the moves of this shard's replicas between the node's data directories, one at a time.
//!
//! AlterReplicaLogDirs requests them, and the log does the work. One task per shard, on a node with
//! several data directories.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use log::CopyLimits;
use rt::Shard;

use crate::config::broker::directory_move_bytes_per_s;
use crate::config::Options;
use crate::shard::metadata_cache::MetadataCache;
use crate::shard::partition_table::{PartitionTable, SLOW_WALK};
use crate::shard::shutdown::Shutdown;

const INTERVAL: Duration = Duration::from_secs(1);

/// Runs for as long as the shard lives.
pub(crate) async fn follow(
    shard: Shard,
    options: Arc<Options>,
    metadata: Rc<MetadataCache>,
    table: PartitionTable,
    shutdown: Rc<Shutdown>,
) {
    let known = Cell::new((u64::MAX, 0));
    let limits = || {
        metadata.with_image(|image| {
            if known.get().0 != image.version() {
                known.set((image.version(), directory_move_bytes_per_s(&options.settings, image)));
            }
        });
        CopyLimits { bytes_per_s: known.get().1, free_bytes_min: options.disk_reserve_bytes }
    };
    while !shutdown.has_begun() {
        shard.sleep(INTERVAL).await;
        for partition in table.walk(SLOW_WALK, Some).await {
            shard.yield_now().await;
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
