//! The records that callers append, and the reasons for fencing a replica.
//!
//! Bodies are opaque: slices that are copied once, into a frame. Pure values.

use crate::error::DiskError;
use crate::format::{u64_at, Pointer, RecordKind, POINTER_BYTES};
use crate::types::{FileSequence, FrameNumber, HardState, Index, Owner, Term};

/// Resolves when the payload of a pointer is durable, or with the error that prevents it.
pub type PayloadDurable = rt::local::oneshot::Receiver<Result<(), DiskError>>;

/// One record to append. Bodies come as several slices, written one after the other.
#[derive(Debug, Clone, Copy)]
pub enum RecordRef<'a> {
    /// An entry. All earlier entries of the owner from `index` on are truncated.
    Append {
        owner: Owner,
        index: Index,
        term: Term,
        body: &'a [&'a [u8]],
        /// The end of `body`, if its checksum is known.
        tail: Option<Tail>,
    },
    /// Truncates all entries from `from` on. `term` is only shown by tools.
    Truncate {
        owner: Owner,
        from: Index,
        term: Term,
    },
    HardState {
        owner: Owner,
        state: HardState,
    },
    /// The membership at `index`; the newest one is valid.
    Membership {
        owner: Owner,
        index: Index,
        term: Term,
        body: &'a [&'a [u8]],
    },
    /// Entries up to `index` are durable elsewhere, and this record replaces them. Later entries
    /// with a lower term are truncated.
    Checkpoint {
        owner: Owner,
        index: Index,
        term: Term,
        body: &'a [&'a [u8]],
    },
    /// The first checkpoint of a new replica. Refused with [`crate::WalError::Known`] if the log
    /// has records of it, since it would replace them.
    First {
        owner: Owner,
        index: Index,
        term: Term,
        body: &'a [&'a [u8]],
    },
    /// The replica was removed from this node: this replaces all of its records, and it accepts no
    /// further ones.
    Tombstone {
        owner: Owner,
    },
    /// An entry whose payload the caller writes to a segment. Recovery returns `prefix`. See
    /// [`crate::Wal::append_pointer`].
    Pointer {
        owner: Owner,
        index: Index,
        term: Term,
        pointer: Pointer,
        prefix: &'a [&'a [u8]],
    },
}

impl RecordRef<'_> {
    fn owner(&self) -> Owner {
        match *self {
            RecordRef::Append { owner, .. }
            | RecordRef::Truncate { owner, .. }
            | RecordRef::HardState { owner, .. }
            | RecordRef::Membership { owner, .. }
            | RecordRef::Checkpoint { owner, .. }
            | RecordRef::First { owner, .. }
            | RecordRef::Tombstone { owner }
            | RecordRef::Pointer { owner, .. } => owner,
        }
    }

    pub(crate) fn class(&self) -> RecordClass {
        match self {
            RecordRef::Append { .. } | RecordRef::Pointer { .. } => RecordClass::Data,
            RecordRef::HardState { .. }
            | RecordRef::Membership { .. }
            | RecordRef::Truncate { .. }
            | RecordRef::Checkpoint { .. }
            | RecordRef::First { .. }
            | RecordRef::Tombstone { .. } => RecordClass::Needed,
        }
    }

    pub(crate) fn parts(&self) -> Parts<'_> {
        let owner = self.owner();
        let plain = |kind, index, term, slices| Parts {
            kind,
            relocated: false,
            owner,
            index,
            term,
            head: Head::default(),
            slices,
            tail: Tail::default(),
        };
        match *self {
            RecordRef::Append { index, term, body, tail, .. } => Parts {
                tail: tail.unwrap_or_default(),
                ..plain(RecordKind::Append, index, term, body)
            },
            RecordRef::Truncate { from, term, .. } => plain(RecordKind::Truncate, from, term, &[]),
            RecordRef::HardState { state, .. } => Parts {
                head: Head::of(&state.vote.0.to_le_bytes()),
                ..plain(RecordKind::HardState, state.commit, state.term, &[])
            },
            RecordRef::Membership { index, term, body, .. } => {
                plain(RecordKind::Membership, index, term, body)
            }
            RecordRef::Checkpoint { index, term, body, .. }
            | RecordRef::First { index, term, body, .. } => {
                plain(RecordKind::Checkpoint, index, term, body)
            }
            RecordRef::Tombstone { .. } => plain(RecordKind::Tombstone, Index(0), Term(0), &[]),
            RecordRef::Pointer { index, term, pointer, prefix, .. } => Parts {
                head: Head::of(&pointer.encode()),
                ..plain(RecordKind::Pointer, index, term, prefix)
            },
        }
    }
}

