//! The result of a formation: the cluster's id and its initial members. Plain values.

use uuid::Uuid;
use wal::NodeId;

use crate::peers::{Address, PeerSet};

/// A cluster as it was formed. Every member has the same value and creates the first state of
/// `__meta` from it alone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Cluster {
    pub id: Uuid,
    /// 1 after a normal formation. A forced formation, after the loss of a majority, increases it. See also
    /// [`Cluster::GROWN_EPOCH`].
    pub epoch: u64,
    /// The first voters, by ascending node id.
    pub members: Vec<Member>,
}

/// An initial member. Node id and UUID identify it; its address may change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Member {
    pub node: NodeId,
    pub uuid: Uuid,
    pub address: Address,
}

/// The cluster to which a node belongs, as sent in every message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterRef {
    pub id: Uuid,
    pub epoch: u64,
}

impl Cluster {
    pub(crate) const FIRST_EPOCH: u64 = 1;
    /// That of a cluster whose only initial member has stood alone before, and has kept its replica of `__meta`.
    pub const GROWN_EPOCH: u64 = 0;

    pub fn reference(&self) -> ClusterRef {
        ClusterRef { id: self.id, epoch: self.epoch }
    }

    /// The UUID that the initial member with this id has.
    pub fn uuid_of(&self, node: NodeId) -> Option<Uuid> {
        self.members.iter().find(|member| member.node == node).map(|member| member.uuid)
    }

    pub fn names(&self, node: NodeId, uuid: Uuid) -> bool {
        self.uuid_of(node) == Some(uuid)
    }

    /// The node ids of the initial members.
    pub fn nodes(&self) -> PeerSet {
        self.members.iter().map(|member| member.node).collect()
    }
}
