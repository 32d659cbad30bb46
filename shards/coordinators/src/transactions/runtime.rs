//! The transaction coordinators of one shard: loading, requests, timers and markers.
//!
//! Every response waits until the state on which it rests is committed. A response without a record of
//! its own also waits until a majority has confirmed the leader: a replaced coordinator could end a
//! producer with a wrong error, or admit a write to a transaction that has ended.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use net::builder::Marker;
use net::state_limits::StateLimits;
use net::LocalFuture;
use rt::{Instant, Mutation, Notify, Shard};

use super::coordinator::Coordinator;
use super::idle::{Expired, NodeIds, User};
use super::outcomes::{Fate, Inquiry, LogPosition};
use super::pause::Pause;
use super::{
    records, Producer, State, TopicPartition, Transaction, TransactionError, TRANSACTIONS_TOPIC,
};
use crate::journal::{read_all, CoordinatorLog, Journal};
use crate::led::{Absent, Led, Running};
use crate::{follows_recovery, Now};

#[cfg(test)]
mod tests;

/// How long a request waits for the markers of the previous transaction, by default. They usually take a
/// millisecond, and a client that is refused pauses for 20 to 100.
const MARKERS_WAIT: Duration = Duration::from_millis(100);
/// The first and the longest pause before a marker is sent again.
const MARKER_RETRY: Duration = Duration::from_millis(10);
const MARKER_RETRY_MAX: Duration = Duration::from_millis(250);

/// The broker's settings for transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransactionsConfig {
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`
    pub timeout_check: Duration,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`
    pub expiry_check: Duration,
    /// `transactional.id.expiration.ms`
    pub expiration_ms: i64,
}

/// How a transaction ends: the contents of its markers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Decision {
    pub producer: Producer,
    pub marker: Marker,
    /// The leader epoch of the coordinator's partition.
    pub coordinator_epoch: i32,
    /// Rises with each decision, so that a partition recognises a late repetition. Its high bits repeat
    /// the epoch, since an operator's marker can force another one on the field above. 0 if no coordinator has sent it.
    pub serial: u64,
}

/// Why a partition has not written a marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MarkerError {
    /// It may or may not be written. The same marker can be sent again.
    Unavailable,
    /// The partition has a higher epoch of the producer, so the transaction is not open there.
    ProducerFenced,
    /// The partition has a marker of this producer with this higher coordinator epoch.
    CoordinatorFenced(i32),
}

/// The rest of the cluster, as a coordinator needs it.
pub trait Cluster {
    /// A producer id that was never used; `None` if there is none at the moment.
    fn producer_id(&self) -> LocalFuture<Option<i64>>;

    /// Whether the coordinator of this partition of `__transaction_state` may now commit a transaction in `partitions`.
    fn may_commit(&self, coordinator: i32, partitions: &BTreeSet<TopicPartition>) -> bool;

    /// Makes one attempt. Succeeds when the marker is committed, or if the topic is deleted. The partition
    /// may report where the transaction began in its log.
    ///
    /// Nothing is sent before the future is polled. The marker has an effect only on the topic and
    /// in the leader epoch that the partition has had at this call.
    fn write_marker(
        &self,
        partition: &TopicPartition,
        decision: Decision,
    ) -> LocalFuture<Result<Option<LogPosition>, MarkerError>>;
}

/// A request that partitions belong to a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Addition {
    pub id: String,
    pub producer: Producer,
    pub partitions: Vec<TopicPartition>,
    /// They are not added; they must have been added before.
    pub verify_only: bool,
}

/// All transaction coordinators of a shard. `partition` is always a number in `__transaction_state`.
pub struct Transactions {
    shard: Shard,
    config: Rc<Cell<TransactionsConfig>>,
    markers_wait: Duration,
    led: Rc<Led<PartitionTransactions>>,
    /// Of the last decision. It outlives a coordinator that is loaded again in the same epoch.
    serial: Rc<Cell<u64>>,
    pause: Rc<Pause>,
}

impl From<Absent> for TransactionError {
    fn from(absent: Absent) -> TransactionError {
        match absent {
            Absent::NotLeader => TransactionError::NotCoordinator,
            Absent::Loading => TransactionError::Loading,
        }
    }
}

