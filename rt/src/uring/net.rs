//! Sockets on io_uring.
//!
//! Plain system calls that never block transfer the bytes, and the shard's reactor reports when a
//! socket is ready for them again. Writes are vectored. A read that has to wait is made in the ring
//! instead (Linux 6.1), so the system call that ends the shard's sleep brings the bytes too.
//! The ring also sends deferred writes ([`super::deferred`]).

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::rc::Rc;
use std::task::{ready, Context, Poll};

use bytes::{Buf as _, Bytes, BytesMut};
use socket2::{Domain, Protocol, SockRef, Socket, Type};

use super::deferred::Deferred;
use super::interest::Interest;
use super::operations::{Received, RECEIVE_MAX_BYTES};
use super::reactor::Reactor;
use super::splice;
use crate::local::oneshot::Receiver;
use crate::shard::Backend;
use crate::{ListenOptions, Shard};

/// The maximum number of parts in one vectored write.
const IOV_MAX: usize = 64;
/// The maximum bytes of one vectored write. The shard waits while the kernel copies them, so a long
/// response is sent in chunks, and other tasks run in between.
const SEND_BYTES_MAX: usize = 256 << 10;
/// After a shorter send, such as a header, the next one follows at once.
const YIELD_AFTER_BYTES: usize = 64 << 10;

pub(super) fn reactor(shard: &Shard) -> &Rc<Reactor> {
    match &shard.0.backend {
        Backend::Uring(host) => host.reactor(),
        Backend::Sim(_) => unreachable!("this leaf belongs to io_uring"),
    }
}

pub(crate) struct Listener {
    socket: Rc<OwnedFd>,
    incoming: Rc<Interest>,
    addr: SocketAddr,
}

impl Listener {
    pub(crate) fn bind(shard: &Shard, options: ListenOptions) -> io::Result<Listener> {
        let domain = Domain::for_address(options.addr);
        let socket = Socket::new(domain, Type::STREAM, Some(Protocol::TCP))?;
        if options.addr.is_ipv6() {
            socket.set_only_v6(!options.dual_stack)?;
        }
        socket.set_reuse_address(true)?;
        if options.reuse_port {
            socket.set_reuse_port(true)?;
        }
        socket.set_nonblocking(true)?;
        socket.bind(&options.addr.into())?;
        socket.listen(i32::try_from(options.backlog.max(1)).unwrap_or(i32::MAX))?;
        let addr = socket.local_addr()?.as_socket();
        let addr = addr.ok_or_else(|| io::Error::from(io::ErrorKind::Unsupported))?;
        let socket = Rc::new(OwnedFd::from(socket));
        let incoming = Interest::readable(reactor(shard), &socket);
        Ok(Listener { socket, incoming, addr })
    }

    pub(crate) async fn accept(&self) -> io::Result<Accepted> {
        let call =
            || SockRef::from(&*self.socket).accept4(libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK);
        let (socket, peer) = poll_fn(|context| self.incoming.attempt(context, call)).await?;
        socket.set_tcp_nodelay(true)?;
        let (peer, local) = peer_and_local(peer.as_socket(), &SockRef::from(&socket))?;
        Ok(Accepted { fd: OwnedFd::from(socket), peer, local, unread: None, deferred: Vec::new() })
    }

    pub(crate) fn local_addr(&self) -> SocketAddr {
        self.addr
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.incoming.discard();
        // The ring may hold the socket a moment longer. With SO_REUSEPORT, it would still get new connections.
        let _ = SockRef::from(&*self.socket).shutdown(std::net::Shutdown::Both);
    }
}

fn peer_and_local(
    peer: Option<SocketAddr>,
    socket: &SockRef<'_>,
) -> io::Result<(SocketAddr, SocketAddr)> {
    let local = socket.local_addr()?.as_socket().map(canonical);
    peer.map(canonical).zip(local).ok_or_else(|| io::Error::from(io::ErrorKind::Unsupported))
}

