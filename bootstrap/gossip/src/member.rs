//! [`Member`]: what nodes tell each other about a node.

use uuid::Uuid;
use wal::NodeId;

/// A node in one of its lives. Equal if node and life are: addresses can change.
#[derive(Clone, Debug)]
pub struct Member {
    pub node: NodeId,
    /// Of its data directory. This is what tells nodes apart.
    pub uuid: Uuid,
    /// When this life began, by the node's own clock in milliseconds. The later life counts.
    pub life: u64,
    /// Where it is reached.
    pub host: String,
    pub gossip_port: u16,
    pub raft_port: u16,
    /// How often the others had lost it. Not sent.
    pub(crate) losses: u32,
}

impl Member {
    pub fn new(node: NodeId, uuid: Uuid, life: u64, host: String, ports: [u16; 2]) -> Member {
        let [gossip_port, raft_port] = ports;
        Member { node, uuid, life, host, gossip_port, raft_port, losses: 0 }
    }

    /// The unknown node at an address.
    pub(crate) fn anyone(host: String, gossip_port: u16) -> Member {
        Member::new(NodeId(-1), Uuid::nil(), 0, host, [gossip_port, 0])
    }
}

impl PartialEq for Member {
    fn eq(&self, other: &Member) -> bool {
        (self.uuid, self.life) == (other.uuid, other.life)
    }
}

impl Eq for Member {}

impl foca::Identity for Member {
    type Addr = Uuid;

    /// The others take this life for lost, and only a later one can join them. The step grows, in case that their
    /// last life of this node began far in the future: its clock may have been wrong.
    fn renew(&self) -> Option<Member> {
        let life = self.life.saturating_add(1 << self.losses.min(40));
        Some(Member { life, losses: self.losses + 1, ..self.clone() })
    }

    fn addr(&self) -> Uuid {
        self.uuid
    }

    fn win_addr_conflict(&self, other: &Member) -> bool {
        self.life > other.life
    }
}
