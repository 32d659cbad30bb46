//! [`Machine`]: the replicated state machine of a partition or of `__meta`.
//!
//! Machines are called only from the loop of [`crate::Groups`], after an iteration, while nothing is
//! borrowed. So a machine may ask the groups for a status or propose an entry from inside a call.
//! It must not block, and its owner must not hold a borrow of it across an await.

use bytes::Bytes;
use wal::{Index, Location, Pointer, ReplicaId, Term};

use crate::{Descriptor, EntryKind};

/// A change of term, leader, or the role of this replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leadership {
    pub term: Term,
    pub leader: Option<ReplicaId>,
    /// This replica leads, and its term and vote are durable.
    pub is_leader: bool,
    /// While this replica leads: the index of the first entry of this term. Once that entry is
    /// committed, the machine has received all entries of earlier terms, so it knows the end of its
    /// log and the high watermark. Before that it must not respond to queries about either.
    pub first_index: Option<Index>,
}

/// Where the bytes of a committed entry are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Payload {
    /// In memory, as a slice of the durable frame. The slice keeps the memory that several frames
    /// share.
    Bytes(Bytes),
    /// In the log, or staged. Read the entry's body by its location, and take the payload with
    /// [`crate::payload_of`], or its edges with [`crate::edges_of`] if there is a pointer. `prefix`
    /// is the beginning of the payload, as far as it lies within the first `wal::PREFIX_BYTES` of
    /// the body.
    Wal { prefix: Bytes },
}

/// A committed entry. It is never truncated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    pub index: Index,
    pub term: Term,
    pub kind: EntryKind,
    pub descriptor: Descriptor,
    pub payload: Payload,
    /// Where the payload is staged, if it is. The log then has only its edges ([`crate::Staging`]).
    pub pointer: Option<Pointer>,
    /// Where the entry's body was when it was written or recovered. The log moves live entries when
    /// it recycles files, so look up the location again before a later read.
    pub location: Location,
}

/// A switch to the data of another replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Installed {
    pub index: Index,
    pub term: Term,
    /// The machine's part of the checkpoint, as [`crate::Archive::take_over`] returned it.
    pub application: Bytes,
}

/// A replicated state machine.
pub trait Machine {
    /// The term, the leader or the role of this replica has changed. Called before any entry that
    /// is committed under that leadership.
    fn leadership(&mut self, leadership: Leadership);
    /// Uncommitted entries from `from` on were truncated: proposals with these indexes will not be
    /// committed.
    fn truncated(&mut self, from: Index);
    /// Committed entries, in order and without gaps, each exactly once while the process runs. The
    /// first one follows the checkpoint. The caller reuses the memory of the list.
    fn committed(&mut self, entries: &mut Vec<Committed>);
    /// All entries up to `index` are durable on this replica.
    fn persisted(&mut self, index: Index);
    /// [`crate::Groups::received`] or [`crate::Groups::committed_elsewhere`] may have advanced.
    fn got_receipt(&mut self) {}
    /// The data that the archive had prepared has replaced all entries up to `installed.index`. The
    /// switch is durable, so the previous data may be deleted. Called only if the group has an
    /// archive.
    fn installed(&mut self, installed: Installed) {
        unreachable!("this machine's group has no archive that could take over {installed:?}");
    }
}
