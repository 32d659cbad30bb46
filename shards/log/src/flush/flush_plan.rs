//! Plans what a flush round writes for one partition: only whole blocks, each one once.
//!
//! Pure: from the state, the configuration and the clock it computes a list of writes, and the
//! state after they are durable. A round consists of steps with a limited number of batches, so
//! that other tasks can run in between. A step continues the plan of the previous one, and the
//! state changes once, at the end (`Progress`). `batch_positions` has decided where segments begin.
//! The last block of a segment that is being closed is padded, and the file is then truncated to
//! its length; nothing else is padded. The whole blocks of staged batches are written already.

use std::collections::BTreeMap;
use std::ops::Range;

use wal::{Index, Term};

use super::staged_batches::Layout;
use crate::checkpoint::BLOCK;
use crate::segment::active_index::{ActiveIndex, IndexPlan, IndexWrite};
use crate::segment::batch_positions::Begin;
use crate::segment::index::IndexCursor;
use crate::segment::map::{BareEntry, ClosedFacts, SegmentMap};
use crate::state::{ActiveSegment, Applied, ClosedSegment, Flushed, LogState};
use crate::types::{CommittedBatch, LastBatch, Offset, PlanInput, Position};

/// The writes of one segment in one step.
pub(super) struct SegmentWrite {
    pub base_offset: Offset,
    /// It has no file yet.
    pub create: bool,
    /// The current end of the written blocks; a multiple of 4096.
    pub from: Position,
    /// Their end after the write. It is a multiple of 4096 unless the segment is closed.
    pub to: Position,
    /// The batches to be written; the first one begins `skip` bytes before `from`.
    pub batches: Vec<CommittedBatch>,
    pub skip: u64,
    pub index: Option<IndexWrite>,
    pub closed: bool,
}

/// A part of a segment to be written, which begins at a block boundary.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Run {
    pub position: u64,
    pub end: u64,
    pub chunks: Vec<Chunk>,
}

/// Bytes of one batch of a `SegmentWrite`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Chunk {
    pub batch: usize,
    pub bytes: Range<usize>,
}

impl Run {
    /// Its part within these positions.
    pub(crate) fn slice(&self, Range { start: position, end }: Range<u64>) -> Run {
        let mut chunks = Vec::new();
        let mut start = self.position;
        for Chunk { batch, bytes } in &self.chunks {
            let in_batch = |at: u64| bytes.end.min(bytes.start + at.saturating_sub(start) as usize);
            let part = in_batch(position)..in_batch(end);
            chunks.extend((!part.is_empty()).then_some(Chunk { batch: *batch, bytes: part }));
            start += bytes.len() as u64;
        }
        Run { position, end, chunks }
    }
}

impl SegmentWrite {
    /// The parts to write: everything from `from` to `to`, except for the whole blocks of staged
    /// batches.
    pub(crate) fn runs(&self) -> Vec<Run> {
        let (mut runs, mut start): (Vec<Run>, u64) = (Vec::new(), self.from.0 - self.skip);
        for (number, batch) in self.batches.iter().enumerate() {
            let end = start + u64::from(batch.length);
            let blocks = match batch.staged {
                Some(at) => Layout::new(at.position, batch.length).blocks(),
                None => end..end,
            };
            for part in [start..blocks.start, blocks.end..end] {
                let part = part.start.max(self.from.0)..part.end.min(self.to.0);
                if part.is_empty() {
                    continue;
                }
                let bytes = (part.start - start) as usize..(part.end - start) as usize;
                let chunk = Chunk { batch: number, bytes };
                match runs.last_mut().filter(|run| run.end == part.start) {
                    Some(run) => {
                        run.end = part.end;
                        run.chunks.push(chunk);
                    }
                    None => {
                        let Range { start: position, end } = part;
                        assert_eq!(position % BLOCK, 0, "a run begins with a block");
                        runs.push(Run { position, end, chunks: vec![chunk] });
                    }
                }
            }
            start = end;
        }
        runs
    }
}

/// The progress of a round for one partition: the state after all of its writes are durable.
pub(super) struct Progress {
    /// The last batch that is committed when the round begins: the round goes no further.
    until: Index,
    flushed: Flushed,
    closed: Vec<ClosedSegment>,
    active: Option<ActiveSegment>,
    index: IndexPlan,
    /// The `.map`s that changed, by the base offset of their segment.
    maps: BTreeMap<Offset, SegmentMap>,
}

