//! The executor of a shard. On io_uring it runs inside a single glommio task that never ends
//! ([`super::glommio_executor`]); control never returns to glommio.
//!
//! The thread sleeps in the shard's own reactor ([`super::reactor`]), which submits new operations, and
//! waits for completions, other threads or the next timer.
//!
//! A time slice limits how long tasks run before completions are checked. It ends early if a
//! wake-up or a deferred write has waited for [`URGENT_DELAY`], and when a commit begins: the disk then
//! writes the next frame while the shard responds for the last one. Before the thread sleeps, it
//! announces that and checks once more for mail from other threads. It also checks for mail after
//! every poll.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::panic::{catch_unwind, AssertUnwindSafe};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::{mpsc, Arc};
use std::time::Duration;

use super::queues::Size;
use super::reactor::Reactor;
use super::wakeup::{self, Wakeup};
use super::{glommio_executor, Host, IoBackend, LaunchError, Node};
use crate::linux::background::Background;
use crate::linux::{clock, cpus};
use crate::pool::panic_text;
use crate::shard::{Backend, Common, Core};
use crate::task::{Duty, Queue, Remote};
use crate::time::Timers;
use crate::{Instant, Shard, ShardId};

/// How long tasks run before completions are checked.
const SLICE: Duration = Duration::from_micros(300);
/// How long they run after one of them has woken another shard or deferred a write to a socket.
/// With 100 us, the same load takes 14% more processor time.
const URGENT_DELAY: Duration = Duration::from_micros(50);
/// After clients' tasks have run for this long, the node's own go first: heartbeats, Raft and the
/// WAL. If those always did, each request would get a write of its own.
const CLIENTS_TURN: Duration = Duration::from_millis(5);
/// Longer than any process runs, and far from overflow.
const FAR: Duration = Duration::from_secs(3600 * 24 * 365);
/// How often a shard that ends checks whether its last operations are complete.
const LAST_LOOK: Duration = Duration::from_millis(1);
/// Timers are checked at least once per this number of polls.
const POLLS_PER_TIMER_CHECK: u32 = 16;

/// The arguments of a shard's thread.
pub(super) struct Spec {
    pub(super) id: u16,
    pub(super) count: u16,
    pub(super) cpu: Option<usize>,
    pub(super) backend: IoBackend,
    pub(super) size: Size,
    pub(super) node: Arc<Node>,
    pub(super) common: Common,
    /// Gets one report: whether the shard has its reactor.
    pub(super) prepared: mpsc::Sender<Result<(), String>>,
    /// Gets a value when all shards have their reactors. Closed if one of them has failed.
    pub(super) go: mpsc::Receiver<()>,
    /// Closed when the shard has started.
    pub(super) started: mpsc::Sender<()>,
}

/// Creates the main future of a shard. It is boxed so that the executor is compiled only once.
pub(super) type Main = Box<dyn FnOnce(Shard) -> Pin<Box<dyn Future<Output = ()>>> + Send>;

/// The body of a shard's thread.
pub(super) fn run(spec: Spec, main: Main) {
    let made = Reactor::new(spec.backend, spec.size);
    // The launcher waits for this report, so the receiver exists.
    let _ = spec.prepared.send(made.as_ref().map(drop).map_err(ToString::to_string));
    let (Ok((reactor, wakeup)), Ok(())) = (made, spec.go.recv()) else { return };
    // The CPU may be outside of the cpuset or offline. An unbound shard is slower but works.
    if let Some(cpu) = spec.cpu {
        cpus::allow(&[cpu]);
    }
    match (spec.backend == IoBackend::IoUring).then(glommio_executor::create).flatten() {
        Some(executor) => executor.run(async move { shard(spec, reactor, wakeup, main) }),
        None => shard(spec, reactor, wakeup, main),
    }
}

fn shard(spec: Spec, reactor: Rc<Reactor>, wakeup: Arc<Wakeup>, main: Main) {
    let core = core(&spec, Rc::clone(&reactor), wakeup);
    // This thread runs only this shard, and completions wake tasks outside of its polls.
    let entered = core.queue.enter();
    let shard = Shard(Rc::clone(&core));
    match catch_unwind(AssertUnwindSafe(|| main(shard.clone()))) {
        Ok(body) => {
            let main = async move {
                body.await;
                shard.0.ended.set(true);
            };
            core.queue.spawn(main).detach();
        }
        Err(panic) => fail(&spec.node, spec.id, &*panic),
    }
    drop(spec.started);
    let Backend::Uring(host) = &core.backend else { unreachable!("it was made above") };
    let turns = Loop {
        background: Rc::clone(&host.background),
        core: Rc::clone(&core),
        node: Arc::clone(&spec.node),
        reactor: Rc::clone(&reactor),
        slice_ticks: clock::ticks_in(SLICE),
        urgent_ticks: clock::ticks_in(URGENT_DELAY),
    };
    wakeup::send_through(Some(Rc::clone(&reactor)));
    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| turns.run())) {
        fail(&spec.node, spec.id, &*panic);
    }
    wakeup::send_through(None);
    reactor.repeat_wakes();
    let dropped = catch_unwind(AssertUnwindSafe(|| {
        core.queue.drop_all();
        drop(core.timers.borrow_mut().clear());
    }));
    if let Err(panic) = dropped {
        fail(&spec.node, spec.id, &*panic);
    }
    // The kernel still uses the memory of the last operations.
    while reactor.is_busy() {
        reactor.sleep(LAST_LOOK);
    }
    reactor.close();
    drop(entered);
}

