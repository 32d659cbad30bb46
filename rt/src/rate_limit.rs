//! The rate limiter: a token bucket in the form of the generic cell rate algorithm (GCRA).
//!
//! Its whole state is the time until which the rate is used up. Work costs time: one event costs the
//! interval of its [`Rate`], and bytes cost their number divided by the rate. The caller passes the
//! rate with each call, so the rate may change at any time. A limiter never reads a clock, and any
//! shard may use it.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::{Instant, Shard};

/// A limit for events, such as connections, logins or log lines.
#[derive(Debug, Clone, Copy)]
pub struct Rate {
    /// The time in which a limiter regains one event.
    pub interval: Duration,
    /// The events that an idle limiter admits at once. At least 1.
    pub burst: u32,
}

impl Rate {
    /// This many events a second, which may all come at once. `count` must not be 0.
    pub const fn per_second(count: u32) -> Rate {
        Rate { interval: Duration::from_nanos(1_000_000_000 / count as u64), burst: count }
    }

    /// At most one event in this time.
    pub const fn once_in(interval: Duration) -> Rate {
        Rate { interval, burst: 1 }
    }
}

/// A new limiter is idle. Wrap it in a type of its own for [`Shard::common`], whose key is the type.
#[derive(Debug, Default)]
pub struct RateLimiter {
    used_until_ns: AtomicU64,
}

impl RateLimiter {
    /// Charges one event if the rate allows it. Shards that call this at the same time need a lock.
    pub fn admits(&self, now: Instant, rate: Rate) -> bool {
        let is_admitted = self.delay(now, rate).is_zero();
        if is_admitted {
            self.charge(now, rate.interval);
        }
        is_admitted
    }

    /// The time until the rate allows another event.
    pub fn delay(&self, now: Instant, rate: Rate) -> Duration {
        self.used_until().saturating_since(now).saturating_sub(rate.interval * (rate.burst - 1))
    }

    /// Charges work, whether or not the rate allows it. Time in which the limiter was idle is lost.
    pub fn charge(&self, now: Instant, cost: Duration) {
        let later = |until| (Instant::from_nanos(until).max(now) + cost).as_nanos();
        self.used_until_ns.update(Relaxed, Relaxed, later);
    }

    /// Forgives the debt that would remain after this time.
    pub fn forgive_after(&self, time: Instant) {
        self.used_until_ns.fetch_min(time.as_nanos(), Relaxed);
    }

    /// When all charges are repaid, and the limiter is idle again.
    pub fn used_until(&self) -> Instant {
        Instant::from_nanos(self.used_until_ns.load(Relaxed))
    }
}

/// Waits until `bytes`, counted from `since`, are within the rate. A single task that has no burst
/// needs no [`RateLimiter`], because it repays each step before the next.
pub async fn throttle(shard: &Shard, since: Instant, bytes: u64, bytes_per_second: u64) {
    let cost = Duration::from_secs_f64(bytes as f64 / bytes_per_second.max(1) as f64);
    shard.sleep_until(since + cost).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(ms)
    }

    fn admitted(limiter: &RateLimiter, now: Instant, rate: Rate) -> usize {
        (0..1000).filter(|_| limiter.admits(now, rate)).count()
    }

    #[test]
    fn a_burst_passes_and_then_one_event_in_each_interval() {
        let limiter = RateLimiter::default();
        let rate = Rate::per_second(10);
        assert_eq!(admitted(&limiter, at(0), rate), 10);
        assert_eq!(limiter.delay(at(30), rate), Duration::from_millis(70), "rejections are free");
        assert_eq!(admitted(&limiter, at(99), rate), 0);
        assert_eq!(admitted(&limiter, at(100), rate), 1);
        assert_eq!(admitted(&limiter, at(60_000), rate), 10, "idle time earns only the burst");
    }

    #[test]
    fn a_burst_is_exact_if_the_rate_does_not_divide_a_second() {
        for count in [1, 3, 7, 999] {
            let rate = Rate::per_second(count);
            assert_eq!(admitted(&RateLimiter::default(), at(5), rate), count as usize);
        }
    }

    #[test]
    fn without_a_burst_the_interval_counts_from_the_last_event() {
        let limiter = RateLimiter::default();
        let rate = Rate::once_in(Duration::from_secs(10));
        let admitted = [0, 9_999, 15_000, 24_999, 25_000].map(|ms| limiter.admits(at(ms), rate));
        assert_eq!(admitted, [true, false, true, false, true]);
    }

    #[test]
    fn charges_add_up_until_they_are_repaid_or_forgiven() {
        let limiter = RateLimiter::default();
        limiter.charge(at(1_000), Duration::from_secs(2));
        limiter.charge(at(2_000), Duration::from_secs(2));
        limiter.forgive_after(at(6_000));
        assert_eq!(limiter.used_until(), at(5_000));
        limiter.forgive_after(at(4_000));
        assert_eq!(limiter.used_until(), at(4_000));
        limiter.charge(at(9_000), Duration::MAX);
        assert_eq!(limiter.used_until(), Instant::FAR);
    }

    #[test]
    fn a_throttle_counts_the_time_that_the_work_took() {
        crate::sim::run(1, |shard| async move {
            let since = shard.now();
            shard.sleep(Duration::from_secs(1)).await;
            throttle(&shard, since, 3_000, 1_000).await;
            assert_eq!((shard.now() - since).as_secs(), 3);
        });
    }
}
