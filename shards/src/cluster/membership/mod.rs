//! Changes of membership: nodes join and leave `__meta`, and replicas move between nodes.

pub(crate) mod budget;
pub(crate) mod dead_nodes;
pub(crate) mod decommissioning;
pub(crate) mod growth;
pub(crate) mod members;
pub(crate) mod overflow;
pub(crate) mod racks;
pub(crate) mod reassignment_throttle;
pub(crate) mod reassignments;
pub mod removal;
pub(crate) mod standing_by;
pub(crate) mod survival;
mod voters;

use metadata::META_GROUP;

use crate::shard::Broker;

/// The most partitions in one `ReassignPartitions` command, so that it is never too long.
pub(crate) const REASSIGNED_PARTITIONS_MAX: usize = 1_000;

/// Whether this node leads `__meta`, and all its shards have what earlier leaders have committed. On shard 0.
pub fn decides(broker: &Broker) -> bool {
    let status = broker.groups().status(META_GROUP);
    status.is_some_and(|status| status.is_leader && broker.controller().has_published(status.term))
}
