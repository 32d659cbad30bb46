//! Limits the rate of failed HTTP logins of each address, for the console and the admin token.
//!
//! Each address has a token bucket that only failures draw on. While it is empty, no credential of
//! that address is checked, because any response would tell a right one from a wrong one. All shards
//! share the buckets, behind a lock that only requests with credentials take.
//!
//! Repeating a wrong credential is no further guess. It draws only on a bucket of its own, so an
//! application with a stale password does not lock out the others at its address.
//!
//! SASL logins have buckets of their own. SCRAM never shows a password, so there the user's name
//! stands for the credential. A user who has logged in from an address before is exempt from the
//! bucket of that address. No bucket belongs to a user alone, so failures elsewhere lock nobody out.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rt::{Instant, Rate, RateLimiter, Shard};

use crate::api::quotas;
use crate::shard::Broker;

const FAILURES_PER_SECOND: f64 = 2.0;
const FAILURES_BURST: f64 = 20.0;
/// However low the quota is, an address may try once a minute.
const FAILURES_PER_SECOND_MIN: f64 = 1.0 / 60.0;
/// Of addresses, and of wrong credentials. One more replaces the bucket that is full soonest.
const BUCKETS_MAX: usize = 10_000;
/// How long a wrong credential is recognized after its bucket has filled again.
const REMEMBERED: Duration = Duration::from_secs(60);

/// The limit of one address. Call [`LoginRate::delay_seconds`] before checking a credential.
pub(crate) struct LoginRate {
    shard: Shard,
    address: IpAddr,
    rate: Rate,
    /// A salted hash of the address and the credential.
    credential: Option<u64>,
    is_sasl: bool,
}

/// The times until each bucket allows another failure.
pub(crate) struct Delays {
    /// None if the user is exempt from that bucket.
    pub of_address: Option<Duration>,
    pub of_credential: Duration,
}

impl LoginRate {
    /// The address's `connection_creation_rate` can lower the rate and the burst, but not raise them.
    pub(crate) fn of(broker: &Broker, address: IpAddr) -> LoginRate {
        let rate = rate_within(quotas::connection_rate(broker, address));
        LoginRate { rate, ..LoginRate::without_quota(broker.shard(), address) }
    }

    pub(crate) fn without_quota(shard: &Shard, address: IpAddr) -> LoginRate {
        LoginRate {
            shard: shard.clone(),
            address: address.to_canonical(),
            rate: rate_within(None),
            credential: None,
            is_sasl: false,
        }
    }

    pub(crate) fn of_sasl(broker: &Broker, address: IpAddr, user: &str) -> LoginRate {
        LoginRate { is_sasl: true, ..LoginRate::of(broker, address) }.for_credential(user)
    }

    /// Names what is about to be checked. Without this, every failure counts as a new guess.
    pub(crate) fn for_credential(self, credential: impl Hash) -> LoginRate {
        let salt =
            self.with(|failures, _| *failures.salt.get_or_insert_with(|| self.shard.entropy()));
        let mut hasher = DefaultHasher::new();
        (salt, self.address, credential).hash(&mut hasher);
        LoginRate { credential: Some(hasher.finish()), ..self }
    }

    /// Whether this credential has recently failed from this address.
    pub(crate) fn is_repetition(&self) -> bool {
        self.with(|failures, now| {
            let bucket = self.credential.and_then(|it| failures.credentials.0.get(&it));
            bucket.is_some_and(|it| now < it.used_until() + REMEMBERED)
        })
    }

    /// The whole seconds until the address may log in again. None if it may now.
    pub(crate) fn delay_seconds(&self) -> Option<u64> {
        let Delays { of_address, of_credential } = self.delays();
        let delay = of_address.filter(|it| !it.is_zero()).unwrap_or(of_credential);
        (!delay.is_zero()).then(|| delay.as_secs_f64().ceil() as u64)
    }

    pub(crate) fn delays(&self) -> Delays {
        self.with(|failures, now| {
            let is_known = self.credential.is_some_and(|it| failures.known.0.contains_key(&it));
            let of_credential =
                self.credential.map(|it| failures.credentials.delay(it, self.rate, now));
            Delays {
                of_address: (!is_known)
                    .then(|| failures.addresses.delay(self.address, self.rate, now)),
                of_credential: of_credential.unwrap_or_default(),
            }
        })
    }

