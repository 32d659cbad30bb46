//! The queue of futures that run behind all other tasks of a shard ([`crate::Shard::in_background`]).
//!
//! Each poll of such a future needs a turn. The executor gives one when no task can run, and one at
//! the end of each time slice, so that a busy shard does not starve them. Turns go in order of arrival.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::task::{Poll, Waker};

#[derive(Default)]
pub(crate) struct Background {
    waiting: RefCell<VecDeque<Waker>>,
    /// The number of turns that were given. It is the ticket of the first one in `waiting`.
    given: Cell<u64>,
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

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.borrow().is_empty()
    }

    pub(super) fn give_turn(&self) {
        let Some(first) = self.waiting.borrow_mut().pop_front() else { return };
        self.given.set(self.given.get() + 1);
        first.wake();
    }
}
