//! The topics of an image, under each of their keys. Pure.

use std::sync::Arc;

use imbl::OrdMap;

use crate::ids::{GroupId, TopicId};
use crate::image::{Partition, Topic};
use crate::tally::Tally;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Topics {
    pub by_name: OrdMap<Arc<str>, Arc<Topic>>,
    pub by_id: OrdMap<TopicId, Arc<Topic>>,
    /// One range for each run of partitions with consecutive groups, by its first.
    pub groups: OrdMap<GroupId, GroupRange>,
    /// Names that contain `.` or `_`, with every `.` replaced by `_`. Metrics use these names, so
    /// no two topics may have the same one.
    pub metric_names: OrdMap<Arc<str>, TopicId>,
    pub tally: Tally,
}

/// Groups `first .. first + count` are partitions `first_partition ..` of `topic`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct GroupRange {
    pub topic: Arc<Topic>,
    pub first_partition: u32,
    pub count: u32,
}

impl Topics {
    /// Inserts a topic, or replaces the old version of it.
    pub(crate) fn insert(&mut self, topic: Arc<Topic>) {
        let old = self.unlink(topic.id);
        self.tally.replace(old.as_ref().map(|(old, _)| &**old), Some(&topic));
        if let Some(name) = metric_name(&topic.name) {
            self.metric_names.insert(name, topic.id);
        }
        // Equal topics give equal ranges, whatever their history.
        let runs = topic.partitions.chunk_by(|one, next| one.group.next() == next.group);
        let counts = runs.map(|run| run.len() as u32).collect();
        self.link(topic, counts);
    }

    pub(crate) fn remove(&mut self, topic: &Topic) {
        self.tally.replace(Some(topic), None);
        if let Some(name) = metric_name(&topic.name) {
            self.metric_names.remove(&name);
        }
        self.unlink(topic.id);
    }

    /// Replaces one partition. The topic is copied only if an older image or the caller holds it.
    pub(crate) fn put_partition(&mut self, id: TopicId, number: usize, new: Partition) {
        let (mut topic, counts) = self.unlink(id).expect("the caller has found the topic");
        let old = &topic.partitions[number];
        assert_eq!(old.group, new.group, "the ranges stay valid");
        self.tally.count(old, topic.is_internal(), -1);
        self.tally.count(&new, topic.is_internal(), 1);
        Arc::make_mut(&mut topic).partitions[number] = new;
        self.link(topic, counts);
    }

    /// Takes a topic out of all maps that hold it. Returns it with the lengths of its ranges.
    fn unlink(&mut self, id: TopicId) -> Option<(Arc<Topic>, Vec<u32>)> {
        let topic = self.by_id.remove(&id)?;
        self.by_name.remove(&topic.name);
        let mut counts = Vec::new();
        let mut number = 0;
        while let Some(first) = topic.partitions.get(number) {
            let count = self.groups.remove(&first.group).map_or(1, |range| range.count);
            counts.push(count);
            number += count as usize;
        }
        Some((topic, counts))
    }

    fn link(&mut self, topic: Arc<Topic>, counts: Vec<u32>) {
        let mut first_partition = 0;
        for count in counts {
            let range = GroupRange { topic: topic.clone(), first_partition, count };
            self.groups.insert(topic.partitions[first_partition as usize].group, range);
            first_partition += count;
        }
        self.by_name.insert(topic.name.clone(), topic.clone());
        self.by_id.insert(topic.id, topic);
    }
}

/// The name that metrics show, if another topic name could result in the same one.
pub(super) fn metric_name(name: &str) -> Option<Arc<str>> {
    name.contains(['.', '_']).then(|| name.replace('.', "_").into())
}
