//! Broker configurations: the operator's settings, changes at run time, and the typed values that
//! the broker uses.
//!
//! [`Settings`] are created once at the start and cloned to every shard. [`BrokerConfig`] is
//! computed from them and an image whenever `Image::broker_configs_version` changes. Pure values,
//! any shard.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::str::FromStr;
use std::time::Duration;

use coordinators::consumer_groups::consumer_protocol::{Assignor, ConsumerConfig};
use coordinators::consumer_groups::OFFSETS_TOPIC;
use coordinators::transactions::runtime::TransactionsConfig;
use coordinators::transactions::TRANSACTIONS_TOPIC;
use metadata::{Configs, Image, NodeId};

use super::broker_table::{BrokerKey, Mode, BROKER_KEYS};
use super::definition::{address_limits, elements, Definition};
use super::error::ConfigError;
use super::layers::{BrokerView, Source, Synonym};
use super::topic::Described;
use super::{balancing, dead_nodes, leader_racks, retention, spare_replicas, topic_rules};

/// What the operator set for this node, under Kafka's names, in canonical form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    node: NodeId,
    pub(super) set: Configs,
    /// The defaults for retention of an earlier start; see `retention.rs`.
    pub(super) remembered: Configs,
    pub(super) has_bucket: bool,
    pub(super) has_registry: bool,
}

impl Settings {
    /// Settings of a node that leaves everything else at its default.
    pub fn new(node: NodeId) -> Settings {
        let id = || node.to_string();
        let set = [("node.id".to_owned(), id()), ("broker.id".to_owned(), id())];
        Settings {
            node,
            set: Configs::from(set),
            remembered: Configs::new(),
            has_bucket: false,
            has_registry: false,
        }
    }

    /// Sets one key (`num.partitions`, `log.dirs`, `advertised.listeners`, ...).
    pub fn with(mut self, name: &str, value: &str) -> Result<Settings, ConfigError> {
        let definition =
            definition(name).ok_or_else(|| ConfigError::UnknownBrokerConfig(name.to_owned()))?;
        self.set.insert(name.to_owned(), definition.check(value)?);
        Ok(self)
    }

    pub fn node(&self) -> NodeId {
        self.node
    }

    /// The rack of this node, if the operator has named one.
    pub fn rack(&self) -> Option<&str> {
        self.set.get("broker.rack").map(String::as_str)
    }

    pub(super) fn set(&self) -> &Configs {
        &self.set
    }
}

/// The current values on this broker. Their names contain the units.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerConfig {
    pub auto_create_topics: bool,
    /// For how long the bucket keeps restore points and deleted data.
    pub backup_history: Duration,
    pub connections_max_idle_ms: i64,
    pub default_replication_factor: i16,
    pub delete_topics: bool,
    pub fetch_max_bytes: u32,
    pub fetch_sessions_max: u32,
    pub group_initial_rebalance_delay_ms: i64,
    pub group_max_session_timeout_ms: i32,
    pub group_max_size: u32,
    pub group_min_session_timeout_ms: i32,
    pub log_retention_check_interval_ms: i64,
    pub connections_max: u32,
    pub connections_per_address_max: u32,
    pub connections_per_address_overrides: BTreeMap<IpAddr, u32>,
    /// New connections a second.
    pub connection_rate_max: u32,
    pub num_partitions: i32,
    pub offset_metadata_max_bytes: u32,
    pub offsets_retention_ms: i64,
    pub offsets_retention_check_interval_ms: i64,
    pub offsets_topic_partitions: i32,
    pub offsets_topic_replication_factor: i16,
    pub producer_id_expiration_ms: i64,
    pub socket_request_max_bytes: u32,
    pub transaction_max_timeout_ms: i32,
    pub transactions: TransactionsConfig,
    pub transactions_topic_partitions: i32,
    pub transactions_topic_replication_factor: i16,
    pub consumers: ConsumerConfig,
    pub cleaner_backoff: Duration,
    pub cleaner_key_map_bytes: u64,
    pub cleaner_bytes_per_s: u64,
}

