//! The index of the active segment: its entries in memory, and which of them its file has.
//!
//! The file lags by a bounded part of the segment, which lookups walk after a restart. If it lacks
//! more, the index has a *gap*, which one scan fills. Rounds do not wait for that scan. They store
//! nothing meanwhile, so the next start finds the gap again. Pure; any shard.

use super::index::{
    encode_block, IndexBlock, IndexEntry, Sought, BLOCK_ENTRIES, INDEX_BLOCK_BYTES,
};
use crate::types::{Offset, Position};

/// A block is stored before it is full once its new entries cover this much of the segment. That
/// trades a write of 4 KiB against the longest walk after a restart. Short batches fill a block
/// with 0.7 MB, so they never pay for it; at half of this value they would.
const UNSTORED_MAX_BYTES: u64 = 1 << 20;
/// A segment that is closed before its gap is filled keeps a gap of this size for good, which
/// lookups walk. With a longer one it gets no index, and its first reader scans all of it.
const CLOSED_GAP_MAX_BYTES: u64 = 8 << 20;

/// `stored <= entries.len()`, and `stored <= gap.at <= entries.len()`.
#[derive(Debug, Default)]
pub(crate) struct ActiveIndex {
    entries: Vec<IndexEntry>,
    /// The file has this many of the first entries.
    stored: usize,
    gap: Option<Gap>,
}

/// Batches that should have entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Gap {
    /// The number of entries before it.
    at: usize,
    /// The last of those; `None` if it begins with the segment.
    pub start: Option<IndexEntry>,
    /// The entry that the batch after it would have.
    pub end: IndexEntry,
}

/// What a flush round adds to the index.
#[derive(Default)]
pub(crate) struct IndexPlan {
    /// False once the round has closed or begun a segment.
    continues: bool,
    fresh: Vec<IndexEntry>,
    /// The entries from the first block that is not completely stored.
    open: Vec<IndexEntry>,
    /// As [`ActiveIndex::stored`], and the position in the last of those entries.
    stored: usize,
    stored_to: u64,
    gap_bytes: Option<u64>,
}

/// What a step of a round does to an index file.
pub(crate) struct IndexWrite {
    /// With their numbers. If the segment is closed, the file ends with them.
    pub blocks: Vec<(u32, Vec<u8>)>,
    /// False if it stores only an unfinished block, whose loss costs a short scan at most.
    pub is_synced: bool,
}

impl ActiveIndex {
    /// The index that a start finds in `file`. `last` is the position of the last sealed batch, and
    /// `end` the entry that the next one would have. A round without a checkpoint may have stored
    /// later entries, which are ignored.
    pub(crate) fn load(
        file: &[u8],
        base: Offset,
        (last, end): (Position, IndexEntry),
        interval_bytes: u64,
    ) -> ActiveIndex {
        let mut entries = Vec::new();
        for (number, bytes) in (0..).zip(file.chunks(INDEX_BLOCK_BYTES)) {
            let Ok(block) = IndexBlock::verify(bytes, base, number) else { break };
            entries.extend(block.iter());
            if block.entry_count() < BLOCK_ENTRIES {
                break;
            }
        }
        entries.truncate(count_in_order(None, &entries, &end));
        let (stored, start) = (entries.len(), entries.last().copied());
        let lacking_bytes = last.0.saturating_sub(position_of(start.as_ref()));
        let has_gap = lacking_bytes > UNSTORED_MAX_BYTES + interval_bytes;
        ActiveIndex { entries, stored, gap: has_gap.then_some(Gap { at: stored, start, end }) }
    }

    /// An index that a scan of the whole segment has made. Its file is written again.
    pub(crate) fn rebuilt(mut entries: Vec<IndexEntry>, end: &IndexEntry) -> ActiveIndex {
        entries.truncate(count_in_order(None, &entries, end));
        ActiveIndex { entries, stored: 0, gap: None }
    }

    pub(crate) fn entry_count(&self) -> u64 {
        self.entries.len() as u64
    }

    pub(crate) fn gap(&self) -> Option<Gap> {
        self.gap
    }

