//! Decides which records a pass keeps. Pure.
//!
//! | below the end of the key map | stays |
//! |---|---|
//! | the last record of a key | always; a tombstone until its delete horizon |
//! | a record without a key, or of an aborted transaction | never |
//! | a marker | as long as a batch of its transaction, and then until its delete horizon |
//! | the last batch of a known producer | at least its header |
//! | a batch whose records cannot be decoded | unchanged |
//!
//! A consumer may read a record from one replica and continue on another one, where it must still find
//! the tombstone or the marker. So a delete horizon is set only where all replicas are compacted.

use std::collections::{BTreeMap, BTreeSet};

use net::batch::{Batch, BatchHeader};
use net::compress::DECOMPRESSED_MAX_BYTES;
use net::decompress::decompressed_max_bytes;
use net::records::{DecompressedRecords, Record};
use net::rewrite::with_records;

use super::key_map::KeyMap;
use crate::types::Offset;

/// The batches of this producer from `first_offset` up to its marker are aborted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: i64,
    pub first_offset: i64,
    pub marker_offset: i64,
}

/// What a pass must know of a partition's producers.
#[derive(Debug, Default)]
pub struct Transactions {
    /// All that have records in the log.
    pub aborted: Vec<AbortedTransaction>,
    /// The base offset of each producer's last batch.
    pub last_batches: BTreeSet<i64>,
}

/// Decides the delete horizons of a pass.
#[derive(Debug, Clone, Copy)]
pub(super) struct Horizons {
    pub now_ms: i64,
    pub delete_retention_ms: i64,
    /// All other replicas have compacted their logs below this offset.
    pub clean_elsewhere: Offset,
    /// What the slowest clock of the other replicas shows.
    pub elsewhere_ms: i64,
    /// By how much a record's time may have been ahead of the leader's clock.
    pub timestamp_after_max_ms: i64,
}

impl Horizons {
    /// The horizon of a batch that has none yet, if it may get one.
    fn of(&self, header: &BatchHeader) -> Option<i64> {
        // A clock that is behind would set a horizon that is over as soon as the clock is corrected.
        let appended_ms = header.max_timestamp.saturating_sub(self.timestamp_after_max_ms);
        let now_ms = self.now_ms.max(self.elsewhere_ms).max(appended_ms);
        let horizon_ms = now_ms.saturating_add(self.delete_retention_ms);
        (header.next_offset() <= self.clean_elsewhere.0).then_some(horizon_ms)
    }
}

/// The caller passes the dirty batches to `map`, then all batches from the log start to `apply`.
pub(super) struct Filter {
    keys: KeyMap,
    /// Earlier passes have compacted the log below this offset.
    clean: i64,
    /// `keys` has the records from `clean` up to this offset.
    end: i64,
    /// First offsets, by producer and offset of the marker.
    aborted: BTreeMap<(i64, i64), i64>,
    last_batches: BTreeSet<i64>,
    /// Producers of which a transactional batch was kept since their last marker.
    unfinished: BTreeSet<i64>,
    horizons: Horizons,
    first_horizon_ms: i64,
    without_horizon: i64,
}

impl Filter {
    pub fn new(
        keys: KeyMap,
        transactions: Transactions,
        clean: Offset,
        horizons: Horizons,
    ) -> Filter {
        let aborted = transactions.aborted.iter();
        Filter {
            keys,
            clean: clean.0,
            end: clean.0,
            aborted: aborted
                .map(|it| ((it.producer_id, it.marker_offset), it.first_offset))
                .collect(),
            last_batches: transactions.last_batches,
            unfinished: BTreeSet::new(),
            horizons,
            first_horizon_ms: i64::MAX,
            without_horizon: i64::MAX,
        }
    }

    /// The end of the key map.
    pub fn end(&self) -> Offset {
        Offset(self.end)
    }

    /// The earliest time at which a tombstone or marker that was kept can be removed.
    pub fn first_horizon_ms(&self) -> i64 {
        self.first_horizon_ms
    }

    /// The last offset of the first batch that has to wait for its horizon.
    pub fn without_horizon(&self) -> Offset {
        Offset(self.without_horizon)
    }

    /// Adds the keys of a batch to the map. False if the map is full.
    pub fn map(&mut self, batch: &Batch) -> bool {
        let header = &batch.header;
        let counts =
            header.next_offset() > self.end && !header.is_control() && !self.is_aborted(header);
        let records = counts.then(|| records_of(batch)).flatten();
        for record in records.iter().flatten().flatten() {
            let key = record.key.filter(|_| record.offset >= self.clean);
            if key.is_some_and(|key| !self.keys.insert(key, record.offset)) {
                self.end = record.offset;
                return false;
            }
        }
        self.end = self.end.max(header.next_offset());
        true
    }

