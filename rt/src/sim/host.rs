//! The simulated backend of a shard: the part of the simulation that belongs to its node.
//!
//! A host belongs to one incarnation of one node, from a start to a crash or stop. After the end of that
//! incarnation, operations have no effect on the disk or the network, and never complete. So destructors
//! that run while a crash drops the tasks cannot change anything.

use std::cell::OnceCell;
use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::panic::{catch_unwind, AssertUnwindSafe};
use std::rc::Rc;
use std::time::Duration;

use super::cpu::Cpu;
use super::disk::Outcome;
use super::state::{received, Event, Inner, State};
use super::volume::Device;
use super::{DiskState, Operation, SERVICE_TTL};
use crate::error::BlockingError;
use crate::local::oneshot::oneshot;
use crate::pool::panic_text;
use crate::{Instant, Services};

/// The kind of an operation, which determines its latency.
#[derive(Debug, Clone, Copy)]
pub(super) enum Cost {
    Read { bytes: u64 },
    Write(Operation),
    Sync,
    Metadata,
}

impl Cost {
    /// Its number in the trace.
    fn code(self) -> u64 {
        match self {
            Cost::Read { .. } => 0,
            Cost::Write(_) => 1,
            Cost::Sync => 2,
            Cost::Metadata => 3,
        }
    }
}

#[derive(Clone)]
pub(crate) struct Host {
    sim: Rc<Inner>,
    node: usize,
    incarnation: u64,
    pub(super) cpu: Rc<OnceCell<Cpu>>,
}

impl Host {
    pub(super) fn new(sim: Rc<Inner>, node: usize, incarnation: u64) -> Host {
        Host { sim, node, incarnation, cpu: Rc::default() }
    }

    pub(crate) fn cpu_time(&self) -> Duration {
        self.cpu.get().map_or(Duration::ZERO, |cpu| cpu.used().time)
    }

    /// Charges the shard for bytes of a file or a socket.
    pub(super) fn note_transfer(&self, bytes: u64) {
        self.cpu.get().inspect(|cpu| cpu.note_transfer(bytes));
    }

    pub(super) fn node(&self) -> usize {
        self.node
    }

    pub(super) fn device(&self, number: usize) -> Device {
        Device { node: self.node, number }
    }

    pub(super) fn simulation(&self) -> &Rc<Inner> {
        &self.sim
    }

    pub(super) fn owner(&self) -> Option<(usize, u64)> {
        Some((self.node, self.incarnation))
    }

    pub(crate) fn now(&self) -> Instant {
        Instant::from_nanos(self.sim.now.get())
    }

    pub(crate) fn wall_ms(&self) -> i64 {
        self.sim.state.borrow().wall_ms(self.node, self.sim.now.get())
    }

    pub(crate) fn is_mutated(&self, mutation: crate::Mutation) -> bool {
        self.sim.mutations.borrow().contains(&mutation)
    }

    pub(crate) fn stop_node(&self) {
        if self.is_alive() {
            self.sim.state.borrow_mut().stops_due.insert(self.node);
        }
    }

    /// Whether the incarnation of this host continues.
    pub(super) fn is_alive(&self) -> bool {
        let state = self.sim.state.borrow();
        let node = &state.nodes[self.node];
        node.running && node.incarnation == self.incarnation
    }

    pub(crate) fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        let parsed = host.parse::<IpAddr>().ok().or_else(|| self.sim.node_named(host));
        let address = parsed.map(|ip| SocketAddr::new(ip, port));
        let unknown = || io::Error::new(io::ErrorKind::NotFound, format!("unknown host {host}"));
        address.map(|address| vec![address]).ok_or_else(unknown)
    }

    pub(crate) fn services(&self, name: &str) -> io::Result<Services> {
        let state = self.sim.state.borrow();
        let known = state.services.get(name.trim_end_matches('.')).cloned();
        known.unwrap_or_else(|| Ok(Services::new([], SERVICE_TTL))).map_err(io::Error::other)
    }

    /// Runs the closure inline, and returns its result after some virtual time.
    pub(crate) fn blocking<T: 'static>(
        &self,
        work: impl FnOnce() -> T + 'static,
    ) -> impl Future<Output = Result<T, BlockingError>> {
        let result = catch_unwind(AssertUnwindSafe(work));
        let result = result.map_err(|panic| BlockingError::Panicked(panic_text(&*panic)));
        let (sender, receiver) = oneshot();
        if self.is_alive() {
            let (node, mut state) = (self.node, self.sim.state.borrow_mut());
            let at = state.finish_time(self.device(0), Cost::Metadata, self.sim.now.get());
            state.at(at, self.owner(), move |state, now| {
                state.trace.add(&[4, node as u64, Cost::Metadata.code(), now]);
                // The caller may no longer wait.
                let _ = sender.send(());
            });
        }
        let response = received(receiver);
        async move {
            response.await;
            result
        }
    }

    /// Runs `act` on a disk after the operation's latency, and returns its result.
    pub(super) fn submit<T: 'static>(
        &self,
        (device, is_change): (Device, bool),
        cost: Cost,
        act: impl FnOnce(&mut State) -> Outcome<T> + 'static,
    ) -> impl Future<Output = io::Result<T>> {
        let (sender, receiver) = oneshot();
        if self.is_alive() {
            if let Cost::Read { bytes } = cost {
                self.note_transfer(bytes);
            }
            let mut state = self.sim.state.borrow_mut();
            let at = state.finish_time(device, cost, self.sim.now.get());
            let act = Box::new(move |state: &mut State, now| {
                state.trace.add(&[4, device.node as u64, cost.code(), now]);
                let has_failed = state.volume(device).state == DiskState::Failed;
                let result = if has_failed { Err(libc::EIO) } else { act(state) };
                // The result is dropped if the caller no longer waits.
                let _ = sender.send(result.map_err(io::Error::from_raw_os_error));
            });
            state.complete_at(at, (device, is_change), Event { owner: self.owner(), act });
        }
        received(receiver)
    }
}

impl State {
    /// The time at which an operation that begins now will be complete.
    pub(super) fn finish_time(&mut self, device: Device, cost: Cost, now: u64) -> u64 {
        let is_limited = matches!(cost, Cost::Write(_) | Cost::Sync);
        let volume = self.volume(device);
        let now = if is_limited { volume.admit(now) } else { now };
        let operation = match cost {
            Cost::Read { bytes } => Some(Operation { bytes, ..Operation::default() }),
            Cost::Write(operation) => Some(operation),
            Cost::Sync => Some(Operation { is_durable: true, ..Operation::default() }),
            Cost::Metadata => None,
        };
        if let Some((modelled, operation)) = volume.modelled.as_mut().zip(operation) {
            return modelled.submit(Instant::from_nanos(now), operation).as_nanos();
        }
        let faults = &volume.faults;
        let (low, high) = match cost {
            Cost::Read { .. } => faults.read_ns,
            Cost::Write(Operation { bytes, is_durable, .. }) => {
                let more = bytes / 2 + if is_durable { faults.sync_ns.0 } else { 0 };
                (faults.write_ns.0 + more, faults.write_ns.1 + more)
            }
            Cost::Sync => faults.sync_ns,
            Cost::Metadata => faults.metadata_ns,
        };
        let slow = faults.slow_by_ns;
        // Most times are near the minimum, as with real disks.
        let spread = high.saturating_sub(low);
        let spread = if self.rng.u8(..8) == 0 { spread } else { spread / 4 };
        now + low + self.rng.u64(0..=spread) + slow
    }
}