impl Transactions {
    pub fn new(shard: &Shard, config: TransactionsConfig) -> Transactions {
        let pause = Rc::new(Pause::new(shard));
        Transactions {
            shard: shard.clone(),
            config: Rc::new(Cell::new(config)),
            markers_wait: MARKERS_WAIT,
            led: Led::new(shard),
            serial: Rc::default(),
            pause,
        }
    }

    /// It applies from the next check on.
    pub fn set_config(&self, config: TransactionsConfig) {
        self.config.set(config);
    }

    /// Sets how long a request waits for the markers of the previous transaction. They take up to three round trips.
    pub fn with_markers_wait(self, markers_wait: Duration) -> Transactions {
        Transactions { markers_wait, ..self }
    }

    /// This shard leads the partition in this leader epoch, and knows its high watermark.
    pub fn lead(
        &self,
        partition: i32,
        epoch: i32,
        log: Rc<dyn CoordinatorLog>,
        cluster: Rc<dyn Cluster>,
    ) {
        let (shard, config, serial) =
            (self.shard.clone(), self.config.clone(), self.serial.clone());
        let (pause, markers_wait) = (self.pause.clone(), self.markers_wait);
        self.led.lead(partition, log, async move |journal| {
            let coordinator = RefCell::new(load(&shard, journal.log(), epoch).await?);
            let running = Rc::new(PartitionTransactions {
                shard: shard.clone(),
                epoch,
                journal,
                coordinator,
                cluster: cluster.clone(),
                serial: serial.clone(),
                completed: Notify::new(),
                markers_wait,
                pause: pause.clone(),
                committing: RefCell::default(),
            });
            running.settle();
            shard.spawn(running.clone().keep_time(config.clone())).detach();
            Ok(running)
        });
    }

    /// This shard does not lead the partition any more.
    pub fn cease(&self, partition: i32) {
        self.led.cease(partition);
    }

    /// No transaction of this shard commits until [`Transactions::resume`], or until this time. Waits for the markers of
    /// earlier commits, unless they have taken longer than `timeout`. Returns the partitions whose coordinators have
    /// all markers, each with its leader epoch.
    pub async fn pause(&self, until: Instant, timeout: Duration) -> Vec<(i32, i32)> {
        self.pause.begin(until);
        let mut settled = Vec::new();
        for partition in self.led.partitions() {
            let Ok(running) = self.led.find(partition) else { continue };
            let limit = || {
                running.committing.borrow().values().min().map(|since| until.min(*since + timeout))
            };
            while let Some(limit) = limit().filter(|limit| self.shard.now() < *limit) {
                rt::either(running.completed.notified(), self.shard.sleep_until(limit)).await;
            }
            if limit().is_none() && !running.journal.has_ended() {
                settled.push((partition, running.epoch));
            }
        }
        settled
    }

    /// Returns whether the pause has lasted until now.
    pub fn resume(&self) -> bool {
        self.pause.end()
    }

    /// InitProducerId. `expected` is the producer that the client has, if any.
    /// The id comes with the principal for which it counts.
    pub async fn init(
        &self,
        partition: i32,
        (id, principal): (&str, &str),
        timeout_ms: i32,
        expected: Option<Producer>,
    ) -> Result<Producer, TransactionError> {
        let (running, user) = (self.led.wait_for(partition).await?, User::named(principal));
        running
            .request(id, |coordinator, now| coordinator.init(now, (id, user), timeout_ms, expected))
            .await
    }

    /// Of the whole node.
    pub fn expired(&self) -> Expired {
        NodeIds::of(&self.shard).expired()
    }

    /// AddPartitionsToTxn and AddOffsetsToTxn.
    pub async fn add(&self, partition: i32, addition: Addition) -> Result<(), TransactionError> {
        self.led.wait_for(partition).await?.add(&addition, true).await
    }

    /// The first write to a partition.
    pub async fn add_or_verify(
        &self,
        partition: i32,
        addition: Addition,
    ) -> Result<(), TransactionError> {
        self.led.wait_for(partition).await?.add(&addition, false).await
    }

