//! Writes a group's records to the log in order, and tracks which of them are durable.
//!
//! A record gets its number when the group creates it; the log may get it later, so its frame is
//! not known at first. An entry whose payload is being staged waits here until the payload is
//! written, and the group's later entries wait behind it. Records of other groups are written
//! meanwhile, so no payload delays them. A commit index that is written with entries waits with
//! them. All other records are given to the log at once, together with all records before them. The
//! log then holds the frame back until the staged payloads are durable, as it does for every
//! pointer. So the records of a group are always in the order of their numbers.

use std::collections::VecDeque;

use bytes::Bytes;
use smallvec::SmallVec;
use wal::{FrameNumber, HardState, Index, PayloadDurable, RecordRef, Tail};

use super::super::effects::Awaited;
use super::super::journal::{JournalError, Placed};
use super::super::log::{Slot, SlotPayload};
use super::{Group, Iteration};
use crate::entry::{self, EntryKind, DESCRIPTOR_BYTES};
use crate::Staged;

/// A record of this group, counted since the group was opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct RecordNumber(u64);

/// The records of a group that are not durable yet.
#[derive(Default)]
pub(super) struct Records {
    last: RecordNumber,
    durable: RecordNumber,
    /// The last record in each frame that is not durable.
    frames: SmallVec<(FrameNumber, RecordNumber), 2>,
    /// Records that the log does not have yet, in order. They are the newest ones.
    queued: VecDeque<Queued>,
    last_touched: FrameNumber,
}

struct Queued {
    number: RecordNumber,
    log_bytes: u64,
    what: What,
}

impl Queued {
    fn must_wait(&self) -> bool {
        matches!(&self.what, What::Entry(_, Some(pointer)) if !pointer.arrived)
    }
}

enum What {
    Entry(Index, Option<PointerTo>),
    /// Term, vote and commit index. Only the commit index is new.
    State(HardState),
}

/// A staged payload.
struct PointerTo {
    edges: Bytes,
    durable: PayloadDurable,
    /// `durable` has resolved.
    arrived: bool,
}

impl Records {
    pub(crate) fn release_memory(&mut self) {
        self.frames.shrink_to_fit();
        self.queued.shrink_to_fit();
    }

    /// The newest record.
    pub(crate) fn last(&self) -> RecordNumber {
        self.last
    }

    fn next(&mut self) -> RecordNumber {
        self.last.0 += 1;
        self.last
    }

    fn placed(&mut self, number: RecordNumber, frame: FrameNumber) {
        match self.frames.last_mut() {
            Some((last, newest)) if *last == frame => *newest = number,
            _ => self.frames.push((frame, number)),
        }
    }

    /// A frame is durable. Returns the last record up to which all are durable.
    pub(crate) fn durable_with(&mut self, frame: FrameNumber) -> RecordNumber {
        while let Some((_, number)) = self.frames.first().filter(|(carrier, _)| *carrier <= frame) {
            self.durable = *number;
            self.frames.remove(0);
        }
        self.durable
    }
}

impl Group {
    /// Writes a record that is not an entry, after all earlier records.
    pub(super) fn append(
        &mut self,
        iteration: &mut Iteration<'_>,
        record: RecordRef<'_>,
    ) -> Result<RecordNumber, JournalError> {
        self.place_all(iteration)?;
        let placed = iteration.journal.append(record)?;
        let number = self.records.next();
        self.placed(number, placed.frame, iteration);
        Ok(number)
    }

    /// Adds an entry as the next record. If its payload is staged, it waits until the payload is
    /// written.
    pub(super) fn queue_entry(
        &mut self,
        index: Index,
        staged: Option<Staged>,
        iteration: &mut Iteration<'_>,
    ) -> Result<(), JournalError> {
        let pointer = staged.map(|Staged { edges, durable, .. }| {
            if !iteration.waits {
                return PointerTo { edges, durable, arrived: true };
            }
            let (told, response) = rt::oneshot();
            let awaited = Awaited { owner: self.owner, index, payload: durable, told };
            iteration.effects.payloads.push(awaited);
            PointerTo { edges, durable: response, arrived: false }
        });
        let beside = match &pointer {
            Some(pointer) => pointer.edges.len(),
            None => self.log().slot(index).map_or(0, |slot| slot.descriptor.length as usize),
        };
        let log_bytes = wal::format::record_bytes(beside + DESCRIPTOR_BYTES) as u64;
        self.queue(What::Entry(index, pointer), log_bytes, iteration)
    }

    /// The state is the next record, behind the entries that are queued.
    pub(super) fn queue_state(
        &mut self,
        state: HardState,
        iteration: &mut Iteration<'_>,
    ) -> Result<(), JournalError> {
        let log_bytes = wal::format::record_bytes(size_of::<u64>()) as u64;
        self.queue(What::State(state), log_bytes, iteration)
    }

    fn queue(
        &mut self,
        what: What,
        log_bytes: u64,
        iteration: &mut Iteration<'_>,
    ) -> Result<(), JournalError> {
        *iteration.waiting_bytes += log_bytes;
        let queued = Queued { number: self.records.next(), log_bytes, what };
        if self.records.queued.is_empty() && !queued.must_wait() {
            return self.place(queued, iteration);
        }
        self.records.queued.push_back(queued);
        self.place_entries(iteration)
    }

