//! Sends the offsets of the source's groups to our coordinators, and compares both sides of each.
//!
//! An offset beyond the end of its mirror is lowered, since a consumer would reset it. A later pass raises it.

use std::collections::BTreeMap;
use std::sync::Arc;

use net::audit::Origin;
use shards::api::topics::mirrors::ensure_coordinators;
use shards::coordinators::consumer_groups::OFFSETS_TOPIC;
use shards::metadata::{ConfigChange, ConfigResource, Link, Mirror, Stage};
use shards::shard::leader_rpc::home_of;
use shards::Broker;

use super::coordinator::{Copy, Outcome, Position};
use super::source_groups::{self, SourceGroup};
use super::{conflicts, reports_of};
use crate::copy::report::Reports;
use crate::documents::GroupStatus;
use crate::notes;
use crate::rpcs;
use crate::source::{refusal, Described, Source};

/// In one RPC to a coordinator.
const OFFSETS_AT_ONCE: usize = 1000;

/// The attempt and the ends of each mirror whose offsets are copied.
type Ends<'a> = BTreeMap<&'a str, (u64, Vec<Option<i64>>)>;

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

/// Copies offsets and configurations. Returns the groups that read a mirror, and why others may be missing.
pub(super) async fn copy(
    broker: &Broker,
    source: &Source,
    (name, link, described): (&str, &Link, &Described),
    reports: &Reports,
) -> Result<(Vec<GroupStatus>, Option<String>), String> {
    let (image, checked_ms) = (broker.image(), broker.shard().wall_ms());
    let is_copied = |mirror: &&Arc<Mirror>| {
        // The offsets of a log that has diverged mean other records.
        !matches!(mirror.stage, Stage::Adopting | Stage::Refused | Stage::Diverged)
            && mirror.stopped.is_none()
            && image.topic_by_id(mirror.topic).is_some()
            && described.topic(&mirror.name, mirror.source).is_ok()
    };
    let ends = |mirror: &Mirror| match mirror.stage {
        Stage::Forced | Stage::Closing => Vec::new(),
        Stage::Promoted => Vec::from_iter(mirror.ends.iter().copied().map(Some)),
        _ => {
            reports_of(&image, mirror, reports).into_iter().map(|it| it.map(|it| it.end)).collect()
        }
    };
    let ends = BTreeMap::from_iter(
        image.links().of(name).filter(is_copied).map(|it| (&*it.name, (it.attempt, ends(it)))),
    );
    let (groups, failure) = source_groups::read(source, link, described).await;
    let copies = groups
        .iter()
        .enumerate()
        .flat_map(|(at, it)| copies(it, &ends).into_iter().map(move |it| (at, it)));
    let outcomes = client::metadata::grouped(send(broker, copies.collect()).await?);
    let mut statuses = Vec::new();
    let mut changes = Vec::new();
    for (at, group) in groups.iter().enumerate() {
        let outcome = outcomes.get(&at).and_then(|it| it.iter().max());
        let unconfigured = copy_configs(broker, name, group, outcome).await;
        let is_copied = |topic: &str| ends.contains_key(topic);
        if !group.is_affected(is_copied, unconfigured.is_some()) {
            continue;
        }
        let missing = group.missing_topic(described, is_copied).or(surplus(group, outcome, &ends));
        let is_behind = is_behind(group, &ends);
        let is_whole = missing.is_none() && !is_behind;
        // Only those of a share group decide which records it gets.
        let is_complete = missing.is_none() && (unconfigured.is_none() || !group.is_share);
        let mut status = GroupStatus {
            group: group.name.clone(),
            state: state(group, is_complete, is_behind).to_owned(),
            problem: group.offsets.as_ref().err().cloned(),
            checked_ms,
            missing: missing.or(unconfigured),
            topics: group.offsets.iter().flatten().map(|it| it.topic.clone()).collect(),
            acceptance: None,
        };
        changes.extend(outcome.and_then(|it| {
            conflicts::compare(&broker.image(), name, group, (it, is_whole), &mut status)
        }));
        statuses.push(status);
    }
    Ok((statuses, failure.or(notes::store(broker, changes).await.err())))
}

