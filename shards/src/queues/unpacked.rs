//! The batches that a shard's queues have unpacked, so that a record's turn does not cost its batch.
//!
//! Each has only the records that its queue had not finished then. So a batch that was evicted
//! returns smaller. The one that was used longest ago goes first. One instance per shard.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use net::batch::unpacked::Unpacked;

/// An entry takes this much besides its batch.
const ENTRY_BYTES: usize = 200;

/// A queue's id, and the offset after a batch.
type Key = (u64, i64);

#[derive(Default)]
pub(super) struct Cache(RefCell<Entries>);

#[derive(Default)]
struct Entries {
    by_key: BTreeMap<Key, Entry>,
    by_use: BTreeMap<u64, Key>,
    uses: u64,
    bytes: usize,
}

struct Entry {
    base_offset: i64,
    /// `None` if the batch cannot be read.
    batch: Option<Rc<Unpacked>>,
    last_use: u64,
}

impl Cache {
    /// The batch with this offset, if the queue has tried to unpack it.
    pub(crate) fn find(&self, queue: u64, offset: i64) -> Option<Option<Rc<Unpacked>>> {
        let Entries { by_key, by_use, uses, .. } = &mut *self.0.borrow_mut();
        let found = by_key.range_mut((queue, offset.saturating_add(1))..).next();
        let (key, entry) = found.filter(|(key, it)| key.0 == queue && it.base_offset <= offset)?;
        *uses += 1;
        by_use.remove(&std::mem::replace(&mut entry.last_use, *uses));
        by_use.insert(*uses, *key);
        Some(entry.batch.clone())
    }

    /// The new batch stays even if it exceeds the limit.
    pub(crate) fn insert(
        &self,
        queue: u64,
        offsets: Range<i64>,
        batch: Option<Rc<Unpacked>>,
        limit_bytes: usize,
    ) {
        let (mut entries, key) = (self.0.borrow_mut(), (queue, offsets.end));
        entries.remove(key);
        entries.uses += 1;
        let (last_use, base_offset) = (entries.uses, offsets.start);
        let entry = Entry { base_offset, batch, last_use };
        entries.bytes += entry.bytes();
        while let Some((_, &oldest)) =
            entries.by_use.first_key_value().filter(|_| entries.bytes > limit_bytes)
        {
            entries.remove(oldest);
        }
        entries.by_use.insert(last_use, key);
        entries.by_key.insert(key, entry);
    }

    /// Drops the queue's batches below this offset.
    pub(crate) fn forget(&self, queue: u64, end: i64) {
        let mut entries = self.0.borrow_mut();
        while let Some((&key, _)) = entries.by_key.range((queue, i64::MIN)..=(queue, end)).next() {
            entries.remove(key);
        }
    }
}

impl Entries {
    fn remove(&mut self, key: Key) {
        if let Some(entry) = self.by_key.remove(&key) {
            self.by_use.remove(&entry.last_use);
            self.bytes -= entry.bytes();
        }
    }
}

impl Entry {
    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.batch.as_ref().map_or(0, |it| it.size_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_keeps_the_last_used_batches_of_each_queue_within_its_limit() {
        let cache = Cache::default();
        let insert = |queue, base| cache.insert(queue, base..base + 10, None, 3 * ENTRY_BYTES);
        let has = |(queue, offset)| cache.find(queue, offset).is_some();
        [(1, 0), (1, 20), (2, 10)].into_iter().for_each(|(queue, base)| insert(queue, base));
        assert_eq!(
            [(1, 9), (1, 10), (1, 30), (2, 9), (2, 10)].map(has),
            [true, false, false, false, true]
        );
        insert(1, 30);
        assert_eq!([(1, 0), (1, 20), (1, 30), (2, 10)].map(has), [true, false, true, true]);
        cache.forget(1, 39);
        assert_eq!([(1, 0), (1, 30), (2, 10)].map(has), [false, true, true]);
        assert_eq!(cache.0.borrow().bytes, 2 * ENTRY_BYTES);
    }
}
