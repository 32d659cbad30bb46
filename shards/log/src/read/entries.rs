//! Committed entries as they were committed, read back from segments and their `.map`s: for replicas
//! that lack what the group's checkpoint has passed.
//!
//! Where an entry stands follows from its segment's map: it holds the entries without records, and all
//! others are the segment's batches in their order. Gives what is sealed and nothing else, every batch
//! verified as for any reader (`read`), and refuses corruption. Lives on one shard.

use bytes::Bytes;
use thiserror::Error;
use wal::{Index, Term};

use super::{doubted, BatchStart, Corruption, ReadError, SegmentWalk};
use crate::partition::{PartitionInner, PartitionLog};
use crate::segment::batch::BatchFault;
use crate::segment::index::Seek;
use crate::segment::map::BareEntry;
use crate::state::SegmentPart;
use crate::types::{Payload, Position};

/// How far a walk to the first entry reads ahead.
const WALK_BYTES: u64 = 128 << 10;

/// An entry as it was committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredEntry {
    /// Raft index.
    pub index: Index,
    /// Raft term.
    pub term: Term,
    /// What it carries.
    pub content: EntryContent,
}

/// What an entry carries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EntryContent {
    /// One whole batch.
    Batch(Bytes),
    /// No records, but this body ([`crate::LogEntry::Bare`]).
    Bare(Bytes),
}

/// Why entries cannot be read back.
#[derive(Debug, Error)]
pub enum EntriesError {
    /// No segment has the first one: the log start has passed it, or no checkpoint has.
    #[error("entry {asked} is not in segments: they have those after {start} up to {end}")]
    OutOfRange {
        /// The first entry asked for.
        asked: Index,
        /// The last one that is gone.
        start: Index,
        /// The last one that is sealed.
        end: Index,
    },
    /// They are there, and cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl PartitionLog {
    /// The last entry that cannot be read back any more, as its segment is deleted or compacted.
    /// Never falls.
    pub fn entries_start(&self) -> Index {
        self.inner.state.borrow().entries_start
    }

    /// The batch of an entry, if the tail has an intact copy in memory.
    pub fn cached_batch(&self, index: Index, term: Term) -> Option<Bytes> {
        let batch = self.inner.state.borrow().pending_after(index.previous()).next()?.clone();
        let Payload::Memory { bytes, .. } = &batch.payload else { return None };
        if batch.verify(bytes).is_err() {
            self.inner.evict_corrupt(batch.base_offset);
            return None;
        }
        ((batch.index, batch.term) == (index, term)).then(|| bytes.clone())
    }

    /// Entries from `from` on, in order and without a gap: up to `last`, to the sealed end, or to
    /// `max_bytes`, but one at least.
    pub async fn read_entries(
        &self,
        from: Index,
        last: Index,
        max_bytes: u64,
    ) -> Result<Vec<StoredEntry>, EntriesError> {
        let _reading = self.inner.readers.acquire(1).await;
        let inner = &*self.inner;
        let last = last.min(self.flushed());
        inner.check_range(from, last)?;
        let mut reading =
            Reading { next: from, last, remaining_bytes: max_bytes, entries: Vec::new() };
        while reading.wants_more() {
            let before = reading.next;
            if let Err(error) = inner.read_on(&mut reading).await {
                // A round may have given the segment up meanwhile.
                inner.check_range(before, last)?;
                return Err(error.into());
            }
            if reading.next == before {
                break;
            }
        }
        match inner.removed.get() {
            true => Err(ReadError::Removed.into()),
            false => Ok(reading.entries),
        }
    }
}

