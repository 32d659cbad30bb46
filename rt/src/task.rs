//! Tasks and the run queue of one shard; the same code on both backends.
//!
//! A task stays on the shard that spawned it. Its waker may be used on any thread. The current
//! shard, which is set around every poll, tells the waker whether to push the task to the local
//! queue or to the shard's inbox. The latter also wakes the shard's thread. A shard has a list of
//! all its live tasks, so that a stop or a simulated crash can drop them.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::Future;
use std::marker::PhantomData;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use async_task::FallibleTask;

use crate::mail::Mail;

/// For whom a task works.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Duty {
    Node,
    Client,
}

type Runnable = async_task::Runnable<Duty>;

thread_local! {
    /// The queue of the shard that is running on this thread, or null.
    static CURRENT: Cell<*const Queue> = const { Cell::new(std::ptr::null()) };
}

/// A spawned task: awaiting it gives its output, dropping it cancels it.
///
/// A task cancelled by the end of its shard never becomes ready.
#[must_use = "dropping a task cancels it; call detach() to let it run on"]
pub struct Task<T> {
    inner: Option<FallibleTask<T, Duty>>,
    /// The output may be !Send, so the handle stays on its shard.
    local: PhantomData<Rc<()>>,
}

impl<T> Task<T> {
    /// Lets the task run to its end without a handle.
    pub fn detach(mut self) {
        if let Some(task) = self.inner.take() {
            task.detach();
        }
    }

    pub fn is_finished(&self) -> bool {
        self.inner.as_ref().is_none_or(|task| task.is_finished())
    }

    /// A task that never runs: its shard has ended.
    fn dead() -> Task<T> {
        Task { inner: None, local: PhantomData }
    }
}

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let Some(task) = self.inner.as_mut() else {
            return Poll::Pending;
        };
        match Pin::new(task).poll(context) {
            Poll::Ready(Some(output)) => Poll::Ready(output),
            // The task was cancelled together with its shard, or it has panicked. The panic itself
            // continues in the shard's loop and ends the shard.
            Poll::Ready(None) => {
                self.inner = None;
                Poll::Pending
            }
            Poll::Pending => Poll::Pending,
        }
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        // Dropping the inner handle cancels.
        drop(self.inner.take());
    }
}

/// The part of a shard that other threads may touch.
pub(crate) struct Remote {
    inbox: Mutex<Vec<Runnable>>,
    pub(crate) mail: Mail,
    /// Set when the shard has ended. Tasks that arrive later are leaked, because they may only be
    /// dropped on the shard's thread.
    closed: AtomicBool,
    wake: Wake,
}

/// Wakes a shard's thread. It may clear [`Mail::sleeping`] only if it wakes the thread at once.
pub(crate) type Wake = Box<dyn Fn(&Arc<Remote>) + Send + Sync>;

impl Remote {
    pub(crate) fn new(wake: Wake) -> Arc<Remote> {
        Arc::new(Remote {
            inbox: Mutex::new(Vec::new()),
            mail: Mail::default(),
            closed: AtomicBool::new(false),
            wake,
        })
    }

    fn inbox(&self) -> MutexGuard<'_, Vec<Runnable>> {
        // After a panic in another thread, the list is still valid.
        self.inbox.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    fn push(self: &Arc<Remote>, runnable: Runnable) {
        if self.closed.load(Ordering::Acquire) {
            // SAFETY of the design: the future may hold !Send values and its shard is gone.
            std::mem::forget(runnable);
            return;
        }
        self.inbox().push(runnable);
        self.signal();
    }

    /// Tells the shard that something was pushed to it, and wakes its thread if it sleeps.
    pub(crate) fn signal(self: &Arc<Remote>) {
        self.signal_if(None);
    }

    /// The same, but the thread sleeps on if `is_awaited` is false. Only the shard sets that, and it
    /// checks its mail afterwards.
    pub(crate) fn signal_if(self: &Arc<Remote>, is_awaited: Option<&AtomicBool>) {
        if self.mail.post() && is_awaited.is_none_or(|it| it.load(Ordering::Relaxed)) {
            (self.wake)(self);
        }
    }

