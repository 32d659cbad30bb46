//! Topic configurations: validation, resolution to typed values, and how they are described.
//!
//! Pure functions, any shard. A partition resolves its [`TopicConfig`] when its topic's or the
//! brokers' configuration changes (`Topic::configs_version`, `Image::broker_configs_version`).

use std::sync::Arc;

use log::CompactionConfig;
use metadata::balancing::TOPIC_KEY;
use metadata::Configs;

use super::balancing;
use super::bucket::{self, TieredStorageConfig};
use super::definition::Definition;
use super::error::ConfigError;
use super::layers::{BrokerView, Source, Synonym};
use super::topic_table::{Synonymous, TopicKey, TOPIC_KEYS};
use super::{leader_racks, schema_rules, spare_replicas, topic_rules};

/// A mirror has the effective values of its source, whose defaults may differ. The other keys concern the cluster.
pub const MIRRORED_KEYS: [&str; 14] = [
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
];

/// The effective configuration of a topic, as partitions use it. Times in milliseconds.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicConfig {
    pub cleanup: CleanupPolicy,
    pub compaction: CompactionConfig,
    pub compression: Compression,
    pub index_interval_bytes: u32,
    /// The size of a whole batch, including its 12 bytes of offset and length.
    pub max_message_bytes: u32,
    pub timestamp_type: TimestampType,
    pub timestamp_before_max_ms: i64,
    pub timestamp_after_max_ms: i64,
    /// As configured. If the topic has fewer replicas, all of them must be in sync.
    pub min_insync_replicas: u32,
    /// `None` keeps everything.
    pub retention_bytes: Option<u64>,
    /// `None` keeps everything.
    pub retention_ms: Option<i64>,
    /// At least 1 MiB.
    pub segment_bytes: u32,
    pub segment_ms: i64,
    pub segment_jitter_ms: i64,
    pub segment_index_bytes: u32,
    pub is_backed_up: bool,
    pub tiered_storage: TieredStorageConfig,
    /// No setting: see [`metadata::Image::is_restoring`].
    pub is_restoring: bool,
    /// No setting: the link of which this topic is a mirror.
    pub link: Option<Arc<str>>,
}

impl TopicConfig {
    /// Whether a restore or a link writes the topic's records and moves its log start, instead of clients and retention.
    pub(crate) fn is_imported(&self) -> bool {
        self.is_restoring || self.link.is_some()
    }
}

/// Which records may be deleted. If neither is set, all records are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanupPolicy {
    pub delete: bool,
    /// Records must have keys.
    pub compact: bool,
}

/// The compression of stored batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// As sent by the producer.
    Producer,
    Uncompressed,
    /// -1: the codec's default level.
    Gzip {
        level: i32,
    },
    Snappy,
    Lz4 {
        level: i32,
    },
    Zstd {
        level: i32,
    },
}

/// Whether timestamps are set by the producer or by the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampType {
    CreateTime,
    LogAppendTime,
}

/// One configuration of a topic as it is described to clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Described {
    pub definition: &'static Definition,
    pub value: Option<String>,
    pub source: Source,
    pub read_only: bool,
    /// In the order in which they apply. The first one is the effective value, unless it has
    /// another unit.
    pub synonyms: Vec<Synonym>,
}

/// All topic keys, by name.
pub fn definitions() -> impl ExactSizeIterator<Item = &'static Definition> {
    TOPIC_KEYS.iter().map(|key| &key.definition)
}

pub fn definition(name: &str) -> Option<&'static Definition> {
    key(name).map(|key| &key.definition)
}

fn key(name: &str) -> Option<&'static TopicKey> {
    TOPIC_KEYS.binary_search_by(|key| key.definition.name.cmp(name)).ok().map(|i| &TOPIC_KEYS[i])
}

