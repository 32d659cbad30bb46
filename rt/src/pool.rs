//! Plain threads for work that may block; not in the simulator.
//!
//! A thread starts when there is work and no idle thread, up to a limit, and ends after ten idle
//! seconds. Every closure runs under `catch_unwind`, so a panic becomes an error for the caller.
//! The broker aborts before that, in its panic hook.

use std::collections::{BTreeMap, VecDeque};
use std::panic::{catch_unwind, AssertUnwindSafe};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::Duration;

use crate::error::BlockingError;
use crate::linux::cpus;
use crate::thread_channel;

type Job = Box<dyn FnOnce() + Send>;
/// Runs at the start of every thread.
type Begin = Arc<dyn Fn() + Send + Sync>;

/// A pool shared by the shards of a node.
#[derive(Clone)]
pub(crate) struct Pool {
    shared: Arc<Shared>,
}

/// A pool for each disk, so that a hanging one takes no threads from the others.
pub(crate) struct PerDisk {
    threads_max: usize,
    begin: Begin,
    /// By device number.
    pools: Mutex<BTreeMap<u64, Pool>>,
}

impl PerDisk {
    /// The threads may use all CPUs that this thread may use now.
    pub(crate) fn new(threads_max: usize) -> PerDisk {
        PerDisk { threads_max, begin: unbind(), pools: Mutex::default() }
    }

    pub(crate) fn of(&self, device: u64) -> Pool {
        let mut pools = self.pools.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        let new = || Pool::new(self.threads_max, Arc::clone(&self.begin));
        pools.entry(device).or_insert_with(new).clone()
    }
}

fn unbind() -> Begin {
    let everywhere = cpus::allowed();
    Arc::new(move || cpus::allow(&everywhere))
}

struct Shared {
    state: Mutex<State>,
    work: Condvar,
    threads_max: usize,
    begin: Begin,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    threads: usize,
    idle: usize,
}

impl Pool {
    const IDLE: Duration = Duration::from_secs(10);

    fn new(threads_max: usize, begin: Begin) -> Pool {
        let (state, work) = (Mutex::default(), Condvar::new());
        Pool { shared: Arc::new(Shared { state, work, threads_max, begin }) }
    }

    /// A pool whose threads may use all CPUs that this thread may use now, even if a shard that is
    /// bound to one CPU starts them.
    pub(crate) fn unbound(threads_max: usize) -> Pool {
        Pool::new(threads_max, unbind())
    }

    /// The same, but its threads run only on CPUs that have nothing else to do.
    pub(crate) fn idle(threads_max: usize) -> Pool {
        let everywhere = cpus::allowed();
        let begin = move || {
            cpus::allow(&everywhere);
            cpus::run_last();
        };
        Pool::new(threads_max, Arc::new(begin))
    }

    /// Starts `work` at once. The future resolves to its result.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl std::future::Future<Output = Result<T, BlockingError>> {
        let (sender, response) = thread_channel::oneshot();
        let job = Box::new(move || {
            let result = catch_unwind(AssertUnwindSafe(work));
            let result = result.map_err(|panic| BlockingError::Panicked(panic_text(&*panic)));
            // If the caller no longer waits, the result is dropped.
            let _ = sender.send(result);
        });
        let started = self.start(job);
        async move {
            started?;
            let lost = || Err(BlockingError::NotRun("its thread ended".to_owned()));
            response.recv().await.unwrap_or_else(lost)
        }
    }

    /// The same, but the work is left out if the future is dropped before a thread is free.
    pub(crate) fn run_if_awaited<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl std::future::Future<Output = Result<T, BlockingError>> {
        let caller = Arc::new(());
        let waiting = Arc::downgrade(&caller);
        let response = self.run(move || (waiting.strong_count() > 0).then(work));
        async move {
            let response = response.await?;
            drop(caller);
            response.ok_or_else(|| BlockingError::NotRun("nobody waits for it".to_owned()))
        }
    }

    /// Has a thread run the job. After an error the job does not run.
    pub(crate) fn start(&self, job: Job) -> Result<(), BlockingError> {
        let mut state = self.shared.lock();
        state.jobs.push_back(job);
        if state.idle >= state.jobs.len() || state.threads >= self.shared.threads_max {
            // Otherwise the thread would wake only to wait for the lock.
            drop(state);
            self.shared.work.notify_one();
            return Ok(());
        }
        state.threads += 1;
        let has_other = state.threads > 1;
        drop(state);
        let shared = Arc::clone(&self.shared);
        let thread = std::thread::Builder::new().name("blocking".to_owned());
        match thread.spawn(move || shared.work()) {
            Ok(_) => Ok(()),
            Err(error) => {
                let mut state = self.shared.lock();
                state.threads -= 1;
                if has_other {
                    return Ok(());
                }
                state.jobs.pop_back();
                Err(BlockingError::NotRun(error.to_string()))
            }
        }
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    fn work(&self) {
        (self.begin)();
        let mut state = self.lock();
        loop {
            if let Some(job) = state.jobs.pop_front() {
                drop(state);
                job();
                state = self.lock();
                continue;
            }
            state.idle += 1;
            let waited = self.work.wait_timeout(state, Pool::IDLE);
            let (next, timeout) = waited.unwrap_or_else(|poisoned| poisoned.into_inner());
            state = next;
            state.idle -= 1;
            if timeout.timed_out() && state.jobs.is_empty() {
                state.threads -= 1;
                return;
            }
        }
    }
}

/// The message of a panic.
pub(crate) fn panic_text(panic: &(dyn std::any::Any + Send)) -> String {
    if let Some(text) = panic.downcast_ref::<&str>() {
        (*text).to_owned()
    } else if let Some(text) = panic.downcast_ref::<String>() {
        text.clone()
    } else {
        "a panic without a message".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_threads_complete_many_jobs() {
        let begun = Arc::new(Mutex::new(0));
        let count = Arc::clone(&begun);
        let pool = Pool::new(3, Arc::new(move || *count.lock().expect("lock") += 1));
        let (sender, receiver) = std::sync::mpsc::channel();
        for i in 0..100 {
            let sender = sender.clone();
            drop(pool.run(move || {
                std::thread::sleep(Duration::from_micros(100));
                sender.send(i).expect("receiver");
            }));
        }
        let mut seen: Vec<i32> = receiver.iter().take(100).collect();
        seen.sort();
        assert!(seen.into_iter().eq(0..100));
        let threads = *begun.lock().expect("lock");
        assert!((1..=3).contains(&threads), "{threads} threads");
    }

    #[test]
    fn what_nobody_waits_for_any_more_is_left_out() {
        let pool = Pool::new(1, Arc::new(|| {}));
        let (open, gate) = std::sync::mpsc::channel();
        drop(pool.run(move || gate.recv()));
        let (sender, receiver) = std::sync::mpsc::channel();
        let job = |number| {
            let sender = sender.clone();
            pool.run_if_awaited(move || sender.send(number).expect("receiver"))
        };
        drop((0..100).map(job).collect::<Vec<_>>());
        let awaited = job(100);
        open.send(()).expect("the first job");
        assert_eq!(receiver.recv(), Ok(100));
        drop(awaited);
    }
}
