//! Assigns each batch to a segment and a position in it. This happens once per batch, in the order
//! of the log: when a flush round reaches the batch, or when a later batch is staged. Both follow
//! earlier decisions. So a batch can be staged while smaller ones before it wait for their round,
//! because only the order of the log determines its position.
//!
//! After a crash, only the positions of staged batches are known, from their pointers. Such a *pin*
//! means that all batches from the base of its segment up to the pin are in one segment, without a
//! gap. Other decisions may be different afterwards; nothing depends on them.
//!
//! Pure; part of a partition's state.

use std::collections::VecDeque;

use wal::Index;

use super::roll::{draw_jitter, is_sparse_history, must_roll, NextBatch, SegmentFill};
use crate::types::{CommittedBatch, Offset, PlanInput, Position, StagedAt};

/// The properties of a batch that determine its position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Upcoming {
    /// Raft index.
    pub index: Index,
    /// Offset of the first record.
    pub base_offset: Offset,
    /// The number of its offsets.
    pub records: u32,
    /// Length in bytes.
    pub length: u32,
    /// Largest timestamp in milliseconds; -1 for none.
    pub max_timestamp: i64,
}

impl Upcoming {
    pub(crate) fn of(batch: &CommittedBatch) -> Upcoming {
        Upcoming {
            index: batch.index,
            base_offset: batch.base_offset,
            records: batch.records,
            length: batch.length,
            max_timestamp: batch.max_timestamp,
        }
    }

    fn next(&self, now_ms: i64) -> NextBatch {
        NextBatch {
            next_offset: Offset(self.base_offset.0 + i64::from(self.records)),
            bytes: u64::from(self.length),
            timestamp: if self.max_timestamp < 0 { now_ms } else { self.max_timestamp },
        }
    }
}

/// A segment that begins at a batch which is not flushed yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Begin {
    pub base_offset: Offset,
    pub first_timestamp: i64,
    pub jitter_ms: i64,
}

/// A staged batch that is not completely flushed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Pin {
    pub index: Index,
    pub base_offset: Offset,
    pub at: StagedAt,
    /// The CRC-32C of its edges, if this process has staged it.
    pub edges_crc: Option<u32>,
}

/// The end of the batches that have a position.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cursor {
    index: Index,
    /// `None`: the next batch begins a segment, whatever it is.
    open: Option<SegmentFill>,
    /// The first bytes of the next batch are in the segment already.
    begun: bool,
}

impl Cursor {
    pub(crate) fn new(index: Index, open: Option<SegmentFill>, begun: bool) -> Cursor {
        Cursor { index, open, begun }
    }

    pub(crate) fn index(&self) -> Index {
        self.index
    }
}

/// The positions of the batches that are not flushed. Pins and begins are in ascending order.
#[derive(Debug)]
pub(crate) struct BatchPositions {
    /// Batches up to this index have a position; `begins` lists those that begin a segment.
    decided: Index,
    begins: VecDeque<Begin>,
    pins: VecDeque<Pin>,
    /// `None`: to be computed again from the last flushed batch.
    pub cursor: Option<Cursor>,
}

impl BatchPositions {
    pub(crate) fn new(flushed: Index) -> BatchPositions {
        BatchPositions {
            decided: flushed,
            begins: VecDeque::new(),
            pins: VecDeque::new(),
            cursor: None,
        }
    }

    // Events.