/// Checks all configurations of a topic together and returns their canonical texts. `before` are those that it has had
/// so far.
pub fn validate(
    configs: &Configs,
    before: &Configs,
    brokers: &BrokerView<'_>,
) -> Result<Configs, ConfigError> {
    let checked = check_all(configs)?;
    leader_racks::check_level(&checked, before, brokers.format_level())?;
    balancing::check_level(&checked, before, brokers.format_level())?;
    topic_rules::check_level(&checked, before, brokers.format_level())?;
    schema_rules::check(&checked, before, brokers)?;
    bucket::check(&checked, before, brokers).map(|()| checked)
}

/// Unknown names are reported before bad values, as Kafka does.
fn check_all(configs: &Configs) -> Result<Configs, ConfigError> {
    if let Some(name) = configs.keys().find(|name| key(name).is_none()) {
        return Err(ConfigError::UnknownTopicConfig(name.clone()));
    }
    let mut checked = Configs::new();
    for (name, value) in configs {
        let definition = definition(name).expect("unknown names were refused above");
        checked.insert(name.clone(), definition.check(value)?);
    }
    check_together(&checked)?;
    Ok(checked)
}

/// Rules between keys. The values are canonical, so they parse.
fn check_together(configs: &Configs) -> Result<(), ConfigError> {
    let number = |name| {
        let set = configs.get(name).map(String::as_str);
        let text = set.or_else(|| definition(name)?.default);
        text.and_then(|text| text.parse::<i64>().ok()).unwrap_or_default()
    };
    let (min, max) = (number("min.compaction.lag.ms"), number("max.compaction.lag.ms"));
    if min > max {
        return Err(ConfigError::CompactionLags { min, max });
    }
    Ok(())
}

/// Describes every key of a topic, by name. Those that Kafka lacks are shown only if they are set, because tools copy
/// the configurations of topics to other clusters.
pub fn describe(configs: &Configs, brokers: &BrokerView<'_>) -> Vec<Described> {
    TOPIC_KEYS
        .iter()
        .map(|key| describe_key(key, configs, brokers))
        .filter(Described::is_shown)
        .collect()
}

/// The effective value of a key.
pub(super) fn value(name: &str, configs: &Configs, brokers: &BrokerView<'_>) -> Option<String> {
    describe_key(key(name)?, configs, brokers).value
}

impl Described {
    pub(super) fn is_shown(&self) -> bool {
        if let Some(is_shown) =
            spare_replicas::is_described(self.definition.name, self.value.as_deref())
        {
            return is_shown;
        }
        let is_ours = [
            TOPIC_KEY,
            "backup.enable",
            leader_racks::KEY,
            super::WRITE_CACHING,
            topic_rules::PROTECTION,
            topic_rules::REPLICAS_MIN,
            topic_rules::PARTITIONS_MAX,
        ]
        .contains(&self.definition.name)
            || schema_rules::is_key(self.definition.name);
        // Kafka omits a throttle that is not set, and Cruise Control waits for that after a deletion.
        let is_throttle = [
            "follower.replication.throttled.rate",
            "leader.replication.throttled.rate",
            "replica.alter.log.dirs.io.max.bytes.per.second",
        ]
        .contains(&self.definition.name);
        !(is_ours || is_throttle) || self.source != Source::Default
    }
}

fn describe_key(key: &'static TopicKey, configs: &Configs, brokers: &BrokerView<'_>) -> Described {
    let definition = &key.definition;
    let mut synonyms: Vec<Synonym> = Vec::new();
    if let Some(value) = configs.get(definition.name) {
        let (name, value) = (definition.name, value.clone());
        synonyms.push(Synonym { name, value, source: Source::Topic });
    }
    let chain: Vec<&'static str> = key.synonyms.iter().map(|s| s.name).collect();
    synonyms.extend(brokers.synonyms(&chain));
    let value = synonyms.first().map(|first| in_topic_unit(first.name, &first.value, key.synonyms));
    let value = value.or_else(|| definition.default.map(str::to_owned));
    let source = synonyms.first().map_or(Source::Default, |first| first.source);
    Described { definition, value, source, read_only: false, synonyms }
}

