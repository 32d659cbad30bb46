//! Moves leaderships because somebody asks for it; any node can be asked.
//!
//! The node that was asked tells the leader, which transfers leadership. A partition returns to its preferred replica by
//! itself after a while (`in_sync.rs`): a node that is to keep it is told so before it leads.
//!
//! Both RPCs go to the shard that has the group.

use std::time::Duration;

use metadata::{Image, NodeId, META_GROUP};
use raft::driver::TransferError;
use replication::Place;
use thiserror::Error;
use wal::{GroupId, ReplicaId};

use crate::shard::rpc::{Malformed, Reader, Rpc, RpcId, Wire};
use crate::shard::Broker;

pub(crate) const TRANSFER_LEADERSHIP: Rpc<LeaderMove, Transfer> =
    Rpc::binary(RpcId::TransferLeadership);
pub(crate) const KEEP: Rpc<GroupId, ()> = Rpc::binary(RpcId::KeepLeadership);

/// How long a node keeps a group that it was given. Kafka balances leaders at this interval.
const KEPT_FOR: Duration = Duration::from_secs(300);
/// Groups that move at the same time: each refuses appends for a moment.
const AT_ONCE: usize = 32;
/// For one group; a replica that lacks much gives up earlier.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Between two attempts, and two looks at who leads.
const PAUSE: Duration = Duration::from_millis(10);

/// A group that is to have another leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderMove {
    pub group: GroupId,
    pub to: NodeId,
    /// Whether it stays there for [`KEPT_FOR`], although another replica is preferred.
    pub is_kept: bool,
}

/// What the leader has done about a [`LeaderMove`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Transfer {
    Done,
    Refused(String),
}

/// Why a group has no other leader.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum MoveError {
    #[error("no replica leads it now: a majority of its replicas must run")]
    NoLeader,
    #[error("node {leader}, which leads it, cannot hand over: {reason}")]
    Refused { leader: NodeId, reason: String },
    #[error("node {0} did not take over in time; try again")]
    TimedOut(NodeId),
}

impl Broker {
    /// Has other nodes lead groups, many at a time; the results in the order of `moves`. When a group has
    /// moved, this node shows it.
    pub(crate) async fn move_leaders(
        &self,
        moves: &[LeaderMove],
        limit: Duration,
    ) -> Vec<Result<(), MoveError>> {
        let (shard, mut results) = (self.shard(), Vec::with_capacity(moves.len()));
        let until = shard.now() + limit;
        for some in moves.chunks(AT_ONCE) {
            let left = until.saturating_since(shard.now()).min(TIMEOUT);
            let moving = some.iter().map(|wanted| async move {
                let moved = shard.timeout(left, move_leader(self, *wanted)).await;
                moved.unwrap_or(Err(MoveError::TimedOut(wanted.to)))
            });
            results.extend(rt::join_all(moving.collect::<Vec<_>>()).await);
        }
        results
    }
}

async fn move_leader(broker: &Broker, wanted: LeaderMove) -> Result<(), MoveError> {
    let LeaderMove { group, to, .. } = wanted;
    let leader = broker.cluster().leader_of(group).ok_or(MoveError::NoLeader)?;
    let refused = |reason| MoveError::Refused { leader, reason };
    if leader == broker.node_id() {
        let owner = broker.shard_of(group);
        let moved = broker
            .call(owner, move |broker| async move { transfer_leadership(&broker, wanted).await });
        moved.await.map_err(refused)?;
    } else {
        let network = broker.nodes().network().ok_or(MoveError::NoLeader)?;
        let place = Place::Group(group);
        let response = TRANSFER_LEADERSHIP.send(network, leader, place, &wanted, TIMEOUT).await;
        if let Transfer::Refused(reason) = response.map_err(|error| refused(error.to_string()))? {
            return Err(refused(reason));
        }
    }
    while broker.cluster().leader_of(group) != Some(to) {
        broker.shard().sleep(PAUSE).await;
    }
    Ok(())
}

