//! Decides how fast followers that were away get what they lack, so that clients come first.
//!
//! Such entries are read from segments, sent, and written by the follower: work for disks, processors
//! and links that clients need too, and for which no client waits. So while clients write, a shard
//! has one read of this kind under way at a time, and rests after it for several times as long as it took
//! until the follower had the entries. The share of time that catching up takes is therefore bounded
//! on any hardware, and it slows down by itself when clients keep the disks busy. It ends
//! nevertheless: the rest is cut short if clients write more to these groups than a read returns.
//! While nobody writes, there is no limit, and neither is there for groups whose clients wait for the follower.
//!
//! The way to a distant follower is no work. So a window of bytes may be on that way, and a read counts as done
//! as soon as it fits into the window. `limit` has the rate that an operator may set besides.
//!
//! One per shard; pure, except for the time of the last commit, which all shards of the node share.

mod limit;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;
use std::time::Duration;

use rt::{Instant, Shard};

use crate::driver::DriverOptions;
use limit::Limit;

/// How long a commit counts as a sign of clients.
const BUSY_FOR: Duration = Duration::from_millis(500);
/// The rest after a read, as a multiple of its duration.
const REST_FACTOR: u32 = 9;
/// The longest rest for each [`SHARE_BYTES`] that were read. On a busy disk a read mostly waits, and
/// does not work for all of its duration.
const REST_MAX: Duration = Duration::from_millis(50);
/// The shortest rest for each [`SHARE_BYTES`] if there is a window, because the follower's work is not seen then.
/// A near follower with a fast disk causes about this rest.
const DISTANT_REST_MIN: Duration = Duration::from_millis(9);
/// How long the others wait for a follower that does not acknowledge what was read for it.
const PATIENCE: Duration = Duration::from_secs(1);
/// The size of a read while clients write. Longer ones delay the writes of the log by more. A read
/// returns at least one batch, so it may be several times as long.
const SHARE_BYTES: u64 = 256 << 10;

/// How much the driver may read from archives now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ration {
    /// As much as may be in flight to followers that were away.
    Unlimited,
    /// One read of at most so many bytes.
    One(u64),
    Nothing,
}

/// What the driver knows of followers that were away.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Backlog {
    /// Reads for them wait.
    pub waits: bool,
    /// A read has not returned yet.
    pub is_reading: bool,
    /// A read is under way, or followers have not acknowledged more than fits into the window.
    pub is_under_way: bool,
    /// What clients have ever written to groups with such followers.
    pub written_bytes: u64,
    /// What has ever been read for them.
    pub read_bytes: u64,
}

/// The time of the last commit on any shard of the node.
#[derive(Clone)]
struct LastCommit(Arc<AtomicU64>);

pub(crate) struct CatchUp {
    last_commit: LastCommit,
    rest_min: Duration,
    limit: Option<Limit>,
    /// When the read began that is under way.
    reads_since: Option<Instant>,
    /// The next read is due at this time, ...
    due: Instant,
    /// ... and in any case when clients have written so many bytes ([`Backlog::written_bytes`]).
    due_bytes: u64,
    /// [`Backlog::read_bytes`] when the last read began, and when it was looked at last.
    read_before_bytes: u64,
    read_seen_bytes: u64,
}

impl CatchUp {
    pub fn new(shard: &Shard, options: &DriverOptions) -> CatchUp {
        let last_commit = shard.common(|| LastCommit(Arc::default()));
        CatchUp {
            last_commit,
            rest_min: DISTANT_REST_MIN * u32::from(options.catch_up_window_bytes > 0),
            limit: Limit::new(shard, options.catch_up_bytes_per_second),
            reads_since: None,
            due: Instant::ZERO,
            due_bytes: 0,
            read_before_bytes: 0,
            read_seen_bytes: 0,
        }
    }

    /// Entries were committed on this shard.
    pub fn committed(&self, now: Instant) {
        self.last_commit.0.store(now.as_nanos(), Ordering::Relaxed);
    }

    fn is_busy(&self, now: Instant) -> bool {
        let last = self.last_commit.0.load(Ordering::Relaxed);
        last > 0 && now.saturating_since(Instant::from_nanos(last)) < BUSY_FOR
    }

    /// Followers lack nothing any more.
    pub fn is_over(&mut self) {
        self.reads_since = None;
    }

