//! The state of one partition's log: batches in memory, segments on disk, and their ends.
//!
//! Synchronous and without I/O. Events: `commit`, those of `starts.rs`, `retire`, `apply` (a round's
//! writes are durable), `evict`; all other methods are getters. Only flush rounds change the state
//! of files (`retire`, `apply`), and a shard runs one round at a time.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use bytes::Bytes;
use wal::{Index, Location, Term};

use super::checkpoint::{ActiveCheckpoint, LogCheckpoint, StateFile, BLOCK};
use super::compaction::Compacted;
use super::epochs::EpochList;
use super::state_file::Kept;
use super::types::{
    CommittedBatch, LastBatch, LogEntry, Offset, Payload, PlanInput, Position, StagedAt,
    BARE_BODY_MAX_BYTES,
};
use crate::flush::staged_batches::StagedEntry;
use crate::segment::active_index::{ActiveIndex, IndexPlan};
use crate::segment::batch_positions::{BatchPositions, Cursor, Pin, Upcoming};
use crate::segment::index::IndexCursor;
use crate::segment::map::{BareEntry, ClosedFacts};
use crate::segment::roll::SegmentFill;

/// A closed segment. Its facts are read from its `.map` when first needed.
#[derive(Debug, Clone)]
pub(super) struct ClosedSegment {
    pub base_offset: Offset,
    /// Its end, from the base offset of the next segment.
    pub next_offset: Offset,
    /// Length of the file as listed.
    pub length: u64,
    pub facts: Option<ClosedFacts>,
    /// This process has closed it, or has checked its identity (`origin`).
    pub known: bool,
}

/// The segment that is being written.
#[derive(Debug, Clone)]
pub(super) struct ActiveSegment {
    pub base_offset: Offset,
    pub first_index: Index,
    pub first_term: Term,
    /// From its `.map`.
    pub first_crc: u32,
    pub sealed: Position,
    pub written: Position,
    pub first_timestamp: i64,
    pub jitter_ms: i64,
    pub cursor: IndexCursor,
    /// Ends at `sealed`; `None` while nothing is.
    pub last: Option<LastBatch>,
    /// The contents of its `.map`.
    pub bare: Vec<BareEntry>,
    /// After a crash, the `.map` on disk may contain more than the checkpoint, and must be
    /// replaced.
    pub map_stale: bool,
}

/// The last batch that is completely in written blocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Flushed {
    pub index: Index,
    pub term: Term,
    pub next_offset: Offset,
}

/// Allocated space for staging, up to a position in the newest segment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Preallocation {
    pub segment: Offset,
    pub upto: u64,
}

/// What a finished round changes.
pub(super) struct Applied {
    pub closed: Vec<ClosedSegment>,
    pub active: Option<ActiveSegment>,
    pub index: IndexPlan,
    pub flushed: Flushed,
}

/// Where a batch can be read.
pub(super) enum Source {
    /// Batches in memory, and the offset after the last.
    Memory(Vec<Bytes>, Offset),
    /// The batch with this base offset has changed in memory.
    Corrupt(Offset),
    /// One batch in the WAL.
    Wal(CommittedBatch, Location),
    /// A segment file.
    Segment(SegmentPart),
    /// Within the log, but no segment covers it.
    Missing,
    /// There are no more batches below the limit, or there is no space for them.
    End,
}

/// The readable part of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SegmentPart {
    pub base_offset: Offset,
    pub next_offset: Offset,
    pub end: Position,
    pub closed: bool,
}

/// How a read is bounded.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReadBound {
    /// Batches end at or below it.
    pub limit: Offset,
    pub max_bytes: u64,
    /// The first batch is returned even if it is too large.
    pub at_least_one: bool,
    pub slices: Slices,
}

/// Whether neighbours in a segment are returned as one slice. Such reads trust cached checksums.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Slices {
    Batches,
    Joined,
}

