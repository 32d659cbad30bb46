//! Stores copied offsets, on the shard that coordinates their groups.
//!
//! Copying goes on after a promotion, so a group that moves late continues where it has stopped.

use serde::{Deserialize, Serialize};
use shards::coordinators::consumer_groups::copies::CopiedOffset;
use shards::coordinators::consumer_groups::types::{CommittedOffset, GroupError};
use shards::metadata::{Image, Mirror};
use shards::partition::PartitionRef;
use shards::Broker;

#[derive(Serialize, Deserialize)]
pub(crate) struct Copy {
    pub group: String,
    pub is_share: bool,
    /// The controller knows [`Outcome::Behind`].
    #[serde(default)]
    pub compares: bool,
    /// The controller asks for [`Outcome::Stored`].
    #[serde(default)]
    pub counts: bool,
    pub positions: Vec<Position>,
}

/// A committed offset, or the start offset of a share group.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Position {
    pub topic: String,
    /// Of the mirror. A copy that was delayed must not replace the last one before a promotion.
    pub attempt: u64,
    pub partition: i32,
    pub offset: i64,
    pub metadata: String,
}

/// Of several for one group, the greatest counts.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Outcome {
    Taken,
    /// The same, with the number of offsets that the group has here for each topic.
    Stored(Vec<(String, usize)>),
    /// The group has members or offsets of its own here.
    InUse,
    /// The same, and one of its offsets here is missing or lower.
    Behind,
    Failed(String),
}

pub(crate) async fn respond(
    broker: &Broker,
    partition: &PartitionRef,
    copies: Vec<Copy>,
) -> Vec<Outcome> {
    let home = partition.borrow().identity().partition;
    let one = async |copy: Copy| match store(broker, home, &copy).await {
        Ok(true) if copy.counts => {
            let topics = own_offsets(broker, home, &copy).into_iter();
            Outcome::Stored(topics.map(|(topic, offsets)| (topic, offsets.len())).collect())
        }
        Ok(true) => Outcome::Taken,
        Ok(false) | Err(GroupError::NonEmptyGroup)
            if copy.compares && is_behind(broker, home, &copy) =>
        {
            Outcome::Behind
        }
        Ok(false) | Err(GroupError::NonEmptyGroup) => Outcome::InUse,
        Err(GroupError::GroupIdNotFound) => Outcome::Failed(
            "a group of another type has its name here: delete that one, or exclude it".to_owned(),
        ),
        Err(error) => Outcome::Failed(format!("its coordinator here refuses: {error}")),
    };
    rt::join_all(copies.into_iter().map(one)).await
}

fn own_offsets(broker: &Broker, home: i32, copy: &Copy) -> Vec<(String, Vec<(i32, i64)>)> {
    let group = broker.coordinators().portrait(home, &copy.group).ok().flatten();
    group.map(|it| it.overview.offsets).unwrap_or_default()
}

fn is_behind(broker: &Broker, home: i32, copy: &Copy) -> bool {
    let topics = own_offsets(broker, home, copy);
    copy.positions.iter().any(|position| {
        let mut offsets = topics.iter().filter(|it| it.0 == position.topic).flat_map(|it| &it.1);
        offsets.find(|it| it.0 == position.partition).map_or(0, |it| it.1) < position.offset
    })
}

fn mirror_of<'a>(image: &'a Image, position: &Position) -> Result<&'a Mirror, GroupError> {
    let mirror =
        image.topic(&position.topic).and_then(|topic| image.links().mirrors.get(&topic.id));
    mirror
        .filter(|it| it.attempt == position.attempt)
        .map(|it| &**it)
        .ok_or(GroupError::CoordinatorLoadInProgress)
}

async fn store(
    broker: &Broker,
    home: i32,
    Copy { group, is_share, positions, .. }: &Copy,
) -> Result<bool, GroupError> {
    let image = broker.image();
    let copy = |position: Position| {
        let mirror = mirror_of(&image, &position)?;
        let Position { topic, partition, offset, metadata, .. } = position;
        let (topic_id, metadata) = (Some(mirror.topic.0), Some(metadata));
        let offset =
            CommittedOffset { topic, topic_id, partition, offset, leader_epoch: -1, metadata };
        // A window has no time, so those that an adopted topic had are only replaced while it is a mirror.
        let replaces_before_ms =
            if *is_share && !mirror.stage.is_mirror() { 0 } else { mirror.adopted_ms };
        Ok(CopiedOffset { offset, replaces_before_ms })
    };
    let copies = positions.iter().cloned().map(copy).collect::<Result<_, GroupError>>()?;
    broker.coordinators().copy_offsets(home, (group.clone(), *is_share), copies).await
}
