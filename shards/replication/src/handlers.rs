//! What the broker implements for this crate, as traits.
//!
//! The methods are called by tasks of the shard on which the handler was registered, one at a time.
//! Nothing of this crate is borrowed while a handler runs, so a handler may use the network. No handler
//! may block.

use std::future::Future;
use std::pin::Pin;

use bytes::Bytes;
use raft::transport::Incoming;
use wal::{GroupId, Index, NodeId, Owner, ReplicaId, Term};

use crate::ids::Identity;

/// A future that stays on its shard.
pub type LocalFuture<T> = Pin<Box<dyn Future<Output = T>>>;

/// What the connection on which a request has arrived says about its sender.
#[derive(Clone, Copy, Debug)]
pub struct Handshake {
    /// It has shown the certificate of a node.
    pub has_tls: bool,
    /// The highest format level that both nodes support.
    pub format_level_max: u16,
}

/// Responds to requests of nodes that may not belong to a cluster yet.
pub trait Formation {
    /// Called on shard 0. `None` refuses the request.
    fn respond(
        &self,
        from: &Identity,
        handshake: Handshake,
        request: Bytes,
    ) -> LocalFuture<Option<Bytes>>;

    /// A member of a cluster sends an RPC to this node, which belongs to none: so that cluster knows this address.
    fn called_by_member(&self, from: &Identity) {
        let _ = from;
    }
}

/// The broker, as its peers use it.
pub trait Handlers {
    /// The node on which a replica is placed; `None` if that is not known, or not yet.
    fn node_of(&self, group: GroupId, replica: ReplicaId) -> Option<NodeId>;

    /// A message has come from a replica for which [`Handlers::node_of`] names no node: this node has it.
    fn heard_of(&self, node: NodeId, group: GroupId, replica: ReplicaId) {
        let _ = (node, group, replica);
    }

    /// A request from a peer; `None` if this kind is not known here. The future is dropped when the
    /// caller's time is over or the connection is closed.
    fn handle_rpc(&self, from: NodeId, kind: u16, body: Bytes) -> LocalFuture<Option<Bytes>>;

    /// The same if the peer has shown its certificate on the connection of this request.
    fn handle_rpc_over_tls(
        &self,
        from: NodeId,
        kind: u16,
        body: Bytes,
    ) -> LocalFuture<Option<Bytes>> {
        self.handle_rpc(from, kind, body)
    }

    /// A one-way message from a peer. Each shard gets every one, in the order in which a node sent them.
    fn handle_one_way(&self, from: NodeId, kind: u16, body: &Bytes) {
        let _ = (from, kind, body);
    }

    /// A peer went up or down. Called on every shard.
    fn peer_changed(&self, event: PeerEvent) {
        let _ = event;
    }
}

/// The Raft groups of a shard.
pub trait RaftGroups {
    /// A message from another node. The CRC-32C of all its payloads in a row, if known, saves reading them.
    fn receive(&self, message: Incoming, payloads_crc: Option<u32>);

    /// Reads the payload of the entry with this index and term, which is part of a message. `None` if
    /// this replica does not have it any more: then the message is not sent.
    fn read_payload(&self, owner: Owner, index: Index, term: Term) -> LocalFuture<Option<Bytes>>;

    /// Messages to this replica were lost.
    fn report_unreachable(&self, group: GroupId, replica: ReplicaId);
}

/// A change of a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerEvent {
    pub node: NodeId,
    pub change: PeerChange,
}

/// What has happened to a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerChange {
    /// Something has arrived from it, for the first time or again.
    Up,
    /// It has closed its connections, and may be back at once.
    Closed,
    /// It has closed its connections and refuses new ones: its process has ended.
    Refused,
    /// Nothing has arrived from it for [`crate::Limits::silent_after`].
    Silent,
}

impl PeerChange {
    /// Whether groups that relied on this node should elect other leaders.
    pub const fn is_dead(self) -> bool {
        matches!(self, PeerChange::Refused | PeerChange::Silent)
    }
}
