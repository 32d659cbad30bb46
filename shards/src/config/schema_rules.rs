//! What a topic demands of the schemas of its records.
//!
//! Confluent and Redpanda have different names for the same four configurations. Either may be set,
//! and both if they agree. No broker has a default for them, so all nodes apply the same rules.
//! Pure; any shard.

use metadata::{Configs, POLICY_LEVEL};

use super::{BrokerView, ConfigError, Options, SchemaRegistryOptions};

const LEVEL: &str = "schema.validation.level";
const MODE: &str = "schema.validation.mode";
/// For the key and for the value: Confluent's name and Redpanda's.
const SWITCHES: [[&str; 2]; 2] = [
    ["confluent.key.schema.validation", "redpanda.key.schema.id.validation"],
    ["confluent.value.schema.validation", "redpanda.value.schema.id.validation"],
];
const STRATEGIES: [[&str; 2]; 2] = [
    ["confluent.key.subject.name.strategy", "redpanda.key.subject.name.strategy"],
    ["confluent.value.subject.name.strategy", "redpanda.value.subject.name.strategy"],
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SchemaRules {
    /// For the key and for the value. None if that part is not validated.
    pub strategies: [Option<SubjectName>; 2],
    /// Whether each record is also decoded with its schema.
    pub checks_contents: bool,
    /// Whether violations are stored all the same.
    pub only_counts: bool,
}

/// The subject in which a record's schema must be registered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubjectName {
    /// `TOPIC-key` or `TOPIC-value`.
    Topic,
    /// The record's name.
    Record,
    /// `TOPIC-NAME`.
    TopicAndRecord,
}

impl SchemaRules {
    /// None if the topic validates nothing.
    pub fn of(configs: &Configs) -> Option<SchemaRules> {
        let strategy = |part: usize| match either(configs, STRATEGIES[part]) {
            Some("RecordNameStrategy") => SubjectName::Record,
            Some("TopicRecordNameStrategy") => SubjectName::TopicAndRecord,
            _ => SubjectName::Topic,
        };
        let strategies = [0, 1].map(|it| switch(configs, SWITCHES[it]).map(|_| strategy(it)));
        strategies.iter().any(Option::is_some).then(|| SchemaRules {
            strategies,
            checks_contents: value(configs, LEVEL) == Some("contents"),
            only_counts: value(configs, MODE) == Some("count"),
        })
    }
}

impl Options {
    pub fn with_schema_registry(mut self, registry: Option<SchemaRegistryOptions>) -> Options {
        self.settings.has_registry = registry.is_some();
        Options { schema_registry: registry, ..self }
    }
}

pub fn is_key(name: &str) -> bool {
    keys().any(|it| it == name)
}

/// `before` are the configurations that the topic has had so far. Switching off needs nothing.
pub(super) fn check(
    configs: &Configs,
    before: &Configs,
    brokers: &BrokerView<'_>,
) -> Result<(), ConfigError> {
    let new = keys().find(|it| configs.contains_key(*it) && !before.contains_key(*it));
    if let Some(name) = new.filter(|_| brokers.format_level() < POLICY_LEVEL) {
        return Err(ConfigError::NeedsLevel { name, level: POLICY_LEVEL });
    }
    let refuse = |name: &str, why: String| {
        Err(ConfigError::Value { name: name.to_owned(), value: configs[name].clone(), why })
    };
    for [first, second] in SWITCHES.into_iter().chain(STRATEGIES) {
        if value(configs, first).zip(value(configs, second)).is_some_and(|(a, b)| a != b) {
            let why = format!("{second} is the same setting. Change both, or delete one of them.");
            return refuse(first, why);
        }
    }
    let mut were_off = SWITCHES.into_iter().filter(|names| switch(before, *names).is_none());
    match were_off.find_map(|names| switch(configs, names)) {
        Some(name) if !brokers.has_registry() => {
            let why = "Validation needs the built-in schema registry. Set schema_registry_port on \
                       all nodes.";
            refuse(name, why.to_owned())
        }
        _ => Ok(()),
    }
}

