//! What a group had committed a moment ago. A learner that has so much is only an ordinary delay behind.
//!
//! A number of entries would not do: each of them may be a large batch.

/// A moment lasts between once and twice this number of ticks.
const MOMENT_TICKS: u8 = 5;

#[derive(Default)]
pub(super) struct Recent {
    older: u64,
    newer: u64,
    ticks: u8,
}

impl Recent {
    /// Forgets the past. A group that had no ticks knows none.
    pub(crate) fn since(committed: u64) -> Recent {
        Recent { older: committed, newer: committed, ticks: 0 }
    }

    pub(crate) fn tick(&mut self, committed: u64) {
        self.ticks += 1;
        if self.ticks == MOMENT_TICKS {
            *self = Recent { older: self.newer, newer: committed, ticks: 0 };
        }
    }

    pub(crate) fn committed(&self) -> u64 {
        self.older
    }
}
