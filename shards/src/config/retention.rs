//! The defaults that decide when records, offsets and tombstones are deleted. Pure; any shard.
//!
//! Each has one value for the cluster, which [`metadata::retention`] derives from the wishes of the
//! members. This file names those settings, and says which value a node applies. It is never one
//! that keeps less than the cluster's.

use metadata::retention::{Retention, Value, Wish, Wishes};
use metadata::{ConfigResource, Configs, Image};

use super::broker::{self, Settings};
use super::definition::elements;
use super::topic::in_topic_unit;
use super::topic_table::TOPIC_KEYS;

/// `object_store.history_ms`, which Kafka lacks.
pub(super) const HISTORY: &str = "object_store.history_ms";
const HISTORY_DEFAULT_MS: &str = "86400000";

/// Which of two values keeps more.
#[derive(Clone, Copy)]
enum Order {
    /// The larger one. A negative one is unlimited.
    Amount,
    /// The larger one of two fractions.
    Fraction,
    /// Neither.
    Policy,
}

const KEYS: [(&str, Order); 12] = [
    ("log.cleaner.delete.retention.ms", Order::Amount),
    ("log.cleaner.max.compaction.lag.ms", Order::Amount),
    ("log.cleaner.min.cleanable.ratio", Order::Fraction),
    ("log.cleaner.min.compaction.lag.ms", Order::Amount),
    ("log.cleanup.policy", Order::Policy),
    // It decides from which time on a record's age is counted.
    ("log.message.timestamp.type", Order::Policy),
    ("log.retention.bytes", Order::Amount),
    ("log.retention.ms", Order::Amount),
    (HISTORY, Order::Amount),
    ("offsets.retention.minutes", Order::Amount),
    ("producer.id.expiration.ms", Order::Amount),
    ("transactional.id.expiration.ms", Order::Amount),
];

impl Settings {
    /// These settings on a node whose earlier start has kept what [`Settings::to_remember`] returned.
    pub fn remembering(mut self, remembered: Configs) -> Settings {
        self.remembered = remembered;
        self
    }

    /// The wishes that differ from the built-in defaults. A node remembers them for as long as its
    /// cluster's format level cannot.
    pub fn to_remember(&self) -> Configs {
        let wishes = self.wishes(&Retention::default()).into_iter();
        let is_own = |name: &str, wish: &Wish| wish.value.text != built_in(name);
        wishes
            .filter(|(name, wish)| is_own(name, wish))
            .map(|(name, wish)| (name, wish.value.text))
            .collect()
    }

    /// What this node asks of a cluster that has stored `retention`.
    pub(crate) fn wishes(&self, retention: &Retention) -> Wishes {
        KEYS.iter().map(|key| (key.0.to_owned(), self.wish(*key, retention))).collect()
    }

    fn wish(&self, (name, order): (&str, Order), retention: &Retention) -> Wish {
        if let Some(text) = self.own_text(name) {
            return Wish { value: order.value(&text), is_set: true };
        }
        let default = order.value(built_in(name));
        let remembered = self.remembered.get(name).filter(|_| !retention.is_complete());
        let remembered =
            remembered.map(|text| order.value(text)).filter(|it| it.rank >= default.rank);
        Wish { value: remembered.unwrap_or(default), is_set: false }
    }

    /// What the operator has set, under this name or in another unit.
    fn own_text(&self, name: &str) -> Option<String> {
        let Some(key) = TOPIC_KEYS.iter().find(|key| key.synonyms.iter().any(|it| it.name == name))
        else {
            return self.set().get(name).cloned();
        };
        key.synonyms
            .iter()
            .find_map(|it| Some(in_topic_unit(it.name, self.set().get(it.name)?, key.synonyms)))
    }

    /// The options in which a node with the values `other` would keep less than this one, each with
    /// this node's value. Kafka's dynamic defaults apply to both nodes alike.
    pub fn kept_less_by(&self, other: &Configs, image: &Image) -> Vec<String> {
        let keeps_less = |(name, order): &(&str, Order)| {
            let own = self.wish((*name, *order), image.retention()).value;
            let other = order.value(other.get(*name).map_or(built_in(name), String::as_str));
            // A node without an object store deletes nothing there, and is told so elsewhere.
            let applies = !is_overridden(name, image) && (*name != HISTORY || self.has_bucket);
            (applies && other.keeping_also(&own) != other)
                .then(|| format!("{} = {}", option(name), own.text))
        };
        KEYS.iter().filter_map(keeps_less).collect()
    }
}

/// The value that applies in place of what this node sets or has as a default. None if there is no difference.
pub(super) fn replacement<'a>(
    name: &str,
    settings: &'a Settings,
    retention: &'a Retention,
) -> Option<&'a str> {
    let (name, order) = *KEYS.iter().find(|key| key.0 == name)?;
    let wish = settings.wish((name, order), retention);
    // A higher value of this node applies before the cluster has learned of it.
    let is_declared = retention.wish(settings.node(), name) == Some(&wish);
    let stored =
        retention.values().get(name).filter(|it| is_declared || it.rank >= wish.value.rank);
    // Members that have disagreed about the type of timestamps have no common word.
    let is_valid =
        |text: &&String| broker::definition(name).is_none_or(|it| it.check(text).is_ok());
    let remembered = settings.remembered.get(name).filter(|text| **text == wish.value.text);
    let text = stored.map(|it| &it.text).filter(is_valid).or(remembered)?;
    let own = if wish.is_set { wish.value } else { order.value(built_in(name)) };
    (*text != own.text).then_some(text.as_str())
}

