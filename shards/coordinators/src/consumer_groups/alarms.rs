//! The timers of one coordinator: one queue, ordered by time and then by the order in which they
//! were set. An alarm that is postponed, as each heartbeat does with that of the session, stays in
//! its place of the queue and moves only when its old time has come. So a heartbeat costs no more
//! than a store. Pure.

use std::collections::BTreeMap;
use std::rc::Rc;

use rt::Instant;

/// Which alarm it is. Ids are shared with the group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum AlarmKey {
    /// The session of a member, or of a member id that was assigned and not used yet, has timed
    /// out.
    Session(Rc<str>, Rc<str>),
    /// The group has waited long enough for members to join.
    Join(Rc<str>),
    /// The group has waited long enough for members to sync.
    Sync(Rc<str>),
    /// A member of the consumer protocol has not revoked, joined or synced within its rebalance timeout.
    Rebalance(Rc<str>, Rc<str>),
}

type Place = (Instant, u64);

/// One timer. `queued <= due` whenever both are set.
#[derive(Debug, Default)]
pub(super) struct Alarm {
    due: Option<Instant>,
    queued: Option<Place>,
}

impl Alarm {
    pub(super) fn is_set(&self) -> bool {
        self.due.is_some()
    }
}

#[derive(Debug, Default)]
pub(super) struct Alarms {
    queue: BTreeMap<Place, AlarmKey>,
    next: u64,
}

impl Alarms {
    pub(super) fn set(&mut self, alarm: &mut Alarm, due: Instant, key: impl FnOnce() -> AlarmKey) {
        alarm.due = Some(due);
        if alarm.queued.is_some_and(|(at, _)| at <= due) {
            return;
        }
        self.withdraw(alarm);
        self.queue_up(alarm, due, key());
    }

    pub(super) fn cancel(&mut self, alarm: &mut Alarm) {
        alarm.due = None;
        self.withdraw(alarm);
    }

    /// Removes the first alarm in the queue at or before `now`. [`Alarms::fire`] tells whether it
    /// is due or was postponed.
    pub(super) fn pop(&mut self, now: Instant) -> Option<AlarmKey> {
        let first = self.queue.first_entry().filter(|first| first.key().0 <= now)?;
        Some(first.remove())
    }

    /// To be called after `pop` returned `key` for this alarm. True if it is due; it is unset then.
    pub(super) fn fire(&mut self, alarm: &mut Alarm, now: Instant, key: AlarmKey) -> bool {
        alarm.queued = None;
        match alarm.due {
            Some(due) if due > now => {
                self.queue_up(alarm, due, key);
                false
            }
            Some(_) => {
                alarm.due = None;
                true
            }
            None => false,
        }
    }

    /// No alarm goes off before this.
    pub(super) fn next(&self) -> Option<Instant> {
        self.queue.first_key_value().map(|((at, _), _)| *at)
    }

    fn queue_up(&mut self, alarm: &mut Alarm, due: Instant, key: AlarmKey) {
        let place = (due, self.next);
        self.next += 1;
        alarm.queued = Some(place);
        self.queue.insert(place, key);
    }

    fn withdraw(&mut self, alarm: &mut Alarm) {
        if let Some(place) = alarm.queued.take() {
            self.queue.remove(&place);
        }
    }
}
