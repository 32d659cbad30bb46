//! Group configurations (KIP-848, 932, 1071) can be set and are validated, stored and described.
//!
//! Pure functions, any shard.

use metadata::{Configs, POLICY_LEVEL};

use super::definition::{Definition, Effect, Rule, Type};
use super::error::ConfigError;
use super::group_settings::{BACKOFF, BACKOFF_MAX, DELAY, KEY_ORDERING};
use super::layers::{BrokerView, Source, Synonym};
use super::topic::Described;

struct GroupKey {
    definition: Definition,
    /// Smallest and largest value, and the broker keys that Kafka names for them.
    limits: Option<Limits>,
}

struct Limits {
    min: i64,
    min_name: &'static str,
    max: i64,
    max_name: &'static str,
}

const fn limits(
    min: i64,
    min_name: &'static str,
    max: i64,
    max_name: &'static str,
) -> Option<Limits> {
    Some(Limits { min, min_name, max, max_name })
}

/// Kafka lacks these keys, so they are described only if they are set.
const OWN_KEYS: [&str; 4] = [KEY_ORDERING, BACKOFF, BACKOFF_MAX, DELAY];
/// Up to a week, which is the default retention.
const WAIT: Rule = Rule::Between(0, 7 * 24 * 3_600_000);

/// By name.
#[rustfmt::skip]
static GROUP_KEYS: [GroupKey; 25] = [
    row("consumer.assignment.interval.ms", Type::Int, "0", Rule::Between(0, 15_000), None,
        "The minimum interval between assignment updates of the consumer group."),
    row("consumer.heartbeat.interval.ms", Type::Int, "5000", Rule::AtLeast(1),
        limits(5000, "group.consumer.min.heartbeat.interval.ms", 15_000, "group.consumer.max.heartbeat.interval.ms"),
        "The heartbeat interval of the consumer group's members."),
    row("consumer.session.timeout.ms", Type::Int, "45000", Rule::AtLeast(1),
        limits(45_000, "group.consumer.min.session.timeout.ms", 60_000, "group.consumer.max.session.timeout.ms"),
        "The session timeout: a consumer that sends no heartbeat for this long is removed from the group."),
    row("errors.deadletterqueue.copy.record.enable", Type::Boolean, "false", Rule::Any, None,
        "Whether a share group's dead-letter records include the original key, value and headers."),
    row("errors.deadletterqueue.topic.name", Type::String, "", Rule::Any, None,
        "The dead-letter queue topic of a share group."),
    row("share.assignment.interval.ms", Type::Int, "0", Rule::Between(0, 15_000), None,
        "The minimum interval between assignment updates of a share group."),
    row("share.auto.offset.reset", Type::String, "latest", Rule::Any, None,
        "Where a share group starts in a partition: earliest, latest, or by_duration: and an ISO 8601 duration such as PT1H."),
    row("share.delivery.count.limit", Type::Int, "5", Rule::AtLeast(2),
        limits(2, "group.share.min.delivery.count.limit", 10, "group.share.max.delivery.count.limit"),
        "The maximum number of delivery attempts for a record in a share group."),
    row(DELAY, Type::Long, "0", WAIT, None,
        "How long after its arrival a share group first delivers a record, at most 7 days. Kafka lacks this key."),
    row("share.heartbeat.interval.ms", Type::Int, "5000", Rule::AtLeast(1),
        limits(5000, "group.share.min.heartbeat.interval.ms", 15_000, "group.share.max.heartbeat.interval.ms"),
        "The heartbeat interval of a share group's members."),
    row("share.isolation.level", Type::String, "read_uncommitted", Rule::OneOf(&["read_committed", "read_uncommitted"]), None,
        "The transaction isolation level of a share group."),
    row(KEY_ORDERING, Type::Boolean, "false", Rule::Any, None,
        "Whether a share group delivers the records of each key one at a time, in order. Kafka lacks this key."),
    row("share.partition.max.record.locks", Type::Int, "2000", Rule::AtLeast(100),
        limits(100, "group.share.min.partition.max.record.locks", 4000, "group.share.max.partition.max.record.locks"),
        "The maximum number of record locks that a share group holds per partition."),
    row("share.record.lock.duration.ms", Type::Int, "30000", Rule::AtLeast(1000),
        limits(15_000, "group.share.min.record.lock.duration.ms", 60_000, "group.share.max.record.lock.duration.ms"),
        "The duration of a record acquisition lock in a share group."),
    row("share.renew.acknowledge.enable", Type::Boolean, "true", Rule::Any, None,
        "Whether a share group's members can renew record acquisition locks."),
    row(BACKOFF_MAX, Type::Long, "300000", WAIT, None,
        "The wait up to which a share group doubles share.retry.backoff.ms, at most 7 days. Kafka lacks this key."),
    row(BACKOFF, Type::Long, "0", WAIT, None,
        "How long a share group waits before the second delivery of a record, at most 7 days. Each further wait is twice as long. Kafka lacks this key."),
    row("share.session.timeout.ms", Type::Int, "45000", Rule::AtLeast(1),
        limits(45_000, "group.share.min.session.timeout.ms", 60_000, "group.share.max.session.timeout.ms"),
        "The session timeout of a share group's members."),
    row("streams.assignment.interval.ms", Type::Int, "1000", Rule::Between(0, 15_000), None,
        "The minimum interval between assignment updates of a streams group."),
    row("streams.assignor.name", Type::String, "sticky", Rule::Any, None,
        "The task assignor of a streams group."),
    row("streams.heartbeat.interval.ms", Type::Int, "5000", Rule::AtLeast(1),
        limits(5000, "group.streams.min.heartbeat.interval.ms", 15_000, "group.streams.max.heartbeat.interval.ms"),
        "The heartbeat interval of a streams group's members."),
    row("streams.initial.rebalance.delay.ms", Type::Int, "3000", Rule::AtLeast(0), None,
        "How long a new streams group waits for more members before the first rebalance."),
    row("streams.num.standby.replicas", Type::Int, "0", Rule::AtLeast(0),
        limits(0, "0", 2, "group.streams.max.standby.replicas"),
        "The number of standby replicas for each task of a streams group."),
    row("streams.rack.aware.assignment.tags", Type::List, "", Rule::Any, None,
        "The client tags for rack-aware assignment of a streams group's standby tasks."),
    row("streams.session.timeout.ms", Type::Int, "45000", Rule::AtLeast(1),
        limits(45_000, "group.streams.min.session.timeout.ms", 60_000, "group.streams.max.session.timeout.ms"),
        "The session timeout of a streams group's members."),
];

