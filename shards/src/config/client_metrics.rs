//! Subscriptions to client metrics (KIP-714) can be set and are validated, stored and described.
//!
//! They have no effect yet: clients send no metrics, because the telemetry APIs are not advertised
//! (nor are they by Kafka without a plug-in). Pure functions, any shard.

use metadata::Configs;

use super::definition::{elements, Definition, Effect, Rule, Type};
use super::error::ConfigError;
use super::layers::{Source, Synonym};
use super::topic::Described;

const EFFECT: Effect = Effect::None("client telemetry (KIP-714) is not supported");

/// By name.
static KEYS: [Definition; 3] = [
    Definition {
        name: "interval.ms",
        kind: Type::Int,
        default: Some("300000"),
        rule: Rule::Any,
        effect: EFFECT,
        documentation: "The interval at which clients push metrics, from 100 ms to 1 hour.",
    },
    Definition {
        name: "match",
        kind: Type::List,
        default: Some(""),
        rule: Rule::Any,
        effect: EFFECT,
        documentation:
            "The clients that the subscription applies to, as a list of 'field=pattern' selectors.",
    },
    Definition {
        name: "metrics",
        kind: Type::List,
        default: Some(""),
        rule: Rule::Any,
        effect: EFFECT,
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

pub fn definitions() -> impl ExactSizeIterator<Item = &'static Definition> {
    KEYS.iter()
}

/// Checks all configurations of a subscription and returns their canonical texts.
pub fn validate(configs: &Configs) -> Result<Configs, ConfigError> {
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
        "match" => {
            let known = |element: &&str| {
                element.split_once('=').is_some_and(|(field, _)| FIELDS.contains(&field.trim()))
            };
            match elements(value).into_iter().find(|element| !known(element)) {
                Some(element) => Err(ConfigError::MetricsMatch(element.to_owned())),
                None => Ok(()),
            }
        }
        _ => Ok(()),
    }
}

/// Describes every key of a subscription. A default has no synonyms here, as in Kafka.
pub fn describe(configs: &Configs) -> Vec<Described> {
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