impl BrokerConfig {
    pub fn resolve(settings: &Settings, image: &Image) -> BrokerConfig {
        let view = BrokerView::new(settings, image);
        let text = |name: &str| {
            let definition = definition(name).expect("only names of the table are asked for");
            let sound = view.value(definition).and_then(|value| definition.check(value).ok());
            sound.or_else(|| definition.default.map(str::to_owned)).unwrap_or_default()
        };
        let long = |name: &str| text(name).parse::<i64>().unwrap_or_default();
        let int = |name: &str| i32::try_from(long(name)).unwrap_or(i32::MAX);
        let short = |name: &str| i16::try_from(long(name)).unwrap_or(i16::MAX);
        let size = |name: &str| u32::try_from(long(name)).unwrap_or_default();
        let time = |name: &str| Duration::from_millis(long(name).max(0) as u64);
        let cleaner_rate = text("log.cleaner.io.max.bytes.per.second")
            .parse::<f64>()
            .ok()
            .filter(|rate| *rate > 0.0);
        BrokerConfig {
            auto_create_topics: text("auto.create.topics.enable") == "true",
            backup_history: Duration::from_millis(retention::history_ms(
                settings,
                image.retention(),
            )),
            connections_max_idle_ms: long("connections.max.idle.ms"),
            default_replication_factor: short("default.replication.factor"),
            delete_topics: text("delete.topic.enable") == "true",
            fetch_max_bytes: size("fetch.max.bytes"),
            fetch_sessions_max: size("max.incremental.fetch.session.cache.slots"),
            group_initial_rebalance_delay_ms: long("group.initial.rebalance.delay.ms"),
            group_max_session_timeout_ms: int("group.max.session.timeout.ms"),
            group_max_size: size("group.max.size"),
            group_min_session_timeout_ms: int("group.min.session.timeout.ms"),
            log_retention_check_interval_ms: long("log.retention.check.interval.ms"),
            connections_max: size("max.connections"),
            connections_per_address_max: size("max.connections.per.ip"),
            connections_per_address_overrides: address_limits(&text(
                "max.connections.per.ip.overrides",
            ))
            .unwrap_or_default(),
            connection_rate_max: size("max.connection.creation.rate"),
            num_partitions: int("num.partitions"),
            offset_metadata_max_bytes: size("offset.metadata.max.bytes"),
            offsets_retention_ms: long("offsets.retention.minutes").saturating_mul(60_000),
            offsets_retention_check_interval_ms: long("offsets.retention.check.interval.ms"),
            offsets_topic_partitions: int("offsets.topic.num.partitions"),
            offsets_topic_replication_factor: short("offsets.topic.replication.factor"),
            producer_id_expiration_ms: long("producer.id.expiration.ms"),
            socket_request_max_bytes: size("socket.request.max.bytes"),
            transaction_max_timeout_ms: int("transaction.max.timeout.ms"),
            transactions: TransactionsConfig {
                timeout_check: time("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
                expiry_check: time("transaction.remove.expired.transaction.cleanup.interval.ms"),
                expiration_ms: long("transactional.id.expiration.ms"),
            },
            transactions_topic_partitions: int("transaction.state.log.num.partitions"),
            transactions_topic_replication_factor: short(
                "transaction.state.log.replication.factor",
            ),
            consumers: consumer_config(|name| text(&format!("group.consumer.{name}"))),
            cleaner_backoff: time("log.cleaner.backoff.ms"),
            cleaner_key_map_bytes: long("log.cleaner.dedupe.buffer.size").max(0) as u64,
            cleaner_bytes_per_s: cleaner_rate.map_or(u64::MAX, |rate| rate as u64),
        }
    }

    /// The numbers of partitions and replicas of a coordinator's topic; `None` for other topics.
    pub(crate) fn internal_topic(&self, name: &str) -> Option<(i32, i16)> {
        match name {
            OFFSETS_TOPIC => {
                Some((self.offsets_topic_partitions, self.offsets_topic_replication_factor))
            }
            TRANSACTIONS_TOPIC => Some((
                self.transactions_topic_partitions,
                self.transactions_topic_replication_factor,
            )),
            _ => None,
        }
    }
}

/// `text` returns the value of `group.consumer.NAME`.
fn consumer_config(text: impl Fn(&str) -> String) -> ConsumerConfig {
    let int = |name| text(name).parse::<i32>().unwrap_or_default();
    let migrates = |direction| [direction, "bidirectional"].contains(&&*text("migration.policy"));
    ConsumerConfig {
        session_timeout_ms: int("session.timeout.ms"),
        heartbeat_interval_ms: int("heartbeat.interval.ms"),
        assignment_interval_ms: int("assignment.interval.ms"),
        max_size: int("max.size") as usize,
        assignors: elements(&text("assignors")).into_iter().filter_map(Assignor::named).collect(),
        upgrades: migrates("upgrade"),
        downgrades: migrates("downgrade"),
    }
}

/// All broker keys, by name.
pub fn definitions() -> impl ExactSizeIterator<Item = &'static Definition> {
    BROKER_KEYS.iter().map(|key| &key.definition)
}

