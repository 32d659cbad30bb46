//! The longest time for which one task has kept its shard from all others.

use std::cell::Cell;
use std::time::Duration;

use crate::Instant;

/// A poll counts in its own period and in the next one, so that every scraper sees it.
const PERIOD_NS: u64 = 60_000_000_000;

/// The longest poll of an even and of an odd period, each with the number of the period.
#[derive(Default)]
pub(crate) struct LongPolls([Cell<(u64, Duration)>; 2]);

impl LongPolls {
    pub(crate) fn note(&self, now: Instant, took: Duration) {
        let period = now.as_nanos() / PERIOD_NS;
        self.0[period as usize % 2].update(|longest| longest.max((period, took)));
    }

    pub(crate) fn longest(&self, now: Instant) -> Duration {
        let all = self.0.iter().map(Cell::get);
        let recent = all.filter(|(period, _)| period + 1 >= now.as_nanos() / PERIOD_NS);
        recent.map(|(_, took)| took).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_poll_is_shown_for_one_to_two_minutes() {
        let polls = LongPolls::default();
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        for (second, millis) in [(58, 9), (59, 1), (61, 5)] {
            polls.note(at(second), Duration::from_millis(millis));
        }
        assert_eq!([119, 120, 180].map(|second| polls.longest(at(second)).as_millis()), [9, 5, 0]);
    }
}
