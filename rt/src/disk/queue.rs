//! Decides which of a disk's reads, flushes and maintenance operations may begin. Pure.
//!
//! Each class is served in the order of arrival. Reads have a window of bytes in flight, beyond which
//! each shard may have one. A short read counts for more than its bytes, because a volume may limit
//! operations. The other two classes share a window,
//! which holds a single short operation unless a debt is high. So a commit waits
//! for at most one of them. Below that debt, a class pauses after each operation. Of the two, the one
//! that has been due for longer goes first, so neither starves.
//!
//! Whichever shard changes the queue admits all operations that may begin, also those of other shards.
//! If each had to be the first of its class when it polls, a disk would get one operation for each
//! pass through a busy shard's tasks.

use std::collections::{BTreeMap, VecDeque};
use std::task::Waker;
use std::time::Duration;

use super::{Class, ClassStats, Work};
use crate::{Instant, ShardId, BLOCK_BYTES};

pub(super) const STEP_MAX_BYTES: u64 = 1 << 20;
pub(super) const WINDOW_MAX_BYTES: u64 = 4 << 20;
pub(super) const QUEUED: [Class; 3] = [Class::Read, Class::Flush, Class::Maintenance];
/// A stall of the disk must not be followed by a pause that is 31 times as long.
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// If a class has started no operation for this long, its next one starts without waiting for others.
/// So a hanging write or a stalled shard delays the others, but does not stop them.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// The least share of maintenance while no client uses the disk. Other nodes may be using it.
const IDLE_SHARE: f64 = 0.5;
/// Above this debt, a class has the disk all the time and still falls behind.
const URGENT_DEBT: f64 = 0.5;

/// What the meter knows about the disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct Conditions {
    pub has_commits: bool,
    pub has_reads: bool,
    /// The size of an operation that delays a commit only a little.
    pub step_bytes: u64,
    pub read_window_bytes: u64,
    /// What a shorter read takes of that window.
    pub read_least_bytes: u64,
}

impl Conditions {
    pub(crate) fn step_bytes(&self, work: Work) -> u64 {
        let bytes = match work.class {
            Class::Read => self.read_window_bytes / 2,
            _ => (self.step_bytes as f64 * self.share(work).max(1.0)) as u64,
        };
        bytes.min(STEP_MAX_BYTES).next_multiple_of(BLOCK_BYTES as u64)
    }

    /// Up to 1, the part of the time with an operation in flight. Above, the steps in flight.
    fn share(&self, work: Work) -> f64 {
        let share = (10.0 * work.debt - 5.0).exp2();
        let is_idle = work.class == Class::Maintenance && !self.has_commits && !self.has_reads;
        if is_idle {
            share.max(IDLE_SHARE)
        } else {
            share
        }
    }
}

/// When a class last had the disk, and what that operation was like.
#[derive(Clone, Copy, Default)]
pub(super) struct Use {
    /// [`Instant::FAR`] while an operation is in flight.
    pub until: Instant,
    pub bytes: u64,
    pub is_urgent: bool,
}

#[derive(Default)]
pub(super) struct Queue {
    lanes: [Lane; 3],
    tickets: u64,
}

#[derive(Default)]
struct Lane {
    waiting: VecDeque<Request>,
    /// How many of them have each debt. Its bits sort like the number.
    debts: BTreeMap<u64, usize>,
    running: Vec<Request>,
    began: Instant,
    /// The end and the duration of the last operation.
    ended: Instant,
    took: Duration,
    last_bytes: u64,
    stats: ClassStats,
}

struct Request {
    ticket: u64,
    shard: ShardId,
    work: Work,
    bytes: u64,
    /// When it arrived, and later when it began.
    since: Instant,
    waker: Option<Waker>,
}

impl Queue {
    /// Returns the ticket. The caller must [`Self::leave`] with it, whether it was admitted or not.
    pub(crate) fn enter(&mut self, shard: ShardId, work: Work, bytes: u64, now: Instant) -> u64 {
        self.tickets += 1;
        let request = Request { ticket: self.tickets, shard, work, bytes, since: now, waker: None };
        let lane = &mut self.lanes[work.class as usize];
        *lane.debts.entry(work.debt.abs().to_bits()).or_default() += 1;
        lane.waiting.push_back(request);
        self.tickets
    }

    /// `None` if the operation begins. Otherwise the caller asks again at that time, or when it is woken.
    pub(crate) fn admit(
        &mut self,
        class: Class,
        ticket: u64,
        (now, conditions): (Instant, Conditions),
        waker: &Waker,
    ) -> Option<Instant> {
        let lane = &mut self.lanes[class as usize];
        let Some(place) = lane.place_of(ticket) else {
            let admitted = lane.running.iter_mut().find(|request| request.ticket == ticket);
            admitted.expect("it has entered").since = now;
            return None;
        };
        let Request { since, shard, .. } = lane.waiting[place];
        let overdue = since.max(lane.began) + WAIT_MAX;
        let due = match class == Class::Read && lane.running.iter().all(|it| it.shard != shard) {
            true => Some(now),
            false => (place == 0).then(|| self.due(class, now, &conditions)).flatten(),
        };
        let start = due.map_or(overdue, |due| due.min(overdue));
        let lane = &mut self.lanes[class as usize];
        if start > now {
            lane.waiting[place].waker = Some(waker.clone());
            // The class that is to go first may lose that place while both sleep.
            return Some(if place == 0 { start.min(now + PAUSE_MAX) } else { start });
        }
        lane.begin(place, now);
        None
    }

