//! Stops acknowledgements early when stopping nodes take the metadata quorum with them. On every shard of every node.
//!
//! No restore point can follow the last one then, so nothing may be acknowledged after its cut. The partitions that lose
//! their majority with those nodes refuse batches at once, as they soon would anyway, and transactions do not commit. All
//! other partitions go on. The hold ends when those nodes have gone, or should have.

use std::time::Duration;

use metadata::NodeId;
use rt::Instant;

use super::Bucket;
use crate::shard::Broker;

/// No stop takes longer.
const HOLD_MAX: Duration = Duration::from_secs(10);
/// For the batches that are in the logs already.
const SETTLE_MAX: Duration = Duration::from_millis(500);
const LOOK_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Hold {
    stopping: Vec<NodeId>,
    /// Those of them that have not been seen to go.
    running: Vec<NodeId>,
    /// A consistent point has been cut during this hold.
    has_point: bool,
    until: Instant,
}

/// Returns when the held partitions have committed what they may have acknowledged.
pub(super) async fn begin(broker: &Broker, bucket: &Bucket, stopping: Vec<NodeId>) {
    let image = broker.image();
    let stays = |node| broker.nodes().is_alive(node) && !stopping.contains(&node);
    let mut held = broker.partition_table().groups();
    held.retain(|group| {
        image.partition_by_group(*group).is_some_and(|found| {
            let staying = found.partition.replicas.iter().filter(|it| stays(it.node)).count();
            staying < found.partition.needed_in_sync(0)
        })
    });
    broker.backlog().hold(held.into_iter().collect());
    let until = broker.shard().now() + HOLD_MAX;
    let hold = Hold { running: stopping.clone(), stopping, has_point: false, until };
    if bucket.hold.replace(Some(hold)).is_none() {
        broker.shard().spawn(release(broker.clone())).detach();
    }
    settle(broker).await;
}

async fn release(broker: Broker) {
    let Some(bucket) = broker.bucket() else { return };
    let is_over = |hold: &mut Hold| {
        hold.running.retain(|node| broker.nodes().is_alive(*node));
        hold.running.is_empty() || hold.until <= broker.shard().now()
    };
    while bucket.hold.borrow_mut().take_if(is_over).is_none() {
        broker.shard().sleep(LOOK_INTERVAL).await;
    }
    broker.backlog().hold(Default::default());
    broker.transactions().resume();
}

/// A cut has only committed batches, but `acks=1` and write caching acknowledge them earlier.
pub(crate) async fn settle(broker: &Broker) {
    let until = broker.shard().now() + SETTLE_MAX;
    for partition in broker.partition_table().partitions() {
        if partition.borrow().is_leader() {
            let committed = partition.borrow_mut().wait_for_appended();
            let _ = broker.shard().timeout_at(until, committed).await;
        }
    }
}

/// To be called when a cut has resumed the commits, before any of them has run.
pub(super) async fn keep_commits_paused(broker: &Broker, bucket: &Bucket) {
    let until = bucket.hold.borrow().as_ref().map(|hold| hold.until);
    if let Some(until) = until {
        broker.transactions().pause(until, Duration::ZERO).await;
    }
}

impl Bucket {
    pub(super) fn note_point_in_hold(&self, stopping: &[NodeId]) {
        if let Some(hold) = self.hold.borrow_mut().as_mut().filter(|it| it.stopping == stopping) {
            hold.has_point = true;
        }
    }

    /// Whether the last point is written, for the stop of this node or, with none, of any.
    pub fn has_last_point(&self, node: Option<NodeId>) -> bool {
        let hold = self.hold.borrow();
        hold.as_ref()
            .is_some_and(|it| it.has_point && node.is_none_or(|id| it.stopping.contains(&id)))
    }
}