/// Gives a group of this shard to another node.
async fn transfer_leadership(broker: &Broker, wanted: LeaderMove) -> Result<(), String> {
    let LeaderMove { group, to, is_kept } = wanted;
    let replica = replica_on(&broker.image(), group, to);
    let replica = replica.ok_or_else(|| format!("node {to} has no replica of it"))?;
    if group != META_GROUP {
        broker
            .cluster()
            .view_of(to)
            .wants_clients()
            .map_err(|reason| format!("node {to} {reason}"))?;
    }
    broker.nodes().keep(group, None);
    if is_kept {
        let network = broker.nodes().network().ok_or("this node stands alone")?;
        let told = KEEP.send(network, to, Place::Group(group), &group, TIMEOUT).await;
        told.map_err(|error| error.to_string())?;
    }
    loop {
        match broker.groups().transfer_leader(group, replica).await {
            Ok(()) => return Ok(()),
            // The broker moves leaders by itself too.
            Err(TransferError::UnderWay) => broker.shard().sleep(PAUSE).await,
            Err(error) => return Err(error.to_string()),
        }
    }
}

fn replica_on(image: &Image, group: GroupId, node: NodeId) -> Option<ReplicaId> {
    if group == META_GROUP {
        return image.member(node).map(|member| member.replica);
    }
    image.partition_by_group(group)?.partition.replica_on(node).map(|replica| replica.id)
}

/// Responds to the node that was asked.
pub(crate) async fn respond_to_transfer_leadership(
    broker: &Broker,
    wanted: LeaderMove,
) -> Transfer {
    transfer_leadership(broker, wanted).await.map_or_else(Transfer::Refused, |()| Transfer::Done)
}

/// This node is about to lead a group, and keeps it for a while.
pub(crate) fn respond_to_keep(broker: &Broker, group: GroupId) -> Option<()> {
    broker.nodes().keep(group, Some(broker.shard().now() + KEPT_FOR));
    Some(())
}

impl Wire for LeaderMove {
    fn encode(&self, out: &mut Vec<u8>) {
        (self.group, self.to, self.is_kept).encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(LeaderMove {
            group: reader.read()?,
            to: reader.read()?,
            is_kept: reader.read::<u8>()? != 0,
        })
    }
}

/// The reason without a length, or nothing.
impl Wire for Transfer {
    fn encode(&self, out: &mut Vec<u8>) {
        if let Transfer::Refused(reason) = self {
            out.extend(reason.as_bytes());
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match &reader.rest()[..] {
            [] => Transfer::Done,
            reason => Transfer::Refused(String::from_utf8_lossy(reason).into_owned()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moves_are_read_back() {
        let wanted = LeaderMove { group: GroupId(u64::MAX), to: NodeId(7), is_kept: true };
        assert_eq!(LeaderMove::decode(&mut Reader::new(&wanted.to_bytes())), Ok(wanted));
        assert!(LeaderMove::decode(&mut Reader::new(&wanted.to_bytes().slice(..12))).is_err());
    }

    #[test]
    fn the_rpcs_keep_their_bytes() {
        let wanted = LeaderMove { group: GroupId(7), to: NodeId(2), is_kept: true };
        TRANSFER_LEADERSHIP.request.assert_bytes(&wanted, "0700000000000000 02000000 01");
        assert_eq!(TRANSFER_LEADERSHIP.request.read("0700000000000000 02000000 09"), Ok(wanted));
        TRANSFER_LEADERSHIP.response.assert_bytes(&Transfer::Refused("no".to_owned()), "6e6f");
        assert_eq!(TRANSFER_LEADERSHIP.response.read(""), Ok(Transfer::Done));
        TRANSFER_LEADERSHIP.response.assert_bytes(&Transfer::Done, "");
        KEEP.request.assert_bytes(&GroupId(7), "0700000000000000");
    }
}
