//! Reads and changes the configurations of topics, brokers and groups.
//!
//! A broker describes only itself, and what was set for the whole cluster.

use std::collections::BTreeMap;
use std::fmt;

use client::{checked, text, Cluster, Error};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
};

use crate::amounts::MINUTE_MS;
use crate::only;

/// Kafka's numbers for operations on a setting.
const SET: i8 = 0;
const DELETE: i8 = 1;

#[derive(Clone, Copy)]
pub enum Scope<'a> {
    Topic(&'a str),
    /// None for all brokers.
    Broker(Option<i32>),
    Group(&'a str),
}

/// Where a value comes from. The first one wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    Topic,
    Group,
    Node,
    Cluster,
    /// The file, the environment or a flag.
    Start,
    Default,
}

pub struct Setting {
    /// None if it has none, or is a secret.
    pub value: Option<String>,
    pub source: Source,
    pub is_read_only: bool,
    pub documentation: Option<String>,
    is_secret: bool,
    /// Every value that it has, the one that applies first.
    layers: Vec<(Source, String)>,
}

pub type Settings = BTreeMap<String, Setting>;

/// New values by name. None removes a value.
pub type Changes = [(String, Option<String>)];

pub async fn describe<C: Cluster>(
    cluster: &C,
    scope: Scope<'_>,
    with_documentation: bool,
) -> Result<Settings, C::Error> {
    let what = match scope {
        Scope::Topic(_) => format!("options of {scope}"),
        Scope::Broker(_) | Scope::Group(_) => format!("the settings of {scope} cannot be read"),
    };
    describe_resource(cluster, scope.resource(), &what, with_documentation).await
}

/// The resource is Kafka's number for its type, its name, and the broker that must be asked. An error
/// begins with `what`.
pub async fn describe_resource<C: Cluster>(
    cluster: &C,
    (kind, name, broker): (i8, String, Option<i32>),
    what: &str,
    with_documentation: bool,
) -> Result<Settings, C::Error> {
    let request = DescribeConfigsRequest::default()
        .with_resources(vec![all_keys_of(kind, &name)])
        .with_include_synonyms(true)
        .with_include_documentation(with_documentation);
    Ok(settings_of(what, &only(what, cluster.request(broker, request).await?.results)?)?)
}

/// The configurations of several topics, in their order, with one request.
pub async fn describe_topics<C: Cluster>(
    cluster: &C,
    names: &[String],
    with_synonyms: bool,
) -> Result<Vec<Result<Settings, Error>>, C::Error> {
    let resources = names.iter().map(|name| all_keys_of(Scope::Topic(name).resource().0, name));
    let request = DescribeConfigsRequest::default()
        .with_resources(resources.collect())
        .with_include_synonyms(with_synonyms);
    let results = cluster.request(None, request).await?.results;
    let by_name = BTreeMap::from_iter(results.iter().map(|it| (it.resource_name.as_str(), it)));
    let settings = |name: &String| {
        let what = format!("options of {}", Scope::Topic(name));
        settings_of(&what, by_name.get(name.as_str()).ok_or_else(|| Error::Missing(what.clone()))?)
    };
    Ok(names.iter().map(settings).collect())
}

/// The configurations that are set on a topic or a group itself, without secrets.
#[derive(Clone, Debug, Default)]
pub struct Overrides {
    pub values: BTreeMap<String, String>,
    /// A link writes this topic, and copies its configurations. Releases before 0.8.0 do not tell.
    pub is_mirror: bool,
}

