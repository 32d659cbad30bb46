//! Rebuilds the sparse index of a segment from its batches, and reads the index and the `.map` of
//! segments when they are first needed after a restart.

use std::io;
use std::rc::Rc;

use bytes::Bytes;
use rt::Mutation;
use wal::Index;

use super::{start_of, BatchStart, Corruption, ReadError, SegmentWalk};
use crate::partition::PartitionInner;
use crate::segment::active_index::ActiveIndex;
use crate::segment::index::{encode_index, IndexCursor, IndexEntry};
use crate::segment::map::ClosedFacts;
use crate::state::SegmentPart;
use crate::store::files::{file_name, FileKind};
use crate::types::{Offset, Position};

/// How far a scan reads ahead at most.
const SCAN_BYTES: u64 = 1 << 20;
/// A scan reads only the headers of batches of this size, at one short read each. For shorter ones,
/// the additional reads would take longer than the bytes that they save.
const SKIPPED_BYTES: u64 = 64 << 10;

/// Rebuilds the index of a segment from its batch headers, up to the first corruption. It replaces the
/// old one, unless the segment is corrupt and the old one is `usable`, because that one has entries
/// after the corruption. The caller must hold `index_scan`.
pub(super) async fn rebuild_index(
    inner: &PartitionInner,
    part: SegmentPart,
    usable: bool,
) -> Result<Vec<IndexEntry>, ReadError> {
    inner.context.count(|stats| stats.index_rebuilds += 1);
    let (entries, whole) = scan_entries(inner, part, None).await?;
    // Not before the scan, or other readers would take an empty index for the rebuilt one.
    inner.rebuilt.borrow_mut().insert(part.base_offset);
    if usable && !whole {
        return Ok(entries);
    }
    if part.closed {
        let file = encode_index(part.base_offset, &entries);
        let files = &inner.context.files;
        let name = file_name(part.base_offset, FileKind::Index);
        let write = async { files.dir(&inner.identity).await?.replace(&name, &file).await };
        if let Err(error) = write.await {
            tracing::warn!("cannot write a rebuilt index, which is only kept in memory: {error}");
        }
        files.keep_index(&inner.identity, part.base_offset, file.into());
        inner.context.shrink();
    } else {
        let (_, end) = match inner.active_end() {
            Some((now, end)) if now == part => end,
            _ => return Ok(entries),
        };
        inner.state.borrow_mut().active_index = Some(ActiveIndex::rebuilt(entries.clone(), &end));
    }
    Ok(entries)
}

/// Index entries for the batches after an entry, or for all, and whether the end was reached. Corruption
/// ends the scan without an error, because every batch is verified again when it is read.
async fn scan_entries(
    inner: &PartitionInner,
    part: SegmentPart,
    from: Option<IndexEntry>,
) -> Result<(Vec<IndexEntry>, bool), ReadError> {
    let interval = inner.config.borrow().index_interval_bytes;
    let skips = !inner.context.shard.is_mutated(Mutation::ScanActiveSegment);
    let mut cursor = from.map_or(IndexCursor::new(part.base_offset), IndexCursor::at);
    let mut walk = SegmentWalk::new(inner, part, start_of(part, from));
    let mut entries = Vec::new();
    // The read-ahead doubles for as long as the batches are short.
    let mut short_bytes = 0;
    while !inner.removed.get() {
        let at = walk.at();
        let head = match walk.head(short_bytes.min(SCAN_BYTES)).await {
            Ok(Some(head)) => head,
            Ok(None) => return Ok((entries, true)),
            Err(ReadError::Corrupt { .. }) => return Ok((entries, false)),
            Err(error) => return Err(error),
        };
        entries.extend(cursor.batch(at.offset, at.position, head.max_timestamp, interval));
        let length = u64::from(head.length);
        short_bytes = if skips && length >= SKIPPED_BYTES { 0 } else { short_bytes + length };
        walk.pass(&head);
    }
    Err(ReadError::Removed)
}

