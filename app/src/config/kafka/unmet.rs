//! Enforces the rule that a setting of Kafka about membership, security or retention takes effect, or stops a new node.
//!
//! It runs when all sources are read. A node that has data only warns about what is unmet, and runs as before.
//! No message contains the value of a setting, which may be a secret.

use security::sasl::Mechanism;

use super::node::Node;
use super::quorum::{self, Quorum};
use super::translation::{is_of_controllers, translate, Setting, Skipped, OF_ISSUER};
use super::{last, Entry};
use crate::config::binding::is_loopback;
use crate::config::registry::Section;
use crate::config::{
    listeners, overrides, registry, Listener, Mistake, Origin, Resolver, Security,
};
use crate::input::word;

/// The options about retention that lack that word.
const DELETING: [&str; 4] =
    ["log_cleanup_policy", "compaction_lag", "log_message_timestamp", "delete_topic_enable"];

impl Resolver {
    /// Reports each setting that no option implements, and each default of Kafka that differs in security.
    pub(super) fn judge_kafka_settings(&mut self) {
        for skipped in std::mem::take(&mut self.skipped) {
            match skipped.matters(&Node(self)) {
                true => self.unmet.push(skipped.refusal()),
                false => self.warnings.push(skipped.note()),
            }
        }
        let found = [
            self.lacks_authorizer(),
            self.lacks_client_auth(),
            self.lacks_mechanisms(),
            self.serves_controller_listener(),
        ];
        self.unmet.extend(found.into_iter().flatten());
    }

    /// Kafka has an OAuth issuer for each listener, and a node has one for all. Reports the settings
    /// that Kafka would apply to no listener, or to fewer.
    pub(in crate::config) fn judge_issuer_settings(&mut self, set: &Security) {
        let entries = Vec::from_iter(self.kafka_entries.iter().filter(|it| !it.word().is_empty()));
        let controllers =
            last(&self.kafka_entries, "controller.listener.names").map_or("", Entry::word);
        let has_oauth = |it: &&Listener| {
            it.has_sasl()
                && set.of(it).mechanisms().is_ok_and(|it| it.contains(&Mechanism::OauthBearer))
        };
        let offering = Vec::from_iter(set.listeners.iter().filter(has_oauth));
        for Entry { name, origin, .. } in &entries {
            let split = overrides::split(name, &OF_ISSUER)
                .filter(|_| !is_of_controllers(name, controllers));
            let Some((prefix, key)) = split.filter(|(_, key)| self.of_kafka.contains(key.name))
            else {
                continue;
            };
            let is_set_for = |listener: &Listener| {
                entries.iter().any(|it| match overrides::split(&it.name, &[key.name]) {
                    Some((prefix, _)) => overrides::names(&prefix, &listener.name),
                    None => overrides::plain(&it.name) == key.name,
                })
            };
            let said = format!("{origin}: {name}");
            if !offering.iter().any(|it| overrides::names(&prefix, &it.name)) {
                self.unmet.push(format!(
                    "{said} names no listener with OAUTHBEARER, and would apply to all; correct the name, or remove it"
                ));
            } else if let Some(other) = offering.iter().find(|it| !is_set_for(it)) {
                let other = &other.name;
                self.warnings.push(format!(
                    "{said} also applies to {other}, because all listeners share one OAuth issuer"
                ));
            }
        }
    }

    /// Kafka has no ACLs without an authorizer, while authentication enables them here. Neither is safe to assume:
    /// one locks all clients out, and the other ignores the ACLs that the cluster may have.
    fn lacks_authorizer(&self) -> Option<String> {
        let node = Node(self);
        let is_open =
            node.authenticates() && !node.has("acls_enabled") && !node.has_own("super_users");
        let origin = self.origin_of_listeners().filter(|_| is_open)?;
        Some(format!(
            "{origin}: clients authenticate, and authorizer.class.name is not set, so Kafka would check no ACLs; \
             set acls_enabled=false for the same, or acls_enabled=true with super.users"
        ))
    }

    fn lacks_mechanisms(&self) -> Option<String> {
        let is_open = Node(self).has_sasl() && !Node(self).has_anywhere("sasl_enabled_mechanisms");
        let entry = last(&self.kafka_entries, "sasl.kerberos.service.name");
        let entry = entry.filter(|it| is_open && !it.word().is_empty())?;
        Some(format!(
            "{}: GSSAPI is not the default mechanism here; set sasl.enabled.mechanisms=GSSAPI",
            entry.origin
        ))
    }

    fn lacks_client_auth(&self) -> Option<String> {
        let (node, entries) = (Node(self), &self.kafka_entries);
        let is_chosen = node.has_anywhere("ssl_client_auth")
            || entries.iter().any(|it| it.name.ends_with(".client.auth"));
        let is_open = node.has_tls() && !is_chosen && entries.iter().any(Entry::is_of_bitnami);
        let origin = self.origin_of_listeners().filter(|_| is_open)?;
        Some(format!(
            "{origin}: Bitnami's image requires client certificates by default; set ssl.client.auth to none, or \
             listener.name.NAME.ssl.client.auth to required for each TLS listener"
        ))
    }

