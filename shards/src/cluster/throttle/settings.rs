//! Which reassignments the rate of `cluster rebalance` covers, and which that of the balancer. Any shard.
//!
//! Each rate holds for all its reassignments together. Neither covers a replica that is re-replicated on its
//! own node, because that partition is short of a copy.

use metadata::balancing::PlannedReassignment;
use metadata::{GroupId, Image};

use super::{Limit, BALANCER_KEY, REBALANCE_KEY};
use crate::cluster::membership::reassignment_throttle::changes_nodes;
use crate::config::balancing::RATE;
use crate::config::broker::parsed;
use crate::shard::Broker;

pub(super) fn of_rebalance(image: &Image) -> Option<Limit> {
    let rate = image.reassignment_bytes_per_second()?;
    let reassigning =
        image.tally().reassigning.iter().filter_map(|group| image.partition_by_group(*group));
    let copying = reassigning.filter(|it| changes_nodes(it.partition)).map(|it| it.partition.group);
    of_reassignments(REBALANCE_KEY, rate, copying.collect())
}

/// A partition that has lost an in-sync replica needs its copies, and a decommission must not wait.
pub(super) fn of_balancer(broker: &Broker, image: &Image) -> Option<Limit> {
    let can_wait = |planned: &&PlannedReassignment| {
        let in_sync = broker.cluster().in_sync(image, planned.group);
        // Nothing is known to be lost while the leader changes.
        let is_whole = |node| in_sync.is_empty() || in_sync.contains(node);
        planned.from.iter().all(|node| is_whole(node) && !image.is_decommissioning(*node))
    };
    let copies = image.balancing().running(image).filter(|planned| planned.target().is_some());
    let limit =
        of_reassignments(BALANCER_KEY, 0, copies.filter(can_wait).map(|it| it.group).collect())?;
    Some(Limit { bytes_per_second: balancer_rate(broker, image), adds_produced: true, ..limit })
}

pub(crate) fn balancer_rate(broker: &Broker, image: &Image) -> u64 {
    parsed(&broker.options().settings, image, RATE).unwrap_or(u64::MAX)
}

fn of_reassignments(key: u32, bytes_per_second: u64, copying: Vec<GroupId>) -> Option<Limit> {
    let (groups, adds_produced) = (copying.clone(), false);
    (!copying.is_empty()).then_some(Limit { key, bytes_per_second, groups, copying, adds_produced })
}
