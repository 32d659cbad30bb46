//! A partition's side of transactions: which producers may write, markers, and what read_committed
//! consumers see (KIP-98, KIP-890).
//!
//! A batch may open a transaction only if the coordinator will end it with a marker. So the leader takes
//! a [`Ticket`], asks the coordinator, and then marks the producer as *verified*. Any marker of that producer
//! in between voids the ticket, and a later one ends that verification.

use std::collections::BTreeMap;

use coordinators::transactions::runtime::{Decision, MarkerError};
use coordinators::transactions::Producer;
use log::AbortedTransaction;
use net::builder::BatchBuilder;
use net::state_limits::{Claimant, Share};
use rt::{Instant, Mutation};
use wal::{Index, Term};

use super::doubts::Doubt;
use super::expiry::GRACE;
use super::producers::{BatchInfo, Kind};
use super::{AppendError, Partition, Wait};

/// For how many producers without state a leader remembers that they must begin with sequence 0.
const FROM_ZERO_MAX: usize = 1024;
/// The number of entries in `LeaderTransactionState::decided` that use as much memory as one producer, about 1 KiB.
const DECISIONS_PER_PRODUCER: usize = 16;

/// The end of the log before the coordinator was asked.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ticket {
    term: Term,
    index: Index,
    omitted: u64,
}

/// What a leader knows besides its log, by producer id. It is dropped when the term ends.
#[derive(Default)]
pub(super) struct LeaderTransactionState {
    /// The epoch in which a producer may open a transaction.
    verified: BTreeMap<i64, i16>,
    /// The epoch in which the first batch of a producer must have sequence 0.
    from_zero: BTreeMap<i64, i16>,
    /// The coordinator epoch and serial number of the last marker, and its time. An entry outlasts a
    /// producer that gives way early, since a late repetition would end that producer's next transaction.
    decided: BTreeMap<i64, ((i32, u64), Instant)>,
    /// When `decided` may be searched again for entries to forget.
    search_due: Option<Instant>,
    /// How many markers a mirror has not written. Each voids all tickets.
    omitted: u64,
    pub doubts: BTreeMap<i64, Doubt>,
}

impl Partition {
    /// The first offset that a read_committed consumer may not see.
    pub(crate) fn last_stable_offset(&self) -> i64 {
        if self.producers.committed_index() > self.committed_index {
            // After a start or a snapshot, the producers describe a later log than this one.
            return self.log_start().min(self.high_watermark());
        }
        let open = self
            .producers
            .first_open_offset()
            .filter(|_| !self.groups.is_mutated(Mutation::StableOffsetAhead));
        open.map_or(self.high_watermark(), |first| first.max(self.log_start()))
    }

    /// The aborted transactions among the records from `from` to `end`, which were read just now.
    /// Those that compaction has removed are left out: their markers may be gone too, and consumers
    /// would drop the later records of these producers.
    pub(crate) fn aborted_between(&self, from: i64, end: i64) -> Vec<AbortedTransaction> {
        self.producers.aborted_between(from.max(self.log.compacted().clean.0), end)
    }

    /// Frees the memory of aborted transactions whose records are gone.
    pub(crate) fn forget_aborted(&mut self) {
        self.producers.forget_aborted(self.local_log_start().max(self.log.compacted().clean.0));
        self.count_producers();
    }

    /// To be called when the producer states have changed.
    pub(super) fn count_producers(&mut self) {
        let forgotten = self.transaction_state.decided.len().saturating_sub(self.producers.len());
        // A former leader must not charge its last user for what another leader has verified.
        let set = if self.is_leader() { Share::set } else { Share::set_replicated };
        let producers = self.producers.len() + forgotten / DECISIONS_PER_PRODUCER;
        set(self.producers_share.get_mut(), producers);
        set(self.aborted_share.get_mut(), self.producers.aborted_count());
    }

    /// Frees the last decisions of forgotten producers, once no repetition is expected any more.
    pub(super) fn forget_decisions(&mut self, now: Instant) {
        let LeaderTransactionState { decided, search_due, .. } = &mut self.transaction_state;
        if decided.len() > self.producers.len() && *search_due <= Some(now) {
            // Ten searches for each entry, against keeping it a tenth longer.
            *search_due = Some(now + GRACE / 10);
            decided.retain(|id, (_, at)| now < *at + GRACE || self.producers.status(*id).is_some());
        }
        self.count_producers();
    }

    /// Whether the node has space for what this batch begins. Coordinators have their own limits.
    fn check_capacity(&self, info: &BatchInfo) -> Result<(), AppendError> {
        let status = self.producers.status(info.producer_id);
        let begins =
            info.kind == Kind::Transactional && status.is_none_or(|it| it.open_since.is_none());
        // Its transaction would leave a marker here in any case.
        let claimant = if begins { Claimant::Known } else { Claimant::New };
        if self.identity.is_internal() || status.is_some() && !begins {
            return Ok(());
        }
        let (mut producers, mut aborted) =
            (self.producers_share.borrow_mut(), self.aborted_share.borrow_mut());
        let holder = producers.state_limit().holders().of_producer(info.producer_id);
        if status.is_none() && !producers.state_limit().admits_for(1, claimant, holder.as_ref()) {
            return Err(AppendError::NodeHasTooManyProducers);
        }
        if begins && !aborted.state_limit().admits_for(1, Claimant::New, holder.as_ref()) {
            return Err(AppendError::TooManyAborted);
        }
        holder.iter().for_each(|holder| producers.grow_for(holder));
        holder.iter().filter(|_| begins).for_each(|holder| aborted.grow_for(holder));
        Ok(())
    }

