//! Puts translated settings among those of the other sources.
//!
//! Kafka's variables overrule the file, and yield to our own variables and to flags.

use std::path::{Path, PathBuf};

use super::translation::{translate, Setting};
use super::{of_environment, Entry};
use crate::config::data_dir::{holds_data, is_same, DEFAULT_VARIABLE};
use crate::config::{cluster, listeners, registry, Mistake, Origin, Resolver, Value};

/// Options that say the same as the first listener.
const SHORT: [&str; 4] = ["bind_addr", "kafka_port", "advertised_addr", "advertised_port"];
const LONG: [&str; 2] = ["listeners", "advertised_listeners"];

pub const VOTERS_ADVICE: &str =
    "it names other nodes as controllers, but not the ports of their clients; set peers to \
                                 ID@HOST:PORT,ID@HOST:PORT,... with the listener of each broker";

impl Resolver {
    pub(in crate::config) fn take_kafka(&mut self, entries: Vec<Entry>) {
        let translation = translate(&entries);
        self.warnings
            .extend(translation.notes.iter().map(|(origin, note)| format!("{origin}: {note}")));
        self.mistakes.extend(translation.mistakes);
        self.kafka_voters = translation.voters.or(self.kafka_voters.take());
        let mut stays = false;
        for Setting { key, text, origin } in translation.settings {
            let is_stronger =
                |it: &(Value, Origin)| matches!(it.1, Origin::Environment(_) | Origin::Flag(_));
            if self.chosen.get(key.name).is_some_and(is_stronger)
                || (stays && key.name == "more_data_dirs")
            {
                stays |= key.name == "data_dir";
                continue;
            }
            if key.name == "data_dir"
                && matches!(origin, Origin::Environment(_))
                && self.keeps_folder(&text, &origin)
            {
                stays = true;
                continue;
            }
            self.choose_written(key, &text, origin, true);
            self.of_kafka.insert(key.name);
        }
    }

    /// Takes Kafka's variables if `kafka_environment` says so, and otherwise names each of them.
    pub(in crate::config) fn read_kafka_environment(&mut self) {
        let entries = of_environment(&self.environment);
        if self.chosen.get("kafka_environment").is_some_and(|(value, _)| value.flag()) {
            return self.take_kafka(entries);
        }
        for entry in entries {
            let translation = translate(std::slice::from_ref(&entry));
            let said = match (translation.settings.first(), translation.notes.first()) {
                (Some(Setting { key, .. }), _) => format!(
                    "it has no effect; set {} ({}), or kafka_environment = true",
                    key.name,
                    key.variables()[0]
                ),
                (None, Some((_, note))) => note.clone(),
                (None, None) => "it has no effect".into(),
            };
            self.warnings.push(format!("{}: {said}", entry.origin));
        }
    }

    /// A variable that was without effect must not lead a node away from its records.
    fn keeps_folder(&mut self, named: &str, origin: &Origin) -> bool {
        let has_data = |folder: &Path| holds_data(folder).unwrap_or(false);
        let in_file = self.chosen.get("data_dir").map(|(value, _)| value.text());
        let of_installation = self.environment.get(DEFAULT_VARIABLE).cloned();
        let usual =
            registry::find("data_dir").and_then(|key| key.default_value()).map(|it| it.text());
        let usual = usual.filter(|_| in_file.is_none() && of_installation.is_none());
        let before = [in_file, of_installation, usual]
            .into_iter()
            .flatten()
            .map(PathBuf::from)
            .find(|it| has_data(it));
        let Some(before) = before.filter(|before| !is_same(before, Path::new(named))) else {
            return false;
        };
        let doubt = format!(
            "{origin}: `data_dir`: it is ambiguous whether the node is to leave its records in {}, and it stays \
             there; remove the variable, or name the folder in CHRONIK_DATA_DIR",
            before.display()
        );
        self.doubts.insert("data_dir", doubt);
        true
    }

    /// Checks and adjusts translated settings, once all sources are read.
    pub(in crate::config) fn fit_kafka_settings(&mut self) {
        let finds_others = cluster::SEARCHES
            .iter()
            .chain(&["peers", "bootstrap", "enabled"])
            .any(|it| self.chosen.contains_key(it));
        if let Some(origin) = self.kafka_voters.take().filter(|_| !finds_others) {
            self.mistakes.push(Mistake::Contradiction(format!("{origin}: {VOTERS_ADVICE}")));
        }
        let folder = self.chosen.get("data_dir").filter(|_| self.of_kafka.contains("data_dir"));
        if let Some((value, origin)) =
            folder.filter(|it| Path::new(&it.0.text()).join("meta.properties").exists())
        {
            self.mistakes.push(Mistake::Contradiction(format!(
                "{origin}: {value} holds the logs of Kafka, which this broker cannot read\n  hint: name an empty folder"
            )));
        }
        let is_own = |name: &&str| self.chosen.contains_key(name) && !self.of_kafka.contains(name);
        let (has_own_short, has_own_long) = (SHORT.iter().any(is_own), LONG.iter().any(is_own));
        if has_own_short && !has_own_long {
            self.shorten_listener();
        }
        // As in Kafka, listeners overrule the older keys.
        for (short, long) in SHORT.into_iter().zip([LONG[0], LONG[0], LONG[1], LONG[1]]) {
            if self.chosen.contains_key(long) && self.of_kafka.contains(short) {
                self.chosen.remove(short);
            }
        }
    }

    /// Spells a single plaintext listener in the short options, so that `--kafka-port` can overrule a part of it.
    fn shorten_listener(&mut self) {
        let text =
            |name: &str| self.chosen.get(name).map(|(value, _)| value.text()).unwrap_or_default();
        let (lists, map) = (LONG.map(text), text("listener_security_protocol_map"));
        let [bound, advertised] = lists
            .each_ref()
            .map(|it| Vec::from_iter(listeners::entries(it).map(listeners::endpoint)));
        let is_plain = |it: &Result<(String, &str, u16), String>| {
            it.as_ref().is_ok_and(|(name, ..)| listeners::protocol(name, &map) == Ok("PLAINTEXT"))
        };
        if bound.len() > 1 || advertised.len() > 1 || !bound.iter().chain(&advertised).all(is_plain)
        {
            return;
        }
        let bound_port = bound.iter().flatten().next().map_or(9092, |(_, _, port)| *port);
        for (place, endpoints) in [bound, advertised].into_iter().enumerate() {
            let Some(((_, host, port), (_, origin))) =
                endpoints.into_iter().flatten().next().zip(self.chosen.remove(LONG[place]))
            else {
                continue;
            };
            let host = match place {
                0 => listeners::address_of(host).map(|it| it.to_string()),
                _ => Some(listeners::host_or_own(host)),
            };
            // An advertised port that is the bound one follows it.
            let port =
                Some(Value::Integer(port.into())).filter(|_| place == 0 || port != bound_port);
            for (name, value) in
                [(SHORT[2 * place], host.map(Value::Text)), (SHORT[2 * place + 1], port)]
            {
                if let Some(value) = value {
                    self.chosen.entry(name).or_insert((value, origin.clone()));
                }
            }
        }
        self.chosen.remove("listener_security_protocol_map");
    }
}