    /// A source drops only the controller listeners that it names itself. Any other would be open to clients.
    fn serves_controller_listener(&self) -> Option<String> {
        let names = last(&self.kafka_entries, "controller.listener.names")?;
        let served = Node(self).text("listeners");
        let mut served = listeners::entries(&served).flat_map(listeners::endpoint).map(|it| it.0);
        let name = served
            .find(|it| word::entries(names.word()).any(|name| name.eq_ignore_ascii_case(it)))?;
        Some(format!(
            "{}: the controller listener {name} would serve clients; set controller.listener.names where \
             listeners is set, in the file or in the environment",
            names.origin
        ))
    }

    /// None unless Kafka's settings define the listeners or their authentication.
    fn origin_of_listeners(&self) -> Option<&Origin> {
        let names = ["listeners", "advertised.listeners", "listener.security.protocol.map"];
        let entry = names.into_iter().find_map(|name| last(&self.kafka_entries, name));
        let entry = entry.filter(|_| !Node(self).has_own("listeners"));
        entry.or(last(&self.kafka_entries, "ssl.client.auth")).map(|it| &it.origin)
    }

    /// Reports the variables that matter, and that are ignored only because `kafka_environment` is not set.
    pub(super) fn judge_ignored_variables(&mut self, entries: &[Entry]) {
        let (node, translation) = (Node(self), translate(entries));
        let settings = &translation.settings;
        let changing = settings.iter().filter(|it| would_change(it, settings, &node));
        let mut origins = Vec::from_iter(changing.map(|it| it.origin.to_string()));
        let skipped = translation.skipped.iter().filter(|it| it.matters(&node));
        origins.extend(skipped.map(|it: &Skipped| it.entry.origin.to_string()));
        origins.extend(translation.mistakes.iter().filter_map(|mistake| match mistake {
            Mistake::Illegal { origin, .. } => Some(origin.clone()),
            _ => None,
        }));
        match quorum::of(entries) {
            Quorum::Peers { voters: entry, .. } | Quorum::Unlisted { entry, .. }
                if !node.knows_its_cluster() =>
            {
                origins.push(entry.origin.to_string())
            }
            _ => {}
        }
        origins.sort();
        origins.dedup();
        if !origins.is_empty() {
            self.unmet.push(format!(
                "environment {}: membership, security or retention would differ from Kafka's, because KAFKA_ \
                 variables are ignored by default\n  hint: set kafka_environment (CHRONIK_KAFKA_ENVIRONMENT) to true \
                 to apply them, or to false to ignore them",
                origins.join(", ").replace("environment ", "")
            ));
        }
    }
}

/// Whether applying this setting, which is one of `all`, would change security or retention.
fn would_change(setting: &Setting, all: &[Setting], node: &Node) -> bool {
    let Setting { key, text, .. } = setting;
    let merged = |option: &str| {
        let own = all.iter().find(|it| it.key.name == option);
        own.map_or_else(|| node.text(option), |it| it.text.clone())
    };
    if setting.listener.is_some() {
        return true;
    }
    if node.has_own(key.name) || key.kind.parse(text).ok() == node.value(key.name) {
        return false;
    }
    if !key.name.contains("listener") {
        let is_retention = key.name.contains("retention") && !key.name.contains("check");
        let is_private = key.name == "bind_addr" && is_loopback(text);
        return key.section == Section::Security
            || is_retention
            || is_private
            || DELETING.iter().any(|it| key.name.contains(it));
    }
    let lists = format!("{},{}", merged("listeners"), merged("advertised_listeners"));
    let protocols = listeners::protocols(&lists, &merged("listener_security_protocol_map"));
    let mut hosts = listeners::entries(text).flat_map(listeners::endpoint).map(|it| it.1);
    let is_private = key.name == "listeners" && !node.has("bind_addr") && hosts.all(is_loopback);
    !node.has_own("listeners") && (is_private || protocols.iter().any(|it| *it != "PLAINTEXT"))
}

impl Skipped {
    fn matters(&self, node: &Node) -> bool {
        // A password in a JAAS line may contain what looks like a comment.
        let is_jaas = self.entry.name.ends_with("jaas.config");
        let written = self.entry.value.as_deref().filter(|_| is_jaas);
        self.row.is_some_and(|row| (row.matters)(written.unwrap_or(self.entry.word()), node))
    }

    fn refusal(&self) -> String {
        let Entry { name, origin, .. } = &self.entry;
        format!("{origin}: {name} cannot take effect: {}", self.advice("correct or remove it"))
    }

    pub(crate) fn note(&self) -> String {
        let Entry { name, origin, .. } = &self.entry;
        let advice = self.advice("`chronik-server config reference` lists all settings");
        format!("{origin}: {name} has no effect: {advice}")
    }

    fn advice(&self, if_unknown: &str) -> String {
        let known = self.row.map(|row| row.advice.to_owned()).filter(|it| !it.is_empty());
        let nearest =
            || registry::nearest(&self.entry.name).map(|it| format!("did you mean {it}?"));
        known.or_else(nearest).unwrap_or_else(|| format!("it is unknown; {if_unknown}"))
    }
}