impl Progress {
    /// The progress before the first step. The index of the active segment must have been read.
    pub(crate) fn new(state: &LogState) -> Progress {
        Progress {
            until: state.last_index,
            flushed: state.flushed,
            closed: Vec::new(),
            active: state.active.clone(),
            index: state.active_index.as_ref().map(ActiveIndex::plan).unwrap_or_default(),
            maps: BTreeMap::new(),
        }
    }

    /// The last batch of a step of `most` batches, or of more if they do not fill a block; `None`
    /// at the end of the round.
    pub(crate) fn next_step(&self, state: &LogState, most: usize) -> Option<Index> {
        let active = self.active.as_ref();
        let (mut end, written) = active.map_or((0, 0), |open| (open.sealed.0, open.written.0));
        let mut last = None;
        let batches = state.pending_after(self.flushed.index);
        for (number, batch) in batches.take_while(|batch| batch.index <= self.until).enumerate() {
            if number >= most && end >= written + BLOCK {
                break;
            }
            end += u64::from(batch.length);
            last = Some(batch.index);
        }
        last
    }

    /// Plans a step up to the batch `to`. Returns nothing if no whole block can be written, which
    /// is the end of the round. Every batch of the step must have a position.
    pub(crate) fn step(
        &mut self,
        state: &LogState,
        to: Index,
        input: &PlanInput<'_>,
    ) -> Vec<SegmentWrite> {
        let open = self.active.as_ref().map(OpenSegment::resume);
        let from = self.flushed.index;
        let mut planner = Planner { state, input, progress: self, open, segments: Vec::new() };
        for batch in state.pending_after(from).take_while(|batch| batch.index <= to) {
            planner.place(batch);
        }
        planner.finish();
        planner.segments
    }

    /// The `.map`s to write, and what is to be applied when they and all writes are durable.
    pub(crate) fn end(self) -> (BTreeMap<Offset, SegmentMap>, Applied) {
        let Progress { flushed, closed, active, index, maps, .. } = self;
        (maps, Applied { closed, active, index, flushed })
    }
}

struct Planner<'a> {
    state: &'a LogState,
    input: &'a PlanInput<'a>,
    progress: &'a mut Progress,
    open: Option<OpenSegment>,
    segments: Vec<SegmentWrite>,
}

/// A segment while batches are assigned to it.
struct OpenSegment {
    active: ActiveSegment,
    create: bool,
    /// End of the batches assigned.
    total: u64,
    batches: Vec<CommittedBatch>,
}

impl OpenSegment {
    fn resume(active: &ActiveSegment) -> Self {
        OpenSegment {
            active: active.clone(),
            create: false,
            total: active.sealed.0,
            batches: Vec::new(),
        }
    }
}

