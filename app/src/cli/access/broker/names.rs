//! The names and values of broker settings as people write them, and what to do about a name that
//! cannot be changed at run time.
//!
//! Pure. The broker decides what it accepts; the tables of this binary only explain a refusal.

use admin::settings::{for_broker, BadValue};
use shards::config::{broker, topic, ConfigError, Effect, Type};
use shards::metadata::Configs;

use crate::cli::access::usage;
use crate::config::{nearest_of, Key, Target, KEYS};
use crate::failure::Failure;
use crate::input::{amounts, word};

/// Kafka's name for a setting that is written as in Kafka, in our file, or as a flag.
pub(crate) fn of_kafka(written: &str) -> String {
    let name = dotted(written.trim());
    match option(&name).map(|key| key.target) {
        Some(Target::Kafka(name)) => name.to_owned(),
        _ => name,
    }
}

/// The value as the broker takes it: without a unit.
pub(crate) fn plain_value(name: &str, value: &str) -> Result<String, BadValue> {
    let value = for_broker(name, word::bare(value))?;
    match broker::definition(name).map(|definition| definition.kind) {
        Some(Type::Short | Type::Int | Type::Long) => Ok(amounts::integer(&value)?.to_string()),
        _ => Ok(value),
    }
}

/// Whether a broker of this release reads it only at its start.
pub(crate) fn needs_restart(name: &str) -> bool {
    let change = Configs::from([(name.to_owned(), String::new())]);
    broker::definition(name).is_some()
        && matches!(broker::validate(&change, true), Err(ConfigError::Static(_)))
}

pub(crate) fn why_no_effect(name: &str) -> Option<&'static str> {
    match broker::definition(name)?.effect {
        Effect::Full => None,
        Effect::None(why) => Some(why),
    }
}

/// Says how to change a setting that is read at the start.
pub(crate) fn only_at_start(name: &str) -> Failure {
    let key = option(name);
    let shown = key.filter(|_| broker::definition(name).is_none()).map_or(name, |key| key.name);
    let failure = usage(format!("`{shown}` cannot be changed while the broker runs"))
        .detail("nothing was changed");
    failure.hint(match (in_ms(name), key) {
        (Some(name), _) => format!("`{name}` can, and takes units: {name}=3d"),
        (_, Some(key)) if key.name == "log_filter" => {
            "set it in the configuration file, and send SIGHUP to the broker".to_owned()
        }
        (_, Some(key)) => format!(
            "set `{}` in the configuration file of each node, or {} in its environment, and restart \
             the nodes one by one",
            key.name,
            key.variables()[0]
        ),
        (None, None) => "it is read at the start; `chronik-server config reference` shows what the \
                         configuration file can set"
            .to_owned(),
    })
}

/// Says what is wrong with a name that `broker config list --all` does not show.
pub(crate) fn not_described(name: &str) -> Failure {
    if let Some(key) = option(name) {
        return usage(format!("a running broker does not tell `{}`", key.name))
            .hint("`chronik-server config check` on the node shows what it starts with");
    }
    let of_kafka = broker::definitions().map(|it| it.name).filter(|name| in_ms(name).is_none());
    let known = of_kafka.chain(KEYS.iter().map(|key| key.name));
    let nearest = nearest_of(name, known).map(|nearest| format!("did you mean `{nearest}`?"));
    let failure = usage(format!("the broker has no setting `{name}`"));
    let failure = match topic::definition(name) {
        Some(_) => {
            failure.detail("it is a setting of topics, which `topic alter --config` changes")
        }
        None => failure,
    };
    failure.hint(nearest.unwrap_or("`broker config list --all` shows the settings".into()))
}

/// The option of our configuration file that has this name, or sets the configuration of this name.
pub(crate) fn option(name: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| {
        std::iter::once(&key.name).chain(key.aliases).any(|known| dotted(known) == name)
            || matches!(key.target, Target::Kafka(known) if known == name)
    })
}

/// The setting that takes the place of one in hours or minutes, and changes at run time.
fn in_ms(name: &str) -> Option<String> {
    let stem = name.strip_suffix(".hours").or(name.strip_suffix(".minutes"))?;
    Some(format!("{stem}.ms")).filter(|name| broker::definition(name).is_some())
}

fn dotted(name: &str) -> String {
    name.to_ascii_lowercase().replace(['_', '-'], ".")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_default_is_read_as_it_stands() {
        for definition in broker::definitions() {
            assert_eq!(of_kafka(&definition.name.replace('.', "_")), definition.name);
            if let Some(default) = definition.default {
                assert_eq!(plain_value(definition.name, default).as_deref(), Ok(default));
            }
        }
    }
}
