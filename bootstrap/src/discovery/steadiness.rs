//! For how long the service records have been the same, as far as one node can know. Plain state, without I/O.
//!
//! Only responses count, not the clock: the records are steady when a response confirms them after their TTL and ten
//! seconds. By then no cache has older ones, and whoever adds records one by one has probably finished.

use std::collections::BTreeSet;
use std::time::Duration;

use rt::Instant;

/// What is waited for beyond the TTL.
const MARGIN: Duration = Duration::from_secs(10);
/// However short the TTL is, a response stands for so long: a few lost queries do not restart the wait.
const VALIDITY_MIN: Duration = Duration::from_secs(5);

/// A series of equal responses.
#[derive(Clone, Debug)]
pub(crate) struct Steadiness {
    addresses: BTreeSet<String>,
    since: Instant,
    latest: Instant,
    /// The longest one in the series, since a cache tells only what is left of it.
    ttl: Duration,
}

impl Steadiness {
    /// The series after another response.
    pub(crate) fn after(
        before: Option<Steadiness>,
        addresses: BTreeSet<String>,
        ttl: Duration,
        now: Instant,
    ) -> Steadiness {
        match before.filter(|it| it.addresses == addresses && now <= it.valid_until()) {
            Some(before) => Steadiness { latest: now, ttl: ttl.max(before.ttl), ..before },
            None => Steadiness { addresses, since: now, latest: now, ttl },
        }
    }

    /// For how long the records must stay the same in all.
    pub(crate) fn period(&self) -> Duration {
        self.ttl + MARGIN
    }

    /// How much of that is still to be confirmed; none if they are steady.
    pub(crate) fn left(&self) -> Option<Duration> {
        self.period().checked_sub(self.latest.saturating_since(self.since))
    }

    /// After this time the records may have changed unnoticed.
    pub(crate) fn valid_until(&self) -> Instant {
        self.latest + self.ttl.max(VALIDITY_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds that are left after responses of (second, records, TTL).
    fn left(responses: impl IntoIterator<Item = (u64, &'static str, u64)>) -> Option<u64> {
        let last = responses.into_iter().fold(None, |before, (second, records, ttl)| {
            let now = Instant::from_nanos(0) + Duration::from_secs(second);
            let addresses = records.chars().map(String::from).collect();
            Some(Steadiness::after(before, addresses, Duration::from_secs(ttl), now))
        });
        last.unwrap().left().map(|left| left.as_secs())
    }

    fn same(seconds: std::ops::RangeInclusive<u64>) -> Vec<(u64, &'static str, u64)> {
        seconds.map(|second| (second, "abc", 5)).collect()
    }

    #[test]
    fn records_are_steady_after_more_than_their_ttl_and_ten_seconds() {
        assert_eq!(left(same(0..=15)), Some(0));
        assert_eq!(left(same(0..=16)), None);
    }

    #[test]
    fn any_change_restarts_the_wait_even_if_it_is_undone() {
        for other in ["abcd", "ab", "abd", ""] {
            assert_eq!(
                left([same(0..=20), vec![(21, other, 5)], same(22..=23)].concat()),
                Some(14)
            );
        }
    }

    #[test]
    fn a_time_without_responses_restarts_the_wait_if_it_exceeds_the_ttl() {
        assert_eq!(left([same(0..=10), same(15..=16)].concat()), None);
        assert_eq!(left([same(0..=10), same(16..=16)].concat()), Some(15));
    }

    #[test]
    fn the_rest_of_a_cached_ttl_does_not_shorten_the_wait() {
        assert_eq!(left([(0, "abc", 2), (2, "abc", 60), (30, "abc", 32)]), Some(40));
    }
}
