//! The description of a snapshot that a leader offers to a replica.
//!
//! It is sent as the data of a `MsgSnapshot`, whose metadata contain index, term and membership.
//! The receiver's archive fetches the segments themselves. Only archives interpret the manifest.
//! Pure.
//!
//! | position  | bytes | field                                                     |
//! |-----------|-------|-----------------------------------------------------------|
//! | 0         | 1     | format: 1                                                 |
//! | 1         | 1     | number of nonces; 0 below format level 2                  |
//! | 2         | 2     | 0                                                         |
//! | 4         | 4     | number of terms, little-endian                            |
//! | 8         | 8     | index of the newest membership change                     |
//! | 16        | 16 t  | for each term: the term, and the index of its first entry |
//! | 16 + 16 t | 12 m  | the nonces of the newest terms (`nonces.rs`)              |
//! |           |       | manifest                                                  |

use bytes::Bytes;
use raft_proto::eraftpb::Snapshot;
use wal::{Index, Term};

use crate::membership::is_sound;
use crate::terms::Terms;

const FORMAT: u8 = 1;
const FIXED_BYTES: usize = 16;

/// The part before the manifest.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct SnapshotHead {
    /// The index of the newest membership change. It may be above the snapshot's.
    pub membership_index: Index,
    /// The terms of the entries up to the last one that the snapshot includes.
    pub terms: Terms,
}

impl SnapshotHead {
    pub(crate) fn join(&self, manifest: &[u8]) -> Bytes {
        let mut bytes = Vec::with_capacity(FIXED_BYTES + 64 + manifest.len());
        bytes.extend_from_slice(&[FORMAT, self.terms.nonces().count(), 0, 0]);
        bytes.extend_from_slice(&self.terms.count().to_le_bytes());
        bytes.extend_from_slice(&self.membership_index.0.to_le_bytes());
        self.terms.encode_into(&mut bytes);
        bytes.extend_from_slice(manifest);
        bytes.into()
    }

    /// Splits the data into the head and the manifest.
    pub(crate) fn split(data: &Bytes) -> Option<(SnapshotHead, Bytes)> {
        let (fixed, rest) = data.split_first_chunk::<FIXED_BYTES>()?;
        let nonces = fixed[1];
        if fixed[..4] != [FORMAT, nonces, 0, 0] {
            return None;
        }
        let count = u32::from_le_bytes(std::array::from_fn(|byte| fixed[4 + byte]));
        let membership_index = u64::from_le_bytes(std::array::from_fn(|byte| fixed[8 + byte]));
        let (terms, manifest) = Terms::split_from(rest, count, nonces)?;
        let head = SnapshotHead { membership_index: Index(membership_index), terms };
        Some((head, data.slice(data.len() - manifest.len()..)))
    }
}

/// Whether a snapshot is valid. raft-rs would panic over others.
pub(crate) fn is_valid(snapshot: &Snapshot) -> bool {
    let metadata = snapshot.get_metadata();
    let (index, term) = (Index(metadata.index), Term(metadata.term));
    SnapshotHead::split(&snapshot.data).is_some_and(|(head, _)| {
        index > Index(0)
            && term > Term(0)
            && head.membership_index > Index(0)
            && head.terms.end_with(index, term)
            && is_sound(metadata.get_conf_state())
    })
}
