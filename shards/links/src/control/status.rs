//! Describes a link from what the controller has seen. The command, the metrics and the health check all use this.

use std::time::Duration;

use shards::metadata::{Image, Link, Mirror, Stage};
use shards::Broker;

use super::watch::PROMOTED_INTERVAL_MAX;
use super::{acls, losses, reports_of, Ends, Seen, View};
use crate::documents::{Filter, LinkStatus, MirrorStatus, PartitionStatus, Skipped};

/// A shorter failure of the source is no problem.
const FAILURE_SHOWN_AFTER: Duration = Duration::from_secs(5);
/// In measurements, which are at least a second apart.
const STALLED_AFTER: u32 = 60;
const UNWATCHED_AFTER: u32 = 10;
/// The source's ends count for this long. With less, a node that hangs here would hide the lag,
/// because a measurement waits up to six seconds for its reports.
const ENDS_AGE_MAX: Duration = Duration::from_secs(10);

/// `None` if the link was deleted.
pub(crate) fn of(broker: &Broker, view: &View) -> Option<LinkStatus> {
    let (image, seen) = (broker.image(), view.seen.borrow());
    let link = image.links().by_name.get(&view.name)?;
    let mut mirrors = Vec::from_iter(
        image.links().of(&view.name).map(|it| of_mirror(broker, &image, &seen, (link, it))),
    );
    mirrors.sort_by(|a, b| a.topic.cmp(&b.topic));
    let skipped = seen
        .skipped
        .iter()
        .map(|(topic, why)| Skipped { topic: topic.clone(), reason: why.clone() });
    let lasts =
        |(since, _): &&(rt::Instant, String)| *since + FAILURE_SHOWN_AFTER <= broker.shard().now();
    let failure =
        seen.failure.as_ref().filter(|_| !link.is_paused).filter(lasts).map(|(_, why)| why.clone());
    let of_mirrors = || {
        mirrors.iter().find_map(|it| Some(format!("topic {}: {}", it.topic, it.problem.as_ref()?)))
    };
    let of_skipped = || {
        seen.skipped
            .first_key_value()
            .map(|(topic, why)| format!("topic {topic} is not copied: {why}"))
    };
    let of_groups = || {
        seen.groups
            .values()
            .find_map(|it| Some(format!("group {:.200}: {}", it.group, it.problem.as_ref()?)))
    };
    let unchecked = image.links().of(&view.name).find_map(|it| unchecked(broker, &seen, it));
    Some(LinkStatus {
        name: view.name.to_string(),
        source_cluster_id: link.source_cluster.clone(),
        paused: link.is_paused,
        topic_filter: Filter {
            include: link.topics.clone(),
            exclude: link.excluded_topics.clone(),
        },
        group_filter: Filter {
            include: link.groups.clone(),
            exclude: link.excluded_groups.clone(),
        },
        bytes_per_second: link.bytes_per_second,
        problem: failure
            .or_else(of_mirrors)
            .or_else(of_skipped)
            .or_else(of_groups)
            .or_else(|| paused_after_promotion(&image, &view.name, link))
            .map(|it| net::text::line(&it).into_owned()),
        skipped: skipped.collect(),
        groups: seen.groups.values().cloned().collect(),
        warnings: seen
            .warnings
            .iter()
            .chain(seen.acls.iter().flat_map(|it| &it.1))
            .cloned()
            .chain(unchecked)
            .collect(),
        syncs_acls: acls::are_synced(&image, &view.name),
        mirrors,
    })
}

pub(super) fn may_lack_tombstones(broker: &Broker, seen: &Seen, mirror: &Mirror) -> bool {
    seen.sources
        .get(&mirror.topic)
        .unwrap_or(&Ends::new(mirror))
        .may_lack_tombstones(broker, mirror)
}

