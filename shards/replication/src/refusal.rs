//! Why a connection is refused, with the messages for both nodes' logs.
//!
//! The node that refuses sends a code and its identity, and each node composes its own log message
//! from them. A connection that does not speak the protocol between nodes is an [`InvalidHandshake`]. Pure,
//! on any shard.

use std::fmt;

use wal::NodeId;

use crate::hello::{LAST_RELEASE_FOR_OLDER_PEERS, OLDEST_PEER_RELEASE, VERSION_MAX, VERSION_MIN};
use crate::ids::Identity;

/// Why a node refuses another one. The numbers are part of the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Refusal {
    /// The nodes have no protocol version in common.
    Version = 1,
    /// The clusters have different names.
    ClusterName = 2,
    /// The nodes belong to different clusters, or one of them to none.
    Cluster = 3,
    /// The address is that of another node than the one that is meant.
    Address = 4,
    /// The node is not a member.
    NotMember = 5,
    /// The cluster knows this node id with another UUID.
    Uuid = 6,
    /// Both nodes have the same id.
    SameId = 7,
    /// The node has connected to itself.
    Myself = 8,
    /// The node is starting.
    NotReady = 9,
    /// The node has another number of shards than the other one assumes.
    Shards = 10,
    /// There are too many connections.
    Busy = 11,
    /// The data directory of one node is a copy of the other's.
    Copied = 12,
    /// A reason of a newer version.
    Other = 13,
}

impl Refusal {
    pub(crate) const ALL: [Refusal; 13] = [
        Refusal::Version,
        Refusal::ClusterName,
        Refusal::Cluster,
        Refusal::Address,
        Refusal::NotMember,
        Refusal::Uuid,
        Refusal::SameId,
        Refusal::Myself,
        Refusal::NotReady,
        Refusal::Shards,
        Refusal::Busy,
        Refusal::Copied,
        Refusal::Other,
    ];

    pub(crate) fn of(code: u16) -> Refusal {
        let known = Refusal::ALL.into_iter().find(|refusal| *refusal as u16 == code);
        known.unwrap_or(Refusal::Other)
    }

    /// The value of the label `reason` in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Refusal::Version => "version",
            Refusal::ClusterName => "cluster_name",
            Refusal::Cluster => "cluster",
            Refusal::Address => "address",
            Refusal::NotMember => "not_member",
            Refusal::Uuid => "uuid",
            Refusal::SameId => "same_id",
            Refusal::Myself => "myself",
            Refusal::NotReady => "not_ready",
            Refusal::Shards => "shards",
            Refusal::Busy => "busy",
            Refusal::Copied => "copied",
            Refusal::Other => "other",
        }
    }

    /// It usually resolves itself within a moment, and is logged only if it lasts.
    pub(crate) const fn is_passing(self) -> bool {
        matches!(self, Refusal::NotReady | Refusal::Shards | Refusal::Busy | Refusal::NotMember)
    }

    /// The log message of the node `own`, which refuses `other`.
    pub(crate) fn given(self, own: &Identity, other: &Identity) -> String {
        let node = other.node;
        match self {
            Refusal::NotMember => format!("node {node} is not a member of this cluster"),
            Refusal::Uuid => format!(
                "node id {node} belongs to another node of this cluster than the one with UUID {}; \
                 remove the old node {node} first, or give the new one another node_id",
                other.uuid
            ),
            Refusal::Copied if own.uuid != other.uuid => copied(node),
            Refusal::Cluster if own.cluster.is_none() => format!(
                "node {node} belongs to {}, but this node's cluster_id names another cluster; \
                 correct cluster_id if this node should join that one",
                Cluster(other)
            ),
            Refusal::Address => format!("node {node} looks for another node at this address"),
            Refusal::NotReady => "this node is still starting".to_owned(),
            Refusal::Busy => "too many connections between nodes are open".to_owned(),
            _ => self.either(own, other),
        }
    }

    /// The log message of the node `own`, which was refused by `other`.
    pub(crate) fn received(self, own: &Identity, other: &Identity) -> String {
        let node = other.node;
        match self {
            Refusal::NotMember => {
                format!("this node ({}) is not a member of its cluster", own.node)
            }
            Refusal::Uuid => format!(
                "its cluster knows node id {} with another UUID (was the data directory of this node \
                 deleted?); unless the cluster replaces it by itself, remove node {} from the cluster \
                 first, or give this node another node_id",
                own.node, own.node
            ),
            Refusal::Copied if own.uuid != other.uuid => copied(own.node),
            Refusal::Address => format!("the address is that of node {node}; correct it"),
            Refusal::NotReady => format!("node {node} is still starting"),
            Refusal::Busy => format!("node {node} has too many connections"),
            _ => self.either(own, other),
        }
    }

    /// Messages that are the same on both sides.
    fn either(self, own: &Identity, other: &Identity) -> String {
        let node = other.node;
        match self {
            Refusal::ClusterName => format!(
                "node {node} belongs to the cluster named {:?}, this node to {:?}",
                other.cluster_name, own.cluster_name
            ),
            Refusal::Cluster => {
                format!("node {node} belongs to {}, this node to {}", Cluster(other), Cluster(own))
            }
            Refusal::SameId => {
                format!("both nodes have the node id {node}; give one of them another node_id")
            }
            Refusal::Myself => "the address is that of this node".to_owned(),
            Refusal::Copied if node == own.node => copied(node),
            Refusal::Copied => format!(
                "the data directory of node {node} is a copy of this node's; give the copy a new data \
                 directory"
            ),
            Refusal::Shards => format!(
                "node {node} assumes another number of shards than this \
                                        node has"
            ),
            _ => format!("node {node} refuses for a reason that this version does not know"),
        }
    }
}

