//! The last offset of each key, in a fixed amount of memory.
//!
//! Like Kafka, it keeps a hash of 128 bits instead of the key. The hash has a secret of its own in
//! each pass, so a client cannot construct a key that replaces another one. It does no I/O.

use rt::Shard;
use siphasher::sip128::SipHasher13;

/// The two halves of a hash, and the offset plus one; 0 there means that the slot is free.
type Slot = [u64; 3];
const SLOTS_MIN: u64 = 16;
const CLEARED_AT_ONCE: usize = 2048;

/// A hash table with linear probing, at most 90% full.
pub(super) struct KeyMap {
    hasher: SipHasher13,
    slots: Vec<Slot>,
    /// How many more keys it takes.
    remaining: usize,
}

impl KeyMap {
    /// A map for `keys` keys, or for as many as fit into `max_bytes`.
    pub(crate) async fn new(shard: &Shard, keys: u64, max_bytes: u64) -> KeyMap {
        let count = (2 * keys).min(max_bytes / size_of::<Slot>() as u64).max(SLOTS_MIN) as usize;
        let hasher = SipHasher13::new_with_key(&shard.entropy());
        // Untouched memory would cost a page fault for each key of a batch, while requests wait.
        let mut slots = Vec::with_capacity(count);
        while slots.len() < count {
            slots.resize(count.min(slots.len() + CLEARED_AT_ONCE), [0; 3]);
            shard.yield_until_idle().await;
        }
        KeyMap { hasher, slots, remaining: count * 9 / 10 }
    }

    /// False if the key is new and the map is full.
    pub(crate) fn insert(&mut self, key: &[u8], offset: i64) -> bool {
        let (at, (high, low)) = self.find(key);
        if self.slots[at][2] == 0 {
            let Some(remaining) = self.remaining.checked_sub(1) else { return false };
            self.remaining = remaining;
        }
        self.slots[at] = [high, low, offset as u64 + 1];
        true
    }

    /// -1 for a key that is not in the map.
    pub(crate) fn last_offset(&self, key: &[u8]) -> i64 {
        self.slots[self.find(key).0][2] as i64 - 1
    }

    /// The key's slot, or the free one that it would take, and its hash.
    fn find(&self, key: &[u8]) -> (usize, (u64, u64)) {
        let hash = self.hasher.hash(key).as_u64();
        let first = (hash.0 % self.slots.len() as u64) as usize;
        let at = (first..self.slots.len()).chain(0..first).find(|at| {
            let [high, low, offset] = self.slots[*at];
            offset == 0 || (high, low) == hash
        });
        (at.expect("some slots are always free"), hash)
    }
}
