//! Stops acknowledgements early in the partitions that lose their majority with stopping nodes. On every shard of every node.
//!
//! No restore point can copy those partitions after the last one, so nothing may be acknowledged there after its cluster snapshot. They
//! refuse batches at once, as they soon would anyway, and no transaction in them begins to commit. If the nodes take the metadata
//! quorum with them, no transaction commits at all. All other partitions go on. The hold ends when those nodes have gone,
//! or should have.

use std::time::Duration;

use metadata::{NodeId, Partition};
use rt::Instant;

use super::Bucket;
use crate::shard::Broker;

/// No stop takes longer.
const HOLD_MAX: Duration = Duration::from_secs(10);
/// For the batches that are in the logs already.
const SETTLE_MAX: Duration = Duration::from_millis(500);
const LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// What the controller tells the nodes about a stop. They send it by its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The hold begins, and the metadata quorum will stay.
    Begins = 0,
    BeginsWithoutQuorum = 1,
    /// A consistent restore point is written, but some node may not have held its partitions.
    HasRestorePoint = 2,
    /// The restore point has all that the held partitions will acknowledge.
    HasFinalRestorePoint = 3,
}

impl Stage {
    pub(super) const ALL: [Stage; 4] = [
        Stage::Begins,
        Stage::BeginsWithoutQuorum,
        Stage::HasRestorePoint,
        Stage::HasFinalRestorePoint,
    ];
}

pub(super) struct Hold {
    stopping: Vec<NodeId>,
    /// Those of them that have not been seen to go.
    running: Vec<NodeId>,
    ends_quorum: bool,
    /// A consistent restore point has had its snapshot taken during this hold.
    has_restore_point: bool,
    until: Instant,
}

/// The beginning returns when the held partitions have committed what they may have acknowledged.
pub(super) async fn take(broker: &Broker, bucket: &Bucket, stopping: Vec<NodeId>, stage: Stage) {
    if matches!(stage, Stage::Begins | Stage::BeginsWithoutQuorum) {
        begin(broker, bucket, stopping, stage == Stage::BeginsWithoutQuorum);
        return settle(broker).await;
    }
    if let Some(hold) = bucket.hold.borrow_mut().as_mut().filter(|it| it.stopping == stopping) {
        hold.has_restore_point = true;
        if stage == Stage::HasFinalRestorePoint && !hold.ends_quorum {
            super::frozen::watch(broker, bucket, &stopping, hold.until);
        }
    }
}

fn begin(broker: &Broker, bucket: &Bucket, stopping: Vec<NodeId>, ends_quorum: bool) {
    let image = broker.image();
    let mut held = broker.partition_table().groups();
    held.retain(|group| {
        let found = image.partition_by_group(*group);
        found
            .is_some_and(|it| loses_majority(broker, it.partition, |node| stopping.contains(&node)))
    });
    broker.backlog().hold(held.into_iter().collect());
    let hold = Hold {
        running: stopping.clone(),
        stopping,
        ends_quorum,
        has_restore_point: false,
        until: broker.shard().now() + HOLD_MAX,
    };
    if bucket.hold.replace(Some(hold)).is_none() {
        broker.shard().spawn(release(broker.clone())).detach();
    }
}

/// Whether too few replicas run once the nodes that `leaves` names have gone.
pub(crate) fn loses_majority(
    broker: &Broker,
    partition: &Partition,
    leaves: impl Fn(NodeId) -> bool,
) -> bool {
    let stays = |node| broker.nodes().is_alive(node) && !leaves(node);
    partition.replicas.iter().filter(|it| stays(it.node)).count() < partition.needed_in_sync(0)
}

async fn release(broker: Broker) {
    let Some(bucket) = broker.bucket() else { return };
    let is_over = |hold: &mut Hold| {
        hold.running.retain(|node| broker.nodes().is_alive(*node));
        hold.running.is_empty() || hold.until <= broker.shard().now()
    };
    let ended = loop {
        if let Some(ended) = bucket.hold.borrow_mut().take_if(is_over) {
            break ended;
        }
        broker.shard().sleep(LOOK_INTERVAL).await;
    };
    broker.backlog().hold(Default::default());
    if ended.ends_quorum {
        broker.transactions().resume();
    }
}

/// A cluster snapshot has only committed batches, but `acks=1` and write caching acknowledge them earlier.
pub(crate) async fn settle(broker: &Broker) {
    let until = broker.shard().now() + SETTLE_MAX;
    for partition in broker.partition_table().partitions() {
        if partition.borrow().is_leader() {
            let committed = partition.borrow_mut().wait_for_appended();
            let _ = broker.shard().timeout_at(until, committed).await;
        }
    }
}

/// To be called when a cluster snapshot has resumed the commits, before any of them has run.
pub(super) async fn keep_commits_paused(broker: &Broker, bucket: &Bucket) {
    let until = bucket.hold.borrow().as_ref().filter(|it| it.ends_quorum).map(|it| it.until);
    if let Some(until) = until {
        broker.transactions().pause(until, Duration::ZERO).await;
    }
}

impl Bucket {
    pub(super) fn is_stopping(&self, node: NodeId) -> bool {
        self.hold.borrow().as_ref().is_some_and(|hold| hold.stopping.contains(&node))
    }

    /// Whether the last restore point is written, for the stop of this node or, with none, of any.
    pub(crate) fn has_last_restore_point(&self, node: Option<NodeId>) -> bool {
        let hold = self.hold.borrow();
        hold.as_ref().is_some_and(|it| {
            it.has_restore_point && node.is_none_or(|id| it.stopping.contains(&id))
        })
    }
}
