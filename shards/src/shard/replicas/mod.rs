//! The replicas on this shard: how they are opened, stored, kept up and compacted.

pub(crate) mod compaction;
pub(crate) mod follower_reads;
pub mod import;
pub(crate) mod keeping;
mod leftovers;
pub(crate) mod partition_table;
pub mod placement;
pub(crate) mod producer_rpcs;
pub(crate) mod proof;
pub(crate) mod replica_states;
pub(crate) mod scrub;
pub(crate) mod set_aside;
pub(crate) mod source;
pub mod storage;
pub(crate) mod synced;
pub(crate) mod time_search;
pub(crate) mod upkeep;
