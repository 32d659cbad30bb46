//! The queue of futures that run behind all other tasks of a shard ([`crate::Shard::in_background`]).
//!
//! Each poll of such a future needs a turn, and turns go in order of arrival. A shard gives one when
//! no task can run. A shard that is always busy gives a few each millisecond, so none starves.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::task::{Poll, Waker};
use std::time::Duration;

use crate::task::Queue;
use crate::Instant;

/// After giving turns for this long, the shard sleeps for up to this long. Other threads on its CPU run
/// meanwhile, above all the kernel's worker that completes its writes.
const PAUSE: Duration = Duration::from_micros(50);
/// A busy shard gives more turns this long after the last ones have run.
const BUSY_EVERY: Duration = Duration::from_millis(1);
/// It gives one for this many futures that wait, up to a limit. With a single turn, thousands of
/// unauthenticated clients that send single bytes would make every login time out.
const WAITING_PER_TURN: usize = 16;
const BUSY_TURNS_MAX: usize = 16;

#[derive(Default)]
pub(crate) struct Background {
    waiting: RefCell<VecDeque<Waker>>,
    /// The number of turns that were given. It is the ticket of the first one in `waiting`.
    given: Cell<u64>,
    /// The polls until the last turns have run, which were at the end of the run queue.
    polls_left: Cell<usize>,
    /// When that has happened.
    last_run: Cell<Instant>,
    /// The first turn since the last pause.
    working_since: Cell<Option<Instant>>,
}

impl Background {
    /// Ready when the caller may poll once. `ticket` is its place in the queue, and `None` at first.
    pub(crate) fn poll_turn(&self, ticket: &mut Option<u64>, waker: &Waker) -> Poll<()> {
        let (mut waiting, given) = (self.waiting.borrow_mut(), self.given.get());
        match *ticket {
            None => {
                *ticket = Some(given + waiting.len() as u64);
                waiting.push_back(waker.clone());
            }
            Some(own) if own >= given => waiting[(own - given) as usize].clone_from(waker),
            Some(_) => {
                *ticket = None;
                return Poll::Ready(());
            }
        }
        Poll::Pending
    }

    /// No task can run. Gives a turn or demands a pause; returns how long the shard may sleep then.
    pub(crate) fn while_idle(&self, queue: &Queue, now: Instant) -> Option<Duration> {
        let since = self.working_since.take().unwrap_or(now);
        if self.waiting.borrow().is_empty() {
            return None;
        }
        if now > since + PAUSE {
            return Some(PAUSE);
        }
        self.working_since.set(Some(since));
        self.give_turn(queue);
        Some(Duration::ZERO)
    }

    /// A time slice has ended, or there is new work.
    pub(crate) fn while_busy(&self, queue: &Queue, now: impl Fn() -> Instant) {
        let turns = self.waiting.borrow().len().div_ceil(WAITING_PER_TURN).min(BUSY_TURNS_MAX);
        if turns > 0 && self.polls_left.get() == 0 && now() > self.last_run.get() + BUSY_EVERY {
            (0..turns).for_each(|_| self.give_turn(queue));
        }
    }

    /// The executor has polled a task.
    pub(crate) fn polled(&self, now: impl Fn() -> Instant) {
        if self.polls_left.replace(self.polls_left.get().saturating_sub(1)) == 1 {
            self.last_run.set(now());
        }
    }

    fn give_turn(&self, queue: &Queue) {
        let Some(first) = self.waiting.borrow_mut().pop_front() else { return };
        self.given.set(self.given.get() + 1);
        first.wake();
        self.polls_left.set(queue.runnable_tasks());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::Remote;

    fn queue() -> Queue {
        Queue::new(Remote::new(Box::new(|_| {})))
    }

    fn with_waiting(count: usize) -> Background {
        let background = Background::default();
        for _ in 0..count {
            assert!(background.poll_turn(&mut None, Waker::noop()).is_pending());
        }
        background
    }

    fn at(micros: u64) -> Instant {
        Instant::ZERO + Duration::from_micros(micros)
    }

    #[test]
    fn a_long_turn_is_followed_by_one_pause() {
        let background = with_waiting(3);
        let sleeps =
            [0, 10, 300, 301, 302].map(|micros| background.while_idle(&queue(), at(micros)));
        let turn = Some(Duration::ZERO);
        assert_eq!(sleeps, [turn, turn, Some(PAUSE), turn, None]);
    }

    #[test]
    fn a_busy_shard_gives_more_turns_to_a_longer_queue() {
        for (waiting, turns) in [(2, 1), (40, 3), (10_000, 16)] {
            let background = with_waiting(waiting);
            background.while_busy(&queue(), || at(5_000));
            assert_eq!(background.given.get(), turns);
        }
    }

    #[test]
    fn a_busy_shard_gives_no_turns_until_the_last_ones_have_run() {
        let (background, queue) = (with_waiting(16), queue());
        let _entered = queue.enter();
        let _tasks = [queue.spawn(async {}), queue.spawn(async {})];
        let given_at = |micros| {
            background.while_busy(&queue, || at(micros));
            background.given.get()
        };
        assert_eq!(given_at(5_000), 1);
        background.polled(|| at(7_000));
        assert_eq!(given_at(9_000), 1);
        background.polled(|| at(10_000));
        assert_eq!([given_at(10_900), given_at(11_100)], [1, 2]);
        queue.drop_all();
    }
}
