//! Measures the size and the traffic of all partitions, for the balancer. On shard 0.
//!
//! Traffic is the growth of a leader's counters, averaged over about a minute, so that a burst moves
//! little. Across a change of the leader, a partition keeps its last rate.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::{GroupId, NodeId};
use rt::Instant;

use crate::cluster::placement::automatic::Load;
use crate::shard::pace::Pace;
use crate::shard::{positions, Broker};

const AVERAGED_OVER: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Meter(BTreeMap<GroupId, Reading>);

struct Reading {
    at: Instant,
    leader: Option<NodeId>,
    traffic_bytes: u64,
    rate: f64,
    /// The time that the rate covers.
    covered: Duration,
}

impl Meter {
    /// None if a leader does not respond, because its node would seem to be empty.
    pub async fn measure(&mut self, broker: &Broker) -> Option<BTreeMap<GroupId, Load>> {
        let image = broker.image();
        let groups = Vec::from_iter(
            image.topics().flat_map(|topic| &topic.partitions).map(|partition| partition.group),
        );
        let mut pace = Pace::on(broker.shard());
        let mut leaders = Vec::new();
        for group in &groups {
            leaders.push(broker.leader_of(*group));
            pace.step().await;
        }
        let found =
            positions::at_leaders(broker, &Vec::from_iter(groups.iter().copied().map(Into::into)))
                .await;
        let at = broker.shard().now();
        let mut readings = BTreeMap::new();
        let mut loads = BTreeMap::new();
        for ((group, leader), position) in groups.into_iter().zip(leaders).zip(found) {
            let position = position?;
            // If the leader has changed meanwhile, it is unknown whose counters these are.
            let leader = leader.filter(|node| broker.leader_of(group) == Some(*node));
            let mut reading = Reading {
                at,
                leader,
                traffic_bytes: position.traffic_bytes,
                rate: 0.0,
                covered: Duration::ZERO,
            };
            self.0.get(&group).inspect(|last| reading.follow(last));
            loads
                .insert(group, Load { bytes: position.size_bytes, bytes_per_second: reading.rate });
            readings.insert(group, reading);
            pace.step().await;
        }
        self.0 = readings;
        Some(loads)
    }
}

impl Reading {
    fn follow(&mut self, last: &Reading) {
        (self.rate, self.covered) = (last.rate, last.covered);
        let elapsed = self.at.saturating_since(last.at);
        let is_comparable =
            self.leader.is_some() && self.leader == last.leader && !elapsed.is_zero();
        // A restart resets the counter.
        if let Some(bytes) =
            self.traffic_bytes.checked_sub(last.traffic_bytes).filter(|_| is_comparable)
        {
            let earlier = last.covered.min(AVERAGED_OVER.saturating_sub(elapsed));
            self.covered = earlier + elapsed;
            self.rate =
                (last.rate * earlier.as_secs_f64() + bytes as f64) / self.covered.as_secs_f64();
        }
    }
}
