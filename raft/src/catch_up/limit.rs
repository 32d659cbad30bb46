//! The rate at which a node may send what followers have missed, as an operator has set it.
//!
//! What clients write to the same groups meanwhile is free: it would cross the link anyway, and so a follower gains
//! on its leader at the whole rate, however low that is. All shards of the node pay from one account.

use std::sync::Arc;
use std::time::Duration;

use rt::{Instant, RateLimiter, Shard};

use super::Backlog;

/// The most free bytes that a shard saves up.
const FREE_MAX_BYTES: i64 = 4 << 20;
/// The most that it owes. A read returns at least one batch, however few bytes are free.
const OWED_MAX_BYTES: i64 = 128 << 20;
/// Older debts are forgiven. Groups whose clients wait are not limited, and may run up any amount.
const DEBT_MAX: Duration = Duration::from_secs(10);

/// What all shards of the node pay from.
#[derive(Clone, Default)]
struct NodeLimiter(Arc<RateLimiter>);

pub(super) struct Limit {
    bytes_per_second: u64,
    limiter: Arc<RateLimiter>,
    /// What clients have written, less what was read for it.
    free_bytes: i64,
    /// The last read was allowed for its free bytes, while the rate was used up.
    is_read_free: bool,
    /// The backlog at the last look.
    seen: Backlog,
    waits_until: Option<Instant>,
}

impl Limit {
    /// None for a rate of 0.
    pub(crate) fn new(shard: &Shard, bytes_per_second: u64) -> Option<Limit> {
        (bytes_per_second > 0).then(|| Limit {
            bytes_per_second,
            limiter: shard.common(NodeLimiter::default).0,
            free_bytes: 0,
            is_read_free: false,
            seen: Backlog::default(),
            waits_until: None,
        })
    }

    /// Pays for what was read since the last call, and says whether another read may begin.
    pub(crate) fn allows(&mut self, now: Instant, backlog: Backlog) -> bool {
        let seen = std::mem::replace(&mut self.seen, backlog);
        let free_bytes = self.free_bytes + (backlog.written_bytes - seen.written_bytes) as i64;
        let read_bytes = (backlog.read_bytes - seen.read_bytes) as i64;
        let paid_bytes =
            if self.is_read_free { 0 } else { (read_bytes - free_bytes.max(0)).max(0) };
        self.free_bytes =
            (free_bytes + paid_bytes - read_bytes).clamp(-OWED_MAX_BYTES, FREE_MAX_BYTES);
        if paid_bytes > 0 {
            self.pay(now, paid_bytes.unsigned_abs());
        }
        let used_until = self.limiter.used_until();
        let is_used_up = now < used_until && self.free_bytes < super::LIMITED_READ_BYTES as i64;
        self.waits_until = is_used_up.then_some(used_until);
        // The size of a read is known only when it returns.
        let allows = !is_used_up && !backlog.is_reading;
        if allows {
            self.is_read_free = now < used_until;
        }
        allows
    }

    /// When the rate allows another read, if it has refused the last one.
    pub(crate) fn waits_until(&self) -> Option<Instant> {
        self.waits_until
    }

    fn pay(&self, now: Instant, bytes: u64) {
        let time = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        self.limiter.forgive_after(now + DEBT_MAX);
        self.limiter.charge(now, time);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_holds_whatever_the_size_of_batches() {
        for batch_bytes in [256 << 10, 950_000] {
            rt::sim::run(1, move |shard| async move {
                let (mut limit, mut backlog) =
                    (Limit::new(&shard, 100_000).unwrap(), Backlog::default());
                // Clients write 1 MB/s for 100 seconds.
                for tick in 0..10_000 {
                    backlog.written_bytes += 10_000;
                    if limit.allows(shard.now() + Duration::from_millis(10 * tick), backlog) {
                        backlog.read_bytes += batch_bytes;
                    }
                }
                assert!((108_000_000..112_000_000).contains(&backlog.read_bytes), "{backlog:?}");
            });
        }
    }
}
