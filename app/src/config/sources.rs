//! Reads the file, the environment and the flags into the values that are chosen.
//!
//! Each later source replaces what an earlier one has set. Mistakes are collected, and nothing stops at the first.

use std::collections::BTreeMap;
use std::path::Path;

use super::{
    file, kafka, misspelt, overrides, peers, reading, registry, unknown, Key, Kind, Mistake,
    Origin, Resolver, Value, FILE_VARIABLES, HOST_VARIABLES, KEYS, TOOL_VARIABLES,
};
use crate::input::{text, word};

impl Resolver {
    pub(super) fn read_file(&mut self, path: &Path) {
        let bytes = match text::bytes(path) {
            Ok(bytes) => bytes,
            Err(error) => {
                let (path, reason) = (path.display().to_string(), error.to_string());
                return self.mistakes.push(Mistake::Unreadable { path, reason });
            }
        };
        let settings = file::settings(&text::decode(&bytes));
        let is_ours = |settings: &Vec<file::Setting>| {
            settings.iter().all(|it| registry::find(&it.key).is_some() || is_override(&it.key))
        };
        if !settings.as_ref().is_ok_and(is_ours) && kafka::is_properties(path, &bytes) {
            self.warnings.extend(kafka::replaced(path, &bytes));
            return self.take_kafka(kafka::of_file(path, &bytes));
        }
        match settings {
            Ok(settings) => self.read_settings(path, settings),
            Err(file::SyntaxError { line, mut message }) => {
                let line = line.map(|line| format!(":{line}")).unwrap_or_default();
                let place = format!("{}{line}", path.display());
                if kafka::has_keys(&bytes) {
                    message += "\n  hint: if this is Kafka's server.properties, give it that name, or run \
                                `chronik-server config convert` on it";
                }
                self.mistakes.push(Mistake::Syntax { place, message });
            }
        }
    }

    fn read_settings(&mut self, path: &Path, settings: Vec<file::Setting>) {
        for setting in settings {
            let origin = Origin::File { path: path.into(), line: setting.line };
            if let Some(option) = overrides::split(&setting.key, &overrides::OPTIONS) {
                match &setting.written {
                    file::Written::Text(text) => self.choose_override(option, text, origin, true),
                    other => self.reject(&setting.key, option.1.kind, other, &origin),
                }
                continue;
            }
            let Some(key) = registry::find(&setting.key) else {
                self.mistakes.push(unknown(origin.to_string(), setting.key));
                continue;
            };
            if let Some((_, first)) = self.chosen.get(key.name) {
                self.mistakes.push(Mistake::Twice {
                    origin: origin.to_string(),
                    name: setting.key,
                    first: first.to_string(),
                });
                continue;
            }
            match (setting.written, key.kind) {
                (file::Written::Text(text), _) => self.choose(key, &text, origin),
                (file::Written::Tables(tables), Kind::Peers) => {
                    self.choose_peers(key, &tables, path, origin);
                }
                (file::Written::Empty, _) if reading::may_be_list(key) => {}
                (_, Kind::Text | Kind::Secret | Kind::Password)
                | (_, Kind::Hosts | Kind::Addresses(_) | Kind::Search) => {
                    self.choose_unreadable(key, origin);
                }
                (other, kind) => self.reject(key.name, kind, &other, &origin),
            }
        }
    }

    fn reject(&mut self, name: &str, kind: Kind, written: &file::Written, origin: &Origin) {
        let message = match written {
            file::Written::Empty => "it cannot be `[]`; give it a value, or remove the line".into(),
            _ => format!("this list or date is not {}", kind.legal()),
        };
        let (origin, name) = (origin.to_string(), name.into());
        self.mistakes.push(Mistake::Illegal { origin, name, message });
    }

    /// A node's data may depend on the substitute, for example as the prefix of its bucket.
    fn choose_unreadable(&mut self, key: &'static Key, origin: Origin) {
        const SUBSTITUTE: &str = "a list or date";
        let doubt = format!(
            "{origin}: `{}`: this list, date, time or long number is ambiguous, and it is read as \
             `{SUBSTITUTE}`; write the value in quotes, or write \"{SUBSTITUTE}\" if a bucket or \
             other nodes already depend on it",
            key.name
        );
        self.choose(key, SUBSTITUTE, origin);
        self.doubts.insert(key.name, doubt);
    }

    fn choose_peers(
        &mut self,
        key: &'static Key,
        tables: &[(usize, Vec<file::Setting>)],
        path: &Path,
        origin: Origin,
    ) {
        match peers::of_tables(tables) {
            Ok(peers) => drop(self.chosen.insert(key.name, (Value::Peers(peers), origin))),
            Err(errors) => self.mistakes.extend(errors.into_iter().map(|error| Mistake::Illegal {
                origin: Origin::File { path: path.into(), line: error.line }.to_string(),
                name: key.name.into(),
                message: error.message,
            })),
        }
    }

