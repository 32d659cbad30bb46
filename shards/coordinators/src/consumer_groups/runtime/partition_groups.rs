//! The groups of one partition of `__consumer_offsets` that this shard leads: the coordinator, its
//! timers, and its journal.
//!
//! Two tasks run until it ends: one for the timers, one that removes the offsets of deleted topics.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use net::builder::BatchBuilder;
use rt::local::{oneshot, Notify};
use rt::{Instant, Mutation, Shard};

use crate::consumer_groups::coordinator::{Coordinator, GroupsConfig};
use crate::consumer_groups::readers::ANY_TOPIC;
use crate::consumer_groups::records::Record;
use crate::consumer_groups::types::*;
use crate::consumer_groups::OFFSETS_TOPIC;
use crate::journal::{Journal, BUSY_RETRY};
use crate::led::Running;
use crate::transactions::Producer;

/// The pause before offsets are checked for expiry again if the log was full.
const RETENTION_RETRY: Duration = Duration::from_secs(5);
/// Groups that are searched for offsets of deleted topics before other tasks run.
const SEARCH_STEP_GROUPS: usize = 256;

pub(super) struct PartitionGroups {
    shard: Shard,
    pub(super) journal: Journal,
    topics: Rc<TopicIds>,
    coordinator: RefCell<Coordinator>,
    /// The requests that wait in the coordinator.
    joins: RefCell<BTreeMap<Token, oneshot::Sender<JoinResponse>>>,
    syncs: RefCell<BTreeMap<Token, oneshot::Sender<SyncResponse>>>,
    next_token: Cell<u64>,

    alarm_moved: Notify,
    topics_deleted: Notify,
    /// The groups that may have offsets of deleted topics.
    unsearched: RefCell<BTreeSet<Rc<str>>>,
    /// When the timer task wakes up.
    armed: Cell<Instant>,
    retention_due: Cell<Instant>,
    retention_interval: Cell<Duration>,
}

impl Running for PartitionGroups {
    const TOPIC: &'static str = OFFSETS_TOPIC;

    fn journal(&self) -> &Journal {
        &self.journal
    }

    /// Waiting requests get a response with NOT_COORDINATOR, because their senders are dropped.
    fn end(&self) {
        self.journal.end();
        self.joins.take();
        self.syncs.take();
        self.alarm_moved.notify_one();
        self.topics_deleted.notify_one();
    }
}

impl PartitionGroups {
    pub(super) fn start(
        shard: &Shard,
        journal: Journal,
        topics: Rc<TopicIds>,
        coordinator: Coordinator,
    ) -> Rc<PartitionGroups> {
        let groups = Rc::new(PartitionGroups {
            shard: shard.clone(),
            journal,
            topics,
            coordinator: RefCell::new(coordinator),
            joins: RefCell::default(),
            syncs: RefCell::default(),
            next_token: Cell::new(0),

            alarm_moved: Notify::new(),
            topics_deleted: Notify::new(),
            unsearched: RefCell::default(),
            armed: Cell::new(Instant::FAR),
            retention_due: Cell::new(Instant::FAR),
            retention_interval: Cell::new(Duration::MAX),
        });
        // Loading may have produced records.
        groups.settle();
        let (clock, cleaner) = (groups.clone(), groups.clone());
        shard.spawn(async move { clock.keep_time().await }).detach();
        shard.spawn(async move { cleaner.forget_deleted_topics().await }).detach();
        groups
    }

    pub(super) fn set_config(&self, config: GroupsConfig) {
        let interval = config.retention_check_interval;
        if self.retention_interval.replace(interval) != interval {
            self.retention_due.set(self.shard.now() + interval);
        }
        self.coordinator.borrow_mut().set_config(config);
        self.alarm_moved.notify_one();
    }

    pub(super) fn set_actor(&self, actor: Option<net::holders::Holder>) {
        self.coordinator.borrow_mut().actor = actor;
    }

