//! Where a value comes from: set on the topic, on this broker, on all brokers, by the operator of
//! this node or of the cluster, or by default. Pure values, any shard.

use std::sync::Arc;

use metadata::retention::Retention;
use metadata::{ConfigResource, Configs, Image, NodeId};

use super::broker::{self, Settings};
use super::dead_nodes::CLUSTER_DEFAULTS;
use super::definition::Definition;
use super::retention;

/// Kafka's numbers for the origin of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum Source {
    Topic = 1,
    Broker = 2,
    AllBrokers = 3,
    Operator = 4,
    Default = 5,
    ClientMetrics = 7,
    Group = 8,
}

/// One of the sources of a value. In a list, the first one applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synonym {
    pub name: &'static str,
    pub value: String,
    pub source: Source,
}

/// The broker configurations that apply to one broker.
#[derive(Clone)]
pub struct BrokerView<'a> {
    settings: &'a Settings,
    own: Option<&'a Arc<Configs>>,
    all: Option<&'a Arc<Configs>>,
    /// The defaults with which the cluster was created.
    defaults: Option<&'a Arc<Configs>>,
    retention: &'a Retention,
    format_level: u16,
}

impl<'a> BrokerView<'a> {
    /// The configurations of the broker with these settings.
    pub fn new(settings: &'a Settings, image: &'a Image) -> BrokerView<'a> {
        let node: NodeId = settings.node();
        BrokerView {
            settings,
            own: image.configs(&ConfigResource::Broker(node)),
            all: image.configs(&ConfigResource::AllBrokers),
            defaults: image.configs(&CLUSTER_DEFAULTS),
            retention: image.retention(),
            format_level: image.format_level(),
        }
    }

    /// The same view in a cluster with other defaults for retention.
    pub(crate) fn with_retention(self, retention: &'a Retention) -> BrokerView<'a> {
        BrokerView { retention, ..self }
    }

    pub(super) fn has_bucket(&self) -> bool {
        self.settings.has_bucket
    }

    pub(super) fn has_registry(&self) -> bool {
        self.settings.has_registry
    }

    pub(super) fn format_level(&self) -> u16 {
        self.format_level
    }

    /// The value of one broker key, defaults included; `None` is Kafka's null.
    pub fn value(&self, definition: &'static Definition) -> Option<&'a str> {
        let name = definition.name;
        let set = |configs: Option<&'a Arc<Configs>>| configs.and_then(|c| c.get(name));
        set(self.own)
            .or_else(|| set(self.all))
            .map(String::as_str)
            .or_else(|| self.of_operator(name))
            .or_else(|| self.default(definition))
    }

    /// Kafka calls this the static configuration.
    fn of_operator(&self, name: &str) -> Option<&'a str> {
        let own = || self.settings.set().get(name).map(String::as_str);
        retention::replacement(name, self.settings, self.retention).or_else(own)
    }

    fn default(&self, definition: &'static Definition) -> Option<&'a str> {
        let of_cluster = self.defaults.and_then(|defaults| defaults.get(definition.name));
        of_cluster.map(String::as_str).or(definition.default)
    }

    /// All values of a chain of synonymous broker keys, in the order in which they apply: by
    /// source, and within a source in the order of the chain. A chain with a null default
    /// (`log.retention.ms`, which falls back to minutes and hours) hides its fallback's default
    /// while nothing is set.
    pub(crate) fn synonyms(&self, chain: &[&'static str]) -> Vec<Synonym> {
        let definitions = || chain.iter().filter_map(|name| broker::definition(name));
        let layers: [(Option<&Configs>, Source); 2] = [
            (self.own.map(Arc::as_ref), Source::Broker),
            (self.all.map(Arc::as_ref), Source::AllBrokers),
        ];
        let mut found = Vec::new();
        for (configs, source) in layers {
            for definition in definitions() {
                if let Some(value) = configs.and_then(|c| c.get(definition.name)) {
                    found.push(Synonym { name: definition.name, value: value.clone(), source });
                }
            }
        }
        found.extend(definitions().filter_map(|d| {
            let value = self.of_operator(d.name)?.to_owned();
            Some(Synonym { name: d.name, value, source: Source::Operator })
        }));
        let falls_back = definitions().next().is_some_and(|d| d.default.is_none());
        if !(falls_back && found.is_empty()) {
            found.extend(definitions().filter_map(|d| {
                let value = self.default(d)?.to_owned();
                Some(Synonym { name: d.name, value, source: Source::Default })
            }));
        }
        found
    }
}
