//! The committed offsets of a group, with the lag of each partition.
//!
//! A partition without a commit is listed if a member has it, or if it has records and its topic has commits.
//! Only the partitions of the asked page get their lag in seconds, which may need the disk.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use admin::groups::Committed;
use admin::share_groups::{self, Details};
use net::{ApiKey, ErrorCode};
use serde_json::json;

use super::members;
use crate::api::paging::{page, Paging};
use crate::api::Call;
use crate::error::Result;
use crate::http::reply::Reply;
use crate::observe::groups::about;
use crate::observe::positions::{self, Asked, PAGE_TIMEOUT};
use crate::observe::snapshot::missing;

pub(crate) async fn committed(call: &Call, group: &str) -> Result<Committed> {
    let node = super::or_empty(super::coordinator(call, ApiKey::OffsetFetch, group).map(Some))?;
    let Some(node) = node else { return Ok(Committed::new()) };
    admin::groups::committed(&call.client, node.0, group).await
}

/// The lags of a share group, which leave out its finished records. Empty for other groups.
async fn share_lags(call: &Call) -> Result<Details> {
    let node =
        super::or_empty(super::coordinator(call, ApiKey::OffsetFetch, &call.name).map(Some))?;
    let Some(node) = node else { return Ok(BTreeMap::new()) };
    share_groups::details(&call.client, node.0, &call.name).await
}

pub(crate) async fn list(call: Call) -> Result<Reply> {
    let (paging, console) = (Paging::of(&call.query)?, &call.console);
    let members = match members::of(&call).await {
        // ConsumerGroupDescribe shows no member if one of them has a hidden topic.
        Err(error) if error.is(ErrorCode::TopicAuthorizationFailed) => Vec::new(),
        found => found?,
    };
    let (committed, image) = (committed(&call, &call.name).await?, console.broker.image());
    let mut owners = BTreeMap::new();
    for (topic, offsets) in &committed {
        let count =
            image.topic(topic).filter(|_| !offsets.is_empty()).map(|it| it.partitions.len());
        owners.extend((0..count.unwrap_or(0) as i32).map(|number| ((topic, number), None)));
    }
    for member in &members {
        let owned =
            member.assignment.iter().flat_map(|it| it.partitions.iter().map(|n| (&it.topic, *n)));
        owners.extend(owned.map(|key| (key, Some(&member.client_id))));
    }
    let known = Vec::from_iter(owners.keys().filter_map(|&(topic, number)| {
        let offset = committed.get(topic).and_then(|it| it.get(&number)).copied();
        Some(((topic, number), about(&image, topic, number, offset.unwrap_or(-1))?))
    }));
    let ends = Vec::from_iter(known.iter().map(|(_, asked)| Asked { offset: None, ..*asked }));
    let (ends, failures) = positions::at_leaders(console, &ends).await;
    let mut notes = Vec::from_iter(failures.iter().map(missing));
    let beyond = known.iter().zip(&ends).find(|((_, asked), end)| {
        end.is_some_and(|end| asked.offset.is_some_and(|offset| offset > end.high_watermark))
    });
    notes.extend(beyond.map(|(((topic, number), _), _)| {
        format!(
            "The offset in {topic}-{number} lies beyond the end. \
             If that lasts, reset it, or the group may miss records."
        )
    }));
    let shared = share_lags(&call).await?;
    let listed = known.iter().zip(ends).filter(|((key, asked), position)| {
        asked.offset.is_some() || owners[key].is_some() || position.is_none_or(|it| it.lag(0) > 0)
    });
    let rows = listed.map(|((key, asked), position)| {
        let lag = position.zip(asked.offset).map(|(it, offset)| it.lag(offset));
        let (lag, waits) =
            shared.get(&(key.0.clone(), key.1)).map_or((lag, None), |it| (it.0.lag, it.1));
        let weight = lag.or(position.map(|it| it.lag(0)).filter(|records| *records > 0));
        ((Reverse(weight), key), (key, *asked, position, lag, waits))
    });
    let rows = Vec::from_iter(rows);
    let (total, shown) = (rows.len(), Vec::from_iter(paging.sorted(rows)));
    let asked = Vec::from_iter(shown.iter().map(|it| it.1));
    let ages = positions::with_ages(console, &asked, PAGE_TIMEOUT).await;
    let items = shown.into_iter().zip(ages).map(|((key, asked, position, lag, waits), aged)| {
        json!({
            "topic": key.0,
            "partition": key.1,
            "offset": asked.offset,
            "end_offset": position.map(|it| it.high_watermark),
            "lag_records": lag,
            "uncommitted_records": position.filter(|_| asked.offset.is_none()).map(|it| it.lag(0)),
            "lag_seconds": aged.and_then(|it| it.age_ms).map(|ms| ms as f64 / 1e3),
            "client_id": owners[key],
            "waiting_records": waits.map(|it| it.records),
            "blocking_offset": waits.and_then(|it| it.blocking_offset),
            "blocked_records": waits.map(|it| it.blocked_records),
        })
    });
    Ok(page(total, items, notes))
}
