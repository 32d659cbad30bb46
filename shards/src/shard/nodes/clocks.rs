//! What the clocks of the other nodes show.
//!
//! A leader whose clock is days ahead would take all records and offsets for old, and delete them on every node.
//! So a node whose clock is ahead of most others deletes nothing for its age. One per shard.

use std::cell::RefCell;
use std::collections::BTreeMap;

use metadata::NodeId;
use rt::Instant;

/// Clocks differ by less while somebody sets them.
const TOLERANCE_MS: i64 = 60_000;

#[derive(Default)]
pub(crate) struct Clocks {
    /// What each clock showed when this shard's monotonic clock began.
    told: RefCell<BTreeMap<NodeId, i64>>,
}

impl Clocks {
    /// The clock of another node shows `wall_ms`.
    pub(crate) fn note(&self, node: NodeId, now: Instant, wall_ms: i64) {
        self.told.borrow_mut().insert(node, at_start(now, wall_ms));
    }

    /// By how many milliseconds this node's clock, which shows `wall_ms`, is ahead of the median of its own and those of
    /// live nodes; none if that is little. Of two clocks the one that is ahead is not trusted.
    pub(crate) fn ahead_ms(
        &self,
        now: Instant,
        wall_ms: i64,
        is_alive: impl Fn(NodeId) -> bool,
    ) -> Option<i64> {
        let own = at_start(now, wall_ms);
        let told = self.told.borrow();
        let others = told.iter().filter(|(node, _)| is_alive(**node)).map(|(_, clock)| *clock);
        let mut all: Vec<i64> = others.chain([own]).collect();
        all.sort_unstable();
        let ahead = own.saturating_sub(all[(all.len() - 1) / 2]);
        (ahead > TOLERANCE_MS).then_some(ahead)
    }

    /// What the slowest clock shows, if this node's shows `wall_ms`. Those of dead nodes count too.
    pub(crate) fn slowest_ms(&self, now: Instant, wall_ms: i64) -> i64 {
        let own = at_start(now, wall_ms);
        let slowest = self.told.borrow().values().copied().fold(own, i64::min);
        wall_ms.saturating_sub(own.saturating_sub(slowest))
    }
}

fn at_start(now: Instant, wall_ms: i64) -> i64 {
    wall_ms.saturating_sub((now.as_nanos() / 1_000_000) as i64)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_clock_that_is_ahead_of_most_is_not_trusted() {
        let (start, later) = (Instant::ZERO, Instant::ZERO + Duration::from_secs(100));
        let clocks = Clocks::default();
        let ahead = |wall_ms| clocks.ahead_ms(later, wall_ms, |node| node != NodeId(9));
        assert_eq!(ahead(i64::MAX), None, "there is no other");
        clocks.note(NodeId(2), start, 1_000_000);
        assert_eq!(ahead(1_160_000), None);
        assert_eq!(ahead(1_160_001), Some(60_001));
        assert_eq!(ahead(0), None, "what is young is kept for longer");
        clocks.note(NodeId(3), start, 9_000_000);
        assert_eq!(ahead(5_000_000), None, "it is the one in the middle");
        clocks.note(NodeId(9), start, 1_000_000);
        assert_eq!(ahead(5_000_000), None, "a dead node's clock says nothing");
        assert_eq!(ahead(10_000_000), Some(900_000));
    }
}
