//! Derives the tasks and the internal topics of a valid topology from the partition counts of its source topics. Pure.

use std::collections::BTreeMap;

use net::streams::status::{
    INCORRECTLY_PARTITIONED_TOPICS, MISSING_INTERNAL_TOPICS, MISSING_SOURCE_TOPICS,
};
use net::streams::{Status, Subtopology, TopicInfo, Topology};

use super::{StreamsError, TASKS_MAX};
use crate::consumer_groups::consumer_protocol::Catalog;

/// A status names at most this many topics.
const NAMES_MAX: usize = 3;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Layout {
    /// Why the group has no tasks.
    pub status: Option<Status>,
    /// The number of tasks of each subtopology. Empty with a status.
    pub tasks: Vec<i32>,
    /// The partition counts of all topics. Empty if they cannot be derived.
    pub counts: BTreeMap<String, i32>,
    pub missing: Vec<TopicInfo>,
}

type Counts<'a> = BTreeMap<&'a str, i32>;

impl Layout {
    pub fn of(topology: &Topology, catalog: &dyn Catalog) -> Result<Layout, StreamsError> {
        let (all, existing) =
            (&topology.subtopologies, |name: &str| catalog.topic(name).map(|(_, count)| count));
        let sources = || all.iter().flat_map(|it| &it.source_topics);
        let absent = Vec::from_iter(sources().filter(|name| existing(name).is_none()));
        if !absent.is_empty() {
            return Ok(not_ready(
                MISSING_SOURCE_TOPICS,
                format!("Source topics {} are missing.", listed(absent)),
            ));
        }
        let mut counts =
            Counts::from_iter(sources().filter_map(|name| Some((name.as_str(), existing(name)?))));
        derive_repartitions(all, &mut counts)?;
        if let Err(detail) = all.iter().try_for_each(|it| copartition(it, &mut counts)) {
            return Ok(not_ready(INCORRECTLY_PARTITIONED_TOPICS, detail));
        }
        let tasks = Vec::from_iter(all.iter().map(|it| largest_input(it, &counts)));
        if tasks.iter().copied().map(i64::from).sum::<i64>() > TASKS_MAX {
            let text =
                format!("A topology can have at most {TASKS_MAX} tasks. Split the application.");
            return Err(StreamsError::InvalidTopology(text));
        }
        let mut internal = BTreeMap::new();
        for (it, tasks) in all.iter().zip(&tasks) {
            for changelog in &it.state_changelog_topics {
                let count = counts.entry(&changelog.name).or_default();
                *count = (*count).max(*tasks);
            }
            internal.extend(
                it.state_changelog_topics
                    .iter()
                    .chain(&it.repartition_source_topics)
                    .map(|it| (&it.name, it)),
            );
        }
        let mut missing = Vec::new();
        for (name, topic) in internal {
            match (existing(name), counts[name.as_str()]) {
                (None, partitions) => missing.push(TopicInfo { partitions, ..topic.clone() }),
                (Some(found), expected) if found != expected => {
                    let detail = format!(
                        "Existing topic {name} has different number of partitions: expected {expected}, found {found}"
                    );
                    return Ok(not_ready(INCORRECTLY_PARTITIONED_TOPICS, detail));
                }
                (Some(_), _) => {}
            }
        }
        let counts = counts.into_iter().map(|(name, count)| (name.to_owned(), count)).collect();
        if missing.is_empty() {
            return Ok(Layout { status: None, tasks, counts, missing });
        }
        let detail = format!(
            "Internal topics are missing: {}",
            listed(missing.iter().map(|it| &it.name).collect())
        );
        Ok(Layout { counts, missing, ..not_ready(MISSING_INTERNAL_TOPICS, detail) })
    }
}

fn not_ready(code: i8, detail: String) -> Layout {
    Layout { status: Some(Status { code, detail }), ..Layout::default() }
}

fn listed(mut names: Vec<&String>) -> String {
    names.sort();
    let first =
        Vec::from_iter(names.iter().take(NAMES_MAX).map(|name| format!("{name:.255}"))).join(", ");
    match names.len().saturating_sub(NAMES_MAX) {
        0 => first,
        more => format!("{first} and {more} additional topics"),
    }
}

fn largest_input(subtopology: &Subtopology, counts: &Counts<'_>) -> i32 {
    subtopology.inputs().filter_map(|name| counts.get(name.as_str())).max().copied().unwrap_or(0)
}

/// A repartition topic without a fixed count gets that of the largest input upstream. Large counts spread first, so each
/// subtopology is visited once, also in a cycle.
fn derive_repartitions<'a>(
    all: &'a [Subtopology],
    counts: &mut Counts<'a>,
) -> Result<(), StreamsError> {
    let mut flexible = BTreeMap::new();
    for (reader, it) in all.iter().enumerate() {
        for topic in &it.repartition_source_topics {
            match topic.partitions {
                ..=0 => drop(flexible.insert(topic.name.as_str(), reader)),
                fixed => drop(counts.insert(&topic.name, fixed)),
            }
        }
    }
    let mut due = Vec::from_iter(all.iter().map(|it| largest_input(it, counts)).zip(0..));
    due.retain(|(count, _)| *count > 0);
    due.sort_unstable();
    let mut is_visited = vec![false; all.len()];
    while let Some((count, writer)) = due.pop() {
        if !std::mem::replace(&mut is_visited[writer], true) {
            for name in &all[writer].repartition_sink_topics {
                let Some(reader) = flexible.remove(name.as_str()) else { continue };
                counts.insert(name, count);
                due.push((count, reader));
            }
        }
    }
    flexible.keys().next().map_or(Ok(()), |name| {
        let text = format!(
            "The partition count of repartition topic {name:.255} follows from no source topic."
        );
        Err(StreamsError::InvalidTopology(text))
    })
}

/// Gives the repartition topics of each copartition group the count of its other topics.
fn copartition<'a>(subtopology: &'a Subtopology, counts: &mut Counts<'a>) -> Result<(), String> {
    for group in &subtopology.copartition_groups {
        let sources =
            group.source_topics.iter().filter_map(|at| subtopology.source_topics.get(*at as usize));
        let internal = group.repartition_source_topics.iter();
        let internal =
            internal.filter_map(|at| subtopology.repartition_source_topics.get(*at as usize));
        let (fixed, flexible): (Vec<_>, Vec<_>) = internal.partition(|it| it.partitions > 0);
        let given = Vec::from_iter(sources.chain(fixed.iter().map(|it| &it.name)));
        let count = |name: &String| counts[name.as_str()];
        let common = given
            .first()
            .map(|name| count(name))
            .or_else(|| flexible.iter().map(|it| count(&it.name)).max());
        if let Some(other) = given.iter().find(|name| Some(count(name)) != common) {
            let (first, a, b) = (given[0], count(given[0]), count(other));
            return Err(format!("Following topics do not have the same number of partitions: [{{{first}={a}, {other}={b}}}]"));
        }
        counts.extend(flexible.iter().filter_map(|it| Some((it.name.as_str(), common?))));
    }
    Ok(())
}