/// Those of several topics or groups, in their order, with one request.
pub async fn overrides<C: Cluster>(
    cluster: &C,
    scopes: &[Scope<'_>],
) -> Result<Vec<Result<Overrides, Error>>, C::Error> {
    let resources = scopes.iter().map(|it| it.resource()).map(|it| all_keys_of(it.0, &it.1));
    let request = DescribeConfigsRequest::default()
        .with_resources(resources.collect())
        .with_unknown_tagged_field(client::MIRROR_TAG, Default::default());
    let results = cluster.request(None, request).await?.results;
    let by_name = BTreeMap::from_iter(results.iter().map(|it| (it.resource_name.as_str(), it)));
    let overrides = |scope: &Scope| {
        let what = format!("the configuration of {scope} cannot be read");
        let result = by_name.get(&*scope.resource().1).ok_or(Error::Missing(what.clone()))?;
        let own = settings_of(&what, result)?.into_iter();
        let own = own.filter(|(_, it)| it.source == scope.source() && !it.is_secret);
        Ok(Overrides {
            values: own.filter_map(|(name, it)| Some((name, it.value?))).collect(),
            is_mirror: result.unknown_tagged_fields.contains_key(&client::MIRROR_TAG),
        })
    };
    Ok(scopes.iter().map(overrides).collect())
}

fn all_keys_of(kind: i8, name: &str) -> DescribeConfigsResource {
    let resource = DescribeConfigsResource::default().with_resource_type(kind);
    resource.with_resource_name(text(name)).with_configuration_keys(None)
}

fn settings_of(what: &str, result: &DescribeConfigsResult) -> Result<Settings, Error> {
    checked(what, result.error_code, result.error_message.as_ref())?;
    Ok(result.configs.iter().map(|it| (it.name.to_string(), Setting::of(it))).collect())
}

/// Makes all changes, or none.
pub async fn alter<C: Cluster>(
    cluster: &C,
    scope: Scope<'_>,
    changes: &Changes,
    only_checks: bool,
) -> Result<(), C::Error> {
    let what = match scope {
        Scope::Topic(_) => format!("{scope} was not changed"),
        Scope::Broker(_) | Scope::Group(_) => format!("the settings of {scope} were not changed"),
    };
    alter_resource(cluster, scope.resource(), &what, changes, only_checks).await
}

/// The names of all resources of a type. See [`describe_resource`].
pub async fn list_resources<C: Cluster>(
    cluster: &C,
    kind: i8,
    what: &str,
) -> Result<Vec<String>, C::Error> {
    let request = ListConfigResourcesRequest::default().with_resource_types(vec![kind]);
    let response = cluster.request(None, request).await?;
    checked(what, response.error_code, None)?;
    Ok(response.config_resources.iter().map(|it| it.resource_name.to_string()).collect())
}

/// See [`describe_resource`].
pub async fn alter_resource<C: Cluster>(
    cluster: &C,
    (kind, name, broker): (i8, String, Option<i32>),
    what: &str,
    changes: &Changes,
    only_checks: bool,
) -> Result<(), C::Error> {
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(vec![altered(kind, &name, changes)])
        .with_validate_only(only_checks);
    let result = only(what, cluster.request(broker, request).await?.responses)?;
    Ok(checked(what, result.error_code, result.error_message.as_ref())?)
}

/// Changes several topics or groups with one request, and returns the outcomes in their order.
pub async fn alter_each<C: Cluster>(
    cluster: &C,
    all: &[(Scope<'_>, &Changes)],
    only_checks: bool,
) -> Result<Vec<Result<(), Error>>, C::Error> {
    let resources = all.iter().map(|(scope, changes)| {
        let (kind, name, _) = scope.resource();
        altered(kind, &name, changes)
    });
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(resources.collect())
        .with_validate_only(only_checks);
    let results = cluster.request(None, request).await?.responses;
    let by_name = BTreeMap::from_iter(results.iter().map(|it| (it.resource_name.as_str(), it)));
    let outcome = |(scope, _): &(Scope, &Changes)| {
        let what = format!("{scope} was not changed");
        let result = by_name.get(&*scope.resource().1).ok_or(Error::Missing(what.clone()))?;
        checked(&what, result.error_code, result.error_message.as_ref())
    };
    Ok(all.iter().map(outcome).collect())
}

fn altered(kind: i8, name: &str, changes: &Changes) -> AlterConfigsResource {
    let config = |(name, value): &(String, Option<String>)| {
        AlterableConfig::default()
            .with_name(text(name))
            .with_config_operation(if value.is_some() { SET } else { DELETE })
            .with_value(value.as_deref().map(text))
    };
    AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(changes.iter().map(config).collect())
}

impl Scope<'_> {
    /// The source of the values that are set in it.
    pub fn source(self) -> Source {
        match self {
            Scope::Topic(_) => Source::Topic,
            Scope::Group(_) => Source::Group,
            Scope::Broker(node) => node.map_or(Source::Cluster, |_| Source::Node),
        }
    }

    /// Kafka's number for its type, its name, and the broker that must be asked.
    fn resource(self) -> (i8, String, Option<i32>) {
        match self {
            Scope::Topic(name) => (2, name.to_owned(), None),
            Scope::Group(name) => (32, name.to_owned(), None),
            Scope::Broker(node) => (4, node.map(|id| id.to_string()).unwrap_or_default(), node),
        }
    }
}

impl fmt::Display for Scope<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Scope::Topic(name) => write!(out, "topic `{name}`"),
            Scope::Group(name) => write!(out, "group `{name}`"),
            Scope::Broker(Some(id)) => write!(out, "node {id}"),
            Scope::Broker(None) => out.write_str("the cluster"),
        }
    }
}

impl Source {
    fn of_code(code: i8) -> Source {
        match code {
            1 => Source::Topic,
            2 => Source::Node,
            3 => Source::Cluster,
            4 => Source::Start,
            8 => Source::Group,
            _ => Source::Default,
        }
    }

    pub fn word(self) -> &'static str {
        match self {
            Source::Topic => "topic",
            Source::Group => "group",
            Source::Node => "node",
            Source::Cluster => "cluster",
            Source::Start => "start",
            Source::Default => "default",
        }
    }
}

impl Setting {
    fn of(entry: &DescribeConfigsResourceResult) -> Setting {
        let layer = |it: &DescribeConfigsSynonym| {
            Some((Source::of_code(it.source), converted(&entry.name, it)?))
        };
        Setting {
            value: entry.value.as_deref().map(str::to_owned),
            source: Source::of_code(entry.config_source),
            is_read_only: entry.read_only,
            documentation: entry.documentation.as_deref().map(str::to_owned),
            is_secret: entry.is_sensitive,
            layers: entry.synonyms.iter().filter_map(layer).collect(),
        }
    }

    /// Kafka describes `log.retention.ms` and the like as null while a synonym or their default applies.
    pub fn complete(&mut self, default: Option<&str>) {
        self.layers.extend(default.map(|value| (Source::Default, value.to_owned())));
        let fallback = self.layers.first().filter(|_| !self.is_secret).map(|it| it.1.clone());
        self.value = self.value.take().or(fallback);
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
        Some("hours") if name.ends_with(".ms") => 60 * MINUTE_MS,
        Some("minutes") if name.ends_with(".ms") => MINUTE_MS,
        unit if unit == name.rsplit('.').next() => return Some(value.to_owned()),
        _ => return None,
    };
    Some(value.parse::<i64>().ok()?.saturating_mul(factor).max(-1).to_string())
}
