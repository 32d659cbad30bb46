//! The limit of a node's uploads. All shards share it, so that one busy shard can use the whole rate.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::Arc;
use std::time::Duration;

use rt::{Instant, Shard};

/// When the rate allows the next remote segment, in nanoseconds.
#[derive(Clone)]
pub(super) struct UploadAt(Arc<AtomicU64>);

impl UploadAt {
    pub(crate) fn of(shard: &Shard) -> UploadAt {
        shard.common(|| UploadAt(Arc::new(shard.now().as_nanos().into())))
    }

    pub(crate) fn get(&self) -> Instant {
        Instant::from_nanos(self.0.load(Relaxed))
    }

    /// Time that was unused for longer than `burst` is lost.
    pub(crate) fn pay(&self, now: Instant, cost: Duration, burst: Duration) {
        self.0.fetch_max(now.as_nanos().saturating_sub(burst.as_nanos() as u64), Relaxed);
        self.0.fetch_add(cost.as_nanos() as u64, Relaxed);
    }
}
