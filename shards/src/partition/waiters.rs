//! Requests that wait for a partition: produces for the commit of their entry, fetches for data.
//!
//! Part of a [`super::Partition`]. Every wait ends with its event, with the deletion of the topic,
//! or when leadership is lost; handlers add the time limit of their request. Abandoned waits are
//! removed when the lists grow.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use rt::local::oneshot;
use wal::Index;

use super::watch::Watchers;

/// Abandoned waits for data are removed whenever the list has doubled since the last time.
const SWEEP_AT_LEAST: usize = 64;
/// An empty queue keeps memory for so many waits.
const KEPT_WAITS: usize = 16;

/// How a wait ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The event has happened.
    Done,
    /// This replica is not the leader any more: the entry may or may not be committed.
    LeadershipLost,
    /// This replica has lost contact with a majority, and there can be no other leader: the entry may
    /// or may not be committed.
    MajorityLost,
    /// The topic was deleted.
    Deleted,
}

/// A wait; it may be over already.
pub enum Wait {
    Over(Outcome),
    Pending(oneshot::Receiver<Outcome>),
}

impl Future for Wait {
    type Output = Outcome;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Outcome> {
        match &mut *self {
            Wait::Over(outcome) => Poll::Ready(*outcome),
            // The partition was dropped with all its waits.
            Wait::Pending(receiver) => {
                Pin::new(receiver).poll(context).map(|sent| sent.unwrap_or(Outcome::Deleted))
            }
        }
    }
}

/// Waits for entries, ordered by index.
type Queue = VecDeque<(Index, oneshot::Sender<Outcome>)>;

#[derive(Default)]
pub(crate) struct Waiters {
    commits: Queue,
    persists: Queue,
    receipts: Queue,
    majorities: Queue,
    /// Everything up to here is durable on this replica.
    persisted: Index,
    /// Share fetches and features that wait for the high watermark, and for the last stable offset.
    data: Readers,
    stable: Readers,
    pub(super) watchers: Watchers,
    leadership: Vec<oneshot::Sender<Outcome>>,
    /// A request may begin to wait for its append only after the deletion. Nothing would end that wait.
    is_deleted: bool,
}

/// Waits until an end of the log exceeds their offsets.
#[derive(Default)]
struct Readers {
    waiting: Vec<(i64, oneshot::Sender<Outcome>)>,
    swept_length: usize,
}

impl Waiters {
    pub(crate) fn wait_for_commit(&mut self, index: Index, committed: Index) -> Wait {
        wait_for(&mut self.commits, index, committed, self.is_deleted)
    }

    pub(crate) fn wait_for_persist(&mut self, index: Index) -> Wait {
        wait_for(&mut self.persists, index, self.persisted, self.is_deleted)
    }

    pub(super) fn wait_for_receipt(&mut self, index: Index, received: Index) -> Wait {
        wait_for(&mut self.receipts, index, received, self.is_deleted)
    }

    pub(super) fn wait_for_majority(&mut self, index: Index, reached: Index) -> Wait {
        wait_for(&mut self.majorities, index, reached, self.is_deleted)
    }

    /// Waits until the high watermark exceeds `offset`.
    pub(crate) fn wait_for_data(
        &mut self,
        offset: i64,
        high_watermark: i64,
        deleted: bool,
    ) -> Wait {
        self.data.wait(offset, high_watermark, deleted)
    }

    pub(crate) fn wait_for_stable(
        &mut self,
        offset: i64,
        last_stable_offset: i64,
        deleted: bool,
    ) -> Wait {
        self.stable.wait(offset, last_stable_offset, deleted)
    }

    pub(crate) fn wait_for_leadership(&mut self, leads: bool) -> Wait {
        if leads {
            return Wait::Over(Outcome::Done);
        }
        let (sender, receiver) = rt::oneshot();
        self.leadership.push(sender);
        Wait::Pending(receiver)
    }

    /// This replica leads and knows the high watermark.
    pub(crate) fn leads(&mut self) {
        for sender in self.leadership.drain(..) {
            let _ = sender.send(Outcome::Done);
        }
    }