    /// Assigns a position to the next batch and returns it.
    pub(crate) fn step(
        &mut self,
        cursor: &mut Cursor,
        batch: &Upcoming,
        input: &PlanInput<'_>,
    ) -> StagedAt {
        let next = batch.next(input.now_ms);
        if self.begins_segment(cursor, batch, input) {
            let begin = self.begin(batch.base_offset, next.timestamp, input);
            cursor.open = Some(SegmentFill {
                base_offset: begin.base_offset,
                bytes: 0,
                index_entries: 0,
                first_timestamp: begin.first_timestamp,
                jitter_ms: begin.jitter_ms,
            });
        }
        let open = cursor.open.as_mut().expect("without a segment, a batch begins one");
        let at = StagedAt { segment: open.base_offset, position: Position(open.bytes) };
        let spacing = input.config.index_interval_bytes.max(1);
        let end = open.bytes + next.bytes;
        // An upper estimate: at most one entry per interval.
        open.index_entries += u64::from(open.bytes / spacing != end / spacing);
        open.bytes = end;
        cursor.index = batch.index;
        cursor.begun = false;
        self.decided = self.decided.max(batch.index);
        at
    }

    /// The position that the next batch would get. If it would begin a segment, the batch with its
    /// base offset will do so, whichever batch that is.
    pub(crate) fn peek(
        &mut self,
        cursor: &Cursor,
        batch: &Upcoming,
        input: &PlanInput<'_>,
    ) -> StagedAt {
        if self.begins_segment(cursor, batch, input) {
            let timestamp = batch.next(input.now_ms).timestamp;
            self.begin(batch.base_offset, timestamp, input);
            return StagedAt { segment: batch.base_offset, position: Position(0) };
        }
        let open = cursor.open.as_ref().expect("without a segment, a batch begins one");
        StagedAt { segment: open.base_offset, position: Position(open.bytes) }
    }

    /// A batch was staged at its position.
    pub(crate) fn pin(&mut self, pin: Pin) {
        assert!(self.pins.back().is_none_or(|last| last.index < pin.index), "pins rise");
        self.pins.push_back(pin);
    }

    /// Batches from `from` on are truncated. Committed ones, up to `committed` and below `offset`,
    /// keep their positions, because a round may be writing them. Returns the segments that contain
    /// truncated staged batches.
    pub(crate) fn truncated(
        &mut self,
        from: Index,
        committed: Index,
        offset: Offset,
    ) -> Vec<Offset> {
        let mut segments = Vec::new();
        while let Some(pin) = self.pins.back().filter(|pin| pin.index >= from) {
            segments.push(pin.at.segment);
            self.pins.pop_back();
        }
        self.begins.retain(|begin| begin.base_offset < offset);
        self.decided = self.decided.min(committed);
        self.cursor = None;
        segments
    }

    /// Batches up to `index` are flushed, and the newest segment with a file begins at `begun`.
    pub(crate) fn flushed(&mut self, index: Index, begun: Option<Offset>) {
        self.pins.retain(|pin| pin.index > index);
        self.begins.retain(|begin| Some(begin.base_offset) > begun);
    }

    /// Batches up to `index` were deleted by retention before they were flushed; the next one has
    /// `offset` and begins a segment. Returns the segments that may exist: batches were staged in
    /// them, or a round began them and found the disk full.
    pub(crate) fn retired(&mut self, index: Index, offset: Offset) -> Vec<Offset> {
        let staged = self.pins.iter().filter(|pin| pin.index <= index).map(|pin| pin.at.segment);
        let begun = self.begins.iter().map(|begin| begin.base_offset);
        let mut segments: Vec<Offset> = staged.chain(begun.filter(|base| *base < offset)).collect();
        segments.sort_unstable();
        segments.dedup();
        self.pins.retain(|pin| pin.index > index);
        self.begins.retain(|begin| begin.base_offset >= offset);
        self.cursor = None;
        segments
    }

    // Getters.

    pub(crate) fn edges_crc(&self, index: Index) -> Option<u32> {
        self.pins[self.pins.binary_search_by_key(&index, |pin| pin.index).ok()?].edges_crc
    }

    /// The segment that begins at this offset, if there is one.
    pub(crate) fn begin_at(&self, offset: Offset) -> Option<Begin> {
        let at = self.begins.partition_point(|begin| begin.base_offset < offset);
        self.begins.get(at).filter(|begin| begin.base_offset == offset).copied()
    }

