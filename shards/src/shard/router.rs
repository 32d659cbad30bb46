//! Calls between the shards of one node.
//!
//! A call is a closure that travels over the single-producer channel to the shard that owns the data,
//! runs there, and sends its typed result back. The synchronous part of a call (everything before
//! its future first waits) runs in the order in which calls from one shard arrive: the order of
//! batches depends on this.
//!
//! There is one instance per shard. It never blocks and never drops a call. Calls and replies wait in
//! an outbox until the tasks that are ready have run and the channel has space, and then travel as one
//! message. The size of an outbox is limited by the requests in flight. The
//! receive loop never awaits a send, so two full channels cannot cause a deadlock.
//!
//! A reply wakes its caller's shard only if the caller has begun to wait for it. A request for
//! several shards waits for one after the other, so most of its replies wake nobody.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;
use std::task::{Context, Poll};

use rt::local::{oneshot, Notify};
use rt::{Shard, ShardChannels, ShardId};

/// The result of a remote call, of any type.
type Boxed = Box<dyn Any + Send>;
/// The asynchronous part of a call.
type Running = Pin<Box<dyn Future<Output = Boxed>>>;

/// No call has this number. The result of such a reply is a list of messages.
const SEVERAL: u64 = 0;

/// One message between two shards. `H` is the handle that calls run against (the broker).
pub(crate) enum Message<H> {
    /// Run this call on the receiving shard and respond with the same number.
    Call { id: u64, run: Box<dyn FnOnce(H) -> Running + Send>, is_awaited: Arc<AtomicBool> },
    /// The response to the receiver's call with this number.
    Reply { id: u64, result: Boxed },
    /// The call with this number is cancelled, because its caller does not wait any more.
    Cancel { id: u64 },
}

/// This shard's end of the channels to all other shards.
pub(crate) struct Router<H: Clone + 'static> {
    inner: Rc<Inner<H>>,
}

impl<H: Clone + 'static> Clone for Router<H> {
    fn clone(&self) -> Self {
        Router { inner: self.inner.clone() }
    }
}

struct Inner<H: Clone + 'static> {
    shard: Shard,
    outboxes: Vec<Outbox<H>>,
    /// Calls of this shard that other shards have not responded to yet.
    waiting: RefCell<BTreeMap<u64, oneshot::Sender<Boxed>>>,
    next_call: Cell<u64>,
    messages_sent: Cell<u64>,
    /// Calls from other shards that are running here, by caller and number.
    running: RefCell<BTreeMap<(ShardId, u64), rt::Task<()>>>,
}

struct Outbox<H> {
    queue: RefCell<Vec<Message<H>>>,
    sender: rt::Sender<Message<H>>,
    filled: Notify,
    /// If the queue has just one reply: whether its caller waits for it.
    is_awaited: Cell<Option<Arc<AtomicBool>>>,
}