impl Planner<'_> {
    fn place(&mut self, batch: &CommittedBatch) {
        // An earlier step may have begun the segment without reaching the end of this batch.
        let begun = self.open.as_ref().map(|open| open.active.base_offset);
        let begin = self.state.positions.begin_at(batch.base_offset);
        if let Some(begin) = begin.filter(|begin| begun != Some(begin.base_offset)) {
            self.close();
            self.open = Some(self.begin(batch, begin));
        }
        let open = self.open.as_mut().expect("a batch that finds no segment begins one");
        if let Some(at) = batch.staged {
            // Its blocks are written already, so its position must be this one.
            let here = (open.active.base_offset, Position(open.total));
            assert_eq!((at.segment, at.position), here, "the place of a staged batch");
        }
        open.total += u64::from(batch.length);
        open.batches.push(batch.clone());
    }

    fn begin(&self, batch: &CommittedBatch, begin: Begin) -> OpenSegment {
        let first_index = self.progress.flushed.index.next();
        let first_term = self.term_of(first_index, batch);
        OpenSegment {
            active: ActiveSegment {
                base_offset: batch.base_offset,
                first_index,
                first_term,
                first_crc: batch.crc,
                sealed: Position(0),
                written: Position(0),
                first_timestamp: begin.first_timestamp,
                jitter_ms: begin.jitter_ms,
                cursor: IndexCursor::new(batch.base_offset),
                last: None,
                bare: Vec::new(),
                map_stale: false,
            },
            create: true,
            total: 0,
            batches: Vec::new(),
        }
    }

    fn term_of(&self, index: Index, batch: &CommittedBatch) -> Term {
        let bare = self.state.bare.iter().find(|entry| entry.index == index);
        bare.map_or(batch.term, |entry| entry.term)
    }

    /// Writes the rest of the open segment; the next batch begins another one.
    fn close(&mut self) {
        let Some(open) = self.open.take() else { return };
        let total = Position(open.total);
        let active = self.seal(open, total, true);
        let progress = &mut *self.progress;
        let facts = ClosedFacts {
            length: total.0,
            next_offset: progress.flushed.next_offset,
            last_index: progress.flushed.index,
            last_term: progress.flushed.term,
            batches: active.cursor.batches,
            max_timestamp: active.cursor.max_timestamp,
            max_timestamp_offset: active.cursor.max_timestamp_offset,
            closed_ms: self.input.now_ms,
            last: active.last.expect("a segment is begun by a batch"),
        };
        progress.maps.insert(active.base_offset, segment_map(&active, Some(facts)));
        progress.closed.push(ClosedSegment {
            base_offset: active.base_offset,
            next_offset: facts.next_offset,
            length: facts.length,
            facts: Some(facts),
            known: true,
        });
        progress.active = None;
        progress.index = IndexPlan::default();
    }

    /// Writes the whole blocks of the segment that stays open.
    fn finish(&mut self) {
        let Some(open) = self.open.take() else { return };
        let to = Position(open.total / BLOCK * BLOCK);
        if to > open.active.written {
            let active = self.seal(open, to, false);
            self.progress.active = Some(active);
        }
    }

    /// Plans the writes of a segment up to `to`, and moves `flushed` to its last whole batch.
    fn seal(&mut self, open: OpenSegment, to: Position, closed: bool) -> ActiveSegment {
        let OpenSegment { mut active, create, batches, .. } = open;
        let from = active.written;
        let skip = from.0 - active.sealed.0;
        let interval = self.input.config.index_interval_bytes;
        let (mut position, mut new_index, mut needed) = (active.sealed.0, Vec::new(), Vec::new());
        for batch in batches {
            let end = position + u64::from(batch.length);
            if end <= to.0 {
                let (offset, time) = (batch.base_offset, batch.max_timestamp);
                new_index.extend(active.cursor.batch(offset, Position(position), time, interval));
                self.progress.flushed = Flushed {
                    index: batch.index,
                    term: batch.term,
                    next_offset: batch.next_offset(),
                };
                active.last = Some(LastBatch { position: Position(position), crc: batch.crc });
                active.sealed = Position(end);
            }
            if position < to.0 {
                needed.push(batch);
            }
            position = end;
        }
        assert!(active.sealed <= to && from <= to, "a segment only grows");
        active.written = to;
        let fresh = self.take_bare(&mut active);
        if create || fresh || std::mem::take(&mut active.map_stale) {
            self.progress.maps.insert(active.base_offset, segment_map(&active, None));
        }
        if create {
            self.progress.index = IndexPlan::default();
        }
        let index = self.progress.index.extend(active.base_offset, new_index, closed);
        self.segments.push(SegmentWrite {
            base_offset: active.base_offset,
            create,
            from,
            to,
            batches: needed,
            skip,
            index,
            closed,
        });
        active
    }

    /// Adds the entries without records up to the last sealed batch to the segment.
    fn take_bare(&self, active: &mut ActiveSegment) -> bool {
        let known = active.bare.last().map(|entry| entry.index);
        let flushed = self.progress.flushed.index;
        let fresh: Vec<BareEntry> = self
            .state
            .bare
            .iter()
            .filter(|entry| entry.index >= active.first_index && entry.index < flushed)
            .filter(|entry| known.is_none_or(|known| entry.index > known))
            .cloned()
            .collect();
        let any = !fresh.is_empty();
        active.bare.extend(fresh);
        any
    }
}

fn segment_map(active: &ActiveSegment, closed: Option<ClosedFacts>) -> SegmentMap {
    SegmentMap {
        base_offset: active.base_offset,
        first_index: active.first_index,
        first_term: active.first_term,
        first_crc: active.first_crc,
        closed,
        bare: active.bare.clone(),
    }
}
