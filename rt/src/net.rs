//! TCP listeners and streams.
//!
//! A [`Stream`] belongs to one shard. An [`AcceptedStream`] is a connection that moves between
//! shards (a file descriptor, or a number in the simulator): [`crate::Shard::adopt`] turns it into
//! a stream, and [`Stream::detach`] turns a stream into one. One task may read while another
//! writes, but only one task may read and only one may write at a time. Errors contain the address.
//! Dropping the last clone closes the connection.

use std::cell::Cell;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;

use bytes::{Bytes, BytesMut};

use crate::error::located;
use crate::shard::{Backend, Shard};
use crate::{sim, uring};

/// How to listen.
#[derive(Debug, Clone, Copy)]
pub struct ListenOptions {
    pub addr: SocketAddr,
    /// The maximum number of connections that wait to be accepted.
    pub backlog: u32,
    /// Several listeners may bind the address; the kernel distributes connections among them.
    pub reuse_port: bool,
    /// An IPv6 socket accepts IPv4 connections too.
    pub dual_stack: bool,
}

impl ListenOptions {
    /// A backlog of 1024, no sharing of the port, dual stack.
    pub fn new(addr: SocketAddr) -> ListenOptions {
        ListenOptions { addr, backlog: 1024, reuse_port: false, dual_stack: true }
    }
}

/// A port that accepts connections, on one address or on several.
pub struct Listener {
    /// There is at least one.
    sockets: Vec<ListeningSocket>,
    /// The socket that is asked first, so that a busy one does not starve the others.
    turn: Cell<usize>,
}

impl Listener {
    pub(crate) fn bind(
        shard: &Shard,
        options: ListenOptions,
        more: &[IpAddr],
    ) -> io::Result<Listener> {
        let mut sockets = vec![ListeningSocket::bind(shard, options)?];
        let port = sockets[0].local_addr().port();
        for &ip in more {
            let addr = SocketAddr::new(ip, port);
            sockets.push(ListeningSocket::bind(shard, ListenOptions { addr, ..options })?);
        }
        Ok(Listener { sockets, turn: Cell::new(0) })
    }

    /// Waits for the next connection. Only one task may wait at a time.
    pub async fn accept(&self) -> io::Result<AcceptedStream> {
        let mut waits = Vec::from_iter(self.sockets.iter().map(ListeningSocket::accept));
        waits.rotate_left(self.turn.replace((self.turn.get() + 1) % self.sockets.len()));
        crate::first(waits).await.map(|inner| AcceptedStream { inner })
    }

    /// The first address.
    pub fn local_addr(&self) -> SocketAddr {
        self.sockets[0].local_addr()
    }
}

enum ListeningSocket {
    Uring(uring::net::Listener),
    Sim(sim::net::Listener),
}

impl ListeningSocket {
    fn bind(shard: &Shard, options: ListenOptions) -> io::Result<ListeningSocket> {
        let bound = match &shard.0.backend {
            Backend::Uring(_) => uring::net::Listener::bind(shard, options).map(Self::Uring),
            Backend::Sim(host) => sim::net::Listener::bind(host, options).map(Self::Sim),
        };
        bound.map_err(|error| at("listen on", options.addr, error))
    }

    async fn accept(&self) -> io::Result<AcceptedInner> {
        match self {
            Self::Uring(listener) => listener.accept().await.map(AcceptedInner::Uring),
            Self::Sim(listener) => listener.accept().await.map(AcceptedInner::Sim),
        }
    }

    fn local_addr(&self) -> SocketAddr {
        match self {
            Self::Uring(listener) => listener.local_addr(),
            Self::Sim(listener) => listener.local_addr(),
        }
    }
}

/// A connection that no shard has adopted yet. Dropping it closes the connection.
pub struct AcceptedStream {
    inner: AcceptedInner,
}

enum AcceptedInner {
    Uring(uring::net::Accepted),
    Sim(sim::net::Accepted),
}

impl AcceptedStream {
    pub fn peer_addr(&self) -> SocketAddr {
        match &self.inner {
            AcceptedInner::Uring(accepted) => accepted.peer_addr(),
            AcceptedInner::Sim(accepted) => accepted.peer_addr(),
        }
    }
}

/// A TCP connection.
#[derive(Clone)]
pub struct Stream {
    inner: StreamInner,
}

#[derive(Clone)]
enum StreamInner {
    Uring(Rc<uring::net::Stream>),
    Sim(Rc<sim::net::Stream>),
}

impl Stream {
    pub(crate) async fn connect(shard: &Shard, address: SocketAddr) -> io::Result<Stream> {
        let connected = match &shard.0.backend {
            Backend::Uring(_) => uring::net::Stream::connect(shard, address)
                .await
                .map(|stream| StreamInner::Uring(Rc::new(stream))),
            Backend::Sim(host) => sim::net::Stream::connect(host, address)
                .await
                .map(|stream| StreamInner::Sim(Rc::new(stream))),
        };
        let inner = connected.map_err(|error| at("connect to", address, error))?;
        Ok(Stream { inner })
    }

