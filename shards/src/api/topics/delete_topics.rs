//! DeleteTopics (key 20), versions 1 to 6. KIP-4, KIP-516 (by id from version 6), KIP-599.
//!
//! Responds when no shard serves the topics any more. Departures: Metadata does not show the topics
//! any more by then (in Kafka, it may still do); the responses are in the order of the request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::delete_topics_request::DeleteTopicsRequest;
use kafka_protocol::messages::delete_topics_response::{
    DeletableTopicResult, DeleteTopicsResponse,
};
use metadata::{Command, Image, Topic, TopicId};
use net::ErrorCode;
use uuid::Uuid;

use crate::api::admin::Admin;
use crate::api::audit::Origin;
use crate::api::errors::Refusal;
use crate::api::items;
use crate::api::names::topic_name;
use crate::config::{topic_rules, BrokerConfig};

/// A topic as the client named it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Named {
    name: Option<String>,
    id: Uuid,
}

pub(crate) async fn handle<A: Admin>(
    admin: &A,
    version: i16,
    request: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    let image = admin.image();
    let mut planned: Vec<(Named, Result<Arc<Topic>, Refusal>)> =
        plan(admin, &image, version, &request);
    let timeout = Duration::from_millis(request.timeout_ms.max(0) as u64);
    let topics = planned.iter_mut().map(|(_, found)| found);
    items::submit(admin, Origin::Request, topics, timeout, |topics: Vec<Arc<Topic>>| {
        let topics = topics.iter().map(|topic| topic.id).collect();
        Command::DeleteTopics { topics }
    })
    .await;
    let responses = planned.into_iter().map(|(named, found)| result(version, named, found));
    DeleteTopicsResponse::default().with_responses(responses.collect())
}

fn plan<A: Admin>(
    admin: &A,
    image: &Image,
    version: i16,
    request: &DeleteTopicsRequest,
) -> Vec<(Named, Result<Arc<Topic>, Refusal>)> {
    let named = named(version, request);
    let enabled = BrokerConfig::resolve(admin.settings(), image).delete_topics;
    let mut times: BTreeMap<&Named, usize> = BTreeMap::new();
    let mut by_name = BTreeSet::new();
    for each in &named {
        *times.entry(each).or_default() += 1;
        if let Some(topic) = each.name.as_ref().and_then(|name| image.topic(name)) {
            by_name.insert(topic.id);
        }
    }
    let by_id: BTreeSet<TopicId> = named.iter().map(|each| TopicId(each.id)).collect();
    let mut planned: Vec<(Named, Result<Arc<Topic>, Refusal>)> = Vec::new();
    let mut seen = BTreeSet::new();
    for each in &named {
        if !seen.insert(each) {
            continue;
        }
        let found = if request.timeout_ms <= 0 {
            Err(Refusal::bare(ErrorCode::RequestTimedOut))
        } else if !enabled {
            Err(deletion_disabled(version))
        } else {
            find(image, each).and_then(|topic| check_unused(admin, image, topic))
        };
        let mut topic_response = each.clone();
        let found = match found {
            Ok(_) if times[each] > 1 => {
                let what = if each.name.is_some() { "name" } else { "id" };
                let message = format!("Duplicate topic {what}.");
                Err(Refusal::new(ErrorCode::InvalidRequest, message))
            }
            // Named by id and by name: one response, with both.
            Ok(topic) if each.name.is_some() && by_id.contains(&topic.id) => {
                topic_response.id = topic.id.0;
                let message = "The provided topic name maps to an ID that was already supplied.";
                Err(Refusal::new(ErrorCode::InvalidRequest, message))
            }
            Ok(topic) if each.name.is_none() && by_name.contains(&topic.id) => continue,
            other => other,
        };
        planned.push((topic_response, found));
    }
    planned
}

fn named(version: i16, request: &DeleteTopicsRequest) -> Vec<Named> {
    if version < 6 {
        let by_name = |name: &str| Named { name: Some(name.to_owned()), id: Uuid::nil() };
        return request.topic_names.iter().map(|name| by_name(name)).collect();
    }
    request
        .topics
        .iter()
        .map(|t| Named { name: t.name.as_ref().map(|name| name.to_string()), id: t.topic_id })
        .collect()
}

fn find(image: &Image, named: &Named) -> Result<Arc<Topic>, Refusal> {
    match (&named.name, named.id.is_nil()) {
        (Some(_), false) => Err(Refusal::new(
            ErrorCode::InvalidRequest,
            "You may not specify both topic name and topic id.",
        )),
        (None, true) => Err(Refusal::new(
            ErrorCode::InvalidRequest,
            "Neither topic name nor id were specified.",
        )),
        (Some(name), true) => image.topic(name).cloned().ok_or_else(|| {
            let message = "This server does not host this topic-partition.";
            Refusal::new(ErrorCode::UnknownTopicOrPartition, message)
        }),
        (None, false) => image.topic_by_id(TopicId(named.id)).cloned().ok_or_else(|| {
            let message = "This server does not host this topic ID.";
            Refusal::new(ErrorCode::UnknownTopicId, message)
        }),
    }
}

/// A mirror and an unfinished restore are only copies, and deleting one is the way to copy it again.
fn check_unused<A: Admin>(
    admin: &A,
    image: &Image,
    topic: Arc<Topic>,
) -> Result<Arc<Topic>, Refusal> {
    topic_rules::check_deletion(image, &topic).map_err(Refusal::by_rule)?;
    let is_copy = image.mirror(topic.id).is_some() || image.is_restoring(&topic);
    let Some(setting) = admin.setting_that_uses(&topic.name).filter(|_| !is_copy) else {
        return Ok(topic);
    };
    Err(Refusal::new(
        ErrorCode::PolicyViolation,
        format!("{} cannot be deleted while {setting} is set.", topic.name),
    ))
}

fn deletion_disabled(version: i16) -> Refusal {
    let code =
        if version < 3 { ErrorCode::InvalidRequest } else { ErrorCode::TopicDeletionDisabled };
    Refusal::new(code, "Topic deletion is disabled.")
}

fn result(version: i16, named: Named, found: Result<Arc<Topic>, Refusal>) -> DeletableTopicResult {
    let response = DeletableTopicResult::default().with_error_message(None);
    match found {
        Ok(topic) => response
            .with_name(Some(topic_name(&topic.name)))
            .with_topic_id(if version >= 6 { topic.id.0 } else { Uuid::nil() }),
        Err(refusal) => response
            .with_name(named.name.as_deref().map(topic_name))
            .with_topic_id(named.id)
            .with_error_code(refusal.code.code())
            // Versions before 5 do not send it, but the audit log shows it.
            .with_error_message(refusal.text()),
    }
}
