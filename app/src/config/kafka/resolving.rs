//! Puts translated settings among those of the other sources.
//!
//! Kafka's variables overrule the file, and yield to our own variables and to flags.

use std::path::{Path, PathBuf};

use super::node::Node;
use super::quorum::{self, Quorum};
use super::translation::{finer_unit, translate, Setting};
use super::{last, of_environment, Entry};
use crate::config::data_dir::{holds_data, is_same, DEFAULT_VARIABLE};
use crate::config::{listeners, registry, Mistake, Origin, Resolver, Value};

/// Options that say the same as the first listener.
const SHORT: [&str; 4] = ["bind_addr", "kafka_port", "advertised_addr", "advertised_port"];
const LONG: [&str; 2] = ["listeners", "advertised_listeners"];

impl Resolver {
    pub(in crate::config) fn take_kafka(&mut self, mut entries: Vec<Entry>) {
        entries.retain(|entry| {
            let Some(finer) = finer_unit(entry, &self.kafka_entries) else { return true };
            self.once_ignored.push(format!(
                "{}, in place of {}",
                finer.described(),
                entry.described()
            ));
            self.warnings.push(format!(
                "{}: it has no effect, because {} sets {}",
                entry.origin, finer.origin, finer.name
            ));
            false
        });
        let translation = translate(&entries);
        self.warnings.extend(translation.notes);
        self.mistakes.extend(translation.mistakes);
        self.once_ignored.extend(translation.once_ignored);
        self.skipped.retain(|it| last(&entries, &it.entry.name).is_none());
        self.skipped.extend(translation.skipped);
        self.kafka_entries.extend(entries);
        let is_strong =
            |origin: &Origin| matches!(origin, Origin::Environment(_) | Origin::Flag(_));
        let is_stronger = |it: &(Value, Origin)| is_strong(&it.1);
        let mut stays = false;
        for Setting { key, listener, text, origin } in translation.settings {
            if let Some(listener) = listener {
                let name = format!("listener.name.{listener}.{}", key.name);
                if !self.overrides.iter().any(|it| it.name() == name && is_strong(&it.origin)) {
                    self.choose_override((listener, key), &text, origin, true);
                }
                continue;
            }
            if self.chosen.get(key.name).is_some_and(is_stronger)
                || (stays && key.name == "more_data_dirs")
            {
                stays |= key.name == "data_dir";
                continue;
            }
            if key.name == "data_dir"
                && matches!(origin, Origin::Environment(_))
                && !self.is_converting
                && self.keeps_directory(&text, &origin)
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
        if !self.chosen.contains_key("kafka_environment") {
            self.judge_ignored_variables(&entries);
        }
        for entry in entries {
            let translation = translate(std::slice::from_ref(&entry));
            let origin = &entry.origin;
            self.warnings.push(match (translation.settings.first(), translation.skipped.first()) {
                (Some(Setting { key, listener: None, .. }), _) => format!(
                    "{origin}: it has no effect; set {} ({}), or kafka_environment = true",
                    key.name,
                    key.variables()[0]
                ),
                (Some(_), _) => format!("{origin}: it has no effect; set kafka_environment = true"),
                (None, Some(skipped)) => skipped.note(),
                (None, None) => format!("{origin}: it has no effect"),
            });
        }
    }

    /// A variable that was without effect must not lead a node away from its records.
    fn keeps_directory(&mut self, named: &str, origin: &Origin) -> bool {
        let has_data = |directory: &Path| holds_data(directory).unwrap_or(false);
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
             there; remove the variable, or name the directory in CHRONIK_DATA_DIR",
            before.display()
        );
        self.doubts.insert("data_dir", doubt);
        true
    }

