//! IncrementalAlterConfigs (key 44), versions 0 and 1. KIP-339.
//!
//! Also contains what it shares with AlterConfigs: the translation of a request into changes of
//! `__meta`. Departures: an unknown broker key is refused (Kafka keeps it and shows a secret);
//! an unknown operation is 42 and not -1.

use std::collections::BTreeMap;

use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, IncrementalAlterConfigsRequest,
};
use kafka_protocol::messages::incremental_alter_configs_response::{
    AlterConfigsResourceResponse, IncrementalAlterConfigsResponse,
};
use metadata::{AlteredResource, Command, ConfigChange, ConfigResource, Configs, Image};
use net::ErrorCode;

use super::describe_configs::{check_broker, resource_type};
use crate::api::admin::{Admin, SUBMIT_TIMEOUT};
use crate::api::audit::Origin;
use crate::api::errors::Refusal;
use crate::api::items;
use crate::api::names::check_topic_name;
use crate::config::alter::{self, Change, Target};
use crate::config::group_settings::{GroupSettings, DELAY};
use crate::config::topic::MIRRORED_KEYS;
use crate::config::{leader_racks, BrokerView, ConfigError};

/// The response for each resource. The types of the two APIs have the same fields, but no common trait.
macro_rules! responses {
    ($response:ty, $resources:expr, $results:expr) => {
        Vec::from_iter($resources.into_iter().zip($results).map(|(resource, result)| {
            <$response>::default()
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name)
                .with_error_code(result.as_ref().err().map_or(0, |refusal| refusal.code.code()))
                .with_error_message(result.err().and_then(|refusal| refusal.text()))
        }))
    };
}
pub(super) use responses;

pub(crate) async fn handle<A: Admin>(
    admin: &A,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let resources = request.resources.iter().map(asked).collect();
    let results = alter_all(admin, resources, request.validate_only).await;
    let responses = responses!(AlterConfigsResourceResponse, request.resources, results);
    IncrementalAlterConfigsResponse::default().with_responses(responses)
}

fn asked(resource: &AlterConfigsResource) -> Asked {
    let changes = resource.configs.iter().map(|config| Change {
        name: config.name.to_string(),
        operation: config.config_operation,
        value: config.value.as_ref().map(|value| value.to_string()),
    });
    Asked {
        kind: resource.resource_type,
        name: resource.resource_name.to_string(),
        changes: Changes::Incremental(changes.collect()),
    }
}

/// One resource of an alter request.
pub(super) struct Asked {
    pub kind: i8,
    pub name: String,
    pub changes: Changes,
}

pub(super) enum Changes {
    Incremental(Vec<Change>),
    /// Sets exactly these keys and removes all others.
    Replacing(Vec<(String, Option<String>)>),
}

/// Checks all resources and changes the valid ones with one command.
pub(super) async fn alter_all<A: Admin>(
    admin: &A,
    resources: Vec<Asked>,
    validate_only: bool,
) -> Vec<Result<(), Refusal>> {
    let image = admin.image();
    let mut times: BTreeMap<(i8, &str), usize> = BTreeMap::new();
    for asked in &resources {
        *times.entry((asked.kind, &asked.name)).or_default() += 1;
    }
    let check = |asked: &Asked| {
        if times[&(asked.kind, asked.name.as_str())] > 1 {
            let message = "Each resource must appear at most once.";
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        Ok(())
    };
    let is_logger = |asked: &&Asked| asked.kind == resource_type::BROKER_LOGGER;
    let stored = resources.iter().filter(|it| !is_logger(it));
    let mut planned =
        Vec::from_iter(stored.map(|it| check(it).and_then(|()| altered(admin, &image, it))));
    if !validate_only {
        let delayed = planned.iter().flatten().filter_map(|it| delayed_group(admin, &image, it));
        rt::join_all(delayed.map(|group| admin.note_backlog(group))).await;
        let command = |resources| Command::AlterConfigs { resources };
        items::submit(admin, Origin::Request, planned.iter_mut(), SUBMIT_TIMEOUT, command).await;
    }
    let mut planned = planned.into_iter();
    Vec::from_iter(resources.iter().map(|asked| match is_logger(&asked) {
        true => check(asked).and_then(|()| super::loggers::alter(admin, asked, validate_only)),
        false => planned.next().expect("each of the others was planned").map(drop),
    }))
}

/// The group, if the change gives it a delay that it does not have yet.
fn delayed_group<'a>(
    admin: &impl Admin,
    image: &Image,
    altered: &'a AlteredResource,
) -> Option<&'a str> {
    let ConfigResource::Group(group) = &altered.resource else { return None };
    let is_set = altered.changes.iter().any(|it| it.name == DELAY && it.value.is_some());
    (is_set && GroupSettings::of(admin.settings(), image, group).number(DELAY) == 0)
        .then_some(group)
}

