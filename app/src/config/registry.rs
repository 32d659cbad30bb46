//! Every option of the broker, once: name, kind, default, documentation, and where it goes.
//!
//! The file, the environment, the flags, `--help`, `config check` and the reference are all made
//! from [`KEYS`]. It contains only options that work. An option that Kafka has too has Kafka's name,
//! with underscores, and is declared in `shards::config`; [`KEYS`] only gives it a place. The unit is
//! the last word of a name.

use super::keys::KEYS;
use super::value::{Kind, Value};
use super::Config;

/// The headings of the reference and of `standalone --help`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Section {
    Node,
    Cluster,
    Topics,
    Durability,
    Groups,
    Transactions,
    Limits,
    Security,
    ObjectStore,
    Operations,
}

impl Section {
    pub(crate) fn title(self) -> &'static str {
        match self {
            Section::Node => "Node and addresses",
            Section::Cluster => "Cluster",
            Section::Topics => "Topics",
            Section::Durability => "Durability and disk",
            Section::Groups => "Groups and offsets",
            Section::Transactions => "Transactions",
            Section::Limits => "Limits",
            Section::Security => "Security",
            Section::ObjectStore => "Object storage",
            Section::Operations => "Operations",
        }
    }
}

/// What an option is when nobody sets it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Default {
    /// This text, parsed like any other value.
    Is(&'static str),
    /// Nothing is set; the text says what the broker does then.
    Unset(&'static str),
}

/// One option.
#[derive(Clone, Copy)]
pub(crate) struct Key {
    /// As in the file; the flag is this with dashes, the environment variable `CHRONIK_` and this
    /// in capitals.
    pub name: &'static str,
    /// Further names that the file, and as `CHRONIK_` twins the environment, may use.
    pub aliases: &'static [&'static str],
    /// Further environment variables, complete; they yield to the `CHRONIK_` twin.
    pub environment: &'static [&'static str],
    pub section: Section,
    pub kind: Kind,
    pub default: Default,
    /// What it is in a cluster when nobody sets it, if that is something else.
    pub in_cluster: Option<&'static str>,
    /// Whole sentences; the first is what `--help` shows.
    pub doc: &'static str,
    pub target: Target,
}

/// Where a value goes that the kind has checked.
#[derive(Clone, Copy)]
pub(crate) enum Target {
    /// Into a field of the configuration.
    Field(fn(&mut Config, &Value)),
    /// To the broker under Kafka's own name, where DescribeConfigs shows it too.
    Kafka(&'static str),
}

impl Key {
    pub(crate) fn flag(&self) -> String {
        self.name.replace(['_', '.'], "-")
    }

    /// The name as a file must write it. Without quotes, `rack.repair` would make a table of the option `rack`.
    pub(crate) fn in_toml(&self) -> String {
        match self.name.split_once('.').and_then(|(table, _)| find(table)) {
            Some(_) => format!("\"{}\"", self.name),
            None => self.name.to_owned(),
        }
    }

    /// Every environment variable that sets this option, the strongest first.
    pub(crate) fn variables(&self) -> Vec<String> {
        let twins = std::iter::once(&self.name).chain(self.aliases).map(|name| twin(name));
        twins.chain(self.environment.iter().map(|name| name.to_string())).collect()
    }

    pub(crate) fn summary(&self) -> &'static str {
        self.doc.split_inclusive(". ").next().unwrap_or(self.doc).trim_end()
    }
}

fn twin(name: &str) -> String {
    format!("CHRONIK_{}", name.replace('.', "_").to_ascii_uppercase())
}

/// The option with this name or alias.
pub(crate) fn find(name: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.name == name || key.aliases.contains(&name))
}

/// The option nearest to `name`, if any is near enough to be what was meant.
pub(crate) fn nearest(name: &str) -> Option<&'static str> {
    let names = KEYS.iter().flat_map(|key| std::iter::once(&key.name).chain(key.aliases));
    nearest_of(name, names.copied())
}

