//! DescribeConfigs (key 32), versions 1 to 4. KIP-133, KIP-226 (synonyms), KIP-569 (types and
//! documentation), KIP-714 and KIP-1043 (client metrics, groups).
//!
//! Departures: entries are sorted by name; a resource that is named twice has one response.

use std::collections::BTreeSet;

use kafka_protocol::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResponse, DescribeConfigsResult,
    DescribeConfigsSynonym,
};
use kafka_protocol::protocol::StrBytes;
use metadata::{ConfigResource, Configs, Image};
use net::ErrorCode;

use crate::api::admin::Admin;
use crate::api::errors::Refusal;
use crate::api::names::{check_topic_name, text};
use crate::api::steps;
use crate::config::topic::{self, Described};
use crate::config::{broker, client_metrics, group, BrokerView, Type};

/// The most configurations in a response: all those of 28,000 topics.
const ENTRIES_MAX: usize = 1 << 20;
/// Long values count as one further configuration for each multiple of this size.
const ENTRY_BYTES: usize = 64;
/// The most resources besides topics. Any name of a group has a response, so no state limits their number.
const OTHERS_MAX: usize = 10_000;

/// Kafka's numbers for the types of resources.
pub(in crate::api) mod resource_type {
    pub(crate) const TOPIC: i8 = 2;
    pub(crate) const BROKER: i8 = 4;
    pub(crate) const BROKER_LOGGER: i8 = 8;
    pub(crate) const CLIENT_METRICS: i8 = 16;
    pub(crate) const GROUP: i8 = 32;
}

pub(in crate::api) async fn handle<A: Admin>(
    admin: &A,
    version: i16,
    request: &DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let image = admin.image();
    // A response is far larger than its request, so a resource that is named many times has one.
    let mut known = BTreeSet::new();
    let asked = request.resources.iter();
    let asked = asked.filter(|it| known.insert((it.resource_type, it.resource_name.as_str())));
    let (mut entries, mut others) = (0, 0);
    let results = asked.map(|resource| {
        others += usize::from(resource.resource_type != resource_type::TOPIC);
        let described = match entries < ENTRIES_MAX && others <= OTHERS_MAX {
            true if resource.resource_type == resource_type::BROKER_LOGGER => {
                let keys = resource.configuration_keys.as_deref().unwrap_or_default();
                super::loggers::describe(admin, &resource.resource_name, keys)
            }
            true => {
                describe(admin, &image, resource).map(|it| shown(version, request, resource, it))
            }
            false => {
                Err(Refusal::new(ErrorCode::InvalidRequest, "Ask for fewer resources at a time."))
            }
        };
        let result = DescribeConfigsResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
            .with_error_message(Some(StrBytes::new()));
        match described {
            Ok(configs) => {
                entries += configs.iter().map(weight).sum::<usize>();
                let mut result = result.with_configs(configs);
                if request.unknown_tagged_fields.contains_key(&client::MIRROR_TAG)
                    && resource.resource_type == resource_type::TOPIC
                    && let Some(topic) = image.topic(&resource.resource_name)
                    && image.mirror(topic.id).is_some()
                {
                    result.unknown_tagged_fields.insert(client::MIRROR_TAG, Default::default());
                }
                result
            }
            Err(refusal) => result
                .with_error_code(refusal.code.code())
                .with_error_message(Some(refusal.text().unwrap_or_default())),
        }
    });
    DescribeConfigsResponse::default()
        .with_results(steps::collect(admin, results, |_| steps::CONFIGS).await)
}

/// A long default of the brokers is repeated for each topic.
fn weight(entry: &DescribeConfigsResourceResult) -> usize {
    let values = entry.synonyms.iter().map(|it| &it.value).chain([&entry.value]);
    1 + values.flatten().map(|value| value.len()).sum::<usize>() / ENTRY_BYTES
}

