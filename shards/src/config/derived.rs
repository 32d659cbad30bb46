//! The settings of segments, retention, consumer groups and connections, derived from the effective
//! configurations of topics and brokers. Those modules do not know Kafka's names. Pure functions,
//! any shard.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use coordinators::consumer_groups::coordinator::GroupsConfig;
use log::{RetentionConfig, SegmentConfig};

use super::{BrokerConfig, TopicConfig};

/// The segment settings in a topic's configuration.
pub(crate) fn segment_config(config: &TopicConfig) -> SegmentConfig {
    SegmentConfig {
        segment_bytes: u64::from(config.segment_bytes),
        segment_ms: match config.cleanup.compact {
            true => config.segment_ms.min(config.compaction.max_lag_ms),
            false => config.segment_ms,
        },
        segment_jitter_ms: config.segment_jitter_ms,
        segment_index_bytes: u64::from(config.segment_index_bytes),
        index_interval_bytes: u64::from(config.index_interval_bytes),
    }
}

/// The retention settings in a topic's configuration.
pub(crate) fn retention_config(config: &TopicConfig) -> RetentionConfig {
    RetentionConfig {
        // A compacted topic keeps the last record of every key, whatever its age.
        delete: config.cleanup.delete,
        retention_ms: config.retention_ms.unwrap_or(-1),
        retention_bytes: config.retention_bytes.map_or(-1, |n| i64::try_from(n).unwrap_or(-1)),
    }
}

/// The settings of the group coordinators in the broker's configuration.
pub(crate) fn groups_config(config: &BrokerConfig) -> GroupsConfig {
    let ms = |ms: i64| Duration::from_millis(u64::try_from(ms).unwrap_or(0));
    GroupsConfig {
        min_session_timeout_ms: config.group_min_session_timeout_ms,
        max_session_timeout_ms: config.group_max_session_timeout_ms,
        initial_rebalance_delay: ms(config.group_initial_rebalance_delay_ms),
        max_size: config.group_max_size as usize,
        offset_metadata_max: config.offset_metadata_max_bytes as usize,
        offsets_retention_ms: config.offsets_retention_ms,
        retention_check_interval: ms(config.offsets_retention_check_interval_ms),
        consumer: config.consumers.clone(),
        ..GroupsConfig::default()
    }
}

/// The current limits of connections, for all shards together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConnectionLimits {
    /// `max.connections`, or fewer if the limit of open files requires it.
    pub total_max: u32,
    /// `max.connections.per.ip`.
    pub per_address_max: u32,
    /// `max.connections.per.ip.overrides`.
    pub overrides: BTreeMap<IpAddr, u32>,
    /// `max.connection.creation.rate`: new connections a second.
    pub rate_max: u32,
}

impl ConnectionLimits {
    pub(crate) fn of_address(&self, address: &IpAddr) -> u32 {
        self.overrides.get(address).copied().unwrap_or(self.per_address_max)
    }
}

/// Why a new connection is closed at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ConnectionRefusal {
    #[error("max.connections = {max} is reached")]
    Total { max: u32 },
    #[error("max.connections.per.ip = {max} is reached")]
    Address { max: u32 },
}
