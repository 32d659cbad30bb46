//! Reads the committed offsets of the source's groups, and sends them to our coordinators (`coordinator.rs`).
//!
//! An offset beyond the end of its mirror is lowered, since a consumer would reset it. A later pass raises it.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::text;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{ListGroupsRequest, OffsetFetchRequest};
use net::ErrorCode;
use shards::api::topics::mirrors::ensure_coordinators;
use shards::coordinators::consumer_groups::OFFSETS_TOPIC;
use shards::metadata::{Link, Mirror, Stage};
use shards::shard::leader_calls::{ask, home_of};
use shards::Broker;

use super::coordinator::{Copy, Outcome, Position};
use super::{reports_of, Selection};
use crate::calls;
use crate::copy::report::Reports;
use crate::documents::GroupStatus;
use crate::source::{refusal, shortened, Described, Source};

/// The first version for several groups.
const OFFSET_FETCH_VERSION: i16 = 8;
const GROUPS_AT_ONCE: usize = 100;
/// In one call to a coordinator.
const OFFSETS_AT_ONCE: usize = 1000;

/// Each with its topic, partition and metadata. One that a transaction is about to change is missing.
type Offsets = Result<Vec<(String, i32, Option<i64>, String)>, String>;

pub(super) struct SourceGroup {
    pub name: String,
    is_share: bool,
    has_members: bool,
    offsets: Offsets,
}

/// The matching groups that one broker coordinates, without their offsets.
pub(super) async fn list(
    source: &Source,
    link: &Link,
    broker: i32,
) -> Result<Vec<SourceGroup>, String> {
    let response = source.request(Some(broker), ListGroupsRequest::default()).await?;
    (response.error_code == 0).then_some(()).ok_or_else(|| refusal(response.error_code))?;
    let selection = Selection::new(&link.groups, &link.excluded_groups)?;
    let groups =
        response.groups.iter().filter(|it| selection.has(&it.group_id)).map(|it| SourceGroup {
            name: it.group_id.to_string(),
            is_share: it.group_type.eq_ignore_ascii_case("share"),
            has_members: !["empty", "dead"]
                .iter()
                .any(|state| it.group_state.eq_ignore_ascii_case(state)),
            offsets: Err("the source does not give its offsets".to_owned()),
        });
    Ok(groups.collect())
}

/// Fails unless each partition of the source's offsets topic still has its described leader. No
/// broker lists the groups of a partition without one, and none reports an error for them.
pub(super) async fn confirm_coordinators(
    source: &Source,
    described: &Described,
) -> Result<(), String> {
    // The source has never had a group, or the link's user may not describe the topic.
    let Some(topic) = described.topics.get(OFFSETS_TOPIC) else { return Ok(()) };
    let leaders = &topic.as_ref().map_err(|code| refusal(*code))?.leaders;
    let led = (0..).zip(leaders).filter_map(|(number, leader)| {
        Some((OFFSETS_TOPIC, number, leader.filter(|it| described.brokers.contains(&it.broker))?))
    });
    let (found, failure) = source.offsets(led, admin::offsets::LATEST).await;
    (found.len() == leaders.len()).then_some(()).ok_or_else(|| {
        let why = failure.as_deref().unwrap_or("a partition has no leader");
        format!("the source's {OFFSETS_TOPIC} is not available, so groups may be missing: {why}")
    })
}

/// The offsets are read after the states, so those of a group without members are its last.
async fn read(source: &Source, link: &Link, broker: i32) -> Result<Vec<SourceGroup>, String> {
    let (session, groups) = (source.session()?, list(source, link, broker).await?);
    let (mut shared, mut others): (Vec<_>, Vec<_>) = groups.into_iter().partition(|it| it.is_share);
    for some in others.chunks_mut(GROUPS_AT_ONCE) {
        let group = |it: &SourceGroup| {
            OffsetFetchRequestGroup::default().with_group_id(text(&it.name)).with_topics(None)
        };
        let request = OffsetFetchRequest::default()
            .with_groups(some.iter().map(group).collect())
            .with_require_stable(true);
        for found in source
            .in_time(session.exchange(Some(broker), &request, OFFSET_FETCH_VERSION))
            .await?
            .groups
        {
            some.iter_mut()
                .filter(|it| it.name == found.group_id.as_str())
                .for_each(|it| it.offsets = offsets_of(&found));
        }
    }
    for group in &mut shared {
        let progress =
            source.in_time(admin::share_groups::progress(&*session, broker, &group.name)).await;
        let start = |((topic, number), it): (_, admin::share_groups::Progress)| {
            (topic, number, Some(it.start_offset), String::new())
        };
        group.offsets = progress.map(|all| all.into_iter().map(start).collect());
    }
    others.append(&mut shared);
    Ok(others)
}

fn offsets_of(group: &OffsetFetchResponseGroup) -> Offsets {
    (group.error_code == 0).then_some(()).ok_or_else(|| refusal(group.error_code))?;
    let mut offsets = Vec::new();
    for (topic, it) in
        group.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)))
    {
        let offset = match it.error_code {
            0 if it.committed_offset < 0 => continue,
            0 => Some(it.committed_offset),
            code if code == ErrorCode::UnstableOffsetCommit.code() => None,
            code => return Err(refusal(code)),
        };
        let metadata = it.metadata.as_deref().unwrap_or_default().to_owned();
        offsets.push((topic.name.to_string(), it.partition_index, offset, metadata));
    }
    Ok(offsets)
}

