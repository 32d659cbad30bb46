//! Deferred writes: a few bytes for a socket, which wait until the shard next submits to its ring.
//!
//! `write_all` copies the bytes into a buffer and returns before the socket has them. The ring
//! sends them together with its other operations, and has the result before any task runs again. So
//! a response needs no system call of its own.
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
use super::net::{reactor, send};
use crate::{Shard, Task};

/// The most bytes that wait. Copying more would cost as much as the system call.
const DEFERRED_MAX_BYTES: usize = 4096;

/// The bytes of one stream that its socket has not taken yet.
pub(super) struct Deferred {
    shard: Shard,
    writable: Rc<Interest>,
    bytes: RefCell<Vec<u8>>,
    /// Sends what the ring could not send.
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
        // Bytes that the ring could not send show that the socket is full or has failed.
        let is_stuck = !bytes.is_empty() && !self.is_queued.get();
        if length > DEFERRED_MAX_BYTES || is_stuck || !self.writable.is_ready() {
            return false;
        }
        parts.iter().for_each(|part| bytes.extend_from_slice(part));
        if !self.is_queued.replace(true) {
            reactor(&self.shard).send_soon(Rc::clone(self));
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

    /// For shutdown, drop and detach: sends what the socket takes at once, and returns the rest.
    pub(super) fn finish(&self) -> Vec<u8> {
        drop(self.rest.take());
        let mut bytes = self.bytes.take();
        if !bytes.is_empty() {
            let sent = send(self.fd(), &[&bytes[..]]).unwrap_or(0);
            bytes.drain(..sent);
        }
        bytes
    }

    /// After a move, sends the bytes that [`Deferred::finish`] could not send on the old shard.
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

    /// The bytes to send. They must not change until the send is complete.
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

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::net::TcpListener;
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_short_write_waits_for_the_ring_and_a_long_one_does_not() {
        crate::uring::run_one(|shard| async move {
            let listener = TcpListener::bind("127.0.0.1:0").expect("bind");
            let address = listener.local_addr().expect("address");
            let stream = shard.connect(address).await.expect("connect");
            let (mut peer, _) = listener.accept().expect("accept");
            // These reads block the shard, so its ring sends nothing meanwhile.
            let mut arrives = |len, timeout| {
                peer.set_read_timeout(Some(timeout)).expect("timeout");
                peer.read_exact(&mut vec![0; len]).is_ok()
            };
            let (brief, long_timeout) = (Duration::from_millis(20), Duration::from_secs(30));
            stream.defer_short_writes();
            stream
                .write_all(&mut vec![vec![1; DEFERRED_MAX_BYTES + 1].into()])
                .await
                .expect("write");
            assert!(arrives(DEFERRED_MAX_BYTES + 1, long_timeout));
            if reactor(&shard).can_receive_and_send() {
                stream.write_all(&mut vec![vec![2].into()]).await.expect("write");
                assert!(!arrives(1, brief));
                reactor(&shard).turn();
                assert!(arrives(1, long_timeout));
            }
        });
    }
}
