//! The io_uring backend: one thread per shard. Each has a glommio executor, whose only task is the
//! shard's own executor.
//!
//! [`launch`] creates the threads, and binds them to the CPUs of the affinity mask if there are
//! enough. A panic in any task stops all shards of the process, and [`Running::join`] reports it.
//! The broker's panic hook aborts the process before that.

mod bell;
pub(crate) mod datagrams;
mod deferred;
mod executor;
pub(crate) mod fs;
mod host;
mod interest;
pub(crate) mod net;
mod ring;

use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{mpsc, Arc, Mutex};
use std::thread::JoinHandle;

pub use crate::linux::last_writes::wait_for_writes_below;
pub use fs::create_dir;
pub(crate) use host::Host;

use crate::linux::{clock, cpus};
use crate::pool::Pool;
use crate::task::Remote;
use crate::Shard;

/// How to start the shards of this process.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The number of shards. By default one per CPU of the affinity mask.
    pub shards: Option<u16>,
    /// The CPUs to bind shards to. By default those of the affinity mask. If there are more shards
    /// than CPUs, no shard is bound.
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
}

/// Why shards did not start, or ended with an error.
#[derive(Debug, thiserror::Error)]
pub enum LaunchError {
    /// A shard's thread or executor could not be created. [`crate::preflight`] says what to change.
    #[error("shard {shard} cannot start: {reason}")]
    Start { shard: u16, reason: String },
    /// A task of a shard panicked.
    #[error("shard {shard} panicked: {message}")]
    Panicked { shard: u16, message: String },
}

/// The state that the shards of this process share.
pub(crate) struct Node {
    pub(crate) pool: Pool,
    /// For host names: a resolver that does not answer must not delay work on files.
    pub(crate) names: Pool,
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
pub fn launch<M, F>(options: Options, main: M) -> Result<Running, LaunchError>
where
    M: Fn(Shard) -> F + Send + Clone + 'static,
    F: Future<Output = ()> + 'static,
{
    clock::calibrate();
    let count = options.shard_count();
    let cpus = options.cpu_list();
    let bind = usize::from(count) <= cpus.len();
    let pool = |threads_max| {
        let everywhere = cpus::allowed();
        Pool::new(threads_max, Box::new(move || cpus::allow(&everywhere)))
    };
    let node = Arc::new(Node {
        pool: pool(POOL_THREADS_MAX),
        names: pool(NAMES_THREADS_MAX),
        stop: AtomicBool::new(false),
        remotes: Mutex::default(),
        failure: Mutex::default(),
    });
    let common = crate::shard::Common::default();
    let (started, start) = mpsc::channel();
    let mut threads = Vec::new();
    for id in 0..count {
        let spec = executor::Spec {
            id,
            count,
            cpu: bind.then(|| cpus[usize::from(id)]),
            node: Arc::clone(&node),
            common: Arc::clone(&common),
            started: started.clone(),
        };
        let main = main.clone();
        let thread = std::thread::Builder::new().name(format!("shard-{id}"));
        match thread.spawn(move || executor::run(spec, main)) {
            Ok(handle) => threads.push(handle),
            Err(error) => {
                let reason = error.to_string();
                node.fail(LaunchError::Start { shard: id, reason });
                break;
            }
        }
    }
    drop(started);
    for (shard, result) in start.iter() {
        if let Err(reason) = result {
            node.fail(LaunchError::Start { shard, reason });
        }
    }
    let running = Running { threads, node };
    let failed = running.node.failure.lock().unwrap_or_else(|p| p.into_inner()).is_some();
    if failed {
        running.join()?;
        unreachable!("join reports the failure");
    }
    Ok(running)
}

/// The maximum number of threads for blocking work of all shards.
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
    let main = Arc::new(Mutex::new(Some(main)));
    let output = Arc::new(Mutex::new(None));
    let slot = Arc::clone(&output);
    let options = Options { shards: Some(1), cpus: Some(Vec::new()) };
    let running = launch(options, move |shard| {
        let main = main.lock().unwrap_or_else(|p| p.into_inner()).take();
        let body = main.map(|main| main(shard));
        let slot = Arc::clone(&slot);
        async move {
            if let Some(body) = body {
                let value = body.await;
                *slot.lock().unwrap_or_else(|p| p.into_inner()) = Some(value);
            }
        }
    });
    if let Err(error) = running.and_then(Running::join) {
        panic!("{error}");
    }
    let value = output.lock().unwrap_or_else(|p| p.into_inner()).take();
    match value {
        Some(value) => value,
        None => panic!("the shard was stopped before its main future ended"),
    }
}
