//! One shard of the broker: its handle, its partitions, calls to other shards, and the interface for
//! features.
//!
//! Handlers use the shard through [`Broker`]. `controller` executes changes of the metadata on
//! shard 0, and `placement` opens and closes partitions accordingly.

pub(crate) mod audit;
pub mod broker;
mod budgets;
pub(crate) mod cluster_view;
pub mod controller;
pub(crate) mod coordination;
pub mod disk_failure;
pub(crate) mod disks;
pub(crate) mod expiries;
pub mod feature;
pub mod health;
mod key_refreshes;
pub mod lag;
pub(crate) mod leaders;
pub mod metadata_cache;
pub mod nodes;
pub mod pools;
pub mod positions;
pub mod process;
pub(crate) mod replicas;
pub mod router;
pub mod rpc;
pub mod samples;
pub mod shutdown;
pub(crate) mod start_error;
pub mod stats;
pub mod validators;

pub use broker::{Broker, META_SHARD};
pub use controller::offline;
pub use coordination::{leader_rpc, markers, verification};
pub use disks::returned::set_aside_superseded;
pub use nodes::operator_requests;
pub(crate) use replicas::partition_table;
pub use replicas::{import, placement, storage};