    /// Everything up to `index` is committed.
    pub(crate) fn committed(&mut self, index: Index) {
        release(&mut self.commits, index);
        self.on_majority(index);
    }

    /// Everything up to `index` is durable on a majority, but may not be applied here.
    pub(super) fn on_majority(&mut self, index: Index) {
        release(&mut self.majorities, index);
        self.received(index);
    }

    /// A majority has received everything up to `index`.
    pub(super) fn received(&mut self, index: Index) {
        release(&mut self.receipts, index);
    }

    /// Everything up to `index` is durable on this replica.
    pub(crate) fn persisted(&mut self, index: Index) {
        self.persisted = self.persisted.max(index);
        release(&mut self.persists, index);
    }

    /// Entries from `from` on are gone: what takes their place is not durable yet, and is not what anybody
    /// waits for.
    pub(crate) fn truncated(&mut self, from: Index) {
        self.persisted = self.persisted.min(from.previous());
        for waits in
            [&mut self.commits, &mut self.persists, &mut self.receipts, &mut self.majorities]
        {
            let kept = waits.partition_point(|(index, _)| *index < from);
            for (_, sender) in waits.drain(kept..) {
                let _ = sender.send(Outcome::LeadershipLost);
            }
        }
    }

    /// The high watermark is now `high_watermark`.
    pub(crate) fn data_up_to(&mut self, high_watermark: i64) {
        self.data.wake(high_watermark);
        self.watchers.notify();
    }

    pub(crate) fn stable_up_to(&mut self, last_stable_offset: i64) {
        self.stable.wake(last_stable_offset);
    }

    /// This replica no longer leads.
    pub(crate) fn leadership_lost(&mut self) {
        self.end(Outcome::LeadershipLost);
    }

    /// This replica cannot reach a majority, and there is no other leader.
    pub(crate) fn majority_lost(&mut self) {
        self.end(Outcome::MajorityLost);
    }

    /// This replica will never be the leader again, so waits for that end too.
    pub(crate) fn give_up(&mut self) {
        self.leadership.clear();
        self.leadership_lost();
    }

    /// The partition was deleted.
    pub(crate) fn fail_all(&mut self) {
        self.is_deleted = true;
        self.leadership.clear();
        self.end(Outcome::Deleted);
    }

    fn end(&mut self, outcome: Outcome) {
        self.watchers.notify();
        let queues =
            [&mut self.commits, &mut self.persists, &mut self.receipts, &mut self.majorities];
        let entries = queues.into_iter().flat_map(std::mem::take).map(|(_, sender)| sender);
        let data = self
            .data
            .waiting
            .drain(..)
            .chain(self.stable.waiting.drain(..))
            .map(|(_, sender)| sender);
        for sender in entries.chain(data) {
            let _ = sender.send(outcome);
        }
    }
}

impl Readers {
    fn wait(&mut self, offset: i64, end: i64, deleted: bool) -> Wait {
        if deleted {
            return Wait::Over(Outcome::Deleted);
        }
        if end > offset {
            return Wait::Over(Outcome::Done);
        }
        if self.waiting.len() >= SWEEP_AT_LEAST.max(2 * self.swept_length) {
            self.waiting.retain(|(_, sender)| !sender.is_closed());
            self.swept_length = self.waiting.len();
        }
        let (sender, receiver) = rt::oneshot();
        self.waiting.push((offset, sender));
        Wait::Pending(receiver)
    }

    fn wake(&mut self, end: i64) {
        for (_, sender) in self.waiting.extract_if(.., |(offset, _)| *offset < end) {
            let _ = sender.send(Outcome::Done);
        }
    }
}

fn wait_for(waits: &mut Queue, index: Index, reached: Index, is_deleted: bool) -> Wait {
    if index <= reached {
        return Wait::Over(Outcome::Done);
    }
    if is_deleted {
        return Wait::Over(Outcome::Deleted);
    }
    let (sender, receiver) = rt::oneshot();
    // Only the retry of a batch waits for an earlier entry than the last one.
    let place = waits.partition_point(|(other, _)| *other <= index);
    waits.insert(place, (index, sender));
    Wait::Pending(receiver)
}

