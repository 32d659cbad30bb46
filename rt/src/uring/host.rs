//! The io_uring backend of a shard: its clock, blocking work, and the reactor for its files and
//! sockets.

use std::cell::Cell;
use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::rc::Rc;
use std::sync::Arc;

use super::reactor::Reactor;
use super::{IoBackend, Node};
use crate::error::BlockingError;
use crate::linux::background::Background;
use crate::linux::clock;
use crate::services::Services;
use crate::Instant;

pub(crate) struct Host {
    pub(super) node: Arc<Node>,
    reactor: Rc<Reactor>,
    pub(crate) background: Rc<Background>,
    turns: Cell<u64>,
}

impl Host {
    pub(super) fn new(node: Arc<Node>, reactor: Rc<Reactor>) -> Host {
        Host { node, reactor, background: Rc::default(), turns: Cell::new(0) }
    }

    pub(super) fn reactor(&self) -> &Rc<Reactor> {
        &self.reactor
    }

    pub(crate) fn io_backend(&self) -> IoBackend {
        self.reactor.backend()
    }

    pub(crate) fn note_wal_device(&self, device: u64) {
        self.reactor.wal_device.set(Some(device));
    }

    /// What the running task writes is submitted before other tasks run.
    pub(crate) fn hurry_commit(&self) {
        self.reactor
            .has_unsubmitted_commit
            .set(self.reactor.backend() == super::IoBackend::IoUring);
    }

    /// How often the shard's loop has checked for completions.
    pub(crate) fn turns(&self) -> u64 {
        self.turns.get()
    }

    pub(super) fn count_turn(&self) {
        self.turns.set(self.turns.get() + 1);
    }

    pub(crate) fn now(&self) -> Instant {
        clock::now()
    }

    pub(crate) fn wall_ms(&self) -> i64 {
        clock::wall_ms()
    }

    pub(crate) fn entropy(&self) -> [u8; 16] {
        let mut bytes = [0; 16];
        if let Err(error) = getrandom::fill(&mut bytes) {
            // Repeated UUIDs and salts would be unsafe.
            panic!("the operating system provides no random numbers: {error}");
        }
        bytes
    }

    pub(crate) fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = Result<T, BlockingError>> {
        self.node.pool.run(work)
    }

    pub(crate) fn when_idle<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = Result<T, BlockingError>> {
        self.node.idle.run(work)
    }

    pub(crate) async fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = host.parse::<IpAddr>() {
            return Ok(vec![SocketAddr::new(address, port)]);
        }
        let host = host.to_owned();
        let resolve = move || Ok((host.as_str(), port).to_socket_addrs()?.collect());
        let resolved = self.node.names.run_if_awaited(resolve).await;
        resolved.unwrap_or_else(|error| Err(io::Error::other(error)))
    }

    pub(crate) async fn services(
        &self,
        name: &str,
        server: Option<SocketAddr>,
    ) -> io::Result<Services> {
        let name = name.to_owned();
        let found = self.node.names.run_if_awaited(move || dns::look_up(&name, server)).await;
        let (found, ttl) = found.map_err(io::Error::other)??;
        Ok(Services::new(found, ttl))
    }

    pub(crate) fn stop_node(&self) {
        self.node.stop();
    }
}
