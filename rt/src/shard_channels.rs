//! Messages between the shards of one node: a channel, which is a ring buffer, for every ordered pair of shards.
//!
//! [`ShardChannels`] are created once per node, and every shard joins them once. Sending never blocks a
//! thread: `try_send` fails if the channel is full, `send` waits for space. A task that receives must
//! never await a send, because two full channels would wait for each other. A message wakes a sleeping
//! shard, unless it is not awaited ([`Sender::try_send_waking_if`]).
//! A busy shard checks its channels after every poll, so a message to it costs only a push.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::atomic::{fence, AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Poll, Waker};

use crate::local::Waiters;
use crate::ring::{ring, Consumer, Producer};
use crate::shard::{Shard, ShardId};
use crate::task::{MailHook, Remote};

/// A receiver that always finds messages checks after this many whether other senders wait for
/// space.
const POPS_PER_CREDIT_ROUND: u32 = 64;

/// The channels of a node; see the header of this file.
pub struct ShardChannels<T> {
    shared: Arc<Shared<T>>,
}

impl<T> Clone for ShardChannels<T> {
    fn clone(&self) -> Self {
        ShardChannels { shared: Arc::clone(&self.shared) }
    }
}

struct Shared<T> {
    shards: u16,
    capacity: usize,
    seats: Vec<Seat<T>>,
}

struct Seat<T> {
    /// The ends of the shard's channels, ordered by the number of the other shard. The shard takes
    /// them when it joins.
    ends: Mutex<Option<Ends<T>>>,
    /// Set when the shard has joined.
    remote: OnceLock<Arc<Remote>>,
    /// For every sending shard: whether it waits for space in its channel to this shard.
    wants_space: Vec<AtomicBool>,
}

struct Ends<T> {
    to: Vec<Option<Producer<T>>>,
    from: Vec<Option<Consumer<T>>>,
}

impl<T: Send + 'static> ShardChannels<T> {
    /// Creates the channels between `shards` shards, each for at least `capacity` messages.
    pub fn new(shards: u16, capacity: usize) -> ShardChannels<T> {
        let n = usize::from(shards);
        let none =
            |_| Ends { to: (0..n).map(|_| None).collect(), from: (0..n).map(|_| None).collect() };
        let mut ends: Vec<Ends<T>> = (0..n).map(none).collect();
        for a in 0..n {
            for b in (0..n).filter(|b| *b != a) {
                let (producer, consumer) = ring(capacity);
                ends[a].to[b] = Some(producer);
                ends[b].from[a] = Some(consumer);
            }
        }
        let seat = |ends| Seat {
            ends: Mutex::new(Some(ends)),
            remote: OnceLock::new(),
            wants_space: (0..n).map(|_| AtomicBool::new(false)).collect(),
        };
        let seats = ends.into_iter().map(seat).collect();
        ShardChannels { shared: Arc::new(Shared { shards, capacity: capacity.max(2), seats }) }
    }

    /// Joins a shard to the channels.
    ///
    /// If the shard has joined before, or if there is no such shard.
    pub fn join(&self, shard: &Shard) -> Port<T> {
        let inner = Rc::new(self.take_seat(shard.id(), shard.0.queue.remote()));
        shard.0.queue.add_hook(Rc::clone(&inner) as Rc<dyn MailHook>);
        Port { inner }
    }

    fn take_seat(&self, me: ShardId, remote: &Arc<Remote>) -> Inner<T> {
        let seat = &self.shared.seats[usize::from(me.0)];
        let ends = seat.ends.lock().unwrap_or_else(|poisoned| poisoned.into_inner()).take();
        let Some(ends) = ends else { panic!("shard {me} has joined this mesh before") };
        assert!(seat.remote.set(Arc::clone(remote)).is_ok(), "each shard joins a mesh once");
        let n = usize::from(self.shared.shards);
        Inner {
            me,
            channels: Arc::clone(&self.shared),
            to: ends.to,
            from: ends.from,
            own: RefCell::default(),
            next: Cell::new(0),
            pops: Cell::new(0),
            receiver: RefCell::new(None),
            senders: (0..n).map(|_| RefCell::default()).collect(),
        }
    }
}

struct Inner<T> {
    me: ShardId,
    channels: Arc<Shared<T>>,
    to: Vec<Option<Producer<T>>>,
    from: Vec<Option<Consumer<T>>>,
    /// Messages of the shard to itself.
    own: RefCell<VecDeque<T>>,
    /// The channel to check next. Channels are checked round-robin, so that no sender starves another.
    next: Cell<usize>,
    pops: Cell<u32>,
    receiver: RefCell<Option<Waker>>,
    /// The tasks that wait for space, per target shard.
    senders: Vec<RefCell<Waiters>>,
}

impl<T: Send> Inner<T> {
    fn has_space(&self, target: usize) -> bool {
        match &self.to[target] {
            Some(producer) => producer.has_space(),
            None => self.own.borrow().len() < self.channels.capacity,
        }
    }

