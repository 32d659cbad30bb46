//! The catalog: all that the bucket holds as of one restore point. It is immutable, and each restore point makes a new one. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::TopicId;

use crate::format::{
    Changes, Deleted, FormatError, PartitionState, Reference, Summary, TopicChanges,
};

/// Of the deleted topics, only the last ones are listed. The others can still be restored by time.
const DELETED_MAX: usize = 1000;

/// A topic and the number of one of its partitions.
pub type PartitionKey = (TopicId, i32);

/// The default is the catalog of a prefix without restore points.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog {
    pub summary: Summary,
    /// The checksum of the restore point. 0 if that cannot be read, and the contents are those of an earlier one.
    pub crc: u32,
    pub metadata: Option<Reference>,
    /// Those that a partition may need, oldest first.
    pub packs: Vec<Reference>,
    pub topics: BTreeMap<TopicId, Arc<Topic>>,
    /// Oldest first.
    pub deleted: Vec<Deleted>,
    pub adoptions: Vec<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topic {
    pub name: String,
    pub partitions: Vec<PartitionState>,
}

impl Topic {
    /// About the size of its batches.
    pub fn bytes(&self) -> u64 {
        self.partitions.iter().map(|it| it.segments_bytes + it.packed_bytes).sum()
    }
}

impl Catalog {
    pub fn number(&self) -> u64 {
        self.summary.number
    }

    pub fn partition(&self, (topic, number): PartitionKey) -> Option<&PartitionState> {
        self.topics.get(&topic)?.partitions.get(usize::try_from(number).ok()?)
    }

    pub fn partitions(&self) -> impl Iterator<Item = (PartitionKey, &PartitionState)> {
        let topics = self.topics.iter();
        topics.flat_map(|(id, topic)| {
            (0..).zip(&topic.partitions).map(|(number, state)| ((*id, number), state))
        })
    }

    /// Whether the next restore point must be a full one.
    pub fn is_broken(&self) -> bool {
        self.crc == 0
    }

    /// Applies the next restore point, or any full one. After an error this catalog must not be used.
    pub(crate) fn apply(
        &mut self,
        summary: Summary,
        changes: Changes,
        crc: u32,
    ) -> Result<(), FormatError> {
        if summary.is_full() {
            *self = Catalog::default();
        } else if summary.number != self.number() + 1 || summary.previous_crc != self.crc {
            return Err(FormatError::Contradiction("it does not follow the point before it"));
        }
        (self.summary, self.crc) = (summary, crc);
        self.change(changes)
    }

    pub(crate) fn change(&mut self, changes: Changes) -> Result<(), FormatError> {
        self.metadata = changes.metadata.or(self.metadata);
        self.packs.extend(changes.packs);
        changes.removed.iter().for_each(|id| drop(self.topics.remove(id)));
        for TopicChanges { id, name, partitions } in changes.topics {
            let topic = Arc::make_mut(self.topics.entry(id).or_default());
            topic.name = name;
            for (number, state) in partitions {
                if number as usize == topic.partitions.len() {
                    topic.partitions.push(state);
                }
                let known = topic.partitions.get_mut(number as usize);
                *known.ok_or(FormatError::Contradiction("it skips a partition"))? = state;
            }
        }
        self.deleted.extend(changes.deleted);
        self.adoptions.extend(changes.adoptions);
        self.forget_unneeded();
        Ok(())
    }

    fn forget_unneeded(&mut self) {
        let packed = self.partitions().filter(|(_, it)| it.segments_end < it.end);
        let since = packed.map(|(_, it)| it.packed_since).min().unwrap_or(u64::MAX);
        self.packs.retain(|pack| pack.born >= since);
        let oldest = self.summary.oldest;
        self.adoptions.retain(|number| *number > oldest);
        self.deleted.retain(|it| it.point >= oldest);
        self.deleted.drain(..self.deleted.len().saturating_sub(DELETED_MAX));
    }

    /// The changes that make this catalog from an empty one.
    pub fn as_changes(&self) -> Changes {
        let topic = |(id, topic): (&TopicId, &Arc<Topic>)| TopicChanges {
            id: *id,
            name: topic.name.clone(),
            partitions: (0..).zip(topic.partitions.iter().copied()).collect(),
        };
        Changes {
            metadata: self.metadata,
            packs: self.packs.clone(),
            topics: self.topics.iter().map(topic).collect(),
            removed: Vec::new(),
            deleted: self.deleted.clone(),
            adoptions: self.adoptions.clone(),
        }
    }
}
