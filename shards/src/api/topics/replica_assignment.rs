//! Connects the handlers with `cluster/placement`, and checks assignments that clients have chosen.
//!
//! Pure functions, any shard.

use metadata::{Image, NodeId};
use net::ErrorCode;

use crate::api::admin::Admin;
use crate::api::errors::Refusal;
use crate::cluster::placement::{Placer, TooFewBrokers};

/// The placer for one request, with this node's view of the others.
pub(crate) fn placer<'a>(image: &'a Image, admin: &impl Admin) -> Placer<'a> {
    let is_avoided = |node| !admin.has_room(node) || image.stops().maintenance.contains(&node);
    Placer::new(image, admin.shards(), &|node| admin.is_alive(node), &is_avoided)
}

impl From<TooFewBrokers> for Refusal {
    fn from(error: TooFewBrokers) -> Refusal {
        Refusal::new(ErrorCode::InvalidReplicationFactor, error.to_string())
    }
}

/// Checks the replicas that a client chose for one partition.
pub(super) fn check_manual(image: &Image, nodes: &[NodeId]) -> Result<(), Refusal> {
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
    if let Some(stranger) = sorted.iter().find(|node| image.broker(**node).is_none()) {
        return refuse(format!(
            "The manual partition assignment includes broker {stranger}, but no such broker is \
             registered."
        ));
    }
    Ok(())
}
