//! The broker: partitions, request handlers, group coordinators, metadata.
//!
//! Lives on every shard of a node; see docs/internals/data-path.md for the life of a produce and of a fetch.

pub mod api;
pub mod backup;
mod cluster;
pub mod config;
pub mod connections;
pub mod fetch;
pub mod http;
pub mod metrics;
pub mod node;
pub mod partition;
mod queues;
pub mod repair;
pub mod shard;

pub use cluster::membership::{decides, removal};
pub use cluster::replica_recovery::replacement;
pub use cluster::{balancer, node_tls, protection, retention, stops};
pub use node::lifecycle;
pub use shard::controller::levels::Release;
pub use shard::controller::offline;
pub use shard::controller::{End, UNTRUSTED};
pub use shard::disk_failure;
pub use shard::nodes::operator_requests;
pub use shard::replicas::storage;
pub use shard::{nodes, Broker, META_SHARD};
pub use {coordinators, log, metadata};