impl PartitionLog {
    /// The terms of the entries that can be read back, each with its first entry. The first ones may
    /// lie before them.
    pub async fn read_terms(&self) -> Result<Vec<(Term, Index)>, ReadError> {
        let _reading = self.inner.readers.acquire(1).await;
        let inner = &*self.inner;
        let closed: Vec<SegmentPart> =
            inner.state.borrow().closed.iter().map(|segment| segment.part()).collect();
        let mut terms = Vec::new();
        for part in closed {
            let read = inner.read_map(part.base_offset).await?;
            let start = BatchStart::first(part.base_offset);
            let (map, facts) = read.map_err(|fault| {
                let corruption = fault.corruption();
                inner.failed_read.replace(Some(inner.corruption_error(
                    part,
                    start,
                    corruption.clone(),
                )));
                inner.corruption_error(part, start, corruption)
            })?;
            if facts.last_index > Index(0) {
                note_terms(&mut terms, (map.first_term, map.first_index), &map.bare);
            }
        }
        if let Some(active) = &inner.state.borrow().active {
            note_terms(&mut terms, (active.first_term, active.first_index), &active.bare);
        }
        Ok(terms)
    }
}

/// Adds the terms that begin in a segment. Each begins with an entry without records, that of its
/// leader.
fn note_terms(terms: &mut Vec<(Term, Index)>, first: (Term, Index), bare: &[BareEntry]) {
    let bare = bare.iter().map(|entry| (entry.term, entry.index));
    for (term, index) in std::iter::once(first).chain(bare) {
        if terms.last().is_none_or(|(last, _)| *last < term) {
            terms.push((term, index));
        }
    }
}

/// How far a read has come.
struct Reading {
    next: Index,
    last: Index,
    remaining_bytes: u64,
    entries: Vec<StoredEntry>,
}

impl Reading {
    fn wants_more(&self) -> bool {
        self.next <= self.last && (self.remaining_bytes > 0 || self.entries.is_empty())
    }

    fn fits(&self, bytes: u64) -> bool {
        bytes <= self.remaining_bytes || self.entries.is_empty()
    }

    fn take(&mut self, term: Term, content: EntryContent) {
        let (EntryContent::Batch(bytes) | EntryContent::Bare(bytes)) = &content;
        self.remaining_bytes = self.remaining_bytes.saturating_sub(bytes.len() as u64);
        self.entries.push(StoredEntry { index: self.next, term, content });
        self.next = self.next.next();
    }
}

/// A segment with what its map says.
struct MappedSegment {
    part: SegmentPart,
    first_index: Index,
    /// Of its last sealed batch.
    last_index: Index,
    bare: Vec<BareEntry>,
}

impl MappedSegment {
    /// How many of its batches stand before an entry.
    fn batches_before(&self, index: Index) -> Option<u64> {
        let bare = self.bare.partition_point(|entry| entry.index < index) as u64;
        index.0.checked_sub(self.first_index.0)?.checked_sub(bare)
    }
}

impl PartitionInner {
    fn check_range(&self, asked: Index, last: Index) -> Result<(), EntriesError> {
        let state = self.state.borrow();
        let (start, end) = (state.entries_start, state.flushed.index);
        match start < asked && asked <= last {
            true => Ok(()),
            false => Err(EntriesError::OutOfRange { asked, start, end }),
        }
    }

    /// Reads what one segment has of the entries that are wanted next.
    async fn read_on(&self, reading: &mut Reading) -> Result<(), ReadError> {
        let segment = self.segment_of(reading.next).await?;
        let Some(ordinal) = segment.batches_before(reading.next) else {
            return Err(self.contradiction(segment.part, "counts more entries than there are"));
        };
        let (part, from) = (segment.part, reading.next);
        let (remaining_bytes, count) = (reading.remaining_bytes, reading.entries.len());
        let (start, indexed) = self.locate(part, Seek::Ordinal(ordinal)).await?;
        let cached = |start| SegmentWalk::cached(self, part, start);
        let mut read = self.walk_entries(&segment, cached(start), ordinal, reading).await;
        if let Some(offset) = doubted(&read) {
            // A flipped length can have led the walk astray before it has found anything wrong.
            (reading.next, reading.remaining_bytes) = (from, remaining_bytes);
            reading.entries.truncate(count);
            let walk = SegmentWalk::new(self, part, start);
            read = self.walk_entries(&segment, walk, ordinal, reading).await;
            if read.is_ok() {
                self.context.files.forget_chunks(&self.identity, part.base_offset);
                self.note_corrupt_memory(&format_args!("offset {offset}"));
            }
        }
        match read {
            Err(error @ ReadError::Corrupt { .. }) if indexed && reading.next == from => match self
                .relocate(part, Seek::Ordinal(ordinal), start)
                .await?
            {
                Some(start) => self.walk_entries(&segment, cached(start), ordinal, reading).await,
                None => Err(error),
            },
            done => done,
        }
    }