/// The same among other names.
pub(crate) fn nearest_of(
    name: &str,
    names: impl Iterator<Item = &'static str>,
) -> Option<&'static str> {
    let plain = |name: &str| name.to_ascii_lowercase().replace(['-', '.'], "_");
    let wanted = plain(name);
    let (distance, found) = names.map(|known| (difference(&wanted, &plain(known)), known)).min()?;
    (distance <= wanted.len().max(found.len()).div_ceil(3)).then_some(found)
}

/// Last words of names, by what they measure. Kafka has some options in several units.
const UNITS: [&[&str]; 2] = [
    &["ms", "millis", "seconds", "secs", "minutes", "hours", "days"],
    &["bytes", "kb", "mb", "gb", "kib", "mib", "gib"],
];

/// How far two names are apart. Another unit of the same quantity is no difference.
fn difference(wanted: &str, candidate: &str) -> usize {
    match (quantity(wanted), quantity(candidate)) {
        // Many secrets can only be given in a file.
        _ if candidate.strip_suffix("_file") == Some(wanted) => 1,
        (Some((wanted, unit)), Some((candidate, same))) if unit == same => {
            strsim::levenshtein(wanted, candidate)
        }
        _ => strsim::levenshtein(wanted, candidate),
    }
}

/// A name without its unit, and the place of the unit's quantity in [`UNITS`].
fn quantity(name: &str) -> Option<(&str, usize)> {
    let (rest, unit) = name.rsplit_once('_')?;
    Some((rest, UNITS.iter().position(|units| units.contains(&unit))?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_across_aliases_and_variables() {
        let mut names: Vec<_> =
            KEYS.iter().flat_map(|key| std::iter::once(&key.name).chain(key.aliases)).collect();
        let mut variables: Vec<_> = KEYS.iter().flat_map(Key::variables).collect();
        let (all, all_variables) = (names.len(), variables.len());
        names.sort();
        names.dedup();
        variables.sort();
        variables.dedup();
        assert_eq!((names.len(), variables.len()), (all, all_variables));
    }

    #[test]
    fn the_unit_is_the_last_word_of_the_name() {
        for key in KEYS {
            let expected = match key.kind {
                Kind::Bytes { .. } => Some("_bytes"),
                Kind::Millis { .. } => Some("_ms"),
                Kind::Minutes { .. } => Some("_minutes"),
                _ => None,
            };
            let name = key.name.trim_end_matches("_per_s").trim_end_matches("_per_second");
            let has = ["_bytes", "_ms", "_minutes"].into_iter().find(|u| name.ends_with(u));
            assert_eq!(has, expected, "{}", key.name);
        }
    }

    #[test]
    fn sections_stand_together_and_documentation_is_sentences() {
        let sections: Vec<_> = KEYS.iter().map(|key| key.section).collect();
        assert!(sections.windows(2).all(|pair| pair[0] <= pair[1]));
        for key in KEYS {
            assert!(key.doc.ends_with('.'), "{}", key.name);
            assert!(!key.doc.contains("  "), "{}: {}", key.name, key.doc);
        }
    }

    #[test]
    fn a_typing_error_finds_the_key_that_was_meant() {
        assert_eq!(nearest("num_partition"), Some("num_partitions"));
        assert_eq!(nearest("num.partitions"), Some("num_partitions"));
        assert_eq!(nearest("default.replication.factor"), Some("default_replication_factor"));
        assert_eq!(nearest("kafka_prot"), Some("kafka_port"));
        assert_eq!(nearest("zookeeper"), None);
        assert_eq!(nearest("log_retention_hours"), Some("log_retention_ms"));
        assert_eq!(nearest("log.retention.minutes"), Some("log_retention_ms"));
        assert_eq!(nearest("offsets_retention_ms"), Some("offsets_retention_minutes"));
        assert_eq!(nearest("log_segment_mb"), Some("log_segment_bytes"));
    }
}
