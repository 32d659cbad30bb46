//! One share group's window in one partition, for one term of the partition's leader.
//!
//! Its task loads the window, expires locks, and writes dead letters. The queue closes when the term ends, when the
//! coordinator rejects its token, when ordering is switched, or when it is unused. Nothing is ever rolled back: changes
//! that are not stored by then are lost with the queue, and none of them was confirmed to a client.

mod loading;
mod storing;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use net::state_limits::Share;
use net::ErrorCode;
use rt::{Instant, Mutation, Notify, Semaphore};
use wal::{GroupId, Term};

use self::storing::Noted;
use super::settings::Settings;
use super::window::{Acknowledgement, Holder, Verdict, Versions, Waits, Window};
use super::{dead_letters, delay, Queues};
use crate::config::group_settings::GroupSettings;
use crate::partition::PartitionRef;
use crate::shard::Broker;

/// An acknowledgement that is not stored within this time gets REQUEST_TIMED_OUT. No record is delivered from then on,
/// because the next leader would deliver it again.
const STORE_LIMIT: Duration = Duration::from_secs(5);
/// After this time without a store, the queue checks its token. After this time without a fetch, it closes.
const IDLE: Duration = Duration::from_secs(30);
/// No lock is shorter than this.
const TICK: Duration = Duration::from_secs(1);
/// How long a queue that could not be loaded keeps returning its error.
const FAILURE_KEPT: Duration = Duration::from_millis(250);
/// An ordered queue looks for this many more free keys than it has members, so that responses are not short.
const SPARE_KEYS: usize = 100;
/// The unpacked batches of a compacted topic are dropped this often, so that removed records leave too.
const UNPACKED_KEPT: Duration = Duration::from_secs(5);
const QUEUE_BYTES: usize = 4096;

pub(super) struct Queue {
    pub broker: Broker,
    pub queues: Rc<Queues>,
    pub group: Arc<str>,
    pub partition: PartitionRef,
    /// Unique on the shard.
    pub id: u64,
    term: Term,
    started_at: Instant,
    /// None until it is loaded.
    window: RefCell<Option<Window>>,
    /// Why it could not be loaded.
    failure: Cell<Option<ErrorCode>>,
    is_closed: Cell<bool>,
    token: Cell<u64>,
    /// Counts the changes of the window.
    serial: Cell<u64>,
    /// The serial number of the last store, if the coordinator has confirmed it.
    base: Cell<Option<u64>>,
    noted: Cell<Noted>,
    /// Whether it only watches for arrivals, without ticks.
    is_dormant: Cell<bool>,
    /// Counts changes and checks of the token. `stored <= version`; no record is delivered while `stored < required`.
    version: Cell<u64>,
    stored: Cell<u64>,
    required: Cell<u64>,
    /// When the last store has succeeded, or the first change after it was made.
    stored_at: Cell<Instant>,
    /// The last fetch.
    used_at: Cell<Instant>,
    wanted_at: Cell<Instant>,
    /// Notified when records may have become available, when a store has succeeded, and at the end.
    pub changed: Notify,
    /// Notified when the settings may have changed, and when a retry is due before all others.
    pub rescheduled: Notify,
    /// Whether the window keeps the order of keys.
    pub is_ordered: bool,
    /// The sessions that share the keys, with the time of their last fetch.
    members: RefCell<BTreeMap<u64, Instant>>,
    /// The records below this offset have waited for the delay, or arrived before there was one.
    due_end: Cell<i64>,
    /// Members that read at the same time would all get the same records from the disk.
    pub reading: Semaphore,
    /// The bytes for each offset in the last read; 0 before the first one.
    pub record_bytes: Cell<usize>,
    /// Whether its dead letters could not be written for some seconds.
    pub are_letters_stalled: Cell<bool>,
    pub is_queued_for_store: Cell<bool>,
    /// The size of the last store.
    pub stored_bytes: Cell<usize>,
    /// With the version of the metadata from which they come.
    settings: Cell<Option<(u64, Settings)>>,
    memory: RefCell<Share>,
}

/// Without its window.
pub(super) fn kept_bytes(group: &str) -> usize {
    QUEUE_BYTES + group.len()
}

