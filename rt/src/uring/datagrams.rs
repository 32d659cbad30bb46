//! UDP sockets on io_uring. As for streams, the shard's reactor reports readiness, and plain system calls that
//! never block transfer the bytes.

use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::task::{ready, Context, Poll};

use bytes::BytesMut;
use socket2::{Domain, Protocol, SockRef, Type};

use super::interest::Interest;
use super::net::{canonical, reactor};
use crate::Shard;

pub(crate) struct Socket {
    socket: Rc<OwnedFd>,
    readable: Rc<Interest>,
    addr: SocketAddr,
}

impl Socket {
    /// An IPv6 socket sends and receives IPv4 datagrams too.
    pub(crate) fn bind(shard: &Shard, addr: SocketAddr) -> io::Result<Socket> {
        let socket =
            socket2::Socket::new(Domain::for_address(addr), Type::DGRAM, Some(Protocol::UDP))?;
        if addr.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        socket.set_nonblocking(true)?;
        socket.bind(&addr.into())?;
        let addr = socket.local_addr()?.as_socket();
        let addr = addr.ok_or_else(|| io::Error::from(io::ErrorKind::Unsupported))?;
        let socket = Rc::new(OwnedFd::from(socket));
        let readable = Interest::readable(reactor(shard), &socket);
        Ok(Socket { socket, readable, addr })
    }

    pub(crate) fn send_to(&self, datagram: &[u8], target: SocketAddr) -> io::Result<()> {
        let target = match target.ip() {
            IpAddr::V4(ip) if self.addr.is_ipv6() => {
                SocketAddr::new(ip.to_ipv6_mapped().into(), target.port())
            }
            _ => target,
        };
        match SockRef::from(&*self.socket).send_to(datagram, &target.into()) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
            sent => sent.map(|_| ()),
        }
    }

    pub(crate) async fn receive_into(&self, buffer: &mut BytesMut) -> io::Result<SocketAddr> {
        poll_fn(|context| self.poll_receive(buffer, context)).await
    }

    fn poll_receive(
        &self,
        buffer: &mut BytesMut,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<SocketAddr>> {
        let spare = buffer.spare_capacity_mut();
        let call = || SockRef::from(&*self.socket).recv_from(spare);
        let (count, sender) = ready!(self.readable.attempt(context, call))?;
        // SAFETY: the kernel has written so many bytes of the spare capacity.
        unsafe { buffer.set_len(buffer.len() + count) };
        let sender = sender.as_socket().map(canonical);
        Poll::Ready(sender.ok_or_else(|| io::Error::from(io::ErrorKind::Unsupported)))
    }

    pub(crate) fn local_addr(&self) -> SocketAddr {
        self.addr
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.readable.discard();
    }
}
