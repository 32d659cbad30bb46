//! A shard's way to the kernel where io_uring is missing or forbidden.
//!
//! epoll reports the readiness of sockets, and plain threads make the calls on files. Both give their
//! results as the completions that io_uring would give, so the shard's reactor (`uring/reactor.rs`) and
//! everything above it are the same for both ways. This way needs no locked memory.
//!
//! Used only on its shard's thread.

mod files;
mod sockets;

use std::sync::Arc;
use std::time::Duration;
use std::{io, ptr};

pub(crate) use files::Files;
pub(crate) use sockets::Sockets;

use crate::linux::Completion;

pub(crate) struct Epoll {
    pub(crate) sockets: Sockets,
    pub(crate) files: Files,
}

impl Epoll {
    /// `wake` must end [`Epoll::wait`] from any thread, through a descriptor that is watched.
    pub(crate) fn new(wake: Arc<dyn Fn() + Send + Sync>) -> io::Result<Epoll> {
        Ok(Epoll { sockets: Sockets::new()?, files: Files::new(wake) })
    }

    /// Sleeps until something is complete, but no longer than `wait`.
    pub(crate) fn wait(&self, wait: Duration) -> io::Result<()> {
        // `epoll_wait` counts in milliseconds, which is too coarse for timers, and `epoll_pwait2` is
        // missing or forbidden on many of the hosts that have no io_uring.
        let mut epoll = libc::pollfd { fd: self.sockets.fd(), events: libc::POLLIN, revents: 0 };
        let timeout = libc::timespec {
            tv_sec: wait.as_secs().try_into().unwrap_or(libc::time_t::MAX),
            tv_nsec: wait.subsec_nanos().into(),
        };
        // SAFETY: both structures are valid for the call, and no signal mask is passed.
        checked(unsafe { libc::ppoll(&mut epoll, 1, &timeout, ptr::null()) }).map(drop)
    }

    /// Appends the completions that there are now.
    pub(crate) fn collect(&self, taken: &mut Vec<Completion>) -> io::Result<()> {
        // The files come second. A thread stores its result before it wakes the shard, so a wake-up
        // is never taken without its result.
        self.sockets.collect(taken)?;
        self.files.collect(taken);
        Ok(())
    }
}

/// The result of a call that waits for events. One that a signal has interrupted has found none.
fn checked(result: libc::c_int) -> io::Result<usize> {
    usize::try_from(result).or_else(|_| match io::Error::last_os_error() {
        error if error.kind() == io::ErrorKind::Interrupted => Ok(0),
        error => Err(error),
    })
}
