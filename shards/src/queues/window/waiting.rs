//! The records of a window that wait: for a retry, for an earlier record of their key, or for space.
//!
//! They are *parked*: they take no place among the window's runs, so no event visits them. A parked
//! record goes from its key's chain through a timer to `ready`, and skips the steps that it does
//! not need. One that is deleted meanwhile leaves only `ranges`, and is dropped when its turn comes.
//! Pure.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::num::NonZeroU64;
use std::ops::Range;
use std::time::Duration;

use rt::Instant;

use super::ranges::{Ranges, ENTRY_BYTES};

/// The hash of a record's key. Two keys with one hash are ordered together, which is safe.
pub(crate) type Key = NonZeroU64;

/// An offset, and its key if it is ordered.
pub(super) type Entry = (i64, Option<Key>);

/// A key whose first record stays for so long is stuck. Any other one is merely busy.
pub(super) const STUCK: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Waiting {
    /// All parked records, with their delivery counts.
    ranges: Ranges<u8>,
    /// The ordered records whose end is not stored. Only the first of each key can be delivered.
    chains: BTreeSet<(Key, i64)>,
    /// The keys with more than one of them.
    lines: BTreeMap<Key, Line>,
    /// The sum over `lines`.
    excused: usize,
    /// Those that have ended, each with the version of the window that says so, ascending.
    ended: VecDeque<(u64, Key, i64)>,
    timers: BTreeSet<(Instant, Entry)>,
    /// They wait only for space.
    ready: BTreeSet<Entry>,
}

/// The records behind the first one of a key. `excused <= length`
#[derive(Debug)]
struct Line {
    length: usize,
    /// How many of them have gathered while the key was stuck. They do not count as busy while it catches up.
    excused: usize,
    moved_at: Instant,
}

/// What waits in a queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Waits {
    /// The records that wait for a time, and those behind them.
    pub records: i64,
    /// The oldest record that holds up others of its key, and their number.
    pub blocker: Option<(i64, i64)>,
    /// The same among the records that do not wait for a retry.
    pub stuck: Option<(i64, i64)>,
}

impl Waiting {
    pub(crate) fn len(&self) -> usize {
        self.ranges.len().max(self.entries())
    }

    /// The records that take memory singly. After a load, others are only in `ranges`.
    pub(crate) fn entries(&self) -> usize {
        self.chains.len().max(self.timers.len() + self.ready.len())
    }

    /// The records that wait neither for a retry nor because their key was stuck.
    pub(crate) fn busy(&self) -> usize {
        self.len().saturating_sub(self.excused + self.timers.len())
    }

    /// The offset after the last parked record, or 0.
    pub(crate) fn end(&self) -> i64 {
        self.ranges.end()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn bytes(&self) -> usize {
        let entries = self.chains.len() + self.timers.len() + self.ready.len() + self.lines.len();
        self.ranges.bytes() + entries * ENTRY_BYTES
    }

    /// The parked offsets from `from` on, ascending, with their delivery counts.
    pub(crate) fn ranges(&self, from: i64) -> impl Iterator<Item = (Range<i64>, u8)> + '_ {
        self.ranges.starting_at(from)
    }

    /// The delivery count of a parked record.
    pub(crate) fn count_of(&self, offset: i64) -> Option<u8> {
        self.ranges(offset).next().filter(|(it, _)| it.start == offset).map(|(_, count)| count)
    }

    pub(crate) fn park(&mut self, offsets: Range<i64>, count: u8) {
        self.ranges.insert(offsets, count);
    }

    /// Returns how many of these offsets were parked.
    pub(crate) fn unpark(&mut self, offsets: Range<i64>) -> u64 {
        self.ranges.remove(offsets)
    }

    /// Puts a record behind those of its key. Returns whether it is the first. One that has waited
    /// at an earlier leader counts as stuck.
    pub(crate) fn chain(
        &mut self,
        (key, offset): (Key, i64),
        is_loaded: bool,
        now: Instant,
    ) -> bool {
        self.chains.insert((key, offset));
        if self.first_of(key) == Some(offset) {
            return true;
        }
        let line = self.lines.entry(key).or_insert(Line { length: 0, excused: 0, moved_at: now });
        line.length += 1;
        if is_loaded || line.is_stuck(now) {
            self.excused += line.excuse();
        }
        false
    }

    /// Removes the first record of a key, and returns the next one.
    pub(crate) fn unchain(&mut self, key: Key, offset: i64, now: Instant) -> Option<i64> {
        assert_eq!(self.first_of(key), Some(offset), "the records of a key end in order");
        self.chains.remove(&(key, offset));
        self.lines.get_mut(&key)?.moved_at = now;
        self.shorten_line(key);
        self.first_of(key)
    }

