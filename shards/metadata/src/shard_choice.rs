//! The shards on which new partitions begin. Part of the state machine of `__meta`; pure.
//!
//! A partition's shard is its group modulo the number of shards, on every node. So the choice is
//! made by skipping group ids, and nothing else has to know of it. A node with another number of
//! shards than the proposer distributes the same groups in another way, which is slower but correct.

use wal::Fields;

use super::codec::{DecodeError, Writer};
use super::ids::GroupId;

/// The shards for the partitions of a `CreateTopics` or `CreatePartitions` command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardChoice {
    /// The proposer's number of shards, at most [`ShardChoice::SHARDS_MAX`].
    pub shards: u16,
    /// For each topic of the command, the shard of each new partition. A partition without one gets the next group.
    pub topics: Vec<Vec<u16>>,
}

impl ShardChoice {
    /// Limits how many group ids one partition can skip.
    pub const SHARDS_MAX: u16 = 1024;

    /// The choice for the topic at this place in the command.
    pub(super) fn of_topic(&self, place: usize) -> Chosen<'_> {
        let partitions = self.topics.get(place).map_or(&[][..], Vec::as_slice);
        Chosen { shards: self.shards, partitions }
    }

    pub(super) fn write(&self, w: &mut Writer) {
        w.u16(self.shards);
        w.list(&self.topics, |w, partitions| w.list(partitions, |w, shard| w.u16(*shard)));
    }

    pub(super) fn read(r: &mut Fields<'_>) -> Result<ShardChoice, DecodeError> {
        let (shards, topics) = (r.u16()?, r.list(|r| r.list(Fields::u16))?);
        match shards <= Self::SHARDS_MAX && topics.iter().flatten().all(|shard| *shard < shards) {
            true => Ok(ShardChoice { shards, topics }),
            false => Err(DecodeError::Contradiction("a chosen shard does not exist")),
        }
    }
}

/// The shards for the new partitions of one topic.
#[derive(Clone, Copy, Default)]
pub(super) struct Chosen<'a> {
    shards: u16,
    partitions: &'a [u16],
}

impl Chosen<'_> {
    /// The first group from `next` on that is on the shard of the new partition at this place.
    pub(crate) fn group(self, place: usize, next: GroupId) -> GroupId {
        let Some(shard) = self.partitions.get(place) else { return next };
        let shards = u64::from(self.shards.max(1));
        GroupId(next.0 + (u64::from(*shard) + shards - next.0 % shards) % shards)
    }
}