/// ```text
/// entries_start <= flushed.index <= last_index
/// remote_start < log_start
/// end of closed <= active.base_offset <= flushed.next_offset <= next_offset
/// active.sealed <= active.written
/// ```
/// `log_start <= next_offset` holds too, except while a start commits entries again.
pub(super) struct LogState {
    /// The first offset in this log: the partition's local log start.
    pub log_start: Offset,
    /// The partition's log start, if only the bucket has its first records.
    pub remote_start: Option<Offset>,
    /// The log end: the offset of the next record.
    pub next_offset: Offset,
    pub last_index: Index,
    pub last_term: Term,
    pub epochs: EpochList,
    /// The last batches of the log, without gaps. The flushed ones are a cache, the others are not
    /// flushed yet.
    pub tail: VecDeque<CommittedBatch>,
    /// Entries without records above `flushed.index`.
    pub bare: VecDeque<BareEntry>,
    pub flushed: Flushed,
    /// Entries behind this one up to `flushed.index` are in segments.
    pub entries_start: Index,
    /// The offset that follows this entry. After a restart it is unknown until it is needed.
    pub entries_offset: Option<Offset>,
    pub compacted: Compacted,
    pub closed: Vec<ClosedSegment>,
    pub active: Option<ActiveSegment>,
    /// Index of the active segment; `None` until it is read after a restart.
    pub active_index: Option<ActiveIndex>,
    /// Base offsets of segments whose files will be removed when a checkpoint without them is
    /// durable.
    pub obsolete: Vec<Offset>,
    /// The same for state files.
    pub obsolete_state: Vec<u64>,
    /// `flushed.index` of the last checkpoint.
    checkpointed: Index,
    /// The state file according to the last checkpoint.
    pub state_file: Option<StateFile>,
    /// The number of a state file that must not be continued, because its producers were replaced.
    pub outdated_state: Option<u64>,
    /// The highest number of a state file so far.
    pub last_state_number: u64,
    /// The positions of batches that are not flushed.
    pub positions: BatchPositions,
    /// The preallocation for staging.
    pub preallocation: Option<Preallocation>,
    /// Bytes from the end of the written blocks to the end of the tail.
    pub unwritten_bytes: u64,
    /// Wall clock at the last commit: the age of batches without timestamps.
    pub last_commit_ms: i64,
}

impl LogState {
    /// A partition without files. Its first entry has the index after `before`.
    pub(crate) fn new(before: Index, term: Term, now_ms: i64) -> Self {
        let flushed = Flushed { index: before, term, next_offset: Offset(0) };
        LogState {
            log_start: Offset(0),
            remote_start: None,
            next_offset: Offset(0),
            last_index: before,
            last_term: term,
            epochs: EpochList::new(),
            tail: VecDeque::new(),
            bare: VecDeque::new(),
            flushed,
            entries_start: before,
            entries_offset: Some(Offset(0)),
            compacted: Compacted::NEVER,
            closed: Vec::new(),
            active: None,
            active_index: Some(ActiveIndex::default()),
            obsolete: Vec::new(),
            obsolete_state: Vec::new(),
            checkpointed: before,
            state_file: None,
            outdated_state: None,
            last_state_number: 0,
            positions: BatchPositions::new(before),
            preallocation: None,
            unwritten_bytes: 0,
            last_commit_ms: now_ms,
        }
    }

    /// Restores the state from a checkpoint. The caller lists the directory and adds the segments.
    /// `epochs` are those of the checkpoint and of its state file.
    pub(crate) fn restore(checkpoint: &LogCheckpoint, epochs: EpochList, now_ms: i64) -> Self {
        let flushed = Flushed {
            index: checkpoint.flushed_index,
            term: checkpoint.flushed_term,
            next_offset: checkpoint.next_offset,
        };
        let mut state = LogState::new(flushed.index, flushed.term, now_ms);
        (state.log_start, state.remote_start) = (checkpoint.log_start, checkpoint.remote_start);
        state.next_offset = checkpoint.next_offset;
        state.epochs = epochs;
        state.state_file = checkpoint.state_file;
        state.last_state_number = checkpoint.state_file.map_or(0, |file| file.number);
        state.flushed = flushed;
        state.entries_start = checkpoint.entries_start;
        state.entries_offset = None;
        state.active = checkpoint.active.as_ref().map(restore_active);
        state.active_index = state.active.is_none().then(ActiveIndex::default);
        state
    }

