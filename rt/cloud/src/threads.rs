//! The tokio threads on which requests run, and the way of a response to a shard.

use std::future::Future;
use std::io;

use rt::{thread_channel, ObjectError, ObjectRequest};
use tokio::runtime::{Builder, Runtime};
use tokio::task::AbortHandle;

/// Files of the local backend and DNS queries block this number of further threads at most.
const BLOCKING_THREADS_MAX: usize = 16;

pub(crate) struct Threads(Option<Runtime>);

impl Threads {
    pub(crate) fn start(count: usize) -> io::Result<Threads> {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(count).max_blocking_threads(BLOCKING_THREADS_MAX);
        Ok(Threads(Some(builder.thread_name("object-store").enable_all().build()?)))
    }

    /// Starts a request. It is aborted when the result is dropped.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        request: impl Future<Output = Result<T, ObjectError>> + Send + 'static,
    ) -> ObjectRequest<T> {
        let (sender, response) = thread_channel::oneshot();
        let runtime = self.0.as_ref().expect("only `drop` takes it");
        let task = runtime.spawn(async move { drop(sender.send(request.await)) });
        let aborts = Aborts(task.abort_handle());
        Box::pin(async move {
            let _aborts = aborts;
            let ended = || Err(ObjectError::Failed("the client has stopped".to_owned()));
            response.recv().await.unwrap_or_else(ended)
        })
    }
}

/// A stop does not wait for a store that hangs.
impl Drop for Threads {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

struct Aborts(AbortHandle);

impl Drop for Aborts {
    fn drop(&mut self) {
        self.0.abort();
    }
}
