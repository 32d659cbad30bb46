//! The rate at which a node may send what followers have missed, as an operator has set it.
//!
//! What clients write to the same groups meanwhile is free: it would cross the link anyway, and so a follower gains
//! on its leader at the whole rate, however low that is. All shards of the node pay from one account.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;
use std::time::Duration;

use rt::{Instant, Shard};

use super::Backlog;

/// The most free bytes that a shard saves up.
const FREE_MAX_BYTES: u64 = 4 << 20;
/// Older debts are forgiven. Groups whose clients wait are not limited, and may run up any amount.
const DEBT_MAX: Duration = Duration::from_secs(10);

/// The time until which the node has used its rate up, in nanoseconds.
#[derive(Clone)]
struct UsedUntil(Arc<AtomicU64>);

pub(super) struct Limit {
    bytes_per_second: u64,
    used_until: UsedUntil,
    free_bytes: u64,
    /// The backlog at the last look.
    seen: Backlog,
    waits_until: Option<Instant>,
}

impl Limit {
    /// None for a rate of 0.
    pub fn new(shard: &Shard, bytes_per_second: u64) -> Option<Limit> {
        (bytes_per_second > 0).then(|| Limit {
            bytes_per_second,
            used_until: shard.common(|| UsedUntil(Arc::default())),
            free_bytes: 0,
            seen: Backlog::default(),
            waits_until: None,
        })
    }

    /// Pays for what was read since the last call, and says whether another read may begin.
    pub fn allows(&mut self, now: Instant, backlog: Backlog) -> bool {
        let seen = std::mem::replace(&mut self.seen, backlog);
        let free_bytes = self.free_bytes + (backlog.written_bytes - seen.written_bytes);
        let read_bytes = backlog.read_bytes - seen.read_bytes;
        self.free_bytes = free_bytes.saturating_sub(read_bytes).min(FREE_MAX_BYTES);
        if read_bytes > free_bytes {
            self.pay(now, read_bytes - free_bytes);
        }
        let used_until = Instant::from_nanos(self.used_until.0.load(Ordering::Relaxed));
        let is_used_up = now < used_until && self.free_bytes < super::SHARE_BYTES;
        self.waits_until = is_used_up.then_some(used_until);
        // The size of a read is known only when it returns.
        !is_used_up && !backlog.is_reading
    }

    /// When the rate allows another read, if it has refused the last one.
    pub fn waits_until(&self) -> Option<Instant> {
        self.waits_until
    }

    fn pay(&self, now: Instant, bytes: u64) {
        let time = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        let later =
            |until| Some((Instant::from_nanos(until).clamp(now, now + DEBT_MAX) + time).as_nanos());
        // The update never declines.
        let _ = self.used_until.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, later);
    }
}
