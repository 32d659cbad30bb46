//! The state of a partition's idempotent producers: their next sequence numbers and their last
//! batches, which detect retries. A pure state machine; it belongs to its partition.
//!
//! Events: [`ProducerStates::appended`], [`committed`](ProducerStates::committed),
//! [`expired`](ProducerStates::expired), [`truncated`](ProducerStates::truncated). Getters:
//! [`check`](ProducerStates::check), [`active`](ProducerStates::active),
//! [`expiry_due`](ProducerStates::expiry_due), [`changes`](ProducerStates::changes). The leader
//! asks `check`, appends the batch to its log, and reports it with `appended` before it checks
//! another batch, so that batches in flight count. A follower, and recovery, report the batches in
//! the log. Replaying a log results in the same state.
//!
//! It assumes that committed entries are never truncated. It reads no clock and ignores the
//! timestamps of records: a producer expires when the leader has committed that ([`Expiry`]).
//! Deleting the records of a producer does not make the partition forget it.
//!
//! It also knows which transactions are open and which were aborted (`transactions`), and from which
//! offset on the batches were validated.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use net::builder::Marker;
use wal::Index;

mod snapshot;
#[cfg(test)]
mod tests;
mod transactions;

use transactions::AbortedList;

pub(crate) use snapshot::CHUNK_MIN_BYTES;
pub use snapshot::{Changes, SnapshotError};
pub(crate) use transactions::{KnownTransactions, OpenTransaction};

/// How many batches of each producer are remembered. A client may have as many requests in flight
/// (`max.in.flight.requests.per.connection` <= 5), so a retry is always within the window.
pub(crate) const WINDOW_BATCHES: usize = 5;

/// The leader commits its clock this many times within the expiration time, while there are new
/// batches. So a producer expires late by at most this fraction of the time.
const MARKS_PER_EXPIRATION: i64 = 8;

/// The maximum number of those times. It is reached only if the expiration time was increased.
pub(crate) const TIME_MARKS_MAX: usize = 16;

const _: () = assert!(MARKS_PER_EXPIRATION + 2 < TIME_MARKS_MAX as i64);

/// The maximum number of producers of a partition. If there are more, the one that was inactive for
/// the longest time is forgotten, as if it had expired. Without a limit, a client that invents
/// producer ids could fill the memory: Kafka accepts ids that were never assigned (kafka-semantics.md).
pub(crate) const PRODUCERS_MAX: usize = 65_536;

/// The producer fields of a batch header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchInfo {
    pub producer_id: i64,
    pub epoch: i16,
    pub first_sequence: i32,
    /// Sequence of the last record; smaller than `first_sequence` where the numbers wrap.
    pub last_sequence: i32,
    pub kind: Kind,
}

/// What a batch means for its producer's transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Plain,
    Transactional,
    /// It ends the transaction; with the coordinator epoch.
    Marker(Marker, i32),
}

impl BatchInfo {
    /// `last_offset_delta` is the header's: the number of records less one.
    pub fn new(producer_id: i64, epoch: i16, first_sequence: i32, last_offset_delta: i32) -> Self {
        let last_sequence = sequence_after(first_sequence, last_offset_delta);
        BatchInfo { producer_id, epoch, first_sequence, last_sequence, kind: Kind::Plain }
    }
}

/// What to do with a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Append,
    /// The log has this batch already. The retry must get a response with these values once the entry
    /// at `index` is committed, or with an error if that entry is truncated.
    Duplicate {
        base_offset: i64,
        max_timestamp: i64,
        index: Index,
    },
    Reject(Reject),
}

/// Why a batch is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reject {
    /// A gap, an overlap, a batch older than the window, or a new epoch that does not begin at 0:
    /// OUT_OF_ORDER_SEQUENCE_NUMBER(45).
    OutOfOrderSequence,
    /// A batch of an epoch that a newer one has replaced: INVALID_PRODUCER_EPOCH(47).
    FencedEpoch,
}

/// A decision that the leader commits regularly, so that all replicas forget the same producers.
///
/// Its time tells later leaders how long ago the earlier entries were appended, independent of the
/// timestamps of their records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expiry {
    /// The leader's clock when it proposed this.
    pub leader_ms: i64,
    /// Producers whose last batch is this entry or an earlier one are forgotten; 0 for none.
    pub up_to: Index,
}