/// Creates the shard's state, and registers it so that the node's other threads can reach it.
fn core(spec: &Spec, reactor: Rc<Reactor>, wakeup: Arc<Wakeup>) -> Rc<Core> {
    let remote = Remote::new(Box::new(move |remote| wakeup.wake(remote)));
    let mut seed = [0; 8];
    // The seed is used only for jitter, so the clock suffices if the system has no randomness.
    if getrandom::fill(&mut seed).is_err() {
        seed = clock::now().as_nanos().to_le_bytes();
    }
    spec.node.remotes.lock().unwrap_or_else(|p| p.into_inner()).push(Arc::clone(&remote));
    let pending_io = reactor.pending_io.clone();
    let host = Host::new(Arc::clone(&spec.node), reactor);
    Rc::new(Core {
        id: ShardId(spec.id),
        count: spec.count,
        queue: Queue::new(remote),
        timers: RefCell::new(Timers::default()),
        rng: RefCell::new(fastrand::Rng::with_seed(u64::from_le_bytes(seed))),
        common: Arc::clone(&spec.common),
        backend: Backend::Uring(host),
        pending_io,
        long_polls: Default::default(),
        devices: Default::default(),
        ended: Cell::new(false),
    })
}

fn fail(node: &Node, shard: u16, panic: &(dyn std::any::Any + Send)) {
    node.fail(LaunchError::Panicked { shard, message: panic_text(panic) });
}

/// The loop of a shard's thread.
struct Loop {
    background: Rc<Background>,
    core: Rc<Core>,
    node: Arc<Node>,
    reactor: Rc<Reactor>,
    slice_ticks: u64,
    urgent_ticks: u64,
}

impl Loop {
    /// Runs until the shard has ended.
    fn run(&self) {
        let queue = &self.core.queue;
        self.reactor.turn();
        self.fire_timers();
        let (mut start, mut polls) = (clock::ticks(), 0_u32);
        let mut polled_at = start;
        let mut clients_ticks = 0;
        loop {
            queue.take_mail();
            if self.is_over() {
                return;
            }
            if let Some(duty) = queue.run_one() {
                let before = std::mem::replace(&mut polled_at, clock::ticks());
                let took = polled_at.saturating_sub(before);
                clients_ticks += if duty == Duty::Client { took } else { 0 };
                self.background.polled(clock::now);
                polls = polls.wrapping_add(1);
                if polls.is_multiple_of(POLLS_PER_TIMER_CHECK) {
                    self.fire_timers();
                }
                if !self.is_slice_over(start, polled_at) {
                    continue;
                }
                self.reactor.turn();
                self.fire_timers();
                self.background.while_busy(queue, clock::now);
                self.note_poll(took);
                if clients_ticks > clock::ticks_in(CLIENTS_TURN) {
                    clients_ticks = 0;
                    queue.overtake_clients();
                }
            } else {
                clients_ticks = 0;
                if !self.rest() {
                    continue;
                }
            }
            self.count_turn();
            start = clock::ticks();
            polled_at = start;
        }
    }

    /// A poll that is longer than a slice also ends one, so none of those is missed.
    fn note_poll(&self, ticks: u64) {
        if ticks > self.slice_ticks {
            let took = SLICE.mul_f64(ticks as f64 / self.slice_ticks as f64);
            self.core.long_polls.note(clock::now(), took);
        }
    }

    fn is_slice_over(&self, start: u64, now: u64) -> bool {
        now.wrapping_sub(start) > self.slice_ticks
            || self
                .reactor
                .urgent_since()
                .is_some_and(|at| now.wrapping_sub(at) > self.urgent_ticks)
            || (self.reactor.has_unsubmitted_commit.get() && !self.core.queue.is_idle())
    }

    /// No task can run: sleeps until there is work. False if there is work before the reactor was used.
    fn rest(&self) -> bool {
        self.fire_timers();
        if !self.core.queue.is_idle() {
            return false;
        }
        if self.reactor.has_completions() {
            self.reactor.turn();
            self.background.while_busy(&self.core.queue, clock::now);
            return true;
        }
        let next = self.core.timers.borrow().next_deadline().unwrap_or(Instant::FAR);
        let now = clock::now();
        let pause = self.background.while_idle(&self.core.queue, now);
        let wait = next.saturating_since(now).min(pause.unwrap_or(FAR));
        let remote = self.core.queue.remote();
        if wait.is_zero() {
            self.reactor.turn();
        } else if remote.prepare_sleep() {
            self.reactor.sleep(wait);
            remote.awake();
        } else {
            return false;
        }
        self.fire_timers();
        true
    }

    /// Whether the shard must end and has no operations in flight.
    fn is_over(&self) -> bool {
        (self.core.ended.get() || self.node.is_stopping()) && !self.reactor.is_busy()
    }

    fn count_turn(&self) {
        if let Backend::Uring(host) = &self.core.backend {
            host.count_turn();
        }
    }

    fn fire_timers(&self) {
        if self.core.timers.borrow().next_deadline().is_none() {
            return;
        }
        let now = clock::now();
        loop {
            let waker = self.core.timers.borrow_mut().pop_due(now);
            match waker {
                Some(waker) => waker.wake(),
                None => break,
            }
        }
    }
}
