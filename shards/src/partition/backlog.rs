//! The queue of appends that wait because the write-ahead log, or the Raft group of their
//! partition, has no space.
//!
//! There is one queue per shard, in order of arrival. While the log is full, all appends wait;
//! while a group is full, only those of its partition. Its batches count as request memory. Each
//! caller limits its own waiting time: if it drops its place, nothing was appended. As long as no append
//! waits, the only cost is a check of the empty queue.
//!
//! A batch without idempotence also waits here while its partition is [stalled](stalls). In the log it
//! would time out, and its retry would duplicate it. All other batches pass it.
//!
//! Every batch of a client passes through here. So the backlog also keeps a batch from overtaking
//! the retry of the one before it; [`failed_batches`](super::failed_batches) says why, and
//! `net::retry_order` does so for producers without idempotence.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use net::batch::Batch;
use net::retry_order::Sent;
use raft::Groups;
use rt::local::oneshot;
use rt::{Instant, Notify};
use wal::{GroupId, Wal};

use self::stalls::Acks;
use crate::partition::failed_batches::{Boundary, FailedBatches};
use crate::partition::{AppendError, Appended, Full, Partition, PartitionRef};

pub(crate) mod stalls;

/// The memory of a waiting append without its batch.
const WAITING_OVERHEAD_BYTES: u64 = 256;
/// Under load, batches wait for a shorter time than this, and are not read again.
const VERIFY_AFTER: Duration = Duration::from_millis(500);

/// The state of a new append.
pub enum Begun {
    /// It is in the log.
    Appended(Appended),
    /// It waits in the queue.
    Waits(Place),
}

/// The queue of one shard. Cheap to clone.
#[derive(Clone)]
pub struct Backlog {
    shared: Rc<Shared>,
}

struct Shared {
    queue: RefCell<Queue>,
    /// Notified when the queue must be checked: appends were added or dropped.
    wakeup: Notify,
    failed: RefCell<FailedBatches<GroupId>>,
    /// How many appends were made after a wait.
    appended_count: Cell<u64>,
    stalls: RefCell<stalls::Stalls>,
    /// See [`Backlog::hold`].
    held: RefCell<BTreeSet<GroupId>>,
}

#[derive(Default)]
struct Queue {
    /// In order of arrival.
    waiting: VecDeque<Waiting>,
    /// The groups of the waiting appends, and what each waits for.
    groups: BTreeMap<GroupId, Full>,
    /// The stalls for which the other appends wait.
    stalled: BTreeSet<(GroupId, Acks)>,
    /// The sum of their costs: at most `max_bytes`.
    bytes: u64,
    max_bytes: u64,
    /// The write-ahead log was full at the last attempt.
    log_is_full: bool,
    /// A group was full or stalled at the last attempt.
    group_is_full: bool,
}

struct Waiting {
    group: GroupId,
    partition: PartitionRef,
    batch: Batch,
    sent: Option<Sent>,
    acks: Acks,
    verified_at: Instant,
    response: oneshot::Sender<Result<Appended, AppendError>>,
}

impl Waiting {
    /// Refuses a batch that has changed in memory during a long wait.
    fn verify(&mut self) -> Result<(), AppendError> {
        let partition = self.partition.borrow();
        let now = partition.groups.shard().now();
        if now < self.verified_at + VERIFY_AFTER {
            return Ok(());
        }
        self.verified_at = now;
        partition.verify_waited(&self.batch)
    }

    /// The longest batches must be able to wait too. They count fully in the memory of requests.
    fn cost_bytes(&self, max_bytes: u64) -> u64 {
        (self.batch.bytes.len() as u64).min(max_bytes / 2) + WAITING_OVERHEAD_BYTES
    }
}

impl Backlog {
    pub(crate) fn new(max_bytes: u64) -> Backlog {
        let queue = RefCell::new(Queue { max_bytes, ..Queue::default() });
        let (failed, appended_count, stalls, held) = Default::default();
        let shared = Shared { queue, wakeup: Notify::new(), failed, appended_count, stalls, held };
        Backlog { shared: Rc::new(shared) }
    }

    /// Appends a batch, or queues it after those that must come before it.
    pub fn append(&self, partition: &PartitionRef, batch: &Batch) -> Result<Begun, AppendError> {
        self.append_sent(partition, batch, None, Acks::None)
    }

