//! Raft's own part of a group checkpoint.
//!
//! The body of a checkpoint record is this head, then the machine's bytes. A head holds term, vote,
//! commit and membership as they were when the checkpoint was written, so that a group can be
//! recovered from its newest checkpoint alone, and the terms of all entries that the checkpoint has
//! passed and that can still be fetched. Pure:
//!
//! | position | bytes | field                                                     |
//! |----------|-------|-----------------------------------------------------------|
//! | 0        | 1     | format: 2, or 3 if there are nonces (format level 2)      |
//! | 1        | 1     | number of nonces                                          |
//! | 2        | 2     | 0                                                         |
//! | 4        | 4     | length of the membership, little-endian                   |
//! | 8        | 8     | term                                                      |
//! | 16       | 8     | vote                                                      |
//! | 24       | 8     | commit                                                    |
//! | 32       | 8     | index of the newest membership change                     |
//! | 40       | 4     | number of terms                                           |
//! | 44       | 4     | 0                                                         |
//! | 48       | n     | membership (`eraftpb.ConfState`)                          |
//! | 48 + n   | 16 t  | for each term: the term, and the index of its first entry |
//! |          | 12 m  | the nonces of the newest terms (`nonces.rs`)              |

use bytes::Bytes;
use prost::Message as _;
use raft_proto::eraftpb::ConfState;
use wal::{HardState, Index, ReplicaId, Term};

use crate::nonces::NONCES_MAX_BYTES;
use crate::terms::{Terms, TERMS_MAX_BYTES};

const FORMAT: u8 = 2;
const FORMAT_WITH_NONCES: u8 = 3;
const FIXED_BYTES: usize = 48;
/// The maximum number of replicas of a group, so that its membership fits into every log.
pub const REPLICAS_MAX: usize = 64;
/// The maximum for `__meta`, group 0, which has a replica on every node. Its voters have the limit above.
pub(crate) const META_REPLICAS_MAX: usize = 512;
/// The longest head. A voter is in at most three lists and a learner in one, with at most 11 bytes in each.
pub const HEAD_MAX_BYTES: usize = FIXED_BYTES
    + 11 * (2 * REPLICAS_MAX + META_REPLICAS_MAX)
    + 2
    + TERMS_MAX_BYTES
    + NONCES_MAX_BYTES;

/// Raft's part of a checkpoint.
#[derive(Debug, Clone, PartialEq)]
pub struct RaftHead {
    pub hard_state: HardState,
    /// The index of the membership change; it may be above the checkpoint's own index.
    pub membership_index: Index,
    pub membership: ConfState,
    /// The terms of the entries up to the checkpoint.
    pub terms: Terms,
}

/// The body of a membership record of a group with one voter.
pub fn sole_voter(replica: ReplicaId) -> Bytes {
    ConfState { voters: vec![replica.0], ..ConfState::default() }.encode_to_vec().into()
}

/// Why the body of a checkpoint cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HeadError {
    /// There are fewer bytes than the head requires.
    #[error("the checkpoint is truncated after {0} bytes")]
    Short(usize),
    /// Written by another version of this program.
    #[error(
        "the checkpoint has format {0}; this version supports {FORMAT} and {FORMAT_WITH_NONCES}"
    )]
    Format(u8),
    /// The membership is not a valid `ConfState`.
    #[error("the checkpoint's membership cannot be decoded")]
    Membership,
    /// The list is empty, its terms or indexes do not rise, or it does not include the checkpoint's
    /// entry.
    #[error("the checkpoint's list of terms is invalid")]
    Terms,
}

impl RaftHead {
    /// Encodes the head, with which a checkpoint record begins. The machine's bytes follow.
    pub fn encode(&self) -> Vec<u8> {
        let membership = self.membership.encode_to_vec();
        let mut bytes = Vec::with_capacity(FIXED_BYTES + membership.len() + 64);
        let nonces = self.terms.nonces().count();
        let format = if nonces == 0 { FORMAT } else { FORMAT_WITH_NONCES };
        bytes.extend_from_slice(&[format, nonces, 0, 0]);
        bytes.extend_from_slice(&(membership.len() as u32).to_le_bytes());
        let HardState { term, vote, commit } = self.hard_state;
        for number in [term.0, vote.0, commit.0, self.membership_index.0] {
            bytes.extend_from_slice(&number.to_le_bytes());
        }
        bytes.extend_from_slice(&self.terms.count().to_le_bytes());
        bytes.extend_from_slice(&[0; 4]);
        bytes.extend_from_slice(&membership);
        self.terms.encode_into(&mut bytes);
        bytes
    }
}

