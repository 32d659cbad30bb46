//! The tick wheel: which groups need ticks, spread over one tick interval.
//!
//! Groups that need no ticks are not in the wheel and cost nothing: sole voters that lead, and
//! quiesced groups, and fenced ones. While the wheel is empty, no timer runs. Each turn of a slot is one
//! tick for its groups, so ticks that were missed while the shard stalled are not repeated. Pure;
//! the driver chooses the keys.

use std::collections::BTreeSet;

/// The number of slots in one tick interval.
pub const TICK_SLOTS: usize = 8;

/// The groups that need ticks.
#[derive(Debug, Default)]
pub(crate) struct Wheel {
    slots: [BTreeSet<usize>; TICK_SLOTS],
    next: usize,
    members: usize,
}

impl Wheel {
    pub(crate) fn insert(&mut self, key: usize) {
        if self.slots[key % TICK_SLOTS].insert(key) {
            self.members += 1;
        }
    }

    pub(crate) fn remove(&mut self, key: usize) {
        if self.slots[key % TICK_SLOTS].remove(&key) {
            self.members -= 1;
        }
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = usize> + '_ {
        self.slots.iter().flatten().copied()
    }

    pub(crate) fn len(&self) -> usize {
        self.members
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.members == 0
    }

    /// How many slots to turn until one with groups has turned; a whole round if there is none.
    pub(crate) fn slots_to_next(&self) -> usize {
        let is_used = |ahead: &usize| !self.slots[(self.next + ahead - 1) % TICK_SLOTS].is_empty();
        (1..TICK_SLOTS).find(is_used).unwrap_or(TICK_SLOTS)
    }

    /// The groups of the next slot, which tick now. Call this `TICK_SLOTS` times per tick interval.
    pub(crate) fn advance(&mut self) -> Vec<usize> {
        let slot = self.next;
        self.next = (slot + 1) % TICK_SLOTS;
        self.slots[slot].iter().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_member_ticks_once_per_round() {
        let mut wheel = Wheel::default();
        assert!(wheel.is_empty());
        for key in [0, 1, 8, 13] {
            wheel.insert(key);
            wheel.insert(key);
        }
        assert_eq!(wheel.slots_to_next(), 1);
        wheel.remove(1);
        wheel.remove(1);
        let mut ticked: Vec<usize> = (0..TICK_SLOTS).flat_map(|_| wheel.advance()).collect();
        ticked.sort_unstable();
        assert_eq!(ticked, [0, 8, 13]);
        assert_eq!(wheel.advance(), [0, 8]);
        assert_eq!(wheel.slots_to_next(), 5);
        for key in [0, 8, 13] {
            assert!(!wheel.is_empty());
            wheel.remove(key);
        }
        assert!(wheel.is_empty());
    }
}