/// Converts a value in hours or minutes to milliseconds; other values are unchanged.
pub(super) fn in_topic_unit(name: &str, value: &str, chain: &[Synonymous]) -> String {
    let factor = chain.iter().find(|s| s.name == name).map_or(1, |s| s.factor);
    match value.parse::<i64>() {
        // A negative time is "never" in every unit.
        Ok(n) if factor != 1 => if n < 0 { n } else { n.saturating_mul(factor) }.to_string(),
        _ => value.to_owned(),
    }
}

impl TopicConfig {
    /// Only this field of [`TopicConfig::resolve`], which costs much more.
    pub(crate) fn min_insync_replicas(configs: &Configs, brokers: &BrokerView<'_>) -> usize {
        value("min.insync.replicas", configs, brokers).and_then(|it| it.parse().ok()).unwrap_or(1)
    }

    /// Computes the effective configuration of a topic from its own values, those of the brokers,
    /// and the defaults. A stored value that is not valid comes from a newer release and is
    /// ignored.
    pub fn resolve(configs: &Configs, brokers: &BrokerView<'_>) -> TopicConfig {
        let value = |name: &str| -> String {
            let key = key(name).expect("only names of the table are asked for");
            let described = describe_key(key, configs, brokers);
            let sound = described.value.and_then(|v| key.definition.check(&v).ok());
            sound.or_else(|| key.definition.default.map(str::to_owned)).unwrap_or_default()
        };
        let long = |name: &str| value(name).parse::<i64>().unwrap_or_default();
        let int = |name: &str| i32::try_from(long(name)).unwrap_or(i32::MAX);
        let size = |name: &str| u32::try_from(long(name)).unwrap_or_default();
        let policy = value("cleanup.policy");
        let has = |word| super::definition::elements(&policy).contains(&word);
        let is_on = |name: &str| value(name) == "true";
        let local = |name: &str| {
            Some(long(&format!("local.{name}"))).filter(|it| *it != -2).unwrap_or(long(name))
        };
        TopicConfig {
            is_backed_up: is_on("backup.enable"),
            tiered_storage: TieredStorageConfig {
                is_enabled: is_on("remote.storage.enable") && !has("compact"),
                is_paused: is_on("remote.log.copy.disable"),
                deletes_remote: !is_on("remote.storage.enable")
                    && is_on("remote.log.delete.on.disable"),
                local_retention_ms: local("retention.ms"),
                local_retention_bytes: local("retention.bytes"),
            },
            is_restoring: false,
            link: None,
            cleanup: CleanupPolicy { delete: has("delete"), compact: has("compact") },
            compaction: CompactionConfig {
                dirty_ratio: value("min.cleanable.dirty.ratio").parse().unwrap_or_default(),
                min_lag_ms: long("min.compaction.lag.ms"),
                max_lag_ms: long("max.compaction.lag.ms"),
                delete_retention_ms: long("delete.retention.ms"),
                timestamp_after_max_ms: long("message.timestamp.after.max.ms"),
            },
            compression: match value("compression.type").as_str() {
                "uncompressed" => Compression::Uncompressed,
                "gzip" => Compression::Gzip { level: int("compression.gzip.level") },
                "snappy" => Compression::Snappy,
                "lz4" => Compression::Lz4 { level: int("compression.lz4.level") },
                "zstd" => Compression::Zstd { level: int("compression.zstd.level") },
                _ => Compression::Producer,
            },
            index_interval_bytes: size("index.interval.bytes"),
            max_message_bytes: size("max.message.bytes"),
            timestamp_type: match value("message.timestamp.type").as_str() {
                "LogAppendTime" => TimestampType::LogAppendTime,
                _ => TimestampType::CreateTime,
            },
            timestamp_before_max_ms: long("message.timestamp.before.max.ms"),
            timestamp_after_max_ms: long("message.timestamp.after.max.ms"),
            min_insync_replicas: size("min.insync.replicas"),
            retention_bytes: u64::try_from(long("retention.bytes")).ok(),
            retention_ms: Some(long("retention.ms")).filter(|ms| *ms >= 0),
            segment_bytes: size("segment.bytes"),
            segment_ms: long("segment.ms"),
            segment_jitter_ms: long("segment.jitter.ms"),
            segment_index_bytes: size("segment.index.bytes"),
        }
    }
}
