//! What the partitions hold in which a group has no commit, although it reads their topic. On shard 0.
//!
//! Its consumers begin there as their `auto.offset.reset` says, which no broker knows. So these records
//! may be lag. Each topic is measured once, however many groups read it.

use std::collections::{BTreeMap, BTreeSet};

use rt::Yielder;
use shards::coordinators::consumer_groups::overview::Overview;
use shards::metadata::Image;

use super::positions::{self, Asked};
use crate::Console;

/// By topic.
pub(super) struct Uncommitted(BTreeMap<String, Sizes>);

struct Sizes {
    partitions: Vec<Held>,
    all: Held,
}

/// Of some partitions.
#[derive(Clone, Copy, Default)]
pub(super) struct Held {
    /// It counts offsets.
    pub records: i64,
    /// The number of those that have not responded.
    pub silent: usize,
}

impl Uncommitted {
    pub(super) async fn measure(console: &Console, image: &Image, groups: &[Overview]) -> Self {
        let mut names = BTreeSet::new();
        let mut yielder = Yielder::in_background(console.shard());
        for (name, offsets) in groups.iter().flat_map(topics_of) {
            let count = image.topic(name).map_or(0, |it| it.partitions.len());
            names.extend((committed(offsets).count() < count).then_some(name));
            yielder.step().await;
        }
        let topics = Vec::from_iter(names.into_iter().filter_map(|name| image.topic(name)));
        let partitions = topics.iter().flat_map(|topic| topic.partitions.iter());
        let asked = Vec::from_iter(partitions.map(|it| Asked::from(it.group)));
        let mut found = positions::at_leaders(console, &asked).await.0.into_iter().map(|it| Held {
            records: it.map_or(0, |it| it.lag(0)),
            silent: usize::from(it.is_none()),
        });
        let mut sizes = BTreeMap::new();
        for topic in topics {
            let partitions = Vec::from_iter(found.by_ref().take(topic.partitions.len()));
            let all = sum(partitions.iter());
            sizes.insert(topic.name.to_string(), Sizes { partitions, all });
        }
        Uncommitted(sizes)
    }

    /// `offsets` are those of a group in this topic.
    pub(super) fn of(&self, topic: &str, offsets: &[(i32, i64)]) -> Held {
        let Some(Sizes { partitions, all }) = self.0.get(topic) else { return Held::default() };
        let known = sum(committed(offsets).filter_map(|number| partitions.get(number)));
        Held { records: all.records - known.records, silent: all.silent - known.silent }
    }
}

/// The topics to which a group with commits subscribes, and in which it has none.
pub(super) fn unread(group: &Overview) -> impl Iterator<Item = &String> {
    let committed = BTreeSet::from_iter(group.offsets.iter().map(|(name, _)| name));
    group.subscribed.iter().filter(move |it| !committed.is_empty() && !committed.contains(it))
}

fn topics_of(group: &Overview) -> impl Iterator<Item = (&String, &[(i32, i64)])> {
    let committed = group.offsets.iter().map(|(name, offsets)| (name, &offsets[..]));
    committed.chain(unread(group).map(|name| (name, &[][..])))
}

fn committed(offsets: &[(i32, i64)]) -> impl Iterator<Item = usize> {
    offsets.iter().filter(|(_, offset)| *offset >= 0).map(|(number, _)| *number as usize)
}

fn sum<'a>(parts: impl Iterator<Item = &'a Held>) -> Held {
    parts.fold(Held::default(), |sum, it| Held {
        records: sum.records.saturating_add(it.records),
        silent: sum.silent + it.silent,
    })
}
