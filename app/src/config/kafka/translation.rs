//! Translates Kafka's settings into our options. Pure.
//!
//! Most have the same name with underscores. The others are renamed, have another unit, or have no effect.

use super::jaas::KerberosLogin;
use super::table::{self, Row};
use super::{last, upgraded, Entry};
use crate::config::{listeners, overrides, reading, registry, Key, Kind, Mistake, Origin, KEYS};
use crate::input::properties::ESCAPE_ADVICE;
use crate::input::{amounts, word};

/// Kafka's name, our option, and the unit of a number. They yield to our option's own name, and to earlier rows.
const RENAMED: [(&str, &str, &str); 11] = [
    ("broker.id", "node_id", ""),
    ("log.dirs", "data_dir", ""),
    ("log.dir", "data_dir", ""),
    ("log.retention.minutes", "log_retention_ms", "m"),
    ("log.retention.hours", "log_retention_ms", "h"),
    ("log.roll.hours", "log_roll_ms", "h"),
    ("port", "kafka_port", ""),
    ("host.name", "bind_addr", ""),
    ("advertised.host.name", "advertised_addr", ""),
    ("authorizer.class.name", "acls_enabled", ""),
    ("log4j.root.loglevel", "log_filter", ""),
];

/// The variables with which Apache's and Confluent's images name files in [`SECRETS`], and our options.
const OF_IMAGES: [(&str, &str); 5] = [
    ("ssl.keystore.filename", "ssl_keystore_location"),
    ("ssl.keystore.credentials", "ssl_keystore_password_file"),
    ("ssl.key.credentials", "ssl_key_password_file"),
    ("ssl.truststore.filename", "ssl_truststore_location"),
    ("ssl.truststore.credentials", "ssl_truststore_password_file"),
];
const SECRETS: &str = "/etc/kafka/secrets";

/// Kafka has these for each listener. A node has one issuer, so here they apply to all.
pub(super) const OF_ISSUER: [&str; 6] = [
    "sasl_oauthbearer_allow_unverified_audience",
    "sasl_oauthbearer_groups_claim_name",
    "sasl_oauthbearer_jwks_endpoint_url",
    "sasl_oauthbearer_sub_claim_name",
    "sasl_oauthbearer_expected_issuer",
    "sasl_oauthbearer_expected_audience",
];

/// The authorizers that only check ACLs.
const AUTHORIZERS: [&str; 3] = [
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
];

/// One of our options, with its value as text.
pub(crate) struct Setting {
    pub key: &'static Key,
    /// None: it applies to the whole node.
    pub listener: Option<String>,
    pub text: String,
    pub origin: Origin,
}

/// A setting that no option implements.
pub(crate) struct Skipped {
    pub(super) entry: Entry,
    pub(super) row: Option<&'static Row>,
}

#[derive(Default)]
pub(crate) struct Translation {
    pub settings: Vec<Setting>,
    pub skipped: Vec<Skipped>,
    /// A sentence for each other key without effect.
    pub notes: Vec<String>,
    /// See [`crate::config::Resolved::once_ignored`].
    pub once_ignored: Vec<String>,
    pub mistakes: Vec<Mistake>,
}

/// Whether Kafka has a key of this name, as far as we know.
pub(crate) fn knows(name: &str) -> bool {
    option_of(name).is_some()
        || overrides::split(name, &overrides::OPTIONS).is_some()
        || table::row_of(name).is_some_and(|row| !row.advice.is_empty())
}

pub(super) fn is_about_security(name: &str) -> bool {
    name.starts_with("listener.name.")
        || option_of(name).is_some_and(|(_, key, _)| key.section == registry::Section::Security)
}

pub(crate) fn translate(entries: &[Entry]) -> Translation {
    let mut result = Translation::default();
    let controllers = last(entries, "controller.listener.names").map_or("", Entry::word);
    let mut ranked = Vec::from_iter(entries.iter().map(|entry| (option_of(&entry.name), entry)));
    ranked.sort_by_key(|(option, _)| option.map(|(rank, ..)| rank));
    for (option, entry) in ranked {
        let Entry { name, origin, .. } = entry;
        let Some(value) = &entry.value else {
            result.refuse(entry, ESCAPE_ADVICE);
            continue;
        };
        let of_listener = overrides::split(name, &overrides::OPTIONS);
        let is_new = of_listener.is_some()
            || (option.is_some() && upgraded::was_ignored(name))
            || OF_IMAGES.iter().any(|it| it.0 == name);
        let kerberos = KerberosLogin::of(entry, entries);
        let has_effect = !value.trim().is_empty() && !is_of_controllers(name, controllers);
        if (is_new || kerberos.is_some()) && has_effect {
            result.once_ignored.push(entry.described());
        }
        match (option, of_listener) {
            _ if entry.word().is_empty() && name == "log.cleanup.policy" => result.skip(entry),
            _ if value.trim().is_empty() || (name == "broker.id" && value == "-1") => {}
            _ if is_of_controllers(name, controllers) => result.notes.push(format!(
                "{origin}: {name} has no effect: the Raft port takes the place of this listener"
            )),
            _ if kerberos.is_some() => {
                kerberos.iter().for_each(|it| result.set_kerberos(it, entry))
            }
            (Some((_, key, unit)), _) => {
                result.set(key, spelled(key, name, value, unit, controllers), entry)
            }
            (None, Some((listener, key))) => result.settings.push(Setting {
                key,
                listener: Some(listener),
                text: spelled(key, name, value, "", controllers),
                origin: origin.clone(),
            }),
            _ if name == "process.roles" && !value.contains("broker") => result.refuse(
                entry,
                "every node is a broker and a controller; convert the settings of a broker",
            ),
            _ => result.skip(entry),
        }
    }
    result
}