    /// As [`Self::append`]. A batch with `sent` also keeps its order among those of its connection.
    pub(crate) fn append_sent(
        &self,
        partition: &PartitionRef,
        batch: &Batch,
        sent: Option<&Sent>,
        acks: Acks,
    ) -> Result<Begun, AppendError> {
        let group = partition.borrow().identity().owner.group;
        // Adding an append to the queue changes nothing for the earlier ones.
        let joins = {
            let queue = self.shared.queue.borrow();
            queue.must_wait(group) || queue.follows_stalled(group, sent, acks)
        };
        match self.take_turn(partition, batch, sent, acks) {
            Ok(Some(appended)) => return Ok(Begun::Appended(appended)),
            Ok(None) => {}
            Err(error) => return Err(self.noted(group, batch, sent, error)),
        }
        let (response, receiver) = rt::oneshot();
        let partition = partition.clone();
        let verified_at = partition.borrow().groups.shard().now();
        let waiting = Waiting {
            group,
            partition,
            batch: batch.clone(),
            sent: sent.cloned(),
            acks,
            verified_at,
            response,
        };
        if !self.shared.queue.borrow_mut().push(waiting) {
            return Err(self.noted(group, batch, sent, AppendError::Full(Full::Backlog)));
        }
        if !joins {
            self.shared.wakeup.notify_one();
        }
        Ok(Begun::Waits(Place { receiver, backlog: Some(self.clone()) }))
    }

    /// Appends a batch, or notes what it must wait for and returns `None`.
    fn take_turn(
        &self,
        partition: &PartitionRef,
        batch: &Batch,
        sent: Option<&Sent>,
        acks: Acks,
    ) -> Result<Option<Appended>, AppendError> {
        let mut partition = partition.borrow_mut();
        let group = partition.identity().owner.group;
        let queue = || self.shared.queue.borrow_mut();
        let full = if queue().must_wait(group) {
            Some(queue().groups.get(&group).copied().unwrap_or(Full::Log))
        } else if queue().follows_stalled(group, sent, acks)
            || (sent.is_some() && self.would_stall(&partition, acks))
        {
            None
        } else {
            match self.try_append(&mut partition, batch, sent) {
                Err(AppendError::Full(full)) => Some(full),
                result => return result.map(Some),
            }
        };
        partition.check_open()?;
        if !sent.is_none_or(Sent::may_wait) {
            return Err(AppendError::AheadOfRetry);
        }
        match full {
            Some(full) => queue().note(group, full),
            None => queue().note_stall(group, acks),
        }
        Ok(None)
    }

    /// Appends a batch now, unless it would overtake the retry of the batch before it.
    fn try_append(
        &self,
        partition: &mut Partition,
        batch: &Batch,
        sent: Option<&Sent>,
    ) -> Result<Appended, AppendError> {
        let group = partition.identity().owner.group;
        if self.shared.held.borrow().contains(&group) {
            partition.check_open()?;
            return Err(AppendError::NoMajority);
        }
        let follows_failure = self.shared.failed.borrow_mut().take_previous(group, &batch.header);
        // A follower gives its usual response, so that the client looks for the leader.
        let overtakes = partition.is_leader()
            && ((follows_failure && partition.may_lack_earlier(batch))
                || sent.is_some_and(Sent::overtakes));
        // This comes first, so that a batch for which both hold is refused only once.
        if partition.refuses_latecomer(batch) || overtakes {
            return Err(AppendError::AheadOfRetry);
        }
        partition.append_of_client(batch).inspect(|_| sent.into_iter().for_each(Sent::appended))
    }

    /// The batch that ends at `end` has failed with a retriable error. Callers must report their
    /// own refusals before they append the next batch; the backlog notes those that it makes.
    pub(crate) fn note_failure(&self, group: GroupId, end: Option<Boundary>) {
        self.shared.failed.borrow_mut().note(group, end);
    }

    /// Returns the error of a batch, and notes the failure if it is retriable.
    fn noted(
        &self,
        group: GroupId,
        batch: &Batch,
        sent: Option<&Sent>,
        error: AppendError,
    ) -> AppendError {
        if error.code().is_retriable() {
            self.note_failure(group, Boundary::after(&batch.header));
            sent.into_iter().for_each(Sent::refused);
        }
        error
    }

    /// From now on, exactly these groups refuse batches because they are about to lose their majority.
    pub(crate) fn hold(&self, groups: BTreeSet<GroupId>) {
        self.shared.held.replace(groups);
    }

    /// What the queued appends of a group wait for.
    pub(crate) fn obstacle(&self, group: GroupId) -> Full {
        self.shared.queue.borrow().groups.get(&group).copied().unwrap_or(Full::Group)
    }

