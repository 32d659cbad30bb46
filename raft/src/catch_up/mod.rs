//! The byte budget for followers that catch up, shared by all groups of a shard.
//!
//! Catch-up needs the disks, processors and links that clients need too. While clients write, only a
//! window of bytes may be read and not yet acknowledged. The window is small, so a client's write waits
//! behind little, and it refills as fast as followers acknowledge, so catch-up uses all that clients leave.
//!
//! Catch-up also has a guaranteed share: twice the bytes that clients write to the lagging groups. If
//! it gets less, the window grows by the difference. Followers for which clients wait have no limit.
//! `limit` has the rate that an operator may set besides.
//!
//! One per shard; pure, except for the time of the last commit, which all shards of the node share.

mod limit;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;
use std::time::Duration;

use rt::{Instant, Mutation, Shard};

use crate::driver::DriverOptions;
use limit::Limit;

/// How long a commit counts as a sign of clients.
const BUSY_FOR: Duration = Duration::from_millis(500);
/// Two messages: the leader reads one while the follower writes the other.
const WINDOW_BYTES: u64 = 2 << 20;
/// The guaranteed bytes for each byte that clients write.
const SHARE_FACTOR: u64 = 2;
/// The most by which the window grows.
const OWED_MAX_BYTES: u64 = 32 << 20;
/// If the window stays closed for this time, the bytes in it stop counting. Otherwise a follower that does not
/// acknowledge would stop the others.
const ACKNOWLEDGE_TIMEOUT: Duration = Duration::from_millis(500);
/// The size of a read under an operator's limit. A read returns at least one batch, so it may be longer.
const LIMITED_READ_BYTES: u64 = 256 << 10;

/// How much the driver may read from archives now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ration {
    /// As much as may be in flight to followers that were away.
    Unlimited,
    /// At most this many bytes may be in a pending read or unacknowledged.
    Window(u64),
    /// One read of at most this many bytes.
    One(u64),
    Nothing,
}

/// What the driver knows of followers that were away.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Backlog {
    /// A read has not returned yet.
    pub is_reading: bool,
    /// What was read for them, and is not acknowledged.
    pub sent_bytes: u64,
    /// What clients have ever written to groups with such followers.
    pub written_bytes: u64,
    /// What has ever been read for them.
    pub read_bytes: u64,
}

/// The time of the last commit on any shard of the node.
#[derive(Clone)]
struct LastCommit(Arc<AtomicU64>);

pub(crate) struct CatchUp {
    shard: Shard,
    last_commit: LastCommit,
    window_bytes: u64,
    limit: Option<Limit>,
    /// The backlog at the last call.
    seen: Backlog,
    /// What catch-up lacks of its guaranteed share.
    owed_bytes: u64,
    /// When a read was last in progress.
    read_at: Instant,
    /// The part of [`Backlog::sent_bytes`] whose acknowledgement is overdue.
    overdue_bytes: u64,
}

impl CatchUp {
    pub(crate) fn new(shard: &Shard, options: &DriverOptions) -> CatchUp {
        CatchUp {
            shard: shard.clone(),
            last_commit: shard.common(|| LastCommit(Arc::default())),
            window_bytes: WINDOW_BYTES + options.catch_up_window_bytes,
            limit: Limit::new(shard, options.catch_up_bytes_per_second),
            seen: Backlog::default(),
            owed_bytes: 0,
            read_at: Instant::ZERO,
            overdue_bytes: 0,
        }
    }

    /// Entries were committed on this shard.
    pub(crate) fn committed(&self, now: Instant) {
        self.last_commit.0.store(now.as_nanos(), Ordering::Relaxed);
    }

    fn is_busy(&self, now: Instant) -> bool {
        let last = self.last_commit.0.load(Ordering::Relaxed);
        last > 0 && now.saturating_since(Instant::from_nanos(last)) < BUSY_FOR
    }

    /// Followers lack nothing any more.
    pub(crate) fn is_over(&mut self) {
        (self.owed_bytes, self.overdue_bytes) = (0, 0);
    }

