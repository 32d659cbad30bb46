//! Translates a client's changes of one resource into changes of `__meta`.
//!
//! Pure functions, any shard. APPEND and SUBTRACT start from the list in the handler's image; two
//! clients that append at the same moment can overwrite each other, as they can in Kafka.

use std::collections::BTreeSet;

use metadata::{ConfigChange, Configs};

use super::definition::{elements, Definition, Type};
use super::error::ConfigError;
use super::layers::BrokerView;
use super::{balancing, broker, client_metrics, group, spare_replicas, topic};

/// One change of a request: a key and an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub name: String,
    pub operation: i8,
    pub value: Option<String>,
}

/// Kafka's operations of IncrementalAlterConfigs.
pub(crate) const SET: i8 = 0;
pub(crate) const DELETE: i8 = 1;
pub(crate) const APPEND: i8 = 2;
pub(crate) const SUBTRACT: i8 = 3;

/// The resource to change, with its previous configuration.
pub(crate) enum Target<'a> {
    Topic { set: &'a Configs, brokers: &'a BrokerView<'a> },
    Broker { set: &'a Configs, brokers: &'a BrokerView<'a> },
    AllBrokers { set: &'a Configs },
    Group { set: &'a Configs, brokers: &'a BrokerView<'a> },
    ClientMetrics { set: &'a Configs },
}

/// Changes some keys and leaves the others.
pub(crate) fn incremental(
    target: &Target<'_>,
    changes: &[Change],
) -> Result<Vec<ConfigChange>, ConfigError> {
    check_shape(changes)?;
    let mut altered = Vec::new();
    for change in changes {
        let name = change.name.clone();
        let value = match change.operation {
            SET => change.value.clone(),
            DELETE => None,
            operation => Some(combined(target, change, operation == APPEND)?),
        };
        altered.push(ConfigChange { name, value });
    }
    validated(target, altered, false)
}

/// Sets exactly these keys; all others of the resource are removed.
pub(crate) fn replacing(
    target: &Target<'_>,
    configs: &[(String, Option<String>)],
) -> Result<Vec<ConfigChange>, ConfigError> {
    let as_set = |(name, value): &(String, Option<String>)| Change {
        name: name.clone(),
        operation: SET,
        value: value.clone(),
    };
    let changes: Vec<Change> = configs.iter().map(as_set).collect();
    check_shape(&changes)?;
    let changes = changes.into_iter().map(|c| ConfigChange { name: c.name, value: c.value });
    let mut changes: Vec<ConfigChange> = changes.collect();
    spare_replicas::preserve_mark(target.set(), &mut changes);
    validated(target, changes, true)
}

/// Checks that do not depend on the resource.
fn check_shape(changes: &[Change]) -> Result<(), ConfigError> {
    let names: BTreeSet<&str> = changes.iter().map(|change| change.name.as_str()).collect();
    if names.len() != changes.len() {
        return Err(ConfigError::DuplicateKeys);
    }
    if let Some(unknown) = changes.iter().find(|c| !(SET..=SUBTRACT).contains(&c.operation)) {
        return Err(ConfigError::UnknownOperation(unknown.operation));
    }
    let without_value: Vec<&str> = changes
        .iter()
        .filter(|change| change.value.is_none() && change.operation != DELETE)
        .map(|change| change.name.as_str())
        .collect();
    if !without_value.is_empty() {
        return Err(ConfigError::Null(without_value.join(",")));
    }
    Ok(())
}

/// The list after APPEND or SUBTRACT. It starts from the effective value, so that appending
/// `compact` to a default of `delete` gives both.
fn combined(target: &Target<'_>, change: &Change, append: bool) -> Result<String, ConfigError> {
    let name = change.name.as_str();
    let current = target.effective_list(name).ok_or_else(|| match target {
        Target::Broker { .. } | Target::AllBrokers { .. } => {
            ConfigError::BrokerAppend(name.to_owned())
        }
        _ => ConfigError::NotAList {
            operation: if append { "APPEND" } else { "SUBTRACT" },
            name: name.to_owned(),
        },
    })?;
    let given = elements(change.value.as_deref().unwrap_or_default());
    let mut list = elements(&current);
    if append {
        let mut known = BTreeSet::from_iter(list.clone());
        list.extend(given.into_iter().filter(|element| known.insert(element.to_owned())));
    } else {
        let given = BTreeSet::from_iter(given);
        list.retain(|element| !given.contains(element));
    }
    let list = list.join(",");
    // A response could not show a longer one.
    if append && list.len() > i16::MAX as usize {
        return Err(ConfigError::TooLong(name.to_owned()));
    }
    Ok(list)
}

fn validated(
    target: &Target<'_>,
    mut changes: Vec<ConfigChange>,
    replace: bool,
) -> Result<Vec<ConfigChange>, ConfigError> {
    // Topics, groups and subscriptions are checked as a whole, since there are rules between their
    // keys. Of a broker, only the changes are checked, since an old value may belong to a key that
    // has become read-only.
    let mut whole = match target {
        Target::Broker { .. } | Target::AllBrokers { .. } => Configs::new(),
        _ if replace => Configs::new(),
        _ => Configs::clone(target.set()),
    };
    for change in &changes {
        match &change.value {
            Some(value) => whole.insert(change.name.clone(), value.clone()),
            None => whole.remove(&change.name),
        };
    }
    let checked = match target {
        Target::Topic { set, brokers } => topic::validate(&whole, set, brokers)?,
        Target::Broker { set, brokers } => {
            let checked = broker::validate(&whole, true)?;
            balancing::check_level(&checked, set, brokers.format_level())?;
            checked
                .get(balancing::CORDONED)
                .map_or(Ok(()), |list| balancing::check_cordoned(list, brokers))?;
            checked
        }
        Target::AllBrokers { .. } => broker::validate(&whole, false)?,
        Target::Group { brokers, .. } => group::validate(&whole, brokers)?,
        Target::ClientMetrics { .. } => client_metrics::validate(&whole)?,
    };
    for change in &mut changes {
        if change.value.is_some() {
            change.value = checked.get(&change.name).cloned();
        }
    }
    Ok(changes)
}

impl Target<'_> {
    fn set(&self) -> &Configs {
        match self {
            Target::Topic { set, .. }
            | Target::Broker { set, .. }
            | Target::AllBrokers { set }
            | Target::Group { set, .. }
            | Target::ClientMetrics { set } => set,
        }
    }

    /// The effective value of a key if it is a list.
    fn effective_list(&self, name: &str) -> Option<String> {
        let is_list = |definition: &Definition| definition.kind == Type::List;
        let own = || self.set().get(name).cloned();
        match self {
            Target::Topic { set, brokers } => {
                topic::definition(name).filter(|d| is_list(d))?;
                topic::value(name, set, brokers)
            }
            Target::Broker { brokers, .. } => {
                let definition = broker::definition(name).filter(|d| is_list(d))?;
                brokers.value(definition).map(str::to_owned)
            }
            Target::AllBrokers { .. } => {
                let definition = broker::definition(name).filter(|d| is_list(d))?;
                own().or_else(|| definition.default.map(str::to_owned))
            }
            // Kafka treats none of these as a list, not even the lists of client metrics.
            Target::Group { .. } | Target::ClientMetrics { .. } => None,
        }
    }
}
