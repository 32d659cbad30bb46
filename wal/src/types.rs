//! Identifiers and numbers in the log, as newtypes. All crates above use them with the same
//! meaning.
//!
//! A type lives in the lowest crate that defines its meaning: groups, replicas, Raft indexes and
//! terms are written into frames here, so they are defined here, together with the node and the
//! shard of a replica. Pure values, on any shard.

use std::fmt;

use rt::ShardId;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        pub struct $name(pub u64);

        impl $name {
            /// The number after this one.
            pub const fn next(self) -> $name {
                $name(self.0 + 1)
            }

            /// The number before this one; zero stays zero.
            pub const fn previous(self) -> $name {
                $name(self.0.saturating_sub(1))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number!(
    /// A Raft group: one partition, or `__meta` (0). Never reused within a cluster.
    GroupId
);
number!(
    /// One placement of a group on a node, assigned once by `__meta`; 0 means none. It is Raft's
    /// peer id, and never a node id.
    ReplicaId
);
number!(
    /// A position in a group's Raft log. Not an offset: entries without records have an index too.
    Index
);
number!(
    /// A Raft term; the leader epoch that clients see.
    Term
);
number!(
    /// The number of a frame in a shard's log. Numbers increase by one and are never reused.
    FrameNumber
);
number!(
    /// The number of a log file of a shard. Numbers increase by one and are never reused.
    FileSequence
);

/// A node of a cluster: the broker id that clients see. Negative numbers are not ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct NodeId(pub i32);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The shard that owns a group on a node with this many shards. `__meta` is group 0, so it is always
/// on shard 0.
pub fn shard_of(group: GroupId, shards: u16) -> ShardId {
    ShardId((group.0 % u64::from(shards.max(1))) as u16)
}

/// The owner of a record; part of every record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Owner {
    pub group: GroupId,
    pub replica: ReplicaId,
}

/// The owner of records of the log itself: its fence concerns replicas that the log does not know.
/// FORMAT.md, "Fence".
pub(crate) const LOG_ITSELF: Owner = Owner { group: GroupId(0), replica: ReplicaId(0) };

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "group {} replica {}", self.group, self.replica)
    }
}

/// The durable state of a Raft replica. `vote` is 0 if the replica has not voted in `term`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HardState {
    pub term: Term,
    pub vote: ReplicaId,
    pub commit: Index,
}

/// The place of a record's body: a file of this log, the position in it, and the length in bytes.
///
/// Valid for [`crate::Wal::read`] while the log is open and the record is live, even if the record
/// is relocated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Location {
    pub file: FileSequence,
    pub position: u64,
    pub length: u32,
}

/// The identity of a log. Every file header contains it; a file with another identity is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    /// The node's UUID.
    pub node: [u8; 16],
    pub shard: ShardId,
    /// The layout generation ([`crate::layout`]), which changes with the number of shards.
    pub generation: u32,
}

/// Whose data the log does not admit, because the layers above are short of memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Backpressure {
    #[default]
    Off,
    Clients,
    /// The leaders on other nodes too.
    All,
}
