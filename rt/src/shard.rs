//! [`Shard`], the handle that all code above this crate uses: a shard's identity, clock, random
//! generator, tasks, timers, files and sockets.
//!
//! There is one `Shard` per executor thread (io_uring) or simulated core. Cheap to clone, `!Send`.
//! The backend is chosen when the shard is created. Only this file and the types for files and
//! sockets distinguish the backends.

use std::any::{Any, TypeId};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::pin::{pin, Pin};
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use crate::buf::Buf;
use crate::datagrams::DatagramSocket;
use crate::error::{BlockingError, Elapsed};
use crate::fs::Dir;
use crate::linux::long_polls::LongPolls;
use crate::net::{AcceptedStream, ListenOptions, Listener, Stream};
use crate::pending_io::PendingIo;
use crate::process::ProcessUsage;
use crate::services::Services;
use crate::task::{Duty, Queue, Task};
use crate::time::{Instant, Sleep, Timers};
use crate::{sim, uring, Mutation};

/// The number of a shard within its node, from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardId(pub u16);

impl std::fmt::Display for ShardId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// Counters of a shard's executor, for metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ShardStats {
    /// Tasks that are not finished.
    pub live_tasks: u64,
    /// Time slices begun; 0 in the simulator.
    pub turns: u64,
    /// Processor time that the shard's thread has used; in the simulator, zero unless it is modelled.
    pub cpu: Duration,
}

/// A shard; see the header of this file.
#[derive(Clone)]
pub struct Shard(pub(crate) Rc<Core>);

pub(crate) struct Core {
    pub(crate) id: ShardId,
    pub(crate) count: u16,
    pub(crate) queue: Queue,
    pub(crate) timers: RefCell<Timers>,
    pub(crate) rng: RefCell<fastrand::Rng>,
    pub(crate) common: Common,
    pub(crate) backend: Backend,
    pub(crate) pending_io: PendingIo,
    pub(crate) long_polls: LongPolls,
    /// The disks that this shard has used, so that it finds them without a lock.
    pub(crate) devices: RefCell<crate::disk::Devices>,
    /// The shard's main future has returned or its node has crashed.
    pub(crate) ended: Cell<bool>,
}

pub(crate) enum Backend {
    Uring(uring::Host),
    Sim(sim::Host),
}

/// Values that the shards of one node share, one per type; see [`Shard::common`].
pub(crate) type Common = Arc<Mutex<BTreeMap<TypeId, Box<dyn Any + Send>>>>;

impl Shard {
    pub fn id(&self) -> ShardId {
        self.0.id
    }

    /// The number of shards of this node.
    pub fn count(&self) -> u16 {
        self.0.count
    }

    /// The file operations that this shard has in flight.
    pub fn pending_io(&self) -> &PendingIo {
        &self.0.pending_io
    }

    /// Monotonic time.
    #[inline]
    pub fn now(&self) -> Instant {
        match &self.0.backend {
            Backend::Uring(host) => host.now(),
            Backend::Sim(host) => host.now(),
        }
    }

    /// Milliseconds since 1970. May jump forwards and backwards.
    pub fn wall_ms(&self) -> i64 {
        match &self.0.backend {
            Backend::Uring(host) => host.wall_ms(),
            Backend::Sim(host) => host.wall_ms(),
        }
    }

    /// A number from the shard's own generator: for jitter and timeouts, not for secrets.
    pub fn random(&self) -> u64 {
        self.0.rng.borrow_mut().u64(..)
    }

    /// Randomness of the operating system (seeded in the simulator), for UUIDs and salts.
    pub fn entropy(&self) -> [u8; 16] {
        match &self.0.backend {
            Backend::Uring(host) => host.entropy(),
            Backend::Sim(_) => {
                let mut bytes = [0; 16];
                self.0.rng.borrow_mut().fill(&mut bytes);
                bytes
            }
        }
    }

    /// Starts a task on this shard. Dropping the handle cancels it; `detach()` lets it run.
    pub fn spawn<F>(&self, future: F) -> Task<F::Output>
    where
        F: Future + 'static,
        F::Output: 'static,
    {
        self.0.queue.spawn(future)
    }