/// All configurations of one resource.
fn describe<A: Admin>(
    admin: &A,
    image: &Image,
    resource: &DescribeConfigsResource,
) -> Result<Vec<Described>, Refusal> {
    let name = resource.resource_name.as_str();
    let view = BrokerView::new(admin.settings(), image);
    let invalid = |message: &str| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    let set_on =
        |resource| image.configs(&resource).map_or_else(Configs::new, |c| Configs::clone(c));
    match resource.resource_type {
        resource_type::TOPIC => {
            check_topic_name(name)?;
            let unknown = || Refusal::bare(ErrorCode::UnknownTopicOrPartition);
            let found = image.topic(name).ok_or_else(unknown)?;
            Ok(topic::describe(&found.configs, &view))
        }
        resource_type::BROKER if name.is_empty() => {
            Ok(broker::describe_all_brokers(&set_on(ConfigResource::AllBrokers)))
        }
        resource_type::BROKER => {
            check_broker(admin, name, "Broker", " or empty string,")?;
            Ok(broker::describe(&view))
        }
        resource_type::CLIENT_METRICS if name.is_empty() => {
            invalid("Client metrics subscription name must not be empty")
        }
        resource_type::CLIENT_METRICS => {
            Ok(client_metrics::describe(&set_on(ConfigResource::ClientMetrics(name.to_owned()))))
        }
        resource_type::GROUP if name.is_empty() => invalid("Group name must not be empty"),
        resource_type::GROUP => {
            Ok(group::describe(&set_on(ConfigResource::Group(name.to_owned())), &view))
        }
        other => invalid(&format!("Unknown resource type {other}")),
    }
}

/// A broker describes only itself; clients send such requests to the broker in question. The
/// message differs by request: `what` kind of id it is, and what follows the expected one (`then`).
pub(super) fn check_broker<A: Admin>(
    admin: &A,
    name: &str,
    what: &str,
    then: &str,
) -> Result<(), Refusal> {
    let own = admin.settings().node().0;
    let message = match name.parse::<i32>() {
        Ok(id) if id == own => return Ok(()),
        Ok(id) => format!("Unexpected broker id, expected {own}{then} but received {id}"),
        Err(_) if name.is_empty() && then.is_empty() => format!("{what} id must not be empty"),
        Err(_) => format!("{what} id must be an integer, but it is: {name}"),
    };
    Err(Refusal::new(ErrorCode::InvalidRequest, message))
}

/// The entries that the client requested: all of them if it names no keys. Unknown keys are
/// omitted.
fn shown(
    version: i16,
    request: &DescribeConfigsRequest,
    resource: &DescribeConfigsResource,
    configs: Vec<Described>,
) -> Vec<DescribeConfigsResourceResult> {
    let keys: BTreeSet<&str> =
        resource.configuration_keys.iter().flatten().map(|key| key.as_str()).collect();
    configs
        .into_iter()
        .filter(|entry| keys.is_empty() || keys.contains(entry.definition.name))
        .map(|entry| result(version, request, entry))
        .collect()
}

fn result(
    version: i16,
    request: &DescribeConfigsRequest,
    entry: Described,
) -> DescribeConfigsResourceResult {
    let definition = entry.definition;
    let is_secret = definition.kind == Type::Password;
    let open = |value: String| (!is_secret).then(|| StrBytes::from_string(value));
    let mut result = DescribeConfigsResourceResult::default()
        .with_name(text(definition.name))
        .with_value(entry.value.and_then(open))
        .with_read_only(entry.read_only)
        .with_config_source(entry.source as i8)
        .with_is_sensitive(is_secret)
        .with_documentation(None);
    if request.include_synonyms {
        let synonyms = entry.synonyms.into_iter().map(|synonym| {
            DescribeConfigsSynonym::default()
                .with_name(text(synonym.name))
                .with_value(open(synonym.value))
                .with_source(synonym.source as i8)
        });
        result = result.with_synonyms(synonyms.collect());
    }
    if version >= 3 {
        result = result.with_config_type(definition.kind as i8);
        if request.include_documentation {
            result = result.with_documentation(Some(text(definition.documentation)));
        }
    }
    result
}