    /// What may be read now. To be asked after every event while there is a backlog.
    pub(crate) fn ration(&mut self, now: Instant, backlog: Backlog) -> Ration {
        self.account(now, backlog);
        if self.limit.as_mut().is_some_and(|limit| !limit.allows(now, backlog)) {
            return Ration::Nothing;
        }
        let is_busy = self.is_busy(now);
        if is_busy && self.shard.is_mutated(Mutation::CatchUpStarves) {
            let is_due = !backlog.is_reading && 2 * backlog.read_bytes < backlog.written_bytes;
            return if is_due { Ration::One(LIMITED_READ_BYTES) } else { Ration::Nothing };
        }
        let window_bytes = self.window_bytes + self.owed_bytes + self.overdue_bytes;
        match (is_busy, &self.limit) {
            (false, None) => Ration::Unlimited,
            (true, None) => Ration::Window(window_bytes),
            (true, Some(_)) if backlog.sent_bytes >= window_bytes => Ration::Nothing,
            (_, Some(_)) => Ration::One(LIMITED_READ_BYTES),
        }
    }

    fn account(&mut self, now: Instant, backlog: Backlog) {
        let seen = std::mem::replace(&mut self.seen, backlog);
        let earned_bytes = SHARE_FACTOR * (backlog.written_bytes - seen.written_bytes);
        let read_bytes = backlog.read_bytes - seen.read_bytes;
        self.owed_bytes =
            (self.owed_bytes + earned_bytes).saturating_sub(read_bytes).min(OWED_MAX_BYTES);
        if backlog.is_reading || read_bytes > 0 {
            self.read_at = now;
        }
        self.overdue_bytes = match now.saturating_since(self.read_at) >= ACKNOWLEDGE_TIMEOUT {
            true => backlog.sent_bytes,
            false => self.overdue_bytes.min(backlog.sent_bytes),
        };
    }

    /// When to ask again if nothing happens before. Groups with lagging followers also get ticks.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.limit.as_ref()?.waits_until()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// `steps` gets the ration at a time in milliseconds, just after a commit.
    fn check(steps: impl Fn(&mut dyn FnMut(u64, Backlog) -> Ration) + 'static) {
        rt::sim::run(1, |shard| async move {
            let mut throttle = CatchUp::new(&shard, &DriverOptions::default());
            assert_eq!(throttle.ration(shard.now(), Backlog::default()), Ration::Unlimited);
            steps(&mut |ms, backlog| {
                let now = shard.now() + Duration::from_millis(1 + ms);
                throttle.committed(now);
                throttle.ration(now, backlog)
            });
        });
    }

    #[test]
    fn the_window_grows_until_followers_get_twice_what_clients_write() {
        check(|ration| {
            let mut window_mib = |written_mib, read_mib| {
                let (written_bytes, read_bytes) = (written_mib * MIB, read_mib * MIB);
                match ration(0, Backlog { written_bytes, read_bytes, ..Backlog::default() }) {
                    Ration::Window(bytes) => bytes / MIB,
                    other => panic!("{other:?} while clients write"),
                }
            };
            assert_eq!(window_mib(0, 100), 2);
            assert_eq!(window_mib(5, 103), 9, "earlier reads are no credit");
            assert_eq!(window_mib(5, 110), 2);
            assert_eq!(window_mib(500, 110), 34);
        });
    }

    #[test]
    fn a_follower_that_does_not_respond_delays_the_others_for_a_limited_time() {
        check(|ration| {
            let sent = Backlog { sent_bytes: 3 * MIB, read_bytes: 3 * MIB, ..Backlog::default() };
            assert_eq!(ration(0, sent), Ration::Window(2 * MIB));
            assert_eq!(ration(499, sent), Ration::Window(2 * MIB));
            assert_eq!(ration(500, sent), Ration::Window(5 * MIB));
            let acknowledged = Backlog { sent_bytes: 0, ..sent };
            assert_eq!(ration(501, acknowledged), Ration::Window(2 * MIB));
        });
    }
}
