//! Why a node belongs to no cluster. Every message says what to do about it.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use replication::ClusterId;
use thiserror::Error;
use wal::NodeId;

use crate::copies::COPY_FILE;
use crate::formation_driver::FILE;

/// Why the node belongs to no cluster.
#[derive(Debug, Error)]
pub enum FormationError {
    #[error("the file `{FILE}` of the data directory: {0}")]
    File(#[from] io::Error),
    #[error(
        "the file `{FILE}` of the data directory is damaged ({0}); restore the directory from a backup of the \
         same node, or move it aside and start with an empty one"
    )]
    Corrupt(String),
    #[error(transparent)]
    Start(#[from] formation::StartError),
    #[error("the gossip address {0} (UDP) cannot be bound: {1}; choose another gossip.bind")]
    GossipPort(SocketAddr, io::Error),
    #[error("retry_join: {0}")]
    Provider(String),
    #[error("the Raft port {0} cannot be bound: {1}; choose another kafka_port, or raft_port in [[peers]]")]
    RaftPort(u16, io::Error),
    #[error(
        "node {0} is a member of the cluster already, with another data directory than this one: start it \
         with that directory, give this node a node_id that was never used, or remove the old node {0} from \
         the cluster first (`chronik-server cluster remove {0} --replace`)"
    )]
    Taken(NodeId),
    #[error(
        "this data directory belongs to a broker that stands alone, so it cannot join another cluster: start it \
         with `bootstrap` or [[peers]] and let the others join it, or keep this directory and start with \
         another, empty one"
    )]
    Alone,
    #[error("this broker has stood alone, and cannot become the first member of a cluster: {0}")]
    NotGrown(String),
    /// Only for a node that may change its id. It has promised nothing, and can be started again with another one.
    #[error("another node has the id {0}: set node_id")]
    IdInUse(NodeId),
    #[error(
        "node {0} belongs to a cluster that knows this node, so this node founds no other one: if it has lost \
         its data directory, remove it from the cluster (`chronik-server cluster remove --replace`), and start it with \
         `join` instead of `bootstrap`"
    )]
    KnownTo(NodeId),
    #[error(
        "this node was removed from the cluster while it was joining: move its data directory aside, and start it with \
         an empty data directory"
    )]
    Removed,
    #[error(
        "this data directory is an outdated copy of node {node}: {proof}. To add a node, use an unused node_id and a new \
         data directory. To move node {node}, stop it first, and then copy its data directory again. If this is the original \
         and the copy has not joined the cluster yet, stop the copy, and delete the file `{COPY_FILE}` here. Otherwise \
         keep the copy running, and keep this data directory"
    )]
    Copy { node: NodeId, proof: String },
    #[error(
        "this data directory belongs to cluster {found}, but cluster_id is {configured}: check that the right disk is \
         mounted. If it is, and cluster_id is mistyped or predates a --force-bootstrap, set cluster_id to {found}"
    )]
    OtherCluster { found: ClusterId, configured: ClusterId },
    #[error(
        "cluster_id is {0}, but this data directory is empty, and a single node has no cluster to join: check that its \
         disk is mounted, or remove cluster_id to create a new cluster"
    )]
    NothingToJoin(ClusterId),
    #[error("this node belongs to no cluster after {0:?}, which is bootstrap_timeout_ms: {1}")]
    TimedOut(Duration, String),
    #[error(
        "this data directory belongs to a member of the cluster {0}: set bootstrap, join or [[peers]] as \
         when it became one"
    )]
    Member(String),
}