/// On a dual-stack socket, converts the address of an IPv4 peer back to IPv4.
pub(super) fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

pub(crate) struct Accepted {
    fd: OwnedFd,
    peer: SocketAddr,
    local: SocketAddr,
    unread: Unread,
    /// Deferred bytes for which the socket had no space.
    deferred: Vec<u8>,
}

/// What a read in the ring had got when its future was dropped. The next read returns it.
type Unread = Option<io::Result<Bytes>>;

impl Accepted {
    pub(crate) fn peer_addr(&self) -> SocketAddr {
        self.peer
    }
}

pub(crate) struct Stream {
    reactor: Rc<Reactor>,
    unread: RefCell<Unread>,
    socket: Rc<OwnedFd>,
    readable: Rc<Interest>,
    writable: Rc<Interest>,
    deferred: Rc<Deferred>,
    defers: Cell<bool>,
    peer: SocketAddr,
    local: SocketAddr,
}

impl Stream {
    pub(crate) async fn connect(shard: &Shard, address: SocketAddr) -> io::Result<Stream> {
        let domain = Domain::for_address(address);
        let socket = Socket::new(domain, Type::STREAM, Some(Protocol::TCP))?;
        socket.set_nonblocking(true)?;
        socket.set_tcp_nodelay(true)?;
        let started = socket.connect(&address.into());
        let mut stream = Stream::new(shard, OwnedFd::from(socket), address, address);
        match started {
            Err(error) if error.raw_os_error() == Some(libc::EINPROGRESS) => {
                stream.writable.exhausted();
                poll_fn(|context| stream.writable.poll_ready(context)).await?;
                if let Some(error) = SockRef::from(&*stream.socket).take_error()? {
                    return Err(error);
                }
            }
            started => started?,
        }
        let socket = SockRef::from(&*stream.socket);
        let peer = socket.peer_addr()?.as_socket();
        (stream.peer, stream.local) = peer_and_local(peer, &socket)?;
        Ok(stream)
    }

    pub(crate) fn adopt(shard: &Shard, accepted: Accepted) -> Stream {
        let Accepted { fd, peer, local, unread, deferred } = accepted;
        let stream = Stream::new(shard, fd, peer, local);
        stream.unread.replace(unread);
        stream.deferred.resume(deferred);
        stream
    }

    fn new(shard: &Shard, fd: OwnedFd, peer: SocketAddr, local: SocketAddr) -> Stream {
        let socket = Rc::new(fd);
        let readable = Interest::readable(reactor(shard), &socket);
        let writable = Interest::writable(reactor(shard), &socket);
        let (reactor, deferred) = (Rc::clone(reactor(shard)), Deferred::new(shard, &writable));
        let (unread, defers) = Default::default();
        Stream { reactor, unread, socket, readable, writable, deferred, defers, peer, local }
    }

    fn fd(&self) -> RawFd {
        self.socket.as_raw_fd()
    }

    /// Duplicates the descriptor if a poll in the reactor still has it.
    pub(crate) fn detach(self) -> io::Result<Accepted> {
        let (socket, unread) = (Rc::clone(&self.socket), self.unread.take());
        let deferred = self.deferred.finish();
        let Stream { peer, local, .. } = self;
        drop(self);
        let fd = Rc::try_unwrap(socket).or_else(|polled| polled.try_clone())?;
        Ok(Accepted { fd, peer, local, unread, deferred })
    }

    pub(crate) async fn read_into(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        if let Some(unread) = self.unread.take() {
            let mut unread = unread?;
            let count = unread.len().min(buffer.capacity() - buffer.len());
            buffer.extend_from_slice(&unread.split_to(count));
            self.unread.replace((!unread.is_empty()).then_some(Ok(unread)));
            return Ok(count);
        }
        loop {
            let read = if self.readable.is_ready() {
                self.read_now(buffer)
            } else if self.reactor.can_receive_and_send() {
                self.read_in_ring(buffer).await
            } else {
                poll_fn(|context| self.readable.poll_ready(context)).await?;
                continue;
            };
            match read {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.readable.exhausted();
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                done => return done,
            }
        }
    }

