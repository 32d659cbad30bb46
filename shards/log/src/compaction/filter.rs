//! Decides which records a compaction pass keeps. It does no I/O, and lets requests run between records.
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
use net::compress::{Codec, DECOMPRESSED_MAX_BYTES};
use net::decompress::decompressed_max_bytes;
use net::records::{DecompressedRecords, Record};
use net::rewrite::{with_records, Rewrite};

use super::key_map::KeyMap;
use super::steps::{on_thread, Steps};
use crate::types::Offset;

/// Parsing a record, and finding its key in the map, count like copying this much.
const PARSE_BYTES: usize = 64;
const LOOKUP_BYTES: usize = 256;
/// A codec cannot pause within a block, so it gets more bytes of records than these on a thread.
const INLINE_DECOMPRESSION_MAX_BYTES: usize = 64 << 10;
const INLINE_COMPRESSION_MAX_BYTES: usize = 4 << 10;

/// The batches of this producer from `first_offset` up to its marker are aborted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: i64,
    pub first_offset: i64,
    pub marker_offset: i64,
}

/// What a compaction pass must know of a partition's producers.
#[derive(Debug, Default)]
pub struct Transactions {
    /// All that have records in the log.
    pub aborted: Vec<AbortedTransaction>,
    /// The base offset of each producer's last batch.
    pub last_batches: BTreeSet<i64>,
}

