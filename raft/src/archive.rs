//! [`Archive`]: the interface through which the Raft driver reads entries that a checkpoint has
//! passed.
//!
//! The write-ahead log has the entries after the last checkpoint; Raft's log begins earlier, at the
//! group's log start. The archive has the entries in between. If a follower lacks some of them, the
//! driver asks the archive for as many as fit into one message, checks them, and lets raft-rs send
//! them. Without an archive, a group's log begins at its checkpoint.
//!
//! A replica that lacks entries from before the log start takes over a snapshot: its own archive
//! fetches the data that the leader's archive has offered. The archives define how, and which entries
//! the snapshot includes; the leader then sends the entries after them.

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;

use bytes::Bytes;
use wal::{Index, ReplicaId, Term};

use crate::entry::{self, Descriptor, EntryKind};

/// A committed entry with its payload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArchivedEntry {
    pub index: Index,
    pub term: Term,
    pub kind: EntryKind,
    pub descriptor: Descriptor,
    pub payload: Bytes,
}

impl ArchivedEntry {
    /// The entry as the body of its record in the write-ahead log: descriptor, then payload.
    #[cfg(test)]
    fn body(&self) -> Bytes {
        entry::body_of(self.kind, &self.descriptor, &self.payload)
    }

    /// Decodes an entry from such a body. `None` if the body is not that of an entry.
    pub fn from_body(index: Index, term: Term, body: &Bytes) -> Option<ArchivedEntry> {
        let (kind, descriptor) = entry::decode(body)?;
        let payload = entry::payload_of(body);
        Some(ArchivedEntry { index, term, kind, descriptor, payload })
    }
}

/// Which entries to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Wanted {
    pub from: Index,
    /// The last entry that may be read.
    pub last: Index,
    /// The maximum sum of payload bytes. The first entry is returned even if it is larger.
    pub max_bytes: u64,
}

/// A snapshot that a replica offers: it takes the place of all entries up to `index`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Offer {
    pub from: ReplicaId,
    /// The last entry that the snapshot includes.
    pub index: Index,
    pub term: Term,
    /// What [`Archive::offer`] returned on the other replica.
    pub manifest: Bytes,
}

/// The result of [`Archive::take_over`]: the machine's part of the checkpoint, or why the data
/// cannot be taken over.
pub type Prepared = Pin<Box<dyn Future<Output = Result<Bytes, String>>>>;

/// The result of [`Archive::read`]: the entries, or why they cannot be read.
pub type EntriesRead = Pin<Box<dyn Future<Output = Result<Vec<ArchivedEntry>, String>>>>;

/// The result of [`Archive::terms`]: terms with their first entries, or why they cannot be read.
pub type TermsRead = Pin<Box<dyn Future<Output = Result<Vec<(Term, Index)>, String>>>>;

/// The committed entries of a group below its checkpoint. The methods are called while the driver
/// is borrowed: they must not call the driver or the machine, and must not wait.
pub trait Archive {
    /// The last entry that cannot be read: the one before the log start. This index never falls,
    /// and all entries above it stay readable until it rises.
    fn start(&self) -> Index;
    /// Reads entries in order and without gaps. Returns at least the entry `wanted.from`.
    fn read(&self, wanted: Wanted) -> EntriesRead;
    /// Whether the bytes of a data entry that its checksum does not cover agree with its term and
    /// descriptor. The entry may be any of the group's.
    fn describes(&self, _term: Term, _descriptor: &Descriptor, _payload: &[u8]) -> bool {
        true
    }
    /// The payload of this entry has changed in this node's memory.
    fn note_corrupt_memory(&self, _index: Index) {}
    /// The verified payload of a committed entry with this term, if it is in memory. The entry may be
    /// above the checkpoint.
    fn cached(&self, _index: Index, _term: Term) -> Option<Bytes> {
        None
    }
    /// Reads the terms of all entries above [`Archive::start`], each with its first entry. The first
    /// item may begin at the start itself, if that entry has the same term; otherwise a leader's
    /// first entry follows the start. Called only if a group has had more terms than a checkpoint
    /// names.
    fn terms(&self) -> TermsRead {
        Box::pin(std::future::ready(Err("this archive knows no terms".to_owned())))
    }
    /// Describes a snapshot so that another replica can take it over, and returns it with the last
    /// entry that it includes: [`Archive::start`] or a later one, but none after the durable
    /// `checkpoint`. `None` if that is not possible now. The data described stays readable for a
    /// limited time.
    fn offer(&self, checkpoint: Index) -> Option<(Index, Bytes)> {
        let _ = checkpoint;
        None
    }
    /// Fetches a snapshot that another replica has offered, verifies it, and makes it durable
    /// beside the present data. Nothing else changes: the driver switches to the new data with a
    /// checkpoint, and then informs the machine ([`crate::Machine::installed`]). Until then the
    /// prepared data may be deleted and prepared again, also after a restart, and must not be used.
    fn take_over(&self, offer: Offer) -> Prepared {
        Box::pin(std::future::ready(Err(format!(
            "this archive cannot take over a snapshot: {offer:?}"
        ))))
    }
}

/// A group's archive, as the driver refers to it.
pub type ArchiveRef = Rc<dyn Archive>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_can_be_decoded_from_its_body() {
        let payload = Bytes::from_static(b"log start");
        let descriptor = Descriptor { length: 9, crc: 7, ..Descriptor::default() };
        let (index, term, kind) = (Index(8), Term(6), EntryKind::Control(3));
        let entry = ArchivedEntry { index, term, kind, descriptor, payload };
        assert_eq!(ArchivedEntry::from_body(index, term, &entry.body()), Some(entry));
        assert_eq!(ArchivedEntry::from_body(index, term, &Bytes::from_static(b"short")), None);
    }
}
