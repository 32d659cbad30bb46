//! One share group's window in one partition, for one term of the partition's leader.
//!
//! Its task loads the window, expires locks, and writes dead letters. The queue closes when the term ends, when the
//! coordinator rejects its token, when ordering is switched, or when it is unused. Nothing is ever rolled back: changes
//! that are not stored by then are lost with the queue, and none of them was confirmed to a client.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use coordinators::consumer_groups::share_protocol::{self as stored, FencedWindow, NamedWindow};
use net::allowances::Share;
use net::ErrorCode;
use rt::{AnyMutation, Instant, Notify, Semaphore};
use wal::{GroupId, Term};

use super::settings::Settings;
use super::window::{Acknowledgement, Holder, Verdict, Versions, Waits, Window};
use super::{calls, dead_letters, delay, Queues};
use crate::config::group_settings::{GroupSettings, OffsetReset};
use crate::partition::{confirm_leader, epoch_of, PartitionRef};
use crate::shard::replicas::time_search::search;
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
const QUEUE_BYTES: usize = 4096;

pub(super) struct Queue {
    pub broker: Broker,
    pub queues: Rc<Queues>,
    pub group: Arc<str>,
    pub partition: PartitionRef,
    term: Term,
    /// None until it is loaded.
    window: RefCell<Option<Window>>,
    /// Why it could not be loaded.
    failure: Cell<Option<ErrorCode>>,
    is_closed: Cell<bool>,
    token: Cell<u64>,
    /// Counts the changes of the window.
    serial: Cell<u64>,
    /// Counts changes and checks of the token. `stored <= version`; no record is delivered while `stored < required`.
    version: Cell<u64>,
    stored: Cell<u64>,
    required: Cell<u64>,
    /// When the last store has succeeded, or the first change after it was made.
    stored_at: Cell<Instant>,
    used_at: Cell<Instant>,
    /// Notified when records may have become available, when a store has succeeded, and at the end.
    pub changed: Notify,
    /// Notified when the settings may have changed, and when a retry is due before all others.
    pub rescheduled: Notify,
    /// Whether the window keeps the order of keys.
    pub is_ordered: bool,
    /// The sessions that share the keys, with the time of their last fetch.
    members: RefCell<BTreeMap<u64, Instant>>,
    /// The records below this offset have waited for the delay.
    due_end: Cell<i64>,
    /// Members that read at the same time would all get the same records from the disk.
    pub reading: Semaphore,
    /// The bytes for each offset in the last read; 0 before the first one.
    pub record_bytes: Cell<usize>,
    pub is_queued_for_store: Cell<bool>,
    /// The size of the window in the last store.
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
    let partition = broker.find_partition(group)?;
    let error = match partition.borrow() {
        it if it.is_deleted() => Some(ErrorCode::UnknownTopicOrPartition),
        it if !it.is_leader() => Some(ErrorCode::NotLeaderOrFollower),
        it => it.config().is_restoring.then_some(ErrorCode::ReplicaNotAvailable),
    };
    error.map_or(Ok(partition), Err)
}

impl Queue {
    pub fn start(
        broker: &Broker,
        queues: &Rc<Queues>,
        group: &Arc<str>,
        partition: PartitionRef,
    ) -> Rc<Queue> {
        let (term, now) = (partition.borrow().term(), broker.shard().now());
        let is_ordered = broker.with_image(|image| {
            GroupSettings::of(&broker.options().settings, image, group).orders_keys()
        });
        let queue = Rc::new(Queue {
            broker: broker.clone(),
            queues: queues.clone(),
            group: group.clone(),
            partition,
            term,
            window: RefCell::default(),
            failure: Cell::default(),
            is_closed: Cell::default(),
            token: Cell::default(),
            serial: Cell::default(),
            version: Cell::default(),
            stored: Cell::default(),
            required: Cell::default(),
            stored_at: Cell::new(now),
            used_at: Cell::new(now),
            changed: Notify::new(),
            rescheduled: Notify::new(),
            is_ordered,
            members: RefCell::default(),
            due_end: Cell::default(),
            reading: Semaphore::new(1),
            record_bytes: Cell::default(),
            is_queued_for_store: Cell::default(),
            stored_bytes: Cell::default(),
            settings: Cell::default(),
            memory: RefCell::new(broker.allowances().groups.share(0)),
        });
        queue.memory.borrow_mut().set_granted(kept_bytes(group));
        broker.shard().spawn(queue.clone().run()).detach();
        queue
    }

    pub fn raft_group(&self) -> GroupId {
        self.partition.borrow().identity().owner.group
    }

    /// Closes the queue if its term has ended.
    pub fn is_open(&self) -> bool {
        if self.partition.borrow().check_open() != Ok(self.term) {
            self.close();
        }
        !self.is_closed.get()
    }

    pub fn close(&self) {
        if !self.is_closed.replace(true) {
            self.queues.table.borrow_mut().remove(&(self.group.clone(), self.raft_group()));
            self.changed.notify_all();
        }
    }

