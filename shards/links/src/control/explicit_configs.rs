//! The configurations that a mirror takes from its source only if they are set on the topic there.
//!
//! They say what the topic demands of its clients, so they must hold after a promotion, also a
//! forced one. Where the source sets none, an operator may set them on the mirror. Pure.

use shards::config::group_settings::DEAD_LETTERS_ENABLE;
use shards::config::{schema_rules, topic, BrokerView, ConfigError};
use shards::metadata::Configs;

use crate::source::shortened;

const PROTECTION: &str = "delete.protection.enable";
/// Besides those of schema validation.
const OTHER_KEYS: [&str; 5] = [
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.zstd.level",
    PROTECTION,
    DEAD_LETTERS_ENABLE,
];

pub(super) fn keys() -> impl Iterator<Item = &'static str> {
    schema_rules::keys().chain(OTHER_KEYS)
}

/// Those that are set on one topic of the source.
#[derive(Default)]
pub(super) struct ExplicitConfigs(pub Configs);

impl ExplicitConfigs {
    /// An invalid value is kept, so that [`ExplicitConfigs::apply`] reports it.
    pub(crate) fn insert(&mut self, name: &str, value: &str) {
        let checked = topic::definition(name).and_then(|it| it.check(value).ok());
        let value = checked.unwrap_or_else(|| shortened(value));
        // On a mirror, this value stands for an operator's decision.
        if name != PROTECTION || value != "false" {
            self.0.insert(name.to_owned(), value);
        }
    }

    /// Applies them to the configurations of a mirror, and removes those that were `copied_before`
    /// and are no longer set. After an error, it has still applied what is possible in this cluster.
    pub(crate) fn apply(
        &self,
        configs: &mut Configs,
        copied_before: &Configs,
        brokers: &BrokerView<'_>,
    ) -> Result<(), ConfigError> {
        let mut apply_where = |is_meant: fn(&str) -> bool| -> Result<(), ConfigError> {
            let merged = self.merged(configs, copied_before, is_meant);
            if merged != *configs {
                topic::validate(&merged, configs, brokers)?;
                *configs = merged;
            }
            Ok(())
        };
        let validation = apply_where(schema_rules::is_key);
        validation.and(apply_where(|name| OTHER_KEYS.contains(&name)))
    }

    fn merged(
        &self,
        own: &Configs,
        copied_before: &Configs,
        is_meant: fn(&str) -> bool,
    ) -> Configs {
        // The keys of validation depend on each other, and some have two names.
        let has_validation = self.0.keys().any(|name| schema_rules::is_key(name));
        let is_replaced = |name: &str, value: &String| {
            copied_before.get(name) == Some(value) || has_validation && schema_rules::is_key(name)
        };
        let mut merged = own.clone();
        merged.retain(|name, value| !(is_meant(name) && is_replaced(name, value)));
        // Deleting a mirror is the way to copy it again, so its operator can lift the protection.
        let is_lifted =
            |name: &str| name == PROTECTION && own.get(name).is_some_and(|it| it == "false");
        for (name, value) in self.0.iter().filter(|(name, _)| is_meant(name) && !is_lifted(name)) {
            merged.insert(name.clone(), value.clone());
        }
        merged
    }
}