    /// Waits until the last stable offset exceeds `offset`.
    pub(crate) fn wait_for_stable(&mut self, offset: i64) -> Wait {
        self.waiters.wait_for_stable(offset, self.last_stable_offset(), self.deleted)
    }

    /// `None` if the producer may write to its transaction without a request to the coordinator.
    pub(crate) fn ticket(&self, producer: Producer) -> Result<Option<Ticket>, AppendError> {
        let (term, status) = (self.check_open()?, self.producers.status(producer.id));
        if let Some(link) = &self.config.link {
            return Err(AppendError::Mirror(link.clone()));
        }
        if status.is_some_and(|status| producer.epoch < status.epoch) {
            return Err(AppendError::FencedProducer);
        }
        let is_open =
            status.is_some_and(|it| it.open_since.is_some() && it.epoch == producer.epoch);
        let is_verified =
            self.transaction_state.verified.get(&producer.id) == Some(&producer.epoch);
        let may_write = (is_open || is_verified) && !self.may_lack_marker_of(producer.id);
        let omitted = self.transaction_state.omitted;
        Ok((!may_write).then(|| Ticket { term, index: self.producers.last_index(), omitted }))
    }

    /// The coordinator has confirmed that this partition is in the producer's transaction. Nothing
    /// happens if the ticket is void.
    pub(crate) fn mark_verified(&mut self, producer: Producer, ticket: Ticket) {
        if self.check_open() == Ok(ticket.term)
            && ticket.omitted == self.transaction_state.omitted
            && !self.producers.has_changed_since(producer.id, ticket.index)
        {
            match self.producers.status(producer.id) {
                // The coordinator admits a new epoch only when it has no marker left to send.
                Some(it) if it.open_since.is_some() && it.epoch < producer.epoch => {
                    self.note_missing_marker(producer.id)
                }
                _ => _ = self.transaction_state.verified.insert(producer.id, producer.epoch),
            }
        }
    }

    /// The first batch of a producer that is new here must have sequence 0.
    pub(crate) fn expect_sequence_zero(&mut self, producer: Producer) {
        let from_zero = &mut self.transaction_state.from_zero;
        if from_zero.len() >= FROM_ZERO_MAX {
            from_zero.pop_first();
        }
        from_zero.insert(producer.id, producer.epoch);
    }

    /// Checks a new batch against its producer's transaction.
    pub(super) fn check_transaction(&self, info: &BatchInfo) -> Result<(), AppendError> {
        let (id, epoch) = (info.producer_id, info.epoch);
        let from_zero = || self.transaction_state.from_zero.get(&id) == Some(&epoch);
        match (info.kind, self.producers.status(id)) {
            (Kind::Marker(..), _) => Ok(()),
            (_, None) if self.producers.is_full() => Err(AppendError::TooManyProducers),
            (_, None) if info.first_sequence > 0 && from_zero() => {
                Err(AppendError::OutOfOrderSequence)
            }
            (Kind::Plain, Some(status)) if status.open_since.is_some() => {
                Err(AppendError::TransactionIsOpen)
            }
            (Kind::Transactional, _) if self.ticket(Producer { id, epoch })?.is_some() => {
                Err(AppendError::NotInTransaction)
            }
            _ => self.check_capacity(info),
        }
    }

    /// Appends a marker; false if the log has it already. The outcome rests on uncommitted entries,
    /// so the caller must wait for [`Partition::wait_for_producers`].
    pub(crate) fn append_marker(
        &mut self,
        decision: Decision,
        now_ms: i64,
    ) -> Result<bool, MarkerError> {
        let Decision { producer, marker, coordinator_epoch, serial } = decision;
        self.check_open().map_err(|_| MarkerError::Unavailable)?;
        match self.producers.status(producer.id) {
            // A transaction may have added a mirror, but has written nothing to it. Its coordinator must not wait.
            known
                if self.config.link.is_some() && known.is_none_or(|it| it.open_since.is_none()) =>
            {
                self.transaction_state.verified.remove(&producer.id);
                self.transaction_state.omitted += 1;
                return Ok(false);
            }
            Some(known) if producer.epoch < known.epoch => return Err(MarkerError::ProducerFenced),
            Some(known) if coordinator_epoch < known.coordinator_epoch => {
                return Err(MarkerError::CoordinatorFenced(known.coordinator_epoch))
            }
            _ => {}
        }
        if serial > 0 && self.may_lack_marker_of(producer.id) {
            return Err(MarkerError::Unavailable);
        }
        // Before KIP-890 the next transaction has the same epoch, and a late repetition would end it.
        let last = self.transaction_state.decided.get(&producer.id).map(|(decision, _)| *decision);
        if serial > 0 && last >= Some((coordinator_epoch, serial)) {
            return Ok(false);
        }
        let batch =
            BatchBuilder::marker(marker, producer.id, producer.epoch, coordinator_epoch, now_ms);
        self.append_of_client(&batch.expect("a marker has one short record"))
            .map_err(|_| MarkerError::Unavailable)?;
        let LeaderTransactionState { verified, from_zero, decided, doubts, .. } =
            &mut self.transaction_state;
        doubts.remove(&producer.id);
        verified.remove(&producer.id);
        from_zero.remove(&producer.id);
        let now = self.groups.shard().now();
        decided.extend((serial > 0).then_some((producer.id, ((coordinator_epoch, serial), now))));
        Ok(true)
    }

    /// Waits until all batches and markers of producers are committed that the log has now.
    pub(crate) fn wait_for_producers(&mut self) -> Wait {
        self.wait_for_commit(self.producers.last_index())
    }
}