    pub(super) fn read_environment(&mut self, environment: &BTreeMap<String, String>) {
        self.in_kubernetes = environment.contains_key("KUBERNETES_SERVICE_HOST");
        let providers = ["AWS_", "AZURE_", "IDENTITY_ENDPOINT", "GOOGLE_", "KUBERNETES_SERVICE_"];
        let is_of_provider = |name: &String| providers.iter().any(|it| name.starts_with(it));
        let surroundings = environment.iter().filter(|(name, _)| is_of_provider(name));
        self.surroundings =
            surroundings.map(|(name, text)| (name.clone(), word::bare(text).to_owned())).collect();
        for key in KEYS {
            // Scripts and compose files leave variables empty where nothing is to be set.
            let is_set = |name: &String| {
                environment.get(name).is_some_and(|text| {
                    !reading::is_blank(key, text) && !is_service_link(name, text)
                })
            };
            let set = key.variables().into_iter().find(is_set);
            if let Some(name) = set {
                self.choose(key, &environment[&name], Origin::Environment(name.clone()));
            }
        }
        for (name, text) in environment {
            let option = name.strip_prefix("CHRONIK_").map(str::to_ascii_lowercase);
            let option = option.as_ref().and_then(|it| overrides::split(it, &overrides::OPTIONS));
            if let Some(option) = option {
                if !reading::is_blank(option.1, text) {
                    self.choose_override(option, text, Origin::Environment(name.clone()), false);
                }
            } else if misspelt::has_our_prefix(name) && !is_known(name, text) {
                self.judge_unknown_variable(name);
            }
        }
    }

    pub(super) fn read_flags(&mut self, flags: &[(String, String)]) {
        for (name, text) in flags {
            let key = registry::find(name).expect("flags are made from the registry");
            let origin = Origin::Flag(key.flag());
            let is_list = matches!(key.kind, Kind::Addresses(_) | Kind::Search);
            let earlier = self.chosen.get(key.name).filter(|(_, from)| is_list && *from == origin);
            match earlier.map_or(Ok(text.clone()), |(value, _)| peers::both(&value.text(), text)) {
                Ok(text) => self.choose(key, &text, origin),
                Err(message) => self.mistakes.push(Mistake::Illegal {
                    origin: origin.to_string(),
                    name: key.name.into(),
                    message: message.into(),
                }),
            }
        }
    }

    /// Takes a value of a flag, a variable or our own file.
    fn choose(&mut self, key: &'static Key, text: &str, origin: Origin) {
        self.of_kafka.remove(key.name);
        let is_exact = matches!(origin, Origin::File { .. });
        self.choose_written(key, text, origin, is_exact);
    }

    /// `is_exact` says that quotes and comments have been removed, so that any others are part of the value.
    pub(super) fn choose_written(
        &mut self,
        key: &'static Key,
        text: &str,
        origin: Origin,
        is_exact: bool,
    ) {
        let read = reading::read(key, text, is_exact, &self.environment);
        let parsed = match text.contains(text::FOREIGN) {
            true => Err(format!("its value {}", text::FOREIGN_ADVICE)),
            false => key.kind.parse(&read.text),
        };
        self.doubts.remove(key.name);
        self.doubts.extend(
            read.doubt.map(|doubt| (key.name, format!("{origin}: `{}`: {doubt}", key.name))),
        );
        if key.name == "advertised_addr" {
            self.port_of_address = read.port;
        }
        match parsed {
            Ok(value) => drop(self.chosen.insert(key.name, (value, origin))),
            Err(message) => self.mistakes.push(Mistake::Illegal {
                origin: origin.to_string(),
                name: key.name.into(),
                message,
            }),
        }
    }

    /// A port after the advertised host stands for `advertised_port`, unless that is set.
    pub(super) fn split_advertised_addr(&mut self) {
        let origin = self.chosen.get("advertised_addr").map(|(_, origin)| origin.clone());
        if let Some((port, origin)) = self.port_of_address.zip(origin) {
            self.chosen.entry("advertised_port").or_insert((Value::Integer(port.into()), origin));
        }
    }
}

fn is_known(variable: &String, text: &str) -> bool {
    is_service_link(variable, text)
        || FILE_VARIABLES.contains(&variable.as_str())
        || TOOL_VARIABLES.contains(&variable.as_str())
        || HOST_VARIABLES.contains(&variable.as_str())
        || KEYS.iter().any(|key| key.variables().contains(variable))
}

/// Whether it is an option for one listener, in our spelling and not in Kafka's.
fn is_override(name: &str) -> bool {
    overrides::split(name, &overrides::OPTIONS).is_some_and(|(_, key)| name.ends_with(key.name))
}

/// Whether Kubernetes has made this variable for a service whose name begins as our variables or Kafka's do.
pub(super) fn is_service_link(name: &str, value: &str) -> bool {
    let is_url = ["tcp://", "udp://", "sctp://"].iter().any(|scheme| value.starts_with(scheme));
    let is_of_port = name
        .rsplit_once("_PORT_")
        .is_some_and(|(_, rest)| rest.starts_with(|it: char| it.is_ascii_digit()));
    let is_of_service = name.ends_with("_SERVICE_HOST") || name.contains("_SERVICE_PORT");
    is_of_port || is_of_service || (is_url && name.ends_with("_PORT"))
}