/// The partition if it can have a queue here, or else the error for the client.
pub(super) fn led_partition(broker: &Broker, group: GroupId) -> Result<PartitionRef, ErrorCode> {
    let partition = broker.partition_table().find(group)?;
    let error = match partition.borrow() {
        it if it.is_deleted() => Some(ErrorCode::UnknownTopicOrPartition),
        it if !it.is_leader() => Some(ErrorCode::NotLeaderOrFollower),
        it => it.config().is_restoring.then_some(ErrorCode::ReplicaNotAvailable),
    };
    error.map_or(Ok(partition), Err)
}

impl Queue {
    pub(crate) fn start(
        broker: &Broker,
        queues: &Rc<Queues>,
        group: &Arc<str>,
        partition: PartitionRef,
    ) -> Rc<Queue> {
        let (term, now) = (partition.borrow().term(), broker.shard().now());
        let is_ordered = broker.metadata().with_image(|image| {
            GroupSettings::of(&broker.options().settings, image, group).orders_keys()
        });
        let queue = Rc::new(Queue {
            broker: broker.clone(),
            queues: queues.clone(),
            group: group.clone(),
            partition,
            id: queues.started.replace(queues.started.get() + 1),
            term,
            started_at: now,
            window: RefCell::default(),
            failure: Cell::default(),
            is_closed: Cell::default(),
            token: Cell::default(),
            serial: Cell::default(),
            base: Cell::default(),
            noted: Cell::default(),
            is_dormant: Cell::default(),
            version: Cell::default(),
            stored: Cell::default(),
            required: Cell::default(),
            stored_at: Cell::new(now),
            used_at: Cell::new(now),
            wanted_at: Cell::new(now),
            changed: Notify::new(),
            rescheduled: Notify::new(),
            is_ordered,
            members: RefCell::default(),
            due_end: Cell::default(),
            reading: Semaphore::new(1),
            record_bytes: Cell::default(),
            are_letters_stalled: Cell::default(),
            is_queued_for_store: Cell::default(),
            stored_bytes: Cell::default(),
            settings: Cell::default(),
            memory: RefCell::new(broker.state_limits().groups.share(0)),
        });
        queue.memory.borrow_mut().set_granted(kept_bytes(group));
        broker.shard().spawn(queue.clone().run()).detach();
        queue
    }

    pub(crate) fn raft_group(&self) -> GroupId {
        self.partition.borrow().identity().owner.group
    }

    /// Closes the queue if its term has ended.
    pub(crate) fn is_open(&self) -> bool {
        if self.partition.borrow().check_open() != Ok(self.term) {
            self.close();
        }
        !self.is_closed.get()
    }

    pub(crate) fn close(&self) {
        if !self.is_closed.replace(true) {
            self.queues.table.borrow_mut().remove(&(self.group.clone(), self.raft_group()));
            self.queues.unpacked.forget(self.id, i64::MAX);
            self.changed.notify_all();
        }
    }