    /// The last entry that `seek` accepts; `None` means the start of the segment. An error if that
    /// entry may be in the gap.
    pub(crate) fn find(&self, seek: impl Sought) -> Result<Option<IndexEntry>, Gap> {
        let after = self.entries.partition_point(|entry| seek.accepts(entry));
        match self.gap.filter(|gap| gap.at == after) {
            Some(gap) if seek.accepts(&gap.end) => Ok(Some(gap.end)),
            Some(gap) => Err(gap),
            None => Ok(after.checked_sub(1).map(|at| self.entries[at])),
        }
    }

    /// Takes the entries that a scan has found in a gap, unless this index has no such gap any more.
    pub(crate) fn fill(&mut self, gap: Gap, mut found: Vec<IndexEntry>) {
        if self.gap.take_if(|own| *own == gap).is_some() {
            found.truncate(count_in_order(gap.start.as_ref(), &found, &gap.end));
            let later = self.entries.split_off(gap.at);
            self.entries.extend(found.into_iter().chain(later));
        }
    }

    /// The plan of a round before its first step.
    pub(crate) fn plan(&self) -> IndexPlan {
        let bytes = |gap: Gap| gap.end.position.0 - position_of(gap.start.as_ref());
        IndexPlan {
            continues: true,
            fresh: Vec::new(),
            open: self.entries[self.stored / BLOCK_ENTRIES * BLOCK_ENTRIES..].to_vec(),
            stored: self.stored,
            stored_to: position_of(self.entries[..self.stored].last()),
            gap_bytes: self.gap.map(bytes),
        }
    }

    /// The round has made all of its writes.
    pub(crate) fn apply(&mut self, plan: IndexPlan) {
        if !plan.continues {
            *self = ActiveIndex::default();
        }
        self.entries.extend(plan.fresh);
        // A reader may have rebuilt the index during the round, with fewer entries.
        self.stored = plan.stored.min(self.entries.len());
    }
}

impl IndexPlan {
    /// Adds the entries of a step, after which the segment may be `closed`.
    pub(crate) fn extend(
        &mut self,
        base: Offset,
        fresh: Vec<IndexEntry>,
        closed: bool,
    ) -> Option<IndexWrite> {
        self.open.extend_from_slice(&fresh);
        self.fresh.extend(fresh);
        match self.gap_bytes {
            Some(_) if !closed => return None,
            Some(bytes) if bytes > CLOSED_GAP_MAX_BYTES => {
                return Some(IndexWrite { blocks: Vec::new(), is_synced: true });
            }
            _ => {}
        }
        let full = self.open.len() / BLOCK_ENTRIES * BLOCK_ENTRIES;
        let full_to = position_of(self.open[..full].last()).max(self.stored_to);
        let is_due = position_of(self.open.last()) >= full_to + UNSTORED_MAX_BYTES;
        let written = &self.open[..if closed || is_due { self.open.len() } else { full }];
        let first = self.stored / BLOCK_ENTRIES;
        self.stored_to = written.last()?.position.0;
        self.stored = first * BLOCK_ENTRIES + written.len();
        let numbered = (first as u32..).zip(written.chunks(BLOCK_ENTRIES));
        let blocks = numbered.map(|(at, block)| (at, encode_block(base, at, block))).collect();
        self.open.drain(..full);
        Some(IndexWrite { blocks, is_synced: closed || full > 0 })
    }
}

fn position_of(entry: Option<&IndexEntry>) -> u64 {
    entry.map_or(0, |entry| entry.position.0)
}

/// How many of the first entries rise from `start` and stay before `end`. Entries from the disk may
/// be wrong, but a round can store only entries that are in order.
fn count_in_order(start: Option<&IndexEntry>, entries: &[IndexEntry], end: &IndexEntry) -> usize {
    let before = [start].into_iter().chain(entries.iter().map(Some));
    let fits = |(entry, before): &(&IndexEntry, Option<&IndexEntry>)| {
        entry.precedes(end) && before.is_none_or(|before| before.precedes(entry))
    };
    entries.iter().zip(before).take_while(fits).count()
}
