//! The transactional ids of one partition of `__transaction_state`: a synchronous state machine.
//!
//! Events: `init`, `add`, `end`, `time_out`, `marked`, `complete`, `expire`, `evict_idle_ids`, and those of `recovery`. After
//! each one the owner takes `records` for the log, and `decided` to write markers once these records are
//! committed. State changes before its record is in the log, so every response must wait for that too.
//!
//! An event that lacks a new producer id changes nothing and fails with `Unavailable`. The owner then
//! sets `spare_id` and repeats it.

mod recovery;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use net::builder::Marker;
use net::state_limits::{Claimant, Share, StateLimit};
use rt::Instant;

use super::idle::{IdleIds, NodeIds, Origin, Usage, User};
use super::outcomes::{History, LogPosition};
use super::{records, Producer, State, TopicPartition, Transaction, TransactionError};
use crate::journal::{max_bytes, RawRecord};
use crate::Now;

/// The last epoch that a client gets. The one above it is for the markers that fence this one.
const EPOCH_MAX: i16 = i16::MAX - 1;

#[derive(Default)]
pub(super) struct Coordinator {
    transactions: BTreeMap<String, Transaction>,
    /// When the ongoing transactions time out. A jump of the wall clock does not move that.
    deadlines: BTreeMap<String, Instant>,
    /// A producer id that was never used.
    pub spare_id: Option<i64>,
    pub records: Vec<RawRecord>,
    /// The ids whose transactions need markers.
    pub decided: Vec<String>,
    /// The ids whose transactions were ongoing when a recovery may have cut the coordinator's log.
    pub recovered: BTreeSet<String>,
    /// The memory of `transactions`.
    kept: Share,
    idle: IdleIds,
}

impl Coordinator {
    /// Continues from the last record of each id.
    pub(crate) fn restore(
        now: Now,
        transactions: BTreeMap<String, (Transaction, Origin)>,
    ) -> Coordinator {
        let mut coordinator = Coordinator::default();
        for (id, (found, origin)) in transactions {
            coordinator.idle.set_origin(&id, origin);
            coordinator.apply(now, &id, found);
        }
        coordinator
    }

    /// Counts its memory in this state limit from now on.
    pub(crate) fn count_in(&mut self, state_limit: &StateLimit) {
        self.kept = state_limit.share(self.kept.amount());
    }

    /// Lets its idle ids give way with those of the node's other coordinators from now on.
    pub(crate) fn join_eviction(&mut self, node: NodeIds) {
        let idle = self.transactions.iter().filter(|(_, known)| known.state.is_idle());
        self.idle.join(node, idle.map(|(id, known)| (id.as_str(), known.updated_ms)));
    }

    /// Stops counting on this node. Tasks keep a coordinator for a while after it has ended, and ids
    /// that its successor counts a second time would make others expire.
    pub(crate) fn retire(&mut self) {
        self.count_in(&StateLimit::default());
        self.idle.leave();
    }

    fn check_capacity(&self, bytes: usize, claimant: Claimant) -> Result<(), TransactionError> {
        let state_limit = self.kept.state_limit();
        if !state_limit.has_space(bytes, claimant) && self.idle.make_space() {
            // All clients retry after this error, whereas a refusal ends their producer.
            return Err(TransactionError::Loading);
        }
        state_limit.admits(bytes, claimant).then_some(()).ok_or(TransactionError::NodeIsFull)
    }

    /// Asked only beyond the limit, because the check takes a lock that all shards share.
    fn has_small_user(&self, id: &str) -> bool {
        let state_limit = self.kept.state_limit();
        state_limit.used() > state_limit.max() && self.idle.holds_little(self.idle.origin(id).user)
    }

    fn check_new(
        &self,
        (id, user): (&str, User),
        is_recovery: bool,
    ) -> Result<(), TransactionError> {
        let state_limit = self.kept.state_limit();
        // Its id may have expired early, and with it the proof that a successor has fenced this producer. Early
        // expiry keeps a node near 90%. After an ordinary expiry the producer recovers, as in Kafka.
        if is_recovery && state_limit.used() > state_limit.max() / 5 * 4 {
            return Err(TransactionError::Fenced);
        }
        // Ids in repeated use never give way, so one user could otherwise lock out all others.
        if self.idle.holds_little(user)
            && state_limit.has_small_reserve(id_bytes(id), Claimant::New)
        {
            return Ok(());
        }
        self.check_capacity(id_bytes(id), Claimant::New)
    }