    /// The last segment.
    pub(crate) fn latest(&self) -> Option<Offset> {
        let open = self.cursor.and_then(|cursor| cursor.open).map(|open| open.base_offset);
        self.begins.back().map(|begin| begin.base_offset).max(open)
    }

    /// Whether a segment that begins below `offset` contains a staged batch above `index`: then all
    /// batches before it must be written to that segment.
    pub(crate) fn holds(&self, index: Index, offset: Offset) -> bool {
        let first = self.pins.iter().find(|pin| pin.index > index);
        first.is_some_and(|pin| pin.at.segment < offset)
    }

    /// Whether this segment contains a staged batch.
    pub(crate) fn names(&self, segment: Offset) -> bool {
        self.pins.iter().any(|pin| pin.at.segment == segment)
    }

    fn begins_segment(&self, cursor: &Cursor, batch: &Upcoming, input: &PlanInput<'_>) -> bool {
        let Some(open) = &cursor.open else { return true };
        if self.begin_at(batch.base_offset).is_some() {
            return true;
        }
        if batch.index <= self.decided || cursor.begun {
            return false;
        }
        // The first staged batch that is not before this one.
        match self.pins.iter().find(|pin| pin.base_offset >= batch.base_offset) {
            Some(pin) if pin.at.segment <= batch.base_offset => pin.at.segment == batch.base_offset,
            _ => {
                let mut next = batch.next(input.now_ms);
                let is_followed = input.mirror_end > Some(next.next_offset);
                if is_followed && is_sparse_history(open, &next, input.now_ms) {
                    next.timestamp = open.first_timestamp;
                }
                must_roll(input.config, open, &next)
            }
        }
    }

    fn begin(&mut self, base_offset: Offset, timestamp: i64, input: &PlanInput<'_>) -> Begin {
        let at = self.begins.partition_point(|begin| begin.base_offset < base_offset);
        let known = self.begins.get_mut(at).filter(|begin| begin.base_offset == base_offset);
        if let Some(begin) = known {
            begin.first_timestamp = timestamp;
            return *begin;
        }
        let jitter_ms = draw_jitter(input.config, input.random);
        let begin = Begin { base_offset, first_timestamp: timestamp, jitter_ms };
        self.begins.insert(at, begin);
        begin
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::SegmentConfig;

    fn config() -> SegmentConfig {
        SegmentConfig { segment_bytes: 1000, ..SegmentConfig::default() }
    }

    fn input(config: &SegmentConfig) -> PlanInput<'_> {
        PlanInput { config, mirror_end: None, now_ms: 7, random: 0 }
    }

    /// A batch of one record whose index is its offset + 10.
    fn batch(offset: i64, length: u32) -> Upcoming {
        let index = Index(offset as u64 + 10);
        Upcoming { index, base_offset: Offset(offset), records: 1, length, max_timestamp: 7 }
    }

    fn at(segment: i64, position: u64) -> StagedAt {
        StagedAt { segment: Offset(segment), position: Position(position) }
    }

    fn fresh() -> (BatchPositions, Cursor) {
        (BatchPositions::new(Index(9)), Cursor::new(Index(9), None, false))
    }

    #[test]
    fn batches_follow_one_another_until_the_segment_is_full() {
        let (config, (mut positions, mut cursor)) = (config(), fresh());
        let places: Vec<_> = [300, 600, 101, 900]
            .into_iter()
            .zip(0..)
            .map(|(length, offset)| {
                positions.step(&mut cursor, &batch(offset, length), &input(&config))
            })
            .collect();
        assert_eq!(places, [at(0, 0), at(0, 300), at(2, 0), at(3, 0)]);
        assert!(positions.begin_at(Offset(2)).is_some() && positions.begin_at(Offset(1)).is_none());
    }

