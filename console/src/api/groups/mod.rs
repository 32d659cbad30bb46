//! `/groups`: consumer groups of both protocols, with their lag and their last rebalances.
//!
//! As in OffsetFetch, the lag counts only the topics that the caller may describe.

pub(super) mod members;
pub(super) mod offsets;
pub(super) mod reset;

use std::cmp::Reverse;

use net::{ApiKey, ErrorCode};
use rt::Yielder;
use serde_json::{json, Value};
use shards::coordinators::consumer_groups::OFFSETS_TOPIC;
use shards::metadata::access::{Operation, Resource};
use shards::metadata::NodeId;

use super::paging::{page, Paging};
use super::Call;
use crate::error::{Error, Result};
use crate::http::reply::Reply;
use crate::nodes;
use crate::observe::groups::{total, AboutGroup, Summary, TopicLag};
use crate::observe::snapshot::ClusterSnapshot;

const TOPICS_SHOWN_MAX: usize = 10;

pub(crate) async fn list(call: Call) -> Result<Reply> {
    let (paging, topic) = (Paging::of(&call.query)?, call.query.text("topic"));
    let order = call.query.choice("sort", &["name", "lag_records", "lag_seconds", "members"])?;
    let snapshot = ClusterSnapshot::of(&call.console).await;
    let mut yielder = Yielder::in_background(call.console.shard());
    let (mut rows, mut notes) = (Vec::new(), snapshot.reports.notes());
    for (node, report) in &snapshot.reports.by_node {
        notes.extend_from_slice(&report.group_notes);
        for group in &report.groups {
            yielder.step().await;
            let is_wanted = (paging.matches(&group.id)
                || visible(&call, group).any(|it| paging.also_matches(&it.topic)))
                && call.has(Operation::Describe, Resource::Group, &group.id)
                && topic.is_none_or(|topic| visible(&call, group).any(|it| it.topic == topic));
            if !is_wanted {
                continue;
            }
            let (records, age_ms) = total(visible(&call, group).map(TopicLag::lag));
            let weight = match order {
                "lag_records" => (records, age_ms),
                "lag_seconds" => (age_ms.max(Some(0)), records),
                "members" => (Some(group.members as i64), None),
                _ => (None, None),
            };
            rows.push(((Reverse(weight), &group.id, node), (*node, group)));
        }
    }
    if snapshot.topic(OFFSETS_TOPIC).is_some_and(|it| it.partitions.without_leader > 0) {
        notes.push("Some groups may be missing, because they have no coordinator now.".into());
    }
    Ok(page(rows.len(), paging.sorted(rows).map(|(node, it)| summary(&call, node, it)), notes))
}

fn visible<'a>(call: &'a Call, group: &'a Summary) -> impl Iterator<Item = &'a TopicLag> {
    group.topics.iter().filter(|it| call.sees_topic(&it.topic))
}

fn uncommitted(call: &Call, group: &Summary) -> i64 {
    visible(call, group).map(|it| it.uncommitted).fold(0, i64::saturating_add)
}

fn summary(call: &Call, coordinator: NodeId, group: &Summary) -> Value {
    let (records, age_ms) = total(visible(call, group).map(TopicLag::lag));
    let topics = visible(call, group).take(TOPICS_SHOWN_MAX).map(|it| it.topic.as_str());
    json!({
        "id": group.id,
        "protocol": group.protocol,
        "state": group.state,
        "coordinator": coordinator.0,
        "members": group.members,
        "topics": topics.collect::<Value>(),
        "lag_records": records,
        "lag_seconds": age_ms.map(|ms| ms as f64 / 1e3),
        "lag_is_partial": visible(call, group).any(|it| it.is_partial || it.uncommitted > 0),
        "uncommitted_records": uncommitted(call, group),
        "has_offsets": group.has_offsets,
        "last_rebalance_ms": group.last_rebalance_ms,
    })
}

pub(crate) async fn describe(call: Call) -> Result<Reply> {
    let node = coordinator(&call, ApiKey::DescribeGroups, &call.name)?;
    let mut found = nodes::ask(&call.console, node, AboutGroup { id: call.name.clone() }).await?;
    let mut notes = Vec::new();
    if visible(&call, &found.summary).count() < found.summary.topics.len() {
        found.lag_history.clear();
        notes.push(
            "The history of the lag is hidden, because it counts topics that you may not see.",
        );
    }
    if visible(&call, &found.summary).any(|it| it.is_partial) {
        notes.push("A partition does not respond, so the lag may be higher. Its history pauses.");
    }
    let operations = [Operation::Read, Operation::Delete];
    let mut group = summary(&call, node, &found.summary);
    group["assignor"] = found.assignor.into();
    group["lag_history"] = json!(found.lag_history);
    group["rebalances"] = found.rebalances.parse().map_err(|_| Error::malformed_response())?;
    group["operations"] = call.operations(&operations, Resource::Group, &call.name).into();
    group["notes"] = notes.into();
    Ok(Reply::json(&group))
}

pub(crate) async fn delete(call: Call) -> Result<Reply> {
    call.confirm()?;
    let node = coordinator(&call, ApiKey::DeleteGroups, &call.name)?;
    admin::groups::delete(&call.client, node.0, &call.name).await?;
    call.console.observed.outdate();
    Ok(Reply::done())
}

/// The coordinator of a group on which the caller may use an API.
fn coordinator(call: &Call, api: ApiKey, group: &str) -> Result<NodeId> {
    call.require(api, Resource::Group, group)?;
    Ok(call.coordinator(OFFSETS_TOPIC, group)?.ok_or(ErrorCode::GroupIdNotFound)?)
}

/// A group that does not exist has neither members nor offsets.
fn or_empty<T: Default>(found: Result<T>) -> Result<T> {
    found.or_else(|it| if it.is(ErrorCode::GroupIdNotFound) { Ok(T::default()) } else { Err(it) })
}
