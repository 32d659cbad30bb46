//! Finds the topics in which two images differ, so that shards do work only for those.
//!
//! Images share the subtrees that have not changed, and a comparison skips those. Pure.

use std::sync::Arc;

use imbl::ordmap::DiffItem;

use crate::ids::GroupId;
use crate::image::{Image, Topic};

/// A topic that was created, changed or deleted. If it has both versions, they have the same id.
#[derive(Clone, Debug)]
pub struct TopicChange {
    pub old: Option<Arc<Topic>>,
    pub new: Option<Arc<Topic>>,
}

impl Image {
    /// The changes since `old`, by name.
    pub fn topics_changed_since(&self, old: &Image) -> Vec<TopicChange> {
        let mut changes = Vec::new();
        let mut add = |old: Option<&Arc<Topic>>, new: Option<&Arc<Topic>>| {
            changes.push(TopicChange { old: old.cloned(), new: new.cloned() });
        };
        for difference in old.topics.by_name.diff(&self.topics.by_name) {
            match difference {
                DiffItem::Add(_, new) => add(None, Some(new)),
                DiffItem::Remove(_, old) => add(Some(old), None),
                DiffItem::Update { old: (_, old), new: (_, new) } if old.id == new.id => {
                    add(Some(old), Some(new));
                }
                DiffItem::Update { old: (_, old), new: (_, new) } => {
                    add(Some(old), None);
                    add(None, Some(new));
                }
            }
        }
        changes
    }

    /// The topics whose first partition has this group or a later one. Groups only rise, so these
    /// include all topics that were created since it was [`Image::next_group`].
    pub fn topics_since(&self, group: GroupId) -> impl Iterator<Item = &Arc<Topic>> {
        let ranges = self.topics.groups.range(group..).map(|(_, range)| range);
        ranges.filter(|range| range.first_partition == 0).map(|range| &range.topic)
    }

    /// Whether the nodes have the same racks, states and configurations in both images.
    pub fn has_same_nodes(&self, other: &Image) -> bool {
        self.broker_configs_version == other.broker_configs_version
            && self.format_level == other.format_level
            && (&self.members, &self.brokers) == (&other.members, &other.brokers)
            && (&self.decommissioning, &self.replica_recovery)
                == (&other.decommissioning, &other.replica_recovery)
            && self.stops == other.stops
    }
}

impl TopicChange {
    /// The topic, if it was deleted.
    pub fn deleted(&self) -> Option<&Arc<Topic>> {
        self.old.as_ref().filter(|_| self.new.is_none())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use uuid::Uuid;

    use crate::{Command, NewTopic, NodeId, State, TopicId};

    /// Creates the topic with this number, or else deletes or reassigns it.
    fn change(state: &mut State, number: u16, deletes: bool) {
        let image = state.image();
        let name = number.to_string();
        let command = match image.topic(&name) {
            Some(topic) if deletes => Command::DeleteTopics { topics: vec![topic.id] },
            Some(topic) => Command::ReassignPartitions {
                partitions: vec![(topic.partitions[1].group, vec![NodeId(2)])],
            },
            None => {
                let id = TopicId(Uuid::from_u128(image.version().into()));
                let partitions = vec![vec![NodeId(1)]; 2];
                Command::CreateTopics {
                    topics: vec![NewTopic { id, name, partitions, configs: Vec::new() }],
                }
            }
        };
        drop(image);
        state.apply(command, 0).unwrap();
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(20))]

        /// Shards remove replicas by these changes. The trees here have three levels.
        #[test]
        fn the_changes_turn_one_image_into_the_next(
            steps in prop::collection::vec(prop::collection::vec((0..900_u16, any::<bool>()), 1..60), 60)
        ) {
            let mut state = State::new();
            for node in [NodeId(1), NodeId(2)] {
                let (node_uuid, endpoints) = (Uuid::max(), Vec::new());
                state.apply(Command::RegisterBroker { node, node_uuid, endpoints, rack: None }, 0).unwrap();
            }
            let mut known = BTreeMap::new();
            for step in steps {
                let old = state.image();
                step.into_iter().for_each(|(number, deletes)| change(&mut state, number, deletes));
                let new = state.image();
                let mut created = 0;
                for change in new.topics_changed_since(&old) {
                    assert_ne!(change.old, change.new);
                    created += usize::from(change.old.is_none());
                    let before = match change.new {
                        Some(topic) => known.insert(topic.name.clone(), topic),
                        None => known.remove(&change.old.as_ref().unwrap().name),
                    };
                    assert_eq!(before, change.old);
                }
                assert!(known.values().eq(new.topics()));
                assert_eq!(new.topics_since(old.next_group()).count(), created);
                for topic in new.topics() {
                    assert_eq!(new.partition_by_group(topic.partitions[1].group).unwrap().topic, topic);
                }
            }
        }
    }
}
