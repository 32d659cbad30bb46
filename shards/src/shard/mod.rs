//! One shard of the broker: its handle, its start and stop, its partitions, and calls to other
//! shards.
//!
//! Handlers use the shard through [`Broker`]. `controller` executes changes of the metadata on
//! shard 0, and `placement` opens and closes partitions accordingly.

pub mod broker;
pub(crate) mod bucket;
pub mod console;
pub mod controller;
pub(crate) mod coordination;
pub mod disk_failure;
pub(crate) mod disks;
pub mod healing;
pub mod health;
mod key_refreshes;
pub(crate) mod leaders;
pub mod lifecycle;
pub(crate) mod membership;
mod node_requests;
pub mod nodes;
pub(crate) mod replicas;
pub mod router;
mod start_error;
pub mod stats;

pub use broker::{Broker, META_SHARD};
pub use controller::offline;
pub use coordination::{admission, leader_calls, markers};
pub use disks::returned::set_aside_superseded;
pub use leaders::leader_moves;
pub use membership::{draining, removal};
pub use nodes::orders;
pub use replicas::{partition_table, placement, storage};
