//! A group's log in memory: descriptors for raft-rs, and the payloads that belong to them.
//!
//! Owns: one slot per entry above the checkpoint, the terms of all entries, and the `Storage` that
//! raft-rs reads. A slot first holds its payload as the proposer's slices, then as a slice of the
//! durable frame, and finally only as a location in the write-ahead log, once nothing on this node
//! needs the payload. Entries below the checkpoint are read from the archive (`fetched.rs`).
//! Assumes: entries are added here in the order in which they are appended to the journal, and
//! before raft-rs drops its own copies, because it then reads them here. Invariants:
//! `slots[i]` has index `checkpoint + 1 + i`; `terms.start() <= start <= checkpoint`.

use std::cell::Cell;
use std::collections::VecDeque;

use bytes::Bytes;
use raft_rs::eraftpb::{ConfState, Entry, EntryType, HardState, Snapshot, SnapshotMetadata};
use raft_rs::{GetEntriesContext, RaftState, Storage, StorageError};
use wal::{FrameNumber, Index, Pointer, Term};

use super::fetched::Fetched;
use super::journal::Placed;
use crate::entry::{self, Descriptor, EntryKind, DESCRIPTOR_BYTES};
use crate::nonces::Nonces;
use crate::snapshot::SnapshotHead;
use crate::terms::Terms;
use crate::{ArchiveRef, Payload, StagedBytes};

/// A payload in two slices, such as the header of a batch and its records. Either may be empty.
pub(crate) type Slices = [Bytes; 2];

/// An entry's payload, or the part of it that is in memory.
#[derive(Debug, Clone)]
pub(crate) enum SlotPayload {
    /// Not durable yet: the proposer's slices.
    Gathered(Slices),
    /// A slice of the durable frame, which keeps the memory that several frames share. A membership
    /// change has a copy instead, because it is never released.
    Durable(Bytes),
    /// Only in the write-ahead log. `prefix` is the beginning that recovery has kept in memory.
    Logged { prefix: Bytes },
}

/// One entry.
#[derive(Debug, Clone)]
pub(crate) struct Slot {
    pub term: Term,
    pub kind: EntryKind,
    pub descriptor: Descriptor,
    /// Where the entry's record is, once the journal has it. The frame is 0 for a recovered entry.
    pub placed: Option<Placed>,
    pub payload: SlotPayload,
    /// Set if the payload is staged: the record in the log is then this pointer.
    pub pointer: Option<Box<Pointer>>,
    /// The staged payload in memory, until its frame is durable.
    pub staged: Option<StagedBytes>,
    /// The payload bytes of all entries up to this one, counted since this replica was opened.
    pub end_bytes: u64,
}

/// The log of one group.
pub(crate) struct GroupLog {
    /// The last entry without a slot; the slots follow it.
    checkpoint: Index,
    /// The last entry that cannot be sent to other replicas. Raft's log begins after it.
    start: Index,
    terms: Terms,
    /// All entries from this one on have this term. raft-rs asks for it several times for each entry.
    last_term: Option<(Index, Term)>,
    slots: VecDeque<Slot>,
    /// The number of leading slots that are known to be durable, so that their payload is no longer
    /// `Gathered`.
    durable_slots: usize,
    /// The `end_bytes` of the checkpoint's entry.
    passed_bytes: u64,
    /// The payloads of entries up to here were released from memory.
    released: Index,
    /// The same for the batches that were not applied yet, except for their prefixes.
    spilled: Index,
    archive: Option<ArchiveRef>,
    /// A replica lacks entries whose terms only the archive knows. `Cell`, because raft-rs reads
    /// through a shared reference.
    wants_terms: Cell<bool>,
    fetched: Fetched,
    /// The newest membership that was applied, with the index of its entry.
    membership: (Index, ConfState),
    /// Its voter, if it has no other.
    sole_voter: Option<u64>,
    /// No entry after this one changes the membership.
    last_change: Index,
    /// The state at recovery; raft-rs reads it once.
    hard_state: HardState,
}

impl GroupLog {
    /// Releases memory that only a busy group needs.
    pub(crate) fn release_memory(&mut self) {
        self.slots.shrink_to_fit();
    }

