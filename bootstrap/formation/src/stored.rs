//! The durable state of a node in a formation.
//!
//! It is stored in the file `founding` of the data directory, which is replaced atomically and exists
//! from the first vote on. A node that has never voted can be started again with another id.

use std::collections::BTreeMap;

use uuid::Uuid;
use wal::NodeId;

use crate::cluster::{Cluster, Member};
use crate::config::Config;
use crate::peers::{Address, PeerSet};

/// The number of a ballot. It is unique for each proposer, also if a proposer has lost its disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ballot {
    /// From 1; 0 is no ballot.
    pub round: u64,
    pub node: NodeId,
    pub uuid: Uuid,
}

impl Ballot {
    /// Rounds increase by one, so only a faulty node could reach it.
    pub(crate) const ROUND_MAX: u64 = 1 << 48;
}

/// The durable state of a node in a formation.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Stored {
    pub(crate) node: NodeId,
    pub(crate) uuid: Uuid,
    /// The list of peers with which it has voted.
    pub(crate) list: PeerSet,
    /// No ballot below this one gets a vote.
    pub(crate) promised: Ballot,
    /// The last vote: `accepted.0 <= promised`.
    pub(crate) accepted: Option<(Ballot, Cluster)>,
    /// The UUIDs of the nodes that took part in ballots in which this node has voted. A node that
    /// returns with another UUID has lost its disk and its votes.
    pub(crate) known: BTreeMap<NodeId, Uuid>,
    /// The cluster that this node belongs to.
    pub(crate) cluster: Option<Cluster>,
}

impl Stored {
    pub(crate) fn new(config: &Config) -> Stored {
        Stored {
            node: config.node,
            uuid: config.uuid,
            list: config.list(),
            promised: Ballot::default(),
            accepted: None,
            known: BTreeMap::new(),
            cluster: None,
        }
    }

    /// For a node that has stood alone: it is the only initial member of a cluster with the id that it had.
    pub fn grown(config: &Config) -> Stored {
        let member =
            Member { node: config.node, uuid: config.uuid, address: config.address().clone() };
        let cluster =
            Cluster { id: config.cluster_id, epoch: Cluster::GROWN_EPOCH, members: vec![member] };
        Stored { cluster: Some(cluster), ..Stored::new(config) }
    }

    /// After the loss of all other nodes: the same node in a cluster with a new id, of which it is the only
    /// initial member. The others, should they return, are refused. `None` if it belongs to no cluster.
    pub fn alone(&self, id: Uuid, address: Address) -> Option<Stored> {
        let epoch = self.cluster.as_ref()?.epoch + 1;
        let member = Member { node: self.node, uuid: self.uuid, address };
        let cluster = Some(Cluster { id, epoch, members: vec![member] });
        Some(Stored { cluster, ..self.clone() })
    }

    /// The cluster that the node belongs to, as it was formed.
    pub fn cluster(&self) -> Option<&Cluster> {
        self.cluster.as_ref()
    }
}
