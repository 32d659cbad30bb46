//! The options for monitoring, balancing and logging.

use super::LONG;
use crate::config::declare::{kafka, key};
use crate::config::registry::{Default, Key, Section};
use crate::config::value::Kind;

pub(crate) const KEYS: &[Key] = &[
    key(
        Section::Operations,
        "consumer_lag_series_max",
        Kind::Integer { min: 0, max: 1_000_000 },
        Default::Is("10000"),
        "The maximum number of consumer lag series in /metrics, one per group and partition. \
         Series beyond the limit are omitted and counted. 0 disables the lag series.",
        |config, value| config.broker.consumer_lag_series_max = value.number(),
    ),
    key(
        Section::Operations,
        "partition_series_max",
        Kind::Integer { min: 0, max: LONG },
        Default::Unset("unlimited"),
        "The maximum number of per-partition series in /metrics; each partition has twelve. \
         Node-level totals always include all partitions.",
        |config, value| config.broker.partition_series_max = Some(value.number()),
    ),
    kafka(Section::Operations, "metrics_clients_max"),
    kafka(Section::Operations, "auto_balance_enable"),
    Key {
        kind: Kind::Bytes { min: 1024, max: LONG },
        ..kafka(Section::Operations, "auto_balance_bytes_per_second")
    },
    kafka(Section::Operations, "cordoned_log_dirs"),
    key(
        Section::Operations,
        "kafka_environment",
        Kind::Bool,
        Default::Is("false"),
        "Whether to apply the KAFKA_ environment variables that Kafka's container images use. \
         They override the configuration file; CHRONIK_ variables and flags override them. \
         Unless this is set, a variable about membership, security or retention stops a new node.",
        |config, value| config.kafka_environment = value.flag(),
    ),
    key(
        Section::Operations,
        "conversion_incomplete",
        Kind::Bool,
        Default::Is("false"),
        "Whether this file lacks Kafka settings about membership, security or retention. \
         `config convert` sets it and lists them, and a new node does not start until it is removed.",
        |config, value| config.conversion_incomplete = value.flag(),
    ),
    Key {
        environment: &["RUST_LOG"],
        ..key(
            Section::Operations,
            "log_filter",
            Kind::Text,
            Default::Is("info"),
            "The log level, or a list of filter directives such as `info,chronik_wal=debug`. \
             SIGHUP reloads it from the configuration file.",
            |config, value| config.log_filter = value.text(),
        )
    },
];
