//! The records of a window that wait: for a retry, for an earlier record of their key, or for room.
//!
//! They are *parked*: they take no place among the window's runs, so no event visits them. A parked
//! record goes from its key's chain through a timer to `ready`, and skips the steps that it does
//! not need. One that is deleted meanwhile leaves only `ranges`, and is dropped when its turn comes.
//! Pure.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::num::NonZeroU64;
use std::ops::Range;

use rt::Instant;

/// The hash of a record's key. Two keys with one hash are ordered together, which is safe.
pub type Key = NonZeroU64;

/// An offset, and its key if it is ordered.
pub(super) type Entry = (i64, Option<Key>);

/// The memory of an entry in one of the trees, which are at least half full.
const ENTRY_BYTES: usize = 48;

#[derive(Debug, Default)]
pub(super) struct Waiting {
    /// By first offset: the end and the delivery count. Equal neighbours are joined.
    ranges: BTreeMap<i64, (i64, u8)>,
    /// The offsets in `ranges`.
    parked: usize,
    /// The ordered records whose end is not stored. Only the first of each key can be delivered.
    chains: BTreeSet<(Key, i64)>,
    /// Those that have ended, each with the version of the window that says so, ascending.
    ended: VecDeque<(u64, Key, i64)>,
    timers: BTreeSet<(Instant, Entry)>,
    /// They wait only for room.
    ready: BTreeSet<Entry>,
}

/// What waits in a queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Waits {
    /// The records that wait for a time, and those behind them.
    pub records: i64,
    /// The oldest record that holds up others of its key, and their number.
    pub blocker: Option<(i64, i64)>,
    /// The same among the records that do not wait for a retry.
    pub stuck: Option<(i64, i64)>,
}

impl Waiting {
    pub fn len(&self) -> usize {
        self.parked.max(self.entries())
    }

    /// The records that take memory singly. After a load, others are only in `ranges`.
    pub fn entries(&self) -> usize {
        self.chains.len().max(self.timers.len() + self.ready.len())
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn bytes(&self) -> usize {
        let entries = self.ranges.len() + self.chains.len() + self.timers.len() + self.ready.len();
        entries * ENTRY_BYTES
    }

    /// The parked offsets from `from` on, ascending, with their delivery counts.
    pub fn ranges(&self, from: i64) -> impl Iterator<Item = (Range<i64>, u8)> + '_ {
        let first = self.ranges.range(..=from).next_back().filter(|(_, (end, _))| *end > from);
        let all = self.ranges.range(first.map_or(from, |(start, _)| *start)..);
        all.map(move |(start, (end, count))| (from.max(*start)..*end, *count))
    }

    /// The delivery count of a parked record.
    pub fn count_of(&self, offset: i64) -> Option<u8> {
        self.ranges(offset).next().filter(|(it, _)| it.start == offset).map(|(_, count)| count)
    }

    pub fn park(&mut self, mut offsets: Range<i64>, count: u8) {
        self.parked += (offsets.end - offsets.start) as usize;
        if self.ranges.get(&offsets.end).is_some_and(|(_, it)| *it == count) {
            offsets.end = self.ranges.remove(&offsets.end).expect("it was found above").0;
        }
        match self.ranges.range_mut(..offsets.start).next_back() {
            Some((_, before)) if *before == (offsets.start, count) => before.0 = offsets.end,
            _ => drop(self.ranges.insert(offsets.start, (offsets.end, count))),
        }
    }

    /// Returns how many of these offsets were parked.
    pub fn unpark(&mut self, offsets: Range<i64>) -> u64 {
        let before = self.parked;
        while let Some((&start, &(end, count))) =
            self.ranges.range(..offsets.end).next_back().filter(|(_, it)| it.0 > offsets.start)
        {
            self.ranges.remove(&start);
            self.parked -= (end.min(offsets.end) - start.max(offsets.start)) as usize;
            let rests = [start..offsets.start, offsets.end..end];
            let rests = rests.into_iter().filter(|it| !it.is_empty());
            self.ranges.extend(rests.map(|it| (it.start, (it.end, count))));
        }
        (before - self.parked) as u64
    }

    /// Puts a record behind those of its key. Returns whether it is the first.
    pub fn chain(&mut self, key: Key, offset: i64) -> bool {
        self.chains.insert((key, offset));
        self.first_of(key) == Some(offset)
    }

    /// Removes the first record of a key, and returns the next one.
    pub fn unchain(&mut self, key: Key, offset: i64) -> Option<i64> {
        assert_eq!(self.first_of(key), Some(offset), "the records of a key end in order");
        self.chains.remove(&(key, offset));
        self.first_of(key)
    }

    fn first_of(&self, key: Key) -> Option<i64> {
        self.chains.range((key, i64::MIN)..=(key, i64::MAX)).next().map(|(_, offset)| *offset)
    }

    pub fn note_end(&mut self, version: u64, key: Key, offset: i64) {
        self.ended.push_back((version, key, offset));
    }

    pub fn take_stored_end(&mut self, stored: u64) -> Option<(Key, i64)> {
        let (_, key, offset) = *self.ended.front().filter(|(version, ..)| *version <= stored)?;
        self.ended.pop_front();
        Some((key, offset))
    }

    /// The record is ready at this time, or at once.
    pub fn schedule(&mut self, entry: Entry, at: Option<Instant>) {
        match at {
            Some(at) => self.timers.insert((at, entry)),
            None => self.ready.insert(entry),
        };
    }

    /// Makes the due records ready. No timer ends after `latest`, so a lower setting applies at once.
    pub fn advance_time(&mut self, now: Instant, latest: Instant) {
        while let Some(&(_, entry)) = self.timers.last().filter(|(at, _)| *at > latest) {
            self.timers.pop_last();
            self.timers.insert((latest, entry));
        }
        while let Some(&(_, entry)) = self.timers.first().filter(|(at, _)| *at <= now) {
            self.timers.pop_first();
            self.ready.insert(entry);
        }
    }

    /// The records below this offset are deleted, so nothing is to wait for them.
    pub fn drop_below(&mut self, log_start: i64) {
        let deleted = self.timers.iter().map(|(_, entry)| entry).filter(|it| it.0 < log_start);
        self.ready.extend(deleted);
        self.timers.retain(|(_, entry)| entry.0 >= log_start);
        // The first record of a key may be acquired, and its end starts the next one.
        let mut last = None;
        self.chains.retain(|&(key, offset)| last.replace(key) != Some(key) || offset >= log_start);
    }

    pub fn next_timer(&self) -> Option<Instant> {
        self.timers.first().map(|(at, _)| *at)
    }

    pub fn ready(&self) -> usize {
        self.ready.len()
    }

    /// The lowest one.
    pub fn take_ready(&mut self) -> Option<Entry> {
        self.ready.pop_first()
    }

    /// Visits every ordered record.
    pub fn waits(&self) -> Waits {
        let mut waits = Waits { records: self.timers.len() as i64, ..Waits::default() };
        let mut chains = self.chains.iter().peekable();
        while let Some(&(key, first)) = chains.next() {
            let behind = std::iter::from_fn(|| chains.next_if(|it| it.0 == key)).count() as i64;
            if behind == 0 {
                continue;
            }
            let older =
                |it: Option<_>| Some(it.map_or((first, behind), |it| (first, behind).min(it)));
            waits.blocker = older(waits.blocker);
            match self.count_of(first).is_some() && !self.ready.contains(&(first, Some(key))) {
                true => waits.records += behind,
                false => waits.stuck = older(waits.stuck),
            }
        }
        waits
    }
}