    pub(super) fn look<T>(&self, getter: impl FnOnce(&Coordinator) -> T) -> T {
        getter(&self.coordinator.borrow())
    }

    pub(super) fn sizes(&self) -> (usize, usize) {
        self.coordinator.borrow().sizes()
    }

    pub(super) fn committed(&self, at_most: usize) -> (Vec<Committed>, usize) {
        self.coordinator.borrow().committed(at_most)
    }

    /// Returns an outcome when its records are committed. Some errors end a client for good, so a
    /// leader that may have been replaced returns none of its own.
    pub(super) async fn confirmed<T, E: From<GroupError>>(
        &self,
        outcome: Result<T, E>,
    ) -> Result<T, E> {
        match self.journal.committed().await
            && (outcome.is_ok() || self.journal.log().is_leader().await)
        {
            true => outcome,
            false => Err(GroupError::NotCoordinator.into()),
        }
    }

    /// Appends the offsets of a transaction. The partition may refuse the producer, so here the state
    /// changes after the append.
    pub(super) fn append_offsets(
        &self,
        producer: Producer,
        request: Commit,
    ) -> Result<Vec<Result<(), GroupError>>, GroupError> {
        self.journal.flush()?;
        let (now, mut coordinator) = (Now::on(&self.shard), self.coordinator_mut());
        let checked = coordinator.check_pending(now, &*self.topics, request)?;
        let mut builder =
            BatchBuilder::new().producer(producer.id, producer.epoch, 0).transactional();
        for (key, value) in checked.iter().flatten().map(Record::encode) {
            builder.push(now.wall_ms, Some(&key), value.as_deref(), &[]);
        }
        if builder.size_bytes() > self.journal.batch_max_bytes() {
            return Err(GroupError::CommitTooLarge);
        }
        if let Ok(batch) = builder.build() {
            self.journal.appended(self.journal.log().append(batch)?);
        }
        let mut add = |record| coordinator.add_pending(producer.id, record);
        let outcomes = checked.into_iter().map(|record| record.map(&mut add)).collect();
        coordinator.count();
        Ok(outcomes)
    }

    pub(super) fn topics_deleted(&self) {
        self.unsearched.borrow_mut().extend(self.coordinator.borrow().groups.keys().cloned());
        self.topics_deleted.notify_one();
    }

    pub(super) fn named_topics_deleted(&self, names: &[&str]) {
        let readers = &self.coordinator.borrow().readers;
        let groups = names.iter().chain([&ANY_TOPIC]).flat_map(|name| readers.of(name));
        self.unsearched.borrow_mut().extend(groups);
        self.topics_deleted.notify_one();
    }

    /// Handles an event, and returns its outcome once all records that it wrote are committed.
    pub(super) async fn event<T>(
        &self,
        event: impl FnOnce(&mut Coordinator, Now) -> T,
    ) -> Result<T, GroupError> {
        let outcome = self.event_now(event);
        self.journal.committed().await.then_some(outcome).ok_or(GroupError::NotCoordinator)
    }

    /// Handles an event without waiting for the log. No client may be told its outcome yet.
    pub(super) fn event_now<T>(&self, event: impl FnOnce(&mut Coordinator, Now) -> T) -> T {
        let now = Now::on(&self.shard);
        let outcome = event(&mut self.coordinator_mut(), now);
        self.settle();
        outcome
    }

    pub(super) async fn join(&self, request: Join) -> Result<JoinResponse, GroupError> {
        let (sender, receiver) = rt::oneshot();
        let token = self.new_token()?;
        self.joins.borrow_mut().insert(token, sender);
        let now = Now::on(&self.shard);
        self.coordinator_mut().join(now, token, request);
        self.settle();
        receiver.await.map_err(|_| GroupError::NotCoordinator)
    }

