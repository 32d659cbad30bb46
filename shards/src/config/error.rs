//! Why a configuration is refused, with Kafka's messages. The handlers map it to an error code.

/// A refused change of a configuration. The messages are Kafka 4.1's, since users search for them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    #[error("The value of {0} would be longer than 32,767 bytes.")]
    TooLong(String),
    /// No topic configuration has this name.
    #[error("Unknown topic config name: {0}")]
    UnknownTopicConfig(String),
    /// No broker configuration has this name. (Kafka accepts any name here and shows it as a secret.)
    #[error("Unknown broker config name: {0}")]
    UnknownBrokerConfig(String),
    /// No group configuration has this name.
    #[error("Unknown group config name: {0}")]
    UnknownGroupConfig(String),
    /// No client metrics configuration has this name.
    #[error("Unknown client metrics configuration: {0}")]
    UnknownClientMetricsConfig(String),
    /// The value does not fit the type or the rule of its key.
    #[error("Invalid value {value} for configuration {name}: {why}")]
    Value { name: String, value: String, why: String },
    /// The same for a broker's key: Kafka uses another error code.
    #[error("Invalid value {value} for configuration {name}: {why}")]
    BrokerValue { name: String, value: String, why: String },
    /// A topic was to be created with keys that have no value.
    #[error("Null value not supported for topic configs: {0}")]
    NullAtCreation(String),
    /// A change sets a key, or appends to it, without a value.
    #[error("Null value not supported for : {0}")]
    Null(String),
    /// A key occurs more than once in the changes of one resource.
    #[error("Error due to duplicate config keys")]
    DuplicateKeys,
    /// APPEND or SUBTRACT on a key whose type is not LIST.
    #[error("Can't {operation} to key {name} because its type is not LIST.")]
    NotAList { operation: &'static str, name: String },
    /// The same for a broker's key.
    #[error("Config value append is not allowed for config key: {0}")]
    BrokerAppend(String),
    /// An alter operation that is none of SET, DELETE, APPEND, SUBTRACT.
    #[error("Unknown config operation {0}.")]
    UnknownOperation(i8),
    /// The two compaction lags contradict each other.
    #[error("conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms ({max})")]
    CompactionLags { min: i64, max: i64 },
    /// The settings of tiered storage contradict each other, or the cluster's level.
    #[error("{0}")]
    InvalidTieredStorage(&'static str),
    /// An older node would not know the key.
    #[error("{name} needs format level {level}: upgrade all nodes, and run `chronik-server cluster upgrade`.")]
    NeedsLevel { name: &'static str, level: u16 },
    /// A broker key on which all brokers must agree.
    #[error("{0} must be the same on all brokers: set it as the default of the cluster, without a broker id.")]
    AllBrokersOnly(&'static str),
    /// The node has no object store.
    #[error("Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage.")]
    TieredStorage,
    /// Broker keys that are read at start only; comma-separated.
    #[error("Cannot update these configs dynamically: [{0}]")]
    Static(String),
    /// Broker keys that can only be set for a single broker.
    #[error("Cannot update these configs at default cluster level, broker id must be specified: Set({0})")]
    PerBrokerOnly(String),
    /// A value of a group's key is outside the broker's limits.
    #[error("{name} must be in the range {min} to {max} inclusive.")]
    GroupLimit { name: &'static str, min: i64, max: i64 },
    /// An interval of client metrics is out of range.
    #[error(
        "Invalid value {0} for interval.ms, interval must be between 100 and 3600000 (1 hour)"
    )]
    MetricsInterval(i64),
    /// A client metrics pattern without a known field name.
    #[error("Illegal client matching pattern: {0}")]
    MetricsMatch(String),
}