    fn read_now(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        let spare = buffer.spare_capacity_mut();
        let count = receive(self.fd(), spare)?;
        if count < spare.len() {
            // There are no more bytes now. This saves the system call that would return an error.
            self.readable.exhausted();
        }
        // SAFETY: the kernel has written so many bytes of the spare capacity.
        unsafe { buffer.set_len(buffer.len() + count) };
        Ok(count)
    }

    async fn read_in_ring(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        let asked = (buffer.capacity() - buffer.len()).min(RECEIVE_MAX_BYTES);
        let (key, result) =
            self.reactor.receive(Rc::clone(&self.socket) as _, std::mem::take(buffer));
        let mut read = RingRead { stream: self, buffer, key: Some(key), result };
        let received = (&mut read.result).await;
        read.key = None;
        let (filled, count) = received.map_err(|_| io::Error::other("the shard has ended"))?;
        *read.buffer = filled;
        if count.as_ref().is_ok_and(|count| *count == asked) {
            self.readable.expect_more();
        }
        count
    }

    pub(crate) fn defer_short_writes(&self) {
        self.defers.set(self.reactor.can_receive_and_send());
    }

    pub(crate) fn limit_unsent(&self, bytes: u32) {
        // If the kernel refuses, the socket only takes more memory.
        let _ = SockRef::from(&*self.socket).set_tcp_notsent_lowat(bytes);
    }

    pub(crate) async fn flush(&self) -> io::Result<()> {
        poll_fn(|context| self.deferred.poll_flush(context)).await
    }

    pub(crate) async fn write_all(&self, parts: &mut Vec<Bytes>) -> io::Result<()> {
        if self.defers.get() && self.deferred.accept(parts) {
            parts.clear();
            return Ok(());
        }
        self.flush().await?;
        let mut first = 0;
        let result = poll_fn(|context| self.poll_write(parts, &mut first, context)).await;
        parts.retain(|part| !part.is_empty());
        result
    }

    fn poll_write(
        &self,
        parts: &mut [Bytes],
        first: &mut usize,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        let mut sent_bytes = 0;
        loop {
            while parts.get(*first).is_some_and(Bytes::is_empty) {
                *first += 1;
            }
            if *first == parts.len() {
                return Poll::Ready(Ok(()));
            }
            if sent_bytes >= YIELD_AFTER_BYTES {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            let call = || send_or_lend(self.fd(), &parts[*first..]);
            let sent = ready!(self.writable.attempt(context, call))?;
            advance(parts, first, sent);
            sent_bytes += sent;
        }
    }

    pub(crate) fn shutdown(&self) {
        self.defers.set(false);
        self.deferred.finish();
        // This fails only if the peer has already closed the connection.
        let _ = SockRef::from(&*self.socket).shutdown(std::net::Shutdown::Both);
    }

    pub(crate) fn peer_addr(&self) -> SocketAddr {
        self.peer
    }

    pub(crate) fn local_addr(&self) -> SocketAddr {
        self.local
    }

    pub(crate) async fn closed(&self) {
        poll_fn(|context| self.readable.poll_hung_up(context)).await;
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.deferred.finish();
        self.readable.discard();
        self.writable.discard();
    }
}

/// A read in the ring, which has taken the caller's buffer. Dropping it gives that back unchanged.
struct RingRead<'a> {
    stream: &'a Stream,
    buffer: &'a mut BytesMut,
    /// `None` once the result was taken.
    key: Option<u64>,
    result: Receiver<Received>,
}

