//! Measures the size and the sustained traffic of all partitions, for the balancer. On shard 0.
//!
//! Traffic is the growth of a leader's counters in a period. A partition's rate is the median of its
//! last periods, so a burst counts not at all, however large it is, and a lasting change counts fully
//! after a minute. Across a change of the leader, a partition keeps its periods.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use metadata::{GroupId, NodeId};
use rt::{Instant, Yielder};

use crate::cluster::placement::planner::Load;
use crate::shard::{positions, Broker};

/// With less, producers that send a batch every few seconds would seem idle in most periods.
const PERIOD: Duration = Duration::from_secs(10);
/// The number of periods that must reach a rate before it counts. With half, the replay of a few
/// gigabytes would move leaders; with twice as many, a new hot spot would last twice as long.
const SUSTAINED_PERIODS: usize = 6;
const PERIODS_KEPT: usize = 2 * SUSTAINED_PERIODS - 1;
/// A burst can touch two periods, so a new partition has no rate until it has three.
const PERIODS_MIN: usize = 3;

pub(super) struct Meter {
    period: Duration,
    periods_min: usize,
    readings: BTreeMap<GroupId, Reading>,
}

/// The beginning of a partition's current period, and the rates of those before it.
struct Reading {
    at: Instant,
    leader: Option<NodeId>,
    traffic_bytes: u64,
    rates: VecDeque<f32>,
}

impl Meter {
    pub(crate) fn new() -> Meter {
        Meter { period: PERIOD, periods_min: PERIODS_MIN, readings: BTreeMap::new() }
    }

    /// For a dry run: the time between two measurements counts, however short it is.
    pub(crate) fn brief() -> Meter {
        Meter { period: Duration::from_millis(1), periods_min: 1, ..Meter::new() }
    }

    /// None if a leader does not respond, because its node would seem to be empty.
    pub(crate) async fn measure(&mut self, broker: &Broker) -> Option<BTreeMap<GroupId, Load>> {
        let image = broker.image();
        let groups = Vec::from_iter(
            image.topics().flat_map(|topic| &topic.partitions).map(|partition| partition.group),
        );
        let mut yielder = Yielder::in_background(broker.shard());
        let mut leaders = Vec::new();
        for group in &groups {
            leaders.push(broker.cluster().leader_of(*group));
            yielder.step().await;
        }
        let found =
            positions::at_leaders(broker, &Vec::from_iter(groups.iter().copied().map(Into::into)))
                .await;
        let found: Vec<_> = found.into_iter().collect::<Option<_>>()?;
        let (at, mut before) = (broker.shard().now(), std::mem::take(&mut self.readings));
        let mut loads = BTreeMap::new();
        for ((group, leader), position) in groups.into_iter().zip(leaders).zip(found) {
            // If the leader has changed meanwhile, it is unknown whose counters these are.
            let leader = leader.filter(|node| broker.cluster().leader_of(group) == Some(*node));
            let mut reading = Reading {
                at,
                leader,
                traffic_bytes: position.traffic_bytes,
                rates: VecDeque::new(),
            };
            if let Some(last) = before.remove(&group) {
                reading = reading.after(last, self.period);
            }
            let bytes_per_second = reading.sustained(self.periods_min);
            loads.insert(group, Load { bytes: position.size_bytes, bytes_per_second });
            self.readings.insert(group, reading);
            yielder.step().await;
        }
        Some(loads)
    }
}

impl Reading {
    fn after(self, mut last: Reading, period: Duration) -> Reading {
        let elapsed = self.at.saturating_since(last.at);
        let is_comparable = self.leader.is_some() && self.leader == last.leader;
        // A restart resets the counter.
        match self.traffic_bytes.checked_sub(last.traffic_bytes).filter(|_| is_comparable) {
            Some(_) if elapsed < period => return last,
            Some(bytes) => {
                last.rates.truncate(PERIODS_KEPT - 1);
                last.rates.push_front(bytes as f32 / elapsed.as_secs_f32());
            }
            None => {}
        }
        Reading { rates: last.rates, ..self }
    }

    /// Until there are enough periods for the median, this errs on the low side.
    fn sustained(&self, periods_min: usize) -> f64 {
        let mut rates = Vec::from_iter(self.rates.iter().copied());
        rates.sort_by(|left, right| right.total_cmp(left));
        let reached = rates.get(rates.len().clamp(periods_min, SUSTAINED_PERIODS) - 1);
        reached.copied().map_or(0.0, f64::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rate after periods with these rates.
    fn sustained(rates: &[u64]) -> f64 {
        let reading = |periods: u32, traffic_bytes| {
            let at = Instant::ZERO + PERIOD * periods;
            Reading { at, leader: Some(NodeId(1)), traffic_bytes, rates: VecDeque::new() }
        };
        let next = |last: Reading, (periods, rate): (u32, &u64)| {
            reading(periods, last.traffic_bytes + rate * PERIOD.as_secs()).after(last, PERIOD)
        };
        (1..).zip(rates).fold(reading(0, 0), next).sustained(PERIODS_MIN)
    }

    #[test]
    fn a_burst_does_not_count_and_a_lasting_change_does() {
        assert_eq!(sustained(&[9_000, 9_000]), 0.0);
        assert_eq!(sustained(&[9_000, 9_000, 5]), 5.0);
        assert_eq!(sustained(&[&[5; 20][..], &[9_000; 5]].concat()), 5.0);
        assert_eq!(sustained(&[&[5; 20][..], &[9_000; 6]].concat()), 9_000.0);
        assert_eq!(sustained(&[&[9_000; 20][..], &[5; 6]].concat()), 5.0);
    }
}