    /// The fate of each transaction, in the same order.
    pub async fn inquire(
        &self,
        partition: i32,
        inquiries: &[Inquiry],
    ) -> Result<Vec<Fate>, TransactionError> {
        let running = self.led.wait_for(partition).await?;
        // No id is empty, so the request waits for no markers. They may be waiting for its response.
        running.request("", |coordinator, now| coordinator.inquire(now, inquiries)).await
    }

    /// EndTxn; `bumps` from version 5 on. Resolves when the decision is committed, with the producer of
    /// the next transaction. The markers follow.
    pub async fn end(
        &self,
        partition: i32,
        (id, producer): (&str, Producer),
        marker: Marker,
        bumps: bool,
    ) -> Result<Producer, TransactionError> {
        let running = self.led.wait_for(partition).await?;
        let producer = running.as_seen(id, producer);
        let event = |coordinator: &mut Coordinator, now| {
            let ongoing =
                coordinator.transactions().get(id).filter(|it| it.state == State::Ongoing);
            let must_wait =
                |it: &Transaction| !running.cluster.may_commit(partition, &it.partitions);
            if marker == Marker::Commit && ongoing.is_some_and(must_wait) {
                return Err(TransactionError::Concurrent);
            }
            coordinator.end(now, (id, producer), marker, bumps)
        };
        running.request_that(marker == Marker::Commit, id, event).await
    }

    /// An operator's abort of the open transaction, if it began at `started_ms`. Resolves when the
    /// decision is committed. The markers follow.
    pub async fn abort(
        &self,
        partition: i32,
        id: &str,
        started_ms: Option<i64>,
    ) -> Result<(), TransactionError> {
        let running = self.led.wait_for(partition).await?;
        running.request(id, |coordinator, now| coordinator.abort(now, id, started_ms)).await
    }

    /// `None` if the id is unknown.
    pub async fn describe(
        &self,
        partition: i32,
        id: &str,
    ) -> Result<Option<Transaction>, TransactionError> {
        let running = self.led.wait_for(partition).await?;
        running.request(id, |coordinator, _| Ok(coordinator.transactions().get(id).cloned())).await
    }

    /// Collects something of each transactional id of this shard.
    pub fn list<T>(
        &self,
        select: impl Fn(&str, &Transaction) -> Option<T>,
    ) -> Result<Vec<T>, TransactionError> {
        let mut all = Vec::new();
        for partition in self.led.partitions() {
            let running = self.led.find(partition)?;
            let coordinator = running.coordinator.borrow();
            all.extend(
                coordinator.transactions().iter().filter_map(|(id, known)| select(id, known)),
            );
        }
        Ok(all)
    }
}

async fn load(shard: &Shard, log: &dyn CoordinatorLog, epoch: i32) -> Result<Coordinator, String> {
    let mut transactions = BTreeMap::new();
    let mut recovered = BTreeSet::new();
    let reading = read_all(shard, log, |batch, record| {
        match records::decode(record.key.unwrap_or_default(), record.value) {
            _ if batch.header.is_control() => {}
            Ok((id, Some(found))) => {
                let is_ongoing = found.0.state == State::Ongoing;
                match is_ongoing && follows_recovery(batch.header.partition_leader_epoch, epoch) {
                    true => recovered.insert(id.clone()),
                    false => recovered.remove(&id),
                };
                transactions.insert(id, found);
            }
            Ok((id, None)) => {
                recovered.remove(&id);
                transactions.remove(&id);
            }
            Err(error) => {
                tracing::error!(record.offset, "skipped a record of {TRANSACTIONS_TOPIC}: {error}")
            }
        }
    });
    reading.await?;
    let mut coordinator = Coordinator::restore(Now::on(shard), transactions);
    coordinator.recovered = recovered;
    coordinator.count_in(&StateLimits::of(shard).transactions);
    if !shard.is_mutated(Mutation::KeepEndedIds) {
        coordinator.join_eviction(NodeIds::of(shard));
    }
    Ok(coordinator)
}

