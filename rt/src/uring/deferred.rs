//! Short writes to a socket that wait for the shard's next system call.
//!
//! A stream copies them to here, and its caller goes on as if the socket had taken them. The ring
//! sends them together with its other operations, and has the result before any task runs again. So
//! an answer needs no system call of its own.
//! If the socket is full, a task sends the rest. Later writes of the stream wait for these bytes.
//! Used only on its shard's thread.

use std::cell::{Cell, Ref, RefCell};
use std::future::poll_fn;
use std::io;
use std::os::fd::RawFd;
use std::rc::Rc;
use std::task::{ready, Context, Poll};

use bytes::Bytes;

use super::interest::Interest;
use super::net::{ring, send};
use crate::{Shard, Task};

/// The most bytes that wait. Copying more would cost as much as the system call.
const DEFERRED_MAX_BYTES: usize = 4096;

/// The bytes of one stream that its socket has not taken yet.
pub(super) struct Deferred {
    shard: Shard,
    writable: Rc<Interest>,
    bytes: RefCell<Vec<u8>>,
    /// Sends what the ring has left.
    rest: Cell<Option<Task<()>>>,
    /// Whether the ring is going to send `bytes`.
    is_queued: Cell<bool>,
}

impl Deferred {
    pub(super) fn new(shard: &Shard, writable: &Rc<Interest>) -> Rc<Deferred> {
        let (bytes, rest, is_queued) = Default::default();
        let (shard, writable) = (shard.clone(), Rc::clone(writable));
        Rc::new(Deferred { shard, writable, bytes, rest, is_queued })
    }

    /// Accepts all parts or none of them, and returns whether it has accepted them.
    pub(super) fn accept(self: &Rc<Self>, parts: &[Bytes]) -> bool {
        let mut bytes = self.bytes.borrow_mut();
        let length = bytes.len() + parts.iter().map(Bytes::len).sum::<usize>();
        // Bytes that the ring has left show that the socket is full or has failed.
        let is_stuck = !bytes.is_empty() && !self.is_queued.get();
        if length > DEFERRED_MAX_BYTES || is_stuck || !self.writable.is_ready() {
            return false;
        }
        parts.iter().for_each(|part| bytes.extend_from_slice(part));
        if !self.is_queued.replace(true) {
            ring(&self.shard).send_soon(Rc::clone(self));
        }
        true
    }

    /// Sends the bytes with plain system calls. After an error they stay, so every later write fails.
    pub(super) fn poll_flush(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut bytes = self.bytes.borrow_mut();
        while !bytes.is_empty() {
            let sent = ready!(self.writable.attempt(context, || send(self.fd(), &[&bytes[..]])))?;
            bytes.drain(..sent);
        }
        Poll::Ready(Ok(()))
    }

    /// The stream ends here. Sends what the socket takes at once, and returns the rest.
    pub(super) fn finish(&self) -> Vec<u8> {
        drop(self.rest.take());
        let mut bytes = self.bytes.take();
        if !bytes.is_empty() {
            let sent = send(self.fd(), &[&bytes[..]]).unwrap_or(0);
            bytes.drain(..sent);
        }
        bytes
    }

    /// Goes on with the bytes that [`Deferred::finish`] has returned on another shard.
    pub(super) fn resume(self: &Rc<Self>, bytes: Vec<u8>) {
        self.bytes.replace(bytes);
        self.sent(0);
    }

    // The ring's side.

    pub(super) fn fd(&self) -> RawFd {
        self.writable.fd.as_raw_fd()
    }

    /// Returns whether there is still something to send.
    pub(super) fn leave_queue(&self) -> bool {
        self.is_queued.set(false);
        !self.bytes.borrow().is_empty()
    }

    /// They stay in place until a task runs again.
    pub(super) fn bytes(&self) -> Ref<'_, Vec<u8>> {
        self.bytes.borrow()
    }

    /// The socket has taken this many bytes.
    pub(super) fn sent(self: &Rc<Self>, count: usize) {
        self.bytes.borrow_mut().drain(..count);
        if !self.bytes.borrow().is_empty() {
            let this = Rc::clone(self);
            // The next write reports an error.
            let rest = poll_fn(move |context| this.poll_flush(context).map(drop));
            self.rest.set(Some(self.shard.spawn(rest)));
        }
    }
}
