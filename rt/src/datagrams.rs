//! UDP sockets.
//!
//! A [`DatagramSocket`] belongs to one shard. Datagrams may be lost, arrive twice or in another order; sending
//! never waits. One task may receive at a time. Dropping the socket closes it.

use std::io;
use std::net::SocketAddr;
use std::path::Path;

use bytes::BytesMut;

use crate::error::located;
use crate::shard::{Backend, Shard};
use crate::{sim, uring};

/// A bound UDP socket.
pub struct DatagramSocket {
    inner: Inner,
}

enum Inner {
    Uring(uring::datagrams::Socket),
    Sim(sim::datagrams::Socket),
}

impl DatagramSocket {
    pub(crate) fn bind(shard: &Shard, addr: SocketAddr) -> io::Result<DatagramSocket> {
        let bound = match &shard.0.backend {
            Backend::Uring(_) => uring::datagrams::Socket::bind(shard, addr).map(Inner::Uring),
            Backend::Sim(host) => sim::datagrams::Socket::bind(host, addr).map(Inner::Sim),
        };
        let place = format!("{addr} (UDP)");
        let inner = bound.map_err(|error| located("listen on", Path::new(&place), error))?;
        Ok(DatagramSocket { inner })
    }

    /// Sends one datagram, or loses it if the socket has no space. An error says that the address cannot be
    /// reached from here.
    pub fn send_to(&self, datagram: &[u8], target: SocketAddr) -> io::Result<()> {
        match &self.inner {
            Inner::Uring(socket) => socket.send_to(datagram, target),
            Inner::Sim(socket) => socket.send_to(datagram, target),
        }
    }

    /// Waits for a datagram, writes it into the spare capacity of `buffer`, and returns its sender. What does
    /// not fit is lost.
    pub async fn receive_into(&self, buffer: &mut BytesMut) -> io::Result<SocketAddr> {
        match &self.inner {
            Inner::Uring(socket) => socket.receive_into(buffer).await,
            Inner::Sim(socket) => socket.receive_into(buffer).await,
        }
    }

    pub fn local_addr(&self) -> SocketAddr {
        match &self.inner {
            Inner::Uring(socket) => socket.local_addr(),
            Inner::Sim(socket) => socket.local_addr(),
        }
    }
}