/// The last bytes of a body, whose CRC-32C the caller knows. The log then reads them only to copy
/// them. With a wrong checksum, recovery would take the record for corrupt.
#[derive(Debug, Clone, Copy, Default)]
pub struct Tail {
    pub bytes: usize,
    pub crc: u32,
}

impl Tail {
    /// The CRC-32C of `body`, which ends with this tail.
    pub fn checksum(self, body: &[u8]) -> u32 {
        let before = rt::crc32c_append(0, &body[..body.len() - self.bytes]);
        let crc = rt::crc32c_join(before, self.crc, self.bytes);
        debug_assert_eq!(crc, rt::crc32c_append(0, body), "the tail has the stated checksum");
        crc
    }
}

/// A record in parts: the fields of its header, and the slices of its body.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Parts<'a> {
    pub kind: RecordKind,
    pub relocated: bool,
    pub owner: Owner,
    pub index: Index,
    pub term: Term,
    /// The part of the body that the log itself defines; it precedes the slices.
    pub head: Head,
    pub slices: &'a [&'a [u8]],
    pub tail: Tail,
}

impl Parts<'_> {
    pub(crate) fn body_length(&self) -> usize {
        let slices: usize = self.slices.iter().map(|slice| slice.len()).sum();
        self.head.bytes().len() + slices
    }
}

/// A few bytes, without an allocation.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Head {
    bytes: [u8; POINTER_BYTES],
    length: u8,
}

impl Head {
    pub(crate) fn of(bytes: &[u8]) -> Head {
        let mut head = Head { length: bytes.len() as u8, ..Head::default() };
        head.bytes[..bytes.len()].copy_from_slice(bytes);
        head
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.length)]
    }
}

/// Why a replica may have lost durable records. Such a replica does not vote, campaign or
/// acknowledge until it is removed and added again as a new replica. A sole voter stays offline
/// until an operator accepts the loss ([`crate::Wal::accept_corruption`]).
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Corruption {
    /// A durable frame is corrupt and contained, or may have contained, a live record of the
    /// replica.
    #[error("frame {frame} of the log is damaged (file {file}, position {position})")]
    CorruptFrame { frame: FrameNumber, file: FileSequence, position: u64 },
    /// A file of the log is missing.
    #[error("log file {file} is missing")]
    MissingFile { file: FileSequence },
    /// The header of a file is corrupt, so its frames cannot be verified.
    #[error("the header of log file {file} is damaged")]
    UnreadableHeader { file: FileSequence },
    /// The last file of the log was truncated, so later frames may be missing.
    #[error("log file {file} is truncated, and records in the missing part may be lost")]
    TruncatedFile { file: FileSequence },
    /// The log ends before a frame that was durable: files or blocks at its end are missing.
    #[error("the log ends with frame {last}, but frames up to {reached} were durable")]
    LostEnd { last: FrameNumber, reached: FrameNumber },
    /// The commit index is higher than the last entry.
    #[error("commit index {commit} is higher than the last entry {last}")]
    CommitBeyondLog { commit: Index, last: Index },
    /// There is a gap between entries.
    #[error("entry {expected} is missing: the next one is {found}")]
    Gap { expected: Index, found: Index },
    /// An earlier recovery was interrupted after it had found corruption; only its log messages show
    /// the kind of corruption.
    #[error("an earlier recovery found damage and was interrupted")]
    FoundBefore,
    /// A record of the replica was found to be corrupt when its file had to be recycled.
    #[error("a record in log file {file} at position {position} is damaged")]
    CorruptRecord { file: FileSequence, position: u64 },
    /// The replica is being repaired, or was when the repair ended too soon.
    #[error("a repair was interrupted: run it again")]
    UnderRepair,
    /// Another replica knows of entries that this one has acknowledged and does not have.
    #[error(
        "it has acknowledged entries up to {acknowledged}, but ends with entry {last}: the data directory is from a \
         backup, or its machine was set back to a snapshot"
    )]
    Forgotten { acknowledged: Index, last: Index },
    /// Its leader has another history.
    #[error(
        "it has other entries than its leader in term {term}: this node or others were restored from a copy, and \
         went on without the rest. Keep a copy of this data directory: it may have records that the others lack"
    )]
    Diverged { term: Term },
    /// The replica may have been in a log whose data directory is offline.
    #[error("a data directory of this node went offline")]
    DirectoryOffline,
    /// Written by a later version of this program.
    #[error("damage of an unknown kind ({code})")]
    Unknown { code: u64 },
}