    /// Whether the shard sleeps although it has mail. Otherwise it needs no wake-up for an earlier
    /// [`Remote::signal`] of this thread, because it checks its mail before it sleeps.
    pub(crate) fn sleeps_on_mail(&self) -> bool {
        self.mail.sleeping.load(Ordering::Relaxed) && self.has_mail()
    }

    pub(crate) fn has_mail(&self) -> bool {
        self.mail.arrived.load(Ordering::Relaxed)
    }

    /// Announces that the shard is about to sleep. Returns false if mail has arrived: then it must
    /// not sleep.
    pub(crate) fn prepare_sleep(&self) -> bool {
        self.mail.prepare_sleep()
    }

    pub(crate) fn awake(&self) {
        self.mail.sleeping.store(false, Ordering::Relaxed);
    }
}

/// Called on the owning shard when mail has arrived, to check its channels.
pub(crate) trait MailHook {
    fn mail(&self);
}

/// Run queue, live tasks and mail hooks of one shard.
pub(crate) struct Queue {
    runnable: RefCell<VecDeque<Runnable>>,
    live: Rc<RefCell<Live>>,
    hooks: RefCell<Vec<Rc<dyn MailHook>>>,
    remote: Arc<Remote>,
    closed: Cell<bool>,
}

impl Queue {
    pub(crate) fn new(remote: Arc<Remote>) -> Queue {
        Queue {
            runnable: RefCell::new(VecDeque::new()),
            live: Rc::new(RefCell::new(Live::default())),
            hooks: RefCell::new(Vec::new()),
            remote,
            closed: Cell::new(false),
        }
    }

    pub(crate) fn remote(&self) -> &Arc<Remote> {
        &self.remote
    }

    pub(crate) fn spawn<F: Future + 'static>(&self, future: F) -> Task<F::Output> {
        self.spawn_for(Duty::Node, future)
    }

    pub(crate) fn spawn_for<F>(&self, duty: Duty, future: F) -> Task<F::Output>
    where
        F: Future + 'static,
        F::Output: 'static,
    {
        if self.closed.get() {
            drop(future);
            return Task::dead();
        }
        let key = self.live.borrow_mut().reserve();
        let tracked = Tracked { future, _leave: Leave { live: Rc::clone(&self.live), key } };
        let remote = Arc::clone(&self.remote);
        let schedule = move |runnable: Runnable| schedule(&remote, runnable);
        // SAFETY: the future is not Send, so a Runnable must run and be dropped on this shard's
        // thread only. `schedule` hands it to this shard's queue or inbox, both drained here
        // alone, and leaks it once the shard has ended. The future is 'static, and `schedule` is
        // Send, Sync and 'static. The handle `Task` is !Send, so the output stays here as well.
        let (runnable, task) = unsafe {
            async_task::Builder::new()
                .metadata(duty)
                .propagate_panic(false)
                .spawn_unchecked(|_| tracked, schedule)
        };
        self.live.borrow_mut().fill(key, runnable.waker());
        runnable.schedule();
        Task { inner: Some(task.fallible()), local: PhantomData }
    }

    /// Runs one task, if there is one.
    pub(crate) fn run_one(&self) -> Option<Duty> {
        let runnable = self.runnable.borrow_mut().pop_front()?;
        let duty = *runnable.metadata();
        runnable.run();
        Some(duty)
    }

    /// Moves the node's own tasks to the front of the queue.
    pub(crate) fn overtake_clients(&self) {
        self.runnable.borrow_mut().make_contiguous().sort_by_key(|task| *task.metadata());
    }

    pub(crate) fn runnable_tasks(&self) -> usize {
        self.runnable.borrow().len()
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.runnable.borrow().is_empty() && !self.remote.has_mail()
    }

    /// If mail has arrived, moves the inbox to the queue and calls the hooks, which check the
    /// channels.
    pub(crate) fn take_mail(&self) {
        if !self.remote.mail.take() {
            return;
        }
        let arrived = std::mem::take(&mut *self.remote.inbox());
        self.runnable.borrow_mut().extend(arrived);
        let count = self.hooks.borrow().len();
        for index in 0..count {
            let hook = Rc::clone(&self.hooks.borrow()[index]);
            hook.mail();
        }
    }

    pub(crate) fn add_hook(&self, hook: Rc<dyn MailHook>) {
        self.hooks.borrow_mut().push(hook);
        // The hook must also see messages that were pushed before it existed.
        self.remote.signal();
    }

    pub(crate) fn live_tasks(&self) -> u64 {
        let live = self.live.borrow();
        (live.slots.len() - live.free.len()) as u64
    }

    fn push_local(&self, runnable: Runnable) {
        self.runnable.borrow_mut().push_back(runnable);
    }

    /// Drops every task of the shard. This shard must be the current one. Destructors of the
    /// futures may still wake and spawn tasks, so this repeats until the queue is empty.
    pub(crate) fn drop_all(&self) {
        self.closed.set(true);
        loop {
            let wakers = self.live.borrow_mut().take_all();
            if wakers.is_empty() && self.is_idle() {
                break;
            }
            for waker in wakers {
                waker.wake();
            }
            self.take_mail();
            loop {
                let next = self.runnable.borrow_mut().pop_front();
                // Dropping a runnable cancels its task and drops the future.
                match next {
                    Some(runnable) => drop(runnable),
                    None => break,
                }
            }
        }
        self.hooks.borrow_mut().clear();
        self.remote.closed.store(true, Ordering::Release);
    }

    /// Makes this the current shard of the thread until the guard is dropped.
    pub(crate) fn enter(&self) -> Entered<'_> {
        let before = CURRENT.with(|current| current.replace(self));
        Entered { before, queue: PhantomData }
    }
}