impl PartitionInner {
    /// Reads the index file of the active segment, once after a restart. It reads no batch.
    pub(crate) async fn load_active_index(&self) {
        let is_loaded = || self.state.borrow().active_index.is_some();
        if is_loaded() {
            return;
        }
        let _turn = self.index_load.acquire(1).await;
        let Some((part, end)) = self.active_end().filter(|_| !is_loaded()) else { return };
        let file = self.read_file(part.base_offset, FileKind::Index).await;
        let file = file.unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(
                    "an index is unreadable and will be rebuilt from its segment: {error}"
                );
            }
            Bytes::new()
        });
        let interval = self.config.borrow().index_interval_bytes;
        let mut index = ActiveIndex::load(&file, part.base_offset, end, interval);
        if self.context.shard.is_mutated(Mutation::ScanActiveSegment) {
            let (entries, _) = scan_entries(self, part, None).await.unwrap_or_default();
            index = ActiveIndex::rebuilt(entries, &end.1);
        }
        // If the segment was given up meanwhile, the next one has an index already.
        self.state.borrow_mut().active_index.get_or_insert(index);
    }

    /// The sealed part of the active segment, the position of its last batch, and the entry that
    /// the next one would have.
    fn active_end(&self) -> Option<(SegmentPart, (Position, IndexEntry))> {
        let state = self.state.borrow();
        let (active, part) = state.active.as_ref().zip(state.active_part())?;
        let last = active.last.map_or(Position(0), |last| last.position);
        Some((part, (last, active.cursor.entry(part.next_offset, part.end))))
    }

    /// Has the gap in the index of the active segment filled in the background, if there is one.
    pub(crate) fn fill_index_gap_later(self: &Rc<Self>) {
        let gap = self.state.borrow().active_index.as_ref().and_then(ActiveIndex::gap);
        if gap.is_none() || self.fills_gap.replace(true) {
            return;
        }
        let this = self.clone();
        let fill = async move {
            let _turn = this.context.background_scan.acquire(1).await;
            let _reading = this.readers.acquire(1).await;
            if let Err(error) = this.fill_index_gap().await {
                tracing::debug!(%error, "the next round tries again to complete an index");
            }
            this.fills_gap.set(false);
        };
        self.context.shard.spawn(fill).detach();
    }

    /// Scans the gap in the index of the active segment, or waits for the task that does.
    pub(crate) async fn fill_index_gap(&self) -> Result<(), ReadError> {
        let _turn = self.index_scan.acquire(1).await;
        let found = {
            let state = self.state.borrow();
            state.active_part().zip(state.active_index.as_ref().and_then(ActiveIndex::gap))
        };
        let Some((part, gap)) = found else { return Ok(()) };
        self.context.count(|stats| stats.index_rebuilds += 1);
        let part = SegmentPart { next_offset: gap.end.offset, end: gap.end.position, ..part };
        let (entries, _) = scan_entries(self, part, gap.start).await?;
        if let Some(index) = &mut self.state.borrow_mut().active_index {
            index.fill(gap, entries);
        }
        Ok(())
    }

    /// Reads the `.map` of a closed segment once.
    pub(crate) async fn closed_facts(&self, base_offset: Offset) -> Result<ClosedFacts, ReadError> {
        let part = {
            let mut state = self.state.borrow_mut();
            let Some(segment) = state.closed_segment(base_offset) else {
                return Err(ReadError::Removed);
            };
            if let Some(facts) = segment.facts {
                return Ok(facts);
            }
            segment.part()
        };
        let start = BatchStart::first(base_offset);
        let corruption_error = |corruption| self.corruption_error(part, start, corruption);
        let read = self.read_map(base_offset).await?;
        let (_, facts) = read.map_err(|fault| corruption_error(fault.corruption()))?;
        if facts.next_offset != part.next_offset || facts.length != part.end.0 {
            return Err(corruption_error(Corruption::Map(format!(
                "it ends at offset {} and byte {}, but its neighbours require {} and {}",
                facts.next_offset, facts.length, part.next_offset, part.end
            ))));
        }
        if let Some(segment) = self.state.borrow_mut().closed_segment(base_offset) {
            segment.facts = Some(facts);
        }
        Ok(facts)
    }

    /// To be asked right before segments are given up: which closed one is the first that is left, and
    /// the Raft index with which it begins. `None` if no closed one is, or if its map does not say.
    pub(crate) async fn first_left(&self) -> Option<(Offset, Index)> {
        let mut found = None;
        loop {
            let base = self.state.borrow().first_left()?;
            if found.is_some_and(|(known, _)| known == base) {
                return found;
            }
            // The log start may move meanwhile.
            let map = self.read_map(base).await.ok()?;
            found = Some((base, map.ok()?.0.first_index));
        }
    }
}
