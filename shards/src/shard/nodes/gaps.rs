//! The periods in which this shard could not observe the cluster. One per shard.
//!
//! A timer that leads to an action must not run while its own process is paused, or while its node reaches no majority:
//! the other nodes had no chance to be heard then. `leaders/watchdog.rs` calls [`Gaps::look`] several times a second.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::time::Duration;

use rt::Instant;

/// The shard was paused if two looks are further apart.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// Beyond this number the oldest gaps are merged, which can only delay an action.
const GAPS_MAX: usize = 256;

#[derive(Default)]
pub(crate) struct Gaps {
    looked_at: Cell<Option<Instant>>,
    /// The start and end of each, oldest first.
    gaps: RefCell<VecDeque<(Instant, Instant)>>,
}

impl Gaps {
    /// `is_blind` makes the time since the last look a gap, even if the shard was running.
    pub(crate) fn look(&self, now: Instant, is_blind: bool) {
        let Some(start) = self.looked_at.replace(Some(now)) else { return };
        if !is_blind && now.saturating_since(start) <= PAUSE_MIN {
            return;
        }
        let mut gaps = self.gaps.borrow_mut();
        match gaps.back_mut() {
            Some((_, end)) if *end == start => *end = now,
            _ => gaps.push_back((start, now)),
        }
        if gaps.len() > GAPS_MAX {
            gaps[1].0 = gaps[0].0;
            gaps.pop_front();
        }
    }

    /// The time from `since` to `now`, without the gaps.
    pub(crate) fn elapsed(&self, since: Instant, now: Instant) -> Duration {
        // After a pause, the caller may run before the next look.
        let open = self.looked_at.get().filter(|at| now.saturating_since(*at) > PAUSE_MIN);
        let gaps = self.gaps.borrow();
        let all = gaps.iter().copied().chain(open.map(|start| (start, now)));
        let missed = all.map(|(start, end)| end.saturating_since(start.max(since))).sum();
        now.saturating_since(since).saturating_sub(missed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_and_blind_periods_do_not_count() {
        let (gaps, at) = (Gaps::default(), |seconds| Instant::ZERO + Duration::from_secs(seconds));
        let elapsed = |since, now| gaps.elapsed(at(since), at(now)).as_secs();
        (0..=10).for_each(|second| gaps.look(at(second), (4..7).contains(&second)));
        assert_eq!([elapsed(0, 10), elapsed(5, 10), elapsed(8, 11)], [7, 4, 3]);
        assert_eq!(elapsed(0, 100), 7, "the pause counts before the next look");
        (100..=102).for_each(|second| gaps.look(at(second), false));
        assert_eq!([elapsed(0, 102), elapsed(50, 102)], [9, 2]);
        (103..2_000).for_each(|second| gaps.look(at(second), second % 2 == 0));
        assert_eq!((gaps.gaps.borrow().len(), elapsed(1_899, 1_999)), (GAPS_MAX, 50));
    }
}
