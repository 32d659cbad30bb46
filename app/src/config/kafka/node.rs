//! The facts about a node that decide whether one of Kafka's settings can be ignored.
//!
//! They come from the values that the sources have chosen, so they also exist for an incomplete configuration. Pure.

use security::tls::NodeMode;

use super::last;
use crate::config::{cluster, listeners, registry, Resolver, Value};

pub(crate) struct Node<'a>(pub(super) &'a Resolver);

impl Node<'_> {
    /// Whether a source sets this option.
    pub(crate) fn has(&self, option: &str) -> bool {
        self.0.chosen.contains_key(option)
    }

    /// The same, or for one listener.
    pub(crate) fn has_anywhere(&self, option: &str) -> bool {
        self.has(option) || self.0.overrides.iter().any(|it| it.key.name == option)
    }

    /// Whether a source sets this option under Chronik's name for it.
    pub(crate) fn has_own(&self, option: &str) -> bool {
        self.has(option) && !self.0.of_kafka.contains(option)
    }

    /// The value that is chosen, or else the default.
    pub(crate) fn value(&self, option: &str) -> Option<Value> {
        let chosen = self.0.chosen.get(option).map(|(value, _)| value.clone());
        chosen.or_else(|| registry::find(option)?.default_value())
    }

    /// Empty if the option has no value.
    pub(crate) fn text(&self, option: &str) -> String {
        self.value(option).map(|it| it.text()).unwrap_or_default()
    }

    /// Whether the operator has said how this node finds others, or that it stands alone.
    pub(crate) fn knows_its_cluster(&self) -> bool {
        cluster::SEARCHES.iter().chain(&["peers", "bootstrap"]).any(|it| self.has(it))
            || self.value("enabled") == Some(Value::Bool(false))
    }

    pub(crate) fn has_open_raft_port(&self) -> bool {
        let is_member = cluster::SEARCHES.iter().any(|it| self.has(it))
            || self.has("peers")
            || self.text("bootstrap") != "false";
        is_member
            && self.value("enabled") != Some(Value::Bool(false))
            && self.value("raft.trusted_network") != Some(Value::Bool(true))
            && (!self.has("raft.ssl_keystore_location")
                || NodeMode::named(&self.text("raft.ssl_mode"))
                    .is_some_and(NodeMode::accepts_plaintext))
    }

    /// Whether Kafka has TLS or SASL on the listener with this name, which may be that of the controllers.
    pub(crate) fn secures(&self, listener: &str) -> bool {
        let map = last(&self.0.kafka_entries, "listener.security.protocol.map");
        let map = map.map_or("", |it| it.word());
        listeners::protocol(listener, map).is_ok_and(|protocol| protocol != "PLAINTEXT")
    }

    pub(crate) fn has_sasl(&self) -> bool {
        self.protocols().iter().any(|it| it.starts_with("SASL"))
    }

    pub(crate) fn has_tls(&self) -> bool {
        self.protocols().iter().any(|it| it.ends_with("SSL"))
    }

    pub(crate) fn authenticates(&self) -> bool {
        let mut own = self.0.overrides.iter().filter(|it| it.key.name == "ssl_client_auth");
        let asks =
            self.text("ssl_client_auth") != "none" || own.any(|it| it.value.text() != "none");
        self.has_sasl() || (self.has_tls() && asks)
    }

    pub(crate) fn creates_user(&self, user: &str) -> bool {
        self.has("initial_password_file") && self.text("initial_user") == user
    }

    fn protocols(&self) -> Vec<&'static str> {
        let lists = format!("{},{}", self.text("listeners"), self.text("advertised_listeners"));
        listeners::protocols(&lists, &self.text("listener_security_protocol_map"))
    }
}
