//! Requests that keep failing, whatever the cause.
//!
//! The other checks look for known causes. This one watches the responses, so it also covers a full
//! write-ahead log, commits that do not advance, and an object store that cannot be read. Handlers
//! report only failures for which the broker is responsible.
//!
//! Each shard tracks the writes to its partitions. Fetches and connections fail on whichever shard
//! a client reaches, so all shards track them in one table, which is locked only after a failure.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rt::{Instant, Shard};
use wal::GroupId;

/// Failures are a problem once they have gone on for this long.
const LASTING: Duration = Duration::from_secs(5);
/// A series of failures ends after a pause of this length, or of twice the time that the last
/// request took, since a client that waits for timeouts fails less often.
const PAUSE_MIN: Duration = Duration::from_secs(3);
const PAUSE_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Operation {
    Produce(GroupId),
    Fetch(GroupId),
    Connect,
}

/// At most one series for each operation.
#[derive(Debug, Default)]
pub(crate) struct Failures(RefCell<BTreeMap<Operation, Series>>);

#[derive(Debug)]
struct Series {
    began: Instant,
    last: Instant,
    expires: Instant,
    reason: String,
}

impl Failures {
    /// A fetch or a connection has failed now.
    pub(crate) fn failed_on_node(shard: &Shard, operation: Operation, reason: &str) {
        Failures::of_node(shard, |all| all.failed(operation, shard.now(), shard.now(), reason));
    }

    pub(super) fn of_node<T>(shard: &Shard, visit: impl FnOnce(&Failures) -> T) -> T {
        let shared = shard.common(Arc::<Mutex<Failures>>::default);
        let all = shared.lock().unwrap_or_else(PoisonError::into_inner);
        visit(&all)
    }

    /// A request that arrived at `arrived` has failed now.
    pub(crate) fn failed(
        &self,
        operation: Operation,
        arrived: Instant,
        now: Instant,
        reason: &str,
    ) {
        let mut all = self.0.borrow_mut();
        let ongoing = all.remove(&operation).filter(|series| arrived <= series.expires);
        if ongoing.is_none() && all.len().is_power_of_two() {
            all.retain(|_, series| now <= series.expires);
        }
        let began = ongoing.map_or(arrived, |series| series.began);
        let expires = now + (2 * now.saturating_since(arrived)).clamp(PAUSE_MIN, PAUSE_MAX);
        all.insert(operation, Series { began, last: now, expires, reason: reason.to_owned() });
    }

    pub(crate) fn succeeded(&self, operation: Operation) {
        let mut all = self.0.borrow_mut();
        if !all.is_empty() {
            all.remove(&operation);
        }
    }

    /// The operations that keep failing, each with the reason of its last failure.
    pub(super) fn lasting(&self, now: Instant) -> Vec<(Operation, String)> {
        let mut all = self.0.borrow_mut();
        all.retain(|_, series| now <= series.expires);
        let lasting = all.iter().filter(|(_, it)| it.last.saturating_since(it.began) >= LASTING);
        lasting.map(|(operation, series)| (*operation, series.reason.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unbroken_series_of_failures_is_a_problem() {
        let (failures, produce) = (Failures::default(), Operation::Produce(GroupId(1)));
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let fail = |arrived, now| failures.failed(produce, at(arrived), at(now), "full");
        let is_problem = |now| !failures.lasting(at(now)).is_empty();
        [0, 6, 8, 10].into_iter().for_each(|now| fail(now, now));
        assert!(!is_problem(10), "the first failure was alone");
        fail(11, 11);
        assert!(is_problem(14) && !is_problem(15));
        fail(20, 50);
        assert!(is_problem(80), "the next timeout is not due yet");
        failures.succeeded(produce);
        assert!(!is_problem(80));
    }
}
