//! Decides which of a disk's reads, flushes and maintenance operations may begin. Pure.
//!
//! Each class is served in the order of arrival. Reads have a window of bytes in flight, beyond which
//! each shard may have one. The other two classes share a window,
//! which holds a single short operation unless a debt is high. So a commit waits
//! for at most one of them. Below that debt, a class pauses after each operation. Of the two, the one
//! that has been due for longer goes first, so neither starves.

use std::collections::VecDeque;
use std::task::Waker;
use std::time::Duration;

use super::{Class, ClassStats, Work};
use crate::{Instant, ShardId, BLOCK_BYTES};

pub(super) const STEP_MAX_BYTES: u64 = 1 << 20;
pub(super) const WINDOW_MAX_BYTES: u64 = 4 << 20;
/// A stall of the disk must not be followed by a pause that is 31 times as long.
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// If a class has started no operation for this long, its next one starts without waiting for others.
/// So a hanging write or a stalled shard delays the others, but does not stop them.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// The least share of maintenance while no client uses the disk. Other nodes may be using it.
const IDLE_SHARE: f64 = 0.5;

/// What the meter knows about the disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct Conditions {
    pub has_commits: bool,
    pub has_reads: bool,
    /// The size of an operation that delays a commit only a little.
    pub step_bytes: u64,
    pub read_window_bytes: u64,
}

impl Conditions {
    pub fn step_bytes(&self, work: Work) -> u64 {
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

/// When a class last had the disk, and the size of that operation.
#[derive(Clone, Copy, Default)]
pub(super) struct Use {
    /// [`Instant::FAR`] while an operation is in flight.
    pub until: Instant,
    pub bytes: u64,
}

#[derive(Default)]
pub(super) struct Queue {
    lanes: [Lane; 3],
    tickets: u64,
}

#[derive(Default)]
struct Lane {
    waiting: VecDeque<Request>,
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
    pub fn enter(&mut self, shard: ShardId, work: Work, bytes: u64, now: Instant) -> u64 {
        self.tickets += 1;
        let request = Request { ticket: self.tickets, shard, work, bytes, since: now, waker: None };
        self.lanes[work.class as usize].waiting.push_back(request);
        self.tickets
    }

    /// `None` if the operation begins. Otherwise the caller asks again at that time, or when it is woken.
    pub fn admit(
        &mut self,
        class: Class,
        ticket: u64,
        (now, conditions): (Instant, Conditions),
        waker: &Waker,
    ) -> Option<Instant> {
        let Lane { waiting, running, began, .. } = &self.lanes[class as usize];
        let place = waiting
            .binary_search_by_key(&ticket, |request| request.ticket)
            .expect("it has entered");
        let Request { since, shard, .. } = waiting[place];
        let overdue = since.max(*began) + WAIT_MAX;
        let due = match class == Class::Read && running.iter().all(|other| other.shard != shard) {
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
        let request = lane.waiting.remove(place).expect("it was found");
        lane.stats.bytes += request.bytes;
        lane.stats.waited += now - request.since;
        lane.stats.debt = request.work.debt;
        lane.last_bytes = request.bytes;
        lane.began = now;
        lane.running.push(Request { since: now, waker: None, ..request });
        None
    }

    /// Returns the size and the duration of the operation, if it had begun.
    pub fn leave(&mut self, class: Class, ticket: u64, now: Instant) -> Option<(u64, Duration)> {
        let lane = &mut self.lanes[class as usize];
        let Some(place) = lane.running.iter().position(|request| request.ticket == ticket) else {
            lane.waiting.retain(|request| request.ticket != ticket);
            return None;
        };
        let request = lane.running.swap_remove(place);
        lane.ended = now;
        lane.took = now - request.since;
        Some((request.bytes, lane.took))
    }

    /// The wakers of the first request of each class and of this shard's first read, except for that
    /// with this ticket.
    pub fn heads(&self, shard: ShardId, ticket: u64) -> [Option<Waker>; 4] {
        let [reads, flushes, maintenance] = self.lanes.each_ref().map(|lane| &lane.waiting);
        let own_read = reads.iter().find(|request| request.shard == shard);
        let heads = [reads.front(), own_read, flushes.front(), maintenance.front()];
        heads.map(|head| head.filter(|head| head.ticket != ticket)?.waker.clone())
    }

    pub fn use_of(&self, class: Class) -> Use {
        let lane = &self.lanes[class as usize];
        Use {
            until: if lane.running.is_empty() { lane.ended } else { Instant::FAR },
            bytes: lane.last_bytes,
        }
    }

    pub fn stats(&self, class: Class, now: Instant) -> ClassStats {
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
                return fits(reads, &reads.running, conditions.read_window_bytes, 0).then_some(now)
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
        (is_first && fits(own, running, window_bytes, conditions.step_bytes / 3 * 2)).then_some(due)
    }
}

impl Lane {
    /// The highest debt counts for all that wait, because they keep their order.
    fn share(&self, conditions: &Conditions) -> f64 {
        let highest = self
            .waiting
            .iter()
            .map(|request| request.work)
            .max_by(|a, b| a.debt.total_cmp(&b.debt));
        highest.map_or(0.0, |work| conditions.share(work))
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
