//! The messages between nodes before a cluster exists. Plain values.
//!
//! Each message describes its sender, so that no message depends on an earlier one. Requests
//! ([`Body::is_request`]) get their responses on their own connection.

use std::collections::BTreeMap;

use uuid::Uuid;
use wal::{NodeId, ReplicaId};

use crate::cluster::{Cluster, ClusterRef};
use crate::peers::{Address, Peer, PeerSet};
use crate::stored::Ballot;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Message {
    pub from: Sender,
    /// The node that the sender expects at this address; the sender's own id if it expects nobody in
    /// particular.
    pub to: NodeId,
    pub body: Body,
}

/// The description of the sender, which is part of every message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sender {
    pub cluster_name: String,
    pub node: NodeId,
    pub uuid: Uuid,
    /// Where other nodes and clients reach it.
    pub address: Address,
    /// The ids in its list of peers, or those of the nodes that it has found.
    pub list: PeerSet,
    /// How many initial members it expects; 0 if it only joins a cluster that exists.
    pub expected: u16,
    /// The cluster that it belongs to.
    pub cluster: Option<ClusterRef>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Body {
    /// Request: which node is at this address? Sent to every peer twice a second.
    Hello,
    /// Response without further information. `asked` is the node for which the request was meant.
    Here { asked: NodeId },
    /// Request: will you vote in this ballot? Only the votes of `electorate` count.
    Prepare { ballot: Ballot, electorate: BTreeMap<NodeId, Uuid> },
    /// Response: this node will not vote in lower ballots. `accepted` is its last vote for a cluster.
    Promise { ballot: Ballot, accepted: Option<(Ballot, Cluster)> },
    /// Request: do you vote for this cluster?
    Accept { ballot: Ballot, cluster: Cluster },
    /// Response: yes.
    Accepted { ballot: Ballot },
    /// Response: no, this node has promised a higher ballot.
    Behind { promised: Ballot },
    /// The cluster exists. `is_initial_member`: the receiver is an initial member and was not removed.
    Formed { cluster: Cluster, is_initial_member: bool },
    /// Response: this node id is known with another UUID.
    OtherUuid { node: NodeId, known: Uuid },
    /// Request to a member: may I join? The metadata decide, so [`crate::Formation`] does not respond to it.
    Admit,
    /// Response: the cluster knows the asker with this replica of `__meta`, and has these members.
    Admitted { replica: ReplicaId, members: Vec<Peer> },
    /// Response: the asker was a member, and the cluster has removed it.
    Removed,
    /// Request of a member to a node that waits for an operator: will you join this cluster? It responds with
    /// [`Body::Admit`] if it will.
    Invite { cluster: Cluster },
    /// Request: as [`Body::Admit`], with wishes that count from format level 2 on. With `stands_by`, the asker wants no replica and no vote.
    Apply { replaces: Replaces, stands_by: bool },
    /// Response: the asker cannot take the place of the member with its id yet, for this reason.
    Waits { reason: String },
}

/// Whether a new node would take the place of a silent member that has its id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Replaces {
    Nobody = 0,
    /// Only if that one had the same address: the id is a guess.
    AtSameAddress = 1,
    Anywhere = 2,
}

impl Body {
    pub(crate) fn is_request(&self) -> bool {
        use Body::{Accept, Admit, Apply, Hello, Invite, Prepare};
        matches!(
            self,
            Hello | Prepare { .. } | Accept { .. } | Admit | Invite { .. } | Apply { .. }
        )
    }
}
