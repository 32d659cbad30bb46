//! One shard of the broker: its handle, its start and stop, its partitions, and calls to other
//! shards.
//!
//! Handlers use the shard through [`Broker`]. `controller` executes changes of the metadata on
//! shard 0, and `placement` opens and closes partitions accordingly.

pub mod admission;
mod batch_limits;
pub mod broker;
mod clocks;
mod compaction;
pub mod controller;
pub(crate) mod coordinator_log;
mod decided;
pub mod draining;
mod growth;
mod hand_over;
pub mod leader_calls;
pub mod leader_moves;
mod leaderships;
pub mod lifecycle;
pub mod markers;
mod members;
mod node_requests;
pub mod nodes;
pub mod offline;
pub mod orders;
pub mod partition_table;
pub mod placement;
mod producer_calls;
mod pulse;
mod reach;
mod reassignments;
pub mod removal;
pub mod router;
mod start_error;
pub mod stats;
pub mod storage;
mod submission;
pub(crate) mod upkeep;

pub use broker::{Broker, META_SHARD};