    pub(crate) fn note_failure(&self) {
        if !self.is_repetition() {
            self.with(|failures, now| failures.addresses.draw(self.address, self.rate, now));
        }
        if let Some(credential) = self.credential {
            self.with(|failures, now| failures.credentials.draw(credential, self.rate, now));
        }
    }

    pub(crate) fn note_success(&self) {
        if let Some(credential) = self.credential {
            // With a long interval, a full table forgets only the oldest login.
            let rate = Rate { interval: Duration::from_secs(30 * 86_400), ..self.rate };
            self.with(|failures, now| {
                failures.known.0.remove(&credential);
                failures.known.draw(credential, rate, now);
            });
        }
    }

    fn with<T>(&self, action: impl FnOnce(&mut Failures, Instant) -> T) -> T {
        let shared = self.shard.common(Arc::<Mutex<[Failures; 2]>>::default);
        let mut failures = shared.lock().unwrap_or_else(PoisonError::into_inner);
        action(&mut failures[usize::from(self.is_sasl)], self.shard.now())
    }
}

#[derive(Default)]
struct Failures {
    addresses: Buckets<IpAddr>,
    credentials: Buckets<u64>,
    /// The users that have logged in from an address. Only their presence counts.
    known: Buckets<u64>,
    salt: Option<[u8; 16]>,
}

fn rate_within(quota: Option<f64>) -> Rate {
    let quota = quota.unwrap_or(f64::INFINITY);
    let per_second = quota.clamp(FAILURES_PER_SECOND_MIN, FAILURES_PER_SECOND);
    let burst = quota.clamp(1.0, FAILURES_BURST) as u32;
    Rate { interval: Duration::from_secs_f64(1.0 / per_second), burst }
}

struct Buckets<K>(BTreeMap<K, RateLimiter>);

impl<K> Default for Buckets<K> {
    fn default() -> Self {
        Buckets(BTreeMap::new())
    }
}

impl<K: Ord> Buckets<K> {
    fn delay(&self, key: K, rate: Rate, now: Instant) -> Duration {
        self.0.get(&key).map_or(Duration::ZERO, |bucket| bucket.delay(now, rate))
    }

    fn draw(&mut self, key: K, rate: Rate, now: Instant) {
        let bucket = self.0.remove(&key).unwrap_or_default();
        bucket.charge(now, rate.interval);
        if self.0.len() >= BUCKETS_MAX {
            let soonest =
                self.0.values().map(RateLimiter::used_until).min().unwrap_or(now).max(now);
            self.0.retain(|_, other| other.used_until() > soonest);
        }
        self.0.insert(key, bucket);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(number: u32) -> IpAddr {
        IpAddr::from(number.to_be_bytes())
    }

    #[test]
    fn a_quota_only_lowers_the_rate() {
        for (quota, expected) in [(None, 40), (Some(1e3), 40), (Some(1.0), 11), (Some(1e-300), 1)] {
            let (mut buckets, rate, mut failures) = (Buckets::default(), rate_within(quota), 0);
            for now in (0..=1000).map(|step| Instant::ZERO + step * Duration::from_millis(10)) {
                if buckets.delay(address(1), rate, now).is_zero() {
                    buckets.draw(address(1), rate, now);
                    failures += 1;
                }
            }
            assert_eq!(failures, expected, "in ten seconds with {quota:?}");
        }
    }

    #[test]
    fn many_addresses_neither_exceed_the_limit_nor_free_a_blocked_one() {
        let (mut buckets, rate, now) = (Buckets::default(), rate_within(None), Instant::ZERO);
        (0..20).for_each(|_| buckets.draw(address(0), rate, now));
        for number in 1..3 * BUCKETS_MAX as u32 {
            buckets.draw(address(number), rate, now);
            assert!(buckets.0.len() <= BUCKETS_MAX);
        }
        assert!(!buckets.delay(address(0), rate, now).is_zero());
    }
}
