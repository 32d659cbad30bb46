//! The readiness of a socket, as the shard's reactor reports it.
//!
//! Sockets are polled once, edge-triggered: after a socket had nothing to read or no space to write,
//! it is used again only when the kernel has reported a change. Used only on its shard's thread.

use std::cell::{Cell, RefCell};
use std::io;
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::task::{ready, Context, Poll, Waker};

use super::operations::FileHold;
use super::reactor::Reactor;

/// One direction of a socket: whether a system call is likely to succeed.
pub(super) struct Interest {
    reactor: std::rc::Weak<Reactor>,
    pub(super) fd: FileHold,
    pub(super) mask: u32,
    pub(super) armed: Cell<Option<u64>>,
    ready: Cell<bool>,
    hung_up: Cell<bool>,
    /// The error code if the kernel has refused to poll the socket.
    failed: Cell<Option<i32>>,
    /// The stream is gone.
    pub(super) dropped: Cell<bool>,
    waiting: RefCell<Vec<Waker>>,
}

const HUNG_UP: i32 = (libc::POLLRDHUP | libc::POLLHUP | libc::POLLERR) as i32;

impl Interest {
    pub(super) fn bare(reactor: &Rc<Reactor>, fd: FileHold, mask: i16) -> Interest {
        Interest {
            reactor: Rc::downgrade(reactor),
            fd,
            mask: mask as u16 as u32,
            armed: Cell::new(None),
            ready: Cell::new(true),
            hung_up: Cell::new(false),
            failed: Cell::new(None),
            dropped: Cell::new(false),
            waiting: RefCell::default(),
        }
    }

    /// Waits for bytes to read, or for a connection to accept. A socket counts as ready until a
    /// system call has shown otherwise.
    pub(super) fn readable(reactor: &Rc<Reactor>, fd: &Rc<OwnedFd>) -> Rc<Interest> {
        let mask = libc::POLLIN | libc::POLLRDHUP;
        Rc::new(Interest::bare(reactor, Rc::clone(fd) as FileHold, mask))
    }

    pub(super) fn writable(reactor: &Rc<Reactor>, fd: &Rc<OwnedFd>) -> Rc<Interest> {
        Rc::new(Interest::bare(reactor, Rc::clone(fd) as FileHold, libc::POLLOUT))
    }

    /// A system call has shown that the socket is not ready: wait for a change. No completion
    /// may be handled between that system call and this call, or a change would be lost.
    pub(super) fn exhausted(&self) {
        self.ready.set(self.hung_up.get());
    }

    /// Whether a system call is likely to succeed.
    pub(super) fn is_ready(&self) -> bool {
        self.ready.get()
    }

    /// A read in the ring has filled its buffer, so there may be more.
    pub(super) fn expect_more(&self) {
        self.ready.set(true);
    }

    /// Ready when a system call is likely to succeed.
    pub(super) fn poll_ready(self: &Rc<Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(code) = self.failed.get() {
            return Poll::Ready(Err(io::Error::from_raw_os_error(code)));
        }
        if self.ready.get() {
            return Poll::Ready(Ok(()));
        }
        self.wait(context);
        Poll::Pending
    }

    /// Makes a system call that does not block, again and again until it has succeeded or failed.
    pub(super) fn attempt<T>(
        self: &Rc<Self>,
        context: &mut Context<'_>,
        mut call: impl FnMut() -> io::Result<T>,
    ) -> Poll<io::Result<T>> {
        loop {
            ready!(self.poll_ready(context))?;
            match call() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.exhausted(),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                done => return Poll::Ready(done),
            }
        }
    }

    /// Ready when the peer has closed the connection, even if there are unread bytes.
    pub(super) fn poll_hung_up(self: &Rc<Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.hung_up.get() || self.failed.get().is_some() {
            return Poll::Ready(());
        }
        self.wait(context);
        Poll::Pending
    }

    fn wait(self: &Rc<Self>, context: &mut Context<'_>) {
        let mut waiting = self.waiting.borrow_mut();
        if !waiting.iter().any(|waker| waker.will_wake(context.waker())) {
            waiting.push(context.waker().clone());
        }
        drop(waiting);
        if self.armed.get().is_none()
            && let Some(reactor) = self.reactor.upgrade()
        {
            reactor.arm(self);
        }
    }

    /// The kernel has reported a mask of events, or an error of the poll itself.
    pub(super) fn changed(&self, result: i32) {
        if result < 0 {
            self.failed.set(Some(-result));
        } else if result & HUNG_UP != 0 {
            self.hung_up.set(true);
        }
        self.ready.set(true);
        // The list keeps its memory. A waker only queues its task, so it cannot use the list.
        for waker in self.waiting.borrow_mut().drain(..) {
            waker.wake();
        }
    }

    /// The owner is gone: ends the poll, so that the kernel releases the descriptor.
    pub(super) fn discard(&self) {
        self.dropped.set(true);
        self.waiting.borrow_mut().clear();
        if let (Some(key), Some(reactor)) = (self.armed.get(), self.reactor.upgrade()) {
            reactor.disarm(key);
        }
    }
}