const FENCE_BYTES: usize = 24;

impl Corruption {
    /// The body of a fence record (FORMAT.md, "Fence").
    pub(crate) fn encode(&self) -> Head {
        let (code, first, second) = match *self {
            Corruption::CorruptFrame { frame, file, position } => {
                // The position is a multiple of the block size; file numbers never reach 2^32.
                (1, frame.0, (file.0 << 32) | (position / crate::format::BLOCK_BYTES))
            }
            Corruption::MissingFile { file } => (2, file.0, 0),
            Corruption::UnreadableHeader { file } => (3, file.0, 0),
            Corruption::CommitBeyondLog { commit, last } => (4, commit.0, last.0),
            Corruption::Gap { expected, found } => (5, expected.0, found.0),
            Corruption::FoundBefore => (6, 0, 0),
            Corruption::TruncatedFile { file } => (7, file.0, 0),
            Corruption::LostEnd { last, reached } => (8, last.0, reached.0),
            Corruption::CorruptRecord { file, position } => (9, file.0, position),
            Corruption::UnderRepair => (10, 0, 0),
            Corruption::Forgotten { acknowledged, last } => (11, acknowledged.0, last.0),
            Corruption::Diverged { term } => (12, term.0, 0),
            Corruption::DirectoryOffline => (13, 0, 0),
            Corruption::Unknown { code } => (code, 0, 0),
        };
        fence_body(code, first, second)
    }

    /// `Ok(None)` is the operator's acceptance. `Err` if the body is too short.
    pub(crate) fn decode(body: &[u8]) -> Result<Option<Corruption>, ()> {
        if body.len() < FENCE_BYTES {
            return Err(());
        }
        let (code, first, second) = (u64_at(body, 0), u64_at(body, 8), u64_at(body, 16));
        Ok(Some(match code {
            0 => return Ok(None),
            1 => Corruption::CorruptFrame {
                frame: FrameNumber(first),
                file: FileSequence(second >> 32),
                position: (second & u64::from(u32::MAX)) * crate::format::BLOCK_BYTES,
            },
            2 => Corruption::MissingFile { file: FileSequence(first) },
            3 => Corruption::UnreadableHeader { file: FileSequence(first) },
            4 => Corruption::CommitBeyondLog { commit: Index(first), last: Index(second) },
            5 => Corruption::Gap { expected: Index(first), found: Index(second) },
            6 => Corruption::FoundBefore,
            7 => Corruption::TruncatedFile { file: FileSequence(first) },
            8 => Corruption::LostEnd { last: FrameNumber(first), reached: FrameNumber(second) },
            9 => Corruption::CorruptRecord { file: FileSequence(first), position: second },
            10 => Corruption::UnderRepair,
            11 => Corruption::Forgotten { acknowledged: Index(first), last: Index(second) },
            12 => Corruption::Diverged { term: Term(first) },
            13 => Corruption::DirectoryOffline,
            code => Corruption::Unknown { code },
        }))
    }
}

/// The body of a fence record with which an operator accepts the loss.
pub(crate) fn acceptance() -> Head {
    fence_body(0, 0, 0)
}

fn fence_body(code: u64, first: u64, second: u64) -> Head {
    let mut bytes = [0; FENCE_BYTES];
    bytes[0..8].copy_from_slice(&code.to_le_bytes());
    bytes[8..16].copy_from_slice(&first.to_le_bytes());
    bytes[16..24].copy_from_slice(&second.to_le_bytes());
    Head::of(&bytes)
}

/// The class of a record, which determines whether it can be refused.
///
/// Data stops while [`crate::core::RESERVED_FILES`] whole files of the budget are free. All other
/// records are never refused: they are needed to free space in the log, or are decisions of Raft
/// that cannot be undone. They use the reserved files and, if those are not enough, further files
/// beyond the budget, which are removed when they are recycled. See `recycle.rs` for why the log
/// always accepts data again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordClass {
    Data,
    /// Votes, memberships, reserved entries, checkpoints, truncations, tombstones, fences, and
    /// relocated records.
    Needed,
}