    /// What may be read now. To be asked after every event while there is a backlog.
    pub fn ration(&mut self, now: Instant, backlog: Backlog) -> Ration {
        let seen_bytes = std::mem::replace(&mut self.read_seen_bytes, backlog.read_bytes);
        let excess_bytes = (backlog.read_bytes - seen_bytes).saturating_sub(SHARE_BYTES);
        self.due_bytes += paid_by(excess_bytes);
        if let Some(since) = self.reads_since {
            if !backlog.is_under_way || now >= since + PATIENCE {
                self.reads_since = None;
                let shares = (backlog.read_bytes - self.read_before_bytes).div_ceil(SHARE_BYTES);
                let shares = u32::try_from(shares.max(1)).unwrap_or(u32::MAX);
                let rest = now.saturating_since(since) * REST_FACTOR;
                self.due = now + rest.clamp(self.rest_min * shares, REST_MAX * shares);
            }
        }
        if self.limit.as_mut().is_some_and(|limit| !limit.allows(now, backlog)) {
            return Ration::Nothing;
        }
        if !self.is_busy(now) {
            return if self.limit.is_some() { Ration::One(SHARE_BYTES) } else { Ration::Unlimited };
        }
        let is_due = self.reads_since.is_none() && now >= self.due;
        if !backlog.waits || !is_due && backlog.written_bytes < self.due_bytes {
            return Ration::Nothing;
        }
        self.reads_since = Some(now);
        self.read_before_bytes = backlog.read_bytes;
        let since_bytes = if is_due { backlog.written_bytes } else { self.due_bytes };
        self.due_bytes = since_bytes + paid_by(SHARE_BYTES);
        Ration::One(SHARE_BYTES)
    }

    /// When to ask again if nothing happens before.
    pub fn due(&self) -> Instant {
        let due = self.reads_since.map_or(self.due, |since| since + PATIENCE);
        self.limit.as_ref().and_then(Limit::waits_until).unwrap_or(due)
    }
}

/// How much clients may write for a read of this size. A follower gets an eighth more than they
/// write, or it would never have everything.
fn paid_by(read_bytes: u64) -> u64 {
    read_bytes / 9 * 8
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(ms: u64) -> Instant {
        Instant::from_nanos(1_000_000_000 + ms * 1_000_000)
    }

    const WAITS: Backlog = Backlog {
        waits: true,
        is_reading: false,
        is_under_way: false,
        written_bytes: 0,
        read_bytes: 0,
    };
    const READS: Backlog = Backlog { is_under_way: true, ..WAITS };
    const SHARE: Ration = Ration::One(SHARE_BYTES);

    fn check(steps: impl Fn(CatchUp) + 'static) {
        rt::sim::run(
            1,
            |shard| async move { steps(CatchUp::new(&shard, &DriverOptions::default())) },
        );
    }

    #[test]
    fn a_shard_rests_after_each_read_while_clients_write() {
        check(|mut pace| {
            assert_eq!(pace.ration(at(0), WAITS), Ration::Unlimited, "nobody has written");
            pace.committed(at(0));
            assert_eq!(pace.ration(at(1), WAITS), SHARE);
            assert_eq!(pace.ration(at(2), READS), Ration::Nothing);
            assert_eq!(pace.ration(at(6), WAITS), Ration::Nothing);
            assert_eq!(pace.due(), at(51), "it took 5 ms");
            assert_eq!(pace.ration(at(50), WAITS), Ration::Nothing);
            assert_eq!(pace.ration(at(51), WAITS), SHARE);
            assert_eq!(pace.ration(at(501), READS), Ration::Unlimited, "clients have stopped");
        });
    }

    #[test]
    fn followers_get_a_little_more_than_clients_write_whatever_the_size_of_batches() {
        for batch_bytes in [1, 1 << 20] {
            check(move |mut pace| {
                let mut read_bytes = 0;
                for written_bytes in (0..100 << 20).step_by(100_000) {
                    pace.committed(at(0));
                    let backlog = Backlog { written_bytes, read_bytes, ..READS };
                    if let Ration::One(bytes) = pace.ration(at(0), backlog) {
                        read_bytes += bytes.max(batch_bytes);
                    }
                }
                assert!((110 << 20..120 << 20).contains(&read_bytes), "{read_bytes} bytes");
            });
        }
    }

    #[test]
    fn a_follower_that_does_not_answer_delays_the_others_for_a_limited_time() {
        check(|mut pace| {
            pace.committed(at(0));
            assert_eq!(pace.ration(at(0), WAITS), SHARE);
            pace.committed(at(1_000));
            assert_eq!(pace.ration(at(999), READS), Ration::Nothing);
            assert_eq!(pace.ration(at(1_000), READS), Ration::Nothing);
            assert_eq!(pace.ration(at(1_050), READS), SHARE);
        });
    }
}
