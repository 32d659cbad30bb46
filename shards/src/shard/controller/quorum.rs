//! The replicas of `__meta`, for DescribeQuorum. Only the leader knows how far the others are, so it is asked.
//!
//! ```text
//! call 12  quorum   answer: epoch i32, high watermark i64, and the voters and the observers, each as a list of
//!                   { node i32, log end i64, last fetch in ms i64, last caught up in ms i64 }; none from a follower
//! ```
//! Release 26be897 refuses this call. Then a follower tells what it knows. On shard 0.

use std::time::Duration;

use bytes::{BufMut, Bytes};
use metadata::{NodeId, META_GROUP};
use replication::Place;
use uuid::Uuid;
use wal::{FieldError, Fields, ReplicaId};

use crate::partition::epoch_of;
use crate::shard::{Broker, META_SHARD};

/// The kind of the call.
pub(crate) const QUORUM: u16 = 12;
const PATIENCE: Duration = Duration::from_secs(1);

/// The group of `__meta`, for DescribeQuorum. Offsets are Raft indexes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quorum {
    pub leader: Option<NodeId>,
    pub epoch: i32,
    pub high_watermark: i64,
    pub voters: Vec<Voter>,
    pub observers: Vec<Voter>,
}

/// One replica of `__meta`. Times are -1 if unknown; the leader's own are now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    pub node: NodeId,
    /// The node's UUID: a node has one data folder.
    pub directory: Uuid,
    pub log_end: i64,
    pub last_fetch_ms: i64,
    pub last_caught_up_ms: i64,
}

pub(crate) async fn describe(broker: &Broker) -> Quorum {
    let known = known_here(broker);
    let leader = known.leader.filter(|leader| *leader != broker.node_id());
    let Some((leader, network)) = leader.zip(broker.nodes().network()) else { return known };
    let answer = network.call(leader, Place::Shard(META_SHARD), QUORUM, Bytes::new(), PATIENCE);
    answer.await.ok().and_then(|answer| decode(broker, leader, &answer).ok()).unwrap_or(known)
}

pub(crate) fn answer(broker: &Broker) -> Option<Bytes> {
    let quorum = Some(known_here(broker)).filter(|it| it.leader == Some(broker.node_id()))?;
    let mut out = quorum.epoch.to_le_bytes().to_vec();
    out.put_i64_le(quorum.high_watermark);
    for replicas in [quorum.voters, quorum.observers] {
        out.put_u32_le(replicas.len() as u32);
        for Voter { node, log_end, last_fetch_ms, last_caught_up_ms, .. } in replicas {
            out.put_i32_le(node.0);
            [log_end, last_fetch_ms, last_caught_up_ms]
                .into_iter()
                .for_each(|it| out.put_i64_le(it));
        }
    }
    Some(out.into())
}

fn decode(broker: &Broker, leader: NodeId, bytes: &[u8]) -> Result<Quorum, FieldError> {
    let (mut fields, image) = (Fields::new(bytes), broker.image());
    let replica = |fields: &mut Fields<'_>| {
        let node = NodeId(fields.i32()?);
        Ok(Voter {
            node,
            directory: image.broker(node).map(|broker| broker.uuid).unwrap_or_default(),
            log_end: fields.i64()?,
            last_fetch_ms: fields.i64()?,
            last_caught_up_ms: fields.i64()?,
        })
    };
    Ok(Quorum {
        leader: Some(leader),
        epoch: fields.i32()?,
        high_watermark: fields.i64()?,
        voters: fields.list(replica)?,
        observers: fields.list(replica)?,
    })
}

fn known_here(broker: &Broker) -> Quorum {
    let (own, image, groups) = (broker.node_id(), broker.image(), broker.groups());
    let now_ms = broker.shard().wall_ms();
    let nobody = || Quorum {
        leader: None,
        epoch: -1,
        high_watermark: -1,
        voters: Vec::new(),
        observers: Vec::new(),
    };
    let Some(status) = groups.status(META_GROUP) else { return nobody() };
    let node_of = |replica| broker.nodes().node_of(&image, META_GROUP, replica);
    let followers = groups.followers(META_GROUP);
    let replica = |id: &u64| {
        let node = node_of(ReplicaId(*id))?;
        let follower = followers.iter().find(|follower| follower.replica.0 == *id);
        let is_active = node == own || follower.is_some_and(|follower| follower.is_active);
        let end = if node == own { Some(status.last_index) } else { follower.map(|it| it.matched) };
        let is_complete = is_active && end.is_some_and(|end| end >= status.commit);
        let time = |is_now| if is_now { now_ms } else { -1 };
        Some(Voter {
            node,
            directory: image.broker(node).map(|broker| broker.uuid).unwrap_or_default(),
            log_end: end.map_or(-1, |end| end.0 as i64),
            last_fetch_ms: time(is_active),
            last_caught_up_ms: time(is_complete),
        })
    };
    let members = groups.membership(META_GROUP).unwrap_or_default();
    Quorum {
        leader: status.leader.and_then(node_of),
        epoch: epoch_of(status.term),
        high_watermark: status.commit.0 as i64,
        voters: members.voters.iter().filter_map(replica).collect(),
        observers: members.learners.iter().filter_map(replica).collect(),
    }
}