    /// Adds staged batches that will be committed again. Their segments must be kept, and they keep
    /// their positions.
    pub(crate) fn restore_pins(&mut self, staged: &[StagedEntry]) {
        let flushed = self.flushed.index;
        for entry in staged.iter().filter(|entry| entry.index > flushed) {
            let StagedEntry { index, base_offset, at, .. } = *entry;
            self.positions.pin(Pin { index, base_offset, at, edges_crc: None });
        }
    }

    /// Takes committed entries in Raft order. A gap is a bug of the layer that orders them.
    pub(crate) fn commit(&mut self, entry: LogEntry, now_ms: i64) {
        let (index, term) = match &entry {
            LogEntry::Batch(batch) => (batch.index, batch.term),
            LogEntry::Bare { index, term, .. } => (*index, *term),
        };
        assert_eq!(index, self.last_index.next(), "committed entries follow one another");
        assert!(term >= self.last_term, "terms never go back");
        self.last_index = index;
        self.last_term = term;
        match entry {
            LogEntry::Bare { body, .. } => {
                assert!(body.len() <= BARE_BODY_MAX_BYTES, "body of entry {index}");
                self.bare.push_back(BareEntry { index, term, offset: self.next_offset, body });
            }
            LogEntry::Batch(batch) => self.commit_batch(batch, now_ms),
        }
    }

    fn commit_batch(&mut self, batch: CommittedBatch, now_ms: i64) {
        assert_eq!(batch.base_offset, self.next_offset, "offsets are dense");
        assert!(batch.records > 0 && batch.length > 0, "a batch has records");
        if let Payload::Memory { bytes, .. } = &batch.payload {
            assert_eq!(bytes.len(), batch.length as usize, "the payload is the batch");
        }
        let epoch = i32::try_from(batch.term.0).expect("terms fit in Kafka's epochs");
        self.epochs.assign(epoch, batch.base_offset);
        self.next_offset = batch.next_offset();
        // A restart commits batches again that the log start of the checkpoint has already passed.
        if batch.base_offset < self.log_start {
            self.epochs.move_start(self.log_start.min(self.next_offset));
        }
        self.unwritten_bytes += u64::from(batch.length);
        self.last_commit_ms = now_ms;
        self.tail.push_back(batch);
    }

    /// The part of the unwritten bytes that makes whole blocks.
    pub(crate) fn writable_bytes(&self) -> u64 {
        // `written` is a multiple of the block size, so the unwritten bytes begin at a boundary.
        self.unwritten_bytes / BLOCK * BLOCK
    }

    /// Gives up the records below an offset; `false` if there are none.
    pub(crate) fn drop_below(&mut self, to: Offset) -> bool {
        let to = to.min(self.next_offset);
        if to <= self.log_start {
            return false;
        }
        self.log_start = to;
        self.epochs.move_start(to);
        let flushed = self.flushed.next_offset;
        while self.tail.front().is_some_and(|b| b.next_offset() <= to && b.next_offset() <= flushed)
        {
            self.tail.pop_front();
        }
        true
    }

    /// Whether there are segments or pending batches completely below the log start, or files that
    /// must be removed after a checkpoint. The disk may have been full when a round had to do that.
    pub(crate) fn has_retired(&self) -> bool {
        self.has_given_up()
            || self.closed.first().is_some_and(|segment| segment.next_offset <= self.log_start)
            || (self.active_is_below() || self.pending_is_below())
                && !self.is_held(self.retirable())
    }