/// For how long the bucket keeps restore points, in milliseconds.
pub(super) fn history_ms(settings: &Settings, retention: &Retention) -> u64 {
    let own = || settings.set().get(HISTORY).map_or(HISTORY_DEFAULT_MS, String::as_str);
    replacement(HISTORY, settings, retention).unwrap_or_else(own).parse().unwrap_or(u64::MAX)
}

/// Whether a dynamic default of all brokers applies instead.
pub(crate) fn is_overridden(name: &str, image: &Image) -> bool {
    image.configs(&ConfigResource::AllBrokers).is_some_and(|all| all.contains_key(name))
}

/// The name in the configuration file.
pub(crate) fn option(name: &str) -> String {
    if name == HISTORY {
        name.to_owned()
    } else {
        name.replace('.', "_")
    }
}

fn built_in(name: &str) -> &'static str {
    match name {
        HISTORY => HISTORY_DEFAULT_MS,
        _ => super::file_option(name)
            .default
            .expect("each default for retention has a built-in value"),
    }
}

impl Order {
    /// A text that is no number keeps everything.
    fn value(self, text: &str) -> Value {
        let rank = match self {
            Order::Amount => text.parse().ok().filter(|amount: &i64| *amount >= 0),
            // The bits of numbers that are not negative have the same order as the numbers.
            Order::Fraction => text.parse().ok().map(|it: f64| it.abs().to_bits().cast_signed()),
            Order::Policy => {
                let mut words = elements(text);
                words.sort_unstable();
                words.dedup();
                return Value { text: words.join(","), rank: None };
            }
        };
        Value { text: text.to_owned(), rank: Some(rank.unwrap_or(i64::MAX)) }
    }
}

#[cfg(test)]
mod tests {
    use metadata::retention::RetentionStep;
    use metadata::{Command, Member, NodeId, ReplicaId, State, FEATURE_LEVEL};
    use uuid::Uuid;

    use super::*;
    use crate::config::{BrokerConfig, BrokerView, TopicConfig};

    fn settings(set: &[(&str, &str)]) -> Settings {
        set.iter().fold(Settings::new(NodeId(1)), |it, (name, value)| it.with(name, value).unwrap())
    }

    /// The metadata of a node that has run with these settings.
    fn stored(settings: &Settings) -> State {
        let mut state = State::new();
        let members = vec![Member { node: NodeId(1), uuid: Uuid::max(), replica: ReplicaId(1) }];
        let found =
            Command::FormCluster { cluster_id: Uuid::max(), feature_level: FEATURE_LEVEL, members };
        state.apply(found, 0).unwrap();
        let step = RetentionStep::Declare {
            node: NodeId(1),
            wishes: settings.wishes(&Retention::default()),
        };
        state.apply(Command::Retention(step), 0).unwrap();
        state
    }

    fn resolved(settings: &Settings, image: &Image) -> (TopicConfig, BrokerConfig) {
        let view = BrokerView::new(settings, image);
        (TopicConfig::resolve(&Configs::new(), &view), BrokerConfig::resolve(settings, image))
    }

    const GENEROUS: [(&str, &str); 11] = [
        ("log.cleaner.delete.retention.ms", "999999999999"),
        ("log.cleaner.max.compaction.lag.ms", "9223372036854775807"),
        ("log.cleaner.min.cleanable.ratio", "0.9"),
        ("log.cleaner.min.compaction.lag.ms", "3600000"),
        ("log.cleanup.policy", "compact"),
        ("log.message.timestamp.type", "LogAppendTime"),
        ("log.retention.bytes", "-1"),
        ("log.retention.hours", "-1"),
        ("offsets.retention.minutes", "999999"),
        ("producer.id.expiration.ms", "999999999"),
        ("transactional.id.expiration.ms", "999999999"),
    ];

    #[test]
    fn a_node_without_its_settings_applies_what_the_metadata_or_its_memory_has() {
        let (generous, bare, empty) = (settings(&GENEROUS), settings(&[]), Image::empty());
        let expected = resolved(&generous, &empty);
        assert_ne!(resolved(&bare, &empty), expected);
        assert_eq!(resolved(&bare, &stored(&generous).image()), expected);
        assert_eq!(resolved(&bare.remembering(generous.to_remember()), &empty), expected);
    }

    #[test]
    fn a_higher_value_applies_before_it_is_stored_and_a_lower_one_does_not() {
        let image = stored(&settings(&[("log.retention.ms", "5000")])).image();
        let applied = |ms| resolved(&settings(&[("log.retention.ms", ms)]), &image).0.retention_ms;
        assert_eq!([applied("-1"), applied("6000"), applied("1")], [None, Some(6000), Some(5000)]);
    }

    #[test]
    fn an_empty_policy_keeps_everything() {
        let remembered = Configs::from([("log.cleanup.policy".to_owned(), String::new())]);
        let cleanup = resolved(&settings(&[]).remembering(remembered), &Image::empty()).0.cleanup;
        assert!(!cleanup.delete && !cleanup.compact);
    }

    #[test]
    fn only_values_that_keep_less_are_named() {
        let (member, image) = (settings(&[("log.retention.ms", "-1")]), Image::empty());
        let lacking = |set| member.kept_less_by(&settings(set).to_remember(), &image);
        assert_eq!(lacking(&[]), ["log_retention_ms = -1"]);
        assert!(lacking(&[("log.retention.hours", "-1"), ("offsets.retention.minutes", "99999")])
            .is_empty());
        let other = [("log.retention.ms", "-1"), ("log.cleanup.policy", "delete,compact")];
        assert_eq!(lacking(&other), ["log_cleanup_policy = delete"]);
    }
}
