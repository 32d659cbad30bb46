//! The leader's side of a window's notes: those that it has loaded, and those that it has yet to store.
//!
//! The window's clock continues at its stored time, so the time without a leader does not count.
//! Each time is rounded so that the wait gets longer. Pure.

use std::ops::Range;
use std::time::Duration;

use coordinators::consumer_groups::share_protocol::notes::{Notes, Timer};
use rt::Instant;

use super::Key;

/// The delay has about this many notes of arrivals, so the next leader adds at most that part of it.
const ARRIVALS: i64 = 64;

#[derive(Debug, Default)]
pub(crate) struct Notebook {
    loaded_at: Instant,
    /// Its keys are dropped once all loaded records are read, and its timers once none is parked.
    loaded: Notes,
    /// The last time in its timers.
    last_release_ms: Option<i64>,
    /// Those that are not due yet.
    arrivals: Vec<(i64, i64)>,
    /// Those of the last store, which may have failed.
    sent: Notes,
    unsent: Notes,
}

impl Notebook {
    pub(crate) fn new(mut loaded: Notes, now: Instant) -> Notebook {
        let arrivals = std::mem::take(&mut loaded.arrivals);
        let last_release_ms = loaded.timers.iter().map(|it| it.since_ms).max();
        Notebook { loaded_at: now, loaded, last_release_ms, arrivals, ..Notebook::default() }
    }

    /// The records below `offsets.start` are due, and those below its end have arrived.
    pub(crate) fn note_arrivals(&mut self, offsets: Range<i64>, delay_ms: i64, now: Instant) {
        self.arrivals.retain(|(_, end)| *end > offsets.start);
        let arrival = (self.clock_ms(now) + 1, offsets.end);
        let is_new =
            |last: &(i64, i64)| last.0 + delay_ms / ARRIVALS < arrival.0 && last.1 < arrival.1;
        if !offsets.is_empty() && self.arrivals.last().is_none_or(is_new) {
            self.arrivals.push(arrival);
            self.unsent.arrivals.push(arrival);
        }
    }

    /// How many milliseconds ago the records below each offset had arrived.
    pub(crate) fn arrivals(&self, now: Instant) -> Vec<(i64, i64)> {
        self.arrivals.iter().map(|(time, end)| (self.clock_ms(now) - time, *end)).collect()
    }

    pub(super) fn note_release(&mut self, offsets: Range<i64>, delivery_count: u8, now: Instant) {
        let since_ms = self.clock_ms(now) + 1;
        let next = (delivery_count, since_ms, offsets.start);
        match self.unsent.timers.last_mut() {
            Some(it) if (it.delivery_count, it.since_ms, it.offsets.end) == next => {
                it.offsets.end = offsets.end
            }
            _ => self.unsent.timers.push(Timer { delivery_count, offsets, since_ms }),
        }
    }

    /// How long a loaded record has waited for its retry, if that is known.
    pub(super) fn waited(&self, offset: i64, delivery_count: u8, now: Instant) -> Option<Duration> {
        let before = Duration::from_millis(self.loaded.waited_ms(offset, delivery_count)? as u64);
        Some(before + now.saturating_since(self.loaded_at))
    }

    pub(super) fn note_key(&mut self, offset: i64, key: Option<Key>) {
        if self.loaded_key(offset).is_none() {
            self.unsent.keys.push((offset, key.map_or(0, Key::get)));
        }
    }

    pub(super) fn loaded_key(&self, offset: i64) -> Option<Option<Key>> {
        let at = self.loaded.keys.binary_search_by_key(&offset, |it| it.0).ok()?;
        Some(Key::new(self.loaded.keys[at].1))
    }

    pub(super) fn forget_loaded_keys(&mut self) {
        self.loaded.keys = Vec::new();
    }

    pub(super) fn forget_loaded(&mut self) {
        (self.loaded.timers, self.loaded.keys, self.last_release_ms) = Default::default();
    }

    /// Whether a loaded record may still wait for its retry. An ordered one has no timer until a fetch.
    pub(crate) fn has_loaded_wait(&self, longest: Duration, now: Instant) -> bool {
        self.last_release_ms.is_some_and(|it| self.clock_ms(now) - it < longest.as_millis() as i64)
    }

    pub(super) fn forget_unsent(&mut self) {
        self.unsent = Notes::default();
    }

    /// The notes for a store. They include those of the last one unless that is confirmed.
    pub(super) fn take(&mut self, is_unconfirmed: bool, now: Instant) -> Notes {
        if !is_unconfirmed {
            self.sent = Notes::default();
        }
        self.sent.add(Notes { clock_ms: self.clock_ms(now), ..std::mem::take(&mut self.unsent) });
        if is_unconfirmed {
            self.sent.arrivals.clone_from(&self.arrivals);
        }
        self.sent.clone()
    }

    /// An estimate of its memory, without that of a store.
    pub(super) fn bytes(&self) -> usize {
        self.loaded.bytes() + self.unsent.bytes()
    }

    fn clock_ms(&self, now: Instant) -> i64 {
        self.loaded.clock_ms.saturating_add(now.saturating_since(self.loaded_at).as_millis() as i64)
    }
}
