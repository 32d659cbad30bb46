//! What signals do to a broker, from the start of its process on.
//!
//! The first SIGTERM or SIGINT stops every shard in order. A later one ends the process at once, like
//! a crash: nothing durable is lost. SIGHUP reloads, and SIGUSR1 asks the controller whether this
//! node may stop. Signals are handled on a thread of their own.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use rt::signals::Signal;
use rt::thread_channel::{channel, ThreadReceiver, ThreadSender};

use super::run::machine;
use crate::config::{self, Sources};
use crate::failure::{Exit, Failure};
use crate::logging::Logging;
use crate::secrets;

/// A second signal within this time counts as the first one: timeout(1), shells and init programs
/// send a signal both to the process and to its process group.
const ECHO: Duration = Duration::from_secs(1);

/// Call [`Signals::start`], [`Signals::defer`] and [`Signals::handle`] in this order.
#[derive(Clone, Default)]
pub(super) struct Signals(Arc<Mutex<Delivery>>);

#[derive(Default)]
struct Delivery {
    defers_stops: bool,
    /// The signals that have come before the handler, each kind once.
    pending: Vec<Signal>,
    handler: Option<Box<dyn Fn(Signal) + Send>>,
}

impl Signals {
    /// A stop now ends the process at once, because it may hang on a file, and has changed nothing.
    pub(crate) fn start() -> Result<Signals, Failure> {
        let signals = Signals::default();
        let shared = signals.0.clone();
        let deliver = move |signal| {
            let mut delivery = shared.lock().unwrap_or_else(PoisonError::into_inner);
            match (&delivery.handler, signal) {
                (Some(handler), _) => handler(signal),
                (None, Signal::Interrupt | Signal::Terminate) if !delivery.defers_stops => {
                    crate::exit(0)
                }
                (None, _) if delivery.pending.contains(&signal) => {}
                (None, _) => delivery.pending.push(signal),
            }
        };
        rt::signals::deliver(deliver)
            .map_err(|error| machine("the thread for signals cannot be started", &error))?;
        Ok(signals)
    }

    /// The data directory is about to be used, so a stop waits for the handler.
    pub(crate) fn defer(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).defers_stops = true;
    }

    pub(crate) fn handle(self, handler: impl Fn(Signal) + Send + 'static) {
        let mut delivery = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        delivery.pending.drain(..).for_each(&handler);
        delivery.handler = Some(Box::new(handler));
    }
}

/// Tells every shard when to stop.
#[derive(Clone, Default)]
pub(super) struct StopSwitch(Arc<Mutex<Waiting>>);

#[derive(Default)]
struct Waiting {
    thrown: Option<Instant>,
    shards: Vec<ThreadSender<()>>,
    requests: Option<ThreadSender<()>>,
}

impl StopSwitch {
    /// The receiver gets one value when the switch is thrown, or at once if that has already
    /// happened.
    pub(crate) fn subscribe(&self) -> ThreadReceiver<()> {
        let (sender, receiver) = channel();
        let mut waiting = self.0.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        if waiting.thrown.is_some() {
            let _ = sender.send(());
        }
        waiting.shards.push(sender);
        receiver
    }

    /// The receiver gets a value whenever this node is to ask whether it may stop.
    pub(crate) fn requests(&self) -> ThreadReceiver<()> {
        let (sender, receiver) = channel();
        self.0.lock().unwrap_or_else(PoisonError::into_inner).requests = Some(sender);
        receiver
    }

    fn request(&self) {
        if let Some(requests) = &self.0.lock().unwrap_or_else(PoisonError::into_inner).requests {
            let _ = requests.send(());
        }
    }

    pub(crate) fn is_thrown(&self) -> bool {
        self.0.lock().unwrap_or_else(|poisoned| poisoned.into_inner()).thrown.is_some()
    }

    /// Tells every shard to stop, if this is the first call.
    pub(crate) fn throw(&self, now: Instant) -> Thrown {
        let mut waiting = self.0.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        if let Some(first) = waiting.thrown {
            let echoes = now.saturating_duration_since(first) < ECHO;
            return if echoes { Thrown::Echo } else { Thrown::Again };
        }
        waiting.thrown = Some(now);
        for shard in &waiting.shards {
            let _ = shard.send(());
        }
        Thrown::First
    }
}

/// The meaning of a signal to stop.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Thrown {
    First,
    Echo,
    Again,
}

pub(super) fn handler(
    stop: StopSwitch,
    logging: Logging,
    sources: Sources,
    reloader: secrets::Reloader,
) -> Result<impl Fn(Signal) + Send, Failure> {
    let reload = reloader
        .start()
        .map_err(|error| machine("the thread for reloading cannot be started", &error))?;
    Ok(move |signal| match signal {
        Signal::Interrupt | Signal::Terminate => match stop.throw(Instant::now()) {
            Thrown::First => tracing::info!("stopping; a second signal stops at once"),
            Thrown::Echo => {}
            Thrown::Again => {
                tracing::warn!("stopped at once; the next start replays the log");
                crate::exit(Exit::Failed as i32);
            }
        },
        Signal::Hangup => {
            // Without files to reload, nobody receives this.
            let _ = reload.send(());
            reload_filter(&logging, &sources);
        }
        Signal::User1 => stop.request(),
    })
}

/// Reads the log filter again from the flags, the environment and the file.
fn reload_filter(logging: &Logging, sources: &Sources) {
    let reloaded = match config::resolve(sources) {
        Ok(resolved) => {
            let filter = resolved.config.log_filter;
            logging.reload(&filter).map(|()| filter).map_err(|failure| failure.message)
        }
        Err(mistakes) => {
            Err(mistakes.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
        }
    };
    match reloaded {
        Ok(filter) => tracing::info!("the log filter is now {filter}"),
        Err(reason) => tracing::warn!("the log filter is unchanged: {reason}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signal_right_after_the_first_one_is_ignored() {
        let (stop, start) = (StopSwitch::default(), Instant::now());
        assert_eq!(stop.throw(start), Thrown::First);
        assert_eq!(stop.throw(start), Thrown::Echo);
        assert_eq!(stop.throw(start + ECHO / 2), Thrown::Echo);
        assert_eq!(stop.throw(start + ECHO), Thrown::Again);
    }
}