impl<H: Clone + 'static> Router<H> {
    /// Joins the channels between the shards and starts to send. Calls are executed once
    /// [`Router::serve`] runs.
    pub(crate) fn join(
        shard: &Shard,
        channels: &ShardChannels<Message<H>>,
    ) -> (Router<H>, rt::Port<Message<H>>) {
        let port = channels.join(shard);
        let outboxes = (0..shard.count())
            .map(|to| Outbox {
                queue: RefCell::new(Vec::new()),
                sender: port.sender(ShardId(to)),
                filled: Notify::new(),
                is_awaited: Cell::new(None),
            })
            .collect();
        let inner = Rc::new(Inner {
            shard: shard.clone(),
            outboxes,
            waiting: RefCell::new(BTreeMap::new()),
            next_call: Cell::new(SEVERAL + 1),
            messages_sent: Cell::new(0),
            running: RefCell::new(BTreeMap::new()),
        });
        for to in (0..shard.count()).filter(|to| ShardId(*to) != shard.id()) {
            shard.spawn(pump(Rc::downgrade(&inner), to as usize)).detach();
        }
        (Router { inner }, port)
    }

    /// Executes the calls of other shards, with `handle`, as long as the shard runs.
    pub(crate) async fn serve(self, port: rt::Port<Message<H>>, handle: H) {
        loop {
            let (from, message) = port.recv().await;
            self.receive(from, message, &handle);
        }
    }

    fn receive(&self, from: ShardId, message: Message<H>, handle: &H) {
        match message {
            Message::Reply { id: SEVERAL, result } => {
                let messages = result.downcast::<Vec<Message<H>>>().expect("the pump made it");
                messages.into_iter().for_each(|it| self.receive(from, it, handle));
            }
            Message::Call { id, run, is_awaited } => {
                self.start(from, id, run(handle.clone()), is_awaited)
            }
            Message::Reply { id, result } => {
                let waiting = self.inner.waiting.borrow_mut().remove(&id);
                if let Some(sender) = waiting {
                    let _ = sender.send(result);
                }
            }
            Message::Cancel { id } => {
                let task = self.inner.running.borrow_mut().remove(&(from, id));
                drop(task);
            }
        }
    }

    /// Runs `call` on the shard `to` and returns its result. When this function returns, the call
    /// has its place, or its synchronous part is done if `to` is this shard. Dropping the future
    /// cancels the rest of the call.
    pub(crate) fn call<T, F, Fut>(&self, to: ShardId, handle: &H, call: F) -> CallFuture<H, T>
    where
        T: Send + 'static,
        F: FnOnce(H) -> Fut + Send + 'static,
        Fut: Future<Output = T> + 'static,
    {
        if to == self.inner.shard.id() {
            return CallFuture { state: State::Local(Box::pin(call(handle.clone()))) };
        }
        let id = self.inner.next_call.get();
        self.inner.next_call.set(id + 1);
        let (sender, receiver) = rt::oneshot();
        self.inner.waiting.borrow_mut().insert(id, sender);
        let run = Box::new(move |handle: H| {
            let future = call(handle);
            Box::pin(async move { Box::new(future.await) as Boxed }) as Running
        });
        let is_awaited = Arc::new(AtomicBool::new(false));
        self.post(to, Message::Call { id, run, is_awaited: is_awaited.clone() }, None);
        CallFuture { state: State::Remote { router: self.clone(), to, id, receiver, is_awaited } }
    }

    /// Runs one call of another shard: at once if it does not wait, otherwise as a task.
    fn start(&self, from: ShardId, id: u64, mut running: Running, is_awaited: Arc<AtomicBool>) {
        let mut context = Context::from_waker(std::task::Waker::noop());
        // Most calls are done after their synchronous part. A future that is pending is polled
        // again by its task, with a waker that counts.
        if let Poll::Ready(result) = running.as_mut().poll(&mut context) {
            self.post(from, Message::Reply { id, result }, Some(is_awaited));
            return;
        }
        let router = self.clone();
        let task = self.inner.shard.spawn(async move {
            let result = running.await;
            let me = router.inner.running.borrow_mut().remove(&(from, id));
            if let Some(me) = me {
                me.detach();
                router.post(from, Message::Reply { id, result }, Some(is_awaited));
            }
        });
        self.inner.running.borrow_mut().insert((from, id), task);
    }

    fn post(&self, to: ShardId, message: Message<H>, is_awaited: Option<Arc<AtomicBool>>) {
        let outbox = &self.inner.outboxes[to.0 as usize];
        let mut queue = outbox.queue.borrow_mut();
        outbox.is_awaited.set(is_awaited.filter(|_| queue.is_empty()));
        if queue.is_empty() {
            outbox.filled.notify_one();
        }
        queue.push(message);
    }

    /// The number of messages that this shard has sent to others.
    pub(crate) fn messages_sent(&self) -> u64 {
        self.inner.messages_sent.get()
    }

    /// The number of calls of this shard that have no response yet; for metrics and tests.
    #[cfg(test)]
    fn calls_in_flight(&self) -> usize {
        self.inner.waiting.borrow().len()
    }
}

/// Empties one outbox into its channel, in order.
async fn pump<H: Clone + 'static>(inner: Weak<Inner<H>>, to: usize) {
    loop {
        let Some(router) = inner.upgrade() else { return };
        let filled = router.outboxes[to].filled.clone();
        drop(router);
        filled.notified().await;
        let Some(router) = inner.upgrade() else { return };
        let outbox = &router.outboxes[to];
        let message = match &mut *outbox.queue.borrow_mut() {
            queue if queue.len() == 1 => queue.remove(0),
            queue => Message::Reply { id: SEVERAL, result: Box::new(std::mem::take(queue)) },
        };
        router.messages_sent.update(|count| count + 1);
        let (sender, is_awaited) = (outbox.sender.clone(), outbox.is_awaited.take());
        drop(router);
        if let Err(message) = sender.try_send_waking_if(message, is_awaited.as_deref()) {
            sender.send(message).await;
        }
    }
}

/// The result of a call, to be awaited.
pub struct CallFuture<H: Clone + 'static, T> {
    state: State<H, T>,
}

enum State<H: Clone + 'static, T> {
    Local(Pin<Box<dyn Future<Output = T>>>),
    Remote {
        router: Router<H>,
        to: ShardId,
        id: u64,
        receiver: oneshot::Receiver<Boxed>,
        is_awaited: Arc<AtomicBool>,
    },
    Done,
}

impl<H: Clone + 'static, T: 'static> Future for CallFuture<H, T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let result = match &mut self.state {
            State::Local(future) => return future.as_mut().poll(context),
            State::Remote { receiver, is_awaited, .. } => match Pin::new(receiver).poll(context) {
                Poll::Pending => {
                    is_awaited.store(true, Ordering::Relaxed);
                    return Poll::Pending;
                }
                Poll::Ready(result) => result,
            },
            State::Done => panic!("a call was polled after it was answered"),
        };
        self.state = State::Done;
        // A shard never ends before the others: it ends with the process.
        let result = result.expect("the shard that ran this call has ended");
        Poll::Ready(*result.downcast::<T>().expect("a reply has the type of its call"))
    }
}

