//! The internal state of a simulation: virtual time, events, nodes, and the order in which
//! everything happens.
//!
//! One thread runs all shards of all nodes. One generator makes every random choice, and one
//! ordered queue contains all future events. Both influence the trace hash. No user code (futures
//! and their destructors) runs while the state is borrowed.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::{Arc, Mutex};

use super::cpu::Cpu;
use super::datagrams::Mailboxes;
use super::host::Host;
use super::network::{Later, NetFaults, Network};
use super::volume::Volume;
use super::{CrashKind, Removal, SimOptions};
use crate::local::oneshot;
use crate::shard::{Backend, Core};
use crate::task::{Queue, Remote};
use crate::time::Timers;
use crate::{Instant, Services, Shard, ShardId};

type Main = Rc<dyn Fn(Shard) -> Pin<Box<dyn Future<Output = ()>>>>;

pub(crate) struct Inner {
    pub(super) now: Cell<u64>,
    pub(super) mutations: RefCell<Vec<crate::Mutation>>,
    pub(super) state: RefCell<State>,
    /// The running shards, ordered by node and number.
    shards: RefCell<Vec<Rc<Core>>>,
    mains: RefCell<Vec<Main>>,
    /// Connections whose `AcceptedStream` was dropped before a shard adopted it.
    pub(super) orphans: Arc<Mutex<Vec<(u64, usize)>>>,
    tasks_per_turn_max: u8,
    /// See [`super::Simulation::set_cpu_cost`].
    pub(super) cpu_ns_per_byte: Cell<u64>,
}

pub(super) struct State {
    pub(super) rng: fastrand::Rng,
    events: BTreeMap<(u64, u64), Event>,
    next_event: u64,
    pub(super) trace: Trace,
    pub(super) nodes: Vec<Node>,
    pub(super) net: Network,
    pub(super) net_faults: NetFaults,
    pub(super) mailboxes: Mailboxes,
    /// Host names that the test has defined. They override the names of nodes; `None` does not
    /// resolve.
    pub(super) names: BTreeMap<String, Option<usize>>,
    /// Service records that the test has defined, or the error with which the server responds.
    pub(super) services: BTreeMap<String, Result<Services, String>>,
    wall_origin_ms: i64,
    /// Nodes that crash at the end of this step.
    pub(super) crashes_due: BTreeMap<usize, CrashKind>,
    /// Nodes whose process exits at the end of this step.
    pub(super) stops_due: BTreeSet<usize>,
    /// The extension of the files whose removals the test watches, and those of this step.
    pub(super) watched: Option<&'static str>,
    pub(super) removals: Vec<Removal>,
    /// The buffer of [`Inner::pick`].
    ready: Vec<usize>,
}

enum Pick {
    Ready(Rc<Core>),
    /// No shard can work before a timer fires or its core is free.
    IdleUntil(Instant),
}

/// The effect of an event, with its time as an argument.
type Act = Box<dyn FnOnce(&mut State, u64)>;

pub(super) struct Event {
    /// The node and incarnation to which the event belongs. It has no effect if that incarnation has ended.
    pub(super) owner: Option<(usize, u64)>,
    pub(super) act: Act,
}

pub(super) struct Node {
    pub(super) name: String,
    /// The number of shards from the next start on.
    pub(super) shards: u16,
    pub(super) ip: IpAddr,
    /// The number of the node's present incarnation. Handles of earlier incarnations have no effect.
    pub(super) incarnation: u64,
    pub(super) running: bool,
    /// Whether its tasks are stopped.
    pub(super) paused: bool,
    pub(super) powered: bool,
    pub(super) volumes: Vec<Volume>,
    /// The number of writes, syncs and directory changes, each counted when it begins and when it
    /// is complete.
    pub(super) operations: u64,
    pub(super) written_bytes: u64,
    pub(super) read_bytes: u64,
    pub(super) polls: u64,
    pub(super) wake_ups: u64,
    pub(super) wall_offset_ms: i64,
    crash_at_poll: Option<(u64, CrashKind)>,
    pub(super) crash_at_operation: Option<(u64, CrashKind)>,
}

