//! The replicas of `__meta`, for DescribeQuorum. Only the leader knows how far the others are, so it is asked.
//!
//! On shard 0.

use std::time::Duration;

use metadata::{NodeId, META_GROUP};
use replication::Place;
use uuid::Uuid;
use wal::ReplicaId;

use crate::partition::epoch_of;
use crate::shard::rpc::{Malformed, Reader, Rpc, RpcId, Wire};
use crate::shard::{Broker, META_SHARD};

/// A follower rejects it, and so does release 26be897. Then the sender reports what it knows itself.
pub(crate) const QUORUM: Rpc<(), Quorum> = Rpc::binary(RpcId::DescribeQuorum);
const TIMEOUT: Duration = Duration::from_secs(1);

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
    /// The node's UUID: a node has one data directory.
    pub directory: Uuid,
    pub log_end: i64,
    pub last_fetch_ms: i64,
    pub last_caught_up_ms: i64,
}

pub(crate) async fn describe(broker: &Broker) -> Quorum {
    let known = known_here(broker);
    let leader = known.leader.filter(|leader| *leader != broker.node_id());
    let Some((leader, network)) = leader.zip(broker.nodes().network()) else { return known };
    let response = QUORUM.send(network, leader, Place::Shard(META_SHARD), &(), TIMEOUT).await;
    let Ok(mut quorum) = response else { return known };
    let image = broker.image();
    quorum.leader = Some(leader);
    for replica in quorum.voters.iter_mut().chain(&mut quorum.observers) {
        replica.directory = image.broker(replica.node).map(|it| it.uuid).unwrap_or_default();
    }
    quorum
}

pub(crate) fn respond(broker: &Broker) -> Option<Quorum> {
    Some(known_here(broker)).filter(|it| it.leader == Some(broker.node_id()))
}

/// The leader is not sent, because it is the node that responds.
impl Wire for Quorum {
    fn encode(&self, out: &mut Vec<u8>) {
        self.epoch.encode(out);
        self.high_watermark.encode(out);
        self.voters.encode(out);
        self.observers.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Quorum {
            leader: None,
            epoch: reader.read()?,
            high_watermark: reader.read()?,
            voters: reader.read()?,
            observers: reader.read()?,
        })
    }
}

/// The directory is not sent, because the metadata has it.
impl Wire for Voter {
    fn encode(&self, out: &mut Vec<u8>) {
        self.node.encode(out);
        self.log_end.encode(out);
        self.last_fetch_ms.encode(out);
        self.last_caught_up_ms.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Voter {
            node: reader.read()?,
            directory: Uuid::nil(),
            log_end: reader.read()?,
            last_fetch_ms: reader.read()?,
            last_caught_up_ms: reader.read()?,
        })
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rpc_keeps_its_bytes() {
        let voter = Voter {
            node: NodeId(2),
            directory: Uuid::max(),
            log_end: 5,
            last_fetch_ms: 6,
            last_caught_up_ms: -1,
        };
        let quorum = Quorum {
            leader: Some(NodeId(2)),
            epoch: 3,
            high_watermark: 4,
            voters: vec![voter],
            observers: Vec::new(),
        };
        QUORUM.response.assert_bytes(
            &quorum,
            "03000000 0400000000000000 01000000 02000000 0500000000000000 \
             0600000000000000 ffffffffffffffff 00000000",
        );
    }
}
