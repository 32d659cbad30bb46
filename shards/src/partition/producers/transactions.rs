//! What the producer states say of transactions: which are open, and which were aborted.
//!
//! A transaction ends for readers when its marker is committed. An aborted one stays in memory, with
//! 32 bytes, until retention or compaction has removed its records from this replica. Pure.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use log::{AbortedTransaction, Transactions};
use net::builder::Marker;
use wal::Index;

use super::{BatchInfo, Committed, Kind, Producer, ProducerStates, Status};

/// The transactions of a log that are not committed.
#[derive(Debug)]
pub(crate) struct KnownTransactions {
    /// In the order of their markers.
    pub aborted: Vec<AbortedTransaction>,
    /// By producer id.
    pub open: BTreeMap<i64, OpenTransaction>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct OpenTransaction {
    pub epoch: i16,
    pub first_offset: i64,
    pub last_sequence: i32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct AbortedList {
    /// With the Raft indexes of their markers, ascending.
    pub entries: VecDeque<(Index, AbortedTransaction)>,
    /// Transactions whose markers are below this offset are forgotten.
    pub floor: i64,
    /// The most offsets that a transaction in the list spans.
    span_max: i64,
}

impl AbortedList {
    pub(crate) fn push(&mut self, index: Index, aborted: AbortedTransaction) {
        self.span_max = self.span_max.max(span(&aborted));
        self.entries.push_back((index, aborted));
    }

    fn ended_before(&self, offset: i64) -> usize {
        self.entries.partition_point(|(_, aborted)| aborted.marker_offset < offset)
    }
}

fn span(aborted: &AbortedTransaction) -> i64 {
    aborted.marker_offset - aborted.first_offset
}

impl ProducerStates {
    /// The state of a producer at the end of the log, including uncommitted entries.
    pub(crate) fn status(&self, producer_id: i64) -> Option<Status> {
        self.producers.get(&producer_id).and_then(Producer::status)
    }

    /// The last entry that this state reflects.
    pub(crate) fn last_index(&self) -> Index {
        self.last_index
    }

    /// Whether the log may have a batch or a marker of this producer after this entry.
    pub(crate) fn has_changed_since(&self, producer_id: i64, index: Index) -> bool {
        self.status(producer_id).map_or(self.forgotten, |status| status.index) > index
    }

    /// Whether new producers must be refused, because an open transaction keeps too many old ones.
    pub(crate) fn is_full(&self) -> bool {
        self.len() >= 2 * self.producers_max && !self.open.is_empty()
    }

    /// The last entry of the longest-idle producers whose transactions ended by `ended_ms`, among the
    /// older half. Any other producer keeps all later ones, so that one index says which are forgotten.
    pub(crate) fn finished_up_to(&self, ended_ms: i64) -> Option<Index> {
        let is_finished = |id: &i64| {
            let Producer { committed, uncommitted } = &self.producers[id];
            let Committed { status, window } = committed.as_ref().expect("listed");
            let ends_with_marker = window.back().is_none_or(|batch| batch.index < status.index);
            uncommitted.is_empty() && ends_with_marker && status.timestamp <= ended_ms
        };
        let older = self.by_last_use.iter().take(self.by_last_use.len() / 2);
        older.take_while(|(_, id)| is_finished(id)).last().map(|(index, _)| *index)
    }

    /// The first offset of the oldest transaction without a committed marker.
    pub fn first_open_offset(&self) -> Option<i64> {
        self.open.first().copied()
    }

    pub(crate) fn aborted_count(&self) -> usize {
        self.aborted.entries.len()
    }

    /// The first offsets of all such transactions.
    pub fn open_offsets(&self) -> &BTreeSet<i64> {
        &self.open
    }

    /// The aborted transactions that end at or after `from` and begin before `end`, by first offset.
    pub(crate) fn aborted_between(&self, from: i64, end: i64) -> Vec<AbortedTransaction> {
        let list = &self.aborted;
        let later = list.entries.range(list.ended_before(from)..).map(|(_, aborted)| *aborted);
        let near = later.take_while(|aborted| aborted.marker_offset - list.span_max < end);
        let mut found: Vec<_> = near.filter(|aborted| aborted.first_offset < end).collect();
        found.sort_by_key(|aborted| aborted.first_offset);
        found
    }

    /// How the transaction has ended that has this producer's batch at this offset; None if it is open.
    /// Below [`Self::aborted_floor`], that holds only for a batch that this replica still has.
    pub(crate) fn outcome(&self, producer_id: i64, offset: i64) -> Option<Marker> {
        let committed = self.producers.get(&producer_id).and_then(|it| it.committed.as_ref());
        if committed.and_then(|it| it.status.open_since).is_some_and(|first| first <= offset) {
            return None;
        }
        let aborted = self.aborted_between(offset, offset + 1);
        let is_aborted = aborted.iter().any(|it| it.producer_id == producer_id);
        Some(if is_aborted { Marker::Abort } else { Marker::Commit })
    }

    /// Aborted transactions that end below this offset are forgotten.
    pub(crate) fn aborted_floor(&self) -> i64 {
        self.aborted.floor
    }

    /// This replica has no aborted records below this offset any more.
    pub(crate) fn forget_aborted(&mut self, below: i64) {
        let list = &mut self.aborted;
        list.floor = list.floor.max(below);
        let forgotten = list.entries.drain(..list.ended_before(list.floor));
        if forgotten.map(|(_, aborted)| span(&aborted)).max() == Some(list.span_max) {
            let spans = list.entries.iter().map(|(_, aborted)| span(aborted));
            list.span_max = spans.max().unwrap_or(0);
        }
    }

    /// The state of a log that was cut after the entry `index` and before the offset `end`.
    /// Transactions that have lost their abort markers are open again.
    pub(crate) fn reset(&self, index: Index, end: i64) -> ProducerStates {
        let all = self.aborted.entries.iter().map(|(_, aborted)| *aborted);
        let (aborted, cut): (Vec<_>, Vec<_>) = all.partition(|it| it.marker_offset < end);
        // Their sequences are unknown. The one after the highest is 0.
        let since =
            |epoch, first_offset| OpenTransaction { epoch, first_offset, last_sequence: i32::MAX };
        let open = self.active().map(|it| (it.producer_id, since(it.epoch, it.txn_start_offset)));
        let open = open.chain(cut.iter().map(|it| (it.producer_id, since(0, it.first_offset))));
        let open = open.filter(|(_, it)| (0..end).contains(&it.first_offset)).collect();
        ProducerStates::of_transactions(index, &KnownTransactions { aborted, open })
    }

    /// A state as of this entry that knows these transactions, and no other producers.
    pub(crate) fn of_transactions(
        index: Index,
        KnownTransactions { aborted, open }: &KnownTransactions,
    ) -> ProducerStates {
        // Their own indexes are unknown, but each has had an entry.
        let mut states =
            ProducerStates::new(Index(index.0.saturating_sub((aborted.len() + open.len()) as u64)));
        for aborted in aborted {
            states.committed(states.last_index.next());
            states.aborted.push(states.last_index, *aborted);
        }
        for (&id, &OpenTransaction { epoch, first_offset, last_sequence }) in open {
            let info = BatchInfo {
                kind: Kind::Transactional,
                ..BatchInfo::new(id, epoch, last_sequence, 0)
            };
            states.appended(&info, first_offset, states.last_index.next(), -1);
        }
        states.committed(index);
        states
    }

    pub(crate) fn for_compaction(&self) -> Transactions {
        let last = self.producers.values().filter_map(|it| it.committed.as_ref()?.window.back());
        Transactions {
            aborted: self.aborted.entries.iter().map(|(_, aborted)| *aborted).collect(),
            last_batches: last.map(|batch| batch.base_offset).collect(),
        }
    }
}