    /// Whether a checkpoint would release files or entries of the WAL, although no round has written
    /// anything since the last one.
    pub(crate) fn has_given_up(&self) -> bool {
        let is_obsolete = !(self.obsolete.is_empty() && self.obsolete_state.is_empty());
        is_obsolete || self.flushed.index > self.checkpointed
    }

    /// Whether the first pending batch is below the log start. This is checked at every commit, so
    /// it avoids reading the tail, which is not in the processor's caches.
    fn pending_is_below(&self) -> bool {
        self.flushed.next_offset < self.log_start
            && self.pending().next().is_some_and(|batch| batch.next_offset() <= self.log_start)
    }

    /// The last flushed batch, if everything below the log start was dropped.
    fn retirable(&self) -> Flushed {
        let below = |batch: &&CommittedBatch| batch.next_offset() <= self.log_start;
        let last = self.pending().take_while(below).last();
        last.map_or(self.flushed, |batch| Flushed {
            index: batch.index,
            term: batch.term,
            next_offset: batch.next_offset(),
        })
    }

    /// Whether a batch after `flushed` is staged in a segment that also contains earlier batches.
    /// Then the segment must be kept, and its missing batches must be written.
    fn is_held(&self, flushed: Flushed) -> bool {
        self.positions.holds(flushed.index, flushed.next_offset)
    }

    /// Whether the active segment has sealed batches, all of which are below the log start.
    fn active_is_below(&self) -> bool {
        let sealed = self.active.as_ref().is_some_and(|active| active.sealed.0 > 0);
        sealed && self.flushed.next_offset <= self.log_start
    }

    /// The first closed segment that would be left if all below the log start were given up, in case
    /// any would be.
    pub(crate) fn first_left(&self) -> Option<Offset> {
        let gone = self.closed.partition_point(|segment| segment.next_offset <= self.log_start);
        self.closed.get(gone).filter(|_| gone > 0).map(|segment| segment.base_offset)
    }

    /// Drops everything completely below the log start: pending batches count as flushed, and
    /// segments become obsolete. The first step of a round. `first_left`: see
    /// `PartitionInner::first_left`.
    pub(crate) fn retire(&mut self, first_left: Option<(Offset, Index)>) {
        let to = self.retirable();
        if !self.is_held(to) && (to != self.flushed || self.active_is_below()) {
            self.retire_pending(to);
        }
        let kept = self.closed.partition_point(|segment| segment.next_offset <= self.log_start);
        self.obsolete.extend(self.closed.drain(..kept).map(|segment| segment.base_offset));
        if kept > 0 || self.closed.is_empty() {
            self.move_entries_start(first_left);
        }
        self.recount_unwritten();
        self.assert_order();
    }

    /// Segments were given up. A closed one that is left and does not say which entries it has is not
    /// read by them any more, and neither are the closed ones behind it.
    fn move_entries_start(&mut self, first_left: Option<(Offset, Index)>) {
        let active = self.active.as_ref().map(|active| (active.base_offset, active.first_index));
        let behind_closed = (self.flushed.next_offset, self.flushed.index.next());
        let (offset, first) = match (self.closed.first(), first_left) {
            (Some(first), Some((base, index))) if first.base_offset == base => (base, index),
            _ => active.unwrap_or(behind_closed),
        };
        self.note_entries_start(first.previous(), offset);
    }

    /// The entries behind this one are in segments, and the next record takes this offset.
    pub(crate) fn note_entries_start(&mut self, start: Index, offset: Offset) {
        if start >= self.entries_start {
            (self.entries_start, self.entries_offset) = (start, Some(offset));
        }
    }

    /// Whether retention has dropped the segment that began at this offset.
    pub(crate) fn has_given_up_segment(&self, base: Offset) -> bool {
        base < self.closed.first().map_or(self.flushed.next_offset, |first| first.base_offset)
    }