/// The entry among `earlier` that sets the same time in a finer unit. Kafka prefers it, wherever each of them is set.
pub(super) fn finer_unit<'a>(entry: &Entry, earlier: &'a [Entry]) -> Option<&'a Entry> {
    let (rank, key, _) = option_of(&entry.name).filter(|(.., unit)| !unit.is_empty())?;
    let is_finer = |it: &&Entry| {
        option_of(&it.name).is_some_and(|(other, same, _)| other < rank && same.name == key.name)
    };
    earlier.iter().filter(|it| !it.word().is_empty()).rfind(is_finer)
}

/// Whether it is a setting for one of the listeners of controllers.
pub(super) fn is_of_controllers(name: &str, controllers: &str) -> bool {
    let Some(rest) = name.strip_prefix("listener.name.") else { return false };
    // In a variable, the listener SASL_SSL begins like one that is named SASL.
    let split = overrides::split(name, &[&overrides::OPTIONS[..], &OF_ISSUER].concat());
    word::entries(controllers).any(|it| match &split {
        Some((prefix, _)) => overrides::names(prefix, it),
        None => rest.starts_with(&format!("{}.", it.to_lowercase())),
    })
}

/// Our option for a name, how weak that name is, and its unit.
fn option_of(name: &str) -> Option<(usize, &'static Key, &'static str)> {
    let plain = name.replace('.', "_");
    // Kafka's id is chosen before a cluster exists. Our option would make a new node wait for that cluster.
    if name == "cluster.id" {
        return None;
    }
    let is_named =
        |key: &&Key| [key.name].iter().chain(key.aliases).any(|it| it.replace('.', "_") == plain);
    let renamed = || {
        let of_images = OF_IMAGES.map(|(variable, option)| (variable, option, ""));
        let mut all = RENAMED.into_iter().chain(of_images).enumerate();
        let (place, (_, option, unit)) = all.find(|(_, (kafkas, ..))| *kafkas == name)?;
        Some((place + 1, registry::find(option)?, unit))
    };
    let of_issuer = || Some((usize::MAX, overrides::split(name, &OF_ISSUER)?.1, ""));
    KEYS.iter().find(is_named).map(|key| (0, key, "")).or_else(renamed).or_else(of_issuer)
}

fn spelled(key: &Key, name: &str, written: &str, unit: &str, controllers: &str) -> String {
    let value = reading::bare(key, written);
    match (key.name, amounts::integer(value)) {
        _ if matches!(key.kind, Kind::Password) => written.into(),
        _ if name == "authorizer.class.name" => "true".into(),
        _ if OF_IMAGES.iter().any(|it| it.0 == name) => format!("{SECRETS}/{value}"),
        // The Raft port takes the place of the listeners of controllers.
        ("listeners" | "advertised_listeners" | "listener_security_protocol_map", _) => {
            let is_of_controller = |entry: &&str| {
                let listener = entry.split(':').next().unwrap_or_default().trim();
                word::entries(controllers).any(|it| it.eq_ignore_ascii_case(listener))
            };
            Vec::from_iter(listeners::entries(value).filter(|it| !is_of_controller(it))).join(",")
        }
        ("log_retention_ms", Ok(..0)) => "-1".into(),
        (_, Ok(number)) if !unit.is_empty() => format!("{number}{unit}"),
        _ if !unit.is_empty() && value.parse::<f64>().is_ok() => format!("{value}{unit}"),
        _ => value.into(),
    }
}

impl Translation {
    fn set(&mut self, key: &'static Key, text: String, entry: &Entry) {
        let Entry { name, origin, .. } = entry;
        if name == "authorizer.class.name" && !AUTHORIZERS.contains(&entry.word()) {
            self.skip(entry);
        }
        let is_same = |it: &&Setting| it.key.name == key.name && it.listener.is_none();
        match self.settings.iter().find(is_same) {
            Some(other) if name.starts_with("listener.name.") && other.text != text => {
                let advice = "all listeners share one OAuth issuer; give them the same value";
                return self.refuse(entry, advice);
            }
            Some(_) if name.starts_with("listener.name.") => return,
            Some(_) => {
                let why = format!("because another key sets {}", key.name);
                return self.notes.push(format!("{origin}: {name} has no effect, {why}"));
            }
            None => {}
        }
        let (text, more) = match text.split_once(',').filter(|_| key.name == "data_dir") {
            Some((first, more)) => (first.to_owned(), more.to_owned()),
            None => (text, String::new()),
        };
        let more_key = registry::find("more_data_dirs").expect("it is an option");
        for (key, text) in
            [(key, text), (more_key, more)].into_iter().filter(|it| !it.1.trim().is_empty())
        {
            self.settings.push(Setting { key, listener: None, text, origin: origin.clone() });
        }
    }

    fn set_kerberos(&mut self, login: &KerberosLogin, entry: &Entry) {
        let Entry { name, origin, .. } = entry;
        for (option, text) in login.settings() {
            let key = registry::find(option).expect("it is an option");
            let listener = login.listener.map(overrides::plain);
            self.settings.push(Setting { key, listener, text, origin: origin.clone() });
        }
        self.notes.extend(login.unread().iter().map(|part| {
            format!("{origin}: {part} in {name} has no effect: only keyTab, principal and serviceName of the first module are read")
        }));
    }

    fn skip(&mut self, entry: &Entry) {
        self.skipped.push(Skipped { entry: entry.clone(), row: table::row_of(&entry.name) });
    }

    fn refuse(&mut self, entry: &Entry, message: &str) {
        self.mistakes.push(Mistake::Illegal {
            origin: entry.origin.to_string(),
            name: entry.name.clone(),
            message: message.into(),
        });
    }
}