fn altered<A: Admin>(admin: &A, image: &Image, asked: &Asked) -> Result<AlteredResource, Refusal> {
    let resource = resource(admin, image, asked)?;
    let none = Configs::new();
    let set: &Configs = image.configs(&resource).map_or(&none, |configs| configs.as_ref());
    let view = BrokerView::new(admin.settings(), image);
    let target = match &resource {
        ConfigResource::Topic(_) => Target::Topic { set, brokers: &view },
        ConfigResource::Broker(_) => Target::Broker { set, brokers: &view },
        ConfigResource::AllBrokers => Target::AllBrokers { set },
        ConfigResource::Group(_) => Target::Group { set, brokers: &view },
        ConfigResource::ClientMetrics(_) => Target::ClientMetrics { set },
    };
    let (changes, replace): (Result<Vec<ConfigChange>, ConfigError>, bool) = match &asked.changes {
        Changes::Incremental(changes) => (alter::incremental(&target, changes), false),
        Changes::Replacing(configs) => (alter::replacing(&target, configs), true),
    };
    let changes = changes?;
    if resource == ConfigResource::AllBrokers {
        let values = changes.iter().filter_map(|it| Some((it.name.clone(), it.value.clone()?)));
        let values = values.collect();
        leader_racks::check_level(&values, set, image.format_level())?;
        crate::config::topic_rules::check_level(&values, set, image.format_level())?;
        crate::config::balancing::check_level(&values, set, image.format_level())?;
    }
    let altered = AlteredResource { changes, resource, replace };
    check_mirror(image, set, &altered)?;
    check_state_topic(admin, &asked.name, &altered).map(|()| altered)
}

/// Retention would delete the state of a feature.
fn check_state_topic<A: Admin>(
    admin: &A,
    name: &str,
    altered: &AlteredResource,
) -> Result<(), Refusal> {
    let policy = altered.changes.iter().find(|it| it.name == "cleanup.policy");
    let ends_compaction =
        policy.map_or(altered.replace, |it| it.value.as_deref() != Some("compact"));
    let is_at_risk = ends_compaction && matches!(altered.resource, ConfigResource::Topic(_));
    let Some(setting) = admin.setting_that_uses(name).filter(|_| is_at_risk) else { return Ok(()) };
    Err(Refusal::new(
        ErrorCode::PolicyViolation,
        format!("{name} needs cleanup.policy=compact while {setting} is set."),
    ))
}

/// With another policy than its source, a mirror would delete records that the source keeps.
fn check_mirror(image: &Image, set: &Configs, altered: &AlteredResource) -> Result<(), Refusal> {
    let ConfigResource::Topic(id) = altered.resource else { return Ok(()) };
    let is_changed = |key: &&str| match altered.changes.iter().find(|it| it.name == *key) {
        Some(change) => change.value.as_ref() != set.get(*key),
        None => altered.replace && set.contains_key(*key),
    };
    let Some((mirror, key)) = image.mirror(id).zip(MIRRORED_KEYS.into_iter().find(is_changed))
    else {
        return Ok(());
    };
    let message =
        format!("{} is a mirror of link {}: change {key} in its source.", mirror.name, mirror.link);
    Err(Refusal::new(ErrorCode::PolicyViolation, message))
}

/// The resource that a type and a name identify.
fn resource<A: Admin>(admin: &A, image: &Image, asked: &Asked) -> Result<ConfigResource, Refusal> {
    let name = asked.name.as_str();
    let invalid = |message: &str| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    match asked.kind {
        resource_type::TOPIC if name.is_empty() => {
            invalid("Default topic resources are not allowed.")
        }
        resource_type::TOPIC => {
            check_topic_name(name)?;
            match image.topic(name) {
                Some(topic) => Ok(ConfigResource::Topic(topic.id)),
                None => {
                    let message = format!("The topic '{name}' does not exist.");
                    Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, message))
                }
            }
        }
        resource_type::BROKER if name.is_empty() => Ok(ConfigResource::AllBrokers),
        resource_type::BROKER => {
            check_broker(admin, name, "Node", ",")?;
            Ok(ConfigResource::Broker(admin.settings().node()))
        }
        resource_type::CLIENT_METRICS if name.is_empty() => {
            invalid("Subscription name can't be empty")
        }
        resource_type::CLIENT_METRICS => Ok(ConfigResource::ClientMetrics(name.to_owned())),
        resource_type::GROUP if name.is_empty() => {
            invalid("Default group resources are not allowed.")
        }
        resource_type::GROUP => Ok(ConfigResource::Group(name.to_owned())),
        other => invalid(&format!("Unknown resource type {other}")),
    }
}