    /// Creates a log without entries above `checkpoint`. `terms` are those of the entries up to it.
    pub(crate) fn new(
        checkpoint: Index,
        terms: Terms,
        membership: (Index, ConfState),
        hard_state: HardState,
    ) -> GroupLog {
        GroupLog {
            checkpoint,
            start: checkpoint,
            terms,
            last_term: None,
            slots: VecDeque::new(),
            durable_slots: 0,
            passed_bytes: 0,
            released: checkpoint,
            spilled: checkpoint,
            archive: None,
            wants_terms: Cell::new(false),
            fetched: Fetched::default(),
            sole_voter: sole_voter(&membership.1),
            membership,
            last_change: checkpoint,
            hard_state,
        }
    }

    /// Replaces this log by that of another replica, which ends at `checkpoint`.
    pub(crate) fn begin_after(&mut self, checkpoint: Index, terms: Terms) {
        self.passed_bytes = self.end_bytes(self.last());
        self.slots.clear();
        self.durable_slots = 0;
        self.checkpoint = checkpoint;
        self.spilled = checkpoint;
        (self.terms, self.last_term) = (terms, None);
        // The archive still has the old data: the machine switches when the checkpoint is durable.
        self.start = checkpoint;
    }

    pub(crate) fn membership(&self) -> &(Index, ConfState) {
        &self.membership
    }

    pub(crate) fn set_membership(&mut self, index: Index, membership: ConfState) {
        self.sole_voter = sole_voter(&membership);
        self.membership = (index, membership);
    }

    pub(crate) fn sole_voter(&self) -> Option<u64> {
        self.sole_voter
    }

    /// Loads the last slot into the CPU's caches. The next one usually follows it in memory.
    pub(crate) fn prefetch_end(&self) {
        self.slots.back().into_iter().for_each(rt::prefetch);
    }

    /// Adds an entry that recovery has found in the write-ahead log.
    pub(crate) fn restore(&mut self, mut slot: Slot) {
        slot.end_bytes = self.end_bytes(self.last()) + u64::from(slot.descriptor.length);
        self.note_entry(slot.term, slot.kind, &slot.descriptor);
        self.slots.push_back(slot);
        self.durable_slots = self.slots.len();
    }

    /// Sets where entries below the checkpoint can be read.
    pub(crate) fn set_archive(&mut self, archive: ArchiveRef) {
        self.archive = Some(archive);
        self.find_start();
    }

    pub(crate) fn archive(&self) -> Option<&ArchiveRef> {
        self.archive.as_ref()
    }

    /// Asks the archive for its start, which moves with retention. Call this only while raft-rs has
    /// no message to send, because a message may begin at the previous start.
    pub(crate) fn find_start(&mut self) {
        let archived = self.archive.as_ref().map_or(self.checkpoint, |archive| archive.start());
        self.start = archived.max(self.terms.start()).min(self.checkpoint);
        self.terms.forget_before(self.start);
    }

    /// Whether older entries can be sent once their terms were read from the archive.
    fn lacks_terms(&self) -> bool {
        // See `Archive::terms` for the entry in between.
        let before = self.terms.start().0.saturating_sub(1);
        self.archive.as_ref().is_some_and(|archive| before > archive.start().0)
    }

    /// Whether a replica needs older terms. Reports it once.
    pub(crate) fn take_wants_terms(&self) -> bool {
        self.wants_terms.take() && self.lacks_terms()
    }

    /// Whether raft-rs has asked for something that only the archive has.
    pub(crate) fn needs_archive(&self) -> bool {
        self.wants_terms.get() || self.fetched.is_wanted()
    }

    /// The archive has read the terms of all entries that it has. The log reaches back to them after
    /// [`GroupLog::find_start`].
    pub(crate) fn complete_terms(&mut self, older: Vec<(Term, Index)>) -> bool {
        self.terms.complete(older)
    }

    /// The first entry that can be sent to other replicas.
    pub(crate) fn first(&self) -> Index {
        self.start.next()
    }

    pub(crate) fn checkpoint(&self) -> Index {
        self.checkpoint
    }

    /// The last index, which is the checkpoint's when there are no entries above it.
    pub(crate) fn last(&self) -> Index {
        Index(self.checkpoint.0 + self.slots.len() as u64)
    }

