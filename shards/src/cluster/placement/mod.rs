//! Decides which nodes get the replicas of a partition, and which of them is the preferred leader.
//!
//! Callers say which nodes are able to take replicas and how much headroom they have. Nothing here does
//! I/O or reads a clock, so it runs on any shard. `spread` ranks the nodes for one replica, for new
//! partitions (`new_partitions`) and existing ones (`changes`). `planner` evens out a whole cluster, for
//! `cluster rebalance` and the balancer. `provisional` completes topics that were placed while nodes were
//! missing. A spare replica counts like any other.

mod budget;
mod changes;
mod new_partitions;
pub(crate) mod planner;
pub(crate) mod provisional;
mod spread;
#[cfg(test)]
mod tests;

pub(crate) use budget::Budget;
pub(crate) use new_partitions::{Placer, TooFewBrokers, RECENT_PARTITIONS};
pub(crate) use spread::{Racks, Spread};