/// A running hash of everything that happens.
pub(super) struct Trace(u64);

impl Trace {
    pub(super) fn value(&self) -> u64 {
        self.0
    }

    pub(super) fn add(&mut self, values: &[u64]) {
        for value in values {
            self.0 = (self.0.rotate_left(5) ^ value).wrapping_mul(0x517c_c1b7_2722_0a95);
        }
    }

    pub(super) fn add_bytes(&mut self, bytes: &[u8]) {
        self.add(&[crate::crc32c_append(0, bytes).into(), bytes.len() as u64]);
    }
}

impl State {
    /// Schedules `act`. It has no effect if the owner's incarnation ends before.
    pub(super) fn at(
        &mut self,
        time: u64,
        owner: Option<(usize, u64)>,
        act: impl FnOnce(&mut State, u64) + 'static,
    ) {
        let id = self.next_event;
        self.next_event += 1;
        self.events.insert((time, id), Event { owner, act: Box::new(act) });
    }

    pub(super) fn segment(&mut self, later: Option<Later>) {
        let Some(Later { at, conn, to }) = later else { return };
        self.at(at, None, move |state, now| {
            state.trace.add(&[7, conn, to as u64, now]);
            let next = state.net.arrive(conn, to, now, &state.net_faults, &mut state.rng);
            state.segment(next);
        });
    }

    /// Counts a step of a node's disk, and requests the crash that was planned for it.
    pub(super) fn disk_step(&mut self, number: usize) {
        let node = &mut self.nodes[number];
        node.operations += 1;
        if let Some((_, kind)) = node.crash_at_operation.take_if(|(at, _)| node.operations >= *at) {
            self.crashes_due.insert(number, kind);
        }
    }

    fn alive(&self, owner: Option<(usize, u64)>) -> bool {
        owner.is_none_or(|(node, incarnation)| {
            let node = &self.nodes[node];
            node.running && node.incarnation == incarnation
        })
    }

    pub(super) fn wall_ms(&self, node: usize, now: u64) -> i64 {
        self.wall_origin_ms + (now / 1_000_000) as i64 + self.nodes[node].wall_offset_ms
    }
}

impl Inner {
    pub(super) fn new(seed: u64, options: &SimOptions) -> Rc<Inner> {
        let state = State {
            rng: fastrand::Rng::with_seed(seed),
            events: BTreeMap::new(),
            next_event: 0,
            trace: Trace(seed),
            nodes: Vec::new(),
            net: Network::default(),
            net_faults: options.net_faults(),
            mailboxes: Mailboxes::default(),
            names: BTreeMap::new(),
            services: BTreeMap::new(),
            wall_origin_ms: 1_750_000_000_000,
            crashes_due: BTreeMap::new(),
            stops_due: BTreeSet::new(),
            watched: None,
            removals: Vec::new(),
            ready: Vec::new(),
        };
        Rc::new(Inner {
            // Like a real clock, this one does not begin at zero.
            now: Cell::new(1_000_000_000),
            mutations: RefCell::default(),
            state: RefCell::new(state),
            shards: RefCell::default(),
            mains: RefCell::default(),
            orphans: Arc::default(),
            cpu_ns_per_byte: Cell::new(0),
            tasks_per_turn_max: options.tasks_per_turn_max.max(1),
        })
    }

    pub(super) fn add_node(
        self: &Rc<Self>,
        name: &str,
        shards: u16,
        options: &SimOptions,
        main: Main,
    ) -> usize {
        let number = {
            let mut state = self.state.borrow_mut();
            let number = state.nodes.len();
            state.nodes.push(Node {
                name: name.to_owned(),
                shards: shards.max(1),
                ip: IpAddr::V4(Ipv4Addr::new(
                    10,
                    0,
                    (number / 250) as u8,
                    (number % 250) as u8 + 1,
                )),
                incarnation: 0,
                running: false,
                paused: false,
                powered: true,
                volumes: vec![Volume::new(
                    Path::new("/"),
                    options.disk_bytes,
                    options.disk.clone(),
                )],
                operations: 0,
                written_bytes: 0,
                read_bytes: 0,
                polls: 0,
                wake_ups: 0,
                wall_offset_ms: 0,
                crash_at_poll: None,
                crash_at_operation: None,
            });
            number
        };
        self.mains.borrow_mut().push(main);
        self.start(number);
        number
    }

