//! The limit of a node's uploads. All shards share it, so that one busy shard can use the whole rate.

use std::sync::Arc;
use std::time::Duration;

use rt::{Instant, RateLimiter, Shard};

/// When the rate allows the next remote segment.
#[derive(Clone)]
pub(super) struct UploadAt {
    limiter: Arc<RateLimiter>,
    /// Time that was unused for longer than this is lost.
    burst: Duration,
}

impl UploadAt {
    /// A node that has just started has not earned its burst yet.
    pub(crate) fn of(shard: &Shard, burst: Duration) -> UploadAt {
        shard.common(|| {
            let limiter = RateLimiter::default();
            limiter.charge(shard.now(), burst);
            UploadAt { limiter: Arc::new(limiter), burst }
        })
    }

    pub(crate) fn get(&self) -> Instant {
        self.limiter.used_until() - self.burst
    }

    pub(crate) fn pay(&self, now: Instant, cost: Duration) {
        self.limiter.charge(now, cost);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_idle_time_earns_the_burst() {
        rt::sim::run(1, |shard| async move {
            let second = Duration::from_secs(1);
            let upload_at = UploadAt::of(&shard, 10 * second);
            let start = upload_at.get();
            assert!(start <= shard.now());
            upload_at.pay(start, 3 * second);
            assert_eq!(upload_at.get(), start + 3 * second);
            upload_at.pay(start + 60 * second, 3 * second);
            assert_eq!(upload_at.get(), start + 53 * second);
        });
    }
}
