//! Resets the offsets of a group in two steps: a preview computes them, and a commit sets them.
//!
//! So exactly what a person has seen takes effect. The coordinator refuses the commit while the
//! group has members. Programs that consume over HTTP commit in the same way.

use std::collections::BTreeMap;

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{FindCoordinatorRequest, OffsetCommitRequest};
use net::text::counted;
use net::{ApiKey, ErrorCode};
use serde::Deserialize;
use serde_json::{json, Value};
use shards::coordinators::consumer_groups::OFFSETS_TOPIC;
use shards::metadata::access::Resource;
use shards::metadata::Topic;

use super::offsets::{committed, Committed};
use super::{members, or_empty};
use crate::api::records::{check_partition, list_offsets, EARLIEST, LATEST};
use crate::api::Call;
use crate::error::{checked, Error, Result};
use crate::http::json::Object;
use crate::http::reply::Reply;
use crate::kafka::text;

const OFFSETS_MAX: usize = 10_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reset {
    to: Target,
    value: Option<i64>,
    topic: Option<String>,
    partition: Option<i32>,
}

#[derive(Clone, Copy, Deserialize, PartialEq)]
#[serde(rename_all = "lowercase")]
enum Target {
    Earliest,
    Latest,
    Offset,
    Time,
    Shift,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewOffsets {
    offsets: Vec<Object<NewOffset>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewOffset {
    topic: String,
    partition: i32,
    offset: i64,
}

pub async fn preview(call: Call) -> Result<Reply> {
    let reset: Reset = call.json().await?;
    let value = match (reset.to, reset.value) {
        (Target::Earliest | Target::Latest, None) => 0,
        (Target::Shift, Some(value)) | (Target::Offset | Target::Time, Some(value @ 0..)) => value,
        (_, None) => return Err(Error::invalid("Give a value for offset, time and shift.")),
        _ => {
            let text =
                "Only offset, time and shift take a value, and only a shift may be negative.";
            return Err(Error::invalid(text));
        }
    };
    let (current, none) = (committed(&call, &call.name).await?, BTreeMap::new());
    let mut offsets = Vec::new();
    for (name, numbers) in chosen(&call, &reset, &current)? {
        let (topic, current) = (call.topic(ApiKey::ListOffsets, name)?, current.get(name));
        offsets.extend(
            plan(&call, &topic, &numbers, (reset.to, value), current.unwrap_or(&none)).await?,
        );
    }
    let members = match or_empty(members::of(&call).await) {
        Err(error) if error.is(ErrorCode::TopicAuthorizationFailed) => Some("members".into()),
        found => Some(found?.len()).filter(|count| *count > 0).map(|it| counted(it, "member")),
    };
    let blocked_by = members.map(|it| format!("The group has {it}. Stop its consumers first."));
    Ok(Reply::json(&json!({ "offsets": offsets, "blocked_by": blocked_by })))
}

fn chosen<'a>(
    call: &Call,
    reset: &'a Reset,
    current: &'a Committed,
) -> Result<Vec<(&'a str, Vec<i32>)>> {
    let all: Vec<(&str, Vec<i32>)> = match (&reset.topic, reset.partition) {
        (None, Some(_)) => return Err(Error::invalid("A partition needs its topic.")),
        (None, None) => {
            current.iter().map(|(it, of)| (it.as_str(), of.keys().copied().collect())).collect()
        }
        (Some(name), Some(number)) => vec![(name, vec![number])],
        (Some(name), None) => {
            let count = call.topic(ApiKey::ListOffsets, name)?.partitions.len();
            vec![(name, (0..count as i32).collect())]
        }
    };
    match all.iter().map(|(_, numbers)| numbers.len()).sum() {
        0 => Err(Error::invalid("The group has no offsets. Name a topic.")),
        1..=OFFSETS_MAX => Ok(all),
        _ => Err(Error::invalid(
            "A reset takes at most 10,000 partitions. Name a topic or a partition.",
        )),
    }
}

async fn plan(
    call: &Call,
    topic: &Topic,
    numbers: &[i32],
    (target, value): (Target, i64),
    current: &BTreeMap<i32, i64>,
) -> Result<Vec<Value>> {
    let starts = list_offsets(call, topic, numbers, EARLIEST).await?;
    // The ends come before the times, so that a record between the two is not passed.
    let ends = list_offsets(call, topic, numbers, LATEST).await?;
    let timed = if target == Target::Time { numbers } else { &[] };
    let timed = list_offsets(call, topic, timed, value).await?;
    let row = |(at, number): (usize, &i32)| {
        let (start, end) = starts[at].zip(ends[at]).ok_or(ErrorCode::LeaderNotAvailable)?;
        let wanted = match (target, current.get(number)) {
            (Target::Earliest, _) => start,
            (Target::Latest, _) => end,
            (Target::Offset, _) => value,
            (Target::Time, _) => timed[at].unwrap_or(end),
            (Target::Shift, Some(current)) => current.saturating_add(value),
            (Target::Shift, None) => {
                let name = &topic.name;
                return Err(Error::invalid(format!(
                    "The group has no offset to shift in {name}-{number}."
                )));
            }
        };
        Ok(json!({
            "topic": &*topic.name,
            "partition": number,
            "current": current.get(number),
            "offset": wanted.max(start).min(end),
            "end_offset": end,
        }))
    };
    numbers.iter().enumerate().map(row).collect()
}

pub async fn commit(call: Call) -> Result<Reply> {
    call.require(ApiKey::OffsetCommit, Resource::Group, &call.name)?;
    let topics = checked_offsets(&call, call.json().await?)?.into_iter().map(|(name, offsets)| {
        let partitions = offsets.into_iter().map(|(number, offset)| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(number)
                .with_committed_offset(offset)
        });
        OffsetCommitRequestTopic::default()
            .with_name(text(&name))
            .with_partitions(partitions.collect())
    });
    if call.coordinator(OFFSETS_TOPIC, &call.name)?.is_none() {
        // This creates the topic of the offsets.
        call.send(FindCoordinatorRequest::default().with_key(text(&call.name))).await?;
    }
    let node = call.coordinator(OFFSETS_TOPIC, &call.name)?.ok_or(ErrorCode::NotCoordinator)?;
    let request = OffsetCommitRequest::default()
        .with_group_id(text(&call.name))
        .with_topics(topics.collect());
    let answer = call.send_to(node, request).await?;
    let codes = answer.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code);
    codes.clone().try_for_each(|code| checked(code, &None)).map_err(|error| {
        let text = format!("Only some of the offsets are set. {}", error.message);
        if codes.clone().any(|code| code == 0) {
            error.saying(text)
        } else {
            error
        }
    })?;
    Ok(Reply::done())
}

/// The coordinator would set the good offsets of a request with bad ones.
fn checked_offsets(call: &Call, NewOffsets { offsets }: NewOffsets) -> Result<Committed> {
    if !(1..=OFFSETS_MAX).contains(&offsets.len()) {
        return Err(Error::invalid("Give from 1 to 10,000 offsets."));
    }
    let mut all = Committed::new();
    for Object(NewOffset { topic, partition, offset }) in offsets {
        check_partition(&*call.topic(ApiKey::OffsetCommit, &topic)?, partition)?;
        if offset < 0 || all.entry(topic.clone()).or_default().insert(partition, offset).is_some() {
            return Err(Error::invalid(format!("Give {topic}-{partition} one offset, from 0 on.")));
        }
    }
    Ok(all)
}
