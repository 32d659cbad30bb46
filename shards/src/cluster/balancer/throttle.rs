//! Limits the copies of the balancer, and only those, to `auto.balance.bytes.per.second`.
//!
//! Each shard takes the share of the partitions that it leads. What producers write to a partition
//! comes on top, since the copy of a busy one would otherwise never end. A partition that has lost
//! an in-sync replica is not limited, because it needs its copies. Nor is one that a decommission
//! waits for.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::{GroupId, Image};

use crate::config::balancing::RATE;
use crate::config::broker::parsed;
use crate::shard::Broker;

/// Its key among the read budgets of the Raft groups. Kafka's throttles have lower ones.
const BUDGET: u32 = u32::MAX;
/// The rate of an interval is granted in slices, because producers would wait behind one burst.
const SLICES: u32 = 8;

#[derive(Default)]
pub(crate) struct Throttle {
    /// The limited partitions of this shard, with their produced bytes at the last call.
    limited: BTreeMap<GroupId, u64>,
    slice_bytes: u64,
}

impl Throttle {
    /// Lets this shard copy what it may in `time`. [`Throttle::sleep`] grants the later slices.
    pub fn allow(&mut self, broker: &Broker, image: &Image, time: Duration) {
        let before = std::mem::take(&mut self.limited);
        let copies = Vec::from_iter(
            image.balancing().running(image).filter(|planned| planned.target().is_some()),
        );
        let mut rate_bytes = 0.0;
        let mut produced_bytes = 0;
        for planned in &copies {
            let Some(partition) = broker.partition(planned.group) else { continue };
            let in_sync = broker.in_sync(image, planned.group);
            if !planned.from.iter().all(|node| in_sync.contains(node) && !image.is_leaving(*node)) {
                continue;
            }
            let produced = partition.borrow().traffic().bytes_in.get();
            self.limited.insert(planned.group, produced);
            if partition.borrow().is_leader() {
                rate_bytes += rate(broker, image) as f64 * time.as_secs_f64() / copies.len() as f64;
                produced_bytes +=
                    before.get(&planned.group).map_or(0, |last| produced.saturating_sub(*last));
            }
        }
        self.slice_bytes = (rate_bytes / f64::from(SLICES)).ceil() as u64;
        if !(before.is_empty() && self.limited.is_empty()) {
            broker.groups().limit_reads_of(
                BUDGET,
                self.limited.keys().copied().collect(),
                self.slice_bytes.saturating_add(produced_bytes),
            );
        }
    }

    /// Waits until the next call of [`Throttle::allow`] is due.
    pub async fn sleep(&self, broker: &Broker, interval: Duration) {
        let began = broker.shard().now();
        for slice in (1..SLICES).filter(|_| self.slice_bytes > 0) {
            broker.shard().sleep_until(began + interval * slice / SLICES).await;
            broker.groups().raise_read_budget(BUDGET, self.slice_bytes);
        }
        broker.shard().sleep_until(began + interval).await;
    }
}

pub(super) fn rate(broker: &Broker, image: &Image) -> u64 {
    parsed(&broker.options().settings, image, RATE).unwrap_or(u64::MAX)
}