    pub(crate) fn transactions(&self) -> &BTreeMap<String, Transaction> {
        &self.transactions
    }

    /// InitProducerId: fences earlier producers of this id. `expected` is what a producer has that
    /// wants to recover (KIP-360).
    pub(crate) fn init(
        &mut self,
        now: Now,
        (id, user): (&str, User),
        timeout_ms: i32,
        expected: Option<Producer>,
    ) -> Result<Producer, TransactionError> {
        let (producer, former_id) = match self.transactions.get(id).cloned() {
            None => {
                self.check_new((id, user), expected.is_some())?;
                (self.new_producer()?, None)
            }
            Some(known) if known.state.is_ending() => return Err(TransactionError::Concurrent),
            Some(known) if expected.is_some_and(|expected| expected != known.producer) => {
                if !known.allows_retry
                    || known.state == State::Ongoing
                    || expected != known.previous()
                {
                    return Err(TransactionError::Fenced);
                }
                (known.producer, known.former_id)
            }
            Some(known) if known.state == State::Ongoing => {
                let known = Transaction { allows_retry: expected.is_some(), ..known };
                self.idle.note_repetition(id);
                self.decide(now, id, known, Marker::Abort, true)?;
                return Err(TransactionError::Concurrent);
            }
            Some(known) if known.producer.epoch >= EPOCH_MAX => {
                (self.new_producer()?, Some(known.producer.id))
            }
            Some(known) => {
                (Producer { epoch: known.producer.epoch + 1, ..known.producer }, known.former_id)
            }
        };
        let known = self.transactions.get(id);
        let mut history = known.map(|it| it.history.clone()).unwrap_or_default();
        if known.is_some_and(|it| it.producer.id != producer.id) {
            history.restart_epochs();
        }
        let empty = Transaction {
            producer,
            timeout_ms,
            state: State::Empty,
            partitions: BTreeSet::new(),
            updated_ms: now.wall_ms,
            started_ms: -1,
            former_id,
            next_id: None,
            allows_retry: expected.is_some(),
            history,
        };
        let usage = match self.transactions.contains_key(id) {
            true => Usage::Repeated,
            false => Usage::Single { created_ms: now.wall_ms },
        };
        self.idle.set_origin(id, Origin { user, usage });
        self.store(now, id, empty);
        Ok(producer)
    }

    /// Adds partitions to the transaction; the first one begins it.
    pub(crate) fn add(
        &mut self,
        now: Now,
        (id, producer): (&str, Producer),
        partitions: &[TopicPartition],
        batch_max_bytes: usize,
    ) -> Result<(), TransactionError> {
        let mut next = match self.verify(id, producer, partitions) {
            Err(TransactionError::NotAdded) => self.transactions[id].clone(),
            outcome => return outcome,
        };
        if matches!(next.state, State::CompleteCommit | State::CompleteAbort) {
            self.idle.note_repetition(id);
        }
        if next.state != State::Ongoing {
            (next.state, next.started_ms, next.allows_retry) = (State::Ongoing, now.wall_ms, false);
        }
        next.partitions.extend(partitions.iter().cloned());
        let growth_bytes = History::growth_max_bytes(next.partitions.len());
        if max_bytes(&self.record(id, &next)) + growth_bytes > batch_max_bytes {
            return Err(TransactionError::TooLarge);
        }
        let more = next.kept_bytes(id) - self.transactions[id].kept_bytes(id);
        let is_reserved = self.kept.state_limit().has_small_reserve(more, Claimant::Known);
        if !(is_reserved && self.has_small_user(id)) {
            self.check_capacity(more, Claimant::Known)?;
        }
        self.store(now, id, next);
        Ok(())
    }

    /// Checks that these partitions belong to the ongoing transaction of this producer.
    pub(crate) fn verify(
        &self,
        id: &str,
        producer: Producer,
        partitions: &[TopicPartition],
    ) -> Result<(), TransactionError> {
        let known = self.settled(id)?;
        known.check(producer)?;
        let has_all = partitions.iter().all(|partition| known.partitions.contains(partition));
        (known.state == State::Ongoing && has_all).then_some(()).ok_or(TransactionError::NotAdded)
    }