    /// What is left of a batch.
    pub fn apply(&mut self, batch: &Batch) -> Option<Batch> {
        let header = &batch.header;
        if header.base_offset >= self.end {
            return Some(batch.clone());
        }
        if header.is_control() {
            let stays = !header.is_transactional() || self.unfinished.remove(&header.producer_id);
            return if stays { Some(batch.clone()) } else { self.retain(batch) };
        }
        let mut kept = if self.is_aborted(header) { None } else { self.retain(batch) };
        if kept.is_none() && self.last_batches.contains(&header.base_offset) {
            kept = with_records(*header, std::iter::empty(), None).ok();
        }
        if kept.is_some() && header.is_transactional() {
            self.unfinished.insert(header.producer_id);
        }
        kept
    }

    /// The producers whose next marker must stay. With [`Filter::rewind`], the batches that follow
    /// can be passed to [`Filter::apply`] once more.
    pub fn unfinished(&self) -> BTreeSet<i64> {
        self.unfinished.clone()
    }

    pub fn rewind(&mut self, unfinished: BTreeSet<i64>) {
        self.unfinished = unfinished;
    }

    /// Removes records that were replaced, and tombstones and markers whose time is over.
    fn retain(&mut self, batch: &Batch) -> Option<Batch> {
        let header = &batch.header;
        let Some(records) = records_of(batch) else { return Some(batch.clone()) };
        let has_horizon = header.has_delete_horizon() && header.next_offset() <= self.clean;
        let is_over = has_horizon && header.base_timestamp <= self.horizons.now_ms;
        let mut needs_horizon = false;
        let decide = |record: Record<'_>| {
            let is_last = |key| self.keys.last_offset(key) <= record.offset;
            let expires = header.is_control() || record.value.is_none();
            let stays =
                (header.is_control() || record.key.is_some_and(is_last)) && !(expires && is_over);
            needs_horizon |= stays && expires;
            stays
        };
        let stays: Vec<bool> = records.iter().flatten().map(decide).collect();
        // A tombstone beyond the key map has not removed the older records of its key yet.
        needs_horizon &= header.next_offset() <= self.end;
        let new_horizon_ms = self.horizons.of(header).filter(|_| needs_horizon && !has_horizon);
        if needs_horizon {
            // If the file `compaction` was lost, the batch may have a horizon already, which counts.
            let old_horizon_ms = header.has_delete_horizon().then_some(header.base_timestamp);
            match new_horizon_ms.or(old_horizon_ms) {
                Some(horizon_ms) => self.first_horizon_ms = self.first_horizon_ms.min(horizon_ms),
                None => self.without_horizon = self.without_horizon.min(header.next_offset() - 1),
            }
        }
        if !stays.contains(&true) {
            return None;
        }
        // The copy has the correct largest timestamp, which an unvalidated batch may lack.
        let understates = records.iter().flatten().any(|it| it.timestamp > header.max_timestamp);
        if !stays.contains(&false) && new_horizon_ms.is_none() && !understates {
            return Some(batch.clone());
        }
        let kept =
            records.iter().flatten().zip(stays).filter_map(|(it, stays)| stays.then_some(it));
        let copy = with_records(*header, kept, new_horizon_ms);
        Some(copy.expect("records that were in one batch fit into one"))
    }

    fn is_aborted(&self, header: &BatchHeader) -> bool {
        let (producer, offset) = (header.producer_id, header.base_offset);
        let next = self.aborted.range((producer, offset)..=(producer, i64::MAX)).next();
        header.is_transactional() && next.is_some_and(|(_, first)| *first <= offset)
    }
}

/// `None` unless all records can be decoded. A topic that was not compacted at first may have
/// compressed batches that were never checked.
fn records_of(batch: &Batch) -> Option<DecompressedRecords> {
    let records =
        DecompressedRecords::new(batch, decompressed_max_bytes(batch).max(DECOMPRESSED_MAX_BYTES))
            .ok()?;
    records.iter().all(|record| record.is_ok()).then_some(records)
}

#[cfg(test)]
mod tests {
    use net::builder::BatchBuilder;

    use super::*;

    #[test]
    fn a_horizon_is_not_before_the_time_that_a_record_proves() {
        let tombstone = BatchBuilder::new().record(5_000, Some(b"key"), None).build().unwrap();
        let horizon = |now_ms, timestamp_after_max_ms| {
            let horizons = Horizons {
                now_ms,
                delete_retention_ms: 10,
                clean_elsewhere: Offset(i64::MAX),
                elsewhere_ms: i64::MIN,
                timestamp_after_max_ms,
            };
            horizons.of(&tombstone.header)
        };
        assert_eq!(horizon(6_000, 100), Some(6_010));
        assert_eq!(horizon(1_000, 100), Some(4_910));
        assert_eq!(horizon(1_000, i64::MAX), Some(1_010), "a client may have sent any time");
    }
}
