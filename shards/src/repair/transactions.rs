//! Finds the open and the aborted transactions in the batches of a log that has lost some. Pure.
//!
//! If a gap in the middle had a transaction's marker, the producer's next marker would complete both
//! transactions. So the batches before a gap are aborted, unless the log proves that their transaction
//! continues behind it. One without a later batch or marker stays open, and the broker asks its
//! coordinator (`partition/doubts.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use coordinators::follows_recovery;
use log::AbortedTransaction;
use net::batch::BatchHeader;
use net::builder::Marker;

use crate::partition::producers::{KnownTransactions, OpenTransaction, ProducerStates};

/// Records that a repair has aborted, although their transaction may have committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AbortedRecords {
    pub producer_id: i64,
    /// Records of other producers among these offsets are not affected.
    pub offsets: Range<i64>,
}

#[derive(Clone, Default)]
pub(super) struct Scan {
    aborted: Vec<AbortedTransaction>,
    /// By producer id.
    open: BTreeMap<i64, Transaction>,
    last_batches: BTreeMap<i64, LastBatch>,
    gaps: Vec<Gap>,
    /// Transactions with a gap before their markers. Later batches may still explain those gaps.
    interrupted: Vec<(Transaction, Marker, i64)>,
}

#[derive(Clone)]
struct Gap {
    offsets: Range<i64>,
    leader_epoch: i32,
    /// How many of its offsets may have been markers.
    markers_max: i64,
}

#[derive(Clone, Copy)]
struct LastBatch {
    epoch: i16,
    last_sequence: i32,
    gaps_before: usize,
}

#[derive(Clone)]
struct Transaction {
    producer_id: i64,
    first_offset: i64,
    crossings: Vec<Crossing>,
}

/// Gaps between a batch of an open transaction and its producer's next batch or marker.
#[derive(Clone)]
struct Crossing {
    /// Places in `Scan::gaps`.
    gaps: Range<usize>,
    epoch_before: i16,
    next_offset: i64,
}

impl Scan {
    /// Continues behind the last entry that these states reflect.
    pub(crate) fn after(states: &ProducerStates) -> Scan {
        let mut scan = Scan { aborted: states.for_compaction().aborted, ..Scan::default() };
        for known in states.active() {
            let producer_id = known.producer_id;
            let last_sequence = known.last_sequence;
            let last = LastBatch { epoch: known.epoch, last_sequence, gaps_before: 0 };
            scan.last_batches.insert(producer_id, last);
            if let first_offset @ 0.. = known.txn_start_offset {
                let open = Transaction { producer_id, first_offset, crossings: Vec::new() };
                scan.open.insert(producer_id, open);
            }
        }
        scan
    }

    /// Takes the next batch. Only a marker needs more `bytes` than its header. `is_one_batch`: if this is a
    /// placeholder, it is known to stand for a single batch.
    pub(crate) fn take(&mut self, bytes: &[u8], is_one_batch: bool) {
        let Ok(header) = BatchHeader::parse(bytes) else { return };
        match Marker::read(&header, bytes) {
            Some((marker, _)) => self.take_marker(&header, marker),
            None if header.is_control() => self.take_gap(&header, is_one_batch),
            // Compaction may have kept an empty batch, and removed its marker.
            None if header.has_producer() && header.record_count > 0 => self.take_records(&header),
            None => {}
        }
    }

