//! The identity of a node: its id, its UUID, its cluster.
//!
//! The identity never depends on an address. The UUID is created once per data directory, so a node
//! that has lost its data directory is a different node, even with the same configuration. Pure
//! values, on any shard.

use std::fmt;

use data_encoding::BASE64URL_NOPAD;
use wal::NodeId;

/// The UUID of a node's data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeUuid(pub [u8; 16]);

impl fmt::Display for NodeUuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, byte) in self.0.iter().enumerate() {
            if matches!(at, 4 | 6 | 8 | 10) {
                f.write_str("-")?;
            }
            write!(f, "{byte:02x}")?;
        }
        Ok(())
    }
}

/// The UUID of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId(pub [u8; 16]);

impl ClusterId {
    /// Reads the form in which a cluster id is displayed.
    pub fn parse(text: &str) -> Option<ClusterId> {
        BASE64URL_NOPAD.decode(text.as_bytes()).ok()?.try_into().ok().map(ClusterId)
    }
}

impl fmt::Display for ClusterId {
    /// In the form of Kafka's tools: 22 characters of unpadded base64url.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&BASE64URL_NOPAD.encode(&self.0))
    }
}

/// What a node sends about itself in every handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    pub node: NodeId,
    pub uuid: NodeUuid,
    /// `None` while the node belongs to no cluster.
    pub cluster: Option<ClusterId>,
    /// The configured name, which must be equal on all nodes of a cluster. It distinguishes
    /// clusters that have no id yet. At most `CLUSTER_NAME_MAX_BYTES` bytes, without
    /// control characters.
    pub cluster_name: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_shown_as_operators_know_them() {
        let uuid = NodeUuid(std::array::from_fn(|at| at as u8 * 17));
        assert_eq!(uuid.to_string(), "00112233-4455-6677-8899-aabbccddeeff");
        assert_eq!(ClusterId(uuid.0).to_string(), "ABEiM0RVZneImaq7zN3u_w");
        assert_eq!(ClusterId([0xff; 16]).to_string(), "_____________________w");
        assert_eq!(ClusterId::parse("ABEiM0RVZneImaq7zN3u_w"), Some(ClusterId(uuid.0)));
        for wrong in ["", "prod", "ABEiM0RVZneImaq7zN3u_x", "ABEiM0RVZneImaq7zN3u_w=="] {
            assert_eq!(ClusterId::parse(wrong), None, "{wrong}");
        }
    }
}
