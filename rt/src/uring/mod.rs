//! The backend for Linux: one thread per shard, each with its own executor and its own reactor, on
//! io_uring or on epoll.
//!
//! [`launch`] creates the threads, and binds them to the CPUs of the affinity mask if they get all of
//! those. A panic in any task stops all shards of the process, and [`Running::join`] reports it.
//! The broker's panic hook aborts the process before that.

pub(crate) mod datagrams;
mod deferred;
mod disk_threads;
mod executor;
pub(crate) mod fs;
mod glommio_executor;
mod host;
mod interest;
pub(crate) mod net;
mod operations;
mod queues;
mod reactor;
mod splice;
mod wakeup;

use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{mpsc, Arc, Mutex};
use std::thread::JoinHandle;

pub use crate::linux::last_writes::wait_for_writes_below;
pub use fs::{create_dir, space};
pub(crate) use host::Host;
pub(crate) use queues::probe;
pub use splice::allow_zero_copy;

use crate::linux::{clock, cpus, limits};
use crate::pool::Pool;
use crate::task::Remote;
use crate::Shard;

/// How shards reach the kernel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IoBackend {
    /// Each shard has an io_uring for its files and sockets.
    IoUring,
    /// epoll for sockets, and plain threads for files. It is slower, but every Linux has it.
    Epoll,
}

impl IoBackend {
    pub fn name(self) -> &'static str {
        match self {
            IoBackend::IoUring => "io_uring",
            IoBackend::Epoll => "epoll",
        }
    }
}

/// How to start the shards of this process.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The number of shards. By default one per CPU of the affinity mask.
    pub shards: Option<u16>,
    /// The CPUs to bind shards to. By default those of the affinity mask; see [`Options::binds`].
    pub cpus: Option<Vec<usize>>,
}

impl Options {
    /// The number of shards that these options result in on this machine, at least one.
    pub fn shard_count(&self) -> u16 {
        let cpus = || self.cpu_list().len().clamp(1, usize::from(u16::MAX)) as u16;
        self.shards.unwrap_or_else(cpus).max(1)
    }

    /// The CPUs that shards may run on, in the order in which shards take them.
    pub fn cpu_list(&self) -> Vec<usize> {
        self.cpus.clone().unwrap_or_else(cpus::allowed)
    }

    /// Whether each shard is bound to a CPU. No shard is if there are more shards than CPUs. With
    /// fewer shards than the affinity mask has CPUs, none is either: every broker on the machine would
    /// take the same first ones.
    pub fn binds(&self) -> bool {
        let (shards, cpus) = (usize::from(self.shard_count()), self.cpu_list().len());
        shards == cpus || (shards < cpus && self.cpus.is_some())
    }
}

/// Why shards did not start, or ended with an error.
#[derive(Debug, thiserror::Error)]
pub enum LaunchError {
    /// A shard's thread or executor could not be created. The module [`crate::preflight`] says what to change.
    #[error("shard {shard} cannot start: {reason}")]
    Start { shard: u16, reason: String },
    /// A task of a shard panicked.
    #[error("shard {shard} panicked: {message}")]
    Panicked { shard: u16, message: String },
}

/// The state that the shards of this process share.
pub(crate) struct Node {
    pub(crate) pool: Pool,
    disks: disk_threads::DiskThreads,
    /// For host names: a resolver that does not respond must not delay other work.
    pub(crate) names: Pool,
    /// For work that must not take CPU time from any other thread.
    pub(crate) idle: Pool,
    stop: AtomicBool,
    remotes: Mutex<Vec<Arc<Remote>>>,
    failure: Mutex<Option<LaunchError>>,
}

impl Node {
    pub(crate) fn stop(&self) {
        self.stop.store(true, Ordering::Release);
        let remotes = self.remotes.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        for remote in remotes.iter() {
            remote.signal();
        }
    }

    fn is_stopping(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn fail(&self, error: LaunchError) {
        let mut failure = self.failure.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        failure.get_or_insert(error);
        drop(failure);
        self.stop();
    }
}

/// The running shards of this process. Dropping it does not stop them.
pub struct Running {
    threads: Vec<JoinHandle<()>>,
    node: Arc<Node>,
}

impl Running {
    /// Waits until all shards have ended. Returns the first failure.
    pub fn join(self) -> Result<(), LaunchError> {
        for (shard, thread) in self.threads.into_iter().enumerate() {
            if let Err(panic) = thread.join() {
                let message = crate::pool::panic_text(&*panic);
                self.node.fail(LaunchError::Panicked { shard: shard as u16, message });
            }
        }
        let failure = self.node.failure.lock().unwrap_or_else(|p| p.into_inner()).take();
        failure.map_or(Ok(()), Err)
    }