/// The coordinator of one partition. Its tasks end when they see that the journal has ended.
struct PartitionTransactions {
    shard: Shard,
    epoch: i32,
    journal: Journal,
    coordinator: RefCell<Coordinator>,
    cluster: Rc<dyn Cluster>,
    serial: Rc<Cell<u64>>,
    /// A transaction has got all its markers.
    completed: Notify,
    markers_wait: Duration,
    pause: Rc<Pause>,
    /// The ids whose commits lack markers, and since when.
    committing: RefCell<BTreeMap<String, Instant>>,
}

impl Running for PartitionTransactions {
    const TOPIC: &'static str = TRANSACTIONS_TOPIC;

    fn journal(&self) -> &Journal {
        &self.journal
    }

    fn end(&self) {
        self.journal.end();
        self.coordinator.borrow_mut().retire();
    }
}

impl PartitionTransactions {
    /// `is_explicit`: the client has asked for it in a request of its own, as before KIP-890.
    async fn add(
        self: &Rc<Self>,
        addition: &Addition,
        is_explicit: bool,
    ) -> Result<(), TransactionError> {
        let Addition { id, producer, partitions, verify_only } = addition;
        let producer = self.as_seen(id, *producer);
        let max_bytes = self.journal.batch_max_bytes();
        let event = |coordinator: &mut Coordinator, now| {
            if *verify_only {
                return coordinator.verify(id, producer, partitions);
            }
            if is_explicit {
                coordinator.check_not_recovered(now, id, producer)?;
            }
            coordinator.add(now, (id, producer), partitions, max_bytes)
        };
        self.request(id, event).await
    }

    async fn request<T>(
        self: &Rc<Self>,
        id: &str,
        event: impl Fn(&mut Coordinator, Now) -> Result<T, TransactionError>,
    ) -> Result<T, TransactionError> {
        self.request_that(false, id, event).await
    }

    async fn request_that<T>(
        self: &Rc<Self>,
        commits: bool,
        id: &str,
        event: impl Fn(&mut Coordinator, Now) -> Result<T, TransactionError>,
    ) -> Result<T, TransactionError> {
        if self.journal.is_behind() {
            return Err(TransactionError::Unavailable);
        }
        let until = self.shard.now() + self.markers_wait;
        let is_ending = || {
            self.coordinator.borrow().transactions().get(id).is_some_and(|it| it.state.is_ending())
        };
        while is_ending() && self.shard.now() < until {
            rt::either(self.completed.notified(), self.shard.sleep_until(until)).await;
        }
        let (outcome, has_written) = self.event(commits, event).await;
        match self.journal.committed().await
            && (has_written || self.journal.log().is_leader().await)
        {
            true => outcome,
            false => Err(TransactionError::NotCoordinator),
        }
    }

    /// Returns the outcome, and whether the event has written a record.
    async fn event<T>(
        self: &Rc<Self>,
        commits: bool,
        event: impl Fn(&mut Coordinator, Now) -> Result<T, TransactionError>,
    ) -> (Result<T, TransactionError>, bool) {
        loop {
            if commits && !self.shard.is_mutated(Mutation::CommitDuringSnapshot) {
                self.pause.wait().await;
            }
            let outcome = event(&mut self.coordinator.borrow_mut(), Now::on(&self.shard));
            let has_written = self.settle();
            self.evict_idle_ids();
            if !matches!(outcome, Err(TransactionError::Unavailable)) {
                return (outcome, has_written);
            }
            let Some(id) = self.cluster.producer_id().await else { return (outcome, has_written) };
            self.coordinator.borrow_mut().spare_id = Some(id);
        }
    }

    /// Expires some ids if the node is near its limit. Returns whether more are waiting.
    fn evict_idle_ids(self: &Rc<Self>) -> bool {
        let has_more = self.coordinator.borrow_mut().evict_idle_ids(Now::on(&self.shard));
        self.settle();
        has_more
    }

