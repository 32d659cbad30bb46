//! The configurations of a subscription to client metrics (KIP-714). `metrics/telemetry` applies them.
//!
//! Pure functions, any shard.

use metadata::Configs;
use regex_automata::meta::Regex;
use regex_automata::util::syntax;

use super::definition::{elements, Definition, Effect, Rule, Type};
use super::error::ConfigError;
use super::layers::{Source, Synonym};
use super::topic::Described;

pub(crate) const INTERVAL_DEFAULT_MS: i32 = 300_000;
const PATTERN_MAX_BYTES: usize = 64 << 10;

/// By name.
static KEYS: [Definition; 3] = [
    Definition {
        name: "interval.ms",
        kind: Type::Int,
        default: Some("300000"),
        rule: Rule::Any,
        effect: Effect::Full,
        documentation: "The interval at which clients push metrics, from 100 ms to 1 hour.",
    },
    Definition {
        name: "match",
        kind: Type::List,
        default: Some(""),
        rule: Rule::Any,
        effect: Effect::Full,
        documentation:
            "The clients that the subscription applies to, as a list of 'field=pattern' selectors.",
    },
    Definition {
        name: "metrics",
        kind: Type::List,
        default: Some(""),
        rule: Rule::Any,
        effect: Effect::Full,
        documentation: "The name prefixes of the client metrics to subscribe to.",
    },
];

/// The fields that a `match` element can use.
const FIELDS: [&str; 6] = [
    "client_id",
    "client_instance_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

pub(crate) fn definitions() -> impl ExactSizeIterator<Item = &'static Definition> {
    KEYS.iter()
}

/// Checks all configurations of a subscription and returns their canonical texts.
pub(crate) fn validate(configs: &Configs) -> Result<Configs, ConfigError> {
    let definition = |name: &str| KEYS.iter().find(|definition| definition.name == name);
    if let Some(name) = configs.keys().find(|name| definition(name).is_none()) {
        return Err(ConfigError::UnknownClientMetricsConfig(name.clone()));
    }
    configs
        .iter()
        .map(|(name, value)| {
            let definition = definition(name).expect("unknown names were refused above");
            let checked = definition.check(value)?;
            check(definition.name, &checked)?;
            Ok((name.clone(), checked))
        })
        .collect()
}

fn check(name: &str, value: &str) -> Result<(), ConfigError> {
    match name {
        "interval.ms" => match value.parse::<i64>() {
            Ok(ms) if !(100..=3_600_000).contains(&ms) => Err(ConfigError::MetricsInterval(ms)),
            _ => Ok(()),
        },
        "match" => selectors(value).map(drop),
        _ => Ok(()),
    }
}

/// The value of `match`: positions in [`FIELDS`], each with a pattern for the whole field.
pub(crate) fn selectors(value: &str) -> Result<Vec<(usize, Regex)>, ConfigError> {
    let selector = |element: &str| {
        let (field, pattern) = element.split_once('=')?;
        let mut builder = Regex::builder();
        builder
            .configure(Regex::config().nfa_size_limit(Some(PATTERN_MAX_BYTES)).utf8_empty(false));
        builder.syntax(syntax::Config::new().unicode(false).utf8(false));
        // Alone, an unbalanced pattern cannot leave the group.
        builder.build(pattern.trim()).ok()?;
        let whole = builder.build(&format!("^(?:{})$", pattern.trim()));
        Some((FIELDS.iter().position(|it| *it == field.trim())?, whole.ok()?))
    };
    let wrong = |element: &str| ConfigError::MetricsMatch(element.to_owned());
    elements(value).into_iter().map(|it| selector(it).ok_or_else(|| wrong(it))).collect()
}

/// Describes every key of a subscription. A default has no synonyms here, as in Kafka.
pub(crate) fn describe(configs: &Configs) -> Vec<Described> {
    definitions()
        .map(|definition| match configs.get(definition.name) {
            Some(value) => {
                let (value, source) = (value.clone(), Source::ClientMetrics);
                let synonyms =
                    vec![Synonym { name: definition.name, value: value.clone(), source }];
                Described { definition, value: Some(value), source, read_only: false, synonyms }
            }
            None => Described {
                definition,
                value: definition.default.map(str::to_owned),
                source: Source::Default,
                read_only: false,
                synonyms: Vec::new(),
            },
        })
        .collect()
}