    /// The last entry whose latest record is durable.
    pub(crate) fn last_durable(&self) -> Index {
        Index(self.checkpoint.0 + self.durable_slots as u64)
    }

    pub(crate) fn slot(&self, index: Index) -> Option<&Slot> {
        let at = index.0.checked_sub(self.checkpoint.0 + 1)?;
        self.slots.get(usize::try_from(at).ok()?)
    }

    /// The term of an entry of the log, including entries that only the archive has.
    pub(crate) fn term_of(&self, index: Index) -> Option<Term> {
        match (self.slot(index), self.last_term) {
            (Some(_), Some((first, term))) if index >= first => Some(term),
            (Some(slot), _) => Some(slot.term),
            (None, _) => self.terms.of(index).filter(|_| index <= self.checkpoint),
        }
    }

    pub(crate) fn nonces(&self) -> &Nonces {
        self.terms.nonces()
    }

    /// The terms of the log up to `index`, for a checkpoint there.
    pub(crate) fn terms_up_to(&self, index: Index) -> Terms {
        self.terms.up_to(index)
    }

    /// Removes all entries from `from` on. Returns the sum of their payload bytes.
    pub(crate) fn truncate(&mut self, from: Index) -> u64 {
        assert!(from > self.checkpoint, "entry {from} is below the checkpoint {}", self.checkpoint);
        let keep = self.place_of(from);
        let cut_bytes = self.bytes_between(from.previous(), self.last());
        self.slots.truncate(keep);
        self.terms.truncate(from);
        self.last_term = None;
        self.durable_slots = self.durable_slots.min(keep);
        self.released = self.released.min(from.previous());
        self.spilled = self.spilled.min(from.previous());
        cut_bytes
    }

    /// Adds the entry after the last one.
    pub(crate) fn push(
        &mut self,
        term: Term,
        kind: EntryKind,
        descriptor: Descriptor,
        slices: Slices,
        staged: Option<(Pointer, StagedBytes)>,
    ) {
        let (pointer, staged) = staged.unzip();
        let end_bytes = self.end_bytes(self.last()) + u64::from(descriptor.length);
        self.note_entry(term, kind, &descriptor);
        self.slots.push_back(Slot {
            term,
            kind,
            descriptor,
            placed: None,
            payload: SlotPayload::Gathered(slices),
            pointer: pointer.map(Box::new),
            staged,
            end_bytes,
        });
    }

    /// An entry is about to follow the last one.
    fn note_entry(&mut self, term: Term, kind: EntryKind, descriptor: &Descriptor) {
        let index = self.last().next();
        if self.last_term.is_none_or(|(_, last)| last != term) {
            self.terms.push(index, term);
            self.last_term = Some((index, term));
        }
        if kind == EntryKind::Empty {
            self.terms.nonces_mut().push(term, descriptor.crc);
        }
        if kind == EntryKind::Membership {
            self.last_change = index;
        }
    }

    /// The first entry after `after` up to `last` that changes the membership.
    pub(crate) fn first_change(&self, after: Index, last: Index) -> Option<Index> {
        let changes = |index: &Index| {
            self.slot(*index).is_some_and(|slot| slot.kind == EntryKind::Membership)
        };
        let after = Some(after).filter(|after| *after < self.last_change)?;
        (after.0 + 1..=last.0).map(Index).find(changes)
    }

    /// Notes where the journal has put the record of an entry.
    pub(crate) fn place(&mut self, index: Index, placed: Placed) {
        let at = self.place_of(index);
        self.slots[at].placed = Some(placed);
    }

    /// A frame is durable: its entries now hold slices of its bytes.
    pub(crate) fn frame_durable(&mut self, frame: FrameNumber, bytes: &Bytes) {
        while let Some(slot) = self.slots.get_mut(self.durable_slots) {
            let Some(placed) = slot.placed.filter(|placed| placed.frame <= frame) else { break };
            if let Some(staged) = slot.staged.take() {
                // Only a deliberate fault writes the frame before the payload. Then there are no
                // bytes yet.
                if let Some(bytes) = staged.borrow_mut().take() {
                    slot.payload = SlotPayload::Durable(bytes);
                }
            } else if placed.frame == frame {
                let start = placed.position as usize + DESCRIPTOR_BYTES;
                let end = start + slot.descriptor.length as usize;
                slot.payload = SlotPayload::Durable(match slot.kind {
                    EntryKind::Membership => Bytes::copy_from_slice(&bytes[start..end]),
                    _ => bytes.slice(start..end),
                });
            }
            self.durable_slots += 1;
        }
    }

