//! Knows the partitions that cannot have changed since the last restore point of a node that has stopped. On every shard of every node.
//!
//! Such a partition has no leader, but the backup has all its records, so later restore points are consistent without it.
//! It was held until the node had gone (`hold.rs`), and has no majority until the node returns. No transaction in it commits
//! meanwhile, so none can be in a restore point only in part. A node that starts
//! contacts the controller before it serves, so the cluster hears of it. Nothing is stored: after a restart of this node,
//! those partitions make its restore points inconsistent.

use std::time::Duration;

use backup::{Catalog, PartitionKey};
use metadata::{Image, NodeId, Partition};
use rt::Instant;

use super::{view, Bucket};
use crate::shard::{Broker, META_SHARD};

const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// These nodes have their last restore point. Their partitions are held until they have gone, but at most until `until`.
pub(super) fn watch(broker: &Broker, bucket: &Bucket, stopping: &[NodeId], until: Instant) {
    for node in stopping {
        bucket.stopped.borrow_mut().insert(*node, None);
        broker.shard().spawn(follow(broker.clone(), *node, until)).detach();
    }
}

async fn follow(broker: Broker, node: NodeId, until: Instant) {
    let Some(bucket) = broker.bucket() else { return };
    let (shard, nodes) = (broker.shard(), broker.nodes());
    let restore_point = match shard.id() {
        META_SHARD => Some(view::refresh(&broker, bucket, false).await),
        _ => None,
    };
    while nodes.is_heard_of(node) && shard.now() < until {
        shard.sleep(LOOK_INTERVAL).await;
    }
    // After that time, the partitions may have taken records again.
    if shard.now() < until {
        let catalog = restore_point.and_then(Result::ok).map(|(catalog, _)| catalog);
        bucket.stopped.borrow_mut().insert(node, catalog);
        while !nodes.is_heard_of(node) && broker.image().member(node).is_some() {
            shard.sleep(LOOK_INTERVAL).await;
        }
    }
    bucket.stopped.borrow_mut().remove(&node);
}

impl Bucket {
    /// Whether `catalog` has all records of this partition, because stopped nodes have its majority. `key` is None
    /// for one that the backup does not copy. On shard 0.
    pub(crate) fn has_frozen(
        &self,
        broker: &Broker,
        (image, catalog): (&Image, &Catalog),
        key: Option<PartitionKey>,
        partition: &Partition,
    ) -> bool {
        let stopped = self.stopped.borrow();
        let gone = partition.replicas.iter().filter(|it| !broker.nodes().is_heard_of(it.node));
        let restore_points = Vec::from_iter(gone.filter_map(|it| stopped.get(&it.node)?.as_ref()));
        let lacks_majority =
            partition.replicas.len() - restore_points.len() < partition.needed_in_sync(0);
        // Otherwise its voters may be others than its replicas.
        let is_settled = partition.reassignment.is_none() && image.ruler(partition.group).is_none();
        // The backup gives up records whose pack is lost, and only a leader uploads them again.
        let is_intact = |key| {
            let last =
                restore_points.iter().max_by_key(|it| it.number()).and_then(|it| it.partition(key));
            last.zip(catalog.partition(key))
                .is_some_and(|(then, now)| then.end == now.end && now.corrupt.is_none())
        };
        lacks_majority && is_settled && key.is_none_or(is_intact)
    }
}