    /// A copy has replaced the closed segments with its offsets.
    pub(crate) fn swap_segments(&mut self, copy: ClosedSegment, compacted: Compacted) {
        let before = |offset| self.closed.partition_point(|segment| segment.base_offset < offset);
        let replaced = before(copy.base_offset)..before(copy.next_offset);
        self.tail.drain(..self.tail.partition_point(|batch| batch.base_offset < copy.next_offset));
        self.closed.splice(replaced, [copy]);
        self.note_compacted(compacted);
    }

    pub(crate) fn note_compacted(&mut self, compacted: Compacted) {
        self.compacted = compacted;
        let (index, offset) = compacted.entries_start;
        // A repair may have set the log back.
        if Index(0) < index && index <= self.flushed.index {
            self.note_entries_start(index, offset);
        }
    }

    /// The offset after the last closed segment.
    pub(crate) fn closed_end(&self) -> Offset {
        self.closed.last().map_or(Offset(0), |segment| segment.next_offset)
    }

    fn retire_pending(&mut self, to: Flushed) {
        if to != self.flushed {
            self.flushed = to;
            self.tail.drain(..self.pending_from());
            self.bare.retain(|entry| entry.index > to.index);
        }
        if let Some(active) = self.active.take() {
            self.obsolete.push(active.base_offset);
            self.active_index = Some(ActiveIndex::default());
        }
        // No later segment begins below the next batch, so none of these names is used again.
        let begun = self.positions.retired(to.index, to.next_offset);
        let preallocation =
            self.preallocation.take_if(|preallocation| preallocation.segment < to.next_offset);
        let segments =
            begun.into_iter().chain(preallocation.map(|preallocation| preallocation.segment));
        for segment in segments.filter(|segment| *segment < to.next_offset) {
            if !self.obsolete.contains(&segment) {
                self.obsolete.push(segment);
            }
        }
    }

    /// A round has written and synced what was planned.
    pub(crate) fn apply(&mut self, applied: Applied) {
        assert!(applied.flushed.index >= self.flushed.index, "segments never shrink");
        self.closed.extend(applied.closed);
        self.active = applied.active;
        self.active_index.get_or_insert_default().apply(applied.index);
        self.flushed = applied.flushed;
        let flushed = self.flushed.index;
        let closed = self.closed.last().map(|segment| segment.base_offset);
        let begun = self.active.as_ref().map(|active| active.base_offset).max(closed);
        self.positions.flushed(flushed, begun);
        self.bare.retain(|entry| entry.index > flushed);
        while self
            .tail
            .front()
            .is_some_and(|batch| batch.index <= flushed && matches!(batch.payload, Payload::Wal(_)))
        {
            self.tail.pop_front();
        }
        self.trim_tail();
        self.recount_unwritten();
        self.assert_order();
    }

    /// Otherwise each partition would keep the memory of its busiest moment.
    fn trim_tail(&mut self) {
        if self.tail.capacity() > 4 * self.tail.len().max(16) {
            self.tail.shrink_to(2 * self.tail.len());
        }
    }

    /// Assigns positions to the pending batches up to `to`. The index of the active segment must
    /// have been read.
    pub(crate) fn place_pending(&mut self, to: Index, input: &PlanInput<'_>) {
        let mut cursor = self.positions.cursor.unwrap_or_else(|| self.cursor_at_flushed());
        let from = self.tail.partition_point(|batch| batch.index <= cursor.index());
        for batch in self.tail.range(from..).take_while(|batch| batch.index <= to) {
            self.positions.step(&mut cursor, &Upcoming::of(batch), input);
        }
        self.positions.cursor = Some(cursor);
    }

