//! Peers, their addresses, and sets of node ids. Plain values.
//!
//! The node ids of a cluster are 0 to 255, so a set of them has 32 bytes and only one form. Messages
//! carry it in place of the whole list of peers, to find out whether two nodes have the same list.

use std::fmt;

use wal::NodeId;

/// The address of a node. The host is a name or an IP address, without a port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address {
    pub host: String,
    pub kafka_port: u16,
    pub raft_port: u16,
}

/// One entry of the list of peers, which must be the same on every node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer {
    pub node: NodeId,
    pub address: Address,
}

/// A set of node ids; bit `n % 64` of word `n / 64` is node `n`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerSet([u64; 4]);

impl PeerSet {
    /// # Panics
    /// If the id is not one that a cluster allows: [`crate::check_peers`] refuses those.
    pub(crate) fn insert(&mut self, node: NodeId) {
        let id = id_byte(node);
        self.0[usize::from(id) / 64] |= 1 << (id % 64);
    }

    pub fn contains(&self, node: NodeId) -> bool {
        let id = u8::try_from(node.0);
        id.is_ok_and(|id| self.0[usize::from(id) / 64] & 1 << (id % 64) != 0)
    }

    pub fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether `other` contains every node of this set.
    pub(crate) fn is_subset(self, other: PeerSet) -> bool {
        self.iter().all(|node| other.contains(node))
    }

    /// The smallest number of nodes that is more than half of the set.
    pub fn majority(&self) -> usize {
        self.len() / 2 + 1
    }

    /// The ids, ascending.
    pub fn iter(self) -> impl Iterator<Item = NodeId> {
        let mut words = self.0;
        std::iter::from_fn(move || {
            let place = words.iter().position(|word| *word != 0)?;
            let bit = words[place].trailing_zeros();
            words[place] &= words[place] - 1;
            Some(NodeId(place as i32 * 64 + bit as i32))
        })
    }

    pub(crate) fn words(self) -> [u64; 4] {
        self.0
    }

    pub(crate) fn from_words(words: [u64; 4]) -> PeerSet {
        PeerSet(words)
    }
}

/// The id in the one byte that sets, messages and the file `founding` have for it.
pub(crate) fn id_byte(node: NodeId) -> u8 {
    u8::try_from(node.0).expect("the ids of all peers were checked: 0 to 255")
}

impl FromIterator<NodeId> for PeerSet {
    fn from_iter<I: IntoIterator<Item = NodeId>>(nodes: I) -> PeerSet {
        let mut set = PeerSet::default();
        nodes.into_iter().for_each(|node| set.insert(node));
        set
    }
}

/// `[1, 2, 3]`
impl fmt::Display for PeerSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter().map(|node| node.0)).finish()
    }
}
