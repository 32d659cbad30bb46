//! Derives the tasks and the internal topics of a valid topology from the partition counts of its source topics. Pure.

use std::collections::BTreeMap;

use kafka_protocol::messages::streams_group_heartbeat_response::Status;

use super::repartitions::{self, largest_input, Counts};
use super::status::{
    INCORRECTLY_PARTITIONED_TOPICS, MISSING_INTERNAL_TOPICS, MISSING_SOURCE_TOPICS,
};
use super::{status_with, StreamsError, TopicInfo, Topology, TASKS_MAX};
use crate::consumer_groups::consumer_protocol::Catalog;

/// A status names at most this many topics.
const NAMES_MAX: usize = 3;

#[derive(Debug, Default, PartialEq)]
pub(super) struct Layout {
    /// Why the group has no tasks.
    pub status: Option<Status>,
    /// The number of tasks of each subtopology. Empty with a status.
    pub tasks: Vec<i32>,
    /// The partition counts of all topics. Empty if they cannot be derived.
    pub counts: BTreeMap<String, i32>,
    pub missing: Vec<TopicInfo>,
}

impl Layout {
    pub(crate) fn of(topology: &Topology, catalog: &dyn Catalog) -> Result<Layout, StreamsError> {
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
        repartitions::derive(all, &mut counts)?;
        repartitions::keep_existing(all, catalog, &mut counts);
        if let Err(detail) = repartitions::copartition(all, catalog, &mut counts) {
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
    Layout { status: Some(status_with(code, detail)), ..Layout::default() }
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