    pub(crate) fn leave(&mut self, class: Class, ticket: u64, now: Instant) {
        let lane = &mut self.lanes[class as usize];
        let Some(place) = lane.running.iter().position(|request| request.ticket == ticket) else {
            lane.take(lane.place_of(ticket).expect("it has entered"));
            return;
        };
        let request = lane.running.swap_remove(place);
        lane.ended = now;
        lane.took = now - request.since;
    }

    /// Admits all that may begin. Returns their wakers, and those of the requests whose time may have
    /// changed: the first of each class except for this ticket, and this shard's first read.
    pub(crate) fn dispatch(
        &mut self,
        (shard, ticket): (ShardId, u64),
        (now, conditions): (Instant, Conditions),
    ) -> Vec<Waker> {
        let mut wakers = Vec::new();
        let may_begin = |queue: &Queue, class: &Class| {
            queue.due(*class, now, &conditions).is_some_and(|due| due <= now)
        };
        while let Some(class) = QUEUED.into_iter().find(|class| may_begin(self, class)) {
            wakers.extend(self.lanes[class as usize].begin(0, now));
        }
        let [reads, flushes, maintenance] = self.lanes.each_ref().map(|lane| &lane.waiting);
        let own_read = reads.iter().find(|request| request.shard == shard);
        let heads = [own_read, flushes.front(), maintenance.front()].into_iter().flatten();
        wakers.extend(heads.filter(|it| it.ticket != ticket).filter_map(|it| it.waker.clone()));
        wakers
    }

    pub(crate) fn use_of(&self, class: Class) -> Use {
        let lane = &self.lanes[class as usize];
        Use {
            until: if lane.running.is_empty() { lane.ended } else { Instant::FAR },
            bytes: lane.last_bytes,
            is_urgent: lane.stats.debt > URGENT_DEBT,
        }
    }

    pub(crate) fn stats(&self, class: Class, now: Instant) -> ClassStats {
        let stats = self.lanes[class as usize].stats;
        let is_current = now < self.use_of(class).until + WAIT_MAX;
        ClassStats { debt: if is_current { stats.debt } else { 0.0 }, ..stats }
    }

    /// When the first request of a class may begin. `None` if another operation must begin or end first.
    fn due(&self, class: Class, now: Instant, conditions: &Conditions) -> Option<Instant> {
        let [reads, flushes, maintenance] = &self.lanes;
        let (own, other) = match class {
            Class::Flush => (flushes, maintenance),
            Class::Maintenance => (maintenance, flushes),
            _ => {
                reads.waiting.front()?;
                let Conditions { read_window_bytes, read_least_bytes, .. } = *conditions;
                return fits(reads, &reads.running, read_window_bytes, read_least_bytes)
                    .then_some(now);
            }
        };
        let due = own.due(conditions)?;
        if due > now {
            return Some(due);
        }
        // Flushes win a tie.
        let is_first = other
            .due(conditions)
            .is_none_or(|other| other > due || (other == due && class == Class::Flush));
        let steps = own.share(conditions).max(other.share(conditions)).max(1.0);
        let window_bytes = WINDOW_MAX_BYTES.min((conditions.step_bytes as f64 * steps) as u64);
        let running = own.running.iter().chain(&other.running);
        // A sync has no bytes, and two of them delay a commit more than one step does.
        // But a window that has reached its limit must hold as many short operations as the debt allows.
        let least_bytes = (window_bytes as f64 / steps) as u64 / 3 * 2;
        (is_first && fits(own, running, window_bytes, least_bytes)).then_some(due)
    }
}

impl Lane {
    fn place_of(&self, ticket: u64) -> Option<usize> {
        self.waiting.binary_search_by_key(&ticket, |request| request.ticket).ok()
    }

    fn take(&mut self, place: usize) -> Request {
        let request = self.waiting.remove(place).expect("it waits there");
        let debt = request.work.debt.abs().to_bits();
        match self.debts.get_mut(&debt) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.debts.remove(&debt)),
        }
        request
    }

    fn begin(&mut self, place: usize, now: Instant) -> Option<Waker> {
        let request = self.take(place);
        self.stats.bytes += request.bytes;
        self.stats.waited += now - request.since;
        self.stats.debt = request.work.debt;
        self.last_bytes = request.bytes;
        self.began = now;
        self.running.push(Request { since: now, waker: None, ..request });
        request.waker
    }

    /// The highest debt counts for all that wait, because they keep their order.
    fn share(&self, conditions: &Conditions) -> f64 {
        let highest = self.waiting.front().zip(self.debts.last_key_value());
        highest.map_or(0.0, |(first, (debt, _))| {
            conditions.share(Work { debt: f64::from_bits(*debt), ..first.work })
        })
    }

    /// Since when its share allows the first request. `None` if there is none, or it must wait for the last.
    fn due(&self, conditions: &Conditions) -> Option<Instant> {
        let since = self.waiting.front()?.since;
        let share = self.share(conditions);
        if share > 1.0 {
            // Counting from the last operation lets the other class alternate with a long queue.
            return Some(since.max(self.ended));
        }
        let pause = self.took.mul_f64(1.0 / share - 1.0).min(PAUSE_MAX);
        self.running.is_empty().then(|| since.max(self.ended + pause))
    }
}

/// Whether a lane's first request fits into the window beside these. Each counts for at least `least_bytes`.
fn fits<'a>(
    lane: &Lane,
    running: impl IntoIterator<Item = &'a Request>,
    window_bytes: u64,
    least_bytes: u64,
) -> bool {
    let cost = |request: &Request| request.bytes.max(least_bytes);
    let in_flight: u64 = running.into_iter().map(cost).sum();
    in_flight == 0 || in_flight + lane.waiting.front().map_or(0, cost) <= window_bytes
}
