//! Asks brokers for their settings (DescribeConfigs).
//!
//! A broker describes only itself, and what was set for the whole cluster.

use std::collections::BTreeMap;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::DescribeConfigsRequest;
use shards::config::{broker, file_option};

use crate::cli::client::connect::{checked, no_answer, text, Session};
use crate::cli::output::list;
use crate::failure::{Exit, Failure};
use crate::input::amounts::MINUTE_MS;

/// Kafka's number for brokers as resources with configurations.
pub const BROKER_RESOURCE: i8 = 4;

/// Where a value comes from. The first one wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    Node,
    Cluster,
    /// The file, the environment or a flag.
    Start,
    Default,
}

impl Source {
    fn of_code(code: i8) -> Source {
        match code {
            2 => Source::Node,
            3 => Source::Cluster,
            4 => Source::Start,
            _ => Source::Default,
        }
    }

    pub fn word(self) -> &'static str {
        match self {
            Source::Node => "node",
            Source::Cluster => "cluster",
            Source::Start => "start",
            Source::Default => "default",
        }
    }
}

pub struct Setting {
    /// None if it has none, or is a secret.
    pub value: Option<String>,
    pub source: Source,
    pub is_read_only: bool,
    /// Every value that it has, the one that applies first.
    layers: Vec<(Source, String)>,
}

pub type Settings = BTreeMap<String, Setting>;

impl Setting {
    fn of_answer(entry: &DescribeConfigsResourceResult) -> Setting {
        let name = entry.name.as_str();
        let layer =
            |it: &DescribeConfigsSynonym| Some((Source::of_code(it.source), converted(name, it)?));
        let mut layers = Vec::from_iter(entry.synonyms.iter().filter_map(layer));
        // Kafka describes `log.retention.ms` and the like as null while their default applies.
        let default = broker::definition(name).and_then(|_| file_option(name).default);
        layers.extend(default.map(|value| (Source::Default, value.to_owned())));
        let fallback = || layers.first().filter(|_| !entry.is_sensitive).map(|it| it.1.clone());
        Setting {
            value: entry.value.as_ref().map(|value| value.to_string()).or_else(fallback),
            source: Source::of_code(entry.config_source),
            is_read_only: entry.read_only,
            layers,
        }
    }

    /// The value that applies if the one of this source is replaced, or removed.
    pub fn value_with<'a>(&'a self, source: Source, new: Option<&'a str>) -> Option<&'a str> {
        let others = self.layers.iter().filter(|(other, _)| *other != source);
        let layers = others.map(|(source, value)| (*source, value.as_str()));
        let all = layers.chain(new.map(|value| (source, value)));
        all.min_by_key(|(source, _)| *source).map(|(_, value)| value)
    }
}

/// The value of a synonym in the unit of the setting: `log.retention.ms` falls back to hours.
fn converted(name: &str, synonym: &DescribeConfigsSynonym) -> Option<String> {
    let value = synonym.value.as_deref()?;
    let factor = match synonym.name.rsplit('.').next() {
        _ if synonym.name.as_str() == name => return Some(value.to_owned()),
        Some("hours") if name.ends_with(".ms") => 60 * MINUTE_MS,
        Some("minutes") if name.ends_with(".ms") => MINUTE_MS,
        _ => return None,
    };
    Some(value.parse::<i64>().ok()?.saturating_mul(factor).max(-1).to_string())
}

/// The settings of the nodes that have answered, and why the others have not.
pub struct Nodes {
    pub settings: BTreeMap<i32, Settings>,
    pub failures: BTreeMap<i32, Failure>,
}

impl Nodes {
    /// Asks every node that runs, or the only one that is wanted.
    pub async fn describe(session: &mut Session, only: Option<i32>) -> Result<Nodes, Failure> {
        let brokers = session.metadata(Some(&[]), false).await?.brokers;
        let mut ids = Vec::from_iter(brokers.iter().map(|broker| broker.node_id.0));
        ids.sort_unstable();
        if let Some(id) = only.filter(|id| !ids.contains(id)) {
            return Err(Failure::new(
                Exit::Failed,
                format!("node {id} does not run in this cluster"),
            )
            .hint(format!("these nodes do: {}", list(ids))));
        }
        let mut nodes = Nodes { settings: BTreeMap::new(), failures: BTreeMap::new() };
        for id in only.map_or(ids, |id| vec![id]) {
            match describe(session, Some(id)).await {
                Ok(settings) => drop(nodes.settings.insert(id, settings)),
                Err(failure) => drop(nodes.failures.insert(id, failure)),
            }
        }
        Ok(nodes)
    }

    /// The setting, on the first node that has it.
    pub fn any(&self, name: &str) -> Option<&Setting> {
        self.settings.values().find_map(|settings| settings.get(name))
    }

    /// Fails unless all nodes have answered.
    pub fn outcome(&self) -> Result<(), Failure> {
        self.failures.values().next().cloned().map_or(Ok(()), Err)
    }
}

/// All settings of a node, or those that are set for the cluster.
pub async fn describe(session: &mut Session, node: Option<i32>) -> Result<Settings, Failure> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(BROKER_RESOURCE)
        .with_resource_name(text(&resource_name(node)))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default()
        .with_resources(vec![resource])
        .with_include_synonyms(true);
    let answer = match node {
        Some(id) => session.at(id, &request, 4).await?,
        None => session.any(&request, 4).await?,
    };
    let what = format!("the settings of {} cannot be read", scope(node));
    let result = answer.results.first().ok_or_else(|| no_answer(&what))?;
    checked(&what, result.error_code, result.error_message.as_ref())?;
    Ok(result.configs.iter().map(|it| (it.name.to_string(), Setting::of_answer(it))).collect())
}

/// The empty name stands for all brokers.
pub fn resource_name(node: Option<i32>) -> String {
    node.map(|id| id.to_string()).unwrap_or_default()
}

pub fn scope(node: Option<i32>) -> String {
    node.map_or("the cluster".into(), |id| format!("node {id}"))
}
