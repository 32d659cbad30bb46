//! What a coordinator can prove about a transaction that is open in a partition. Pure.
//!
//! Before KIP-890 a producer keeps its epoch from one transaction to the next, so an id and an epoch do
//! not name a transaction. Its first batch in the partition does. A partition reports that
//! [`LogPosition`] in its response to each marker, and the coordinator keeps the last one of each
//! partition in the id's [`History`].

use std::cmp::Ordering;

use net::builder::Marker;

use super::idle::fnv;
use super::{Producer, TopicPartition};
use crate::wire::{Reader, RecordError, Writer};

/// Every record of an id repeats its history, so that must stay short.
const ENTRIES_MAX: usize = 128;
const ENTRY_BYTES: usize = 8 + 4 + 8 + 1;
/// The tag, its length, and `complete_from_epoch`.
const HEAD_BYTES: usize = 2 + 2 + 2;
/// The memory that is estimated for each id includes this many entries.
const ENTRIES_INCLUDED: usize = 2;

/// Names a batch. A recovery may use an offset again, but only in a higher leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    pub leader_epoch: i32,
    pub offset: i64,
}

/// A partition's leader asks about a transaction that is open in its log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inquiry {
    pub partition: TopicPartition,
    pub producer: Producer,
    pub start: LogPosition,
    /// The partition may have lost the marker, so the producer may have begun later transactions.
    pub may_lack_marker: bool,
}

/// The response to an [`Inquiry`]. Nodes send these to each other by their numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// None of this coordinator's transactional ids has the producer id.
    UnknownProducer = 0,
    /// It is the id's current transaction, and the coordinator will send its marker.
    Pending = 1,
    Committed = 2,
    Aborted = 3,
    /// No marker will come for it, and its outcome is not known.
    Unproven = 4,
}

impl Fate {
    pub fn from_number(number: u8) -> Option<Fate> {
        use Fate::*;
        [UnknownProducer, Pending, Committed, Aborted, Unproven].get(usize::from(number)).copied()
    }
}

/// The last transaction of one id that has got its marker in each partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    /// The most recent one is the last.
    entries: Vec<Entry>,
    /// A partition without an entry has had no marker for a transaction of this producer epoch or a later one.
    complete_from_epoch: i16,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Entry {
    /// A hash, which gives all entries one size.
    partition: u64,
    /// Of the transaction's first batch; of its marker if it had none.
    start: LogPosition,
    marker: Marker,
}

/// How an open transaction relates to the last one that has got its marker in the same partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Earlier,
    Same(Marker),
    Later,
    Unknown,
}

impl History {
    /// It knows nothing about the transactions before this producer epoch.
    pub(super) fn from_epoch(complete_from_epoch: i16) -> History {
        History { entries: Vec::new(), complete_from_epoch }
    }

    /// The epochs of a new producer id begin at 0.
    pub(super) fn restart_epochs(&mut self) {
        self.complete_from_epoch = 0;
    }

    /// A partition has its marker. `start` is None if it has not reported one. `next_epoch` is above
    /// that of the transaction's batches.
    pub(super) fn note(
        &mut self,
        partition: &TopicPartition,
        start: Option<LogPosition>,
        marker: Marker,
        next_epoch: i16,
    ) {
        let partition = hash(partition);
        self.entries.retain(|entry| entry.partition != partition);
        let is_full = self.entries.len() >= ENTRIES_MAX;
        if is_full {
            self.entries.remove(0);
        }
        if is_full || start.is_none() {
            self.complete_from_epoch = self.complete_from_epoch.max(next_epoch);
        }
        self.entries.extend(start.map(|start| Entry { partition, start, marker }));
    }

    pub(super) fn order_of(&self, inquiry: &Inquiry) -> Order {
        let partition = hash(&inquiry.partition);
        let Some(last) = self.entries.iter().find(|entry| entry.partition == partition) else {
            let is_first = inquiry.producer.epoch >= self.complete_from_epoch;
            return if is_first { Order::Later } else { Order::Unknown };
        };
        match inquiry.start.cmp(&last.start) {
            Ordering::Equal => Order::Same(last.marker),
            // A partition reports too high a leader epoch once retention has deleted the first batch.
            _ if inquiry.start.offset == last.start.offset => Order::Unknown,
            Ordering::Less => Order::Earlier,
            Ordering::Greater => Order::Later,
        }
    }

    /// Its memory beyond the estimate for each id.
    pub(super) fn kept_bytes(&self) -> usize {
        self.entries.len().saturating_sub(ENTRIES_INCLUDED) * size_of::<Entry>()
    }

    /// By how much the markers of this many partitions can lengthen a record.
    pub(super) fn growth_max_bytes(partitions: usize) -> usize {
        HEAD_BYTES + partitions.min(ENTRIES_MAX) * ENTRY_BYTES
    }

    /// Big-endian: `complete_from_epoch` i16, then for each entry the hash u64, the leader epoch i32, the
    /// offset i64 and whether it commits u8.
    pub(super) fn encode(&self) -> bytes::Bytes {
        let mut out = Writer::new();
        out.i16(self.complete_from_epoch);
        for Entry { partition, start, marker } in &self.entries {
            out.raw(&partition.to_be_bytes());
            out.i32(start.leader_epoch);
            out.i64(start.offset);
            out.raw(&[*marker as u8]);
        }
        out.finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<History, RecordError> {
        const FIELD: &str = "history";
        let mut reader = Reader::new(bytes);
        let mut history = History::from_epoch(reader.i16(FIELD)?);
        while !reader.is_at_end() {
            let partition = u64::from_be_bytes(reader.raw(FIELD)?);
            let start =
                LogPosition { leader_epoch: reader.i32(FIELD)?, offset: reader.i64(FIELD)? };
            let marker = match reader.raw::<1>(FIELD)? {
                [0] => Marker::Abort,
                [1] => Marker::Commit,
                _ => return Err(RecordError::Malformed(FIELD)),
            };
            history.entries.push(Entry { partition, start, marker });
        }
        Ok(history)
    }
}

fn hash((topic, number): &TopicPartition) -> u64 {
    fnv(topic.bytes().chain(number.to_be_bytes()))
}