    /// How many appends wait.
    pub fn waiting(&self) -> usize {
        self.shared.queue.borrow().waiting.len()
    }

    /// A partition was deleted or is not led here any more: its waiting appends get their responses.
    pub(crate) fn look_again(&self) {
        if self.waiting() > 0 {
            self.shared.wakeup.notify_one();
        }
    }

    /// Tries the waiting appends again whenever there may be space. Runs as long as the shard.
    pub(crate) async fn run(self, wal: Wal, groups: Groups) {
        loop {
            let notified = self.shared.wakeup.notified();
            let space = wal.wait_for_space();
            let committed = groups.commits();
            self.take_turns();
            let (waits, group_is_full) = {
                let queue = self.shared.queue.borrow();
                (!queue.waiting.is_empty(), queue.group_is_full)
            };
            match (waits, group_is_full) {
                (false, _) => notified.await,
                (true, false) => drop(rt::either(notified, space).await),
                (true, true) => drop(rt::either(notified, rt::either(space, committed)).await),
            }
        }
    }

    /// One pass over the queue.
    fn take_turns(&self) {
        let waiting = {
            let mut queue = self.shared.queue.borrow_mut();
            let rest = Queue { max_bytes: queue.max_bytes, ..Queue::default() };
            std::mem::replace(&mut *queue, rest).waiting
        };
        // There is no await below, so no other append can come between.
        for mut waiting in waiting {
            let is_next = !self.shared.queue.borrow().must_wait(waiting.group);
            let verified = if is_next { waiting.verify() } else { Ok(()) };
            let sent = waiting.sent.as_ref();
            // A client that has left sends its batch again, so this one would be a duplicate.
            if waiting.response.is_closed() || sent.is_some_and(Sent::is_abandoned) {
                self.note_failure(waiting.group, Boundary::after(&waiting.batch.header));
                drop(waiting.response.send(Err(AppendError::Full(self.obstacle(waiting.group)))));
                continue;
            }
            let turn = |()| self.take_turn(&waiting.partition, &waiting.batch, sent, waiting.acks);
            match verified.and_then(turn) {
                Ok(Some(appended)) => {
                    self.shared.appended_count.update(|count| count + 1);
                    drop(waiting.response.send(Ok(appended)));
                }
                Ok(None) => self.shared.queue.borrow_mut().keep(waiting),
                Err(error) => {
                    let error = self.noted(waiting.group, &waiting.batch, sent, error);
                    drop(waiting.response.send(Err(error)));
                }
            }
        }
    }
}

impl Queue {
    /// Whether an append of this group would overtake another.
    fn must_wait(&self, group: GroupId) -> bool {
        !self.waiting.is_empty() && (self.log_is_full || self.groups.contains_key(&group))
    }

    /// Whether an append could overtake one of its connection that waits for the end of a stall.
    fn follows_stalled(&self, group: GroupId, sent: Option<&Sent>, acks: Acks) -> bool {
        sent.is_some() && self.stalled.contains(&(group, acks))
    }

    /// False if there is no space for it.
    fn push(&mut self, waiting: Waiting) -> bool {
        let fits = self.bytes + waiting.cost_bytes(self.max_bytes) <= self.max_bytes;
        if fits {
            self.keep(waiting);
        }
        fits
    }

    fn note(&mut self, group: GroupId, full: Full) {
        self.groups.insert(group, full);
        self.log_is_full |= full == Full::Log;
        self.group_is_full |= matches!(full, Full::Group | Full::Segment | Full::Disk);
    }

    fn note_stall(&mut self, group: GroupId, acks: Acks) {
        self.stalled.insert((group, acks));
        self.group_is_full = true;
    }

    fn keep(&mut self, waiting: Waiting) {
        self.bytes += waiting.cost_bytes(self.max_bytes);
        self.waiting.push_back(waiting);
    }
}

/// A place in the queue. It resolves when the append was made or refused; if it is dropped before,
/// the append is withdrawn.
pub struct Place {
    receiver: oneshot::Receiver<Result<Appended, AppendError>>,
    /// None after the response was received.
    backlog: Option<Backlog>,
}

impl Future for Place {
    type Output = Result<Appended, AppendError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let told = Pin::new(&mut self.receiver).poll(context);
        told.map(|told| {
            self.backlog = None;
            // The queue responds to every append that it removes.
            told.unwrap_or(Err(AppendError::Full(Full::Backlog)))
        })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        // The queue must release the bytes. The receiver is closed after this, before any other
        // task runs.
        if let Some(backlog) = self.backlog.take() {
            backlog.look_again();
        }
    }
}