/// Restores the thread's previous current shard.
pub(crate) struct Entered<'a> {
    before: *const Queue,
    queue: PhantomData<&'a Queue>,
}

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        CURRENT.with(|current| current.set(self.before));
    }
}

fn schedule(remote: &Arc<Remote>, runnable: Runnable) {
    let current = CURRENT.try_with(Cell::get).unwrap_or(std::ptr::null());
    if !current.is_null() {
        // SAFETY: CURRENT is non-null only while an `Entered` guard borrows the queue.
        let queue = unsafe { &*current };
        if Arc::ptr_eq(&queue.remote, remote) {
            queue.push_local(runnable);
            return;
        }
    }
    remote.push(runnable);
}

/// The wakers of all tasks that are not finished.
#[derive(Default)]
struct Live {
    slots: Vec<Option<Waker>>,
    free: Vec<usize>,
}

impl Live {
    fn reserve(&mut self) -> usize {
        self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        })
    }

    fn fill(&mut self, key: usize, waker: Waker) {
        self.slots[key] = Some(waker);
    }

    fn remove(&mut self, key: usize) -> Option<Waker> {
        self.free.push(key);
        self.slots[key].take()
    }

    fn take_all(&mut self) -> Vec<Waker> {
        self.slots.iter_mut().filter_map(Option::take).collect()
    }
}

struct Tracked<F> {
    future: F,
    /// The field follows the future, so the task leaves the list only after the future is dropped.
    _leave: Leave,
}

struct Leave {
    live: Rc<RefCell<Live>>,
    key: usize,
}

impl Drop for Leave {
    fn drop(&mut self) {
        let waker = self.live.borrow_mut().remove(self.key);
        drop(waker);
    }
}