    fn push(&self, target: usize, value: T, is_awaited: Option<&AtomicBool>) -> Result<(), T> {
        match &self.to[target] {
            Some(producer) => {
                let pushed = producer.push(value);
                // A channel may be full of messages that have not woken its shard.
                self.tell(target, is_awaited.filter(|_| pushed.is_ok()));
                pushed
            }
            None => {
                if self.own.borrow().len() >= self.channels.capacity {
                    return Err(value);
                }
                self.own.borrow_mut().push_back(value);
                self.wake_receiver();
                Ok(())
            }
        }
    }

    /// Makes the target check its channels. The fence pairs with the one in the signal that a shard
    /// sends itself when it joins: either this shard sees that the target has joined, or the target
    /// sees the pushed message.
    fn tell(&self, target: usize, is_awaited: Option<&AtomicBool>) {
        let seat = &self.channels.seats[target];
        let remote = seat.remote.get().or_else(|| {
            fence(Ordering::SeqCst);
            seat.remote.get()
        });
        if let Some(remote) = remote {
            remote.signal_if(is_awaited);
        }
    }

    fn pop(&self) -> Option<(ShardId, T)> {
        let n = self.from.len();
        for step in 0..n {
            let source = (self.next.get() + step) % n;
            let value = match &self.from[source] {
                Some(consumer) => consumer.pop(),
                None => self.own.borrow_mut().pop_front(),
            };
            let Some(value) = value else { continue };
            self.next.set((source + 1) % n);
            self.credit(source);
            self.pops.set(self.pops.get().wrapping_add(1));
            if self.pops.get().is_multiple_of(POPS_PER_CREDIT_ROUND) {
                self.credit_all();
            }
            return Some((ShardId(source as u16), value));
        }
        None
    }

    /// Called before waiting: tells all senders that wait about free space. The fence pairs with the
    /// one in `announce`: either a sender that found the channel full sees the free space, or this
    /// shard sees that the sender waits.
    fn credit_all(&self) {
        fence(Ordering::SeqCst);
        for source in 0..self.from.len() {
            self.credit(source);
        }
    }

    /// Asks the receiver to tell this shard when there is space. Checks once more, because space may
    /// have been freed meanwhile.
    fn announce(&self, target: usize) {
        let me = usize::from(self.me.0);
        if target == me {
            return;
        }
        self.channels.seats[target].wants_space[me].store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        if self.has_space(target) {
            self.wake_sender(target);
        }
    }

    /// Tells a waiting sender that there is space, and clears its request. The sender may already
    /// have used that space and repeated its request between the pop and this call. So a sender that
    /// is told and finds no space asks again.
    fn credit(&self, source: usize) {
        if source == usize::from(self.me.0) {
            self.wake_sender(source);
            return;
        }
        let seat = &self.channels.seats[usize::from(self.me.0)];
        let wants = &seat.wants_space[source];
        if wants.load(Ordering::Relaxed) && wants.swap(false, Ordering::AcqRel) {
            self.tell(source, None);
        }
    }

    fn wake_receiver(&self) {
        let waker = self.receiver.borrow_mut().take();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    fn wake_sender(&self, target: usize) {
        let waker = self.senders[target].borrow_mut().pop();
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl<T: Send> MailHook for Inner<T> {
    fn mail(&self) {
        if self.from.iter().flatten().any(|consumer| !consumer.is_empty()) {
            self.wake_receiver();
        }
        for target in 0..self.senders.len() {
            if self.senders[target].borrow().is_empty() {
                continue;
            }
            if self.has_space(target) {
                self.wake_sender(target);
            } else {
                self.announce(target);
            }
        }
    }
}

/// A shard's access to the channels.
pub struct Port<T> {
    inner: Rc<Inner<T>>,
}

impl<T: Send + 'static> Port<T> {
    /// A sender to another shard, or to this one.
    ///
    /// # Panics
    /// If there is no such shard.
    pub fn sender(&self, target: ShardId) -> Sender<T> {
        assert!(target.0 < self.inner.channels.shards, "no shard {target} in this mesh");
        Sender { inner: Rc::clone(&self.inner), target: usize::from(target.0) }
    }

    /// Waits for the next message; returns the sending shard with it. Only one task may wait at a
    /// time.
    pub async fn recv(&self) -> (ShardId, T) {
        poll_fn(|context| {
            // Registered before the check, because the hook may run in between.
            let before = self.inner.receiver.borrow_mut().replace(context.waker().clone());
            drop(before);
            match self.inner.pop() {
                Some(message) => {
                    let waker = self.inner.receiver.borrow_mut().take();
                    drop(waker);
                    Poll::Ready(message)
                }
                None => {
                    self.inner.credit_all();
                    Poll::Pending
                }
            }
        })
        .await
    }
}

/// Sends messages to one shard.
pub struct Sender<T> {
    inner: Rc<Inner<T>>,
    target: usize,
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Sender { inner: Rc::clone(&self.inner), target: self.target }
    }
}

impl<T: Send + 'static> Sender<T> {
    /// Returns the message if the channel is full or earlier senders wait.
    pub fn try_send(&self, value: T) -> Result<(), T> {
        self.try_send_waking_if(value, None)
    }