fn copied(node: NodeId) -> String {
    format!("another process is already running as node {node}, and one data directory is a copy of the other; stop the copy")
}

/// The log message of both sides for [`Refusal::Version`], from the lowest versions that they accept.
pub(crate) fn too_old(other: NodeId, others: u16, own: u16) -> String {
    match others > VERSION_MAX {
        true => format!(
            "this release is too old for the cluster of node {other}, which is at format level {}: install the \
             release that node {other} runs",
            others - 1
        ),
        false if own == VERSION_MIN => format!(
            "node {other} runs a release before {OLDEST_PEER_RELEASE}, which cannot be in a cluster with version {}. \
             Either upgrade all nodes to {LAST_RELEASE_FOR_OLDER_PEERS} first, one at a time, or stop all nodes and then start \
             them with the new version",
            env!("CARGO_PKG_VERSION")
        ),
        false => format!(
            "node {other} runs a release that is too old for this cluster, which is at format level {}: install \
             version {} or a newer one on node {other}",
            own - 1,
            env!("CARGO_PKG_VERSION")
        ),
    }
}

struct Cluster<'a>(&'a Identity);

impl fmt::Display for Cluster<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.cluster {
            Some(cluster) => write!(f, "cluster {cluster}"),
            None => f.write_str("no cluster"),
        }
    }
}

/// Who connects to the Raft port, or responds at the address of one, without speaking its protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum InvalidHandshake {
    Http,
    Tls,
    Kafka,
    /// Unknown bytes.
    Unknown,
    /// The handshake was not complete within the time limit.
    Slow,
    /// It closed the connection without sending anything, as a port check does.
    Silent,
    /// It closed the connection during the handshake.
    Cut,
    /// The handshake has a wrong checksum or invalid contents.
    Corrupt,
    /// It was closed for newer connections before its handshake was complete.
    TooManyHandshakes,
}

impl InvalidHandshake {
    pub(crate) const ALL: [InvalidHandshake; 9] = [
        InvalidHandshake::Http,
        InvalidHandshake::Tls,
        InvalidHandshake::Kafka,
        InvalidHandshake::Unknown,
        InvalidHandshake::Slow,
        InvalidHandshake::Silent,
        InvalidHandshake::Cut,
        InvalidHandshake::Corrupt,
        InvalidHandshake::TooManyHandshakes,
    ];

    /// Guesses by the first bytes.
    pub(crate) fn of(first: &[u8]) -> InvalidHandshake {
        const METHODS: [&[u8]; 9] =
            [b"GET ", b"POST", b"HEAD", b"PUT ", b"DELE", b"OPTI", b"PATC", b"CONN", b"PRI "];
        // A Kafka request: length, API key, API version, both small.
        let is_kafka = matches!(first, [0, _, _, _, 0, _, 0, 0..=31, ..]);
        match first {
            _ if METHODS.iter().any(|method| first.starts_with(method)) => InvalidHandshake::Http,
            [b'H', b'T', b'T', b'P', ..] => InvalidHandshake::Http,
            [0x14..=0x17, 0x03, 0x00..=0x04, ..] => InvalidHandshake::Tls,
            _ if is_kafka => InvalidHandshake::Kafka,
            _ => InvalidHandshake::Unknown,
        }
    }

    /// The value of the label `reason` in metrics.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            InvalidHandshake::Http => "http",
            InvalidHandshake::Tls => "tls",
            InvalidHandshake::Kafka => "kafka",
            InvalidHandshake::Unknown => "unknown_protocol",
            InvalidHandshake::Slow => "timeout",
            InvalidHandshake::Silent => "silent",
            InvalidHandshake::Cut => "cut",
            InvalidHandshake::Corrupt => "damaged",
            InvalidHandshake::TooManyHandshakes => "crowded",
        }
    }

    /// What is sent before the connection is closed, so that the client can show the reason.
    pub(crate) const fn explanation(self) -> &'static [u8] {
        match self {
            InvalidHandshake::Http => {
                b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\ncontent-length: 79\r\n\
                  connection: close\r\n\r\n\
                  This port is for connections between Chronik nodes. HTTP is on the Kafka port.\n"
            }
            // A fatal alert: handshake_failure.
            InvalidHandshake::Tls => &[0x15, 0x03, 0x01, 0x00, 0x02, 0x02, 0x28],
            _ => b"",
        }
    }
}

impl fmt::Display for InvalidHandshake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            InvalidHandshake::Http => "it speaks HTTP, which is on the Kafka port",
            InvalidHandshake::Tls => {
                "it speaks TLS, which is not enabled between nodes; if it is a node, give this one \
                 raft.ssl_keystore_location too"
            }
            InvalidHandshake::Kafka => "it is a Kafka client, which belongs on the Kafka port",
            InvalidHandshake::Unknown => "it does not speak the protocol of Chronik nodes",
            InvalidHandshake::Slow => "it did not complete its handshake in time",
            InvalidHandshake::Silent => {
                "it closed the connection without a response, as a node does that stops or starts"
            }
            InvalidHandshake::Cut => "it closed the connection during the handshake",
            InvalidHandshake::Corrupt => "its handshake is damaged or malformed",
            InvalidHandshake::TooManyHandshakes => {
                "it was closed for newer connections before its handshake was complete"
            }
        })
    }
}
