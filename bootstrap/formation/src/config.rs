//! The formation settings of a node, and the mistakes in them that prevent its start.

use std::collections::BTreeMap;

use thiserror::Error;
use uuid::Uuid;
use wal::NodeId;

use crate::formation::Gaps;
use crate::peers::{Address, Peer, PeerSet};

/// The longest cluster name and host name, in bytes: one byte holds the length.
const NAME_BYTES_MAX: usize = u8::MAX as usize;

/// Who forms the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum InitialMembers {
    /// The peers, of which this node is one. Every node has the same list, so a majority is enough.
    Listed,
    /// This number of nodes, including this one. Only addresses are known beforehand, and they may be
    /// incomplete: all of the nodes must have found each other.
    Expected(u16),
    /// All nodes that a directory names ([`crate::Formation::set_named`]). All of them must have the same view of it.
    Named,
    /// Others: this node only joins a cluster that exists.
    Others,
}

/// The formation settings of one node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// Distinguishes clusters that can reach each other.
    pub cluster_name: String,
    pub node: NodeId,
    /// The UUID of this node's data directory, which must be durable already.
    pub uuid: Uuid,
    pub initial_members: InitialMembers,
    /// The nodes that are known beforehand, including this one: all initial members if they are
    /// listed, else this node alone.
    pub peers: Vec<Peer>,
    /// Those at the start.
    pub gaps: Gaps,
    /// This node begins no formation before an operator asks for it ([`crate::Formation::release`]).
    pub manual: bool,
    /// A new random UUID at each start. It becomes the id of the cluster if this node's proposal
    /// succeeds.
    pub cluster_id: Uuid,
}

/// An operator's mistake in the list of peers.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ConfigError {
    #[error("node {node} in [[peers]] has an id that is not possible: use 0 to 255")]
    Id { node: NodeId },
    #[error("node {node} is listed twice in [[peers]]: give each peer its own `id`")]
    SameId { node: NodeId },
    #[error(
        "nodes {first} and {second} both use port {port} of {host} in [[peers]]: raft_port is the \
         Kafka port + 1 unless it is set, so leave a gap between the Kafka ports of one host, or \
         set raft_port"
    )]
    SamePort { first: NodeId, second: NodeId, host: String, port: u16 },
    #[error(
        "this node is node {node}, and [[peers]] lists {list}: set node_id to one of these, or \
         start a new node with --join and without the list"
    )]
    NotListed { node: NodeId, list: PeerSet },
    #[error(
        "bootstrap_expect is {count}: set it to the number of nodes that found the cluster, 1 to 255"
    )]
    Expected { count: u16 },
    #[error("the {what} has {bytes} bytes; 1 to {NAME_BYTES_MAX} are possible")]
    Length { what: &'static str, bytes: usize },
}

impl Config {
    pub fn list(&self) -> PeerSet {
        self.peers.iter().map(|peer| peer.node).collect()
    }

    /// Where others reach this node.
    ///
    /// # Panics
    /// If the settings were not checked: then this node may be missing among the peers.
    pub(crate) fn address(&self) -> &Address {
        let own = self.peers.iter().find(|peer| peer.node == self.node);
        &own.expect("the list was checked: this node is in it").address
    }

    /// Refuses settings that cannot work.
    pub fn check(&self) -> Result<(), ConfigError> {
        check_length("cluster name", &self.cluster_name)?;
        if let InitialMembers::Expected(count @ (0 | 256..)) = self.initial_members {
            return Err(ConfigError::Expected { count });
        }
        check_peers(self.node, &self.peers)
    }
}

/// Refuses a list that contains an id or a port twice, or does not contain this node.
pub fn check_peers(node: NodeId, peers: &[Peer]) -> Result<(), ConfigError> {
    let mut ids = PeerSet::default();
    let mut ports = BTreeMap::new();
    for Peer { node, address } in peers {
        check_length("host name of a peer", &address.host)?;
        if u8::try_from(node.0).is_err() {
            return Err(ConfigError::Id { node: *node });
        }
        if ids.contains(*node) {
            return Err(ConfigError::SameId { node: *node });
        }
        ids.insert(*node);
        let host = address.host.trim_end_matches('.').to_ascii_lowercase();
        // Port 0 stands for a Kafka port that the list omits.
        for port in [address.kafka_port, address.raft_port].into_iter().filter(|it| *it != 0) {
            if let Some(first) = ports.insert((host.clone(), port), *node) {
                return Err(ConfigError::SamePort { first, second: *node, host, port });
            }
        }
    }
    match ids.contains(node) {
        true => Ok(()),
        false => Err(ConfigError::NotListed { node, list: ids }),
    }
}

fn check_length(what: &'static str, text: &str) -> Result<(), ConfigError> {
    match text.len() {
        1..=NAME_BYTES_MAX => Ok(()),
        bytes => Err(ConfigError::Length { what, bytes }),
    }
}