    /// The payload for the machine. With `release` this log does not keep it, because it will not
    /// be sent.
    pub(crate) fn payload(&mut self, index: Index, release: bool) -> Payload {
        let at = self.place_of(index);
        let slot = &mut self.slots[at];
        if let SlotPayload::Durable(bytes) = &slot.payload {
            // The machine reads the batch's header.
            rt::prefetch(&bytes[..bytes.len().min(128)]);
        }
        match &mut slot.payload {
            SlotPayload::Logged { prefix } => Payload::Wal { prefix: prefix.clone() },
            SlotPayload::Gathered(slices) => Payload::Bytes(slices.concat().into()),
            SlotPayload::Durable(bytes) if !release => Payload::Bytes(bytes.clone()),
            SlotPayload::Durable(bytes) => {
                let payload = Payload::Bytes(std::mem::take(bytes));
                slot.payload = SlotPayload::Logged { prefix: Bytes::new() };
                payload
            }
        }
    }

    /// Gives a durable entry another copy of its payload.
    pub(crate) fn replace_payload(&mut self, index: Index, payload: Bytes) {
        let at = self.place_of(index);
        assert!(at < self.durable_slots, "entry {index} is not written again");
        self.slots[at].payload = SlotPayload::Durable(payload);
    }

    /// Removes the slots of entries up to `index`, which are durable in segments. Call this only
    /// while raft-rs has no message to send, because a message may carry them.
    pub(crate) fn compact(&mut self, index: Index) {
        if index <= self.checkpoint {
            return;
        }
        assert!(index <= self.last(), "compaction to {index} beyond the last entry");
        let gone = (index.0 - self.checkpoint.0) as usize;
        self.passed_bytes = self.end_bytes(index);
        self.slots.drain(..gone);
        // Otherwise each group would keep the memory of its busiest moment.
        if self.slots.capacity() > 4 * self.slots.len().max(16) {
            self.slots.shrink_to(2 * self.slots.len());
        }
        self.durable_slots = self.durable_slots.saturating_sub(gone);
        self.checkpoint = index;
        self.find_start();
    }

    /// The number of entries that have a slot.
    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    /// The sum of payload bytes of the entries after `after` up to `last`. Entries without slots do
    /// not count.
    pub(crate) fn bytes_between(&self, after: Index, last: Index) -> u64 {
        self.end_bytes(last).saturating_sub(self.end_bytes(after))
    }

    fn end_bytes(&self, index: Index) -> u64 {
        match self.slot(index.min(self.last())) {
            Some(slot) => slot.end_bytes,
            None => self.passed_bytes,
        }
    }

    /// Releases the payloads of entries up to `index` from memory. A later reader takes them from the
    /// write-ahead log.
    pub(crate) fn release_up_to(&mut self, index: Index) {
        let index = index.min(self.last());
        self.released = self.released.max(self.checkpoint);
        while self.released < index {
            self.released = self.released.next();
            let at = self.place_of(self.released);
            let slot = &mut self.slots[at];
            let is_held = matches!(slot.payload, SlotPayload::Durable(_));
            if is_held && slot.kind != EntryKind::Membership {
                slot.payload = SlotPayload::Logged { prefix: Bytes::new() };
            }
        }
    }

    /// The last entry that [`GroupLog::spill`] has reached.
    pub(crate) fn spilled(&self) -> Index {
        self.spilled
    }

    /// Releases the durable batches after `applied` from memory. Each keeps the prefix that it would
    /// have after a restart, so it is sent and applied as a recovered entry is.
    pub(crate) fn spill(&mut self, applied: Index) {
        self.spilled = self.spilled.max(applied).max(self.checkpoint);
        while self.spilled < self.last_durable() {
            self.spilled = self.spilled.next();
            let at = self.place_of(self.spilled);
            let slot = &mut self.slots[at];
            if let (EntryKind::Data, SlotPayload::Durable(bytes)) = (slot.kind, &slot.payload) {
                let prefix = Bytes::copy_from_slice(&bytes[..bytes.len().min(wal::PREFIX_BYTES)]);
                slot.payload = SlotPayload::Logged { prefix };
            }
        }
    }

