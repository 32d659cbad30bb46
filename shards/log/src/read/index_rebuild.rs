//! Rebuilds the sparse index of a segment from its batches, and reads the index and the `.map` of
//! segments when they are first needed after a restart.

use std::io;

use bytes::Bytes;
use wal::Index;

use super::{BatchStart, Damage, ReadError, SegmentWalk};
use crate::partition::PartitionInner;
use crate::segment::index::{
    encode_index, IndexBlock, IndexCursor, IndexEntry, BLOCK_ENTRIES, INDEX_BLOCK_BYTES,
};
use crate::segment::map::ClosedFacts;
use crate::state::SegmentPart;
use crate::store::files::{file_name, FileKind};
use crate::types::Offset;

/// How far a rebuilding scan reads ahead.
const SCAN_BYTES: u64 = 1 << 20;
/// If a longer part of the active segment has no index entries, it is scanned.
const GAP_BYTES_MAX: u64 = 8 << 20;

/// Rebuilds the index of a segment from its batch headers, up to the first damage. It replaces the
/// old one, unless the segment is damaged and the old one is `usable`, because that one has entries
/// after the damage.
pub(super) async fn rebuild_index(
    inner: &PartitionInner,
    part: SegmentPart,
    usable: bool,
) -> Result<Vec<IndexEntry>, ReadError> {
    inner.context.count(|stats| stats.index_rebuilds += 1);
    inner.rebuilt.borrow_mut().insert(part.base_offset);
    let start = BatchStart::first(part.base_offset);
    let cursor = IndexCursor::new(part.base_offset);
    let (entries, whole) = scan_entries(inner, part, start, cursor).await?;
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
        let mut state = inner.state.borrow_mut();
        let same = state.active.as_ref().is_some_and(|a| a.base_offset == part.base_offset);
        if same && state.active_part() == Some(part) {
            state.active_index = Some(entries.clone());
        }
    }
    Ok(entries)
}

/// Index entries for the batches from `start` on, and whether the end was reached. Damage ends the
/// scan without an error, because every batch is verified again when it is read.
async fn scan_entries(
    inner: &PartitionInner,
    part: SegmentPart,
    start: BatchStart,
    mut cursor: IndexCursor,
) -> Result<(Vec<IndexEntry>, bool), ReadError> {
    let interval = inner.config.borrow().index_interval_bytes;
    let mut walk = SegmentWalk::new(inner, part, start);
    let mut entries = Vec::new();
    loop {
        let at = walk.at();
        let head = match walk.head(SCAN_BYTES).await {
            Ok(Some(head)) => head,
            Ok(None) => return Ok((entries, true)),
            Err(ReadError::Damaged { .. }) => return Ok((entries, false)),
            Err(error) => return Err(error),
        };
        entries.extend(cursor.batch(at.offset, at.position, head.max_timestamp, interval));
        walk.pass(&head);
    }
}

impl PartitionInner {
    /// Reads the index of the active segment, once after a restart. Blocks after the sealed
    /// position belong to a round without a checkpoint, and will be written again.
    pub async fn load_active_index(&self) -> Result<(), ReadError> {
        let part = {
            let state = self.state.borrow();
            match state.active_part() {
                Some(part) if state.active_index.is_none() => part,
                _ => return Ok(()),
            }
        };
        let bytes = match self.read_file(part.base_offset, FileKind::Index).await {
            Ok(bytes) => bytes,
            Err(error) => {
                if error.kind() != io::ErrorKind::NotFound {
                    tracing::warn!(
                        "an index is unreadable and will be rebuilt from its segment: {error}"
                    );
                }
                Bytes::new()
            }
        };
        let mut entries = stored_entries(&bytes, part);
        let reached = entries.last().map_or(0, |entry| entry.position.0);
        if part.end.0 - reached.min(part.end.0) > GAP_BYTES_MAX {
            self.context.count(|stats| stats.index_rebuilds += 1);
            let start = BatchStart::first(part.base_offset);
            let cursor = IndexCursor::new(part.base_offset);
            (entries, _) = scan_entries(self, part, start, cursor).await?;
        }
        let mut state = self.state.borrow_mut();
        let same = state.active.as_ref().is_some_and(|a| a.base_offset == part.base_offset);
        if same && state.active_index.is_none() {
            state.active_index = Some(entries);
        }
        Ok(())
    }

    /// Reads the `.map` of a closed segment once.
    pub async fn closed_facts(&self, base_offset: Offset) -> Result<ClosedFacts, ReadError> {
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
        let damaged = |damage| self.damaged(part, start, damage);
        let read = self.read_map(base_offset).await?;
        let (_, facts) = read.map_err(|fault| damaged(fault.damage()))?;
        if facts.next_offset != part.next_offset || facts.length != part.end.0 {
            return Err(damaged(Damage::Map(format!(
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
    pub async fn first_left(&self) -> Option<(Offset, Index)> {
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

/// The entries of the valid full blocks at the start of an index file, below the sealed position.
fn stored_entries(bytes: &[u8], part: SegmentPart) -> Vec<IndexEntry> {
    let mut entries: Vec<IndexEntry> = Vec::new();
    for (number, bytes) in bytes.chunks(INDEX_BLOCK_BYTES).enumerate() {
        let Ok(block) = IndexBlock::verify(bytes, part.base_offset, number as u32) else { break };
        let last = block.entry(block.entry_count() - 1);
        if block.entry_count() != BLOCK_ENTRIES || last.position >= part.end {
            break;
        }
        entries.extend(block.iter());
    }
    entries
}