    /// Assigns positions to all batches before an entry that will be appended; `before` contains
    /// the uncommitted ones. `None` if the index of the active segment was not read yet.
    pub(crate) fn place_before(
        &mut self,
        next: Index,
        before: &dyn Fn(Index) -> Option<Upcoming>,
        input: &PlanInput<'_>,
    ) -> Option<Cursor> {
        if self.active.is_some() && self.active_index.is_none() {
            return None;
        }
        self.place_pending(self.last_index, input);
        let mut cursor = self.positions.cursor?;
        for index in cursor.index().max(self.last_index).0 + 1..next.0 {
            if let Some(batch) = before(Index(index)) {
                self.positions.step(&mut cursor, &batch, input);
            }
        }
        self.positions.cursor = Some(cursor);
        Some(cursor)
    }

    fn cursor_at_flushed(&self) -> Cursor {
        let fill = |active: &ActiveSegment| SegmentFill {
            base_offset: active.base_offset,
            bytes: active.sealed.0,
            index_entries: self.active_index.as_ref().map_or(0, ActiveIndex::entry_count),
            first_timestamp: active.first_timestamp,
            jitter_ms: active.jitter_ms,
        };
        let begun = self.active.as_ref().is_some_and(|active| active.written > active.sealed);
        Cursor::new(self.flushed.index, self.active.as_ref().map(fill), begun)
    }

    /// Uncommitted entries from `from` on are truncated. Returns the segments that were begun for
    /// them, which may not be needed again.
    pub(crate) fn unplace(&mut self, from: Index) -> Vec<Offset> {
        assert!(from > self.last_index, "committed entries stay");
        let end = self.next_offset;
        let staged = self.positions.truncated(from, self.last_index, end);
        let preallocation = self
            .preallocation
            .take_if(|preallocation| preallocation.segment >= end)
            .map(|preallocation| preallocation.segment);
        staged.into_iter().filter(|segment| *segment >= end).chain(preallocation).collect()
    }

    /// Whether the file of this segment is in use, although no checkpoint names it yet.
    pub(crate) fn stages_into(&self, segment: Offset) -> bool {
        let preallocation = self
            .preallocation
            .as_ref()
            .is_some_and(|preallocation| preallocation.segment == segment);
        preallocation || self.positions.names(segment)
    }

    /// Batches are staged after all written blocks, and so after all readable data.
    pub(crate) fn assert_unwritten(&self, at: StagedAt) {
        let active = self.active.as_ref().filter(|active| active.base_offset >= at.segment);
        let Some(active) = active else { return };
        assert_eq!(active.base_offset, at.segment, "nothing is staged in a closed segment");
        let first_block = at.position.0 / BLOCK * BLOCK;
        assert!(first_block >= active.written.0, "nothing is staged over written blocks");
    }

    /// Checks the invariants after a change of the files.
    fn assert_order(&self) {
        let flushed = &self.flushed;
        assert!(flushed.index <= self.last_index, "only what is committed is flushed");
        assert!(flushed.next_offset <= self.next_offset, "the log ends after its segments");
        assert!(self.entries_start <= flushed.index, "only flushed entries are given up");
        assert!(self.remote_start < Some(self.log_start), "the remote part is not empty");
        let closed = self.closed_end();
        assert!(closed <= flushed.next_offset, "a closed segment holds flushed batches");
        let Some(active) = &self.active else { return };
        assert!(closed <= active.base_offset, "segments follow one another");
        assert!(active.base_offset <= flushed.next_offset, "the active segment is the last");
        assert!(active.sealed <= active.written, "sealed data is written");
        assert!(active.written.0.is_multiple_of(BLOCK), "whole blocks are written");
    }

    fn recount_unwritten(&mut self) {
        let pending: u64 = self.pending().map(|batch| u64::from(batch.length)).sum();
        let ahead = self.active.as_ref().map_or(0, |active| active.written.0 - active.sealed.0);
        self.unwritten_bytes = pending.saturating_sub(ahead);
    }

    /// Number of tail batches that are flushed.
    fn pending_from(&self) -> usize {
        self.tail.partition_point(|batch| batch.index <= self.flushed.index)
    }

    /// Batches that are not completely in written blocks.
    pub(crate) fn pending(&self) -> impl Iterator<Item = &CommittedBatch> {
        self.pending_after(self.flushed.index)
    }

