//! What a leader stores beside a window, so that the next one need not wait or read again.
//!
//! Times are on the window's own clock, which runs only while a leader has it loaded. So no wall
//! clock can make a record early. A time may be rounded up. If a note is missing, the record's wait
//! starts again, or its key is read from the log. Pure.

use std::collections::BTreeSet;
use std::ops::Range;

use super::{timers, RecordState, Window};

/// These two limits keep the notes of a window under 1 MiB.
pub const TIMERS_MAX: usize = 8192;
pub const DIFFERENT_KEYS_MAX: usize = 8000;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Notes {
    pub clock_ms: i64,
    /// Whether records wait for a time, so that the window must stay loaded.
    pub is_running: bool,
    /// The records below this offset have waited for the delay. `None` if the group has none.
    pub due_end: Option<i64>,
    /// A time, and an offset below which all records had arrived by then. Ascending.
    pub arrivals: Vec<(i64, i64)>,
    pub timers: Vec<Timer>,
    /// An offset and the hash of its key, or 0 if it has no key.
    pub keys: Vec<(i64, u64)>,
}

/// These records were released with this delivery count, by this time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Timer {
    pub delivery_count: u8,
    pub offsets: Range<i64>,
    pub since_ms: i64,
}

impl Notes {
    /// Whether the next leader would gain nothing from them.
    pub(crate) fn is_empty(&self) -> bool {
        self.due_end.is_none() && self.timers.is_empty() && self.keys.is_empty()
    }

    pub fn add(&mut self, later: Notes) {
        let Notes { clock_ms, is_running, due_end, arrivals, timers, keys } = later;
        (self.clock_ms, self.is_running, self.due_end) = (clock_ms, is_running, due_end);
        self.arrivals.extend(arrivals);
        self.timers.extend(timers);
        self.keys.extend(keys);
    }

    /// The offsets from `end` on have other records now. [`Notes::prune`] must follow, with a
    /// window that is truncated too.
    pub fn truncate(&mut self, end: i64) {
        let offsets = self.arrivals.iter_mut().map(|it| &mut it.1).chain(&mut self.due_end);
        offsets.for_each(|offset| *offset = end.min(*offset));
    }

    /// Sorts the notes, and drops those that this window does not need and keys beyond their limit.
    pub fn prune(&mut self, window: &Window) {
        self.arrivals.retain(|(_, end)| self.due_end.is_some_and(|due| *end > due));
        if self.timers.is_empty() && self.keys.is_empty() {
            return;
        }
        let open = window.ranges().filter(|(_, run)| run.state == RecordState::Available);
        let open = Vec::from_iter(open.map(|(offsets, run)| (offsets, run.delivery_count)));
        let counts_in = |offsets: Range<i64>| {
            let first = open.partition_point(|it| it.0.end <= offsets.start);
            open[first..].iter().take_while(move |it| it.0.start < offsets.end).map(|it| it.1)
        };
        let end = open.last().map_or(0, |it| it.0.end);
        self.timers = timers::disjoint(std::mem::take(&mut self.timers));
        self.timers.retain_mut(|timer| {
            timer.offsets.end = timer.offsets.end.min(end);
            counts_in(timer.offsets.clone()).any(|count| count == timer.delivery_count)
        });
        self.keys.sort();
        self.keys.dedup();
        // After a truncation, an offset can have had two records.
        let twice = self.keys.windows(2).filter(|it| it[0].0 == it[1].0).map(|it| it[0].0);
        let twice = BTreeSet::from_iter(twice);
        self.keys.retain(|it| !twice.contains(&it.0));
        let mut different = BTreeSet::new();
        self.keys.retain(|&(offset, key)| {
            counts_in(offset..offset + 1).next().is_some()
                && (different.contains(&key)
                    || different.len() < DIFFERENT_KEYS_MAX && different.insert(key))
        });
    }

    /// Leaves at most [`TIMERS_MAX`] timers. The notes must be pruned.
    pub(super) fn limit_timers(&mut self, window: &Window, may_join: bool) {
        if may_join && self.timers.len() > TIMERS_MAX {
            self.start_missing_timers(window);
        }
        match self.timers.len() {
            0..=TIMERS_MAX => {}
            _ if may_join => timers::coarsen(&mut self.timers),
            _ => {
                // Those that have waited longest have the most to lose.
                self.timers.sort_by_key(|it| (it.since_ms, it.offsets.start));
                self.timers.truncate(TIMERS_MAX);
                self.timers = timers::disjoint(std::mem::take(&mut self.timers));
            }
        }
    }

    /// Each released record without a timer waits from now on, so its wait does not start again later.
    pub(super) fn start_missing_timers(&mut self, window: &Window) {
        // Every known time takes precedence over it.
        const UNKNOWN: i64 = -1;
        let open = window.ranges().filter(|(_, run)| run.state == RecordState::Available);
        self.timers.extend(open.filter(|(_, run)| run.delivery_count > 0).map(|(offsets, run)| {
            Timer { delivery_count: run.delivery_count, offsets, since_ms: UNKNOWN }
        }));
        self.timers = timers::disjoint(std::mem::take(&mut self.timers));
        let missing = self.timers.iter_mut().filter(|it| it.since_ms == UNKNOWN);
        missing.for_each(|it| it.since_ms = self.clock_ms);
    }

    /// The notes that describe the log and not the window, so they also hold after a reset.
    pub(super) fn of_arrivals(&self) -> Notes {
        let (clock_ms, due_end, arrivals) = (self.clock_ms, self.due_end, self.arrivals.clone());
        Notes { clock_ms, due_end, arrivals, ..Notes::default() }
    }

    /// How long the record had waited for its retry when the notes were stored. They must be pruned.
    pub fn waited_ms(&self, offset: i64, delivery_count: u8) -> Option<i64> {
        let is_before =
            |it: &Timer| (it.delivery_count, it.offsets.start) <= (delivery_count, offset);
        let timer = self.timers[..self.timers.partition_point(is_before)].last()?;
        let is_meant = timer.delivery_count == delivery_count && timer.offsets.contains(&offset);
        is_meant.then(|| (self.clock_ms - timer.since_ms).max(0))
    }

    /// An estimate of their stored size.
    pub(super) fn stored_bytes(&self) -> usize {
        8 * (self.arrivals.len() + self.timers.len()) + 4 * self.keys.len()
    }

    /// An estimate of their memory.
    pub fn bytes(&self) -> usize {
        16 * (self.arrivals.len() + self.keys.len()) + self.timers.len() * size_of::<Timer>()
    }
}
