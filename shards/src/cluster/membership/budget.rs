//! Measures the [`Budget`] of a plan. Any shard.
//!
//! The copies that are running count with the bytes that they still lack. Replicas that leave a node free nothing,
//! because they are deleted last. Sizes and free space keep changing, so `overflow.rs` checks the copies as they run.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::{Assignment, GroupId, Image, NodeId, Partition};

use super::decommissioning::partitions_on;
use crate::cluster::placement::Budget;
use crate::shard::disks::headroom::{self, Headroom};
use crate::shard::replicas::replica_states::ReplicaStates;
use crate::shard::Broker;

/// Between two attempts to place the replicas of a node, while there is no space for them.
const RETRY_AFTER: Duration = Duration::from_secs(5);

pub(crate) type Reassignments = Vec<(GroupId, Assignment)>;

/// A new replica that is still being filled.
pub(super) struct Incoming<'a> {
    pub partition: &'a Partition,
    pub node: NodeId,
    pub missing_bytes: u64,
}

impl Budget {
    /// For a plan that places replicas of `groups`.
    pub(crate) async fn measure(broker: &Broker, mut groups: Vec<GroupId>) -> Budget {
        let image = broker.image();
        groups.retain(|group| !image.tally().reassigning.contains(group));
        groups.extend(&image.tally().reassigning);
        Budget::of(broker, &ReplicaStates::of(broker, &image, &groups).await, &groups)
    }

    /// `states` covers `groups`, which include all that are being reassigned.
    pub(crate) fn of(broker: &Broker, states: &ReplicaStates, groups: &[GroupId]) -> Budget {
        let (image, nodes, now) = (broker.image(), broker.nodes(), broker.shard().now());
        let headroom = |node| match nodes.headrooms().is_backing_off(node, now) {
            true => Some((node, Headroom::NONE)),
            false => Some((node, nodes.headroom_of(node)?)),
        };
        let mut headrooms: BTreeMap<_, _> =
            image.brokers().filter_map(|it| headroom(it.id)).collect();
        for copy in copies(&image, states) {
            headrooms
                .entry(copy.node)
                .and_modify(|headroom| *headroom = headroom.after(copy.missing_bytes));
        }
        let size = |group: &GroupId| {
            let replicas = &image.partition_by_group(*group)?.partition.replicas;
            // Waiting does not help if no node can tell the size.
            let is_untold = !replicas.iter().any(|it| nodes.is_alive(it.node));
            Some((*group, states.bytes(*group).or(is_untold.then_some(0))?))
        };
        Budget { headrooms, sizes: groups.iter().filter_map(size).collect() }
    }
}

/// The new replicas that have no vote yet, of the partitions whose size `states` has.
pub(super) fn copies<'a>(image: &'a Image, states: &ReplicaStates) -> Vec<Incoming<'a>> {
    let mut copies = Vec::new();
    for found in
        image.tally().reassigning.iter().filter_map(|group| image.partition_by_group(*group))
    {
        let (partition, group) = (found.partition, found.partition.group);
        let Some(bytes) = states.bytes(group) else { continue };
        let new = partition.wanted().into_iter().filter(|it| partition.is_new(*it));
        for node in new.map(|it| it.node).filter(|it| states.voters(group).all(|v| v.0 != *it)) {
            let copied_bytes = states.report(group, node).map_or(0, |report| report.bytes);
            let missing_bytes = bytes.saturating_sub(copied_bytes);
            copies.push(Incoming { partition, node, missing_bytes });
        }
    }
    copies
}

/// Whether `plan` would take replicas off a node if there were space, and the last attempt is long enough ago.
pub(super) fn is_due(
    broker: &Broker,
    node: NodeId,
    plan: impl Fn(Budget) -> Reassignments,
) -> bool {
    let unplaced = broker.nodes().headrooms().unplaced(node, broker.shard().now());
    unplaced.is_none_or(|age| age >= RETRY_AFTER) && !plan(Budget::default()).is_empty()
}

/// The reassignments of `plan` that fit, planned after the last `await`. If none does, all nodes are told why.
pub(super) async fn plan_off(
    broker: &Broker,
    node: NodeId,
    plan: impl Fn(Budget) -> Reassignments,
) -> Reassignments {
    let groups: Vec<GroupId> = partitions_on(&broker.image(), node).map(|it| it.group).collect();
    let budget = Budget::measure(broker, groups.clone()).await;
    let knows_sizes = groups.iter().all(|group| budget.sizes.contains_key(group));
    let reassignments = plan(budget);
    if reassignments.is_empty() && knows_sizes && !plan(Budget::default()).is_empty() {
        headroom::announce_unplaced(broker, node).await;
    }
    reassignments
}