/// Copies the offsets in these mirrors. Returns the groups that have any, and why others may be missing.
pub(super) async fn copy(
    broker: &Broker,
    source: &Source,
    (link, described): (&Link, &Described),
    (mirrors, reports): (&[Arc<Mirror>], &Reports),
) -> Result<(Vec<GroupStatus>, Option<String>), String> {
    let (image, checked_ms) = (broker.image(), broker.shard().wall_ms());
    let is_copied = |mirror: &&Arc<Mirror>| {
        // The offsets of a log that has diverged mean other records.
        matches!(mirror.stage, Stage::Following | Stage::Halted | Stage::Promoted)
            && mirror.stopped.is_none()
            && image.topic_by_id(mirror.topic).is_some()
            && described.topic(&mirror.name, mirror.source).is_ok()
    };
    let ends = |mirror: &Mirror| match mirror.stage {
        Stage::Promoted => Vec::from_iter(mirror.ends.iter().copied().map(Some)),
        _ => {
            reports_of(&image, mirror, reports).into_iter().map(|it| it.map(|it| it.end)).collect()
        }
    };
    let ends = BTreeMap::from_iter(
        mirrors.iter().filter(is_copied).map(|it| (&*it.name, (it.attempt, ends(it)))),
    );
    let (mut statuses, mut copies, mut failure) = (Vec::new(), Vec::new(), None);
    for groups in rt::join_all(described.brokers.iter().map(|id| read(source, link, *id))).await {
        for group in groups.map_err(|why| failure = Some(why)).unwrap_or_default() {
            let (mut positions, mut is_behind) = (Vec::new(), false);
            for (topic, partition, offset, metadata) in group.offsets.iter().flatten().cloned() {
                let Some((attempt, ends)) = ends.get(topic.as_str()) else { continue };
                let known =
                    offset.zip(usize::try_from(partition).ok().and_then(|at| *ends.get(at)?));
                is_behind |= known.is_none_or(|(offset, end)| offset > end);
                let position = |(offset, end): (i64, i64)| Position {
                    topic,
                    attempt: *attempt,
                    partition,
                    offset: offset.min(end),
                    metadata,
                };
                positions.extend(known.map(position));
            }
            let state = match (&group.offsets, group.has_members, is_behind) {
                (Err(_), ..) => "failed",
                _ if positions.is_empty() && !is_behind => continue,
                (_, true, _) => "active",
                (_, _, true) => "behind",
                _ => "can_move",
            };
            let copy = |some: &[Position]| Copy {
                group: group.name.clone(),
                is_share: group.is_share,
                positions: some.to_vec(),
            };
            copies.extend(
                positions.chunks(OFFSETS_AT_ONCE / 10).map(|some| (statuses.len(), copy(some))),
            );
            statuses.push(GroupStatus {
                group: group.name,
                state: state.to_owned(),
                problem: group.offsets.err(),
                checked_ms,
            });
        }
    }
    send(broker, copies).await?.into_iter().for_each(|(at, it)| note(&mut statuses[at], it));
    Ok((statuses, failure))
}

fn note(status: &mut GroupStatus, outcome: Outcome) {
    match outcome {
        Outcome::Failed(why) => {
            (status.state, status.problem) = ("failed".to_owned(), Some(shortened(&why)))
        }
        Outcome::InUse if status.problem.is_none() => status.state = "moved".to_owned(),
        Outcome::InUse | Outcome::Taken => {}
    }
}

/// Each copy has a number, which its outcome gets too.
async fn send(
    broker: &Broker,
    copies: Vec<(usize, Copy)>,
) -> Result<Vec<(usize, Outcome)>, String> {
    if !copies.is_empty() {
        ensure_coordinators(broker).await;
    }
    let (image, mut by_home) = (broker.image(), BTreeMap::<_, Vec<_>>::new());
    for (number, copy) in copies {
        let (home, _) = home_of(&image, OFFSETS_TOPIC, &copy.group)
            .ok_or("this cluster has no group coordinators yet")?;
        by_home.entry(home).or_default().push((number, copy));
    }
    let one = async |(home, mut left): (_, Vec<(usize, Copy)>)| {
        let mut outcomes = Vec::new();
        while !left.is_empty() {
            let mut offsets = 0;
            let fits = |(_, copy): &&(usize, Copy)| {
                offsets += copy.positions.len();
                offsets <= OFFSETS_AT_ONCE
            };
            let count = left.iter().take_while(fits).count();
            let (numbers, some): (Vec<_>, Vec<_>) = left.drain(..count).unzip();
            let response = ask(broker, home, calls::OFFSETS, &[&calls::encode(&some)]).await;
            let silent =
                vec![Outcome::Failed("its coordinator here does not respond".to_owned()); count];
            outcomes.extend(
                numbers
                    .into_iter()
                    .zip(response.and_then(|it| calls::decode(&it)).unwrap_or(silent)),
            );
        }
        outcomes
    };
    Ok(rt::join_all(by_home.into_iter().map(one)).await.concat())
}