    /// As [`Self::spawn`], for a client's connection. However many of these are ready, they delay
    /// the other tasks by a few milliseconds and one poll at most.
    pub fn spawn_for_client<F: Future + 'static>(&self, future: F) -> Task<F::Output> {
        self.0.queue.spawn_for(Duty::Client, future)
    }

    /// The longest poll of a task in the last one to two minutes. It is zero below 0.3 ms, and in the simulator.
    pub fn longest_poll(&self) -> Duration {
        self.0.long_polls.longest(self.now())
    }

    pub fn sleep(&self, duration: Duration) -> Sleep {
        self.sleep_until(self.now() + duration)
    }

    pub fn sleep_until(&self, deadline: Instant) -> Sleep {
        Sleep::new(self.clone(), deadline)
    }

    /// Runs `future` for at most `duration`, then drops it.
    pub async fn timeout<F: Future>(
        &self,
        duration: Duration,
        future: F,
    ) -> Result<F::Output, Elapsed> {
        let future = pin!(future);
        limited(future, || self.sleep(duration)).await
    }

    /// Runs `future` until `deadline` at most, then drops it.
    pub async fn timeout_at<F: Future>(
        &self,
        deadline: Instant,
        future: F,
    ) -> Result<F::Output, Elapsed> {
        let future = pin!(future);
        limited(future, || self.sleep_until(deadline)).await
    }

    /// Runs `future` behind all other tasks as long as `can_wait` is true: it is polled when the shard
    /// has nothing else to do, and a busy shard polls a few such futures each millisecond. The
    /// simulator, in which work takes no time, polls it as usual.
    pub fn in_background<'a, F: Future>(
        &'a self,
        can_wait: impl Fn() -> bool + Unpin + 'a,
        mut future: Pin<&'a mut F>,
    ) -> impl Future<Output = F::Output> + Unpin + 'a {
        let mut ticket = None;
        std::future::poll_fn(move |context| {
            match &self.0.backend {
                Backend::Uring(host) if can_wait() => {
                    std::task::ready!(host.background.poll_turn(&mut ticket, context.waker()));
                }
                _ => {}
            }
            future.as_mut().poll(context)
        })
    }

    /// Runs a closure that may block, on a plain thread. The simulator runs it inline.
    ///
    /// The closure starts at once, and runs to its end even if the future is dropped.
    pub async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, BlockingError> {
        match &self.0.backend {
            Backend::Uring(host) => host.blocking(work).await,
            Backend::Sim(host) => host.blocking(work).await,
        }
    }

    /// As [`Self::blocking`], at the lowest priority. On a busy host, the closure can take seconds.
    pub async fn when_idle<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, BlockingError> {
        match &self.0.backend {
            Backend::Uring(host) => host.when_idle(work).await,
            Backend::Sim(host) => host.blocking(work).await,
        }
    }

    /// How this shard reaches the kernel; `None` in the simulator.
    pub fn io_backend(&self) -> Option<crate::IoBackend> {
        match &self.0.backend {
            Backend::Uring(host) => Some(host.io_backend()),
            Backend::Sim(_) => None,
        }
    }

    /// Whether this deliberate fault is active. Always false outside the simulator.
    pub fn is_mutated(&self, mutation: Mutation) -> bool {
        matches!(&self.0.backend, Backend::Sim(host) if host.is_mutated(mutation))
    }

    /// Whether it runs in the simulator, which can afford checks that are too slow otherwise.
    pub fn is_simulated(&self) -> bool {
        matches!(self.0.backend, Backend::Sim(_))
    }

    /// Allocates an empty buffer for direct I/O, aligned to 4096 bytes. The capacity is rounded up
    /// to a multiple of that.
    pub fn buffer(&self, capacity: usize) -> Buf {
        Buf::allocate(capacity)
    }

    /// The same, for the buffers through which a stream of records is written. Those of about one,
    /// two or eight MiB are in huge pages, so they should be filled.
    pub fn bulk_buffer(&self, capacity: usize) -> Buf {
        match &self.0.backend {
            Backend::Uring(_) => Buf::allocate_bulk(capacity),
            Backend::Sim(_) => Buf::allocate(capacity),
        }
    }

    /// Opens an existing directory.
    pub async fn open_dir(&self, path: impl AsRef<Path>) -> io::Result<Dir> {
        Dir::open(self, path.as_ref()).await
    }

    /// Opens a directory, and creates it and its parents if they are missing. Every created entry
    /// is durable on return.
    pub async fn create_dir(&self, path: impl AsRef<Path>) -> io::Result<Dir> {
        Dir::create(self, path.as_ref()).await
    }

    /// Binds a TCP listener. In the simulator the address is one of the node's own, or 0.0.0.0.
    pub fn listen(&self, options: ListenOptions) -> io::Result<Listener> {
        self.listen_on_all(options, &[])
    }

    /// Binds a TCP listener that has the same port on further addresses.
    pub fn listen_on_all(&self, options: ListenOptions, more: &[IpAddr]) -> io::Result<Listener> {
        Listener::bind(self, options, more)
    }

    pub async fn connect(&self, address: SocketAddr) -> io::Result<Stream> {
        Stream::connect(self, address).await
    }

    /// Binds a UDP socket, in the simulator as for [`Shard::listen`].
    pub fn datagrams(&self, address: SocketAddr) -> io::Result<DatagramSocket> {
        DatagramSocket::bind(self, address)
    }

    /// Takes over a connection that was accepted on this or another shard.
    pub fn adopt(&self, accepted: AcceptedStream) -> Stream {
        Stream::adopt(self, accepted)
    }

    /// The addresses of a host name. In the simulator these are the names of nodes, and the names
    /// that [`crate::sim::Simulation::set_name`] defines.
    pub async fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        match &self.0.backend {
            Backend::Uring(uring) => uring.resolve(host, port).await,
            Backend::Sim(sim) => sim.resolve(host, port),
        }
    }

    /// The service records (SRV) of a name, from `server` or from those of the system, which also complete a name
    /// without a dot at its end. With `server`, addresses take the place of the hosts' names. In the simulator
    /// [`crate::sim::Simulation::set_services`] defines them.
    pub async fn services(&self, name: &str, server: Option<SocketAddr>) -> io::Result<Services> {
        match &self.0.backend {
            Backend::Uring(uring) => uring.services(name, server).await,
            Backend::Sim(sim) => sim.services(name),
        }
    }

    /// The value of type `T` that all shards of this node share. The first shard that asks creates
    /// it: `shard.common(|| ShardChannels::<Message>::new(shard.count(), 1024))`. When a simulated node
    /// restarts, it has no common values.
    pub fn common<T: Clone + Send + 'static>(&self, make: impl FnOnce() -> T) -> T {
        let mut values = self.0.common.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        let value = values.entry(TypeId::of::<T>()).or_insert_with(|| Box::new(make()));
        match value.downcast_ref::<T>() {
            Some(value) => value.clone(),
            None => unreachable!("the key is the type of the value"),
        }
    }

    pub fn stats(&self) -> ShardStats {
        let live_tasks = self.0.queue.live_tasks();
        match &self.0.backend {
            Backend::Uring(host) => {
                ShardStats { live_tasks, turns: host.turns(), cpu: crate::process::thread_cpu() }
            }
            Backend::Sim(host) => ShardStats { live_tasks, turns: 0, cpu: host.cpu_time() },
        }
    }

    /// How long the shard's thread has waited for a CPU. Zero in the simulator, or if the kernel
    /// does not count that.
    pub fn cpu_wait(&self) -> Duration {
        let Backend::Uring(_) = &self.0.backend else { return Duration::ZERO };
        let counters = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
        let waited_ns = counters.split(' ').nth(1).and_then(|counter| counter.parse().ok());
        Duration::from_nanos(waited_ns.unwrap_or_default())
    }

    /// The resources that the process uses. `None` in the simulator, or if the kernel does not
    /// provide the figures.
    pub async fn process_usage(&self) -> Option<ProcessUsage> {
        match &self.0.backend {
            Backend::Uring(host) => host.blocking(crate::process::usage).await.ok().flatten(),
            Backend::Sim(_) => None,
        }
    }

    /// Stops every shard of this node: their main futures are dropped together with all their
    /// tasks. For a clean stop, let the main futures return instead.
    pub fn stop_node(&self) {
        match &self.0.backend {
            Backend::Uring(host) => host.stop_node(),
            Backend::Sim(host) => host.stop_node(),
        }
    }

    pub(crate) fn timers(&self) -> &RefCell<Timers> {
        &self.0.timers
    }
}

/// Polls `future` until it is ready, or the sleep that `begin` returns is over.
fn limited<'a, F: Future>(
    mut future: Pin<&'a mut F>,
    begin: impl Fn() -> Sleep + 'a,
) -> impl Future<Output = Result<F::Output, Elapsed>> + 'a {
    let mut sleep = None;
    std::future::poll_fn(move |context| {
        if let Poll::Ready(output) = future.as_mut().poll(context) {
            return Poll::Ready(Ok(output));
        }
        // Most futures are ready at once, and need neither the clock nor a timer.
        Pin::new(sleep.get_or_insert_with(&begin)).poll(context).map(|()| Err(Elapsed))
    })
}