/// Splits the body of a checkpoint record into Raft's head and the machine's bytes.
pub fn decode_checkpoint(body: &Bytes) -> Result<(RaftHead, Bytes), HeadError> {
    let short = || HeadError::Short(body.len());
    if body.first().is_some_and(|format| ![FORMAT, FORMAT_WITH_NONCES].contains(format)) {
        return Err(HeadError::Format(body[0]));
    }
    let fixed: &[u8; FIXED_BYTES] =
        body.get(..FIXED_BYTES).and_then(|fixed| fixed.try_into().ok()).ok_or_else(short)?;
    let length = |at: usize| u32::from_le_bytes(std::array::from_fn(|byte| fixed[at + byte]));
    let number = |at: usize| u64::from_le_bytes(std::array::from_fn(|byte| fixed[at + byte]));
    let end = FIXED_BYTES.checked_add(length(4) as usize).ok_or_else(short)?;
    let membership = body.get(FIXED_BYTES..end).ok_or_else(short)?;
    let count = length(40);
    if body.len() - end < count as usize * 16 {
        return Err(short());
    }
    let nonces = if fixed[0] == FORMAT { 0 } else { fixed[1] };
    let (terms, rest) = Terms::split_from(&body[end..], count, nonces).ok_or(HeadError::Terms)?;
    let head = RaftHead {
        hard_state: HardState {
            term: Term(number(8)),
            vote: ReplicaId(number(16)),
            commit: Index(number(24)),
        },
        membership_index: Index(number(32)),
        membership: ConfState::decode(membership).map_err(|_| HeadError::Membership)?,
        terms,
    };
    Ok((head, body.slice(body.len() - rest.len()..)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head() -> RaftHead {
        RaftHead {
            hard_state: HardState { term: Term(7), vote: ReplicaId(3), commit: Index(0x0102) },
            membership_index: Index(5),
            membership: ConfState::from((vec![3, 4], vec![])),
            terms: Terms::since(Index(5), Term(6)),
        }
    }

    #[test]
    fn the_longest_head_fits_its_limit() {
        let many = vec![u64::MAX; REPLICAS_MAX];
        let membership = ConfState {
            voters: many.clone(),
            voters_outgoing: many.clone(),
            learners_next: many,
            learners: vec![u64::MAX; META_REPLICAS_MAX - REPLICAS_MAX],
            auto_leave: true,
        };
        let mut terms = Terms::since(Index(1), Term(1));
        (2..=5_000).for_each(|at| terms.push(Index(at), Term(at)));
        (2..=5_000).for_each(|at| terms.nonces_mut().push(Term(at), 7));
        let longest = RaftHead { membership, terms: terms.up_to(Index(5_000)), ..head() };
        let bytes = longest.encode();
        assert_eq!(decode_checkpoint(&bytes.clone().into()), Ok((longest, Bytes::new())));
        assert!(bytes.len() <= HEAD_MAX_BYTES, "{} bytes", bytes.len());
    }

    #[test]
    fn the_layout_is_pinned() {
        let mut bytes = vec![2, 0, 0, 0, 4, 0, 0, 0];
        bytes.extend([7, 0, 0, 0, 0, 0, 0, 0]);
        bytes.extend([3, 0, 0, 0, 0, 0, 0, 0]);
        bytes.extend([2, 1, 0, 0, 0, 0, 0, 0]);
        bytes.extend([5, 0, 0, 0, 0, 0, 0, 0]);
        bytes.extend([1, 0, 0, 0, 0, 0, 0, 0]);
        bytes.extend([0x0a, 2, 3, 4]);
        bytes.extend([6, 0, 0, 0, 0, 0, 0, 0]);
        bytes.extend([5, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(head().encode(), bytes);
        bytes.extend(b"application");
        let (decoded, application) = decode_checkpoint(&bytes.into()).expect("decodes");
        assert_eq!((decoded, &application[..]), (head(), &b"application"[..]));
    }

    #[test]
    fn truncated_heads_and_other_formats_are_refused() {
        let bytes = head().encode();
        for length in 0..bytes.len() {
            let cut = Bytes::copy_from_slice(&bytes[..length]);
            assert_eq!(decode_checkpoint(&cut), Err(HeadError::Short(length)));
        }
        let mut other = bytes.clone();
        other[0] = 1;
        assert_eq!(decode_checkpoint(&other.into()), Err(HeadError::Format(1)));
        for length in [4..8, 40..44] {
            let mut lying = bytes.clone();
            lying[length].copy_from_slice(&u32::MAX.to_le_bytes());
            assert!(matches!(decode_checkpoint(&lying.into()), Err(HeadError::Short(_))));
        }
        let mut without = bytes;
        without[40] = 0;
        assert_eq!(decode_checkpoint(&without.into()), Err(HeadError::Terms));
    }
}
