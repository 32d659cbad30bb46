//! Calls on files without io_uring: each one blocks a plain thread.
//!
//! Every shard has threads of its own for each disk, so that a write to the log never waits for a
//! thread behind another shard, behind another disk, or behind reads. As with io_uring, calls that
//! are in flight together complete in any order.
//!
//! A killed process keeps the lock on its data directory until the last of these threads has returned
//! from the kernel. So its successor cannot start while one of these writes is in flight.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::linux::file_call::FileCall;
use crate::linux::Completion;
use crate::pool::PerDisk;

/// The most writes and syncs of a shard that are in flight on a disk. Further ones wait.
const WRITERS_MAX: usize = 32;
/// The same for reads, and for opening files.
const READERS_MAX: usize = 8;

pub(crate) struct Files {
    writers: PerDisk,
    readers: PerDisk,
    results: Arc<Results>,
}

/// The calls that are complete, until the shard takes them.
struct Results {
    list: Mutex<Vec<Completion>>,
    wake: Arc<dyn Fn() + Send + Sync>,
}

impl Files {
    /// The threads may use the CPUs that this thread may use now.
    pub(super) fn new(wake: Arc<dyn Fn() + Send + Sync>) -> Files {
        let results = Arc::new(Results { list: Mutex::default(), wake });
        Files { writers: PerDisk::new(WRITERS_MAX), readers: PerDisk::new(READERS_MAX), results }
    }

    /// Starts the call. Its completion has the number `key`.
    ///
    /// # Safety
    /// The call's path, buffer and descriptor must stay valid and unused until that completion has
    /// been collected.
    pub(crate) unsafe fn start(&self, key: u64, device: u64, call: FileCall) {
        let threads = match call {
            FileCall::Write { .. } | FileCall::Sync { .. } => &self.writers,
            FileCall::Open { .. } | FileCall::Read { .. } => &self.readers,
        };
        let results = Arc::clone(&self.results);
        // SAFETY: the caller's promise. Only one of the two copies of this closure runs.
        let work = move || results.add((key, unsafe { call.make() }, false));
        if threads.of(device).start(Box::new(work.clone())).is_err() {
            // The process may start no more threads. Blocking the shard is slow, but a failed write
            // would stop the broker.
            work();
        }
    }

    pub(crate) fn has_completions(&self) -> bool {
        !self.results.list().is_empty()
    }

    pub(super) fn collect(&self, taken: &mut Vec<Completion>) {
        taken.append(&mut self.results.list());
    }
}

impl Results {
    fn add(&self, completion: Completion) {
        let mut list = self.list();
        list.push(completion);
        let is_first = list.len() == 1;
        drop(list);
        // The shard takes the whole list at once.
        if is_first {
            (self.wake)();
        }
    }

    fn list(&self) -> MutexGuard<'_, Vec<Completion>> {
        self.list.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