fn of_mirror(
    broker: &Broker,
    image: &Image,
    seen: &Seen,
    (link, mirror): (&Link, &Mirror),
) -> MirrorStatus {
    let (source, reports) =
        (seen.sources.get(&mirror.topic), reports_of(image, mirror, &seen.reports));
    let source_ends =
        source.filter(|_| mirror.stage != Stage::Refused).map_or(&[][..], |it| &it.offsets);
    let partition = |number: usize| {
        let report = reports.get(number).copied().flatten();
        let end = match number < reports.len().max(mirror.ends.len()) {
            _ if source.is_some_and(|it| it.recreated.is_some()) => Some(0),
            true => mirror.ends.get(number).copied().or(report.map(|it| it.end)),
            false => Some(0),
        };
        let open_transactions = report.map_or(Vec::new(), |it| it.open.clone());
        PartitionStatus {
            partition: number as i32,
            end,
            source_end: source_ends.get(number).copied().flatten(),
            open_transactions,
        }
    };
    let mut details = Vec::from_iter((0..reports.len().max(source_ends.len())).map(partition));
    let lag_of = |it: &PartitionStatus| Some(it.source_end?.saturating_sub(it.end?).max(0));
    let lag = details.iter().try_fold(0, |sum: i64, it| Some(sum.saturating_add(lag_of(it)?)));
    details.retain(|it| lag_of(it).is_some_and(|lag| lag > 0) || !it.open_transactions.is_empty());
    let loss = losses::unacknowledged(broker, seen, mirror);
    let loss = loss.map(|it| format!("{it}. `link acknowledge {}` accepts that", mirror.link));
    let of_leaders = || reports.iter().find_map(|it| it.as_ref()?.problem.clone());
    let of_copying = || {
        of_leaders()
            .or_else(|| seen.outdated.get(&mirror.topic).cloned())
            .or_else(|| stall(source.filter(|_| !link.is_paused)?, seen.waiting))
            .filter(|_| mirror.stage.is_mirror())
    };
    let synced_ms = source.map_or(mirror.synced_ms, |it| it.synced_ms);
    let is_current = !link.is_paused
        && source
            .is_some_and(|it| it.failure.is_none() && is_recent(broker, seen, it, ENDS_AGE_MAX));
    let last_known_lag = lag.filter(|_| mirror.stage.is_mirror());
    MirrorStatus {
        topic: mirror.name.to_string(),
        state: state(link, mirror).to_owned(),
        partitions: reports.len(),
        lag: last_known_lag.filter(|_| is_current),
        last_known_lag,
        lag_seconds: mirror
            .stage
            .is_mirror()
            .then(|| (broker.shard().wall_ms() - synced_ms).max(0) / 1000),
        may_lack_tombstones: may_lack_tombstones(broker, seen, mirror),
        problem: mirror
            .stopped
            .clone()
            .filter(|_| mirror.stage != Stage::Promoted)
            .or(loss)
            .or_else(of_copying)
            .or_else(|| unwatched(source, mirror)),
        details,
    }
}

/// Whether the ends were measured within this time, and the link has not begun to fail since.
fn is_recent(broker: &Broker, seen: &Seen, ends: &Ends, age_max: Duration) -> bool {
    ends.still.is_some_and(|(asked, _)| {
        broker.shard().now() <= asked + age_max
            && seen.failure.as_ref().is_none_or(|(since, _)| *since <= asked)
    })
}

/// Covers the time until a failure counts as a problem, and a new controller's first measurement.
fn unchecked(broker: &Broker, seen: &Seen, mirror: &Mirror) -> Option<String> {
    let age_max = PROMOTED_INTERVAL_MAX + ENDS_AGE_MAX;
    // `unwatched` reports the failure of a single topic.
    let is_checked = |it: &Ends| it.failure.is_some() || is_recent(broker, seen, it, age_max);
    (mirror.stage == Stage::Promoted && !seen.sources.get(&mirror.topic).is_some_and(is_checked))
        .then(|| "the source has not been checked for recent writes to promoted topics".to_owned())
}

fn paused_after_promotion(image: &Image, name: &str, link: &Link) -> Option<String> {
    let why = "it is paused, so the source is not checked for records that promoted topics lack";
    (link.is_paused && acls::has_promoted(image, name))
        .then(|| format!("{why}: run `link resume {name}`"))
}

fn unwatched(source: Option<&Ends>, mirror: &Mirror) -> Option<String> {
    let source =
        source.filter(|it| mirror.stage == Stage::Promoted && it.failures >= UNWATCHED_AFTER)?;
    Some(format!("writes in the source would not be noticed: {}", source.failure.as_ref()?))
}

/// Partitions are served round-robin, so each one that waits too adds a second.
fn stall(source: &Ends, waiting: u32) -> Option<String> {
    let number = source.stalls.iter().position(|it| it.1 >= STALLED_AFTER + waiting)?;
    Some(match source.stalls[number].0 {
        None => format!("partition {number} has had no leader here for over a minute"),
        Some(end) => format!("partition {number} has stayed at offset {end} for over a minute: check the source's quotas, and --rate"),
    })
}

fn state(link: &Link, mirror: &Mirror) -> &'static str {
    match mirror.stage {
        Stage::Adopting => "adopting",
        Stage::Refused => "refused",
        Stage::Diverged => "diverged",
        Stage::Following if mirror.stopped.is_some() => "stopped",
        Stage::Following if link.is_paused => "paused",
        Stage::Following => "following",
        Stage::Halted | Stage::Forced | Stage::Closing => "promoting",
        Stage::Promoted => "promoted",
    }
}