    pub fn with_config<T>(&self, look: impl FnOnce(GroupSettings<'_>) -> T) -> T {
        let settings = &self.broker.options().settings;
        self.broker.with_image(|image| look(GroupSettings::of(settings, image, &self.group)))
    }

    pub fn settings(&self) -> Settings {
        let version = self.broker.with_image(|image| image.version());
        let known = self.settings.get().filter(|(of, _)| *of == version).map(|(_, it)| it);
        let mut settings = known.unwrap_or_else(|| {
            self.rescheduled.notify_all();
            self.with_config(Settings::of)
        });
        self.settings.set(Some((version, settings)));
        settings.limit_to(&self.broker.allowances().groups);
        if settings.delay_ms > 0 {
            settings.rules.due_end = self.due_end.get();
        }
        settings
    }

    pub fn note_due(&self, end: i64) {
        self.due_end.update(|due| due.max(end));
        self.changed.notify_all();
    }

    /// Counts a session among those that share the keys of an ordered queue.
    pub fn note_member(&self, holder: &Holder) {
        self.members.borrow_mut().insert(holder.session, self.broker.shard().now());
    }

    /// The most records that a member gets from this queue at once.
    pub fn share(&self) -> i64 {
        let share = |window: &Window| window.share(self.members.borrow().len());
        self.is_ordered.then(|| self.look(share)).flatten().unwrap_or(i64::MAX)
    }

    /// See [`Window::next_unread`].
    pub fn next_unread(&self) -> Option<Range<i64>> {
        let wanted = self.members.borrow().len() + SPARE_KEYS;
        self.is_ordered.then(|| self.look(|it| it.next_unread(wanted, self.settings().rules)))??
    }

    /// `None` if the group's records never wait.
    pub fn waits(&self) -> Option<Waits> {
        let settings = Some(self.settings()).filter(Settings::has_waits)?;
        self.look(|it| it.waits(self.partition.borrow().high_watermark(), settings.rules))
    }

    /// The offset from which a fetch is to read; `None` if nothing may be delivered now.
    pub fn next_offset(self: &Rc<Self>) -> Result<Option<i64>, ErrorCode> {
        let (now, log_start) = (self.broker.shard().now(), self.partition.borrow().log_start());
        self.used_at.set(now);
        self.failure.get().map_or(Ok(()), Err)?;
        self.change(|window, _| window.follow_log_start(log_start));
        let is_stuck = !self.is_stored() && now > self.stored_at.get() + STORE_LIMIT;
        let may_deliver = self.is_open() && self.stored.get() >= self.required.get() && !is_stuck;
        Ok(self.look(|it| it.next_offset(self.settings().rules)).flatten().filter(|_| may_deliver))
    }

    /// See [`Window::next_isolated`].
    pub fn next_isolated(&self) -> Option<u8> {
        self.look(|it| it.next_isolated(self.settings().rules))?
    }

    pub fn look<T>(&self, getter: impl FnOnce(&Window) -> T) -> Option<T> {
        self.window.borrow().as_ref().map(getter)
    }

    /// Runs an event, and has the window stored if it has changed. `None` if there is no window.
    pub fn change<T>(self: &Rc<Self>, event: impl FnOnce(&mut Window, Settings) -> T) -> Option<T> {
        let (settings, mut window) = (self.settings(), self.window.borrow_mut());
        if settings.rules.is_ordered != self.is_ordered {
            self.close();
        }
        let window = window.as_mut().filter(|_| self.is_open())?;
        let (retry, outcome) = (window.next_retry(), event(window, settings));
        let (shard, next) = (self.broker.shard(), self.version.get() + 1);
        let is_hasty = shard.is_mutated(AnyMutation::KeyFreedBeforeStore);
        let versions = Versions { stored: if is_hasty { next } else { self.stored.get() }, next };
        let has_refilled = window.settle(shard.now(), versions, settings.rules);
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
    pub fn acknowledge(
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

    pub fn release(self: &Rc<Self>, holder: &Holder) {
        self.members.borrow_mut().remove(&holder.session);
        self.change(|window, settings| window.release(holder.session, settings.rules));
    }

    /// Delivers nothing until the coordinator has confirmed the token.
    pub fn check(self: &Rc<Self>) {
        if self.failure.get().is_some() {
            self.close();
        } else if self.window.borrow().is_some() {
            self.store();
            self.required.set(self.version.get());
        }
    }

    pub fn version(&self) -> u64 {
        self.version.get()
    }

    /// False if the queue has closed before this version was stored.
    pub async fn stored(&self, version: u64) -> bool {
        while self.stored.get() < version && !self.is_closed.get() {
            self.changed.notified().await;
        }
        self.stored.get() >= version
    }

    pub async fn stored_in_time(&self, version: u64) -> Result<(), ErrorCode> {
        let stored = self.broker.shard().timeout(STORE_LIMIT, self.stored(version)).await;
        stored
            .or(Err(ErrorCode::RequestTimedOut))?
            .then_some(())
            .ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// What the coordinator gets for a load or a store.
    pub fn named_window(&self) -> NamedWindow {
        let partition = self.partition.borrow();
        let (identity, window) =
            (partition.identity(), self.look(Window::stored).unwrap_or_default());
        NamedWindow {
            group: self.group.to_string(),
            partition: (identity.topic_id.0, identity.partition),
            fenced: FencedWindow {
                term: self.term.0,
                token: self.token.get(),
                serial: self.serial.get(),
                window,
            },
        }
    }

    pub fn note_stored(self: &Rc<Self>, version: u64) {
        self.stored.update(|stored| stored.max(version));
        self.stored_at.set(self.broker.shard().now());
        if self.is_ordered {
            self.change(|_, _| ());
        }
        self.changed.notify_all();
    }

    fn is_stored(&self) -> bool {
        self.stored.get() == self.version.get()
    }

    fn store(self: &Rc<Self>) {
        if self.is_stored() {
            self.stored_at.set(self.broker.shard().now());
        }
        self.version.update(|version| version + 1);
        self.queues.stores.add(self);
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
    }

    async fn load(self: &Rc<Self>) -> Result<(), ErrorCode> {
        let FencedWindow { token, mut window, .. } = self.load_surviving().await?;
        let loaded = window.clone();
        // A leader that was replaced without knowing it lacks records that the group may have seen.
        let is_beyond = window.clone().truncate(self.partition.borrow().high_watermark());
        if (is_beyond || window.start.is_none()) && !confirm_leader(&self.partition).await {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let end = self.partition.borrow().high_watermark();
        self.truncate(&mut window, end);
        let start = match window.start {
            Some(start) => start,
            None => self.first_offset(end).await?,
        };
        self.token.set(token);
        self.window.replace(Some(Window::new(start, &window.runs)));
        self.change(|window, it| window.resume(self.broker.shard().now(), it.rules));
        if (stored::Window { start: Some(start), ..window }) != loaded {
            // Otherwise the next leader would choose a later start, and skip records.
            self.serial.set(1);
            self.check();
        }
        self.changed.notify_all();
        Ok(())
    }

    /// A leader delivers only offsets below the end of its epoch. If its window goes further, an
    /// unclean election has given those offsets to new records, so the coordinator forgets them.
    async fn load_surviving(&self) -> Result<FencedWindow, ErrorCode> {
        let mut asked = self.named_window();
        asked.fenced.serial = self.term.0;
        asked.fenced.window.start = Some(self.partition.borrow().log_end());
        loop {
            let mut stored = calls::load(&self.broker, asked.clone()).await?;
            if stored.term == self.term.0 {
                return Ok(stored);
            }
            self.is_open().then_some(()).ok_or(ErrorCode::NotLeaderOrFollower)?;
            let (_, end) = self.partition.borrow().end_of_epoch(epoch_of(Term(stored.term)));
            self.truncate(&mut stored.window, end);
            asked.fenced.serial = stored.term;
            asked.fenced.window.start = Some(end);
        }
    }

    fn truncate(&self, window: &mut stored::Window, end: i64) {
        if window.truncate(end) {
            let identity = self.partition.borrow().identity().clone();
            tracing::warn!(
                group = &*self.group,
                topic = &*identity.topic,
                partition = identity.partition,
                "the share group was beyond the end of the log, and continues at offset {end}"
            );
        }
    }

    async fn first_offset(&self, end: i64) -> Result<i64, ErrorCode> {
        match self.with_config(|config| config.offset_reset()) {
            OffsetReset::Earliest => Ok(self.partition.borrow().log_start()),
            OffsetReset::Latest => Ok(end),
            OffsetReset::ByDuration(ms) => {
                let time = self.broker.shard().wall_ms().saturating_sub(ms).max(0);
                Ok(search(&self.partition, time, end).await?.map_or(end, |hit| hit.offset.0))
            }
        }
    }

    /// Returns when the queue is closed or unused.
    async fn keep_time(self: &Rc<Self>) {
        let shard = self.broker.shard();
        while self.is_open() {
            let (now, expiry) = (shard.now(), self.look(Window::next_expiry).flatten());
            let has_letters = self.look(|it| it.dead_letters().next().is_some()) == Some(true);
            // The next queue would start the waits anew, so a worker that runs briefly would get nothing.
            let (settings, has_records) = (self.settings(), self.look(Window::runs) > Some(0));
            let is_timed =
                settings.delay_ms > 0 || has_records && !settings.rules.backoff.is_zero();
            let is_calm = self.is_stored() && expiry.is_none() && !has_letters && !is_timed;
            if is_calm && now > self.used_at.get() + IDLE {
                return;
            }
            if self.is_stored()
                && self.window.borrow().is_some()
                && now > self.stored_at.get() + IDLE
            {
                self.store();
            }
            self.members.borrow_mut().retain(|_, seen| *seen + settings.lock_duration > now);
            let times = [expiry, self.look(Window::next_retry).flatten()];
            let next = times.into_iter().flatten().fold(now + TICK, Instant::min);
            let _ = shard.timeout_at(next, self.rescheduled.notified()).await;
            self.change(|window, settings| window.expire(shard.now(), settings.rules));
        }
    }
}