    pub(crate) fn fetched(&self) -> &Fetched {
        &self.fetched
    }

    pub(crate) fn fetched_mut(&mut self) -> &mut Fetched {
        &mut self.fetched
    }

    fn place_of(&self, index: Index) -> usize {
        (index.0 - self.checkpoint.0 - 1) as usize
    }
}

fn sole_voter(ConfState { voters, voters_outgoing, .. }: &ConfState) -> Option<u64> {
    (voters.len() == 1 && (voters_outgoing.is_empty() || voters_outgoing == voters))
        .then(|| voters[0])
}

/// The entry as raft-rs sees it. `data` is empty unless the entry will be sent.
fn entry(index: u64, slot: &Slot, to_send: bool) -> Entry {
    let payload = || membership_data(slot);
    let data = if to_send { data(slot.kind, &slot.descriptor, payload) } else { Bytes::new() };
    raft_entry(Index(index), slot.term, slot.kind, data)
}

/// Makes an entry of raft-rs with this `data`.
pub(crate) fn raft_entry(index: Index, term: Term, kind: EntryKind, data: Bytes) -> Entry {
    let entry_type = match kind {
        EntryKind::Membership => EntryType::EntryConfChangeV2,
        _ => EntryType::EntryNormal,
    };
    let entry_type = entry_type as i32;
    Entry { entry_type, term: term.0, index: index.0, data, ..Entry::default() }
}

/// The `data` of an entry for raft-rs. `payload` is called only for a membership change.
pub(crate) fn data(
    kind: EntryKind,
    descriptor: &Descriptor,
    payload: impl FnOnce() -> Bytes,
) -> Bytes {
    match kind {
        EntryKind::Empty if descriptor.crc == 0 => Bytes::new(),
        EntryKind::Membership => payload(),
        _ => Bytes::copy_from_slice(&entry::encode(kind, descriptor)),
    }
}

/// The descriptor of an entry that contains Kafka records; `None` for other entries.
pub(crate) fn records_of(slot: &Slot) -> Option<Descriptor> {
    (slot.kind == EntryKind::Data).then_some(slot.descriptor)
}

/// The bytes of a membership change, which are always in memory.
pub(crate) fn membership_data(slot: &Slot) -> Bytes {
    match &slot.payload {
        SlotPayload::Gathered(slices) => slices.concat().into(),
        SlotPayload::Durable(bytes) => bytes.clone(),
        SlotPayload::Logged { prefix } => prefix.clone(),
    }
}

impl Storage for GroupLog {
    fn initial_state(&self) -> raft_rs::Result<RaftState> {
        Ok(RaftState::new(self.hard_state, self.membership.1.clone()))
    }

