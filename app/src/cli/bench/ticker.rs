//! Moves the progress bar while the phases run.
//!
//! It has a thread of its own, so that a slow terminal delays no record. A phase that ends early lets
//! the bar jump to the next one.

use std::sync::mpsc::{channel, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::cli::progress;

const TICK: Duration = Duration::from_millis(250);

pub(crate) struct Ticker {
    all: Duration,
    /// The time of the phases that have begun.
    begun: Duration,
    /// The thread ends when the sender is dropped.
    running: Option<(Sender<()>, JoinHandle<()>)>,
}

impl Ticker {
    pub(crate) fn new(all: Duration) -> Ticker {
        Ticker { all, begun: Duration::ZERO, running: None }
    }

    pub(crate) fn begin(&mut self, phase: &str, time: Duration) {
        self.stop();
        let (before, all, things) = (self.begun, self.all, format!("seconds ({phase})"));
        self.begun += time;
        let ((sender, receiver), start) = (channel(), Instant::now());
        let tick = move || {
            while receiver.recv_timeout(TICK) == Err(RecvTimeoutError::Timeout) {
                let done = before + start.elapsed().min(time);
                progress::count(&things, done.as_secs(), all.as_secs());
            }
        };
        // Without a thread the bar stands still.
        let thread = std::thread::Builder::new().name("ticker".into()).spawn(tick);
        self.running = thread.ok().map(|thread| (sender, thread));
    }

    fn stop(&mut self) {
        if let Some((sender, thread)) = self.running.take() {
            drop(sender);
            let _ = thread.join();
        }
    }
}

impl Drop for Ticker {
    fn drop(&mut self) {
        self.stop();
    }
}
