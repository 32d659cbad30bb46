//! Configurations as Kafka's clients and tools know them: names, types, defaults, rules, messages.
//!
//! Four kinds of resource: topics ([`topic`]), brokers ([`broker`]), groups ([`group`]) and client
//! metrics ([`client_metrics`]). Each has one table of [`Definition`]s; from it come validation,
//! Describe's responses, the typed values that the broker works with ([`TopicConfig`],
//! [`BrokerConfig`]), the options of the configuration file that are Kafka's ([`file_option()`]) and
//! `docs/reference/kafka-configs.md`, a golden file that also says which configurations have no effect
//! here. What was set lives in `__meta` ([`metadata`]); nothing here keeps state. Pure functions, any
//! shard.

pub mod alter;
pub(crate) mod balancing;
pub mod batches;
pub mod broker;
mod broker_table;
mod bucket;
pub mod client_metrics;
mod console_url;
pub mod dead_nodes;
pub(crate) mod definition;
mod derived;
mod error;
mod file_option;
pub mod group;
pub mod group_settings;
mod kept;
mod layers;
pub mod leader_racks;
mod link_sources;
pub mod options;
mod profile;
pub(crate) mod retention;
pub mod schema_rules;
mod security;
pub(crate) mod spare_replicas;
pub mod timings;
pub mod topic;
pub(crate) mod topic_rules;
mod topic_table;

pub use self::security::{HttpExceptions, ListenerOptions, LoginOptions, SecurityOptions};
pub(crate) use self::topic_table::WRITE_CACHING;
pub use broker::{BrokerConfig, Settings};
pub use bucket::{BucketOptions, ObjectSizes, TieredStorageConfig};
pub use console_url::ConsoleUrl;
pub use definition::{Definition, Effect, Rule, Type};
pub(crate) use derived::{
    groups_config, retention_config, segment_config, ConnectionLimits, ConnectionRefusal,
};
pub use error::ConfigError;
pub use file_option::{file_option, FileOption};
pub use kept::KeptLimits;
pub use layers::{BrokerView, Source, Synonym};
pub(crate) use leader_racks::LeaderRacks;
pub use link_sources::{LinkSource, LinkSources};
pub use options::{
    Acknowledge, Bootstrap, ClusterOptions, DiscoveryOptions, FlushMode, GossipOptions, Method,
    Options, PeerOptions, ReplicaRecoveryOptions, ReplicationOptions, SchemaRegistryOptions,
};
pub use profile::Profile;
pub use timings::Timings;
pub use topic::{CleanupPolicy, Compression, TimestampType, TopicConfig};

#[cfg(test)]
mod tests;
