//! What a queue stores, and when.
//!
//! From format level 12 on, a store has only what has changed since the last confirmed one. After a
//! failure, it has the whole window. While records wait for a time, the window's clock is stored at
//! intervals, so that a restart loses little of their wait.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use coordinators::consumer_groups::share_protocol::changes::{Change, NamedChange};
use coordinators::consumer_groups::share_protocol::notes::Notes;
use coordinators::consumer_groups::share_protocol::{FencedWindow, NamedWindow};
use metadata::{POLICY_LEVEL, WINDOW_CHANGES_LEVEL};
use net::ErrorCode;
use rt::Instant;

use super::{Queue, IDLE, STORE_LIMIT, TICK};
use crate::queues::settings::Settings;
use crate::queues::window::{Waits, Window};

/// The clock is stored after this part of the shortest wait, or of the queue's age if that is less.
const CLOCK_DIVISOR: u32 = 16;
/// Without workers, a queue with metrics of waiting records checks this often that it was not deleted.
const SHOWN_CHECK: Duration = Duration::from_secs(2);

/// What the coordinator knows of a queue's waits.
#[derive(Clone, Copy, Default)]
pub(super) struct Noted {
    /// When the clock was stored.
    at: Instant,
    timing: Timing,
    due_end: Option<i64>,
}

/// Each change of these is stored at once.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Timing {
    /// Whether records wait for a time.
    is_running: bool,
    delay_ms: i64,
    longest_backoff: Duration,
}

impl Noted {
    pub(super) fn loaded(notes: &Notes, settings: Settings, at: Instant) -> Noted {
        let timing = Timing {
            is_running: notes.is_running,
            // The stored delay is unknown, so the first tick stores again.
            delay_ms: notes.due_end.map_or(0, |_| -1),
            longest_backoff: settings.rules.longest_backoff(),
        };
        Noted { at, timing, due_end: notes.due_end }
    }
}

impl Queue {
    /// Delivers nothing until the coordinator has confirmed the token.
    pub(crate) fn check(self: &Rc<Self>) {
        if self.failure.get().is_some() {
            self.close();
        } else if self.window.borrow().is_some() {
            self.store();
            self.required.set(self.version.get());
        }
    }

    /// As [`Queue::waits`], but not those of a window that was reset or deleted.
    pub(crate) async fn confirmed_waits(self: &Rc<Self>) -> Option<Waits> {
        if self.waits()? != Waits::default() {
            self.store();
            self.stored_in_time(self.version.get()).await.ok()?;
        }
        self.waits()
    }

    pub(crate) fn version(&self) -> u64 {
        self.version.get()
    }

    /// False if the queue has closed before this version was stored.
    pub(crate) async fn stored(&self, version: u64) -> bool {
        while self.stored.get() < version && !self.is_closed.get() {
            self.changed.notified().await;
        }
        self.stored.get() >= version
    }

