//! Cancels the reassignments that would fill the disk of a node, whoever has started them. On shard 0.
//!
//! A full node stops following all its partitions, so one copy that does not fit can stop the writes of many. Only new
//! replicas without a vote are given up: they count for no majority, and the old replicas still have every record.
//! A replica that is re-replicated onto its own node has no earlier state to return to, and continues.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use metadata::{Assignment, GroupId, Image, NodeId};
use net::text::counted;

use super::budget::{copies, Incoming, Reassignments};
use super::reassignment_throttle::changes_nodes;
use crate::shard::controller::submission;
use crate::shard::disks::headroom::{Headroom, Margin};
use crate::shard::replicas::replica_states::ReplicaStates;
use crate::shard::Broker;

const INTERVAL: Duration = Duration::from_millis(500);

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    loop {
        broker.shard().sleep(INTERVAL).await;
        let image = broker.image();
        let groups: Vec<GroupId> = image.tally().reassigning.iter().copied().collect();
        let adds = |group: &GroupId| {
            image.partition_by_group(*group).is_some_and(|it| changes_nodes(it.partition))
        };
        if !super::decides(&broker) || !groups.iter().any(adds) {
            continue;
        }
        let states = ReplicaStates::of(&broker, &image, &groups).await;
        let Some((node, reassignments)) = overflow(&broker, &image, &states) else { continue };
        let count = counted(reassignments.len(), "reassignment");
        match submission::reassign(&broker, reassignments).await {
            Ok(_) => {
                broker.nodes().headrooms().back_off(node, broker.shard().now());
                tracing::warn!(
                    "node {node} has too little free disk space for its new replicas: cancelling {count}; enlarge \
                     its disk, or choose another node"
                );
            }
            Err(error) => tracing::debug!("no reassignment is cancelled yet: {error}"),
        }
    }
}

/// A node whose new replicas do not fit, and the assignments that relieve it. `queried` is the image of `states`.
fn overflow(
    broker: &Broker,
    queried: &Image,
    states: &ReplicaStates,
) -> Option<(NodeId, Reassignments)> {
    let (image, mut by_node) = (broker.image(), BTreeMap::<NodeId, Vec<Incoming<'_>>>::new());
    for copy in copies(queried, states) {
        if copy.missing_bytes > 0 && states.report(copy.partition.group, copy.node).is_some() {
            by_node.entry(copy.node).or_default().push(copy);
        }
    }
    by_node.into_iter().find_map(|(node, mut copies)| {
        let mut headroom = broker.nodes().headroom_of(node)?;
        // While there is space, the replicas that are leaving may be deleted in time.
        if headroom.keeps(Margin::Least) {
            let leaving_bytes = leaving_bytes(queried, states, node);
            headroom = Headroom {
                spare_bytes: headroom.spare_bytes.saturating_add(leaving_bytes),
                ..headroom
            };
        }
        copies.sort_by_key(|copy| Reverse(copy.missing_bytes));
        let mut missing_bytes: u64 = copies.iter().map(|copy| copy.missing_bytes).sum();
        let mut reassignments = Reassignments::new();
        for copy in copies {
            if headroom.after(missing_bytes).keeps(Margin::Least) {
                break;
            }
            if let Some(nodes) = without(broker, &image, states, &copy) {
                missing_bytes -= copy.missing_bytes;
                reassignments.push((copy.partition.group, nodes));
            }
        }
        reassignments.truncate(super::REASSIGNED_PARTITIONS_MAX);
        (!reassignments.is_empty()).then_some((node, reassignments))
    })
}

fn leaving_bytes(image: &Image, states: &ReplicaStates, node: NodeId) -> u64 {
    let reassigning =
        image.tally().reassigning.iter().filter_map(|group| image.partition_by_group(*group));
    let leaving = reassigning.filter(|it| !it.partition.wanted_nodes().contains(&node));
    leaving.filter_map(|it| states.report(it.partition.group, node)).map(|it| it.bytes).sum()
}

/// The nodes of a partition without a new replica. None if that cannot be given up.
fn without(
    broker: &Broker,
    image: &Image,
    states: &ReplicaStates,
    &Incoming { partition, node, .. }: &Incoming<'_>,
) -> Option<Assignment> {
    let (group, reassignment) = (partition.group, partition.reassignment.as_ref()?);
    let is_unchanged = image.partition_by_group(group)?.partition == partition;
    // Only a leader knows that the replica has no vote.
    states.leader(group).filter(|_| is_unchanged && image.ruler(group).is_none())?;
    if reassignment.from.contains(&node) {
        return None;
    }
    // Another new replica that votes may have taken the place of a dead one, so it stays.
    let has_new_voter = states.voters(group).any(|(voter, _)| !reassignment.from.contains(&voter));
    let can_stay = |old: &&NodeId| !reassignment.to.contains(old) && broker.nodes().is_alive(**old);
    let nodes: Assignment = match reassignment.from.iter().find(can_stay).filter(|_| has_new_voter)
    {
        Some(old) => {
            reassignment.to.iter().map(|it| if *it == node { *old } else { *it }).collect()
        }
        None if has_new_voter
            && !reassignment.from.iter().all(|old| broker.nodes().is_alive(*old)) =>
        {
            reassignment.to.iter().copied().filter(|it| *it != node).collect()
        }
        None => reassignment.from.clone(),
    };
    nodes.iter().all(|node| image.broker(*node).is_some()).then_some(nodes)
}