const fn row(
    name: &'static str,
    kind: Type,
    default: &'static str,
    rule: Rule,
    limits: Option<Limits>,
    documentation: &'static str,
) -> GroupKey {
    let effect = match name.as_bytes() {
        b"streams.assignor.name" => Effect::None("the assignor is always sticky"),
        b"streams.rack.aware.assignment.tags" => Effect::None("the assignor ignores tags"),
        _ => Effect::Full,
    };
    let definition = Definition { name, kind, default: Some(default), rule, effect, documentation };
    GroupKey { definition, limits }
}

pub(crate) fn definitions() -> impl ExactSizeIterator<Item = &'static Definition> {
    GROUP_KEYS.iter().map(|key| &key.definition)
}

/// Checks all configurations of a group and returns their canonical texts.
pub fn validate(configs: &Configs, brokers: &BrokerView<'_>) -> Result<Configs, ConfigError> {
    if let Some(name) = configs.keys().find(|name| key(name).is_none()) {
        return Err(ConfigError::UnknownGroupConfig(name.clone()));
    }
    let own = OWN_KEYS.into_iter().find(|name| configs.contains_key(*name));
    if let Some(name) = own.filter(|_| brokers.format_level() < POLICY_LEVEL) {
        return Err(ConfigError::NeedsLevel { name, level: POLICY_LEVEL });
    }
    configs
        .iter()
        .map(|(name, value)| {
            let key = key(name).expect("unknown names were refused above");
            let checked = key.definition.check(value)?;
            check_limits(key, &checked, brokers)?;
            if let Some(why) = super::group_settings::mistake(name, &checked) {
                let (name, why) = (name.clone(), why.to_owned());
                return Err(ConfigError::Value { name, value: checked, why });
            }
            Ok((name.clone(), checked))
        })
        .collect()
}

fn check_limits(
    key: &'static GroupKey,
    value: &str,
    brokers: &BrokerView<'_>,
) -> Result<(), ConfigError> {
    let (Some(limits), Ok(number)) = (&key.limits, value.parse::<i64>()) else { return Ok(()) };
    let (name, (min, max)) = (key.definition.name, limits.on(brokers));
    if !(min..=max).contains(&number) {
        return Err(ConfigError::GroupLimit { name, min, max });
    }
    Ok(())
}

impl Limits {
    fn on(&self, brokers: &BrokerView<'_>) -> (i64, i64) {
        let limit =
            |name, usual| of_broker(brokers, name).and_then(|it| it.parse().ok()).unwrap_or(usual);
        (limit(self.min_name, self.min), limit(self.max_name, self.max))
    }
}

fn key(name: &str) -> Option<&'static GroupKey> {
    GROUP_KEYS.iter().find(|key| key.definition.name == name)
}

/// The effective value of a key that has a number. A stored value outside the broker's limits counts as the nearest limit.
pub(super) fn number(configs: Option<&Configs>, brokers: &BrokerView<'_>, name: &str) -> i32 {
    let key = key(name).expect("only names of the table are asked for");
    let number = match configs.and_then(|it| it.get(name)?.parse::<i64>().ok()) {
        Some(own) => key.limits.as_ref().map_or(Some(own), |limits| {
            let (min, max) = limits.on(brokers);
            Some(own.max(min).min(max))
        }),
        None => of_broker(brokers, &format!("group.{name}")).and_then(|it| it.parse().ok()),
    };
    let number = number.or_else(|| key.definition.default?.parse().ok());
    number.and_then(|it| i32::try_from(it).ok()).unwrap_or_default()
}

/// Describes the keys of a group.
pub(crate) fn describe(configs: &Configs, brokers: &BrokerView<'_>) -> Vec<Described> {
    definitions()
        .filter(|it| !OWN_KEYS.contains(&it.name) || configs.contains_key(it.name))
        .map(|definition| {
            let name = definition.name;
            let synonym = |value: &str, source| Synonym { name, value: value.to_owned(), source };
            let mut synonyms = match super::broker::definition(&format!("group.{name}")) {
                Some(inherited) => brokers.synonyms(&[inherited.name]),
                None => vec![synonym(definition.default.unwrap_or_default(), Source::Default)],
            };
            if let Some(value) = configs.get(name) {
                synonyms.insert(0, synonym(value, Source::Group));
            }
            let Synonym { value, source, .. } = synonyms[0].clone();
            Described { definition, value: Some(value), source, read_only: false, synonyms }
        })
        .collect()
}

pub(super) fn of_broker<'a>(brokers: &BrokerView<'a>, name: &str) -> Option<&'a str> {
    brokers.value(super::broker::definition(name)?)
}