    /// EndTxn. With `bumps` (version 5, KIP-890) each transaction has an epoch of its own. Returns the
    /// producer of the next transaction.
    pub(crate) fn end(
        &mut self,
        now: Now,
        (id, producer): (&str, Producer),
        marker: Marker,
        bumps: bool,
    ) -> Result<Producer, TransactionError> {
        let known = self.settled(id)?.clone();
        let completed = match known.state {
            State::CompleteCommit => Some(Marker::Commit),
            State::CompleteAbort => Some(Marker::Abort),
            _ => None,
        };
        let repeat = (completed == Some(marker))
            .then_some(known.producer)
            .ok_or(TransactionError::InvalidState);
        if bumps && Some(producer) == known.previous() {
            return if completed.is_some() && known.allows_retry {
                repeat
            } else {
                Err(TransactionError::Fenced)
            };
        }
        known.check(producer)?;
        if known.state == State::Ongoing || (bumps && marker == Marker::Abort) {
            return self.decide(
                now,
                id,
                Transaction { allows_retry: bumps, ..known },
                marker,
                bumps,
            );
        }
        if bumps {
            Err(TransactionError::InvalidState)
        } else {
            repeat
        }
    }

    /// Aborts the transactions whose time is over, and fences their producers.
    pub(crate) fn time_out(&mut self, now: Now) -> Result<(), TransactionError> {
        let late = self.deadlines.iter().filter(|(_, deadline)| **deadline <= now.mono);
        for id in late.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            let timeout_ms = self.transactions[&id].timeout_ms;
            self.abort(now, &id, None)?;
            tracing::info!(
                "the transaction of {id:?} is aborted after its timeout of {timeout_ms} ms"
            );
        }
        Ok(())
    }

    /// Aborts the open transaction without its producer, who may recover afterwards (KIP-360).
    /// With `started_ms` it aborts no other one: an older producer keeps its epoch across them.
    pub(crate) fn abort(
        &mut self,
        now: Now,
        id: &str,
        started_ms: Option<i64>,
    ) -> Result<(), TransactionError> {
        let known = self.transactions.get(id).ok_or(TransactionError::UnknownProducer)?;
        if known.state != State::Ongoing || started_ms.is_some_and(|ms| ms != known.started_ms) {
            return Err(TransactionError::InvalidState);
        }
        let known = Transaction { allows_retry: true, ..known.clone() };
        self.decide(now, id, known, Marker::Abort, true).map(drop)
    }

    /// A partition has its marker, and may have reported where the transaction began there. This is stored
    /// only by `complete`: before that, the next coordinator writes all markers again.
    pub(crate) fn marked(
        &mut self,
        id: &str,
        partition: &TopicPartition,
        start: Option<LogPosition>,
    ) {
        let known = self.transactions.get_mut(id).expect("it is ending");
        if !known.partitions.remove(partition) {
            return;
        }
        let freed_bytes = partition_bytes(partition) + known.history.kept_bytes();
        let marker =
            if known.state == State::PrepareCommit { Marker::Commit } else { Marker::Abort };
        known.history.note(partition, start, marker, known.epoch_above_batches());
        self.kept.set(self.kept.amount() + known.history.kept_bytes() - freed_bytes);
    }

    /// All partitions have their markers.
    pub(crate) fn complete(&mut self, now: Now, id: &str) {
        let mut next = self.transactions[id].clone();
        assert!(next.state.is_ending() && next.partitions.is_empty(), "all markers are written");
        next.state = if next.state == State::PrepareCommit {
            State::CompleteCommit
        } else {
            State::CompleteAbort
        };
        if let Some(id) = next.next_id.take() {
            (next.former_id, next.producer) = (Some(next.producer.id), Producer { id, epoch: 0 });
            next.history.restart_epochs();
        }
        self.store(now, id, next);
    }

    /// Forgets the ids that have had no transaction for this long.
    pub(crate) fn expire(&mut self, now: Now, expiration_ms: i64) {
        let expired = self.transactions.iter().filter(|(_, known)| {
            known.state.is_idle() && now.wall_ms.saturating_sub(known.updated_ms) >= expiration_ms
        });
        for id in Vec::from_iter(expired.map(|(id, _)| id.clone())) {
            self.forget(&id);
        }
    }

    /// Forgets some idle ids if the node is near its limit. Returns whether more are waiting.
    pub(crate) fn evict_idle_ids(&mut self, now: Now) -> bool {
        let (due, has_more) = self.idle.choose();
        for id in due {
            let used_ms = self.forget(&id).updated_ms;
            self.idle.count_expiry(&id, now.wall_ms.saturating_sub(used_ms).max(0));
        }
        has_more
    }

    fn forget(&mut self, id: &str) -> Transaction {
        let known = self.transactions.remove(id).expect("it is known");
        assert!(known.state.is_idle(), "an open or prepared transaction never expires");
        self.records.push(records::encode(id, None, Origin::default()));
        self.kept.set(self.kept.amount() - known.kept_bytes(id));
        self.idle.remove(id);
        known
    }

    /// While markers are written, the id and epoch may be about to change, so nothing is compared with them.
    fn settled(&self, id: &str) -> Result<&Transaction, TransactionError> {
        let known = self.transactions.get(id).ok_or(TransactionError::UnknownProducer)?;
        if known.state.is_ending() {
            Err(TransactionError::Concurrent)
        } else {
            Ok(known)
        }
    }

    fn decide(
        &mut self,
        now: Now,
        id: &str,
        mut next: Transaction,
        marker: Marker,
        bumps: bool,
    ) -> Result<Producer, TransactionError> {
        next.producer.epoch = next.producer.epoch.saturating_add(bumps.into());
        let mut successor = next.producer;
        if successor.epoch > EPOCH_MAX {
            successor = self.new_producer()?;
            next.next_id = Some(successor.id);
        }
        if next.state != State::Ongoing {
            next.started_ms = now.wall_ms;
        }
        next.state =
            if marker == Marker::Commit { State::PrepareCommit } else { State::PrepareAbort };
        self.store(now, id, next);
        Ok(successor)
    }

    fn new_producer(&mut self) -> Result<Producer, TransactionError> {
        self.spare_id
            .take()
            .map(|id| Producer { id, epoch: 0 })
            .ok_or(TransactionError::Unavailable)
    }

    fn store(&mut self, now: Now, id: &str, mut next: Transaction) {
        next.updated_ms = now.wall_ms;
        self.recovered.remove(id);
        self.records.push(self.record(id, &next));
        self.idle.used(id, now.wall_ms, next.state.is_idle());
        self.apply(now, id, next);
    }

    fn record(&self, id: &str, transaction: &Transaction) -> RawRecord {
        records::encode(id, Some(transaction), self.idle.origin(id))
    }

    fn apply(&mut self, now: Now, id: &str, next: Transaction) {
        if next.state == State::Ongoing {
            let passed_ms = now.wall_ms.saturating_sub(next.started_ms).max(0);
            let left_ms = i64::from(next.timeout_ms).saturating_sub(passed_ms).max(0);
            self.deadlines
                .entry(id.to_owned())
                .or_insert(now.mono + Duration::from_millis(left_ms as u64));
        } else if next.state.is_ending() {
            self.deadlines.remove(id);
            self.decided.push(id.to_owned());
        }
        let bytes = next.kept_bytes(id);
        let before = self.transactions.insert(id.to_owned(), next);
        self.kept
            .set_granted(self.kept.amount() + bytes - before.map_or(0, |it| it.kept_bytes(id)));
    }
}