    fn shorten_line(&mut self, key: Key) {
        let line = self.lines.get_mut(&key).expect("the key has more than one record");
        let excused = line.excused.min(1);
        (line.length, line.excused) = (line.length - 1, line.excused - excused);
        self.excused -= excused;
        if line.length == 0 {
            self.lines.remove(&key);
        }
    }

    pub(crate) fn has_line(&self, key: Key) -> bool {
        self.lines.contains_key(&key)
    }

    /// Visits every key with more than one record.
    pub(crate) fn excuse_stuck(&mut self, now: Instant) {
        let stuck = self.lines.values_mut().filter(|line| line.is_stuck(now));
        self.excused += stuck.map(Line::excuse).sum::<usize>();
    }

    fn first_of(&self, key: Key) -> Option<i64> {
        self.chains.range((key, i64::MIN)..=(key, i64::MAX)).next().map(|(_, offset)| *offset)
    }

    pub(crate) fn note_end(&mut self, version: u64, key: Key, offset: i64) {
        self.ended.push_back((version, key, offset));
    }

    pub(crate) fn take_stored_end(&mut self, stored: u64) -> Option<(Key, i64)> {
        let (_, key, offset) = *self.ended.front().filter(|(version, ..)| *version <= stored)?;
        self.ended.pop_front();
        Some((key, offset))
    }

    /// The record is ready at this time, or at once.
    pub(crate) fn schedule(&mut self, entry: Entry, at: Option<Instant>) {
        match at {
            Some(at) => self.timers.insert((at, entry)),
            None => self.ready.insert(entry),
        };
    }

    /// Makes the due records ready. No timer ends after `latest`, so a lower setting applies at once.
    pub(crate) fn advance_time(&mut self, now: Instant, latest: Instant) {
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
    pub(crate) fn drop_below(&mut self, log_start: i64) {
        let deleted = self.timers.iter().map(|(_, entry)| entry).filter(|it| it.0 < log_start);
        self.ready.extend(deleted);
        self.timers.retain(|(_, entry)| entry.0 >= log_start);
        // The first record of a key may be acquired, and its end starts the next one.
        let mut last = None;
        let is_deleted = |it: &(Key, i64)| last.replace(it.0) == Some(it.0) && it.1 < log_start;
        for (key, offset) in Vec::from_iter(self.chains.iter().copied().filter(is_deleted)) {
            self.chains.remove(&(key, offset));
            self.shorten_line(key);
        }
    }

    pub(crate) fn next_timer(&self) -> Option<Instant> {
        self.timers.first().map(|(at, _)| *at)
    }

    pub(crate) fn ready(&self) -> usize {
        self.ready.len()
    }

    /// The lowest one.
    pub(crate) fn take_ready(&mut self) -> Option<Entry> {
        self.ready.pop_first()
    }

    /// Visits every key with more than one record.
    pub(crate) fn waits(&self) -> Waits {
        let mut waits = Waits { records: self.timers.len() as i64, ..Waits::default() };
        for (&key, line) in &self.lines {
            let (first, behind) = (self.first_of(key).expect("it has a line"), line.length as i64);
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

    /// Checks the invariants, given the ordered records among the window's runs. Returns all
    /// offsets that will get a turn, ascending.
    pub(crate) fn check(&self, mut firsts: Vec<(Key, i64)>) -> Vec<i64> {
        self.ranges.check();
        let scheduled = || self.timers.iter().map(|(_, entry)| entry).chain(&self.ready);
        firsts.extend(scheduled().filter_map(|&(offset, key)| Some((key?, offset))));
        firsts.extend(self.ended.iter().map(|&(_, key, offset)| (key, offset)));
        firsts.sort();
        let (chains, mut lines) = (Vec::from_iter(self.chains.iter().copied()), self.lines.iter());
        let keys = || chains.chunk_by(|a, b| a.0 == b.0);
        assert!(
            keys().map(|it| it[0]).eq(firsts),
            "just the first record of each key has its turn"
        );
        for records in keys().filter(|it| it.len() > 1) {
            let (key, line) = lines.next().expect("the key has a line");
            assert!((*key, line.length) == (records[0].0, records.len() - 1));
            assert!(line.excused <= line.length);
        }
        assert!(lines.next().is_none());
        assert_eq!(self.lines.values().map(|line| line.excused).sum::<usize>(), self.excused);
        let behind = keys().flat_map(|it| &it[1..]).map(|it| it.1);
        let mut all = Vec::from_iter(scheduled().map(|it| it.0).chain(behind));
        all.sort_unstable();
        assert!(all.is_sorted_by(|a, b| a < b), "no record has two turns");
        all
    }
}

impl Line {
    fn is_stuck(&self, now: Instant) -> bool {
        now >= self.moved_at + STUCK
    }

    /// Returns how many more records are excused.
    fn excuse(&mut self) -> usize {
        self.length - std::mem::replace(&mut self.excused, self.length)
    }
}