pub fn definition(name: &str) -> Option<&'static Definition> {
    key(name).map(|key| &key.definition)
}

pub(super) fn key(name: &str) -> Option<&'static BrokerKey> {
    BROKER_KEYS
        .binary_search_by(|key| key.definition.name.cmp(name))
        .ok()
        .map(|at| &BROKER_KEYS[at])
}

/// The limit for all moves between the data directories of this broker.
pub(crate) fn directory_move_bytes_per_s(settings: &Settings, image: &Image) -> u64 {
    parsed(settings, image, "replica.alter.log.dirs.io.max.bytes.per.second").unwrap_or(u64::MAX)
}

/// The present value of a key that [`BrokerConfig`] lacks.
pub(crate) fn parsed<T: FromStr>(settings: &Settings, image: &Image, key: &str) -> Option<T> {
    BrokerView::new(settings, image).value(definition(key)?)?.parse().ok()
}

/// Describes every key of this broker; a throttle, or `leader.racks`, only if it is set.
pub(crate) fn describe(view: &BrokerView<'_>) -> Vec<Described> {
    BROKER_KEYS
        .iter()
        .map(|key| {
            let own_chain = [key.definition.name];
            let chain = if key.chain.is_empty() { &own_chain } else { key.chain };
            let synonyms = view.synonyms(chain);
            Described {
                definition: &key.definition,
                value: view.value(&key.definition).map(str::to_owned),
                source: synonyms.first().map_or(Source::Default, |first| first.source),
                read_only: key.mode == Mode::ReadOnly,
                synonyms,
            }
        })
        .filter(Described::is_shown)
        .collect()
}

/// Describes what was set for all brokers, and nothing else.
pub(crate) fn describe_all_brokers(all: &Configs) -> Vec<Described> {
    all.iter()
        .filter_map(|(name, value)| {
            let definition = definition(name)?;
            let source = Source::AllBrokers;
            let synonym = Synonym { name: definition.name, value: value.clone(), source };
            Some(Described {
                definition,
                value: Some(value.clone()),
                source,
                read_only: false,
                synonyms: vec![synonym],
            })
        })
        .collect()
}

/// How Kafka's keys for listeners and plug-ins begin. No request may change such things here.
const NODE_KEYS: [&str; 5] = ["config.providers", "listener.", "metric.reporters", "sasl.", "ssl."];

/// Checks new values of broker keys, for one broker if `one_broker`, else for all.
pub fn validate(changed: &Configs, one_broker: bool) -> Result<Configs, ConfigError> {
    if let Some(name) = changed.keys().find(|name| key(name).is_none()) {
        let is_of_node = NODE_KEYS.iter().any(|prefix| name.starts_with(prefix));
        return Err(match is_of_node {
            true => ConfigError::Static(name.clone()),
            false => ConfigError::UnknownBrokerConfig(name.clone()),
        });
    }
    let names_of = |refused: fn(Mode) -> bool| -> Option<String> {
        let names: Vec<&str> = changed
            .keys()
            .map(String::as_str)
            .filter(|name| key(name).is_some_and(|key| refused(key.mode)))
            .collect();
        (!names.is_empty()).then(|| names.join(", "))
    };
    if let Some(names) = names_of(|mode| matches!(mode, Mode::ReadOnly | Mode::Fixed)) {
        return Err(ConfigError::Static(names));
    }
    for name in [
        leader_racks::KEY,
        dead_nodes::KEY,
        spare_replicas::BROKER_KEY,
        balancing::ENABLE,
        balancing::RATE,
        topic_rules::REPLICAS_MIN,
        topic_rules::PARTITIONS_MAX,
    ] {
        if one_broker && changed.contains_key(name) {
            return Err(ConfigError::AllBrokersOnly(name));
        }
    }
    if !one_broker && let Some(names) = names_of(|mode| mode == Mode::PerBroker) {
        return Err(ConfigError::PerBrokerOnly(names));
    }
    changed
        .iter()
        .map(|(name, value)| {
            let definition = definition(name).expect("unknown names were refused above");
            let checked = definition.check(value).map_err(as_broker_error)?;
            Ok((name.clone(), checked))
        })
        .collect()
}

fn as_broker_error(error: ConfigError) -> ConfigError {
    match error {
        ConfigError::Value { name, value, why } => ConfigError::BrokerValue { name, value, why },
        other => other,
    }
}