/// With its entries among the idle ids, which have the name a second time.
pub(super) fn id_bytes(id: &str) -> usize {
    512 + 2 * id.len()
}

fn partition_bytes((topic, _): &TopicPartition) -> usize {
    96 + topic.len()
}

impl Transaction {
    /// An estimate of its memory.
    fn kept_bytes(&self, id: &str) -> usize {
        let partitions: usize = self.partitions.iter().map(partition_bytes).sum();
        id_bytes(id) + partitions + self.history.kept_bytes()
    }

    /// Of a decided transaction. If its decision allows a retry, it has raised the epoch.
    fn epoch_above_batches(&self) -> i16 {
        self.producer.epoch.saturating_add((!self.allows_retry).into())
    }

    /// The producer before the last change of the epoch.
    fn previous(&self) -> Option<Producer> {
        match self.producer.epoch {
            ..=0 => self.former_id.map(|id| Producer { id, epoch: EPOCH_MAX }),
            epoch => Some(Producer { epoch: epoch - 1, ..self.producer }),
        }
    }

    fn check(&self, producer: Producer) -> Result<(), TransactionError> {
        if producer == self.producer {
            Ok(())
        } else if producer.id == self.producer.id || Some(producer.id) == self.former_id {
            Err(TransactionError::Fenced)
        } else {
            Err(TransactionError::UnknownProducer)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Now = Now { mono: Instant::ZERO, wall_ms: 0 };
    const T: (&str, User) = ("t", User::ANONYMOUS);
    const LAST: Producer = Producer { id: 1, epoch: EPOCH_MAX };
    const NEXT: Producer = Producer { id: 2, epoch: 0 };

    fn at_the_last_epoch() -> Coordinator {
        let mut coordinator = Coordinator { spare_id: Some(1), ..Coordinator::default() };
        while coordinator.init(NOW, T, 1000, None).unwrap() != LAST {}
        coordinator
    }

    /// The coordinator after a fail-over, once it has written the missing markers.
    fn successor(before: &Coordinator) -> Coordinator {
        let (key, value) = before.records.last().unwrap();
        let (id, found) = records::decode(key, value.as_deref()).unwrap();
        let mut next = Coordinator::restore(NOW, [(id, found.unwrap())].into());
        assert_eq!(next.transactions, before.transactions);
        if next.decided.pop().is_some() {
            assert_eq!(next.transactions["t"].producer, Producer { id: 1, epoch: i16::MAX });
            assert_eq!(next.verify("t", NEXT, &[]), Err(TransactionError::Concurrent));
            next.complete(NOW, "t");
            return successor(&next);
        }
        next
    }

    #[test]
    fn a_commit_at_the_last_epoch_is_repeated_after_a_fail_over() {
        let mut first = at_the_last_epoch();
        first.add(NOW, ("t", LAST), &[], 1000).unwrap();
        let commit = |at: &mut Coordinator| at.end(NOW, ("t", LAST), Marker::Commit, true);
        assert_eq!(commit(&mut first), Err(TransactionError::Unavailable));
        first.spare_id = Some(2);
        assert_eq!(commit(&mut first), Ok(NEXT));
        assert_eq!(commit(&mut successor(&first)), Ok(NEXT));
    }

    #[test]
    fn a_producer_recovers_from_a_timeout_at_the_last_epoch() {
        let mut first = Coordinator { spare_id: Some(2), ..at_the_last_epoch() };
        first.add(NOW, ("t", LAST), &[], 1000).unwrap();
        first.time_out(Now { wall_ms: 3_600_000, ..NOW }).unwrap();
        assert!(first.decided.is_empty(), "only the wall clock has moved");
        first.time_out(Now { mono: NOW.mono + Duration::from_secs(1), ..NOW }).unwrap();
        assert_eq!(successor(&first).end(NOW, ("t", LAST), Marker::Abort, true), Ok(NEXT));
        assert_eq!(successor(&first).init(NOW, T, 1000, Some(LAST)), Ok(NEXT));
    }

    #[test]
    fn an_abort_of_an_ended_transaction_changes_nothing() {
        let mut coordinator = Coordinator { spare_id: Some(1), ..Coordinator::default() };
        let producer = coordinator.init(NOW, T, 1000, None).unwrap();
        coordinator.add(NOW, ("t", producer), &[], 1000).unwrap();
        coordinator.end(NOW, ("t", producer), Marker::Commit, false).unwrap();
        assert_eq!(coordinator.abort(NOW, "t", Some(0)), Err(TransactionError::InvalidState));
        coordinator.complete(NOW, "t");
        assert_eq!(coordinator.abort(NOW, "t", None), Err(TransactionError::InvalidState));
        coordinator.add(Now { wall_ms: 5, ..NOW }, ("t", producer), &[], 1000).unwrap();
        assert_eq!(coordinator.abort(NOW, "t", Some(0)), Err(TransactionError::InvalidState));
        assert_eq!(coordinator.verify("t", producer, &[]), Ok(()));
        assert_eq!(coordinator.abort(NOW, "t", Some(5)), Ok(()));
        assert_eq!(coordinator.transactions["t"].state, State::PrepareAbort);
    }

    #[test]
    fn only_idle_ids_expire() {
        let (mut idle, mut busy) = (at_the_last_epoch(), at_the_last_epoch());
        busy.add(NOW, ("t", LAST), &[], 1000).unwrap();
        idle.expire(Now { wall_ms: 9, ..NOW }, 10);
        assert_eq!(idle.transactions.len(), 1);
        [&mut idle, &mut busy].into_iter().for_each(|it| it.expire(Now { wall_ms: 10, ..NOW }, 10));
        assert_eq!(idle.records.last().unwrap().1, None);
        assert_eq!(idle.verify("t", LAST, &[]), Err(TransactionError::UnknownProducer));
        assert_eq!(busy.verify("t", LAST, &[]), Ok(()));
    }
}