fn end_of(ends: &Ends<'_>, topic: &str, partition: i32) -> Option<i64> {
    *ends.get(topic)?.1.get(usize::try_from(partition).ok()?)?
}

fn copies(group: &SourceGroup, ends: &Ends<'_>) -> Vec<Copy> {
    let positions = Vec::from_iter(group.offsets.iter().flatten().filter_map(|it| {
        Some(Position {
            offset: it.offset.min(end_of(ends, &it.topic, it.partition)?),
            attempt: ends[&*it.topic].0,
            topic: it.topic.clone(),
            partition: it.partition,
            metadata: it.metadata.clone(),
        })
    }));
    let copy = |(at, some): (usize, &[Position])| Copy {
        counts: at == 0 && !group.is_share,
        group: group.name.clone(),
        is_share: group.is_share,
        compares: true,
        positions: some.to_vec(),
    };
    positions.chunks(OFFSETS_AT_ONCE / 10).enumerate().map(copy).collect()
}

/// Returns why one is missing. A group that runs here keeps its own.
async fn copy_configs(
    broker: &Broker,
    link: &str,
    group: &SourceGroup,
    outcome: Option<&Outcome>,
) -> Option<String> {
    let (mut wanted, missing) = group.checked_configs(broker);
    let resource = ConfigResource::Group(group.name.clone());
    let own = broker.image().configs(&resource).cloned().unwrap_or_default();
    wanted.retain(|key, value| match outcome {
        Some(Outcome::Taken | Outcome::Stored(_)) => own.get(key) != Some(value),
        // It has no start offset yet, and this decides where it will begin.
        None => !own.contains_key(key) && group.offsets.as_ref().is_ok_and(Vec::is_empty),
        Some(_) => false,
    });
    if wanted.is_empty() {
        return missing;
    }
    let changes = wanted.into_iter().map(|(name, it)| ConfigChange { name, value: Some(it) });
    notes::configure(broker, Origin::Link(link.to_owned()), resource, changes.collect())
        .await
        .err()
        .or(missing)
}

fn is_behind(group: &SourceGroup, ends: &Ends<'_>) -> bool {
    let mut copied = group.offsets.iter().flatten().filter(|it| ends.contains_key(&*it.topic));
    copied.any(|it| end_of(ends, &it.topic, it.partition) < Some(it.offset))
}

/// As far as the source decides it.
fn state(group: &SourceGroup, is_complete: bool, is_behind: bool) -> &'static str {
    match (group.has_members, is_complete, is_behind || group.is_pending) {
        _ if group.offsets.is_err() => "failed",
        (true, ..) => "active",
        (_, false, _) => "incomplete",
        (.., true) => "behind",
        _ => "can_move",
    }
}

/// A trial, or a reset in the source, can leave offsets here that the source does not have.
fn surplus(group: &SourceGroup, outcome: Option<&Outcome>, ends: &Ends<'_>) -> Option<String> {
    let Outcome::Stored(own) = outcome? else { return None };
    let theirs =
        client::metadata::grouped(group.offsets.iter().flatten().map(|it| (&it.topic, ())));
    let (topic, _) = own.iter().find(|(topic, count)| {
        ends.contains_key(&**topic) && *count > theirs.get(topic).map_or(0, Vec::len)
    })?;
    Some(format!("it has offsets of {topic} only here: `group delete` here takes the source's"))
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
            let response = rpcs::OFFSETS.send(broker, home, &some).await;
            let silent =
                vec![Outcome::Failed("its coordinator here does not respond".to_owned()); count];
            outcomes.extend(numbers.into_iter().zip(response.unwrap_or(silent)));
        }
        outcomes
    };
    Ok(rt::join_all(by_home.into_iter().map(one)).await.concat())
}