    /// Checks and adjusts translated settings, once all sources are read.
    pub(in crate::config) fn fit_kafka_settings(&mut self) {
        let fatal = self.complete_kafka_settings();
        self.mistakes.extend(fatal.map(Mistake::Contradiction));
        let directory = self.chosen.get("data_dir").filter(|_| self.of_kafka.contains("data_dir"));
        if let Some((value, origin)) =
            directory.filter(|it| Path::new(&it.0.text()).join("meta.properties").exists())
        {
            self.mistakes.push(Mistake::Contradiction(format!(
                "{origin}: {value} holds the logs of Kafka, which this broker cannot read\n  hint: name an empty directory"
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

    /// Adds what Kafka's settings imply, and reports those that cannot take effect. Returns why even a node with data
    /// cannot start.
    pub(super) fn complete_kafka_settings(&mut self) -> Option<String> {
        self.bind_advertised_port();
        let fatal = self.take_quorum();
        self.judge_kafka_settings();
        fatal
    }

    fn take_quorum(&mut self) -> Option<String> {
        if Node(self).knows_its_cluster() {
            return None;
        }
        let entries = self.kafka_entries.clone();
        match quorum::of(&entries) {
            Quorum::Alone => {}
            Quorum::Peers { voters, text, host } => self.take_voters(voters, text, host),
            Quorum::Unlisted { entry, advice, is_fatal } => {
                let said = format!("{}: {}: {advice}", entry.origin, entry.name);
                self.skipped.retain(|it| it.entry.name != entry.name);
                match is_fatal {
                    true => return Some(said),
                    false => self.unmet.push(said),
                }
            }
        }
        None
    }

    /// The Raft port takes the place of the controller listener, which binds `host`.
    fn take_voters(&mut self, voters: &Entry, peers: String, host: Option<&str>) {
        let host = host.filter(|_| !self.chosen.contains_key("raft.bind_addr"));
        let address =
            host.and_then(|it| listeners::address_of(if it.is_empty() { "0.0.0.0" } else { it }));
        if let Some(host) = host.filter(|_| address.is_none()) {
            let origin = &voters.origin;
            self.unmet.push(format!(
                "{origin}: the host {host} of the controller listener has no address; set raft.bind_addr"
            ));
        }
        for (name, text) in [
            ("peers", peers),
            ("raft.bind_addr", address.map(|it| it.to_string()).unwrap_or_default()),
            ("advertised_listeners", self.listeners_with_hosts()),
        ] {
            if !text.is_empty() && !self.chosen.contains_key(name) {
                let key = registry::find(name).expect("it is an option");
                self.choose_written(key, &text, voters.origin.clone(), true);
                self.of_kafka.insert(name);
            }
        }
        self.skipped.retain(|it| it.entry.name != voters.name);
    }

    /// The listeners that Kafka would advertise under their own hosts, which may differ from that of the voter.
    fn listeners_with_hosts(&self) -> String {
        let node = Node(self);
        let (all, is_set) = (node.text("listeners"), node.has("advertised_addr"));
        let has_host = |it: &&str| {
            listeners::endpoint(it).is_ok_and(|it| !["", "0.0.0.0", "::"].contains(&it.1))
        };
        Vec::from_iter(listeners::entries(&all).filter(has_host).filter(|_| !is_set)).join(",")
    }

    /// Without `listeners`, Apache's and Confluent's images listen on each advertised port. Kafka itself and Bitnami's
    /// image have the listener PLAINTEXT on port 9092 then, which a proxy may publish under another port.
    fn bind_advertised_port(&mut self) -> Option<()> {
        let (node, entry) = (Node(self), last(&self.kafka_entries, "advertised.listeners")?);
        let (advertised, origin) = (node.text("advertised_listeners"), entry.origin.clone());
        let all = Vec::from_iter(listeners::entries(&advertised).flat_map(listeners::endpoint));
        let has_default = matches!(&all[..], [(name, ..)] if name == "PLAINTEXT")
            && (entry.variable.is_none() || entry.is_of_bitnami());
        let is_bound =
            all.iter().any(|it| node.value("kafka_port") == Some(Value::Integer(it.2.into())));
        let is_set = ["listeners", "kafka_port", "peers"].iter().any(|it| node.has(it));
        if has_default || is_bound || is_set || node.has_own("advertised_listeners") {
            return None;
        }
        let port = Value::Integer(all.first()?.2.into());
        let described = format!("{}, whose port would replace 9092; do not remove it, but set kafka_port=9092 to keep that", entry.described());
        self.once_ignored.push(described);
        self.chosen.insert("kafka_port", (port, origin));
        self.of_kafka.insert("kafka_port");
        Some(())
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
            let port = (place == 0 || port != bound_port).then_some(Value::Integer(port.into()));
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
