//! [`Member`]: what nodes tell each other about a node.

use uuid::Uuid;
use wal::NodeId;

/// A node in one of its generations. Equal if node and generation are: addresses can change.
#[derive(Clone, Debug)]
pub struct Member {
    pub node: NodeId,
    /// Of its data directory. This is what tells nodes apart.
    pub uuid: Uuid,
    /// When this generation began, by the node's own clock in milliseconds. The later generation counts.
    pub generation: u64,
    /// Where it is reached.
    pub host: String,
    pub gossip_port: u16,
    pub raft_port: u16,
    /// How often the others had lost it. Not sent.
    pub(crate) losses: u32,
}

impl Member {
    pub fn new(node: NodeId, uuid: Uuid, generation: u64, host: String, ports: [u16; 2]) -> Member {
        let [gossip_port, raft_port] = ports;
        Member { node, uuid, generation, host, gossip_port, raft_port, losses: 0 }
    }

    /// The unknown node at an address.
    pub(crate) fn anyone(host: String, gossip_port: u16) -> Member {
        Member::new(NodeId(-1), Uuid::nil(), 0, host, [gossip_port, 0])
    }
}

impl PartialEq for Member {
    fn eq(&self, other: &Member) -> bool {
        (self.uuid, self.generation) == (other.uuid, other.generation)
    }
}

impl Eq for Member {}

impl foca::Identity for Member {
    type Addr = Uuid;

    /// The others take this generation for lost, and only a later one can join them. The step grows, in case that their
    /// last generation of this node began far in the future: its clock may have been wrong.
    fn renew(&self) -> Option<Member> {
        let generation = self.generation.saturating_add(1 << self.losses.min(40));
        Some(Member { generation, losses: self.losses + 1, ..self.clone() })
    }

    fn addr(&self) -> Uuid {
        self.uuid
    }

    fn win_addr_conflict(&self, other: &Member) -> bool {
        self.generation > other.generation
    }
}
