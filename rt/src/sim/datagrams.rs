//! UDP sockets of a simulated shard, and the datagrams between them.
//!
//! Fault model. Each datagram has a random delay of its own, so that they arrive in any order. Some are lost, and
//! as many arrive twice. What is sent over a blocked link, to a port that nobody has bound, or to a socket with a
//! full queue is lost.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::task::{Poll, Waker};

use bytes::{Bytes, BytesMut};

use super::host::Host;
use super::network::is_local;
use super::state::{Inner, State};

/// How many datagrams wait for a socket's reader.
const QUEUE_MAX: usize = 256;

/// The sockets of all nodes.
#[derive(Default)]
pub(super) struct Mailboxes {
    open: BTreeMap<u64, Mailbox>,
    next: u64,
}

struct Mailbox {
    node: usize,
    addr: SocketAddr,
    waiting: VecDeque<(SocketAddr, Bytes)>,
    reader: Option<Waker>,
}

impl Mailboxes {
    pub(super) fn node_down(&mut self, node: usize) {
        self.open.retain(|_, mailbox| mailbox.node != node);
    }

    fn deliver(&mut self, node: usize, port: u16, sender: SocketAddr, datagram: Bytes) {
        let is_target =
            |mailbox: &&mut Mailbox| mailbox.node == node && mailbox.addr.port() == port;
        let Some(mailbox) = self.open.values_mut().find(is_target) else { return };
        if mailbox.waiting.len() < QUEUE_MAX {
            mailbox.waiting.push_back((sender, datagram));
        }
        if let Some(reader) = mailbox.reader.take() {
            reader.wake();
        }
    }
}

pub(crate) struct Socket {
    host: Host,
    id: u64,
    addr: SocketAddr,
}

impl Socket {
    pub(crate) fn bind(host: &Host, mut addr: SocketAddr) -> io::Result<Socket> {
        let mut state = host.simulation().state.borrow_mut();
        let node = host.node();
        if !is_local(addr.ip()) && addr.ip() != state.nodes[node].ip {
            return Err(io::Error::from_raw_os_error(libc::EADDRNOTAVAIL));
        }
        if addr.port() == 0 {
            addr.set_port(state.net.free_port());
        }
        let mailboxes = &mut state.mailboxes;
        let is_taken = |other: &Mailbox| other.node == node && other.addr.port() == addr.port();
        if mailboxes.open.values().any(is_taken) {
            return Err(io::Error::from_raw_os_error(libc::EADDRINUSE));
        }
        mailboxes.next += 1;
        let id = mailboxes.next;
        let mailbox = Mailbox { node, addr, waiting: VecDeque::new(), reader: None };
        mailboxes.open.insert(id, mailbox);
        drop(state);
        Ok(Socket { host: host.clone(), id, addr })
    }

    pub(crate) fn send_to(&self, datagram: &[u8], target: SocketAddr) -> io::Result<()> {
        if !self.host.is_alive() {
            return Ok(());
        }
        let now = self.host.simulation().now.get();
        let mut state = self.host.simulation().state.borrow_mut();
        let from = self.host.node();
        let Some(to) = Inner::node_at(&state, from, target) else { return Ok(()) };
        let ip = match is_local(target.ip()) {
            true => IpAddr::V4(Ipv4Addr::LOCALHOST),
            false => state.nodes[from].ip,
        };
        let sender = SocketAddr::new(ip, self.addr.port());
        for at in arrivals(&mut state, (from, to), datagram.len(), now) {
            let datagram = Bytes::copy_from_slice(datagram);
            state.at(at, None, move |state: &mut State, now| {
                if !state.net.blocked.contains(&(from, to)) {
                    state.trace.add(&[10, from as u64, to as u64, now]);
                    state.mailboxes.deliver(to, target.port(), sender, datagram);
                }
            });
        }
        Ok(())
    }

    pub(crate) async fn receive_into(&self, buffer: &mut BytesMut) -> io::Result<SocketAddr> {
        poll_fn(|context| {
            if !self.host.is_alive() {
                return Poll::Pending;
            }
            let mut state = self.host.simulation().state.borrow_mut();
            let Some(mailbox) = state.mailboxes.open.get_mut(&self.id) else {
                return Poll::Ready(Err(io::Error::from_raw_os_error(libc::EBADF)));
            };
            match mailbox.waiting.pop_front() {
                Some((sender, datagram)) => {
                    let space = buffer.capacity() - buffer.len();
                    buffer.extend_from_slice(&datagram[..datagram.len().min(space)]);
                    Poll::Ready(Ok(sender))
                }
                None => {
                    mailbox.reader = Some(context.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await
    }

    pub(crate) fn local_addr(&self) -> SocketAddr {
        self.addr
    }
}

/// When the copies of a datagram arrive.
fn arrivals(state: &mut State, direction: (usize, usize), bytes: usize, now: u64) -> Vec<u64> {
    if let Some(link) = state.net.links.get_mut(&direction) {
        let at = link.carry(bytes, now, &mut state.rng);
        return if link.link.loses(&mut state.rng) { Vec::new() } else { vec![at] };
    }
    let (low, high) = state.net_faults.delay_ns;
    let loss = state.net_faults.datagram_loss_per_million;
    let copies = match loss > 0 {
        true => match state.rng.u32(..1_000_000) {
            chance if chance < loss => 0,
            chance if chance < 2 * loss => 2,
            _ => 1,
        },
        false => 1,
    };
    (0..copies).map(|_| now + state.rng.u64(low..=high)).collect()
}

impl Drop for Socket {
    fn drop(&mut self) {
        if self.host.is_alive() {
            self.host.simulation().state.borrow_mut().mailboxes.open.remove(&self.id);
        }
    }
}