fn release(waits: &mut Queue, index: Index) {
    let reached = waits.partition_point(|(other, _)| *other <= index);
    for (_, sender) in waits.drain(..reached) {
        let _ = sender.send(Outcome::Done);
    }
    if waits.is_empty() {
        waits.shrink_to(KEPT_WAITS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(wait: &mut Wait) -> Option<Outcome> {
        let mut context = Context::from_waker(std::task::Waker::noop());
        match Pin::new(wait).poll(&mut context) {
            Poll::Ready(outcome) => Some(outcome),
            Poll::Pending => None,
        }
    }

    #[test]
    fn commits_release_what_they_cover_and_nothing_else() {
        let mut waiters = Waiters::default();
        let mut past = waiters.wait_for_commit(Index(3), Index(3));
        let mut next = waiters.wait_for_commit(Index(4), Index(3));
        let mut duplicate = waiters.wait_for_commit(Index(4), Index(3));
        let mut later = waiters.wait_for_commit(Index(5), Index(3));
        assert_eq!(outcome(&mut past), Some(Outcome::Done));
        assert_eq!(outcome(&mut next), None);
        waiters.committed(Index(4));
        assert_eq!(outcome(&mut next), Some(Outcome::Done));
        assert_eq!(outcome(&mut duplicate), Some(Outcome::Done));
        assert_eq!(outcome(&mut later), None);
        waiters.leadership_lost();
        assert_eq!(outcome(&mut later), Some(Outcome::LeadershipLost));
    }

    /// Otherwise a produce with acks=1 gets a response before its record is durable.
    #[test]
    fn what_takes_the_place_of_a_truncated_entry_is_waited_for() {
        let mut waiters = Waiters::default();
        waiters.persisted(Index(12));
        let mut replaced = waiters.wait_for_commit(Index(10), Index(9));
        waiters.truncated(Index(10));
        assert_eq!(outcome(&mut replaced), Some(Outcome::LeadershipLost));
        assert_eq!(outcome(&mut waiters.wait_for_persist(Index(9))), Some(Outcome::Done));
        let mut anew = waiters.wait_for_persist(Index(12));
        assert_eq!(outcome(&mut anew), None);
        waiters.persisted(Index(12));
        assert_eq!(outcome(&mut anew), Some(Outcome::Done));
    }

    #[test]
    fn data_waits_end_when_the_high_watermark_passes_their_offset() {
        let mut waiters = Waiters::default();
        assert_eq!(outcome(&mut waiters.wait_for_data(4, 5, false)), Some(Outcome::Done));
        let mut at_end = waiters.wait_for_data(5, 5, false);
        waiters.data_up_to(5);
        assert_eq!(outcome(&mut at_end), None);
        waiters.data_up_to(6);
        assert_eq!(outcome(&mut at_end), Some(Outcome::Done));
    }

    #[test]
    fn deletion_ends_everything_also_later() {
        let mut waiters = Waiters::default();
        let mut data = waiters.wait_for_data(0, 0, false);
        let mut commit = waiters.wait_for_commit(Index(9), Index(0));
        let leadership = waiters.wait_for_leadership(false);
        waiters.fail_all();
        let later =
            [waiters.wait_for_commit(Index(9), Index(0)), waiters.wait_for_persist(Index(9))];
        for mut wait in later.into_iter().chain([leadership]) {
            assert_eq!(outcome(&mut wait), Some(Outcome::Deleted));
        }
        assert_eq!(outcome(&mut data), Some(Outcome::Deleted));
        assert_eq!(outcome(&mut commit), Some(Outcome::Deleted));
        assert_eq!(outcome(&mut waiters.wait_for_data(0, 0, true)), Some(Outcome::Deleted));
    }

    #[test]
    fn abandoned_data_waits_are_swept() {
        let mut waiters = Waiters::default();
        for _ in 0..10 * SWEEP_AT_LEAST {
            drop(waiters.wait_for_data(0, 0, false));
        }
        assert!(
            waiters.data.waiting.len() <= SWEEP_AT_LEAST,
            "{} waits are kept",
            waiters.data.waiting.len()
        );
    }
}
