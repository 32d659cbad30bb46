//! Whether records are being committed anywhere on the node, so that background work gives way.
//!
//! One per shard; the time of the last commit is shared by all shards of the node, as the disk is.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::Arc;

use rt::Shard;

/// How long a commit counts.
const BUSY_FOR_MS: u64 = 200;

/// The wall-clock time of the last commit. If the clock jumps, the node seems idle until the next.
#[derive(Clone)]
struct LastCommit(Arc<AtomicI64>);

pub(super) struct Activity {
    shard: Shard,
    last_commit: LastCommit,
}

impl Activity {
    pub fn new(shard: &Shard) -> Activity {
        let last_commit = shard.common(|| LastCommit(Arc::new(AtomicI64::new(i64::MIN))));
        Activity { shard: shard.clone(), last_commit }
    }

    /// A record was committed on this shard.
    pub fn committed(&self, now_ms: i64) {
        // Written only if it has changed, so that shards do not compete for the cache line.
        if self.last_commit.0.load(Ordering::Relaxed) != now_ms {
            self.last_commit.0.store(now_ms, Ordering::Relaxed);
        }
    }

    /// Whether records are being committed on this node.
    pub fn is_busy(&self) -> bool {
        self.shard.wall_ms().abs_diff(self.last_commit.0.load(Ordering::Relaxed)) <= BUSY_FOR_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_node_is_busy_while_any_shard_commits() {
        rt::sim::run(1, |shard| async move {
            let here = Activity::new(&shard);
            assert!(!here.is_busy(), "nothing was ever committed");
            Activity::new(&shard).committed(shard.wall_ms());
            assert!(here.is_busy());
            shard.sleep(std::time::Duration::from_millis(BUSY_FOR_MS + 1)).await;
            assert!(!here.is_busy());
        });
    }
}
