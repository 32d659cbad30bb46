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

/// The limited partitions of one shard, with their produced bytes at the last call.
#[derive(Default)]
pub(crate) struct Throttle(BTreeMap<GroupId, u64>);

impl Throttle {
    /// Lets this shard copy what it may in `time`.
    pub fn allow(&mut self, broker: &Broker, image: &Image, time: Duration) {
        let before = std::mem::take(&mut self.0);
        let copies = Vec::from_iter(
            image.balancing().running(image).filter(|planned| planned.target().is_some()),
        );
        let mut bytes = 0.0;
        for planned in &copies {
            let Some(partition) = broker.partition(planned.group) else { continue };
            let in_sync = broker.in_sync(image, planned.group);
            if !planned.from.iter().all(|node| in_sync.contains(node) && !image.is_leaving(*node)) {
                continue;
            }
            let produced = partition.borrow().traffic().bytes_in.get();
            self.0.insert(planned.group, produced);
            if partition.borrow().is_leader() {
                bytes += rate(broker, image) as f64 * time.as_secs_f64() / copies.len() as f64;
                bytes += before.get(&planned.group).map_or(0, |last| produced.saturating_sub(*last))
                    as f64;
            }
        }
        if !(before.is_empty() && self.0.is_empty()) {
            broker.groups().limit_reads_of(
                BUDGET,
                self.0.keys().copied().collect(),
                bytes.ceil() as u64,
            );
        }
    }
}

pub(super) fn rate(broker: &Broker, image: &Image) -> u64 {
    parsed(&broker.options().settings, image, RATE).unwrap_or(u64::MAX)
}