    /// Starts a node that is not running.
    pub(super) fn start(self: &Rc<Self>, number: usize) {
        let main = Rc::clone(&self.mains.borrow()[number]);
        let (count, incarnation, seeds) = {
            let mut state = self.state.borrow_mut();
            let node = &mut state.nodes[number];
            assert!(!node.running, "node {} is already running", node.name);
            node.incarnation += 1;
            node.running = true;
            node.paused = false;
            node.powered = true;
            let (count, incarnation) = (node.shards, node.incarnation);
            state.trace.add(&[1, number as u64, incarnation]);
            let seeds: Vec<u64> = (0..count).map(|_| state.rng.u64(..)).collect();
            (count, incarnation, seeds)
        };
        let common = Arc::new(Mutex::new(BTreeMap::new()));
        for (id, seed) in seeds.into_iter().enumerate() {
            let remote = Remote::new(Box::new(|_| {}));
            let core = Rc::new(Core {
                id: ShardId(id as u16),
                count,
                queue: Queue::new(remote),
                timers: RefCell::new(Timers::default()),
                rng: RefCell::new(fastrand::Rng::with_seed(seed)),
                common: Arc::clone(&common),
                backend: Backend::Sim(Host::new(Rc::clone(self), number, incarnation)),
                pending_io: crate::PendingIo::default(),
                long_polls: Default::default(),
                devices: Default::default(),
                ended: Cell::new(false),
            });
            let shard = Shard(Rc::clone(&core));
            let main = Rc::clone(&main);
            let body = async move {
                main(shard.clone()).await;
                shard.0.ended.set(true);
            };
            core.queue.spawn(body).detach();
            self.insert(number, core);
        }
    }

    fn insert(&self, number: usize, core: Rc<Core>) {
        let mut shards = self.shards.borrow_mut();
        let place = shards.partition_point(|other| node_of(other) <= number);
        shards.insert(place, core);
    }

    pub(super) fn hosts(&self, number: usize) -> Vec<(ShardId, Host)> {
        let shards = self.shards.borrow();
        let own = shards.iter().filter(|core| node_of(core) == number);
        own.map(|core| (core.id, host_of(core).clone())).collect()
    }

    /// Ends a node's incarnation: first its handles lose their effect, then its tasks are dropped.
    pub(super) fn crash(self: &Rc<Self>, number: usize, kind: CrashKind) {
        {
            let mut guard = self.state.borrow_mut();
            let state = &mut *guard;
            let node = &mut state.nodes[number];
            if !node.running && (kind == CrashKind::Kill || !node.powered) {
                return;
            }
            let was_running = std::mem::replace(&mut node.running, false);
            node.incarnation += 1;
            state.crashes_due.remove(&number);
            state.stops_due.remove(&number);
            state.trace.add(&[2, number as u64, kind as u64]);
            let now = self.now.get();
            let silent = match kind {
                CrashKind::Kill => {
                    node.volumes.iter_mut().for_each(|it| it.disk.kill(&mut state.rng));
                    None
                }
                CrashKind::PowerCut => {
                    node.powered = false;
                    node.volumes.iter_mut().for_each(|it| it.disk.power_cut(&mut state.rng));
                    Some(now + state.rng.u64(1..=5) * 1_000_000_000)
                }
            };
            if was_running {
                state.mailboxes.node_down(number);
                let faults = state.net_faults.clone();
                let net = &mut state.net;
                let laters = net.node_down(number, silent, now, &faults, &mut state.rng);
                for later in laters {
                    state.segment(Some(later));
                }
            }
        }
        let dead: Vec<Rc<Core>> = {
            let mut shards = self.shards.borrow_mut();
            let (dead, alive) = shards.drain(..).partition(|core| node_of(core) == number);
            *shards = alive;
            dead
        };
        for core in dead {
            end(&core);
        }
        self.close_orphans();
    }

