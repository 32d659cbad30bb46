//! Control entries of a partition's Raft group: decisions of the leader that all replicas must
//! apply and that are not records.
//!
//! Encoded as the payload of an entry of kind control; fixed width, big endian:
//!
//! | bytes | field |
//! |---|---|
//! | 1 | kind: 1 = log start, 2 = expiry of producers, 3 = local log start (from format level 4 on), 4 = validated batches (from level 13 on) |
//! | 8 | log start or local log start: the new offset; validated batches: their first offset, or -1 |
//!
//! or, for an expiry:
//!
//! | bytes | field |
//! |---|---|
//! | 8 | the leader's clock in ms, when it proposed this |
//! | 8 | Raft index: producers whose last batch is this entry or an earlier one expire; 0 for none |

use thiserror::Error;
use wal::Index;

use super::producers::Expiry;

const LOG_START: u8 = 1;
const EXPIRY: u8 = 2;
const LOCAL_LOG_START: u8 = 3;
const VALIDATED_FROM: u8 = 4;
/// The longest payload of a control entry.
const CONTROL_MAX_BYTES: usize = 17;

// The partition's log keeps these entries whole, and recovery knows the whole of them.
const _: () = assert!(raft::DESCRIPTOR_BYTES + CONTROL_MAX_BYTES <= log::BARE_BODY_MAX_BYTES);

/// A decision that every replica of the partition applies when it is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Control {
    /// Records below this offset are deleted (retention, DeleteRecords).
    LogStart(i64),
    /// Idempotent producers that have sent nothing for a long time are forgotten.
    Expiry(Expiry),
    /// Records below this offset are only in the bucket.
    LocalLogStart(i64),
    /// From this offset on, each batch's header has the largest timestamp of its records. None withdraws that.
    ValidatedFrom(Option<i64>),
}

/// The payload of a control entry is not one that this version knows.
#[derive(Debug, Error, PartialEq, Eq)]
#[error("unknown control entry of kind {kind:?} with {length} bytes")]
pub struct UnknownControl {
    length: usize,
    kind: Option<u8>,
}

impl Control {
    /// Tools can distinguish them in the log without the payload.
    pub(crate) fn kind(self) -> u8 {
        match self {
            Control::LogStart(_) => LOG_START,
            Control::Expiry(_) => EXPIRY,
            Control::LocalLogStart(_) => LOCAL_LOG_START,
            Control::ValidatedFrom(_) => VALIDATED_FROM,
        }
    }

    pub fn encode(self) -> Vec<u8> {
        let mut bytes = vec![self.kind()];
        match self {
            Control::LogStart(offset) | Control::LocalLogStart(offset) => {
                bytes.extend_from_slice(&offset.to_be_bytes())
            }
            Control::ValidatedFrom(offset) => {
                bytes.extend_from_slice(&offset.unwrap_or(-1).to_be_bytes())
            }
            Control::Expiry(Expiry { leader_ms, up_to }) => {
                bytes.extend_from_slice(&leader_ms.to_be_bytes());
                bytes.extend_from_slice(&up_to.0.to_be_bytes());
            }
        }
        assert!(bytes.len() <= CONTROL_MAX_BYTES, "a control entry of {} bytes", bytes.len());
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Result<Control, UnknownControl> {
        let unknown = || UnknownControl { length: bytes.len(), kind: bytes.first().copied() };
        let (&kind, fields) = bytes.split_first().ok_or_else(unknown)?;
        let (first, rest) = fields.split_first_chunk().ok_or_else(unknown)?;
        let first = i64::from_be_bytes(*first);
        match (kind, rest) {
            (LOG_START, []) => Ok(Control::LogStart(first)),
            (LOCAL_LOG_START, []) => Ok(Control::LocalLogStart(first)),
            (VALIDATED_FROM, []) if first >= -1 => {
                Ok(Control::ValidatedFrom((first >= 0).then_some(first)))
            }
            (EXPIRY, _) => {
                let up_to = rest.try_into().map_err(|_| unknown())?;
                let up_to = Index(u64::from_be_bytes(up_to));
                Ok(Control::Expiry(Expiry { leader_ms: first, up_to }))
            }
            _ => Err(unknown()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_start_is_pinned_byte_by_byte() {
        let bytes = Control::LogStart(0x0102_0304).encode();
        assert_eq!(bytes, [1, 0, 0, 0, 0, 1, 2, 3, 4]);
        assert_eq!(Control::decode(&bytes), Ok(Control::LogStart(0x0102_0304)));
    }

    #[test]
    fn local_log_start_is_pinned_byte_by_byte() {
        let bytes = Control::LocalLogStart(0x0102_0304).encode();
        assert_eq!(bytes, [3, 0, 0, 0, 0, 1, 2, 3, 4]);
        assert_eq!(Control::decode(&bytes), Ok(Control::LocalLogStart(0x0102_0304)));
        assert!(Control::decode(&[3; 8]).is_err() && Control::decode(&[3; 10]).is_err());
    }

    #[test]
    fn an_expiry_is_pinned_byte_by_byte() {
        let expiry = Control::Expiry(Expiry { leader_ms: 0x0102, up_to: Index(0x0304) });
        let bytes = expiry.encode();
        assert_eq!(bytes, [2, 0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 0, 0, 3, 4]);
        assert_eq!(Control::decode(&bytes), Ok(expiry));
    }

    #[test]
    fn other_payloads_are_refused() {
        assert!(Control::decode(&[]).is_err());
        assert!(Control::decode(&[1, 2]).is_err());
        assert!(Control::decode(&[1; 10]).is_err());
        assert!(Control::decode(&[2; 9]).is_err());
        assert!(Control::decode(&[2; 18]).is_err());
        assert!(Control::decode(&[9; 9]).is_err());
    }
}
