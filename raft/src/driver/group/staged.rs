//! Passes long payloads of a group to its staging area, and reads them back.
//!
//! Assumes: [`Group::would_stage`] is called when all earlier entries are written, so that the
//! staging area sees the same log when the payload is placed. Never places anything while a
//! truncation is not durable.

use bytes::Bytes;
use wal::Index;

use super::super::log::records_of;
use super::Group;
use crate::entry::{Descriptor, EntryKind};
use crate::{Appending, PayloadRead, Staged, StagingRef};

impl Group {
    /// Sets the staging area for long payloads.
    pub(crate) fn set_staging(&mut self, staging: StagingRef) {
        self.staged_min_bytes = staging.min_bytes();
        self.is_rationed = staging.is_rationed();
        self.staging = Some(staging);
    }

    /// Whether the group's disk keeps up well enough to take records of this size.
    pub(crate) fn disk_has_space(&self, bytes: u64) -> bool {
        self.rationed().is_none_or(|staging| staging.has_space(bytes))
    }

    pub(super) fn rationed(&self) -> Option<&StagingRef> {
        self.staging.as_ref().filter(|_| self.is_rationed)
    }

    pub(crate) fn is_long(&self, payload_bytes: usize) -> bool {
        self.staging.is_some() && payload_bytes >= self.staged_min_bytes as usize
    }

    /// Whether an entry that is proposed now, after an iteration, would be staged.
    pub(crate) fn would_stage(&self, kind: EntryKind, descriptor: Descriptor) -> bool {
        let index = Index(self.raw.raft.raft_log.last_index() + 1);
        self.pending.is_empty()
            && self.staging_for(kind, &descriptor).is_some_and(|staging| {
                let before = &|index| self.log().slot(index).and_then(records_of);
                staging.would_place(&Appending { index, descriptor, before })
            })
    }

    fn staging_for(&self, kind: EntryKind, descriptor: &Descriptor) -> Option<&StagingRef> {
        let wanted = kind == EntryKind::Data && self.truncation.is_none();
        let staging = self.staging.as_ref().filter(|_| wanted)?;
        (descriptor.length >= self.staged_min_bytes).then_some(staging)
    }

    /// Begins to read the payload of an entry, if it is staged.
    pub(crate) fn read_staged(&self, index: Index) -> Option<PayloadRead> {
        let slot = self.log().slot(index)?;
        let staging = self.staging.as_ref()?;
        Some(staging.read(index, slot.placed?.location, **slot.pointer.as_ref()?))
    }

    /// Passes a long payload to the staging area, if there is one that accepts it.
    pub(super) fn stage(
        &self,
        index: Index,
        kind: EntryKind,
        descriptor: Descriptor,
        payload: &[Bytes],
    ) -> Option<Staged> {
        let staging = self.staging_for(kind, &descriptor)?;
        let before = &|index| self.log().slot(index).and_then(records_of);
        staging.place(&Appending { index, descriptor, before }, payload)
    }
}