    /// Runs one event or one turn of one shard, or advances the time up to `end`. False if nothing
    /// is left to do until then.
    pub(super) fn step(self: &Rc<Self>, end: u64) -> bool {
        if self.run_event(self.now.get()) {
            self.crash_where_due();
            return true;
        }
        let next_timer = match self.pick() {
            Pick::Ready(core) => {
                match host_of(&core).cpu.get() {
                    Some(cpu) => self.modelled_turn(&core, cpu),
                    None => self.turn(&core),
                }
                if core.ended.get() {
                    self.retire(&core);
                }
                // This must happen before the next event is chosen.
                self.close_orphans();
                self.crash_where_due();
                return true;
            }
            Pick::IdleUntil(time) => time.as_nanos(),
        };
        let next_event = self.state.borrow().events.keys().next().map(|(time, _)| *time);
        let time = next_event.map_or(next_timer, |time| time.min(next_timer));
        let advances = time <= end && time < u64::MAX;
        if advances {
            self.now.set(self.now.get().max(time));
        }
        advances
    }

    /// A random one of the shards that have work.
    fn pick(&self) -> Pick {
        let now = Instant::from_nanos(self.now.get());
        let (shards, state) = (self.shards.borrow(), &mut *self.state.borrow_mut());
        let mut next_timer = Instant::FAR;
        state.ready.clear();
        for (place, core) in shards.iter().enumerate() {
            if state.nodes[node_of(core)].paused {
                continue;
            }
            let deadline = core.timers.borrow().next_deadline().unwrap_or(Instant::FAR);
            let free = Instant::from_nanos(host_of(core).cpu.get().map_or(0, Cpu::busy_until));
            let due = if core.queue.is_idle() { deadline.max(free) } else { free };
            next_timer = next_timer.min(due);
            if due <= now {
                state.ready.push(place);
            }
        }
        match state.ready.len() {
            0 => Pick::IdleUntil(next_timer),
            count => Pick::Ready(Rc::clone(&shards[state.ready[state.rng.usize(..count)]])),
        }
    }

    fn run_event(&self, now: u64) -> bool {
        let mut state = self.state.borrow_mut();
        let due = match state.events.first_entry() {
            Some(entry) if entry.key().0 <= now => entry.remove(),
            _ => return false,
        };
        if state.alive(due.owner) {
            (due.act)(&mut state, now);
        } else {
            // The values in the event may have destructors that use the simulation.
            drop(state);
            drop(due.act);
        }
        true
    }

    /// Polls a few tasks of a shard.
    fn turn(self: &Rc<Self>, core: &Rc<Core>) {
        let number = node_of(core);
        let tasks = self.state.borrow_mut().rng.u8(1..=self.tasks_per_turn_max);
        let entered = core.queue.enter();
        core.queue.take_mail();
        fire_timers(core, Instant::from_nanos(self.now.get()));
        for _ in 0..tasks {
            {
                let mut state = self.state.borrow_mut();
                let cost = state.rng.u64(200..=1500);
                let now = self.now.get() + cost;
                self.now.set(now);
                state.trace.add(&[3, number as u64, u64::from(core.id.0), now]);
                let node = &mut state.nodes[number];
                node.polls += 1;
                if let Some((at, kind)) = node.crash_at_poll
                    && node.polls > at
                {
                    node.crash_at_poll = None;
                    state.crashes_due.insert(number, kind);
                }
                if state.crashes_due.contains_key(&number) {
                    break;
                }
            }
            if core.queue.run_one().is_none() || core.ended.get() {
                break;
            }
        }
        drop(entered);
        self.state.borrow_mut().nodes[number].wake_ups += u64::from(core.queue.is_idle());
    }

    /// Polls one task of a shard that has its own core.
    fn modelled_turn(&self, core: &Rc<Core>, cpu: &Cpu) {
        let now = self.now.get();
        if !cpu.is_awake(now) {
            return;
        }
        let _entered = core.queue.enter();
        if cpu.begins_slice(now, core.queue.runnable_tasks() > 0) {
            core.queue.take_mail();
            fire_timers(core, Instant::from_nanos(now));
        }
        core.queue.run_one();
        cpu.note_poll();
    }