    async fn walk_entries(
        &self,
        segment: &MappedSegment,
        mut walk: SegmentWalk<'_>,
        ordinal: u64,
        reading: &mut Reading,
    ) -> Result<(), ReadError> {
        let part = segment.part;
        walk.read_ahead(reading.remaining_bytes).await;
        while walk.at().ordinal < ordinal {
            let head = walk.head(WALK_BYTES).await?;
            walk.pass(&head.ok_or_else(|| self.contradiction(part, "has too many batches"))?);
        }
        let passed = segment.bare.partition_point(|entry| entry.index < reading.next);
        let mut bare = segment.bare[passed..].iter().peekable();
        while reading.next <= segment.last_index && reading.wants_more() {
            if let Some(entry) = bare.next_if(|entry| entry.index == reading.next) {
                // Whoever has miscounted batches finds out here, or at the segment's end.
                if entry.offset != walk.at().offset {
                    return Err(self.contradiction(part, "has an entry at another offset"));
                }
                reading.take(entry.term, EntryContent::Bare(entry.body.clone()));
                continue;
            }
            let head = walk.head(reading.remaining_bytes).await?;
            let head = head.ok_or_else(|| self.contradiction(part, "has too many batches"))?;
            if !reading.fits(u64::from(head.length)) {
                return Ok(());
            }
            let term = u64::try_from(head.epoch).map_err(|_| {
                let fault = BatchFault::Epoch { found: head.epoch, expected: 0 };
                self.corruption_error(part, walk.at(), fault)
            })?;
            let batch = walk.batch_and_more(&head, reading.remaining_bytes).await?;
            reading.take(Term(term), EntryContent::Batch(batch));
        }
        match reading.next > segment.last_index && walk.at().position != part.end {
            true => Err(self.contradiction(part, "has too few batches")),
            false => Ok(()),
        }
    }

    /// The segment that has an entry which is sealed.
    async fn segment_of(&self, index: Index) -> Result<MappedSegment, ReadError> {
        let closed: Vec<SegmentPart> = {
            let state = self.state.borrow();
            let active = state.active.as_ref().filter(|active| active.first_index <= index);
            if let (Some(active), Some(part)) = (active, state.active_part()) {
                return Ok(MappedSegment {
                    part,
                    first_index: active.first_index,
                    last_index: state.flushed.index,
                    bare: active.bare.clone(),
                });
            }
            state.closed.iter().map(|segment| segment.part()).collect()
        };
        // Of a segment whose map cannot be read nobody knows which entries it has.
        let mut unreadable = None;
        for part in closed {
            match self.closed_facts(part.base_offset).await {
                Ok(facts) if facts.last_index < index => unreadable = None,
                Ok(facts) => {
                    let read = self.read_map(part.base_offset).await?;
                    let start = BatchStart::first(part.base_offset);
                    let (map, _) = read
                        .map_err(|fault| self.corruption_error(part, start, fault.corruption()))?;
                    if map.first_index > index {
                        break;
                    }
                    let (first_index, last_index) = (map.first_index, facts.last_index);
                    return Ok(MappedSegment { part, first_index, last_index, bare: map.bare });
                }
                Err(error) => unreadable = unreadable.or(Some(error)),
            }
        }
        Err(unreadable.unwrap_or_else(|| {
            let (base_offset, position) = (self.state.borrow().log_start, Position(0));
            let fault = Corruption::Map(format!("no segment has entry {index}"));
            ReadError::Corrupt { base_offset, position, offset: base_offset, fault }
        }))
    }

    fn contradiction(&self, part: SegmentPart, what: &str) -> ReadError {
        self.corruption_error(
            part,
            BatchStart::first(part.base_offset),
            Corruption::Map(what.to_owned()),
        )
    }
}