/// Entries up to `index` were appended at `leader_ms` or before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct TimeMark {
    index: Index,
    leader_ms: i64,
}

/// A row of DescribeProducers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ActiveProducer {
    pub producer_id: i64,
    pub epoch: i16,
    pub last_sequence: i32,
    pub last_timestamp: i64,
    /// -1: no transaction coordinator has written here.
    pub coordinator_epoch: i32,
    /// -1: no transaction is open.
    pub txn_start_offset: i64,
}

/// All producers of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerStates {
    producers: BTreeMap<i64, Producer>,
    /// Entries above `committed_index`, ascending; one for each uncommitted batch.
    uncommitted: VecDeque<(Index, i64)>,
    /// Producers with a committed batch, by the index of the last one: the first was inactive for
    /// the longest time.
    by_last_use: BTreeMap<Index, i64>,
    /// Every producer whose last committed batch is this entry or an earlier one was forgotten:
    /// forgotten < each key of `by_last_use`.
    forgotten: Index,
    /// Committed batches that are remembered, of all producers.
    batches: usize,
    /// The first offsets of the transactions that have a committed batch and no committed marker.
    open: BTreeSet<i64>,
    aborted: AbortedList,
    /// Ascending, at most TIME_MARKS_MAX.
    marks: VecDeque<TimeMark>,
    /// As of `committed_index`.
    validated_from: Option<i64>,
    /// committed_index <= last_index.
    committed_index: Index,
    /// The last entry that was reported by `appended` or `committed` and not truncated.
    last_index: Index,
    producers_max: usize,
    /// The last batches of a producer, which are compared with new ones to find duplicates.
    window_batches: usize,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Producer {
    /// None: nothing committed, or all of it forgotten.
    committed: Option<Committed>,
    /// In order of the log.
    uncommitted: VecDeque<Uncommitted>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Committed {
    status: Status,
    /// At most WINDOW_BATCHES, oldest first, all of the current epoch. Markers are not among them.
    window: VecDeque<Batch>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Uncommitted {
    /// The status after this batch.
    status: Status,
    kind: Kind,
    batch: Batch,
}

/// A producer after one of its batches or markers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Status {
    pub epoch: i16,
    /// The Raft index and the largest timestamp of that batch.
    pub index: Index,
    pub timestamp: i64,
    /// Of its last marker; -1 without one.
    pub coordinator_epoch: i32,
    /// The first offset of its open transaction.
    pub open_since: Option<i64>,
}

impl Status {
    fn after(before: Option<Status>, epoch: i16, kind: Kind, batch: &Batch) -> Status {
        let (known_epoch, open_since) =
            before.map_or((-1, None), |it| (it.coordinator_epoch, it.open_since));
        let (coordinator_epoch, open_since) = match kind {
            Kind::Plain => (known_epoch, open_since),
            Kind::Transactional => (known_epoch, open_since.or(Some(batch.base_offset))),
            Kind::Marker(_, coordinator_epoch) => (coordinator_epoch, None),
        };
        Status {
            epoch,
            index: batch.index,
            timestamp: batch.max_timestamp,
            coordinator_epoch,
            open_since,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Batch {
    first_sequence: i32,
    last_sequence: i32,
    base_offset: i64,
    max_timestamp: i64,
    index: Index,
}

impl Batch {
    fn of(info: &BatchInfo, base_offset: i64, index: Index, max_timestamp: i64) -> Batch {
        let BatchInfo { first_sequence, last_sequence, .. } = *info;
        Batch { first_sequence, last_sequence, base_offset, max_timestamp, index }
    }
}

impl ProducerStates {
    /// `first_index` is the index before the first entry of the log.
    pub fn new(first_index: Index) -> Self {
        ProducerStates {
            producers: BTreeMap::new(),
            uncommitted: VecDeque::new(),
            by_last_use: BTreeMap::new(),
            forgotten: Index(0),
            batches: 0,
            open: BTreeSet::new(),
            aborted: AbortedList::default(),
            marks: VecDeque::new(),
            validated_from: None,
            committed_index: first_index,
            last_index: first_index,
            producers_max: PRODUCERS_MAX,
            window_batches: WINDOW_BATCHES,
        }
    }

    /// Combines chunks that [`changes`](Self::changes) returned, oldest first. They include all
    /// entries up to [`committed_index`](Self::committed_index), so events of those entries are
    /// ignored.
    pub fn restore<B: AsRef<[u8]>>(chunks: &[B]) -> Result<Self, SnapshotError> {
        snapshot::decode(chunks)
    }

    /// The committed producers that entries after `after` have changed, oldest change first, in at
    /// most `bytes_max` bytes. `after` = 0 returns the whole state.
    pub fn changes(&self, after: Index, bytes_max: usize) -> Changes {
        snapshot::encode(self, after, bytes_max)
    }

    /// The size of the whole state in the form of [`changes`](Self::changes).
    pub(crate) fn snapshot_bytes(&self) -> usize {
        snapshot::state_bytes(self)
    }

    /// The last committed entry, whose effect no truncation can undo.
    pub(crate) fn committed_index(&self) -> Index {
        self.committed_index
    }

    /// Breaks deduplication on purpose, for the simulator.
    pub(crate) fn forget_all_but_the_last(&mut self) {
        self.window_batches = 1;
    }

    pub fn len(&self) -> usize {
        self.producers.len()
    }

    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    /// Checks the next batch of a producer against the whole log, including uncommitted entries.
    /// The rules are those of Kafka (kafka-semantics.md).
    pub(crate) fn check(&self, info: &BatchInfo) -> Verdict {
        let Some(producer) = self.producers.get(&info.producer_id) else { return Verdict::Append };
        let epoch = producer.status().expect("a producer has a batch").epoch;
        if info.epoch < epoch {
            return Verdict::Reject(Reject::FencedEpoch);
        }
        if info.epoch > epoch {
            return match info.first_sequence {
                0 => Verdict::Append,
                _ => Verdict::Reject(Reject::OutOfOrderSequence),
            };
        }
        let sequences = (info.first_sequence, info.last_sequence);
        let is_original = |batch: &Batch| (batch.first_sequence, batch.last_sequence) == sequences;
        if let Some(batch) = producer.find_recent(epoch, self.window_batches, is_original) {
            return Verdict::Duplicate {
                base_offset: batch.base_offset,
                max_timestamp: batch.max_timestamp,
                index: batch.index,
            };
        }
        if info.first_sequence == sequence_after(producer.last_sequence(epoch), 1) {
            return Verdict::Append;
        }
        Verdict::Reject(Reject::OutOfOrderSequence)
    }

    /// Whether earlier batches of the producer may be missing: the partition does not know the
    /// producer, or the batch is out of order.
    pub(crate) fn may_lack_earlier(&self, info: &BatchInfo) -> bool {
        !self.producers.contains_key(&info.producer_id)
            || self.check(info) == Verdict::Reject(Reject::OutOfOrderSequence)
    }

    /// The log has a batch of an idempotent producer at `index`. Indexes must ascend; one that was
    /// reported before, or is part of a snapshot, is ignored. `max_timestamp` is the stored
    /// batch's.
    pub fn appended(
        &mut self,
        info: &BatchInfo,
        base_offset: i64,
        index: Index,
        max_timestamp: i64,
    ) {
        if index <= self.last_index {
            return;
        }
        self.last_index = index;
        let batch = Batch::of(info, base_offset, index, max_timestamp);
        let producer = self.producers.entry(info.producer_id).or_default();
        let status = Status::after(producer.status(), info.epoch, info.kind, &batch);
        producer.uncommitted.push_back(Uncommitted { status, kind: info.kind, batch });
        self.uncommitted.push_back((index, info.producer_id));
    }

    /// As [`Self::appended`] and then [`Self::committed`], without the lists of uncommitted batches.
    pub(super) fn appended_committed(
        &mut self,
        info: &BatchInfo,
        base_offset: i64,
        index: Index,
        max_timestamp: i64,
    ) {
        let is_new = index > self.last_index;
        self.committed(index);
        if is_new {
            let batch = Batch::of(info, base_offset, index, max_timestamp);
            self.commit(info.producer_id, info.epoch, info.kind, batch);
        }
    }

    /// All entries up to `index` are committed.
    pub fn committed(&mut self, index: Index) {
        while let Some(&(first, producer_id)) = self.uncommitted.front() {
            if first > index {
                break;
            }
            self.uncommitted.pop_front();
            self.commit_next(producer_id);
        }
        self.committed_index = self.committed_index.max(index);
        self.last_index = self.last_index.max(index);
    }

    fn commit_next(&mut self, producer_id: i64) {
        let producer = self.producers.get_mut(&producer_id).expect("has an uncommitted batch");
        let Uncommitted { status, kind, batch } =
            producer.uncommitted.pop_front().expect("one for each entry of the common list");
        if producer.committed.is_none() {
            // Many producers send one batch, and this space would be most of their memory.
            producer.uncommitted.shrink_to_fit();
        }
        self.commit(producer_id, status.epoch, kind, batch);
    }

    fn commit(&mut self, producer_id: i64, epoch: i16, kind: Kind, batch: Batch) {
        let producer = self.producers.entry(producer_id).or_default();
        // The producer may have been forgotten since the append.
        let before = producer.committed.as_ref().map(|committed| committed.status);
        let status = Status::after(before, epoch, kind, &batch);
        match (before.and_then(|before| before.open_since), kind) {
            (None, _) => self.open.extend(status.open_since),
            (Some(first_offset), Kind::Marker(marker, _)) => {
                self.open.remove(&first_offset);
                if marker == Marker::Abort {
                    self.aborted.push(
                        batch.index,
                        log::AbortedTransaction {
                            producer_id,
                            first_offset,
                            marker_offset: batch.base_offset,
                        },
                    );
                }
            }
            (Some(_), _) => {}
        }
        let committed = producer
            .committed
            .get_or_insert_with(|| Committed { status, window: VecDeque::with_capacity(1) });
        self.batches -= committed.window.len();
        self.by_last_use.remove(&committed.status.index);
        if std::mem::replace(&mut committed.status, status).epoch != status.epoch {
            committed.window.clear();
        }
        if !matches!(kind, Kind::Marker(..)) {
            if committed.window.len() == WINDOW_BATCHES {
                committed.window.pop_front();
            }
            committed.window.push_back(batch);
        }
        self.batches += committed.window.len();
        self.by_last_use.insert(batch.index, producer_id);
        // This depends only on the log, as everything here.
        if let Some(excess) = self.by_last_use.len().checked_sub(self.producers_max + 1) {
            let last = self.forgettable().take(excess + 1).last();
            last.into_iter().for_each(|last| self.forget(last));
        }
    }

    /// The committed entry at `index` is this expiry. It must be reported in order with the
    /// batches. One that is part of a snapshot is ignored.
    pub fn expired(&mut self, index: Index, expiry: Expiry) {
        if index <= self.committed_index {
            return;
        }
        self.committed(index);
        self.forget(expiry.up_to.min(index));
        // A mark at or below the forgotten entries cannot make any producer expire.
        while self.marks.front().is_some_and(|mark| mark.index <= self.forgotten) {
            self.marks.pop_front();
        }
        // Without the oldest mark, its producers expire with the next one: later, never earlier.
        if self.marks.len() == TIME_MARKS_MAX {
            self.marks.pop_front();
        }
        let before_ms = self.marks.back().map_or(i64::MIN, |mark| mark.leader_ms);
        let leader_ms = expiry.leader_ms.max(before_ms);
        self.marks.push_back(TimeMark { index, leader_ms });
    }

    /// The committed entry at `index` says from which offset on the batches were validated.
    pub(crate) fn validated(&mut self, index: Index, from: Option<i64>) {
        if index > self.committed_index {
            self.committed(index);
            self.validated_from = from;
        }
    }

    pub(crate) fn validated_from(&self) -> Option<i64> {
        self.validated_from
    }

    /// The last entries of the producers that may be forgotten, oldest first. An open transaction keeps
    /// its producer and all later ones, so that one index still says which are forgotten.
    fn forgettable(&self) -> impl Iterator<Item = Index> + '_ {
        let is_open = |id| {
            self.producers[id].committed.as_ref().is_some_and(|it| it.status.open_since.is_some())
        };
        self.by_last_use.iter().take_while(move |(_, id)| !is_open(*id)).map(|(index, _)| *index)
    }

    /// Forgets the committed batches of producers that have appended nothing since an entry.
    fn forget(&mut self, mut up_to: Index) {
        while let Some((&index, &producer_id)) = self.by_last_use.first_key_value() {
            if index > up_to || self.forgettable().next().is_none() {
                up_to = up_to.min(index.previous());
                break;
            }
            self.by_last_use.remove(&index);
            let producer = self.producers.get_mut(&producer_id).expect("listed");
            let committed = producer.committed.take().expect("listed");
            self.batches -= committed.window.len();
            if producer.uncommitted.is_empty() {
                self.producers.remove(&producer_id);
            }
        }
        self.forgotten = self.forgotten.max(up_to);
    }

    /// What the leader should commit now, if anything: the expiry of producers that were inactive
    /// for `expiration_ms`, or its current time, which is needed only after new batches. With
    /// `only_time`, no producer expires. See `expiry.rs` for the clock.
    pub(crate) fn expiry_due(
        &self,
        now_ms: i64,
        expiration_ms: i64,
        only_time: bool,
    ) -> Option<Expiry> {
        let oldest = self.forgettable().next()?;
        let (&newest, _) = self.by_last_use.last_key_value()?;
        let silent_ms = |mark: &TimeMark| now_ms.saturating_sub(mark.leader_ms);
        let expired = |mark: &&TimeMark| !only_time && silent_ms(mark) >= expiration_ms;
        let up_to = self.marks.iter().rev().find(expired).map_or(Index(0), |mark| mark.index);
        let last = self.marks.back();
        let is_unmarked = last.is_none_or(|last| {
            last.index < newest && silent_ms(last) >= expiration_ms / MARKS_PER_EXPIRATION
        });
        (oldest <= up_to || is_unmarked).then_some(Expiry { leader_ms: now_ms, up_to })
    }

    /// When the leader's clock was committed last, in its time.
    pub(crate) fn last_mark_ms(&self) -> Option<i64> {
        self.marks.back().map(|mark| mark.leader_ms)
    }

    /// Entries from `from` on were removed from the log; their effect is undone.
    pub(crate) fn truncated(&mut self, from: Index) {
        assert!(from > self.committed_index, "committed entries are never truncated");
        while let Some(&(index, producer_id)) = self.uncommitted.back() {
            if index < from {
                break;
            }
            self.uncommitted.pop_back();
            let producer = self.producers.get_mut(&producer_id).expect("has an uncommitted batch");
            producer.uncommitted.pop_back();
            if producer.uncommitted.is_empty() && producer.committed.is_none() {
                self.producers.remove(&producer_id);
            }
        }
        self.last_index = self.last_index.min(Index(from.0 - 1));
    }

    /// The producers as DescribeProducers shows them, by id; uncommitted batches count.
    pub fn active(&self) -> impl Iterator<Item = ActiveProducer> + '_ {
        self.producers.iter().filter_map(|(&producer_id, producer)| {
            let Status { epoch, timestamp, coordinator_epoch, open_since, .. } =
                producer.status()?;
            Some(ActiveProducer {
                producer_id,
                epoch,
                last_sequence: producer.last_sequence(epoch),
                last_timestamp: timestamp,
                coordinator_epoch,
                txn_start_offset: open_since.unwrap_or(-1),
            })
        })
    }
}

impl Producer {
    /// Uncommitted batches count.
    fn status(&self) -> Option<Status> {
        self.uncommitted
            .back()
            .map(|last| last.status)
            .or(self.committed.as_ref().map(|it| it.status))
    }

    /// -1 if a marker has begun the epoch, and no batch has followed.
    fn last_sequence(&self, epoch: i16) -> i32 {
        self.find_recent(epoch, 1, |_| true).map_or(-1, |last| last.last_sequence)
    }

    /// The newest one that is wanted among the last `count` batches of `epoch`.
    fn find_recent(
        &self,
        epoch: i16,
        mut count: usize,
        is_wanted: impl Fn(&Batch) -> bool,
    ) -> Option<&Batch> {
        for Uncommitted { status, kind, batch } in self.uncommitted.iter().rev() {
            if status.epoch != epoch {
                break;
            }
            if !matches!(kind, Kind::Marker(..)) {
                count = count.checked_sub(1)?;
                if is_wanted(batch) {
                    return Some(batch);
                }
            }
        }
        let committed = self.committed.as_ref().filter(|it| it.status.epoch == epoch)?;
        committed.window.iter().rev().take(count).find(|batch| is_wanted(batch))
    }
}

/// Sequences count from 0 to 2147483647 and then start again at 0.
pub(super) fn sequence_after(sequence: i32, steps: i32) -> i32 {
    // Both are non-negative in a valid batch; the mask keeps the result so for any input.
    (sequence as u32).wrapping_add(steps as u32) as i32 & i32::MAX
}
