//! Knows the partitions that cannot have changed since the last point of a node that has stopped. On shard 0 of every node.
//!
//! Such a partition has no leader, but the backup has all its records, so later points are consistent without it.
//! It was held until the node had gone (`hold.rs`), and has no majority until the node returns. A node that starts
//! contacts the controller before it serves, so the cluster hears of it. Nothing is stored: after a restart of this node,
//! those partitions make its points inconsistent.

use std::time::Duration;

use backup::Catalog;
use metadata::{Image, NodeId, Partition, TopicId};
use rt::Instant;

use super::{view, Bucket};
use crate::shard::{Broker, META_SHARD};

const LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// These nodes have their last point. Their partitions are held until they have gone, but at most until `until`.
pub(super) fn watch(broker: &Broker, stopping: &[NodeId], until: Instant) {
    for node in stopping.iter().filter(|_| broker.shard().id() == META_SHARD) {
        broker.shard().spawn(follow(broker.clone(), *node, until)).detach();
    }
}

async fn follow(broker: Broker, node: NodeId, until: Instant) {
    let Some(bucket) = broker.bucket() else { return };
    let Ok((catalog, _)) = view::refresh(&broker, bucket, false).await else { return };
    while broker.nodes().is_heard_of(node) {
        if broker.shard().now() >= until {
            return;
        }
        broker.shard().sleep(LOOK_INTERVAL).await;
    }
    // With a later time, the node may have returned and failed in between.
    if broker.shard().now() >= until {
        return;
    }
    bucket.stopped.borrow_mut().insert(node, catalog);
    while !broker.nodes().is_heard_of(node) && broker.image().member(node).is_some() {
        broker.shard().sleep(LOOK_INTERVAL).await;
    }
    bucket.stopped.borrow_mut().remove(&node);
}

impl Bucket {
    /// Whether `catalog` has all records of this partition, because stopped nodes have its majority.
    pub fn has_frozen(
        &self,
        (image, catalog): (&Image, &Catalog),
        key: (TopicId, i32),
        partition: &Partition,
    ) -> bool {
        let stopped = self.stopped.borrow();
        let points =
            Vec::from_iter(partition.replicas.iter().filter_map(|it| stopped.get(&it.node)));
        let lacks_majority = partition.replicas.len() - points.len() < partition.needed_in_sync(0);
        // Otherwise its voters may be others than its replicas.
        let is_settled = partition.moving.is_none() && image.ruler(partition.group).is_none();
        let last = points.iter().max_by_key(|it| it.number()).and_then(|it| it.partition(key));
        // The backup gives up records whose pack is lost, and only a leader uploads them again.
        let is_whole = last
            .zip(catalog.partition(key))
            .is_some_and(|(then, now)| then.end == now.end && now.damaged.is_none());
        lacks_majority && is_settled && is_whole
    }
}
