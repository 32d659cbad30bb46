//! The replicas on this shard: how they are opened, stored, kept up and compacted.

pub(crate) mod compaction;
pub mod partition_table;
pub mod placement;
pub(crate) mod producer_calls;
pub(crate) mod proof;
pub(crate) mod set_aside;
pub mod storage;
pub(crate) mod synced;
pub(crate) mod throttles;
pub(crate) mod upkeep;
