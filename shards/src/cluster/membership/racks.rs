//! Partitions that are in fewer racks than they could be, because a rack was down or missing when they were placed.
//!
//! A metric counts them. With `rack.repair`, the leader of `__meta` moves their replicas to racks that have been up
//! for five minutes. That is not the default, since it would undo assignments that an operator has chosen. The
//! balancer always spreads those that nobody has chosen (`balancer/completion.rs`).

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::{Assignment, GroupId, Image, NodeId, Partition};
use rt::Instant;

use crate::cluster::placement::{Budget, Racks, Spread};
use crate::shard::controller::submission;
use crate::shard::nodes::view::NodeView;
use crate::shard::Broker;

/// Between two looks at the image.
const INTERVAL: Duration = Duration::from_secs(5);
/// For so long a node must have been up before it gets such a replica.
const SETTLED_AFTER: Duration = Duration::from_secs(300);

/// The partitions that could be in more racks, or have most replicas in one.
pub(crate) fn concentrated(image: &Image) -> impl Iterator<Item = &Partition> {
    let racks = Racks::of(image);
    let all = racks.count(&image.staying().map(|broker| broker.id).collect::<Vec<_>>());
    let has_racks = !racks.is_empty();
    let partitions = image.topics().filter(move |_| has_racks).flat_map(|topic| &topic.partitions);
    partitions.filter(move |partition| racks.is_concentrated(&partition.wanted_nodes(), all))
}

/// Runs on shard 0 for as long as it lives.
pub(crate) async fn follow(broker: Broker) {
    let mut up_since = BTreeMap::<NodeId, Instant>::new();
    loop {
        broker.shard().sleep(INTERVAL).await;
        let (image, now) = (broker.image(), broker.shard().now());
        let since = |node| (node, up_since.get(&node).copied().unwrap_or(now));
        up_since =
            broker.cluster().nodes_that(NodeView::may_receive).into_iter().map(since).collect();
        if !super::decides(&broker) {
            continue;
        }
        let up_for = up_since.iter().map(|(node, at)| (*node, broker.nodes().observed(*at, now)));
        let settled = settled(&image, &up_for.collect());
        if repairs(&image, &settled, Budget::default()).is_empty() {
            continue;
        }
        let budget = Budget::measure(&broker, concentrated(&image).map(|it| it.group).collect());
        let budget = budget.await;
        let partitions = repairs(&broker.image(), &settled, budget);
        let count = partitions.len();
        if count > 0 && submission::reassign(&broker, partitions).await.is_ok() {
            tracing::info!("{count} partitions get replicas in racks that have too few of them");
        }
    }
}

/// The first node of a rack that returns would get all its replicas. So it waits for the others, at most as long again.
fn settled(image: &Image, up_for: &BTreeMap<NodeId, Duration>) -> Vec<NodeId> {
    let (racks, nodes) = (Racks::of(image), up_for.keys().copied());
    let new = Vec::from_iter(nodes.clone().filter(|node| up_for[node] < SETTLED_AFTER));
    let wait_of = |node| SETTLED_AFTER * if racks.beside(node, &new) == 0 { 1 } else { 2 };
    nodes.filter(|node| up_for[node] >= wait_of(*node)).collect()
}

fn repairs(image: &Image, able: &[NodeId], mut budget: Budget) -> Vec<(GroupId, Assignment)> {
    let mut spread = None;
    let repair = |partition: &Partition| {
        let mut nodes = partition.wanted_nodes();
        let spread = spread.get_or_insert_with(|| Spread::of(image, std::mem::take(&mut budget)));
        spread.widen(partition.group, &mut nodes, able).then_some((partition.group, nodes))
    };
    let settled = concentrated(image).filter(|partition| partition.reassignment.is_none());
    settled.filter_map(repair).take(super::REASSIGNED_PARTITIONS_MAX).collect()
}