    pub(crate) fn adopt(shard: &Shard, accepted: AcceptedStream) -> Stream {
        let inner = match (&shard.0.backend, accepted.inner) {
            (Backend::Uring(_), AcceptedInner::Uring(accepted)) => {
                StreamInner::Uring(Rc::new(uring::net::Stream::adopt(shard, accepted)))
            }
            (Backend::Sim(host), AcceptedInner::Sim(accepted)) => {
                StreamInner::Sim(Rc::new(sim::net::Stream::adopt(host, accepted)))
            }
            _ => unreachable!("a connection stays on the backend that accepted it"),
        };
        Stream { inner }
    }

    /// Waits for the first byte, then reads the available bytes into the spare capacity of
    /// `buffer`. Reserves 4 KiB if there is none. Returns the number of bytes, 0 at the end of the
    /// stream.
    ///
    /// Dropping the future loses no bytes.
    pub async fn read_into(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        if buffer.capacity() == buffer.len() {
            buffer.reserve(4096);
        }
        match &self.inner {
            StreamInner::Uring(stream) => stream.read_into(buffer).await,
            StreamInner::Sim(stream) => stream.read_into(buffer).await,
        }
    }

    /// Writes all parts, in order. On success the list is empty, and the kernel has the bytes unless
    /// the write was deferred. If the future is dropped or fails, the list has what was neither sent
    /// nor deferred.
    pub async fn write_all(&self, parts: &mut Vec<Bytes>) -> io::Result<()> {
        match &self.inner {
            StreamInner::Uring(stream) => stream.write_all(parts).await,
            StreamInner::Sim(stream) => stream.write_all(parts).await,
        }
    }

    /// From now on, [`Stream::write_all`] may return before the kernel has the bytes of a short write.
    /// They are sent, in order, when the shard next submits to its ring; a later write reports an
    /// error. If the socket is full when the stream is shut down or dropped, they are lost;
    /// [`Stream::flush`] prevents that. The simulator and Linux before 6.1 do not defer writes.
    pub fn defer_short_writes(&self) {
        match &self.inner {
            StreamInner::Uring(stream) => stream.defer_short_writes(),
            StreamInner::Sim(_) => {}
        }
    }

    /// Limits what the kernel buffers beyond the bytes in flight (`TCP_NOTSENT_LOWAT`).
    pub fn limit_unsent(&self, bytes: u32) {
        match &self.inner {
            StreamInner::Uring(stream) => stream.limit_unsent(bytes),
            StreamInner::Sim(_) => {}
        }
    }

    /// Waits until the kernel has the bytes of all deferred writes. Fails as a write does.
    pub async fn flush(&self) -> io::Result<()> {
        match &self.inner {
            StreamInner::Uring(stream) => stream.flush().await,
            StreamInner::Sim(_) => Ok(()),
        }
    }

    /// Detaches the connection from this shard, so that another one can adopt it. Unread and deferred
    /// bytes stay in the connection. To defer writes on the new shard, call
    /// [`Stream::defer_short_writes`] again.
    ///
    /// # Panics
    /// If the stream has other clones.
    pub fn detach(self) -> io::Result<AcceptedStream> {
        let peer = self.peer_addr();
        let sole = "a stream with other clones cannot leave its shard";
        let detached = match self.inner {
            StreamInner::Uring(stream) => {
                Rc::into_inner(stream).expect(sole).detach().map(AcceptedInner::Uring)
            }
            StreamInner::Sim(stream) => {
                assert_eq!(Rc::strong_count(&stream), 1, "{sole}");
                Ok(AcceptedInner::Sim(stream.detach()))
            }
        };
        let inner = detached.map_err(|error| at("detach the connection of", peer, error))?;
        Ok(AcceptedStream { inner })
    }

    /// Shuts down both directions: reads on this side end, and the peer reads the end of the
    /// stream. Deferred bytes for which the socket has no space are lost.
    pub fn shutdown(&self) {
        match &self.inner {
            StreamInner::Uring(stream) => stream.shutdown(),
            StreamInner::Sim(stream) => stream.shutdown(),
        }
    }

    pub fn peer_addr(&self) -> SocketAddr {
        match &self.inner {
            StreamInner::Uring(stream) => stream.peer_addr(),
            StreamInner::Sim(stream) => stream.peer_addr(),
        }
    }

    pub fn local_addr(&self) -> SocketAddr {
        match &self.inner {
            StreamInner::Uring(stream) => stream.local_addr(),
            StreamInner::Sim(stream) => stream.local_addr(),
        }
    }

    /// Resolves when the peer has closed the connection or it has failed, even if there are unread
    /// bytes. For requests that wait long, such as a fetch.
    pub async fn closed(&self) {
        match &self.inner {
            StreamInner::Uring(stream) => stream.closed().await,
            StreamInner::Sim(stream) => stream.closed().await,
        }
    }
}

/// Adds the operation and the address to an error's message.
fn at(operation: &'static str, address: SocketAddr, error: io::Error) -> io::Error {
    located(operation, address.to_string().as_ref(), error)
}
