//! What the driver has found of corrupt payloads, and what it offers to replace them.
//!
//! `group/checksums.rs` has the rules. [`crate::Groups`] does the reads, and passes the findings on.

use std::collections::BTreeMap;

use bytes::Bytes;
use wal::{FrameNumber, GroupId, Index, Owner, Term};

use super::{group_at, Driver, Group};

#[derive(Default)]
pub(crate) struct Checksums {
    /// How often this shard's followers have refused a corrupt entry.
    pub refusals: u64,
    /// An entry that a follower has refused, and that must be read from the disk again.
    pub reread: Option<(Owner, Index, Term)>,
    /// Replicas with an entry that is corrupt on their disk.
    pub corrupt: BTreeMap<Owner, Index>,
    /// The entries of the frames up to this one are verified before they count as durable.
    pub(super) delayed: FrameNumber,
}

impl Driver {
    /// The frames that are not durable yet may have been in memory for long.
    pub(crate) fn verify_waiting_frames(&mut self) {
        self.checksums.delayed = self.touched.back().map_or(FrameNumber(0), |(frame, _)| *frame);
    }

    /// Fences a replica whose entry has changed on its way to the disk, before anybody relies on it.
    pub(super) fn fence_if_corrupt(&mut self, key: usize, frame: FrameNumber, bytes: &Bytes) {
        let Some(group) = group_at(&mut self.members, key) else { return };
        let Some(index) = group.first_corrupt_in(frame, bytes) else { return };
        let owner = group.owner();
        group.archive().inspect(|archive| archive.note_corrupt_memory(index));
        self.checksums.corrupt.insert(owner, index);
        self.fence(owner, format!("entry {index} was corrupted before it reached the disk"));
    }

    /// Whether the replica still has this entry, and these bytes are not its payload.
    pub(crate) fn is_corrupt(&self, owner: Owner, index: Index, term: Term, bytes: &[u8]) -> bool {
        self.holder(owner, index, term).is_some_and(|group| group.is_corrupt(index, bytes))
    }

    /// The disk's copy of an entry of [`Checksums::reread`]; `None` if it cannot be read.
    pub(crate) fn reread(&mut self, owner: Owner, index: Index, term: Term, read: Option<Bytes>) {
        let Some(group) = self.holder(owner, index, term) else { return };
        let Some(payload) = read.filter(|payload| !group.is_corrupt(index, payload)) else {
            self.checksums.corrupt.insert(owner, index);
            return;
        };
        let Ok((_, group)) = self.running(owner.group) else { return };
        if group.replace_corrupt(index, payload) {
            group.archive().inspect(|archive| archive.note_corrupt_memory(index));
        }
    }

    pub(crate) fn lacks_refused(&self, group: GroupId) -> bool {
        self.group(group).is_some_and(Group::lacks_refused)
    }

    pub(crate) fn edit_payloads(&mut self, group: GroupId, edit: &dyn Fn(&mut [u8])) {
        if let Ok((_, group)) = self.running(group) {
            group.edit_payloads(edit);
        }
    }

    /// The group, unless a read has taken so long that the entry or the replica is gone.
    fn holder(&self, owner: Owner, index: Index, term: Term) -> Option<&Group> {
        let group = self.group(owner.group)?;
        (group.owner() == owner && group.term_of(index) == Some(term)).then_some(group)
    }
}