    /// Entries for a message are limited by the bytes of their payloads. raft-rs also
    /// looks for pending membership changes. It uses only their index and
    /// type, so their data is left out. They are always above the checkpoint.
    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft_rs::Result<Vec<Entry>> {
        if low < self.first().0 {
            return Err(StorageError::Compacted.into());
        }
        assert!(high <= self.last().0 + 1, "entries up to {high} of {}", self.last());
        let to_send = context.can_async();
        let limit_bytes = max_size.into().filter(|_| to_send).unwrap_or(u64::MAX);
        if low <= self.checkpoint.0 {
            assert!(
                to_send,
                "entry {low} is at or below the checkpoint {} and was applied before",
                self.checkpoint
            );
            let found = self.fetched.entries(Index(low), limit_bytes, context);
            return found.ok_or(StorageError::LogTemporarilyUnavailable.into());
        }
        let (start, end) = (self.place_of(Index(low)), self.place_of(Index(high)));
        let mut sum_bytes = 0u64;
        let mut entries = Vec::with_capacity(end - start);
        for (slot, index) in self.slots.range(start..end).zip(low..) {
            sum_bytes += u64::from(slot.descriptor.length);
            if sum_bytes > limit_bytes && !entries.is_empty() {
                break;
            }
            entries.push(entry(index, slot, to_send));
        }
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft_rs::Result<u64> {
        if index < self.start.0 {
            return Err(StorageError::Compacted.into());
        }
        self.term_of(Index(index)).map(|term| term.0).ok_or(StorageError::Unavailable.into())
    }

    fn first_index(&self) -> raft_rs::Result<u64> {
        Ok(self.first().0)
    }

    fn last_index(&self) -> raft_rs::Result<u64> {
        Ok(self.last().0)
    }

    /// The snapshot for a replica that lacks entries from before the first index. Its membership may
    /// be newer than the last entry that it includes, because it must include that replica. If there is
    /// no snapshot now, raft-rs asks again at the next heartbeat.
    fn snapshot(&self, _request_index: u64, _to: u64) -> raft_rs::Result<Snapshot> {
        if self.lacks_terms() {
            // The replica may need entries only.
            self.wants_terms.set(true);
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        }
        let offered = self.archive.as_ref().and_then(|archive| archive.offer(self.checkpoint));
        let (index, manifest) = offered.ok_or(StorageError::SnapshotTemporarilyUnavailable)?;
        // If nobody knows the term of the last entry that is gone, a leader's first entry follows it.
        // That one has no content, so the snapshot may include it.
        let index = index.max(self.terms.start());
        // If its term is not known, the entries after it cannot be sent.
        let term = self.terms.of(index).filter(|_| index <= self.checkpoint);
        let term = term.ok_or(StorageError::SnapshotTemporarilyUnavailable)?;
        let terms = self.terms_up_to(index);
        let (membership_index, membership) = self.membership.clone();
        let metadata =
            SnapshotMetadata { conf_state: Some(membership), index: index.0, term: term.0 };
        let data = SnapshotHead { membership_index, terms }.join(&manifest);
        Ok(Snapshot { data, metadata: Some(metadata) })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use wal::{FileSequence, Location};

    use super::*;

    fn log() -> GroupLog {
        let (membership, terms) =
            ((Index(5), ConfState::default()), Terms::since(Index(5), Term(5)));
        GroupLog::new(Index(5), terms, membership, HardState::default())
    }

    /// Its payload is never released, and the frame may contain a megabyte of other records.
    #[test]
    fn a_membership_change_does_not_keep_its_frame_in_memory() {
        struct Frame {
            bytes: [u8; DESCRIPTOR_BYTES + 3],
            _held: Arc<()>,
        }
        impl AsRef<[u8]> for Frame {
            fn as_ref(&self) -> &[u8] {
                &self.bytes
            }
        }
        let (mut log, in_memory) = (log(), Arc::new(()));
        let descriptor = Descriptor { length: 3, ..Descriptor::default() };
        log.push(Term(6), EntryKind::Membership, descriptor, ["abc".into(), Bytes::new()], None);
        let location = Location { file: FileSequence(1), position: 0, length: 3 };
        log.place(Index(6), Placed { frame: FrameNumber(1), position: 0, location });
        let mut frame = Frame { bytes: [0; DESCRIPTOR_BYTES + 3], _held: in_memory.clone() };
        frame.bytes[DESCRIPTOR_BYTES..].copy_from_slice(b"abc");
        log.frame_durable(FrameNumber(1), &Bytes::from_owner(frame));
        assert_eq!(Arc::strong_count(&in_memory), 1);
        assert_eq!(membership_data(log.slot(Index(6)).expect("it is above 5")), "abc");
    }

    /// Otherwise every checkpoint would list all terms that the group has ever had.
    #[test]
    fn without_an_archive_terms_before_the_checkpoint_are_forgotten() {
        let mut log = log();
        for term in 6..=9 {
            log.push(Term(term), EntryKind::Empty, Descriptor::default(), Slices::default(), None);
        }
        log.compact(Index(8));
        assert_eq!((log.first(), log.terms_up_to(Index(9)).count()), (Index(9), 2));
        assert_eq!(log.term_of(Index(8)), Some(Term(8)));
        assert_eq!(log.term_of(Index(7)), None);
    }
}
