//! Connects the handlers with `cluster/placement`, and checks assignments that clients have chosen.
//!
//! Any shard.

use metadata::{Image, NodeId, Partition, TopicId};
use net::ErrorCode;

use crate::api::admin::Admin;
use crate::api::errors::Refusal;
use crate::cluster::placement::{Placer, TooFewBrokers};

/// The placer for one request, with this node's view of the others.
pub(crate) fn placer<'a>(image: &'a Image, admin: &impl Admin) -> Placer<'a> {
    Placer::new(image, admin.shards(), &|node| admin.is_alive(node), &|node| admin.is_avoided(node))
}

impl From<TooFewBrokers> for Refusal {
    fn from(error: TooFewBrokers) -> Refusal {
        Refusal::new(ErrorCode::InvalidReplicationFactor, error.to_string())
    }
}

/// Checks the replicas that a client chose for one partition, which is `present` in a reassignment.
pub(super) fn check_manual(
    image: &Image,
    nodes: &[NodeId],
    present: Option<&Partition>,
) -> Result<(), Refusal> {
    let refuse = |message: String| Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, message));
    if nodes.is_empty() {
        return refuse(
            "The manual partition assignment includes an empty replica list.".to_owned(),
        );
    }
    let mut sorted = nodes.to_vec();
    sorted.sort_unstable();
    if let Some(twice) = sorted.windows(2).find(|pair| pair[0] == pair[1]) {
        return refuse(format!(
            "The manual partition assignment includes the broker {} more than once.",
            twice[0]
        ));
    }
    if let Some(unknown) = sorted.iter().find(|node| image.broker(**node).is_none()) {
        return refuse(format!(
            "The manual partition assignment includes broker {unknown}, but no such broker is \
             registered."
        ));
    }
    let mut new =
        sorted.iter().filter(|node| !present.is_some_and(|partition| partition.is_on(**node)));
    if let Some(node) = new.find(|node| image.balancing().cordoned.contains(node)) {
        return refuse(format!(
            "The manual partition assignment includes broker {node}, but all its log directories are cordoned."
        ));
    }
    Ok(())
}

/// Tells the balancer to leave the topics of these items alone. This precedes the assignments, so
/// that no crash leaves one of them unmarked. If it fails, those items fail.
pub(super) async fn mark_manual<'a, T: 'a>(
    admin: &impl Admin,
    items: impl Iterator<Item = &'a mut Result<T, Refusal>>,
    manual_topic: impl Fn(&T) -> Option<TopicId>,
) {
    let manual = items.filter_map(|item| Some((manual_topic(item.as_ref().ok()?)?, item)));
    let (topics, items): (Vec<_>, Vec<_>) = manual.unzip();
    if let Err(error) = admin.mark_manual(topics).await {
        let refusal = Refusal::from(error);
        items.into_iter().for_each(|item| *item = Err(refusal.clone()));
    }
}
