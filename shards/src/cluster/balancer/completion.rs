//! Completes the topics whose placement is provisional, also while balancing is off. On shard 0.
//!
//! The reassignments are steps of the balancer, so they share its throttle, its limits and its reasons to wait.
//! `placement/provisional.rs` plans them.

use metadata::balancing::{BalanceStep, PlannedReassignment};
use metadata::{Command, Image, Topic};

use super::{BalancerState, BalancerStatus};
use crate::cluster::membership::REASSIGNED_PARTITIONS_MAX;
use crate::cluster::placement::provisional::{self, StepLimits};
use crate::cluster::placement::Budget;
use crate::shard::nodes::view::NodeView;
use crate::shard::Broker;

/// Whether there is anything to do. A mark may wait for nodes that never come, and must cost nothing then.
#[derive(Default)]
pub(super) struct Demand {
    /// The version of the image that `has_work` is from.
    version: u64,
    has_work: bool,
}

impl Demand {
    pub(crate) fn has_work(&mut self, image: &Image) -> bool {
        if std::mem::replace(&mut self.version, image.version()) != image.version() {
            self.has_work = provisional::has_work(image);
        }
        self.has_work
    }
}

/// None if no reassignment is possible now.
pub(super) async fn plan(
    broker: &Broker,
    limits: StepLimits,
) -> Option<(BalancerStatus, Vec<PlannedReassignment>)> {
    if !provisional::has_work(&broker.image()) {
        return None;
    }
    let groups = provisional::incomplete_groups(&broker.image());
    let budget = Budget::measure(broker, groups).await;
    let able = broker.cluster().nodes_that(NodeView::may_receive);
    let reassignments = provisional::plan(&broker.image(), &able, budget, limits);
    Some((
        BalancerStatus::new(BalancerState::Moving, &reassignments.first()?.reason),
        reassignments,
    ))
}

/// Removes the marks of the topics that are complete.
pub(super) async fn confirm(broker: &Broker) {
    let image = broker.image();
    // A reassignment can still be cancelled.
    let is_settled = |topic: &&Topic| topic.partitions.iter().all(|it| it.reassignment.is_none());
    let completed =
        provisional::completed(&image).filter(is_settled).take(REASSIGNED_PARTITIONS_MAX);
    let topics = Vec::from_iter(completed.map(|topic| (topic.id, topic.partitions.len() as u32)));
    if topics.is_empty() {
        return;
    }
    let confirmation = Command::Balance(BalanceStep::Confirm { topics });
    if let Err(error) = broker.submit(confirmation).await {
        tracing::debug!("completed topics are still marked as provisional: {error}");
    }
}
