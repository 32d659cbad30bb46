//! An ordered map by Raft index, for entries that nearly always arrive and leave in order.
//!
//! The newest consecutive entries are in a queue, where appending one and removing the oldest cost
//! no search. Only a replay meets entries out of order; those before a gap are in a tree. Pure.

use std::collections::{BTreeMap, VecDeque};

use crate::types::Index;

/// An empty queue keeps memory for this many entries.
const KEPT_ENTRIES: usize = 4;

#[derive(Debug, Clone)]
pub(crate) struct IndexMap<V> {
    /// All of them precede `newest`.
    older: BTreeMap<Index, V>,
    /// Without gaps, from `start` on.
    newest: VecDeque<V>,
    start: u64,
}

impl<V> Default for IndexMap<V> {
    fn default() -> Self {
        IndexMap { older: BTreeMap::new(), newest: VecDeque::new(), start: 0 }
    }
}

impl<V> IndexMap<V> {
    pub(crate) fn is_empty(&self) -> bool {
        self.newest.is_empty() && self.older.is_empty()
    }

    pub(crate) fn get(&self, index: Index) -> Option<&V> {
        match self.place(index) {
            Some(place) => self.newest.get(place),
            None => self.older.get(&index),
        }
    }

    pub(crate) fn get_mut(&mut self, index: Index) -> Option<&mut V> {
        match self.place(index) {
            Some(place) => self.newest.get_mut(place),
            None => self.older.get_mut(&index),
        }
    }

    pub(crate) fn first(&self) -> Option<(Index, &V)> {
        self.iter().next()
    }

    pub(crate) fn last(&self) -> Option<(Index, &V)> {
        match self.newest.back() {
            Some(value) => Some((Index(self.start + (self.newest.len() as u64 - 1)), value)),
            None => self.older.last_key_value().map(|(index, value)| (*index, value)),
        }
    }

    /// The last entry below `index`.
    pub(crate) fn before(&self, index: Index) -> Option<&V> {
        match self.place(index) {
            Some(place @ 1..) => Some(&self.newest[place.min(self.newest.len()) - 1]),
            _ => self.older.range(..index).next_back().map(|(_, value)| value),
        }
    }

    /// The first entry above `index`.
    pub(crate) fn after(&self, index: Index) -> Option<&V> {
        let older = self.older.range(index.next()..).next().map(|(_, value)| value);
        older.or_else(|| self.newest.get(self.place(index.next()).unwrap_or(0)))
    }

    /// In the order of their indexes.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Index, &V)> {
        let newest = indexes_from(self.start).zip(&self.newest);
        self.older.iter().map(|(index, value)| (*index, value)).chain(newest)
    }

    pub(crate) fn indexes(&self) -> impl Iterator<Item = Index> + '_ {
        self.iter().map(|(index, _)| index)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Returns the entry that had this index.
    pub(crate) fn insert(&mut self, index: Index, value: V) -> Option<V> {
        match self.place(index) {
            Some(place) if place < self.newest.len() => {
                return Some(std::mem::replace(&mut self.newest[place], value));
            }
            Some(place) if place == self.newest.len() => {}
            Some(_) => self.older.extend(indexes_from(self.start).zip(self.newest.drain(..))),
            None if self.last().is_none_or(|(last, _)| last < index) => {}
            None => return self.older.insert(index, value),
        }
        self.start = index.0 - self.newest.len() as u64;
        self.newest.push_back(value);
        None
    }

    /// Removes the first entry if its index is at most `up_to`.
    pub(crate) fn pop_up_to(&mut self, up_to: Index) -> Option<V> {
        if let Some(first) = self.older.first_entry() {
            return (*first.key() <= up_to).then(|| first.remove());
        }
        self.place(up_to)?;
        self.start = self.start.saturating_add(1);
        self.newest.pop_front()
    }

    /// Removes the last entry if its index is at least `from`.
    pub(crate) fn pop_from(&mut self, from: Index) -> Option<V> {
        self.last().filter(|(last, _)| *last >= from)?;
        self.newest.pop_back().or_else(|| Some(self.older.pop_last()?.1))
    }

    /// Releases memory that only a busy replica needs.
    pub(crate) fn release_memory(&mut self) {
        self.newest.shrink_to(KEPT_ENTRIES.max(2 * self.newest.len()));
    }

    pub(crate) fn into_entries(self) -> impl Iterator<Item = (Index, V)> {
        self.older.into_iter().chain(indexes_from(self.start).zip(self.newest))
    }

    /// The place that `index` has or would have in `newest`; `None` if it precedes all of them.
    fn place(&self, index: Index) -> Option<usize> {
        self.newest.front()?;
        index.0.checked_sub(self.start).map(|place| usize::try_from(place).unwrap_or(usize::MAX))
    }
}

fn indexes_from(start: u64) -> impl Iterator<Item = Index> {
    (start..=u64::MAX).map(Index)
}

impl<V> FromIterator<(Index, V)> for IndexMap<V> {
    fn from_iter<I: IntoIterator<Item = (Index, V)>>(entries: I) -> Self {
        let mut map = IndexMap::default();
        for (index, value) in entries {
            map.insert(index, value);
        }
        map
    }
}

impl<V: PartialEq> PartialEq for IndexMap<V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<V: Eq> Eq for IndexMap<V> {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_behaves_like_a_tree() {
        let mut random = fastrand::Rng::with_seed(1);
        let (mut map, mut tree) = (IndexMap::default(), BTreeMap::new());
        for value in 0..100_000 {
            let index = Index(random.u64(..12));
            let (first, last) = (tree.keys().next().copied(), tree.keys().last().copied());
            match random.u8(..8) {
                0 => assert_eq!(map.insert(index, value), tree.insert(index, value)),
                1 | 2 => {
                    let next = last.map_or(index, Index::next);
                    assert_eq!(map.insert(next, value), tree.insert(next, value));
                }
                3 | 4 => {
                    let gone = first.filter(|first| *first <= index);
                    assert_eq!(map.pop_up_to(index), gone.and_then(|gone| tree.remove(&gone)));
                }
                _ => {
                    let gone = last.filter(|last| *last >= index);
                    assert_eq!(map.pop_from(index), gone.and_then(|gone| tree.remove(&gone)));
                }
            }
            assert!(map.iter().eq(tree.iter().map(|(index, value)| (*index, value))));
            assert_eq!(map.last(), map.iter().last());
            assert_eq!(map.get(index), tree.get(&index));
            assert_eq!(map.get_mut(index), tree.get_mut(&index));
            assert_eq!(map.before(index), tree.range(..index).next_back().map(|it| it.1));
            assert_eq!(map.after(index), tree.range(index.next()..).next().map(|it| it.1));
        }
    }
}
