//! Asks a Chronik broker for the spare replicas, which its Metadata responses otherwise omit.
//!
//! The request has an empty tagged field, which other brokers ignore (KIP-482). Each partition with a
//! spare then has that field too: the node as a big-endian `i32`, and 1 if it is in sync or else 0.

use bytes::Bytes;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;

/// Far above the tags that Kafka assigns.
pub const TAG: i32 = 11_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Spare {
    pub node: i32,
    pub is_in_sync: bool,
}

impl Spare {
    pub fn of(partition: &MetadataResponsePartition) -> Option<Spare> {
        let (node, rest) = partition.unknown_tagged_fields.get(&TAG)?.split_first_chunk()?;
        Some(Spare { node: i32::from_be_bytes(*node), is_in_sync: *rest.first()? == 1 })
    }

    pub fn encode(self) -> Bytes {
        self.node.to_be_bytes().into_iter().chain([self.is_in_sync.into()]).collect()
    }
}
