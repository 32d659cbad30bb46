//! Kafka's own configuration as a source: a `server.properties`, and the `KAFKA_` variables of its images.
//!
//! Both become a list of [`Entry`], which one translation turns into our options. A key without effect is never
//! dropped in silence, and one about membership, security or retention stops a new node.

mod converting;
mod jaas;
mod node;
mod quorum;
mod resolving;
mod table;
#[cfg(test)]
mod tests;
mod translation;
mod unmet;
pub(crate) mod upgraded;

use std::collections::BTreeMap;
use std::path::Path;

pub(crate) use converting::convert;
pub(super) use translation::Skipped;

use super::sources::is_service_link;
use super::{registry, Origin};
use crate::input::{properties, word};

/// One of Kafka's settings.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    /// Kafka's name, with dots.
    name: String,
    /// None if it has a malformed escape.
    value: Option<String>,
    origin: Origin,
    /// The name as it is written, if it is that of a variable.
    variable: Option<String>,
}

impl Entry {
    /// The value without quotes or a comment.
    fn word(&self) -> &str {
        word::bare(self.value.as_deref().unwrap_or_default())
    }

    /// Where it is set, and its name. Only the settings of logs show their value, which is never a secret.
    fn described(&self) -> String {
        match self.name.starts_with("log.") {
            true => format!("{}: {}={}", self.origin, self.name, self.word().escape_debug()),
            false => format!("{}: {}", self.origin, self.name),
        }
    }

    fn is_of_bitnami(&self) -> bool {
        self.variable.as_ref().is_some_and(|it| it.starts_with("KAFKA_CFG_"))
    }
}

/// Of several entries with one name, the last one counts.
fn last<'a>(entries: &'a [Entry], name: &str) -> Option<&'a Entry> {
    entries.iter().rfind(|it| it.name == name)
}

/// Whether a file that is not ours in every key is meant as Kafka's.
pub(super) fn is_properties(path: &Path, bytes: &[u8]) -> bool {
    match path.extension().and_then(|it| it.to_str()) {
        Some("properties") => true,
        Some("toml") => false,
        _ => has_keys(bytes),
    }
}

/// Whether it has a variable of Kafka, or a key of Kafka that is not ours too, and neither tables nor texts of TOML.
pub(super) fn has_keys(bytes: &[u8]) -> bool {
    let all = properties::parse(bytes);
    if all.iter().any(|it| name_of_variable(&it.name).is_some()) {
        return true;
    }
    let is_kafkas = |name: &str| {
        name.contains('.') && registry::find(name).is_none() && translation::knows(name)
    };
    let is_toml = |it: &properties::Property| {
        it.name.starts_with('[') || (!it.name.contains('.') && it.name.contains('_'))
    };
    all.iter().any(|it| is_kafkas(&it.name)) && !all.iter().any(is_toml)
}

/// A file of variables, as for `docker --env-file`, is read too.
pub(super) fn of_file(path: &Path, bytes: &[u8]) -> Vec<Entry> {
    let entry = |it: properties::Property| Entry {
        variable: name_of_variable(&it.name).map(|_| it.name.clone()),
        name: name_of_variable(&it.name).unwrap_or(it.name),
        value: it.value,
        origin: Origin::File { path: path.into(), line: it.line },
    };
    properties::parse(bytes).into_iter().map(entry).collect()
}

/// A sentence for each security setting that a later line of the file replaces with another value.
pub(super) fn replaced(path: &Path, bytes: &[u8]) -> Vec<String> {
    let all = properties::with_repeats(bytes);
    let sentence = |it: &properties::Property| {
        let last = all.iter().rfind(|other| other.name == it.name)?;
        let name = name_of_variable(&it.name).unwrap_or(it.name.clone());
        let origin = Origin::File { path: path.into(), line: it.line };
        (last.value != it.value && translation::is_about_security(&name)).then(|| {
            format!("{origin}: {name} has no effect, because line {} sets it again", last.line)
        })
    };
    all.iter().filter_map(sentence).collect()
}

fn of_environment(environment: &BTreeMap<String, String>) -> Vec<Entry> {
    let entry = |(variable, value): (&String, &String)| {
        let name = name_of_variable(variable)?;
        let is_set = !word::bare(value).is_empty() && !is_service_link(variable, value);
        is_set.then(|| Entry {
            name,
            value: Some(value.clone()),
            origin: Origin::Environment(variable.clone()),
            variable: Some(variable.clone()),
        })
    };
    environment.iter().filter_map(entry).collect()
}

/// With the prefix of Apache's and Confluent's images, or that of Bitnami's.
fn name_of_variable(variable: &str) -> Option<String> {
    let name = variable.strip_prefix("KAFKA_CFG_").or(variable.strip_prefix("KAFKA_"))?;
    let name = name.to_ascii_lowercase().replace("___", "-").replace('_', ".").replace("..", "_");
    Some(name)
}
