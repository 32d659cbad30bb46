//! Kerberos through the system's `libgssapi_krb5`, which is loaded when it is first needed.
//!
//! The library reads files, and its client side waits for the KDC. So every call must run in
//! [`in_turn`] or [`on_own_thread`], or before the shards start. Errors are the library's texts.

mod context;
mod library;

use std::sync::{mpsc, Arc, OnceLock};

pub use context::{check_keytab, default_realm, Context, Credentials, Target};

type Job = Box<dyn FnOnce() + Send>;

/// Fails if the library cannot be loaded.
pub fn load() -> Result<(), String> {
    library::get().map(drop)
}

/// Runs work that needs no network on the one thread for that, unless the future is dropped first.
pub async fn in_turn<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    let ((sender, response), waits) = (rt::thread_channel::oneshot(), Arc::new(()));
    let is_awaited = Arc::downgrade(&waits);
    post(Box::new(move || {
        if is_awaited.strong_count() > 0 {
            let _ = sender.send(work());
        }
    }));
    response.recv().await.unwrap_or_else(no_thread)
}

/// Runs work that may wait for the KDC, so that it delays nothing else.
pub async fn on_own_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    let (sender, response) = rt::thread_channel::oneshot();
    spawn(move || drop(sender.send(work())));
    response.recv().await.unwrap_or_else(no_thread)
}

fn post(job: Job) {
    static QUEUE: OnceLock<mpsc::Sender<Job>> = OnceLock::new();
    let queue = QUEUE.get_or_init(|| {
        let (queue, jobs) = mpsc::channel::<Job>();
        spawn(move || jobs.into_iter().for_each(|job| job()));
        queue
    });
    let _ = queue.send(job);
}

/// A failure drops the work, which its caller notices. The thread has the CPUs of the process, and
/// not only that of the shard which starts it.
fn spawn(work: impl FnOnce() + Send + 'static) {
    let _ = std::thread::Builder::new().name("kerberos".into()).spawn(move || {
        // SAFETY: all zeroes are an empty set, and both calls get its size.
        unsafe {
            let mut cpus: libc::cpu_set_t = std::mem::zeroed();
            if libc::sched_getaffinity(libc::getpid(), size_of_val(&cpus), &mut cpus) == 0 {
                libc::sched_setaffinity(0, size_of_val(&cpus), &cpus);
            }
        }
        work();
    });
}

fn no_thread<T>() -> Result<T, String> {
    Err("the thread for Kerberos cannot be started".into())
}
