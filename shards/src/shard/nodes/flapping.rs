//! How often other nodes have failed lately. One per shard.
//!
//! With `leader.racks`, all leaders return to one site, and each of its failures stops all writes for a moment. So a
//! node that has failed gets leaderships back later, and later still with each further failure.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use metadata::NodeId;
use rt::Instant;

/// For how long a node must be in sync after its first failure.
const PROBATION: Duration = Duration::from_secs(30);
/// That time doubles at most so often, to eight minutes.
const DOUBLINGS_MAX: u32 = 4;
/// The failures of a node that has been up for so long are forgotten.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(1800);

#[derive(Default)]
pub(crate) struct FlapDetector(RefCell<BTreeMap<NodeId, History>>);

#[derive(Clone, Copy, Default)]
struct History {
    failures: u32,
    /// None while it is down.
    up_since: Option<Instant>,
}

impl FlapDetector {
    pub(crate) fn note_up(&self, node: NodeId, now: Instant) {
        self.0.borrow_mut().entry(node).or_default().up_since.get_or_insert(now);
    }

    /// Only a node that was up can fail. So the nodes of a cluster may start in any order.
    pub(crate) fn note_down(&self, node: NodeId, now: Instant) {
        let mut all = self.0.borrow_mut();
        if let Some(history) = all.get_mut(&node).filter(|it| it.up_since.is_some()) {
            *history = History { failures: history.recent(now) + 1, up_since: None };
        }
    }

    /// For how long a node must be in sync before it leads again. Zero if it has not failed lately.
    pub(crate) fn probation(&self, node: NodeId, now: Instant) -> Duration {
        let failures = self.0.borrow().get(&node).map_or(0, |history| history.recent(now));
        let doubled = |flaps: u32| PROBATION * (1 << flaps.min(DOUBLINGS_MAX));
        failures.checked_sub(1).map_or(Duration::ZERO, doubled)
    }
}

impl History {
    fn recent(&self, now: Instant) -> u32 {
        let is_old = self.up_since.is_some_and(|it| now.saturating_since(it) >= FORGOTTEN_AFTER);
        if is_old {
            0
        } else {
            self.failures
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_probation_doubles_with_each_failure_and_is_forgotten() {
        let (flap_detector, node) = (FlapDetector::default(), NodeId(1));
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        flap_detector.note_down(node, at(0));
        for (time, seconds) in (1..).zip([0, 30, 60, 120, 240, 480, 480]) {
            flap_detector.note_up(node, at(time));
            assert_eq!(flap_detector.probation(node, at(time)).as_secs(), seconds);
            // It is silent, and then refuses connections.
            flap_detector.note_down(node, at(time));
            flap_detector.note_down(node, at(time));
        }
        flap_detector.note_up(node, at(100));
        assert_eq!(flap_detector.probation(node, at(1900)), Duration::ZERO);
        flap_detector.note_down(node, at(1900));
        assert_eq!(flap_detector.probation(node, at(1900)), PROBATION);
    }
}
