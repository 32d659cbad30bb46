//! What the coordinators of groups and transactions need from the shard: their logs, and RPCs to
//! the leaders of partitions.

pub(crate) mod coordinator_log;
pub(crate) mod elections;
pub mod leader_rpc;
pub(crate) mod lost_markers;
pub mod markers;
pub mod verification;