pub fn keys() -> impl Iterator<Item = &'static str> {
    SWITCHES.into_iter().chain(STRATEGIES).flatten().chain([LEVEL, MODE])
}

/// The name by which validation is switched on, if it is.
fn switch(configs: &Configs, names: [&'static str; 2]) -> Option<&'static str> {
    names.into_iter().find(|it| value(configs, it) == Some("true"))
}

fn either<'a>(configs: &'a Configs, names: [&str; 2]) -> Option<&'a str> {
    names.into_iter().find_map(|it| value(configs, it))
}

/// A strategy loses the package of its Java class.
fn value<'a>(configs: &'a Configs, name: &str) -> Option<&'a str> {
    configs.get(name)?.rsplit('.').next()
}

#[cfg(test)]
mod tests {
    use metadata::{Command, NodeId, State};

    use super::super::{topic, Settings};
    use super::*;

    const ON: &str = "confluent.value.schema.validation=true";
    const OFF: &str = "confluent.value.schema.validation=false";
    const CLASS: &str = "io.confluent.kafka.serializers.subject.RecordNameStrategy";

    fn configs(text: &str) -> Configs {
        let pairs = text.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// Empty if the change is accepted.
    fn refusal(has_registry: bool, level: u16, before: &str, after: &str) -> String {
        let (mut settings, mut state) = (Settings::new(NodeId(1)), State::new());
        settings.has_registry = has_registry;
        state.apply(Command::SetFormatLevel { level }, 0).unwrap();
        let image = state.image();
        let view = BrokerView::new(&settings, &image);
        let checked = topic::validate(&configs(after), &configs(before), &view);
        checked.err().map(|error| error.to_string()).unwrap_or_default()
    }

    #[test]
    fn switching_on_needs_the_registry_and_the_level_but_switching_off_does_not() {
        assert_eq!(refusal(true, POLICY_LEVEL, "", ON), "");
        assert!(refusal(true, POLICY_LEVEL - 1, "", ON).contains("needs format level 11"));
        for before in ["", OFF, "redpanda.key.schema.id.validation=true"] {
            assert!(refusal(false, POLICY_LEVEL, before, ON).contains("schema_registry_port"));
        }
        for after in ["", OFF, &format!("{ON} retention.ms=5")] {
            assert_eq!(refusal(false, POLICY_LEVEL - 1, ON, after), "", "{after}");
        }
    }

    #[test]
    fn the_names_of_both_vendors_must_agree() {
        let with = |text: &str| refusal(true, POLICY_LEVEL, "", text);
        assert!(with(&format!("{OFF} redpanda.value.schema.id.validation=true")).contains("same"));
        let both = format!(
            "confluent.key.subject.name.strategy={CLASS} redpanda.key.subject.name.strategy="
        );
        assert_eq!(with(&format!("{both}RecordNameStrategy")), "");
        assert!(with(&format!("{both}TopicNameStrategy")).contains("the same setting"));
        assert!(with(&format!("{both}org.example.RecordNameStrategy")).contains("must be one of"));
    }

    #[test]
    fn rules_follow_from_either_name() {
        assert!(keys().all(|it| topic::definition(it).is_some()));
        assert_eq!(SchemaRules::of(&configs(&format!("{OFF} {LEVEL}=contents"))), None);
        let text = format!(
            "redpanda.key.schema.id.validation=true confluent.key.subject.name.strategy={CLASS} \
             {ON} {MODE}=count"
        );
        let strategies = [Some(SubjectName::Record), Some(SubjectName::Topic)];
        let expected = SchemaRules { strategies, checks_contents: false, only_counts: true };
        assert_eq!(SchemaRules::of(&configs(&text)), Some(expected));
    }
}