    /// Asks all shards to end, as [`Shard::stop_node`] does.
    pub fn stop(&self) {
        self.node.stop();
    }
}

/// Starts the shards and runs `main` on each. Returns when all of them have started. A shard ends
/// when its main future returns, which drops its other tasks.
///
/// The shards use io_uring if all of them can, and epoll otherwise.
pub fn launch<M, F>(options: Options, main: M) -> Result<Running, LaunchError>
where
    M: Fn(Shard) -> F + Send + Clone + 'static,
    F: Future<Output = ()> + 'static,
{
    launch_first(&PREFERENCE, &options, &|| boxed(main.clone()))
}

/// The same as [`launch`], but only on this backend.
pub fn launch_on<M, F>(
    backend: IoBackend,
    options: Options,
    main: M,
) -> Result<Running, LaunchError>
where
    M: Fn(Shard) -> F + Send + Clone + 'static,
    F: Future<Output = ()> + 'static,
{
    launch_first(&[backend], &options, &|| boxed(main.clone()))
}

fn boxed<F>(main: impl FnOnce(Shard) -> F + Send + 'static) -> executor::Main
where
    F: Future<Output = ()> + 'static,
{
    Box::new(move |shard| Box::pin(main(shard)))
}

/// Starts the shards on the first of the backends on which all of them get a reactor.
fn launch_first(
    backends: &[IoBackend],
    options: &Options,
    main: &dyn Fn() -> executor::Main,
) -> Result<Running, LaunchError> {
    clock::calibrate();
    let (running, start) = match backends {
        [] => unreachable!("the last backend returns its own error"),
        [last] => prepare(*last, options, main)?,
        [first, others @ ..] => match prepare(*first, options, main) {
            Ok(prepared) => prepared,
            Err(_) => return launch_first(others, options, main),
        },
    };
    start();
    let failed = running.node.failure.lock().unwrap_or_else(|p| p.into_inner()).is_some();
    if failed {
        running.join()?;
        unreachable!("join reports the failure");
    }
    Ok(running)
}

/// Creates the threads and their reactors. No shard runs its main future before the returned function
/// is called, so a failure here has had no effect.
fn prepare(
    backend: IoBackend,
    options: &Options,
    main: &dyn Fn() -> executor::Main,
) -> Result<(Running, impl FnOnce() + use<>), LaunchError> {
    let (count, cpus, binds) = (options.shard_count(), options.cpu_list(), options.binds());
    let size = queues::Size::within(limits::raise_locked_memory(), count);
    let node = Arc::new(Node {
        pool: Pool::unbound(POOL_THREADS_MAX),
        disks: disk_threads::DiskThreads::new(),
        names: Pool::unbound(NAMES_THREADS_MAX),
        idle: Pool::idle(count.into()),
        stop: AtomicBool::new(false),
        remotes: Mutex::default(),
        failure: Mutex::default(),
    });
    let common = crate::shard::Common::default();
    let (started, all_started) = mpsc::channel();
    let (mut threads, mut signals) = (Vec::new(), Vec::new());
    for id in 0..count {
        let ((prepared, report), (signal, go)) = (mpsc::channel(), mpsc::channel());
        let (node, common, started) = (Arc::clone(&node), Arc::clone(&common), started.clone());
        let cpu = binds.then(|| cpus[usize::from(id)]);
        let spec =
            executor::Spec { id, count, cpu, backend, size, node, common, prepared, go, started };
        let (thread, main) = (std::thread::Builder::new().name(format!("shard-{id}")), main());
        let failed = |reason| LaunchError::Start { shard: id, reason };
        let spawned = thread.spawn(move || executor::run(spec, main));
        threads.push(spawned.map_err(|error| failed(error.to_string()))?);
        report.recv().unwrap_or_else(|_| Err("its thread ended".to_owned())).map_err(failed)?;
        signals.push(signal);
    }
    let start = move || {
        // A shard that has ended meanwhile reports that when it is joined.
        signals.into_iter().for_each(|signal| signal.send(()).unwrap_or_default());
        all_started.iter().for_each(drop);
    };
    Ok((Running { threads, node }, start))
}

/// The backends in the order in which they are tried.
const PREFERENCE: [IoBackend; 2] = [IoBackend::IoUring, IoBackend::Epoll];
/// The maximum number of threads for blocking work of all shards, other than calls on disks.
const POOL_THREADS_MAX: usize = 16;
/// The maximum number of host names that are resolved at the same time.
const NAMES_THREADS_MAX: usize = 8;

/// Runs one shard on its own thread until its main future ends, and returns its output: for tools
/// and tests.
///
/// # Panics
/// If the shard cannot start or its tasks panic.
pub fn run_one<M, F, T>(main: M) -> T
where
    M: FnOnce(Shard) -> F + Send + 'static,
    F: Future<Output = T> + 'static,
    T: Send + 'static,
{
    run_one_on_first(&PREFERENCE, main)
}

/// The same as [`run_one`], but only on this backend.
pub fn run_one_on<M, F, T>(backend: IoBackend, main: M) -> T
where
    M: FnOnce(Shard) -> F + Send + 'static,
    F: Future<Output = T> + 'static,
    T: Send + 'static,
{
    run_one_on_first(&[backend], main)
}

fn run_one_on_first<M, F, T>(backends: &[IoBackend], main: M) -> T
where
    M: FnOnce(Shard) -> F + Send + 'static,
    F: Future<Output = T> + 'static,
    T: Send + 'static,
{
    let output = Arc::new(Mutex::new(None));
    let slot = Arc::clone(&output);
    let main = boxed(move |shard| async move {
        let value = main(shard).await;
        *slot.lock().unwrap_or_else(|p| p.into_inner()) = Some(value);
    });
    run_to_end(backends, main);
    let value = output.lock().unwrap_or_else(|p| p.into_inner()).take();
    match value {
        Some(value) => value,
        None => panic!("the shard was stopped before its main future ended"),
    }
}

fn run_to_end(backends: &[IoBackend], main: executor::Main) {
    // Each backend that is tried gets a way to `main`, and only one of them uses it.
    let main = Arc::new(Mutex::new(Some(main)));
    let shared = || -> executor::Main {
        let main = Arc::clone(&main);
        Box::new(move |shard| {
            let main = main.lock().unwrap_or_else(|p| p.into_inner()).take();
            main.expect("only one shard runs")(shard)
        })
    };
    let options = Options { shards: Some(1), cpus: Some(Vec::new()) };
    if let Err(error) = launch_first(backends, &options, &shared).and_then(Running::join) {
        panic!("{error}");
    }
}
