//! The configurations of the balancer, and Kafka's `cordoned.log.dirs` (KIP-1066).
//!
//! Only a node knows its data directories, so each checks and resolves its own list. Pure; any shard.

use std::path::Path;

use metadata::balancing::TOPIC_KEY;
use metadata::{Configs, Image, BALANCING_LEVEL};

use super::broker::{definition, Settings};
use super::definition::elements;
use super::error::ConfigError;
use super::layers::BrokerView;

pub(crate) const ENABLE: &str = "auto.balance.enable";
pub(crate) const RATE: &str = "auto.balance.bytes.per.second";
pub(crate) const CORDONED: &str = "cordoned.log.dirs";
const ALL: &str = "*";

/// Whether a list of `cordoned.log.dirs` includes the directory with this absolute path.
pub(crate) fn includes(list: &str, directory: &str) -> bool {
    list == ALL || elements(list).into_iter().any(|entry| Path::new(entry) == Path::new(directory))
}

/// Rejects new values that an older node would ignore, or on which it would fail.
pub(crate) fn check_level(
    configs: &Configs,
    before: &Configs,
    level: u16,
) -> Result<(), ConfigError> {
    let is_new =
        |key: &&str| configs.get(*key).is_some_and(|value| before.get(*key) != Some(value));
    match [TOPIC_KEY, CORDONED, ENABLE, RATE]
        .into_iter()
        .find(is_new)
        .filter(|_| level < BALANCING_LEVEL)
    {
        Some(name) => Err(ConfigError::NeedsLevel { name, level: BALANCING_LEVEL }),
        None => Ok(()),
    }
}

/// A misspelt directory would keep getting replicas.
pub(super) fn check_cordoned(list: &str, broker: &BrokerView<'_>) -> Result<(), ConfigError> {
    let directories = definition("log.dirs").and_then(|key| broker.value(key)).unwrap_or_default();
    match elements(list).into_iter().find(|entry| list != ALL && !includes(directories, entry)) {
        None => Ok(()),
        Some(entry) => Err(ConfigError::BrokerValue {
            name: CORDONED.to_owned(),
            value: entry.to_owned(),
            why: format!("Name only *, or data directories of this broker: {directories}"),
        }),
    }
}

impl Settings {
    /// Checks the operator's `cordoned.log.dirs` against `log.dirs`.
    pub fn check_cordoned(&self) -> Result<(), ConfigError> {
        let list = self.set().get(CORDONED).map_or("", String::as_str);
        check_cordoned(list, &BrokerView::new(self, &Image::empty()))
    }
}
