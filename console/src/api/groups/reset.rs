//! Resets the offsets of a group in two steps: a preview computes them, and a commit sets them.
//!
//! So exactly what a person has seen takes effect. The coordinator refuses the commit while the
//! group has members. Programs that consume over HTTP commit in the same way.

use admin::groups::{self, Committed, Coordinated};
use admin::offsets::Offsets;
use admin::{moment, reset};
use net::text::counted;
use net::{ApiKey, ErrorCode};
use serde::Deserialize;
use serde_json::json;
use shards::coordinators::consumer_groups::OFFSETS_TOPIC;
use shards::metadata::access::Resource;

use super::offsets::committed;
use super::{members, or_empty};
use crate::api::records::{as_notes, check_partition};
use crate::api::Call;
use crate::error::{Error, Result};
use crate::http::json::{Given, Object};
use crate::http::reply::Reply;

const OFFSETS_MAX: usize = 10_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reset {
    to: Target,
    value: Option<Given<i64>>,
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

pub(crate) async fn preview(call: Call) -> Result<Reply> {
    let reset: Reset = call.json().await?;
    let target = match (reset.to, &reset.value) {
        (Target::Earliest, None) => reset::Target::Earliest,
        (Target::Latest, None) => reset::Target::Latest,
        (Target::Shift, Some(Given::Number(by))) => reset::Target::Shift(*by),
        (Target::Offset, Some(Given::Number(offset @ 0..))) => reset::Target::Offset(*offset),
        (Target::Time, Some(Given::Number(time @ 0..))) => {
            reset::Target::Timestamp(moment::of_number(*time))
        }
        (Target::Time, Some(Given::Text(time))) => {
            let time_ms = moment::at(time, call.console.shard().wall_ms());
            reset::Target::Timestamp(
                time_ms.map_err(|error| Error::invalid(format!("{error:.500}.")))?,
            )
        }
        (_, None) => return Err(Error::invalid("Give a value for offset, time and shift.")),
        _ => {
            let text = "Only offset, time and shift take a value. Only a shift may be negative, and only a time may be text.";
            return Err(Error::invalid(text));
        }
    };
    let (current, none) = (committed(&call, &call.name).await?, Offsets::new());
    let (mut offsets, mut notes, mut unshifted) = (Vec::new(), Vec::new(), Vec::new());
    for (name, numbers) in chosen(&call, &reset, &current)? {
        let topic = call.topic(ApiKey::ListOffsets, name)?;
        numbers.iter().try_for_each(|number| check_partition(&topic, *number).map(drop))?;
        let current = current.get(name).unwrap_or(&none);
        let (plan, warnings) =
            reset::plan(&call.client, (name, &numbers), [None; 2], current, target).await?;
        notes.extend(as_notes(&warnings));
        for it in plan {
            let Some(offset) = it.offset else {
                unshifted.push(format!("{name}-{}", it.partition));
                continue;
            };
            offsets.push(json!({
                "topic": name,
                "partition": it.partition,
                "current": current.get(&it.partition),
                "offset": offset,
                "end_offset": it.end_offset,
            }));
        }
    }
    if let [first, others @ ..] = &unshifted[..] {
        let others = match others.len() {
            0 => String::new(),
            count => format!(" and {}", counted(count, "other partition")),
        };
        let lack = format!("The group has no offset to shift in {first}{others}");
        if offsets.is_empty() {
            return Err(Error::invalid(format!("{lack}.")));
        }
        notes.push(format!("{lack}, and gets none there."));
    }
    let members = match or_empty(members::of(&call).await) {
        Err(error) if error.is(ErrorCode::TopicAuthorizationFailed) => Some("members".into()),
        found => Some(found?.len()).filter(|count| *count > 0).map(|it| counted(it, "member")),
    };
    let blocked_by = members.map(|it| format!("The group has {it}. Stop its consumers first."));
    Ok(Reply::json(&json!({ "offsets": offsets, "blocked_by": blocked_by, "notes": notes })))
}

fn chosen<'a>(
    call: &Call,
    reset: &'a Reset,
    current: &'a Committed,
) -> Result<Vec<(&'a str, Vec<i32>)>> {
    let whole = |name: &'a String| -> Result<(&str, Vec<i32>)> {
        let count = call.topic(ApiKey::ListOffsets, name)?.partitions.len();
        Ok((name, (0..count as i32).collect()))
    };
    let all: Vec<(&str, Vec<i32>)> = match (&reset.topic, reset.partition) {
        (None, Some(_)) => return Err(Error::invalid("A partition needs its topic.")),
        (None, None) => {
            let topics = current.iter().filter(|(_, offsets)| !offsets.is_empty());
            topics.map(|(name, _)| whole(name)).collect::<Result<_>>()?
        }
        (Some(name), Some(number)) => vec![(name, vec![number])],
        (Some(name), None) => vec![whole(name)?],
    };
    match all.iter().map(|(_, numbers)| numbers.len()).sum() {
        0 => Err(Error::invalid("The group has no offsets. Name a topic.")),
        1..=OFFSETS_MAX => Ok(all),
        _ => Err(Error::invalid(
            "A reset takes at most 10,000 partitions. Name a topic or a partition.",
        )),
    }
}

pub(crate) async fn commit(call: Call) -> Result<Reply> {
    call.require(ApiKey::OffsetCommit, Resource::Group, &call.name)?;
    let offsets = checked_offsets(&call, call.json().await?)?;
    let node = match call.coordinator(OFFSETS_TOPIC, &call.name)? {
        Some(node) => node.0,
        None => groups::coordinator(&call.client, Coordinated::Group, &call.name).await?,
    };
    let outcomes = groups::commit(&call.client, node, &call.name, &offsets).await?;
    let has_set_any = outcomes.iter().any(|it| it.is_ok());
    match outcomes.into_iter().find_map(|it| it.err()).map(Error::from) {
        None => Ok(Reply::done()),
        Some(error) if has_set_any => {
            let text = format!("Only some of the offsets are set. {}", error.message);
            Err(error.saying(text))
        }
        Some(error) => Err(error),
    }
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
