//! Creates, changes and deletes topics, with Kafka's requests.
//!
//! A change of both settings and partitions is two requests, so the second is tried out first.

use std::collections::BTreeMap;

use admin::configs::{self, Scope, Source};
use admin::topics::{self, Shape};
use net::{ApiKey, ErrorCode};
use serde::Deserialize;
use serde_json::json;
use shards::metadata::is_internal;

use super::Call;
use crate::error::{Error, Result};
use crate::http::reply::Reply;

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

pub(crate) async fn create(call: Call) -> Result<Reply> {
    let new: NewTopic = call.json().await?;
    if is_internal(&new.name) {
        let text = "The cluster creates this topic itself, with the settings that it needs.";
        return Err(Error::invalid(text));
    }
    let settings = new.settings.iter().map(|(name, value)| Ok((name.clone(), plain(name, value)?)));
    let NewTopic { partitions, replication_factor, .. } = new;
    let shape =
        Shape { partitions, replication_factor, settings: settings.collect::<Result<_>>()? };
    let result = topics::single(
        topics::create(&call.client, std::slice::from_ref(&new.name), &shape).await?,
    )?;
    let created = json!({
        "name": new.name,
        "partitions": result.partitions,
        "replication_factor": result.replication_factor,
    });
    Ok(Reply::json(&created).with_status(201))
}

pub(crate) async fn change(call: Call) -> Result<Reply> {
    let (partitions, changes) = read(&call).await?;
    let configure = || configs::alter(&call.client, Scope::Topic(&call.name), &changes, false);
    let grow = |count, only_checks| topics::grow(&call.client, &call.name, count, only_checks);
    match partitions {
        None => configure().await?,
        Some(count) if changes.is_empty() => grow(count, false).await?,
        Some(count) => {
            grow(count, true).await?;
            configure().await?;
            grow(count, false).await.map_err(|error| {
                let text = format!("The settings are changed. The partitions: {}", error.message);
                error.saying(text)
            })?;
        }
    }
    Ok(Reply::done())
}

/// Checks a change, and says how many records it would delete.
pub(crate) async fn preview(call: Call) -> Result<Reply> {
    let (partitions, changes) = read(&call).await?;
    if let Some(count) = partitions {
        topics::grow(&call.client, &call.name, count, true).await?;
    }
    if !changes.is_empty() {
        configs::alter(&call.client, Scope::Topic(&call.name), &changes, true).await?;
    }
    let deletion =
        admin::deletions::forecast(&call.client, &call.name, Source::Topic, &changes).await;
    let deletes = deletion.map(|it| {
        let records = (it.certainty != admin::deletions::Certainty::Unknown).then_some(it.records);
        json!({ "records": records, "text": it.to_string() })
    });
    Ok(Reply::json(&json!({ "settings": BTreeMap::from_iter(changes), "deletes": deletes })))
}

/// The partitions and the settings of a [`Change`].
async fn read(call: &Call) -> Result<(Option<i32>, Vec<(String, Option<String>)>)> {
    let Change { partitions, mut settings } = call.json().await?;
    if partitions.is_none() && settings.is_empty() {
        return Err(Error::invalid("Give partitions or settings."));
    }
    for (name, value) in &mut settings {
        *value = value.as_deref().map(|value| plain(name, value)).transpose()?;
    }
    let policy = settings.get("cleanup.policy").map(Option::as_deref);
    if is_internal(&call.name) && policy.is_some_and(|policy| policy != Some("compact")) {
        let text = "This topic needs cleanup.policy=compact, or groups and transactions are lost.";
        return Err(Error::invalid(text));
    }
    Ok((partitions, settings.into_iter().collect()))
}

fn plain(name: &str, value: &str) -> Result<String> {
    admin::settings::for_broker(name, value.trim()).map_err(|error| {
        Error::from(ErrorCode::InvalidConfig)
            .saying(format!("{name:.255}: {:.500}.", error.to_string()))
    })
}

pub(crate) async fn delete(call: Call) -> Result<Reply> {
    call.confirm()?;
    if is_internal(&call.name) {
        return Err(Error::invalid(
            "This topic keeps all groups or transactions. Delete those instead.",
        ));
    }
    let outcomes = match call.query.text("id") {
        None => topics::delete(&call.client, std::slice::from_ref(&call.name)).await?,
        Some(id) => {
            let present = call.topic(ApiKey::Metadata, &call.name)?.id;
            if present.to_string() != id {
                let text = "Another topic has this name by now. Look at it before you delete it.";
                return Err(Error::new(409, "INCONSISTENT_TOPIC_ID", text));
            }
            topics::delete_by_id(&call.client, present.0).await?
        }
    };
    Ok(topics::single(outcomes).map(|()| Reply::done())?)
}
