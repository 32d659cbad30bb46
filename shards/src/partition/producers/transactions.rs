//! What the producer states say of transactions: which are open, and which were aborted.
//!
//! A transaction ends for readers when its marker is committed. An aborted one stays in memory, with
//! 32 bytes, until retention or compaction has removed its records from this replica. Pure.

use std::collections::VecDeque;

use log::{AbortedTransaction, Transactions};
use wal::Index;

use super::{Producer, ProducerStates, Status};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct AbortedList {
    /// With the Raft indexes of their markers, ascending.
    pub entries: VecDeque<(Index, AbortedTransaction)>,
    /// Transactions whose markers are below this offset are forgotten.
    pub floor: i64,
    /// No transaction in the list spans more offsets.
    span_max: i64,
}

impl AbortedList {
    pub fn push(&mut self, index: Index, aborted: AbortedTransaction) {
        self.span_max = self.span_max.max(aborted.marker_offset - aborted.first_offset);
        self.entries.push_back((index, aborted));
    }

    fn ended_before(&self, offset: i64) -> usize {
        self.entries.partition_point(|(_, aborted)| aborted.marker_offset < offset)
    }
}

impl ProducerStates {
    /// The state of a producer at the end of the log, including uncommitted entries.
    pub fn status(&self, producer_id: i64) -> Option<Status> {
        self.producers.get(&producer_id).and_then(Producer::status)
    }

    /// The last entry that this state reflects.
    pub fn last_index(&self) -> Index {
        self.last_index
    }

    /// Whether the log may have a batch or a marker of this producer after this entry.
    pub fn has_changed_since(&self, producer_id: i64, index: Index) -> bool {
        self.status(producer_id).map_or(self.forgotten, |status| status.index) > index
    }

    /// Whether new producers must be refused, because an open transaction keeps too many old ones.
    pub fn is_full(&self) -> bool {
        self.len() >= 2 * self.producers_max && !self.open.is_empty()
    }

    /// The first offset of the oldest transaction without a committed marker.
    pub fn first_open_offset(&self) -> Option<i64> {
        self.open.first().copied()
    }

    /// The aborted transactions that end at or after `from` and begin before `end`, by first offset.
    pub fn aborted_between(&self, from: i64, end: i64) -> Vec<AbortedTransaction> {
        let list = &self.aborted;
        let later = list.entries.range(list.ended_before(from)..).map(|(_, aborted)| *aborted);
        let near = later.take_while(|aborted| aborted.marker_offset - list.span_max < end);
        let mut found: Vec<_> = near.filter(|aborted| aborted.first_offset < end).collect();
        found.sort_by_key(|aborted| aborted.first_offset);
        found
    }

    /// This replica has no aborted records below this offset any more.
    pub fn forget_aborted(&mut self, below: i64) {
        let list = &mut self.aborted;
        list.floor = list.floor.max(below);
        list.entries.drain(..list.ended_before(list.floor));
    }

    /// A state without producers, as of this entry. The transactions that were aborted by then stay so.
    pub fn reset(&self, index: Index) -> ProducerStates {
        let mut aborted = self.aborted.clone();
        aborted.entries.retain(|(marker, _)| *marker <= index);
        aborted.floor = 0;
        ProducerStates { aborted, ..ProducerStates::new(index) }
    }

    pub fn for_compaction(&self) -> Transactions {
        let last = self.producers.values().filter_map(|it| it.committed.as_ref()?.window.back());
        Transactions {
            aborted: self.aborted.entries.iter().map(|(_, aborted)| *aborted).collect(),
            last_batches: last.map(|batch| batch.base_offset).collect(),
        }
    }
}
