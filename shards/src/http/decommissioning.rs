//! How far the decommissioning of a node is, and what blocks it, for operators. Any shard.

use metadata::{AddressedPartition, NodeId, Partition};

use super::documents::DecommissionProgress;
use crate::api::Admin;
use crate::cluster::membership::decommissioning::partitions_on;
use crate::shard::nodes::view::NodeView;
use crate::shard::Broker;

/// Reasons that are shown.
const REASONS_MAX: usize = 5;

impl DecommissionProgress {
    pub(super) fn of(broker: &Broker, node: NodeId) -> DecommissionProgress {
        let image = broker.image();
        let able = broker.cluster().nodes_that(NodeView::may_receive);
        let mut blocked_by = Vec::new();
        for partition in partitions_on(&image, node) {
            let reason = obstacle(broker, &able, partition, node);
            let Some(reason) = reason.filter(|_| blocked_by.len() < REASONS_MAX) else { continue };
            if let Some(AddressedPartition { topic, number, .. }) =
                image.partition_by_group(partition.group)
            {
                blocked_by.push(format!("partition {number} of topic {} {reason}", topic.name));
            }
        }
        let partitions = partitions_on(&image, node).count();
        let mut staying = broker.nodes().voters(&image);
        staying.retain(|other| !image.is_decommissioning(*other));
        let down: Vec<&NodeId> =
            staying.iter().filter(|other| !broker.nodes().is_alive(**other)).collect();
        // Its vote on the metadata goes only if those that are left can decide without it.
        if partitions == 0 && 2 * down.len() >= staying.len() {
            blocked_by.extend(down.first().map(|down| {
                format!("node {down}, which cannot be reached, votes on the metadata: start it, or remove it first")
            }));
        }
        DecommissionProgress { partitions, blocked_by }
    }
}

/// Why a partition cannot leave a node now.
fn obstacle(
    broker: &Broker,
    able: &[NodeId],
    partition: &Partition,
    node: NodeId,
) -> Option<String> {
    let leader = broker.leadership(partition.group).leader;
    let wanted = partition.wanted_nodes();
    if leader.is_none_or(|leader| !broker.nodes().is_alive(leader)) {
        return Some("has no leader: start the nodes that have its replicas, or run `chronik-server partition recover`".to_owned());
    }
    if wanted.contains(&node) {
        let is_free = able.iter().any(|new| !wanted.contains(new));
        let needs = "has no other node to go to: start one that is down, free space on a full disk, lift a \
                     cordon, or add a node";
        let no_space = broker.nodes().headrooms().unplaced(node, broker.shard().now()).map(|_| {
            "does not fit on another node: enlarge a disk, shorten its retention, or add a node"
        });
        return (!is_free).then_some(needs).or(no_space).map(str::to_owned);
    }
    let down = wanted.iter().find(|new| !broker.nodes().is_alive(**new))?;
    Some(format!("is to be on node {down}, which cannot be reached: start it"))
}
