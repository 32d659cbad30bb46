//! APIs about the cluster and its brokers, one file each.

pub mod alter_replica_log_dirs;
pub mod api_versions;
pub mod describe_cluster;
pub mod describe_log_dirs;
pub mod describe_quorum;
pub(super) mod telemetry;
pub mod unregister_broker;
pub mod update_features;
