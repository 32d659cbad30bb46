//! Wakes a sleeping shard from any thread.
//!
//! A plain thread writes to the shard's eventfd. Another shard sends a message from ring to ring
//! (`IORING_OP_MSG_RING`) instead, which is submitted together with its other operations and needs no
//! system call of its own. The executor submits it before it sleeps or ends, and otherwise soon. The message is left
//! out if the other shard has found its mail by then.

use std::cell::RefCell;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::sync::Arc;

use super::reactor::Reactor;
use crate::task::Remote;

thread_local! {
    /// The reactor of the shard that runs on this thread, while it submits messages.
    static OWN_REACTOR: RefCell<Option<Rc<Reactor>>> = const { RefCell::new(None) };
}

/// Sets the reactor through which this thread wakes other shards.
pub(super) fn send_through(reactor: Option<Rc<Reactor>>) {
    OWN_REACTOR.set(reactor);
}

/// The two ways to one shard.
pub(super) struct Wakeup {
    /// The shard's reactor polls it.
    event: OwnedFd,
    /// This does not keep the ring open, because a ring keeps its sockets open. After the shard's end
    /// a message fails, or at worst wakes another ring that has got the number. With epoll there is no
    /// such ring, and no shard sends a message.
    pub(super) ring_fd: RawFd,
}

impl Wakeup {
    pub(super) fn new(ring_fd: RawFd) -> io::Result<Wakeup> {
        // SAFETY: no pointers; the result is checked.
        let fd = unsafe { libc::eventfd(0, libc::EFD_CLOEXEC) };
        if fd < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: freshly made and owned by nobody else.
        Ok(Wakeup { event: unsafe { OwnedFd::from_raw_fd(fd) }, ring_fd })
    }

    /// Clears `remote.mail.sleeping` only if it writes to the eventfd. A message may be submitted late, so other
    /// threads must still send their own wake-up.
    pub(super) fn wake(self: &Arc<Wakeup>, remote: &Arc<Remote>) {
        let send = |reactor: &Rc<Reactor>| reactor.send_wake(self, remote);
        let is_sent =
            OWN_REACTOR.try_with(|own| own.borrow().as_ref().is_some_and(send)) == Ok(true);
        if !is_sent && remote.mail.sleeping.swap(false, Ordering::AcqRel) {
            self.write_event();
        }
    }

    pub(super) fn write_event(&self) {
        let one = 1_u64.to_ne_bytes();
        // The counter cannot overflow at this rate, and there is no way to handle an error.
        // SAFETY: the buffer is valid for 8 bytes.
        unsafe { libc::write(self.event.as_raw_fd(), one.as_ptr().cast(), one.len()) };
    }
}

impl AsRawFd for Wakeup {
    fn as_raw_fd(&self) -> RawFd {
        self.event.as_raw_fd()
    }
}