impl<H: Clone + 'static, T> Drop for CallFuture<H, T> {
    fn drop(&mut self) {
        if let State::Remote { router, to, id, .. } = &self.state
            && router.inner.waiting.borrow_mut().remove(id).is_some()
        {
            router.post(*to, Message::Cancel { id: *id }, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// Two shards, each with its number as the handle; `body` runs on shard 0.
    fn on_two_shards<F, Fut>(capacity: usize, body: F)
    where
        F: Fn(Shard, Router<u16>) -> Fut + Clone + Send + 'static,
        Fut: Future<Output = ()> + 'static,
    {
        let sim = rt::sim::Simulation::new(11, rt::sim::SimOptions::default());
        let done = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
        let finished = done.clone();
        sim.add_node("n", 2, move |shard: Shard| {
            let (body, done) = (body.clone(), done.clone());
            async move {
                let channels = shard.common(|| ShardChannels::<Message<u16>>::new(2, capacity));
                let (router, port) = Router::join(&shard, &channels);
                let handle = shard.id().0;
                shard.spawn(router.clone().serve(port, handle)).detach();
                if handle == 0 {
                    body(shard.clone(), router).await;
                    done.store(true, std::sync::atomic::Ordering::SeqCst);
                }
                std::future::pending::<()>().await
            }
        });
        let ended = |_: &rt::sim::Simulation| finished.load(std::sync::atomic::Ordering::SeqCst);
        assert!(sim.run_until(ended, Duration::from_secs(60)), "the body did not end");
    }

    #[test]
    fn calls_run_in_order_through_a_full_channel_and_respond_to_their_caller() {
        on_two_shards(2, |shard, router| async move {
            let order = std::sync::Arc::new(std::sync::Mutex::new(Vec::new()));
            let mut calls = Vec::new();
            for n in 0..1000u32 {
                let order = order.clone();
                calls.push(router.call(ShardId(1), &0, move |here| {
                    order.lock().expect("no panic").push(n);
                    async move { (here, n) }
                }));
                if n % 5 < 2 {
                    shard.yield_now().await;
                }
            }
            let responses = rt::join_all(calls).await;
            assert!(responses.iter().enumerate().all(|(n, response)| *response == (1, n as u32)));
            assert!(order.lock().expect("no panic").is_sorted());
            assert_eq!(router.calls_in_flight(), 0);
            assert!(router.messages_sent() <= 401, "one message for each turn");
        });
    }

    /// On real threads, because the simulator finds messages without being woken.
    #[test]
    fn a_reply_arrives_whenever_its_caller_begins_to_wait() {
        let options = rt::uring::Options { shards: Some(2), cpus: Some(Vec::new()) };
        let running = rt::uring::launch(options, |shard: Shard| async move {
            let channels = shard.common(|| ShardChannels::<Message<Shard>>::new(2, 2));
            let (router, port) = Router::join(&shard, &channels);
            let serving = shard.spawn(router.clone().serve(port, shard.clone()));
            if shard.id().0 == 1 {
                return serving.await;
            }
            let pause = |shard: &Shard| shard.sleep(Duration::from_micros(shard.random() % 200));
            for _ in 0..300 {
                let call = |_| router.call(ShardId(1), &shard, move |there| pause(&there));
                let calls: Vec<_> = (0..4).map(call).collect();
                for call in calls {
                    pause(&shard).await;
                    let lost = shard.sleep(Duration::from_secs(60));
                    assert!(matches!(rt::either(lost, call).await, rt::Either::Right(())));
                }
            }
            shard.stop_node();
        });
        running.and_then(rt::uring::Running::join).expect("every reply wakes its caller");
    }

    #[test]
    fn a_dropped_call_is_cancelled_where_it_runs() {
        struct Flag(std::sync::Arc<std::sync::atomic::AtomicBool>);
        impl Drop for Flag {
            fn drop(&mut self) {
                self.0.store(true, std::sync::atomic::Ordering::SeqCst);
            }
        }
        on_two_shards(8, |shard, router| async move {
            let dropped = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
            let flag = Flag(dropped.clone());
            let call = router.call(ShardId(1), &0, move |_| async move {
                let _flag = flag;
                std::future::pending::<()>().await
            });
            shard.sleep(Duration::from_millis(10)).await;
            assert!(!dropped.load(std::sync::atomic::Ordering::SeqCst));
            drop(call);
            shard.sleep(Duration::from_millis(10)).await;
            assert!(dropped.load(std::sync::atomic::Ordering::SeqCst));
        });
    }
}
