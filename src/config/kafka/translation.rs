//! Translates Kafka's settings into our options. Pure.
//!
//! Most have the same name with underscores. The others are renamed, have another unit, or have no effect.

use super::{advice, Entry};
use crate::config::{listeners, reading, registry, Key, Kind, Mistake, Origin, KEYS};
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

/// One of our options, with its value as text.
pub struct Setting {
    pub key: &'static Key,
    pub text: String,
    pub origin: Origin,
}

#[derive(Default)]
pub struct Translation {
    pub settings: Vec<Setting>,
    /// A sentence for each key without effect.
    pub notes: Vec<(Origin, String)>,
    pub mistakes: Vec<Mistake>,
    /// Where other nodes are named as controllers.
    pub voters: Option<Origin>,
}

/// Whether Kafka has a key of this name, as far as we know.
pub fn knows(name: &str) -> bool {
    option_of(name).is_some() || advice::of(name).is_some()
}

pub fn translate(entries: &[Entry]) -> Translation {
    let mut result = Translation::default();
    let value_of =
        |name: &str| entries.iter().rfind(|it| it.name == name)?.value.as_deref().map(word::bare);
    let controllers = value_of("controller.listener.names").unwrap_or_default();
    let is_controller = value_of("process.roles").is_none_or(|roles| roles.contains("controller"));
    let names_others = |entry: &&Entry| {
        let count = word::entries(entry.value.as_deref().unwrap_or_default()).count();
        ["controller.quorum.voters", "controller.quorum.bootstrap.servers"]
            .contains(&entry.name.as_str())
            && count > usize::from(is_controller)
    };
    result.voters = entries.iter().find(names_others).map(|entry| entry.origin.clone());
    let mut ranked = Vec::from_iter(entries.iter().map(|entry| (option_of(&entry.name), entry)));
    ranked.sort_by_key(|(option, _)| option.map(|(rank, ..)| rank));
    for (option, Entry { name, value, origin }) in ranked {
        let Some(value) = value else {
            result.refuse(origin, name, ESCAPE_ADVICE);
            continue;
        };
        match option {
            _ if value.trim().is_empty() || (name == "broker.id" && value == "-1") => {}
            None => result.pass_over(origin, name, word::bare(value)),
            Some((_, key, _)) if result.settings.iter().any(|it| it.key.name == key.name) => {
                result.notes.push((
                    origin.clone(),
                    format!("{name} has no effect, because another key sets {}", key.name),
                ));
            }
            Some((_, key, unit)) => {
                result.set(key, spelled(key, name, value, unit, controllers), origin)
            }
        }
    }
    result
}

/// Our option for a name, how weak that name is, and its unit.
fn option_of(name: &str) -> Option<(usize, &'static Key, &'static str)> {
    let plain = name.replace('.', "_");
    let is_named =
        |key: &&Key| [key.name].iter().chain(key.aliases).any(|it| it.replace('.', "_") == plain);
    let renamed = || {
        let place = RENAMED.iter().position(|(kafkas, ..)| *kafkas == name)?;
        Some((place + 1, registry::find(RENAMED[place].1)?, RENAMED[place].2))
    };
    KEYS.iter().find(is_named).map(|key| (0, key, "")).or_else(renamed)
}

fn spelled(key: &Key, name: &str, written: &str, unit: &str, controllers: &str) -> String {
    let value = reading::bare(key, written);
    match (key.name, amounts::integer(value)) {
        _ if matches!(key.kind, Kind::Password) => written.into(),
        _ if name == "authorizer.class.name" => "true".into(),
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
    fn set(&mut self, key: &'static Key, text: String, origin: &Origin) {
        let (text, more) = match text.split_once(',').filter(|_| key.name == "data_dir") {
            Some((first, more)) => (first.to_owned(), more.to_owned()),
            None => (text, String::new()),
        };
        let more_key = registry::find("more_data_dirs").expect("it is an option");
        for (key, text) in
            [(key, text), (more_key, more)].into_iter().filter(|it| !it.1.trim().is_empty())
        {
            self.settings.push(Setting { key, text, origin: origin.clone() });
        }
    }

    /// Names a key without effect, or refuses one without which the node would do something else entirely.
    fn pass_over(&mut self, origin: &Origin, name: &str, value: &str) {
        if name == "process.roles" && !value.contains("broker") {
            return self.refuse(
                origin,
                name,
                "every node is a broker and a controller; convert the settings of a broker",
            );
        }
        if name.starts_with("listener.name.")
            && name.ends_with(".ssl.client.auth")
            && value != "none"
        {
            return self.refuse(
                origin,
                name,
                "it cannot be set for one listener; set ssl.client.auth for all",
            );
        }
        if name == "log.cleanup.policy" && !value.contains("delete") {
            return self.refuse(
                origin,
                name,
                "topics would delete old records; remove it, and set cleanup.policy on each topic",
            );
        }
        let nearest = || registry::nearest(name).map(|it| format!("did you mean {it}?"));
        let instead = advice::of(name).map(str::to_owned).or_else(nearest);
        let instead =
            instead.unwrap_or("`chronik-server config reference` lists all settings".into());
        self.notes.push((origin.clone(), format!("{name} has no effect: {instead}")));
    }

    fn refuse(&mut self, origin: &Origin, name: &str, message: &str) {
        self.mistakes.push(Mistake::Illegal {
            origin: origin.to_string(),
            name: name.into(),
            message: message.into(),
        });
    }
}
