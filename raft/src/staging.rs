//! [`Staging`]: the interface through which the Raft driver writes long payloads directly to
//! segments.
//!
//! A long payload is not written to the write-ahead log. The group's [`Staging`] selects a place
//! for it and writes it there, and the record in the log is a pointer. The frame of the pointer is
//! written only when the payload is durable. raft-rs gets a descriptor as for every entry, and each
//! replica decides independently which entries are staged.
//!
//! The body of a pointer record: the log's pointer (24 bytes), the descriptor, then the *edges*,
//! whose contents the staging area defines. They begin with the first bytes of the payload,
//! [`STAGED_HEAD_MIN_BYTES`] at least, so that recovery knows every entry's head.

use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;

use bytes::Bytes;
use wal::format::POINTER_BYTES;
use wal::{Index, Location, PayloadDurable, Pointer, RecoveredEntry, WalError, PREFIX_BYTES};

use crate::entry::{self, Descriptor, EntryKind, DESCRIPTOR_BYTES};

/// A pointer record contains at least this many of the payload's first bytes.
pub const STAGED_HEAD_MIN_BYTES: usize = PREFIX_BYTES - POINTER_BYTES - DESCRIPTOR_BYTES;

/// The next entry that will be appended to the log.
#[derive(Clone, Copy)]
pub struct Appending<'a> {
    pub index: Index,
    /// Its length is that of the payload.
    pub descriptor: Descriptor,
    /// Returns the descriptors of earlier entries that the machine has not received yet; `None` for
    /// entries without records.
    pub before: &'a dyn Fn(Index) -> Option<Descriptor>,
}

/// The payload in the memory of the staging area, after it was written.
pub type StagedBytes = Rc<RefCell<Option<Bytes>>>;

/// A payload that is being written to its place.
pub struct Staged {
    pub pointer: Pointer,
    /// The edges that the pointer record contains; see the header of this file.
    pub edges: Bytes,
    /// Set before `durable` resolves.
    pub bytes: StagedBytes,
    pub durable: PayloadDurable,
}

/// Stores the long payloads of a group. It is called within an iteration, while the driver is borrowed,
/// so it must not call the driver or the machine, and must not wait.
pub trait Staging {
    /// Shorter payloads are not staged.
    fn min_bytes(&self) -> u32;
    /// Whether [`Staging::place`] would accept this entry, if it were called next.
    fn would_place(&self, entry: &Appending<'_>) -> bool;
    /// Accepts the payload, or leaves it to the log. A staged payload is kept until a checkpoint
    /// includes the entry or the entry is truncated.
    fn place(&self, entry: &Appending<'_>, payload: &[Bytes]) -> Option<Staged>;
    /// Entries from `from` on are truncated. No payload is placed again before that is durable.
    fn truncated(&self, from: Index);
    /// Reads a payload and verifies it. No checkpoint may include the entry yet.
    fn read(&self, index: Index, location: Location, pointer: Pointer) -> PayloadRead;

    /// Whether the group's disk has a limited part of the log. Only then the next two are called.
    fn is_rationed(&self) -> bool {
        false
    }
    /// Whether that part has space for records of this size, staged or not.
    fn has_space(&self, _bytes: u64) -> bool {
        true
    }
    /// Records of this size were written to the log instead of being staged.
    fn note_logged(&self, _bytes: u64) {}
}

/// The result of reading a payload.
pub type PayloadRead = Pin<Box<dyn Future<Output = Result<Bytes, String>>>>;

/// Why an entry's payload cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum PayloadError {
    #[error(transparent)]
    Log(#[from] WalError),
    #[error("the payload of entry {0} cannot be read from its segment: {1}")]
    Staged(Index, String),
    #[error("entry {0}, which is below the checkpoint, cannot be read from its segment: {1}")]
    Archived(Index, String),
}

/// A group's staging area, as the driver refers to it.
pub type StagingRef = Rc<dyn Staging>;

/// The pointer and the edges of a recovered entry with a staged payload; `None` for other entries,
/// and for one that cannot be decoded.
pub fn staged_entry(entry: &RecoveredEntry) -> Option<(Pointer, Descriptor)> {
    let (pointer, rest) = entry.pointer.then(|| split(&entry.prefix))??;
    let (kind, descriptor) = entry::decode(&rest)?;
    let whole = kind == EntryKind::Data && descriptor.length == pointer.length;
    whole.then_some((pointer, descriptor))
}

/// The pointer and the edges within the body of a pointer record, as `wal::Wal::read` gives it.
pub fn edges_of(body: &Bytes) -> Option<(Pointer, Bytes)> {
    let (pointer, rest) = split(body)?;
    (rest.len() >= DESCRIPTOR_BYTES).then(|| (pointer, rest.slice(DESCRIPTOR_BYTES..)))
}

/// The pointer, and what follows it.
pub(crate) fn split(body: &Bytes) -> Option<(Pointer, Bytes)> {
    Some((Pointer::decode(body)?, body.slice(POINTER_BYTES..)))
}

#[cfg(test)]
mod tests {
    use wal::{FileSequence, Location, Term};

    use super::*;

    fn recovered(pointer: bool, kind: EntryKind, length: u32) -> RecoveredEntry {
        let place = Pointer { segment: 7, position: 4096, length: 300_000, crc: 1 };
        let descriptor = Descriptor { base_offset: 9, records: 2, length, ..Descriptor::default() };
        let prefix = [&place.encode()[..], &entry::encode(kind, &descriptor), b"edges"].concat();
        RecoveredEntry {
            index: Index(8),
            term: Term(5),
            prefix: prefix.into(),
            location: Location { file: FileSequence(1), position: 0, length: 61 },
            pointer,
        }
    }

    #[test]
    fn a_staged_entry_is_recognised() {
        let found = recovered(true, EntryKind::Data, 300_000);
        let (pointer, descriptor) = staged_entry(&found).expect("it is one");
        assert_eq!((pointer.segment, descriptor.base_offset), (7, 9));
        assert_eq!(edges_of(&found.prefix), Some((pointer, Bytes::from_static(b"edges"))));
    }

    #[test]
    fn inconsistent_pointers_are_refused() {
        assert_eq!(staged_entry(&recovered(false, EntryKind::Data, 300_000)), None);
        assert_eq!(staged_entry(&recovered(true, EntryKind::Data, 300_001)), None);
        assert_eq!(staged_entry(&recovered(true, EntryKind::Control(1), 300_000)), None);
        let mut short = recovered(true, EntryKind::Data, 300_000);
        short.prefix = short.prefix.slice(..40);
        assert_eq!(staged_entry(&short), None);
        assert_eq!(edges_of(&short.prefix), None);
    }
}