    /// The same, but a sleeping target is not woken while `is_awaited` is false: it finds the message
    /// when something else wakes it. Only a task of the target may set the flag.
    pub fn try_send_waking_if(&self, value: T, is_awaited: Option<&AtomicBool>) -> Result<(), T> {
        if !self.inner.senders[self.target].borrow().is_empty() {
            return Err(value);
        }
        self.inner.push(self.target, value, is_awaited)
    }

    /// Waits for space, in order of arrival. Dropping the future sends nothing.
    pub async fn send(&self, value: T) {
        let value = match self.try_send(value) {
            Ok(()) => return,
            Err(value) => value,
        };
        let mut value = Some(value);
        let mut waiting = Waiting { inner: &self.inner, target: self.target, id: None };
        poll_fn(|context| {
            let waiters = &self.inner.senders[self.target];
            let turn = waiting.id.is_some_and(|id| !waiters.borrow().contains(id));
            if (turn || waiters.borrow().is_empty())
                && let Some(item) = value.take()
            {
                match self.inner.push(self.target, item, None) {
                    Ok(()) => return Poll::Ready(()),
                    Err(item) => value = Some(item),
                }
            }
            waiters.borrow_mut().register(&mut waiting.id, context.waker());
            self.inner.announce(self.target);
            Poll::Pending
        })
        .await
    }
}

struct Waiting<'a, T: Send> {
    inner: &'a Inner<T>,
    target: usize,
    id: Option<u64>,
}

impl<T: Send> Drop for Waiting<'_, T> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.inner.senders[self.target].borrow_mut().leave(id);
            // There may be space for the next waiting sender.
            if self.inner.has_space(self.target) {
                self.inner.wake_sender(self.target);
            } else if !self.inner.senders[self.target].borrow().is_empty() {
                self.inner.announce(self.target);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::pin;
    use std::sync::atomic::AtomicU32;
    use std::task::{Context, Wake};

    use super::*;
    use crate::task::Queue;

    /// Counts how often a task was woken.
    #[derive(Default)]
    struct Count(AtomicU32);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// A shard that the test runs step by step.
    fn seat(channels: &ShardChannels<u32>, id: u16) -> (Queue, Rc<Inner<u32>>) {
        let queue = Queue::new(Remote::new(Box::new(|remote| remote.awake())));
        let inner = Rc::new(channels.take_seat(ShardId(id), queue.remote()));
        queue.add_hook(Rc::clone(&inner) as Rc<dyn MailHook>);
        queue.take_mail();
        (queue, inner)
    }

    #[test]
    fn a_message_that_is_not_awaited_wakes_its_shard_only_if_the_channel_is_full() {
        let channels = ShardChannels::new(2, 2);
        let ((_, from), (queue, to)) = (seat(&channels, 0), seat(&channels, 1));
        let sender = Sender { inner: from, target: 1 };
        let wakes = |is_awaited| {
            queue.take_mail();
            assert!(queue.remote().prepare_sleep());
            let _ = sender.try_send_waking_if(0, Some(&AtomicBool::new(is_awaited)));
            assert!(queue.remote().has_mail());
            !queue.remote().mail.sleeping.load(Ordering::Relaxed)
        };
        assert!(wakes(true));
        to.pop().expect("a message");
        assert_eq!([wakes(false), wakes(false), wakes(false)], [false, false, true]);
    }

    /// The receiver has popped a message, but reports the space only after the sender has used it
    /// and asked for more.
    #[test]
    fn a_sender_asks_again_if_the_reported_space_is_already_used() {
        let channels = ShardChannels::new(2, 2);
        let ((queue, from), (_, to)) = (seat(&channels, 0), seat(&channels, 1));
        for value in 0..2 {
            from.push(1, value, None).expect("room");
        }
        let sender = Sender { inner: Rc::clone(&from), target: 1 };
        let woken = Arc::new(Count::default());
        let waker = Waker::from(Arc::clone(&woken));
        let mut context = Context::from_waker(&waker);
        let mut third = pin!(sender.send(2));
        assert!(third.as_mut().poll(&mut context).is_pending());
        to.pop().expect("a message");
        queue.take_mail();
        assert!(third.as_mut().poll(&mut context).is_ready());

        let popped = to.from[0].as_ref().expect("a ring").pop();
        assert_eq!(popped, Some(1));
        sender.try_send(3).expect("the room of the second message");
        let mut fourth = pin!(sender.send(4));
        assert!(fourth.as_mut().poll(&mut context).is_pending());
        to.credit(0);
        queue.take_mail();

        let before = woken.0.load(Ordering::Relaxed);
        assert_eq!(to.pop(), Some((ShardId(0), 2)));
        queue.take_mail();
        assert_eq!(woken.0.load(Ordering::Relaxed), before + 1, "the sender is told of room");
        assert!(fourth.as_mut().poll(&mut context).is_ready());
    }
}