    /// Those after the entry `index`.
    pub(crate) fn pending_after(&self, index: Index) -> impl Iterator<Item = &CommittedBatch> {
        let from = self.tail.partition_point(|batch| batch.index <= index);
        self.tail.range(from..)
    }

    /// Frees the memory of the batches with these base offsets. Flushed ones are removed from the
    /// cache together with all earlier ones; others remain only in the WAL. `false` if one must
    /// stay in memory.
    pub(crate) fn evict(&mut self, base_offsets: &RangeInclusive<Offset>) -> bool {
        let (&first, &last) = (base_offsets.start(), base_offsets.end());
        let flushed = self.flushed.next_offset;
        while self.tail.front().is_some_and(|it| it.base_offset <= last && it.base_offset < flushed)
        {
            self.tail.pop_front();
        }
        self.trim_tail();
        if last < flushed {
            return true;
        }
        let from = self.tail.partition_point(|batch| batch.base_offset < first);
        let mut are_freed = true;
        for batch in self.tail.range_mut(from..).take_while(|it| it.base_offset <= last) {
            match batch.payload {
                Payload::Memory { location: Some(at), .. } => batch.payload = Payload::Wal(at),
                Payload::Memory { location: None, .. } => are_freed = false,
                Payload::Wal(_) => {}
            }
        }
        are_freed
    }

    /// The batch in the tail that contains `offset`.
    pub(crate) fn batch_at(&self, offset: Offset) -> Option<&CommittedBatch> {
        self.tail.get(self.count_before(offset)).filter(|batch| batch.base_offset <= offset)
    }

    /// The number of batches in the tail that end at or before `offset`. Most readers want one of the
    /// last few, and a search would read memory that is not in the processor's caches.
    fn count_before(&self, offset: Offset) -> usize {
        let is_before = |batch: &CommittedBatch| batch.next_offset() <= offset;
        let newer = self.tail.iter().rev().take(8).position(is_before);
        newer.map_or_else(|| self.tail.partition_point(is_before), |newer| self.tail.len() - newer)
    }

    /// Where the batch that contains `offset` is; `offset` is within the log.
    pub(crate) fn source(&self, offset: Offset, bound: ReadBound) -> Source {
        if offset >= bound.limit || offset >= self.next_offset {
            return Source::End;
        }
        if self.is_in_tail(offset) {
            return self.tail_source(offset, bound);
        }
        match self.segment_at(offset) {
            Some(part) => Source::Segment(part),
            None => Source::Missing,
        }
    }

    pub(crate) fn is_in_tail(&self, offset: Offset) -> bool {
        self.tail
            .front()
            .is_some_and(|it| self.flushed.next_offset <= offset || it.base_offset <= offset)
    }

    fn tail_source(&self, offset: Offset, bound: ReadBound) -> Source {
        let from = self.count_before(offset);
        let (mut batches, mut bytes, mut next) = (Vec::new(), 0, offset);
        for batch in self.tail.range(from..) {
            let first = bound.at_least_one && batches.is_empty();
            let fits = bytes + u64::from(batch.length) <= bound.max_bytes;
            if batch.next_offset() > bound.limit || !(fits || first) {
                break;
            }
            match &batch.payload {
                Payload::Memory { bytes, .. } if batch.verify_for(bound.slices, bytes).is_ok() => {
                    batches.push(bytes.clone())
                }
                _ if !batches.is_empty() => break,
                Payload::Memory { .. } => return Source::Corrupt(batch.base_offset),
                Payload::Wal(location) => return Source::Wal(batch.clone(), *location),
            }
            bytes += u64::from(batch.length);
            next = batch.next_offset();
        }
        if batches.is_empty() {
            Source::End
        } else {
            Source::Memory(batches, next)
        }
    }