    /// Carries out the actions of an event. Returns whether there were records.
    fn settle(self: &Rc<Self>) -> bool {
        let mut coordinator = self.coordinator.borrow_mut();
        let has_records = !coordinator.records.is_empty();
        self.journal.push(std::mem::take(&mut coordinator.records));
        // Clients wait for each record in turn, so none waits for a batch. The journal's task handles errors.
        let _ = self.journal.flush();
        for id in std::mem::take(&mut coordinator.decided) {
            if coordinator.transactions()[&id].state == State::PrepareCommit {
                self.committing.borrow_mut().insert(id.clone(), self.shard.now());
            }
            self.shard.spawn(self.clone().write_markers(id, has_records)).detach();
        }
        has_records
    }

    /// `is_new`: the decision was appended just now, and not found in the log.
    async fn write_markers(self: Rc<Self>, id: String, is_new: bool) {
        let Transaction { producer, state, partitions, .. } =
            self.coordinator.borrow().transactions()[&id].clone();
        let marker = if state == State::PrepareCommit { Marker::Commit } else { Marker::Abort };
        self.serial.set(self.serial.get() + 1);
        let serial = (self.epoch as u64) << 40 | self.serial.get();
        let decision = Decision { producer, marker, coordinator_epoch: self.epoch, serial };
        rt::join_all(
            partitions.iter().map(|partition| self.write_marker(&id, partition, decision, is_new)),
        )
        .await;
        if !self.journal.has_ended() {
            self.committing.borrow_mut().remove(&id);
            self.coordinator.borrow_mut().complete(Now::on(&self.shard), &id);
            self.settle();
            self.completed.notify_all();
        }
    }

    /// Tries until the partition has its marker, or until this coordinator ends.
    ///
    /// A later coordinator may have completed the transaction, and the marker would end the next
    /// one. So each attempt is addressed first, and is sent only if this coordinator leads after
    /// that. Then the later one writes to the same leader, which recognises the repetition, or the
    /// attempt has no effect.
    async fn write_marker(
        &self,
        id: &str,
        partition: &TopicPartition,
        mut decision: Decision,
        mut is_new: bool,
    ) {
        let mut pause = MARKER_RETRY;
        while !self.journal.has_ended() {
            let attempt = self.cluster.write_marker(partition, decision);
            let leads = match std::mem::take(&mut is_new) {
                true if self.shard.is_mutated(Mutation::MarkerBeforeDecision) => true,
                // The commit of the decision confirms the leader too.
                true => self.journal.committed().await,
                false => self.journal.log().is_leader().await,
            };
            match if leads { attempt.await } else { Err(MarkerError::Unavailable) } {
                Ok(start) => return self.coordinator.borrow_mut().marked(id, partition, start),
                Err(MarkerError::ProducerFenced) => {
                    return self.coordinator.borrow_mut().marked(id, partition, None)
                }
                // If the next attempt is sent, there is no later coordinator: an operator has
                // written that marker.
                Err(MarkerError::CoordinatorFenced(epoch)) => decision.coordinator_epoch = epoch,
                Err(MarkerError::Unavailable) => {}
            }
            self.shard.sleep(pause).await;
            pause = (pause * 2).min(MARKER_RETRY_MAX);
        }
    }

    async fn keep_time(self: Rc<Self>, config: Rc<Cell<TransactionsConfig>>) {
        let mut expiry_due = self.shard.now() + config.get().expiry_check;
        while !self.journal.has_ended() {
            // After an error the next check tries again.
            let _ = self.event(false, Coordinator::time_out).await;
            while self.evict_idle_ids() {
                self.shard.yield_now().await;
            }
            let config = config.get();
            let (now, log) = (Now::on(&self.shard), self.journal.log());
            if now.mono >= expiry_due && log.has_space() && log.trusts_clock() {
                expiry_due = now.mono + config.expiry_check;
                self.coordinator.borrow_mut().expire(now, config.expiration_ms);
                self.settle();
            }
            self.shard.sleep(config.timeout_check.min(config.expiry_check)).await;
        }
    }

    /// The producer of a request. The simulator can make a fenced one pass for the current one.
    fn as_seen(&self, id: &str, producer: Producer) -> Producer {
        if !self.shard.is_mutated(Mutation::AcceptFencedEpoch) {
            return producer;
        }
        self.coordinator.borrow().transactions().get(id).map_or(producer, |known| known.producer)
    }
}