    /// A main future has returned: its shard ends. The process ends with its last shard.
    fn retire(self: &Rc<Self>, core: &Rc<Core>) {
        self.shards.borrow_mut().retain(|other| !Rc::ptr_eq(other, core));
        end(core);
        let number = node_of(core);
        if !self.shards.borrow().iter().any(|other| node_of(other) == number) {
            self.crash(number, CrashKind::Kill);
        }
    }

    fn crash_where_due(self: &Rc<Self>) {
        let state = self.state.borrow();
        if state.crashes_due.is_empty() && state.stops_due.is_empty() {
            return;
        }
        let mut due = state.crashes_due.clone();
        for number in &state.stops_due {
            due.entry(*number).or_insert(CrashKind::Kill);
        }
        drop(state);
        for (number, kind) in due {
            self.crash(number, kind);
        }
    }

    pub(super) fn plan_crash_at_poll(&self, number: usize, polls: u64, kind: CrashKind) {
        let node = &mut self.state.borrow_mut().nodes[number];
        node.crash_at_poll = Some((node.polls + polls, kind));
    }

    fn close_orphans(&self) {
        let mut orphans = self.orphans.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        if orphans.is_empty() {
            return;
        }
        let list = std::mem::take(&mut *orphans);
        drop(orphans);
        for (conn, side) in list {
            self.close_conn(conn, side);
        }
    }

    pub(super) fn close_conn(&self, conn: u64, side: usize) {
        let Ok(mut guard) = self.state.try_borrow_mut() else { return };
        let state = &mut *guard;
        let now = self.now.get();
        let later = state.net.close(conn, side, now, &state.net_faults, &mut state.rng);
        state.segment(later);
    }

    /// Drops every task of every node, and breaks the reference cycle between shards and simulation.
    pub(super) fn end(self: &Rc<Self>) {
        let count = self.state.borrow().nodes.len();
        for number in 0..count {
            self.crash(number, CrashKind::Kill);
        }
        self.mains.borrow_mut().clear();
        let events = std::mem::take(&mut self.state.borrow_mut().events);
        drop(events);
        let mut state = self.state.borrow_mut();
        let volumes = state.nodes.iter_mut().flat_map(|node| &mut node.volumes);
        let held: Vec<Event> = volumes.flat_map(|volume| volume.held.drain(..)).collect();
        drop(state);
        drop(held);
    }

    pub(super) fn node_named(&self, name: &str) -> Option<IpAddr> {
        let state = self.state.borrow();
        match state.names.get(name) {
            Some(node) => node.map(|node| state.nodes[node].ip),
            None => state.nodes.iter().find(|node| node.name == name).map(|node| node.ip),
        }
    }

    /// The node that an address belongs to, as seen from `from`.
    pub(super) fn node_at(state: &State, from: usize, address: SocketAddr) -> Option<usize> {
        if super::network::is_local(address.ip()) {
            return Some(from);
        }
        state.nodes.iter().position(|node| node.ip == address.ip())
    }
}

/// Waits for the result of an event. Never resolves if the event was dropped because its owner's
/// incarnation has ended.
pub(super) async fn received<T>(receiver: oneshot::Receiver<T>) -> T {
    match receiver.await {
        Ok(value) => value,
        Err(_canceled) => std::future::pending().await,
    }
}

fn node_of(core: &Rc<Core>) -> usize {
    host_of(core).node()
}

fn host_of(core: &Rc<Core>) -> &Host {
    match &core.backend {
        Backend::Sim(host) => host,
        Backend::Uring(_) => unreachable!("a world holds simulated shards"),
    }
}

fn fire_timers(core: &Rc<Core>, now: Instant) {
    loop {
        let waker = core.timers.borrow_mut().pop_due(now);
        match waker {
            Some(waker) => waker.wake(),
            None => break,
        }
    }
}

/// Drops all tasks of a shard that is no longer in the simulation's list.
fn end(core: &Rc<Core>) {
    let entered = core.queue.enter();
    core.ended.set(true);
    core.queue.drop_all();
    let wakers = core.timers.borrow_mut().clear();
    drop(wakers);
    drop(entered);
}