    pub(crate) fn with_config<T>(&self, look: impl FnOnce(GroupSettings<'_>) -> T) -> T {
        let settings = &self.broker.options().settings;
        self.broker
            .metadata()
            .with_image(|image| look(GroupSettings::of(settings, image, &self.group)))
    }

    pub(crate) fn settings(&self) -> Settings {
        let (version, level) =
            self.broker.metadata().with_image(|it| (it.version(), it.format_level()));
        let mut settings = match self.settings.get() {
            Some((known, settings)) if known == version => settings,
            before => {
                let settings = self.with_config(|config| Settings::of(config, level));
                if before.is_some_and(|(_, it)| it.reads_committed != settings.reads_committed) {
                    self.queues.unpacked.forget(self.id, i64::MAX);
                }
                self.settings.set(Some((version, settings)));
                self.rescheduled.notify_all();
                settings
            }
        };
        settings.limit_to(&self.broker.state_limits().groups);
        match settings.delay_ms {
            0 => self.due_end.set(self.partition.borrow().high_watermark()),
            _ => settings.rules.due_end = self.due_end.get(),
        }
        settings
    }

    /// The group is about to get a delay, or its coordinator needs the queue. It stays open for a while.
    pub(crate) fn note_wanted(self: &Rc<Self>) {
        let now = self.broker.shard().now();
        self.wanted_at.set(now);
        self.settings();
        // After a reset, it must make way for a queue with the new window.
        if self.window.borrow().is_some() && self.is_stored() && now > self.stored_at.get() + TICK {
            self.store();
        }
    }

    /// A record or a worker has arrived.
    pub(crate) fn wake(&self) {
        if self.is_dormant.take() {
            self.rescheduled.notify_all();
        }
    }

    pub(crate) fn note_due(&self, end: i64) {
        self.due_end.update(|due| due.max(end));
        self.changed.notify_all();
    }

    /// Counts a session among those that share the keys of an ordered queue.
    pub(crate) fn note_member(&self, holder: &Holder) {
        self.members.borrow_mut().insert(holder.session, self.broker.shard().now());
    }

    /// The most records that a member gets from this queue at once.
    pub(crate) fn share(&self) -> i64 {
        let share = |window: &Window| window.share(self.members.borrow().len());
        self.is_ordered.then(|| self.look(share)).flatten().unwrap_or(i64::MAX)
    }

    /// See [`Window::next_unread`].
    pub(crate) fn next_unread(&self) -> Option<Range<i64>> {
        let wanted = self.members.borrow().len() + SPARE_KEYS;
        self.is_ordered.then(|| self.look(|it| it.next_unread(wanted, self.settings().rules)))??
    }

    /// `None` if the group's records never wait.
    pub(crate) fn waits(&self) -> Option<Waits> {
        let settings = Some(self.settings()).filter(Settings::has_waits)?;
        self.look(|it| it.waits(self.partition.borrow().high_watermark(), settings.rules))
    }

    /// The offset from which a fetch is to read; `None` if nothing may be delivered now.
    pub(crate) fn next_offset(self: &Rc<Self>) -> Result<Option<i64>, ErrorCode> {
        let log_start = self.partition.borrow().log_start();
        self.used_at.set(self.broker.shard().now());
        self.wake();
        self.failure.get().map_or(Ok(()), Err)?;
        self.change(|window, _| window.follow_log_start(log_start));
        Ok(self.next_offset_from(0))
    }

    /// The same for a fetch that has got the records before `from`.
    pub(crate) fn next_offset_from(&self, from: i64) -> Option<i64> {
        let is_late = self.broker.shard().now() > self.stored_at.get() + STORE_LIMIT;
        let is_stuck = !self.is_stored() && is_late;
        let may_deliver = self.is_open() && self.stored.get() >= self.required.get() && !is_stuck;
        self.look(|it| it.next_offset(from, self.settings().rules))?.filter(|_| may_deliver)
    }

    /// See [`Window::next_isolated`].
    pub(crate) fn next_isolated(&self) -> Option<u8> {
        self.look(|it| it.next_isolated(self.settings().rules))?
    }

    pub(crate) fn look<T>(&self, getter: impl FnOnce(&Window) -> T) -> Option<T> {
        self.window.borrow().as_ref().map(getter)
    }

    /// Runs an event, and has the window stored if it has changed. `None` if there is no window.
    pub(crate) fn change<T>(
        self: &Rc<Self>,
        event: impl FnOnce(&mut Window, Settings) -> T,
    ) -> Option<T> {
        let (settings, mut window) = (self.settings(), self.window.borrow_mut());
        if settings.rules.is_ordered != self.is_ordered {
            self.close();
        }
        let window = window.as_mut().filter(|_| self.is_open())?;
        let (retry, outcome) = (window.next_retry(), event(window, settings));
        let (shard, next) = (self.broker.shard(), self.version.get() + 1);
        let is_hasty = shard.is_mutated(Mutation::KeyFreedBeforeStore);
        let versions = Versions { stored: if is_hasty { next } else { self.stored.get() }, next };
        let has_refilled = window.settle(shard.now(), versions, settings.rules);
        if shard.is_simulated() {
            window.check(settings.rules);
        }
        let (is_changed, tally) = window.take_changes();
        self.queues.counts.add(self, tally);
        self.memory.borrow_mut().set(kept_bytes(&self.group) + window.bytes());
        if is_changed {
            self.serial.update(|serial| serial + 1);
            self.store();
        }
        if is_changed || has_refilled {
            self.changed.notify_all();
        }
        if window.next_retry().is_some_and(|next| retry.is_none_or(|it| next < it)) {
            self.rescheduled.notify_all();
        }
        Some(outcome)
    }

    /// Returns the version that must be stored before the broker responds.
    pub(crate) fn acknowledge(
        self: &Rc<Self>,
        holder: &Holder,
        acknowledgements: &[Acknowledgement],
    ) -> Result<u64, ErrorCode> {
        let (now, log_start) = (self.broker.shard().now(), self.partition.borrow().log_start());
        let renewals = acknowledgements.iter().filter(|(_, it)| *it == Verdict::Renew).count();
        let applied = self.change(|window, settings| {
            if renewals > 0 && !settings.allows_renewal {
                return Err(ErrorCode::InvalidRecordState);
            }
            window.follow_log_start(log_start);
            window.acknowledge(
                holder,
                acknowledgements,
                now + settings.lock_duration,
                settings.rules,
            )
        });
        applied.unwrap_or(Err(ErrorCode::UnknownTopicOrPartition))?;
        // An offset below the start may be there because of a change that is not stored yet.
        Ok(if renewals == acknowledgements.len() { 0 } else { self.version.get() })
    }

    pub(crate) fn release(self: &Rc<Self>, holder: &Holder) {
        self.members.borrow_mut().remove(&holder.session);
        self.change(|window, settings| window.release(holder.session, settings.rules));
    }

    async fn run(self: Rc<Self>) {
        let serving = async {
            match self.load().await {
                Ok(()) => {
                    rt::either(dead_letters::write_all(&self), delay::follow(&self)).await;
                }
                Err(error) => {
                    self.failure.set(Some(error));
                    self.changed.notify_all();
                    self.broker.shard().sleep(FAILURE_KEPT).await;
                }
            }
        };
        rt::either(serving, self.keep_time()).await;
        self.close();
        let settings = self.settings();
        if settings.rules.is_ordered != self.is_ordered && self.is_timed(settings) {
            // Its coordinator does not know that it has closed. Without the leadership, this fails.
            let _ = self.queues.open(&self.broker, &self.group, self.raft_group());
        }
    }

    /// Waits run only in a queue, so a worker that runs briefly would get nothing.
    fn is_timed(&self, settings: Settings) -> bool {
        settings.delay_ms > 0 || self.may_have_retries(settings)
    }

    fn may_have_retries(&self, settings: Settings) -> bool {
        self.look(Window::runs) > Some(0) && !settings.rules.backoff.is_zero()
    }

    /// Returns when the queue is closed or unused.
    async fn keep_time(self: &Rc<Self>) {
        let (shard, mut dropped_at) = (self.broker.shard(), self.started_at);
        while self.is_open() {
            let (now, expiry) = (shard.now(), self.look(Window::next_expiry).flatten());
            let has_letters = self.look(Window::dead_letter_count) > Some(0);
            let settings = self.settings();
            let is_calm = self.is_stored() && expiry.is_none() && !has_letters;
            let is_unused = is_calm && now > self.used_at.get() + IDLE;
            if is_unused && !self.is_timed(settings) && now > self.wanted_at.get() + IDLE {
                return;
            }
            self.store_if_due(settings, now);
            self.queues.unpacked.forget(self.id, self.look(Window::start).unwrap_or(0));
            if self.partition.borrow().config().cleanup.compact && now > dropped_at + UNPACKED_KEPT
            {
                self.queues.unpacked.forget(self.id, i64::MAX);
                dropped_at = now;
            }
            self.members.borrow_mut().retain(|_, seen| *seen + settings.lock_duration > now);
            let times = [expiry, self.look(Window::next_retry).flatten()];
            self.is_dormant.set(is_unused && self.is_settled(settings));
            let tick = TICK + if self.is_dormant.get() { IDLE } else { Duration::ZERO };
            let next = times.into_iter().flatten().fold(now + tick, Instant::min);
            let _ = shard.timeout_at(next, self.rescheduled.notified()).await;
            self.change(|window, settings| window.expire(shard.now(), settings.rules));
        }
    }
}