    pub(crate) fn finish(mut self) -> (KnownTransactions, Vec<AbortedRecords>) {
        let mut cuts = Vec::new();
        for (transaction, marker, marker_offset) in std::mem::take(&mut self.interrupted) {
            let first_offset = self.cut(&transaction, &mut cuts);
            if marker == Marker::Abort && first_offset < marker_offset {
                let producer_id = transaction.producer_id;
                self.aborted.push(AbortedTransaction { producer_id, first_offset, marker_offset });
            }
        }
        let mut open = BTreeMap::new();
        for (id, transaction) in &self.open {
            let LastBatch { epoch, last_sequence, .. } = self.last_batches[id];
            let first_offset = self.cut(transaction, &mut cuts);
            open.insert(*id, OpenTransaction { epoch, first_offset, last_sequence });
        }
        // Each aborted transaction needs an offset of its own for its marker, before its producer's next
        // batch. If the gap is too short for all, the later ones take the next offsets of the earlier ones.
        cuts.sort_by_key(|(_, next_offset)| *next_offset);
        let mut taken: BTreeSet<i64> = self.aborted.iter().map(|it| it.marker_offset).collect();
        let mut reported = Vec::new();
        for (records, next_offset) in cuts {
            let mut offsets = records.offsets.end..next_offset;
            let Some(marker_offset) = offsets.find(|offset| taken.insert(*offset)) else {
                continue;
            };
            self.aborted.push(AbortedTransaction {
                producer_id: records.producer_id,
                first_offset: records.offsets.start,
                marker_offset,
            });
            reported.push(records);
        }
        self.aborted.sort_by_key(|it| it.marker_offset);
        (KnownTransactions { aborted: self.aborted, open }, reported)
    }

    /// Adds the parts of a transaction that end at a possible marker, each with its producer's next offset.
    /// Returns the first offset of the rest.
    fn cut(&self, transaction: &Transaction, cuts: &mut Vec<(AbortedRecords, i64)>) -> i64 {
        let mut first_offset = transaction.first_offset;
        for crossing in &transaction.crossings {
            let gaps = &self.gaps[crossing.gaps.clone()];
            let Some(gap) = gaps.iter().find(|gap| gap.markers_max > 0) else { continue };
            let offsets = first_offset..gap.offsets.start.max(first_offset + 1);
            let records = AbortedRecords { producer_id: transaction.producer_id, offsets };
            cuts.push((records, crossing.next_offset));
            first_offset = crossing.next_offset;
        }
        first_offset
    }

    fn take_gap(&mut self, header: &BatchHeader, is_one_batch: bool) {
        let offsets = header.base_offset..header.next_offset();
        let count = offsets.end - offsets.start;
        let markers_max = if is_one_batch && count > 1 { 0 } else { count };
        match self.gaps.last_mut() {
            Some(last)
                if last.offsets.end == offsets.start && last.markers_max.min(markers_max) > 0 =>
            {
                last.offsets.end = offsets.end;
                last.markers_max += markers_max;
            }
            _ => {
                let leader_epoch = header.partition_leader_epoch;
                self.gaps.push(Gap { offsets, leader_epoch, markers_max });
            }
        }
    }

    fn take_records(&mut self, header: &BatchHeader) {
        let producer_id = header.producer_id;
        self.note_crossing(header);
        if header.is_transactional() {
            let first_offset = header.base_offset;
            let new = || Transaction { producer_id, first_offset, crossings: Vec::new() };
            self.open.entry(producer_id).or_insert_with(new);
        }
        let batch = LastBatch {
            epoch: header.producer_epoch,
            last_sequence: header.base_sequence.wrapping_add(header.last_offset_delta) & i32::MAX,
            gaps_before: self.gaps.len(),
        };
        let Some(before) = self.last_batches.insert(producer_id, batch) else { return };
        if let [gap] = &mut self.gaps[before.gaps_before..] {
            // The sequence numbers that the producer skips were those of records in the gap.
            let expected = before.last_sequence.wrapping_add(1);
            let skipped = i64::from(header.base_sequence.wrapping_sub(expected) & i32::MAX);
            if before.epoch == batch.epoch && skipped <= gap.markers_max {
                gap.markers_max -= skipped;
            }
        }
    }

    fn take_marker(&mut self, header: &BatchHeader, marker: Marker) {
        let (producer_id, marker_offset) = (header.producer_id, header.base_offset);
        self.note_crossing(header);
        let Some(mut transaction) = self.open.remove(&producer_id) else { return };
        let last = self.last_batches[&producer_id];
        // Only KIP-890 raises the epoch at a commit, and then no other transaction has had that epoch.
        let has_own_epoch = marker == Marker::Commit
            && last.gaps_before == self.gaps.len()
            && last.epoch.checked_add(1) == Some(header.producer_epoch);
        if has_own_epoch {
            transaction.crossings.retain(|crossing| crossing.epoch_before != last.epoch);
        }
        if !transaction.crossings.is_empty() {
            self.interrupted.push((transaction, marker, marker_offset));
        } else if marker == Marker::Abort {
            let first_offset = transaction.first_offset;
            self.aborted.push(AbortedTransaction { producer_id, first_offset, marker_offset });
        }
    }

