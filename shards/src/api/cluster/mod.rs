//! APIs about the cluster and its brokers, one file each.

pub(crate) mod alter_replica_log_dirs;
pub mod api_versions;
pub(crate) mod describe_cluster;
pub(crate) mod describe_log_dirs;
pub(crate) mod describe_quorum;
pub(super) mod telemetry;
pub(crate) mod unregister_broker;
pub(crate) mod update_features;