    /// The payload of an entry is written, or writing it has failed.
    pub(crate) fn payload_arrived(&mut self, index: Index) {
        for queued in &mut self.records.queued {
            match &mut queued.what {
                What::Entry(of, Some(pointer)) if *of == index => pointer.arrived = true,
                _ => {}
            }
        }
    }

    /// Gives the log all records that need not wait.
    pub(super) fn place_entries(
        &mut self,
        iteration: &mut Iteration<'_>,
    ) -> Result<(), JournalError> {
        while let Some(queued) = self.records.queued.pop_front() {
            if iteration.waits && queued.must_wait() {
                self.records.queued.push_front(queued);
                break;
            }
            self.place(queued, iteration)?;
        }
        Ok(())
    }

    /// Gives the log all records; it waits for their payloads.
    pub(crate) fn place_all(&mut self, iteration: &mut Iteration<'_>) -> Result<(), JournalError> {
        while let Some(queued) = self.records.queued.pop_front() {
            self.place(queued, iteration)?;
        }
        Ok(())
    }

    fn place(&mut self, queued: Queued, iteration: &mut Iteration<'_>) -> Result<(), JournalError> {
        let Queued { number, log_bytes, what } = queued;
        *iteration.waiting_bytes -= log_bytes;
        let placed = match what {
            What::State(state) => {
                iteration.journal.append(RecordRef::HardState { owner: self.owner, state })?
            }
            What::Entry(index, pointer) => {
                let slot = self.log().slot(index);
                let slot = slot.expect("a truncation is written after all waiting entries");
                let placed = self.write(index, slot, pointer, iteration)?;
                self.raw.mut_store().place(index, placed);
                placed
            }
        };
        self.placed(number, placed.frame, iteration);
        Ok(())
    }

    fn write(
        &self,
        index: Index,
        slot: &Slot,
        pointer: Option<PointerTo>,
        iteration: &mut Iteration<'_>,
    ) -> Result<Placed, JournalError> {
        let (owner, term, journal) = (self.owner, slot.term, &mut *iteration.journal);
        let encoded = entry::encode(slot.kind, &slot.descriptor);
        if let Some((PointerTo { edges, durable, .. }, &pointer)) =
            pointer.zip(slot.pointer.as_deref())
        {
            let prefix: &[&[u8]] = &[&encoded, &edges];
            let record = RecordRef::Pointer { owner, index, term, pointer, prefix };
            return journal.append_pointer(record, durable);
        }
        let SlotPayload::Gathered([first, second]) = &slot.payload else {
            unreachable!("entry {index} is written only once")
        };
        // The proposer has verified this checksum, or `checksums.rs` for an entry of another replica.
        let tail = self.crc_from_bytes.filter(|_| slot.kind == EntryKind::Data).map(|from| Tail {
            bytes: slot.descriptor.length as usize - from,
            crc: slot.descriptor.crc,
        });
        let body: &[&[u8]] = &[&encoded, first, second];
        journal.append(RecordRef::Append { owner, index, term, body, tail })
    }

    fn placed(&mut self, number: RecordNumber, frame: FrameNumber, iteration: &mut Iteration<'_>) {
        self.records.placed(number, frame);
        self.touch(frame, iteration);
    }

    /// The group has a record in this frame, and must be informed when it is durable.
    pub(super) fn touch(&mut self, written: FrameNumber, iteration: &mut Iteration<'_>) {
        if written != self.records.last_touched {
            self.records.last_touched = written;
            match iteration.touched.back_mut() {
                Some((frame, groups)) if *frame == written => groups.push(self.key),
                _ => {
                    // Most frames have records of a few groups.
                    let mut groups = Vec::with_capacity(8);
                    groups.push(self.key);
                    iteration.touched.push_back((written, groups));
                }
            }
        }
    }

    /// raft-rs identifies a write by the index and term of its last entry. After a truncation,
    /// which only a follower makes, that can mislead it in both directions.
    pub(super) fn correct_persisted(&mut self) {
        if self.is_leader() {
            return;
        }
        let durable = self.log().last_durable();
        let term = self.term_of(durable);
        let log = &mut self.raw.raft.raft_log;
        // The entry may have been replaced, and then restored by a write that is not durable yet.
        log.persisted = log.persisted.min(durable.0);
        // It may be gone, while earlier entries of its write remain.
        if let Some(term) = term.filter(|_| self.in_flight.is_empty()) {
            log.maybe_persist(durable.0, term.0);
        }
    }

    /// The last entry that was passed to the log.
    pub(super) fn last_placed(&self) -> Index {
        let entries = self.records.queued.iter().filter_map(|queued| match queued.what {
            What::Entry(index, _) => Some(index),
            What::State(_) => None,
        });
        entries.min().map_or(self.log().last(), |first| first.previous())
    }

    /// Log bytes needed by the waiting records.
    pub(crate) fn waiting_bytes(&self) -> u64 {
        self.records.queued.iter().map(|queued| queued.log_bytes).sum()
    }
}
