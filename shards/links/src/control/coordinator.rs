//! Stores copied offsets, on the shard that coordinates their groups.
//!
//! After a promotion a copy only replaces an earlier copy. So a group that moves late continues where it has stopped,
//! and one that was deleted here does not come back.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shards::coordinators::by_topic;
use shards::coordinators::consumer_groups::copies::CopiedOffset;
use shards::coordinators::consumer_groups::share_protocol::Window;
use shards::coordinators::consumer_groups::types::{CommittedOffset, GroupError};
use shards::metadata::{Image, Mirror};
use shards::shard::leader_calls::addressed;
use shards::Broker;

use crate::calls;

#[derive(Serialize, Deserialize)]
pub(super) struct Copy {
    pub group: String,
    pub is_share: bool,
    pub positions: Vec<Position>,
}

/// A committed offset, or the start offset of a share group.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Position {
    pub topic: String,
    /// Of the mirror. A copy that was delayed must not replace the last one before a promotion.
    pub attempt: u64,
    pub partition: i32,
    pub offset: i64,
    pub metadata: String,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Outcome {
    Taken,
    /// The group has members or offsets of its own here.
    InUse,
    Failed(String),
}

pub(crate) async fn respond(broker: &Broker, body: &[u8]) -> Option<Bytes> {
    let (partition, rest) = addressed(broker, body)?;
    let (home, copies) =
        (partition.borrow().identity().partition, calls::decode::<Vec<Copy>>(rest)?);
    let one = async |copy: Copy| match store(broker, home, copy).await {
        Ok(true) => Outcome::Taken,
        Ok(false) | Err(GroupError::NonEmptyGroup) => Outcome::InUse,
        Err(GroupError::GroupIdNotFound) => Outcome::Failed(
            "a group of another type has its name here: delete that one, or exclude it".to_owned(),
        ),
        Err(error) => Outcome::Failed(format!("its coordinator here refuses: {error}")),
    };
    Some(calls::encode(&rt::join_all(copies.into_iter().map(one)).await))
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
    Copy { group, is_share, positions }: Copy,
) -> Result<bool, GroupError> {
    if is_share {
        return store_starts(broker, home, group, positions).await;
    }
    let image = broker.image();
    let copy = |position: Position| {
        let mirror = mirror_of(&image, &position)?;
        let Position { topic, partition, offset, metadata, .. } = position;
        let (topic_id, metadata) = (Some(mirror.topic.0), Some(metadata));
        let offset =
            CommittedOffset { topic, topic_id, partition, offset, leader_epoch: -1, metadata };
        let may_be_first = mirror.stage.is_mirror();
        Ok(CopiedOffset {
            offset,
            replaces_before_ms: if may_be_first { mirror.adopted_ms } else { 0 },
            may_be_first,
        })
    };
    let copies = positions.into_iter().map(copy).collect::<Result<_, GroupError>>()?;
    broker.coordinators().copy_offsets(home, group, copies).await
}

/// The group has finished all records below a start offset, on one side or the other. So it only ever rises.
async fn store_starts(
    broker: &Broker,
    home: i32,
    group: String,
    positions: Vec<Position>,
) -> Result<bool, GroupError> {
    let windows = broker.coordinators().windows(home, group.clone()).await?;
    let starts = BTreeMap::from_iter(
        windows.into_iter().map(|(partition, window)| (partition, window.start)),
    );
    let (image, mut raised) = (broker.image(), Vec::new());
    for position in positions {
        let mirror = mirror_of(&image, &position)?;
        let is_taken = match starts.get(&(mirror.topic.0, position.partition)) {
            Some(start) => *start < Some(position.offset),
            None => mirror.stage.is_mirror(),
        };
        raised.extend(
            is_taken.then(|| {
                (position.topic, (position.partition, Window::starting_at(position.offset)))
            }),
        );
    }
    if !raised.is_empty() {
        broker.coordinators().reset_windows(home, group, by_topic(raised)).await?;
    }
    Ok(true)
}
