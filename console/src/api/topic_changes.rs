//! Creates, changes and deletes topics, with Kafka's requests.
//!
//! A change of both settings and partitions is two requests, so the second is tried out first.

use std::collections::BTreeMap;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    IncrementalAlterConfigsRequest,
};
use net::ApiKey;
use serde::Deserialize;
use serde_json::json;
use shards::metadata::is_internal;

use super::topics::TOPIC_RESOURCE;
use super::Call;
use crate::error::{checked, only, Error, Result};
use crate::http::reply::Reply;
use crate::kafka::{text, TIMEOUT_MS};

/// Kafka's numbers for the broker's choice, and for operations on a setting.
const BY_DEFAULT: i16 = -1;
const SET: i8 = 0;
const DELETE: i8 = 1;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewTopic {
    name: String,
    partitions: Option<i32>,
    replication_factor: Option<i16>,
    #[serde(default)]
    settings: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Change {
    partitions: Option<i32>,
    #[serde(default)]
    settings: BTreeMap<String, Option<String>>,
}

pub async fn create(call: Call) -> Result<Reply> {
    let new: NewTopic = call.json().await?;
    if is_internal(&new.name) {
        let text = "The cluster creates this topic itself, with the settings that it needs.";
        return Err(Error::invalid(text));
    }
    let settings = new.settings.iter().map(|(name, value)| {
        CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
    });
    let topic = CreatableTopic::default()
        .with_name(text(&new.name))
        .with_num_partitions(new.partitions.unwrap_or(BY_DEFAULT.into()))
        .with_replication_factor(new.replication_factor.unwrap_or(BY_DEFAULT))
        .with_configs(settings.collect());
    let request =
        CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    let result = only(call.send(request).await?.topics)?;
    checked(result.error_code, &result.error_message)?;
    let created = json!({
        "name": new.name,
        "partitions": result.num_partitions,
        "replication_factor": result.replication_factor,
    });
    Ok(Reply::json(&created).with_status(201))
}

pub async fn change(call: Call) -> Result<Reply> {
    let Change { partitions, settings } = call.json().await?;
    let policy = settings.get("cleanup.policy").map(Option::as_deref);
    if is_internal(&call.name) && policy.is_some_and(|policy| policy != Some("compact")) {
        let text = "This topic needs cleanup.policy=compact, or groups and transactions are lost.";
        return Err(Error::invalid(text));
    }
    match partitions {
        None if settings.is_empty() => return Err(Error::invalid("Give partitions or settings.")),
        None => configure(&call, settings).await?,
        Some(count) if settings.is_empty() => grow(&call, count, false).await?,
        Some(count) => {
            grow(&call, count, true).await?;
            configure(&call, settings).await?;
            grow(&call, count, false).await.map_err(|error| {
                let text = format!("The settings are changed. The partitions: {}", error.message);
                error.saying(text)
            })?;
        }
    }
    Ok(Reply::done())
}

async fn configure(call: &Call, settings: BTreeMap<String, Option<String>>) -> Result<()> {
    let changes = settings.iter().map(|(name, value)| {
        AlterableConfig::default()
            .with_name(text(name))
            .with_config_operation(if value.is_some() { SET } else { DELETE })
            .with_value(value.as_deref().map(text))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(text(&call.name))
        .with_configs(changes.collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let result = only(call.send(request).await?.responses)?;
    checked(result.error_code, &result.error_message)
}

async fn grow(call: &Call, count: i32, validate_only: bool) -> Result<()> {
    let topic = CreatePartitionsTopic::default()
        .with_name(text(&call.name))
        .with_count(count)
        .with_assignments(None);
    let request = CreatePartitionsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(TIMEOUT_MS)
        .with_validate_only(validate_only);
    let result = only(call.send(request).await?.results)?;
    checked(result.error_code, &result.error_message)
}

pub async fn delete(call: Call) -> Result<Reply> {
    call.confirm()?;
    if is_internal(&call.name) {
        return Err(Error::invalid(
            "This topic keeps all groups or transactions. Delete those instead.",
        ));
    }
    let topic = match call.query.text("id") {
        None => DeleteTopicState::default().with_name(Some(text(&call.name))),
        Some(id) => {
            let present = call.topic(ApiKey::Metadata, &call.name)?.id;
            if present.to_string() != id {
                let text = "Another topic has this name by now. Look at it before you delete it.";
                return Err(Error::new(409, "INCONSISTENT_TOPIC_ID", text));
            }
            DeleteTopicState::default().with_name(None).with_topic_id(present.0)
        }
    };
    let request =
        DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    let result = only(call.send(request).await?.responses)?;
    checked(result.error_code, &result.error_message).map(|()| Reply::done())
}
