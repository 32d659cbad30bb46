//! A set of offsets with a value for each, which costs memory only for each range of equal values.
//!
//! It holds the records that are parked outside the runs of a window. Pure.

use std::collections::BTreeMap;
use std::ops::Range;

/// The memory of an entry in a tree, which is at least half full.
pub(super) const ENTRY_BYTES: usize = 48;

#[derive(Debug)]
pub(super) struct Ranges<T> {
    /// By first offset: the end and the value. Equal neighbours are joined.
    entries: BTreeMap<i64, (i64, T)>,
    /// The offsets in `entries`.
    len: usize,
}

impl<T> Default for Ranges<T> {
    fn default() -> Ranges<T> {
        Ranges { entries: BTreeMap::new(), len: 0 }
    }
}

impl<T: Copy + PartialEq> Ranges<T> {
    /// The number of offsets.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The offset after the last one, or 0.
    pub(crate) fn end(&self) -> i64 {
        self.entries.last_key_value().map_or(0, |(_, (end, _))| *end)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.entries.len() * ENTRY_BYTES
    }

    /// The offsets from `from` on, ascending.
    pub(crate) fn starting_at(&self, from: i64) -> impl Iterator<Item = (Range<i64>, T)> + '_ {
        let first = self.entries.range(..=from).next_back().filter(|(_, (end, _))| *end > from);
        let all = self.entries.range(first.map_or(from, |(start, _)| *start)..);
        all.map(move |(start, (end, value))| (from.max(*start)..*end, *value))
    }

    /// It must have none of these offsets yet.
    pub(crate) fn insert(&mut self, mut offsets: Range<i64>, value: T) {
        self.len += (offsets.end - offsets.start) as usize;
        if self.entries.get(&offsets.end).is_some_and(|(_, it)| *it == value) {
            offsets.end = self.entries.remove(&offsets.end).expect("it was found above").0;
        }
        match self.entries.range_mut(..offsets.start).next_back() {
            Some((_, before)) if *before == (offsets.start, value) => before.0 = offsets.end,
            _ => drop(self.entries.insert(offsets.start, (offsets.end, value))),
        }
    }

    /// Returns how many of these offsets it had.
    pub(crate) fn remove(&mut self, offsets: Range<i64>) -> u64 {
        let before = self.len;
        while let Some((&start, &(end, value))) =
            self.entries.range(..offsets.end).next_back().filter(|(_, it)| it.0 > offsets.start)
        {
            self.entries.remove(&start);
            self.len -= (end.min(offsets.end) - start.max(offsets.start)) as usize;
            let rests = [start..offsets.start, offsets.end..end];
            let rests = rests.into_iter().filter(|it| !it.is_empty());
            self.entries.extend(rests.map(|it| (it.start, (it.end, value))));
        }
        (before - self.len) as u64
    }

    /// # Panics
    /// If the number of offsets is wrong.
    pub(crate) fn check(&self) {
        let lengths = self.entries.iter().map(|(start, (end, _))| (end - start) as usize);
        assert_eq!(lengths.sum::<usize>(), self.len);
    }
}
