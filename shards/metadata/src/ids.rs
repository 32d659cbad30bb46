//! Identifiers of the metadata layer. Plain values, any shard.
//!
//! Those of groups, replicas, nodes and terms belong to the `wal` crate.

use std::fmt;
use std::ops::Range;

use uuid::Uuid;

pub use wal::{GroupId, NodeId, ReplicaId, Term};

/// Most replicas of a partition: as many as a Raft group can have.
pub(crate) const REPLICAS_MAX: usize = raft::REPLICAS_MAX;

/// The id of a topic. A topic that is deleted and created again has a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicId(pub Uuid);

impl TopicId {
    /// Makes an id from 16 random bytes, or `None` if they would make one that Kafka reserves
    /// (zero, one) or that starts with `-` in text and would look like an option to the tools.
    pub fn from_random(bytes: [u8; 16]) -> Option<TopicId> {
        let id = uuid::Builder::from_random_bytes(bytes).into_uuid();
        let starts_with_dash = id.as_bytes()[0] >> 2 == 62;
        (!starts_with_dash).then_some(TopicId(id))
    }
}

/// Kafka's text form of a UUID: 22 characters of unpadded base64url.
pub fn base64url(id: Uuid) -> String {
    data_encoding::BASE64URL_NOPAD.encode(id.as_bytes())
}

impl fmt::Display for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&base64url(self.0))
    }
}

/// The producer ids that a shard may assign before it must reserve more. Empty at first.
pub type ProducerIdBlock = Range<i64>;