/// Decides the delete horizons of a compaction pass.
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
    pub(crate) fn new(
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
    pub(crate) fn end(&self) -> Offset {
        Offset(self.end)
    }

    /// The earliest time at which a tombstone or marker that was kept can be removed.
    pub(crate) fn first_horizon_ms(&self) -> i64 {
        self.first_horizon_ms
    }

    /// The last offset of the first batch that has to wait for its horizon.
    pub(crate) fn without_horizon(&self) -> Offset {
        Offset(self.without_horizon)
    }

    /// Adds the keys of a batch to the map. False if the map is full.
    pub(crate) async fn map(&mut self, batch: &Batch, steps: &mut Steps<'_>) -> bool {
        let header = &batch.header;
        let counts =
            header.next_offset() > self.end && !header.is_control() && !self.is_aborted(header);
        let records = if counts { checked_records_of(batch, steps).await } else { None };
        for record in records.iter().flatten().flatten() {
            steps.before(lookup_bytes(&record)).await;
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
    pub(crate) async fn apply(&mut self, batch: &Batch, steps: &mut Steps<'_>) -> Option<Batch> {
        let header = &batch.header;
        if header.base_offset >= self.end {
            return Some(batch.clone());
        }
        if header.is_control() {
            let stays = !header.is_transactional() || self.unfinished.remove(&header.producer_id);
            return if stays { Some(batch.clone()) } else { self.retain(batch, steps).await };
        }
        let mut kept = if self.is_aborted(header) { None } else { self.retain(batch, steps).await };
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
    pub(crate) fn unfinished(&self) -> BTreeSet<i64> {
        self.unfinished.clone()
    }

    pub(crate) fn rewind(&mut self, unfinished: BTreeSet<i64>) {
        self.unfinished = unfinished;
    }

    /// Removes records that were replaced, and tombstones and markers whose time is over.
    async fn retain(&mut self, batch: &Batch, steps: &mut Steps<'_>) -> Option<Batch> {
        let header = &batch.header;
        let Some(records) = records_of(batch, steps).await else { return Some(batch.clone()) };
        let has_horizon = header.has_delete_horizon() && header.next_offset() <= self.clean;
        let is_over = has_horizon && header.base_timestamp <= self.horizons.now_ms;
        let (mut needs_horizon, mut differs) = (false, false);
        let (mut kept, mut kept_bytes) = (Vec::new(), 0);
        for record in &records {
            let Ok(record) = record else { return Some(batch.clone()) };
            steps.before(lookup_bytes(&record)).await;
            let is_last = |key| self.keys.last_offset(key) <= record.offset;
            let expires = header.is_control() || record.value.is_none();
            let stays =
                (header.is_control() || record.key.is_some_and(is_last)) && !(expires && is_over);
            needs_horizon |= stays && expires;
            // The copy has the correct largest timestamp, which an unvalidated batch may lack.
            differs |= !stays || record.timestamp > header.max_timestamp;
            kept_bytes += if stays { Rewrite::max_bytes(&record) } else { 0 };
            kept.push(stays);
        }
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
        if kept_bytes == 0 {
            return None;
        }
        if !differs && new_horizon_ms.is_none() {
            return Some(batch.clone());
        }
        let mut copy = Rewrite::new(*header, new_horizon_ms, kept_bytes);
        for (record, stays) in records.iter().flatten().zip(kept) {
            steps.before(PARSE_BYTES).await;
            if stays {
                steps.before(Rewrite::max_bytes(&record)).await;
                copy.push(&record);
            }
        }
        let copy = match header.codec() {
            Some(Codec::None) => copy.finish(),
            _ if kept_bytes <= INLINE_COMPRESSION_MAX_BYTES => {
                steps.before_codec().await;
                copy.finish()
            }
            _ => on_thread(steps.shard, move || copy.to_batch()).await,
        };
        Some(copy.expect("records that were in one batch fit into one"))
    }

    fn is_aborted(&self, header: &BatchHeader) -> bool {
        let (producer, offset) = (header.producer_id, header.base_offset);
        let next = self.aborted.range((producer, offset)..=(producer, i64::MAX)).next();
        header.is_transactional() && next.is_some_and(|(_, first)| *first <= offset)
    }
}

fn lookup_bytes(record: &Record<'_>) -> usize {
    LOOKUP_BYTES + record.key.map_or(0, <[u8]>::len)
}

/// `None` unless all records can be decoded. A topic that was not compacted at first may have
/// compressed batches that were never checked.
async fn checked_records_of(batch: &Batch, steps: &mut Steps<'_>) -> Option<DecompressedRecords> {
    let records = records_of(batch, steps).await?;
    for record in &records {
        record.ok()?;
        steps.before(PARSE_BYTES).await;
    }
    Some(records)
}

/// `None` if the batch cannot be decompressed.
async fn records_of(batch: &Batch, steps: &mut Steps<'_>) -> Option<DecompressedRecords> {
    let inline = || DecompressedRecords::new(batch, INLINE_DECOMPRESSION_MAX_BYTES).ok();
    if batch.header.codec() == Some(Codec::None) {
        return inline();
    }
    // Most larger batches would exceed the limit, and be decompressed twice.
    if batch.bytes.len() <= INLINE_DECOMPRESSION_MAX_BYTES / 4 {
        steps.before_codec().await;
        if let Some(records) = inline() {
            return Some(records);
        }
    }
    let limit_bytes = decompressed_max_bytes(batch).max(DECOMPRESSED_MAX_BYTES);
    let batch = batch.clone();
    on_thread(steps.shard, move || DecompressedRecords::new(&batch, limit_bytes).ok()).await
}

#[cfg(test)]
mod tests {
    use std::future::{poll_fn, Future};

    use net::builder::BatchBuilder;

    use super::*;

    /// The result, and how often other tasks could run before it.
    async fn with_pauses<T>(work: impl Future<Output = T>) -> (T, usize) {
        let (mut work, mut polls) = (std::pin::pin!(work), 0);
        let counted = poll_fn(|context| {
            polls += 1;
            work.as_mut().poll(context)
        });
        (counted.await, polls - 1)
    }

    #[test]
    fn requests_run_within_a_large_batch_unless_the_disk_is_filling_up() {
        rt::sim::run(1, |shard| async move {
            for (codec, debt) in [(Codec::None, 0.25), (Codec::Snappy, 0.25), (Codec::None, 1.0)] {
                let mut builder = BatchBuilder::new().codec(codec);
                for number in 0..10_000_i64 {
                    builder.push(
                        number,
                        Some(&(number % 6_000).to_be_bytes()),
                        Some(&[7; 40]),
                        &[],
                    );
                }
                let batch = builder.build().unwrap();
                let horizons = Horizons {
                    now_ms: 0,
                    delete_retention_ms: 0,
                    clean_elsewhere: Offset(0),
                    elsewhere_ms: 0,
                    timestamp_after_max_ms: 0,
                };
                let keys = KeyMap::new(&shard, 10_000, u64::MAX).await;
                let mut filter = Filter::new(keys, Transactions::default(), Offset(0), horizons);
                let mut steps = Steps::new(&shard);
                steps.debt = debt;
                let (fits, mapping) = with_pauses(filter.map(&batch, &mut steps)).await;
                let (kept, copying) = with_pauses(filter.apply(&batch, &mut steps)).await;
                assert_eq!((fits, mapping >= 5, copying >= 7), (true, debt < 0.5, debt < 0.5));
                let records = DecompressedRecords::new(&batch, usize::MAX).unwrap();
                let last = records.iter().flatten().skip(4_000);
                assert!(kept == with_records(batch.header, last, None).ok(), "{codec:?}");
            }
        });
    }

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