    fn note_crossing(&mut self, next: &BatchHeader) {
        let Some(transaction) = self.open.get_mut(&next.producer_id) else { return };
        let last = self.last_batches[&next.producer_id];
        // After an earlier repair, the leader has asked the coordinator before it took this batch.
        let is_unsettled =
            |gap: &Gap| !follows_recovery(gap.leader_epoch, next.partition_leader_epoch);
        let Some(settled) = self.gaps[last.gaps_before..].iter().position(is_unsettled) else {
            return;
        };
        transaction.crossings.push(Crossing {
            gaps: last.gaps_before + settled..self.gaps.len(),
            epoch_before: last.epoch,
            next_offset: next.base_offset,
        });
    }
}

#[cfg(test)]
mod tests {
    use net::builder::BatchBuilder;
    use wal::Index;

    use super::*;

    #[derive(Clone, Copy)]
    enum Batch {
        /// Producer id, epoch and sequence.
        Record(i64, i16, i32),
        Commit(i64, i16),
        Lost,
    }
    use Batch::*;

    /// The aborted transactions as producer id, first offset and marker offset.
    fn aborted(log: &[Batch]) -> Vec<(i64, i64, i64)> {
        let mut scan = Scan::default();
        for (offset, batch) in (0..).zip(log) {
            let built = match *batch {
                Record(id, epoch, sequence) => {
                    let builder = BatchBuilder::new().producer(id, epoch, sequence);
                    builder.transactional().record(0, None, None).build()
                }
                Commit(id, epoch) => BatchBuilder::marker(Marker::Commit, id, epoch, 0, 0),
                Lost => BatchBuilder::control(99, &[], 1).build(),
            };
            let mut batch = built.unwrap();
            batch.header.place(offset, 6);
            scan.take(&[&batch.header.encode()[..], &batch.body()].concat(), false);
        }
        let (known, reported) = scan.finish();
        assert_eq!(reported.len(), known.aborted.len());
        let stored = ProducerStates::of_transactions(Index(99), &known).changes(Index(0), 9_999);
        ProducerStates::restore(&[stored.bytes]).expect("a checkpoint can hold them");
        known.aborted.iter().map(|it| (it.producer_id, it.first_offset, it.marker_offset)).collect()
    }

    #[test]
    fn a_later_commit_does_not_reach_across_a_gap() {
        for epoch in [0, 1] {
            let sequence = i32::from(epoch == 0);
            let log = [Record(1, 0, 0), Lost, Record(1, epoch, sequence), Commit(1, epoch)];
            assert_eq!(aborted(&log), [(1, 0, 1)]);
            assert_eq!(aborted(&[Record(1, 0, 0), Lost, Lost, Commit(1, epoch)]), [(1, 0, 1)]);
        }
    }

    #[test]
    fn one_lost_offset_may_have_been_the_marker_of_either_producer() {
        let log = [Record(1, 0, 0), Record(2, 0, 0), Lost, Record(2, 0, 1), Record(1, 0, 1)];
        assert_eq!(aborted(&log), [(2, 1, 2), (1, 0, 3)]);
    }

    #[test]
    fn a_transaction_continues_behind_a_gap_with_proof() {
        let own_epoch = [Record(1, 0, 0), Lost, Record(1, 0, 1), Commit(1, 1)];
        let only_records = [Record(1, 0, 0), Record(2, 0, 0), Lost, Commit(1, 0), Record(2, 0, 2)];
        let for_the_coordinator = [Record(1, 0, 0), Lost, Record(2, 0, 0)];
        for log in [&own_epoch[..], &only_records, &for_the_coordinator] {
            assert_eq!(aborted(log), []);
        }
    }
}