impl<F: Future> Future for Tracked<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        // SAFETY: `future` is structurally pinned: never moved out, and `Tracked` has no Drop.
        unsafe { self.map_unchecked_mut(|tracked| &mut tracked.future) }.poll(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue() -> Queue {
        Queue::new(Remote::new(Box::new(|_| {})))
    }

    fn run(queue: &Queue) {
        let _entered = queue.enter();
        loop {
            queue.take_mail();
            if queue.run_one().is_none() {
                break;
            }
        }
    }

    #[test]
    fn output_reaches_the_handle() {
        let queue = queue();
        let seen = Rc::new(Cell::new(0));
        let inner = queue.spawn(async { 41 });
        let copy = Rc::clone(&seen);
        queue.spawn(async move { copy.set(inner.await + 1) }).detach();
        run(&queue);
        assert_eq!(seen.get(), 42);
    }

    #[test]
    fn tasks_of_the_node_overtake_those_of_clients_and_both_keep_their_order() {
        let queue = queue();
        let order = Rc::new(RefCell::new(Vec::new()));
        for (number, duty) in [Duty::Client, Duty::Node].repeat(2).into_iter().enumerate() {
            let order = order.clone();
            queue.spawn_for(duty, async move { order.borrow_mut().push(number) }).detach();
        }
        queue.take_mail();
        queue.overtake_clients();
        run(&queue);
        assert_eq!(order.take(), [1, 3, 0, 2]);
    }

    #[test]
    fn dropping_the_handle_drops_the_future() {
        let queue = queue();
        let alive = Rc::new(());
        let held = Rc::clone(&alive);
        let task = queue.spawn(async move {
            std::future::pending::<()>().await;
            drop(held);
        });
        run(&queue);
        assert_eq!(Rc::strong_count(&alive), 2);
        drop(task);
        run(&queue);
        assert_eq!(Rc::strong_count(&alive), 1);
    }

    #[test]
    fn the_end_of_a_shard_drops_all_tasks_and_refuses_new_ones() {
        struct SpawnOnDrop(Rc<Queue>, Rc<()>);
        impl Drop for SpawnOnDrop {
            fn drop(&mut self) {
                let held = Rc::clone(&self.1);
                self.0.spawn(async move { drop(held) }).detach();
            }
        }
        let queue = Rc::new(queue());
        let alive = Rc::new(());
        let bomb = SpawnOnDrop(Rc::clone(&queue), Rc::clone(&alive));
        queue
            .spawn(async move {
                std::future::pending::<()>().await;
                drop(bomb);
            })
            .detach();
        run(&queue);
        {
            let _entered = queue.enter();
            queue.drop_all();
        }
        assert_eq!(Rc::strong_count(&alive), 1);
    }

    #[test]
    fn a_wake_from_another_thread_goes_through_the_inbox() {
        let woken = Arc::new(AtomicBool::new(false));
        let copy = Arc::clone(&woken);
        let queue = Queue::new(Remote::new(Box::new(move |_| copy.store(true, Ordering::SeqCst))));
        let kept: Rc<RefCell<Option<Waker>>> = Rc::default();
        let done = Rc::new(Cell::new(false));
        let (slot, flag) = (Rc::clone(&kept), Rc::clone(&done));
        let mut first = true;
        queue
            .spawn(std::future::poll_fn(move |context| {
                if std::mem::take(&mut first) {
                    *slot.borrow_mut() = Some(context.waker().clone());
                    return Poll::Pending;
                }
                flag.set(true);
                Poll::Ready(())
            }))
            .detach();
        run(&queue);
        assert!(queue.remote().prepare_sleep());
        let waker = kept.borrow_mut().take().expect("polled once");
        std::thread::spawn(move || waker.wake()).join().expect("thread");
        assert!(woken.load(Ordering::SeqCst), "a sleeping shard's thread is woken");
        assert!(!done.get());
        run(&queue);
        assert!(done.get());
    }

    #[test]
    fn a_wake_up_is_needed_until_the_shard_has_woken_up() {
        let queue = queue();
        let remote = queue.remote();
        assert!(remote.prepare_sleep());
        remote.signal();
        assert!(remote.sleeps_on_mail());
        remote.awake();
        assert!(!remote.sleeps_on_mail() && !remote.prepare_sleep());
        queue.take_mail();
        assert!(remote.prepare_sleep() && !remote.sleeps_on_mail());
    }
}