impl Drop for RingRead<'_> {
    fn drop(&mut self) {
        let cancel = |key| self.stream.reactor.cancel_receive(key, &mut self.result);
        let Some((mut buffer, count)) = self.key.and_then(cancel) else { return };
        self.stream.unread.replace(match count {
            // The next read finds the end of the stream again.
            Ok(0) => None,
            Ok(count) => {
                let before = buffer.len() - count;
                let unread = Bytes::copy_from_slice(&buffer[before..]);
                buffer.truncate(before);
                Some(Ok(unread))
            }
            Err(error) => match error.raw_os_error() {
                Some(libc::ECANCELED | libc::EINTR | libc::EAGAIN) => None,
                _ => Some(Err(error)),
            },
        });
        *self.buffer = buffer;
    }
}

/// One read that does not block.
fn receive(fd: RawFd, target: &mut [MaybeUninit<u8>]) -> io::Result<usize> {
    // SAFETY: the pointer is valid for writes of that length, which is all that recv does.
    let count =
        unsafe { libc::recv(fd, target.as_mut_ptr().cast(), target.len(), libc::MSG_DONTWAIT) };
    usize::try_from(count).map_err(|_| io::Error::last_os_error())
}

/// One send that does not block, without a copy if possible. The first part must not be empty.
pub(super) fn send_or_lend(fd: RawFd, parts: &[Bytes]) -> io::Result<usize> {
    match splice::find_run(&parts[..parts.len().min(IOV_MAX)]) {
        None => send(fd, parts),
        Some(run) if run.start > 0 => send_with(fd, &parts[..run.start], libc::MSG_MORE),
        Some(run) => {
            let has_more = parts[run.end..].iter().any(|part| !part.is_empty());
            match splice::send(fd, &parts[run], has_more) {
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => send(fd, parts),
                sent => sent,
            }
        }
    }
}

/// One vectored send that does not block.
pub(super) fn send(fd: RawFd, parts: &[impl AsRef<[u8]>]) -> io::Result<usize> {
    send_with(fd, parts, 0)
}

fn send_with(fd: RawFd, parts: &[impl AsRef<[u8]>], flags: libc::c_int) -> io::Result<usize> {
    let mut iov = [libc::iovec { iov_base: std::ptr::null_mut(), iov_len: 0 }; IOV_MAX];
    let (mut count, mut space) = (0, SEND_BYTES_MAX);
    for part in parts.iter().map(AsRef::as_ref).filter(|part| !part.is_empty()).take(IOV_MAX) {
        let iov_len = part.len().min(space);
        // sendmsg only reads through the pointer.
        iov[count] = libc::iovec { iov_base: part.as_ptr().cast_mut().cast(), iov_len };
        count += 1;
        space -= iov_len;
        if space == 0 {
            break;
        }
    }
    // SAFETY: all-zero is a valid msghdr.
    let mut message: libc::msghdr = unsafe { std::mem::zeroed() };
    message.msg_iov = iov.as_mut_ptr();
    message.msg_iovlen = count as _;
    // SAFETY: `message` points to `count` entries, each to a part that outlives the call.
    let sent =
        unsafe { libc::sendmsg(fd, &message, flags | libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL) };
    usize::try_from(sent).map_err(|_| io::Error::last_os_error())
}

fn advance(parts: &mut [Bytes], first: &mut usize, mut sent: usize) {
    while sent > 0 {
        let part = &mut parts[*first];
        let step = sent.min(part.len());
        part.advance(step);
        sent -= step;
        if part.is_empty() {
            *first += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_send_copies_a_limited_number_of_bytes() {
        let (near, _far) = Socket::pair(Domain::UNIX, Type::STREAM, None).expect("sockets");
        near.set_send_buffer_size(1 << 20).expect("a size");
        let parts = vec![Bytes::from(vec![7; 100 << 10]); 10];
        // Without the limit, the call would fill the socket's whole buffer.
        assert_eq!(send(near.as_raw_fd(), &parts).expect("room"), SEND_BYTES_MAX);
    }
}