    pub(crate) async fn stored_in_time(&self, version: u64) -> Result<(), ErrorCode> {
        let stored = self.broker.shard().timeout(STORE_LIMIT, self.stored(version)).await;
        stored
            .or(Err(ErrorCode::RequestTimedOut))?
            .then_some(())
            .ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// What the coordinator gets for a load, or for a store below format level 12.
    pub(super) fn named_window(&self) -> NamedWindow {
        let (term, token, serial) = (self.term.0, self.token.get(), self.serial.get());
        let window = self.look(Window::stored).unwrap_or_default();
        let identity = self.partition.borrow().identity().clone();
        NamedWindow {
            group: self.group.to_string(),
            partition: (identity.topic_id.0, identity.partition),
            fenced: FencedWindow { term, token, serial, window },
        }
    }

    /// The body of a store, and its serial number. [`Queue::note_stored`] follows if it succeeds.
    pub(crate) fn take_store(&self, level: u16) -> (Bytes, u64) {
        let (base, now) = (self.base.take(), self.broker.shard().now());
        if level < WINDOW_CHANGES_LEVEL {
            self.window.borrow_mut().iter_mut().for_each(Window::forget_change);
            return (self.named_window().encode_as(level >= POLICY_LEVEL), self.serial.get());
        }
        let timing = self.timing(self.settings());
        let taken = self.window.borrow_mut().as_mut().map(|it| it.take_change(base, now));
        let mut change = taken.expect("only a loaded queue stores");
        change.notes.is_running = timing.is_running;
        change.notes.due_end = (timing.delay_ms > 0).then(|| self.due_end.get());
        if change.notes.bytes() > 0 || self.is_clock_due(now) {
            self.serial.update(|serial| serial + 1);
        }
        let (token, serial) = (self.token.get(), self.serial.get());
        if base != Some(serial) {
            self.noted.set(Noted { at: now, timing, due_end: change.notes.due_end });
        }
        let partition = self.partition.borrow();
        let named = NamedChange {
            group: self.group.to_string(),
            partition: (partition.identity().topic_id.0, partition.identity().partition),
            change: Change { token, serial, ..change },
        };
        (named.encode(), serial)
    }

    pub(crate) fn note_stored(self: &Rc<Self>, version: u64, serial: u64) {
        self.base.set(Some(serial));
        self.stored.update(|stored| stored.max(version));
        self.stored_at.set(self.broker.shard().now());
        if self.is_ordered {
            self.change(|_, _| ());
        }
        self.changed.notify_all();
    }

    /// Stores the clock or checks the token, if it is time for that.
    pub(super) fn store_if_due(self: &Rc<Self>, settings: Settings, now: Instant) {
        if let Some(window) = self.window.borrow_mut().as_mut().filter(|_| settings.has_notes) {
            let delayed = self.due_end.get()..self.partition.borrow().high_watermark();
            window.notebook.note_arrivals(delayed, settings.delay_ms, now);
        }
        if !self.is_stored() || self.window.borrow().is_none() {
            return;
        }
        let is_older = |time: Instant, age| now > time + age;
        let is_unwatched = is_older(self.used_at.get().max(self.stored_at.get()), SHOWN_CHECK)
            && self.look(Window::has_waiting) == Some(true);
        if is_older(self.stored_at.get(), IDLE) || is_unwatched || self.is_clock_due(now) {
            self.store();
        }
    }

    /// Whether it has a delay, no record waits, and the coordinator knows all of that.
    pub(super) fn is_settled(&self, settings: Settings) -> bool {
        let (noted, end) = (self.noted.get(), self.partition.borrow().high_watermark());
        let is_known = noted.due_end == Some(end) && noted.timing == self.timing(settings);
        let may_wait =
            self.may_have_retries(settings) || self.look(Window::has_waiting) != Some(false);
        self.is_stored() && is_known && !may_wait
    }

    fn timing(&self, settings: Settings) -> Timing {
        let is_delayed = settings.rules.due_end < self.partition.borrow().high_watermark();
        let (longest, now) = (settings.rules.longest_backoff(), self.broker.shard().now());
        let has_retry =
            |it: &Window| it.next_retry().is_some() || it.notebook.has_loaded_wait(longest, now);
        let is_running = is_delayed || self.look(has_retry) == Some(true);
        Timing { is_running, delay_ms: settings.delay_ms, longest_backoff: longest }
    }

    fn is_clock_due(&self, now: Instant) -> bool {
        let (settings, Noted { at, timing, due_end }) = (self.settings(), self.noted.get());
        let waits = [settings.rules.backoff, Duration::from_millis(settings.delay_ms as u64)];
        let age = now.saturating_since(self.started_at);
        let shortest = waits.into_iter().filter(|it| !it.is_zero()).fold(age, Duration::min);
        let is_old = match timing.is_running {
            true => now >= at + (shortest / CLOCK_DIVISOR).clamp(TICK, IDLE),
            // A short delay can begin and end between two ticks.
            false => now >= at + IDLE && due_end.is_some_and(|it| it != self.due_end.get()),
        };
        settings.has_notes && (is_old || self.timing(settings) != timing)
    }

    pub(super) fn is_stored(&self) -> bool {
        self.stored.get() == self.version.get()
    }

    pub(super) fn store(self: &Rc<Self>) {
        if self.is_stored() {
            self.stored_at.set(self.broker.shard().now());
        }
        self.version.update(|version| version + 1);
        self.queues.stores.add(self);
    }
}