    pub(super) async fn sync(&self, request: Sync) -> Result<SyncResponse, GroupError> {
        let (sender, receiver) = rt::oneshot();
        let token = self.new_token()?;
        self.syncs.borrow_mut().insert(token, sender);
        let now = Now::on(&self.shard);
        self.coordinator_mut().sync(now, token, request);
        self.settle();
        receiver.await.map_err(|_| GroupError::NotCoordinator)
    }

    /// The coordinator for an event that may write records. The longest batch is updated first,
    /// since it depends on a setting of the topic.
    pub(super) fn coordinator_mut(&self) -> RefMut<'_, Coordinator> {
        let mut coordinator = self.coordinator.borrow_mut();
        coordinator.set_batch_max_bytes(self.journal.batch_max_bytes());
        coordinator
    }

    fn new_token(&self) -> Result<Token, GroupError> {
        if self.journal.has_ended() {
            return Err(GroupError::NotCoordinator);
        }
        let token = self.next_token.get();
        self.next_token.set(token + 1);
        Ok(Token(token))
    }

    /// Queues the records and responses that the coordinator has produced.
    fn settle(&self) {
        if self.journal.has_ended() {
            return;
        }
        if !self.shard.is_mutated(Mutation::KeepEndedIds) {
            self.coordinator.borrow_mut().evict_empty_groups(Now::on(&self.shard));
        }
        let output = self.coordinator.borrow_mut().take_output();
        let encoded = self.coordinator.borrow_mut().take_encoded();
        self.journal.push(output.records.iter().map(Record::encode).chain(encoded).collect());
        for response in output.responses {
            match response {
                Response::Join(token, response) => {
                    self.deliver(self.joins.borrow_mut().remove(&token), response)
                }
                Response::Sync(token, response) => {
                    self.deliver(self.syncs.borrow_mut().remove(&token), response)
                }
            }
        }
        let next = self.coordinator.borrow().next_alarm();
        if next.is_some_and(|next| next < self.armed.get()) {
            self.alarm_moved.notify_one();
        }
    }

    /// Sends a response when its records are committed. The connection may be closed by then.
    fn deliver<T: 'static>(&self, waiting: Option<oneshot::Sender<T>>, response: T) {
        if let Some(waiting) = waiting {
            self.journal.then(|| drop(waiting.send(response)));
        }
    }

    /// The timer task: sessions, rebalances, retention.
    async fn keep_time(&self) {
        while !self.journal.has_ended() {
            let alarm = self.coordinator.borrow().next_alarm().unwrap_or(Instant::FAR);
            let due = alarm.min(self.retention_due.get());
            self.armed.set(due);
            rt::either(self.shard.sleep_until(due), self.alarm_moved.notified()).await;
            if self.journal.has_ended() {
                return;
            }
            let now = Now::on(&self.shard);
            self.coordinator_mut().tick(now);
            if self.retention_due.get() <= now.mono {
                let may_delete =
                    self.journal.log().has_space() && self.journal.log().trusts_clock();
                let wait = if may_delete { self.retention_interval.get() } else { RETENTION_RETRY };
                self.retention_due.set(now.mono + wait);
                if may_delete {
                    self.coordinator.borrow_mut().expire_offsets(now);
                }
            }
            self.settle();
        }
    }

    /// Removes the offsets of deleted topics, beginning with topics that were deleted before this
    /// coordinator was loaded. Nothing waits for this task.
    async fn forget_deleted_topics(&self) {
        self.topics_deleted();
        while !self.journal.has_ended() {
            let unsearched = Vec::from_iter(self.unsearched.take());
            for some in unsearched.chunks(SEARCH_STEP_GROUPS) {
                while self.journal.is_behind() || !self.journal.log().has_space() {
                    self.shard.sleep(BUSY_RETRY).await;
                    if self.journal.has_ended() {
                        return;
                    }
                }
                let (now, topics) = (Now::on(&self.shard), &*self.topics);
                self.coordinator.borrow_mut().forget_deleted_in(now, topics, some);
                self.settle();
                self.shard.yield_now().await;
            }
            self.topics_deleted.notified().await;
        }
    }
}