    #[test]
    fn a_walk_again_under_other_settings_comes_to_the_same_places() {
        let (first, (mut positions, mut cursor)) = (config(), fresh());
        let walk = |positions: &mut BatchPositions, cursor: &mut Cursor, config: &SegmentConfig| {
            let lengths = [300, 600, 101, 900, 50];
            let batches = lengths.into_iter().zip(0..).map(|(length, at)| batch(at, length));
            batches.map(|b| positions.step(cursor, &b, &input(config))).collect::<Vec<_>>()
        };
        let before = walk(&mut positions, &mut cursor, &first);
        let other = SegmentConfig { segment_bytes: 400, ..config() };
        let mut cursor = Cursor::new(Index(9), None, false);
        assert_eq!(walk(&mut positions, &mut cursor, &other), before);
    }

    #[test]
    fn after_a_restart_a_pin_holds_its_segment_together() {
        let (config, (mut positions, mut cursor)) = (config(), fresh());
        positions.pin(Pin {
            index: Index(13),
            base_offset: Offset(3),
            at: at(1, 1200),
            edges_crc: None,
        });
        let step = |positions: &mut BatchPositions, cursor: &mut Cursor, offset, length| {
            positions.step(cursor, &batch(offset, length), &input(&config))
        };
        assert_eq!(step(&mut positions, &mut cursor, 0, 10), at(0, 0));
        // Enough space, and yet the pin's segment begins here.
        assert_eq!(step(&mut positions, &mut cursor, 1, 600), at(1, 0));
        // No space, and yet no other segment may begin before the pin.
        assert_eq!(step(&mut positions, &mut cursor, 2, 600), at(1, 600));
        assert_eq!(step(&mut positions, &mut cursor, 3, 100), at(1, 1200));
        assert_eq!(step(&mut positions, &mut cursor, 4, 100), at(4, 0));
    }

    #[test]
    fn a_batch_that_was_asked_about_leaves_its_segment_to_the_next_one() {
        let (config, (mut positions, mut cursor)) = (config(), fresh());
        positions.step(&mut cursor, &batch(0, 10), &input(&config));
        assert_eq!(positions.peek(&cursor, &batch(1, 5000), &input(&config)), at(1, 0));
        assert_eq!(positions.latest(), Some(Offset(1)));
        assert_eq!(positions.step(&mut cursor, &batch(1, 10), &input(&config)), at(1, 0));
    }

    #[test]
    fn what_is_taken_back_is_decided_anew() {
        let (config, (mut positions, mut cursor)) = (config(), fresh());
        positions.step(&mut cursor, &batch(0, 900), &input(&config));
        positions.step(&mut cursor, &batch(1, 200), &input(&config));
        positions.pin(Pin {
            index: Index(11),
            base_offset: Offset(1),
            at: at(1, 0),
            edges_crc: None,
        });
        assert!(positions.holds(Index(10), Offset(2)) && !positions.holds(Index(10), Offset(1)));
        assert_eq!(positions.truncated(Index(11), Index(10), Offset(1)), [Offset(1)]);
        assert!(!positions.holds(Index(10), Offset(2)) && !positions.names(Offset(1)));
        let mut cursor = Cursor::new(Index(9), None, false);
        assert_eq!(positions.step(&mut cursor, &batch(0, 900), &input(&config)), at(0, 0));
        assert_eq!(positions.step(&mut cursor, &batch(1, 50), &input(&config)), at(0, 900));
    }

    #[test]
    fn a_batch_that_was_begun_stays_in_its_segment() {
        let (config, (mut positions, _)) = (config(), fresh());
        let open = SegmentFill {
            base_offset: Offset(0),
            bytes: 990,
            index_entries: 0,
            first_timestamp: 0,
            jitter_ms: 0,
        };
        let mut cursor = Cursor::new(Index(13), Some(open), true);
        assert_eq!(positions.step(&mut cursor, &batch(4, 500), &input(&config)), at(0, 990));
        assert_eq!(positions.step(&mut cursor, &batch(5, 500), &input(&config)), at(5, 0));
    }
}