    /// The closed segment of this name.
    pub(crate) fn closed_segment(&mut self, base_offset: Offset) -> Option<&mut ClosedSegment> {
        let at = self.closed.binary_search_by_key(&base_offset, |segment| segment.base_offset);
        self.closed.get_mut(at.ok()?)
    }

    /// The segment that covers `offset`, if its bytes are sealed.
    pub(crate) fn segment_at(&self, offset: Offset) -> Option<SegmentPart> {
        if let Some(part) = self.active_part()
            && part.base_offset <= offset
        {
            return (offset < part.next_offset).then_some(part);
        }
        let after = self.closed.partition_point(|segment| segment.base_offset <= offset);
        let segment = self.closed.get(after.checked_sub(1)?)?;
        (offset < segment.next_offset).then(|| segment.part())
    }

    /// The sealed part of the active segment.
    pub(crate) fn active_part(&self) -> Option<SegmentPart> {
        let active = self.active.as_ref()?;
        Some(SegmentPart {
            base_offset: active.base_offset,
            next_offset: self.flushed.next_offset,
            end: active.sealed,
            closed: false,
        })
    }

    /// All segments with sealed bytes, oldest first.
    pub(crate) fn parts(&self) -> Vec<SegmentPart> {
        let closed = self.closed.iter().map(ClosedSegment::part);
        let parts = closed.chain(self.active_part());
        parts.filter(|part| part.next_offset > part.base_offset).collect()
    }

    /// What a checkpoint taken now says, of files in the directory of this generation. A state file
    /// that it does not name any more is obsolete.
    pub(crate) fn checkpoint(&mut self, generation: u32, kept: Kept) -> LogCheckpoint {
        let before = std::mem::replace(&mut self.state_file, kept.file).map(|file| file.number);
        let now = kept.file.map(|file| file.number);
        self.obsolete_state.extend(before.filter(|_| before != now));
        self.last_state_number = self.last_state_number.max(now.unwrap_or(0));
        self.checkpointed = self.flushed.index;
        LogCheckpoint {
            generation,
            flushed_index: self.flushed.index,
            flushed_term: self.flushed.term,
            next_offset: self.flushed.next_offset,
            log_start: self.log_start,
            remote_start: self.remote_start,
            entries_start: self.entries_start,
            active: self.active.as_ref().map(active_checkpoint),
            state_file: kept.file,
            epochs: kept.epochs,
            producers: kept.producers,
        }
    }
}

impl ClosedSegment {
    pub(crate) fn part(&self) -> SegmentPart {
        SegmentPart {
            base_offset: self.base_offset,
            next_offset: self.next_offset,
            end: Position(self.length),
            closed: true,
        }
    }
}

/// If nothing is sealed yet, a partly written batch is written again, since the checkpoint could
/// not identify the segment. The WAL has the whole batch.
fn restore_active(active: &ActiveCheckpoint) -> ActiveSegment {
    let written = active.last.map_or(Position(0), |_| active.written);
    ActiveSegment {
        base_offset: active.base_offset,
        first_index: active.first_index,
        first_term: active.first_term,
        first_crc: 0,
        sealed: active.sealed,
        written,
        first_timestamp: active.first_timestamp,
        jitter_ms: 0,
        cursor: IndexCursor {
            last_position: active.sealed,
            batches: active.batches,
            max_timestamp: active.max_timestamp,
            max_timestamp_offset: active.max_timestamp_offset,
        },
        last: active.last,
        bare: Vec::new(),
        map_stale: false,
    }
}

fn active_checkpoint(active: &ActiveSegment) -> ActiveCheckpoint {
    ActiveCheckpoint {
        base_offset: active.base_offset,
        first_index: active.first_index,
        first_term: active.first_term,
        sealed: active.sealed,
        written: active.written,
        batches: active.cursor.batches,
        first_timestamp: active.first_timestamp,
        max_timestamp: active.cursor.max_timestamp,
        max_timestamp_offset: active.cursor.max_timestamp_offset,
        last: active.last,
    }
}
