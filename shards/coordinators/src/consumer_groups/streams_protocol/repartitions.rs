//! The partition counts of the repartition topics of a valid topology. Pure.
//!
//! A topic is *fixed* if the topology gives its count, and otherwise *flexible*. New topics get the
//! counts that Kafka 4.4 gives them, so that an application can migrate with its state.
//! The steps are [`derive`], [`keep_existing`] and [`copartition`], in this order.

use std::collections::{BTreeMap, BTreeSet};

use super::{StreamsError, Subtopology, TopicInfo};
use crate::consumer_groups::consumer_protocol::Catalog;

pub(super) type Counts<'a> = BTreeMap<&'a str, i32>;

/// Adds the repartition topics to the counts of the source topics.
///
/// Subtopologies are visited in rounds. A flexible topic gets the largest known count of its
/// writer's inputs, in the first round in which one is known.
pub(super) fn derive<'a>(
    all: &'a [Subtopology],
    counts: &mut Counts<'a>,
) -> Result<(), StreamsError> {
    counts.extend(fixed_topics(all).map(|it| (it.name.as_str(), it.partitions)));
    let ordered = in_hash_map_order(all);
    let mut readers = BTreeMap::new();
    let mut due = BTreeSet::new();
    for (place, subtopology) in ordered.iter().enumerate() {
        readers.extend(flexible_inputs(subtopology).map(|name| (name, place)));
        due.extend((largest_input(subtopology, counts) > 0).then_some((0, place)));
    }
    let mut visited = BTreeSet::new();
    while let Some((round, writer)) = due.pop_first() {
        if !visited.insert(writer) {
            continue;
        }
        let count = largest_input(ordered[writer], counts);
        for name in &ordered[writer].repartition_sink_topics {
            let Some(reader) = readers.remove(name.as_str()) else { continue };
            counts.insert(name, count);
            due.insert((round + usize::from(reader < writer), reader));
        }
    }
    readers.keys().next().map_or(Ok(()), |name| {
        let text = format!(
            "The partition count of repartition topic {name:.255} follows from no source topic."
        );
        Err(StreamsError::InvalidTopology(text))
    })
}

/// The classic protocol and other releases visit subtopologies in other orders. So a flexible topic
/// that exists may have the count of any source topic or fixed topic.
pub(super) fn keep_existing<'a>(
    all: &'a [Subtopology],
    catalog: &dyn Catalog,
    counts: &mut Counts<'a>,
) {
    let possible = BTreeSet::from_iter(counts.values().copied());
    let names = all.iter().flat_map(flexible_inputs);
    let existing = names.filter_map(|name| Some((name, catalog.topic(name)?.1)));
    counts.extend(existing.filter(|(_, count)| possible.contains(count)));
}

/// Gives the flexible topics of each copartition group the count of its other topics. The error is
/// the detail of a status.
pub(super) fn copartition<'a>(
    all: &'a [Subtopology],
    catalog: &dyn Catalog,
    counts: &mut Counts<'a>,
) -> Result<(), String> {
    // In Kafka, fixed topics also decide for groups to which they do not belong.
    let fixed_counts = BTreeSet::from_iter(fixed_topics(all).map(|it| it.partitions));
    let only_fixed_count = fixed_counts.first().copied().filter(|_| fixed_counts.len() == 1);
    for subtopology in all {
        for group in &subtopology.copartition_groups {
            let sources = select(&subtopology.source_topics, &group.source_topics);
            let (fixed, flexible): (Vec<_>, Vec<_>) =
                select(&subtopology.repartition_source_topics, &group.repartition_source_topics)
                    .partition(|it| it.partitions > 0);
            let names = || flexible.iter().map(|it| it.name.as_str());
            let common = same_count(sources.chain(fixed.iter().map(|it| &it.name)), counts)?
                .or_else(|| names().filter_map(|name| Some(catalog.topic(name)?.1)).max())
                .or(only_fixed_count)
                .or_else(|| names().map(|name| counts[name]).max());
            counts.extend(names().filter_map(|name| Some((name, common?))));
        }
    }
    Ok(())
}

pub(super) fn largest_input(subtopology: &Subtopology, counts: &Counts<'_>) -> i32 {
    subtopology.inputs().filter_map(|name| counts.get(name.as_str())).max().copied().unwrap_or(0)
}

fn same_count<'a>(
    names: impl Iterator<Item = &'a String>,
    counts: &Counts<'_>,
) -> Result<Option<i32>, String> {
    let mut topics = names.map(|name| (name, counts[name.as_str()]));
    let Some((first, count)) = topics.next() else { return Ok(None) };
    match topics.find(|(_, other_count)| *other_count != count) {
        None => Ok(Some(count)),
        Some((other, other_count)) => Err(format!(
            "Following topics do not have the same number of partitions: \
             [{{{first}={count}, {other}={other_count}}}]"
        )),
    }
}

/// Kafka visits subtopologies in the order of a `java.util.HashMap` whose keys are their ids.
fn in_hash_map_order(all: &[Subtopology]) -> Vec<&Subtopology> {
    let buckets = (all.len() * 4).div_ceil(3).next_power_of_two().max(16);
    let mut ordered = Vec::from_iter(all);
    ordered.sort_by_cached_key(|it| {
        let units = it.id.encode_utf16();
        let hash = units.fold(0_u32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
        (hash ^ (hash >> 16)) as usize % buckets
    });
    ordered
}

fn fixed_topics(all: &[Subtopology]) -> impl Iterator<Item = &TopicInfo> {
    all.iter().flat_map(|it| &it.repartition_source_topics).filter(|it| it.partitions > 0)
}

fn flexible_inputs(subtopology: &Subtopology) -> impl Iterator<Item = &str> {
    let topics = subtopology.repartition_source_topics.iter();
    topics.filter(|it| it.partitions <= 0).map(|it| it.name.as_str())
}

fn select<'a, T>(items: &'a [T], indexes: &'a [i16]) -> impl Iterator<Item = &'a T> {
    indexes.iter().filter_map(|index| items.get(*index as usize))
}
