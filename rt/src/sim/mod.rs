//! The seeded simulator: whole clusters in one thread, with one seed and virtual time.
//!
//! A [`Simulation`] contains nodes. A node is a machine with disks and a network address. It runs the
//! same main function on each of its shards, again after every restart. A client in a test is just
//! another node. The headers of `disk`, `volume`, `network` and `link` describe the fault model. [`Disk`] and the
//! methods of [`Simulation`] activate faults; crashes can happen at any await point. The same seed
//! always gives the same run, with the same [`Simulation::trace_hash`].
//!
//! Not simulated: threads (`blocking` runs inline), real DNS, TLS randomness.

mod cpu;
pub(crate) mod datagrams;
mod disk;
pub(crate) mod fs;
mod host;
mod link;
mod model;
pub(crate) mod net;
mod network;
mod objects;
mod pages;
mod seeds;
mod state;
mod volume;

pub use cpu::{CpuModel, CpuUse};
pub(crate) use host::Host;
pub use link::Link;
pub use model::{DeviceModel, ModelledDevice, Operation};
pub use objects::{Bucket, BucketFaults};
pub use seeds::{assert_revealed, for_seeds};
pub use volume::DiskState;

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use crate::{Instant, Mutation, Services, Shard, ShardId, Space};
use network::NetFaults;
use state::Inner;
use volume::{Device, Volume};

/// For how long the records of [`Simulation::set_services`] hold.
const SERVICE_TTL: Duration = Duration::from_secs(5);

/// A node of a simulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u16);

impl NodeId {
    fn index(self) -> usize {
        usize::from(self.0)
    }
}

/// How a node goes down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CrashKind {
    /// The process dies. All data that the operating system has accepted survives.
    Kill,
    /// The machine loses its power. Data that was not synced is lost, kept or torn.
    PowerCut,
}

/// The properties of a simulation at its start.
#[derive(Debug, Clone)]
pub struct SimOptions {
    /// Size of every node's disk.
    pub disk_bytes: u64,
    /// Latencies and errors of every node's disk.
    pub disk: DiskFaults,
    /// The one-way delay of a segment: minimum and maximum.
    pub net_delay_ns: (u64, u64),
    /// The chance that the arrival of a segment breaks its connection.
    pub net_reset_per_million: u32,
    /// Divide written bytes into segments of random size, from one byte.
    pub net_fragment: bool,
    /// The chance that a datagram is lost; the chance that it arrives twice is the same.
    pub datagram_loss_per_million: u32,
    /// The maximum number of tasks that a shard polls in one turn. A higher number is faster, but
    /// interleaves the shards less.
    pub tasks_per_turn_max: u8,
}

impl Default for SimOptions {
    fn default() -> SimOptions {
        SimOptions {
            disk_bytes: 16 << 30,
            disk: DiskFaults::default(),
            net_delay_ns: (20_000, 200_000),
            net_reset_per_million: 0,
            net_fragment: true,
            datagram_loss_per_million: 0,
            tasks_per_turn_max: 4,
        }
    }
}

impl SimOptions {
    fn net_faults(&self) -> NetFaults {
        NetFaults {
            delay_ns: self.net_delay_ns,
            reset_per_million: self.net_reset_per_million,
            fragment: self.net_fragment,
            datagram_loss_per_million: self.datagram_loss_per_million,
        }
    }
}

/// Latencies and errors of a disk. The effects of a power cut are always active.
#[derive(Debug, Clone, PartialEq)]
pub struct DiskFaults {
    /// The minimum and maximum time of an operation. Most times are near the minimum.
    pub read_ns: (u64, u64),
    pub write_ns: (u64, u64),
    pub sync_ns: (u64, u64),
    pub metadata_ns: (u64, u64),
    /// Added to every operation: a slow disk.
    pub slow_by_ns: u64,
    /// The chance of EIO.
    pub read_error_per_million: u32,
    pub write_error_per_million: u32,
    pub sync_error_per_million: u32,
    /// The next operation of the kind fails with this code.
    pub fail_next_read: Option<i32>,
    pub fail_next_write: Option<i32>,
    pub fail_next_sync: Option<i32>,
}

impl Default for DiskFaults {
    fn default() -> DiskFaults {
        DiskFaults {
            read_ns: (50_000, 400_000),
            write_ns: (60_000, 600_000),
            sync_ns: (100_000, 1_500_000),
            metadata_ns: (10_000, 100_000),
            slow_by_ns: 0,
            read_error_per_million: 0,
            write_error_per_million: 0,
            sync_error_per_million: 0,
            fail_next_read: None,
            fail_next_write: None,
            fail_next_sync: None,
        }
    }
}

/// Bytes that a process has destroyed by removing, replacing or truncating a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Removal {
    pub node: NodeId,
    pub path: PathBuf,
    /// As [`Disk::salvage_file`] would have returned them.
    pub bytes: Vec<u8>,
}

type Watcher = Box<dyn FnMut(&Simulation, Vec<Removal>)>;

/// A simulation. Dropping it ends all nodes.
pub struct Simulation {
    inner: Rc<Inner>,
    options: SimOptions,
    seed: u64,
    watcher: RefCell<Option<Watcher>>,
}

impl Simulation {
    pub fn new(seed: u64, options: SimOptions) -> Simulation {
        Simulation { inner: Inner::new(seed, &options), options, seed, watcher: RefCell::default() }
    }

    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Adds a node that runs `main` on each of its shards, now and after every restart. Its shards
    /// share values with [`Shard::common`]. A shard ends when its main future returns.
    pub fn add_node<M, F>(&self, name: &str, shards: u16, main: M) -> NodeId
    where
        M: Fn(Shard) -> F + 'static,
        F: Future<Output = ()> + 'static,
    {
        let main = Rc::new(move |shard| Box::pin(main(shard)) as Pin<Box<dyn Future<Output = ()>>>);
        NodeId(self.inner.add_node(name, shards, &self.options, main) as u16)
    }

    /// The node's address. Every node can resolve the node's name to it.
    pub fn address(&self, node: NodeId) -> IpAddr {
        self.inner.state.borrow().nodes[node.index()].ip
    }

    /// Makes a host name resolve to this node, or to no node, from now on.
    pub fn set_name(&self, name: &str, node: Option<NodeId>) {
        let mut state = self.inner.state.borrow_mut();
        state.names.insert(name.to_owned(), node.map(NodeId::index));
    }

    /// Defines the service records of a name, or the error with which the server responds.
    pub fn set_services(&self, name: &str, services: Result<&[(&str, u16)], &str>) {
        let found = |services: &[(&str, u16)]| {
            let owned = services.iter().map(|(host, port)| ((*host).to_owned(), *port));
            Services::new(owned, SERVICE_TTL)
        };
        let services = services.map(found).map_err(str::to_owned);
        self.inner
            .state
            .borrow_mut()
            .services
            .insert(name.trim_end_matches('.').to_owned(), services);
    }

    /// Virtual time.
    pub fn now(&self) -> Instant {
        Instant::from_nanos(self.inner.now.get())
    }

    /// Runs one turn of one shard or one event, or advances the time. False if nothing is left to
    /// do.
    pub fn step(&self) -> bool {
        self.step_until(u64::MAX)
    }

    fn step_until(&self, end: u64) -> bool {
        let has_stepped = self.inner.step(end);
        if let Some(watcher) = &mut *self.watcher.borrow_mut() {
            let removals = std::mem::take(&mut self.inner.state.borrow_mut().removals);
            if !removals.is_empty() {
                watcher(self, removals);
            }
        }
        has_stepped
    }

    /// Calls `watcher` after each operation with which a process destroys bytes of files that have
    /// this extension, before anything else happens. The watcher must not run the simulation.
    pub fn watch_removals(
        &self,
        extension: &'static str,
        watcher: impl FnMut(&Simulation, Vec<Removal>) + 'static,
    ) {
        self.inner.state.borrow_mut().watched = Some(extension);
        self.watcher.replace(Some(Box::new(watcher)));
    }

    /// Runs for this long in virtual time.
    pub fn run_for(&self, duration: Duration) {
        let end = (self.now() + duration).as_nanos();
        while self.inner.now.get() <= end && self.step_until(end) {}
        self.inner.now.set(self.inner.now.get().max(end));
    }

    /// Runs until the condition holds. Returns false if `limit` of virtual time has passed before,
    /// or if nothing is left to do. The condition is checked after every step.
    pub fn run_until(&self, mut done: impl FnMut(&Simulation) -> bool, limit: Duration) -> bool {
        let end = (self.now() + limit).as_nanos();
        loop {
            if done(self) {
                return true;
            }
            if self.inner.now.get() > end || !self.step_until(end) {
                return false;
            }
        }
    }

    /// Crashes a node between two polls. `disk` describes the effect on its disk.
    pub fn crash(&self, node: NodeId, kind: CrashKind) {
        self.inner.crash(node.index(), kind);
    }

    /// Starts a node again.
    ///
    /// If the node is running.
    pub fn restart(&self, node: NodeId) {
        self.inner.start(node.index());
    }

    /// Changes the number of the node's shards from its next start on.
    pub fn set_shards(&self, node: NodeId, shards: u16) {
        self.inner.state.borrow_mut().nodes[node.index()].shards = shards.max(1);
    }

    /// Stops a node's process like SIGSTOP until [`Simulation::resume`]: none of its tasks runs, while
    /// its kernel still accepts connections, receives bytes and completes writes.
    pub fn pause(&self, node: NodeId) {
        self.inner.state.borrow_mut().nodes[node.index()].paused = true;
    }

    /// Makes the CPU slow that all nodes share: each byte that a task reads from a socket takes this time.
    pub fn set_cpu_cost(&self, per_byte: Duration) {
        self.inner.cpu_ns_per_byte.set(per_byte.as_nanos() as u64);
    }

    /// Gives each running shard of the node a core of its own, until the node restarts. `own_work` returns the
    /// total time of a shard's work that the model does not count. Every poll of a node without a model stops all cores.
    pub fn set_cpu(
        &self,
        node: NodeId,
        model: CpuModel,
        own_work: impl Fn(ShardId) -> Duration + Clone + 'static,
    ) {
        for (id, host) in self.inner.hosts(node.index()) {
            let own_work = own_work.clone();
            let is_first =
                host.cpu.set(cpu::Cpu::new(model, Box::new(move || own_work(id)))).is_ok();
            assert!(is_first, "a shard gets one model");
        }
    }

    /// The sum over the shards that have a model.
    pub fn cpu_use(&self, node: NodeId) -> CpuUse {
        let hosts = self.inner.hosts(node.index());
        let uses = hosts.iter().filter_map(|(_, host)| Some(host.cpu.get()?.used()));
        uses.fold(CpuUse::default(), |sum, one| CpuUse {
            time: sum.time + one.time,
            polls: sum.polls + one.polls,
            wake_ups: sum.wake_ups + one.wake_ups,
            bytes: sum.bytes + one.bytes,
        })
    }

    /// Continues a paused node.
    pub fn resume(&self, node: NodeId) {
        self.inner.state.borrow_mut().nodes[node.index()].paused = false;
    }

    /// Whether the node has not crashed and at least one main future has not returned.
    pub fn is_running(&self, node: NodeId) -> bool {
        self.inner.state.borrow().nodes[node.index()].running
    }

    /// How often a shard of the node has run out of work, so that it needs a wake-up.
    pub fn wake_ups(&self, node: NodeId) -> u64 {
        self.inner.state.borrow().nodes[usize::from(node.0)].wake_ups
    }

    /// Crashes the node after this number of further polls of its tasks, so that a crash can happen
    /// at any await point.
    pub fn crash_after_polls(&self, node: NodeId, polls: u64, kind: CrashKind) {
        self.inner.plan_crash_at_poll(node.index(), polls, kind);
    }

    /// Crashes the node when [`Disk::operations`] reaches this number. This covers every boundary
    /// of a write or sync: when it begins, and when it is complete but the node has not seen that.
    pub fn crash_at_disk_operation(&self, node: NodeId, operation: u64, kind: CrashKind) {
        let node = &mut self.inner.state.borrow_mut().nodes[node.index()];
        node.crash_at_operation = Some((operation, kind));
    }

    /// The node's first disk, for use by the test.
    pub fn disk(&self, node: NodeId) -> Disk<'_> {
        Disk { sim: self, device: Device { node: node.index(), number: 0 } }
    }

    /// An additional disk of the node, which holds everything below `mount_point`. The first call adds
    /// it, empty and as [`SimOptions`] describes; make it before the node uses the path. The
    /// methods of the disk take whole paths, including the mount point.
    pub fn disk_at(&self, node: NodeId, mount_point: impl AsRef<Path>) -> Disk<'_> {
        let (path, options) = (mount_point.as_ref(), &self.options);
        let volumes = &mut self.inner.state.borrow_mut().nodes[node.index()].volumes;
        let number = volumes.iter().position(|it| it.mount_point == path).unwrap_or_else(|| {
            let mut volume = Volume::new(path, options.disk_bytes, options.disk.clone());
            assert!(volume.disk.create_dir_all(path).is_ok(), "a new disk has no files");
            volumes.push(volume);
            volumes.len() - 1
        });
        Disk { sim: self, device: Device { node: node.index(), number } }
    }

    /// All disks of the node, the first one first.
    pub fn disks(&self, node: NodeId) -> Vec<Disk<'_>> {
        let (node, state) = (node.index(), self.inner.state.borrow());
        let disk = |number| Disk { sim: self, device: Device { node, number } };
        (0..state.nodes[node].volumes.len()).map(disk).collect()
    }

    /// Moves the node's wall clock.
    pub fn jump_wall_clock(&self, node: NodeId, ms: i64) {
        self.inner.state.borrow_mut().nodes[node.index()].wall_offset_ms += ms;
    }

    /// Sets the difference between the node's wall clock and the true time.
    pub fn set_wall_clock(&self, node: NodeId, offset_ms: i64) {
        self.inner.state.borrow_mut().nodes[node.index()].wall_offset_ms = offset_ms;
    }

    /// Holds back all data from one node to another until the link is healed.
    pub fn block_link(&self, from: NodeId, to: NodeId) {
        self.inner.state.borrow_mut().net.blocked.insert((from.index(), to.index()));
    }

    /// Delivers the data that was held back.
    fn heal_link(&self, from: NodeId, to: NodeId) {
        let mut state = self.inner.state.borrow_mut();
        let laters = state.net.heal(from.index(), to.index(), self.inner.now.get());
        for later in laters {
            state.segment(Some(later));
        }
    }

    /// Heals every link.
    pub fn heal_all(&self) {
        let blocked: Vec<_> = self.inner.state.borrow().net.blocked.iter().copied().collect();
        for (from, to) in blocked {
            self.heal_link(NodeId(from as u16), NodeId(to as u16));
        }
    }

    /// Resets all connections between two nodes. A random part of the bytes in flight still
    /// arrives.
    pub fn reset_connections(&self, a: NodeId, b: NodeId) {
        let mut state = self.inner.state.borrow_mut();
        let state = &mut *state;
        state.net.reset(a.index(), b.index(), &mut state.rng);
    }

    /// Changes the delay, and the chance of broken connections, for segments that are sent from now
    /// on.
    pub fn set_network(&self, delay_ns: (u64, u64), reset_per_million: u32) {
        let faults = &mut self.inner.state.borrow_mut().net_faults;
        faults.delay_ns = delay_ns;
        faults.reset_per_million = reset_per_million;
    }

    /// Sends everything from one node to another over this link from now on, in place of the delay that all
    /// other pairs have.
    pub fn set_link(&self, from: NodeId, to: NodeId, link: Link) {
        let links = &mut self.inner.state.borrow_mut().net.links;
        let new = || link::BusyLink::new(link);
        links.entry((from.index(), to.index())).or_insert_with(new).link = link;
    }

    /// Switches a deliberate fault on, on every node.
    pub fn mutate(&self, mutation: Mutation) {
        self.inner.mutations.borrow_mut().push(mutation);
    }

    /// A number from the simulation's generator, for a test's own choices.
    pub fn random(&self) -> u64 {
        self.inner.state.borrow_mut().rng.u64(..)
    }

    /// A hash of everything that has happened: equal for equal seeds.
    pub fn trace_hash(&self) -> u64 {
        self.inner.state.borrow().trace.value()
    }
}

impl Drop for Simulation {
    fn drop(&mut self) {
        self.inner.end();
        seeds::record_history(self.trace_hash());
    }
}

/// The contents of a disk after a crash. It can be copied to any node of any simulation, any number of
/// times.
pub struct DiskImage(disk::Disk);

/// A disk of a node, for use by the test. It survives the node's processes.
pub struct Disk<'w> {
    sim: &'w Simulation,
    device: Device,
}

impl Disk<'_> {
    fn with<T>(&self, act: impl FnOnce(&mut Volume) -> T) -> T {
        act(self.sim.inner.state.borrow_mut().volume(self.device))
    }

    pub fn state(&self) -> DiskState {
        self.with(|volume| volume.state)
    }

    /// Applies to the operations in flight too. Those that hang continue if the new state allows.
    pub fn set_state(&self, state: DiskState) {
        let inner = &self.sim.inner;
        inner.state.borrow_mut().set_disk_state(self.device, state, inner.now.get());
    }

    /// While an additional disk is not mounted, its paths lead to the first disk, where its mount point
    /// is an empty directory. Directories that are open stay where they are.
    pub fn set_mounted(&self, is_mounted: bool) {
        let volumes = &mut self.sim.inner.state.borrow_mut().nodes[self.device.node].volumes;
        volumes[self.device.number].is_mounted = is_mounted;
        let path = volumes[self.device.number].mount_point.clone();
        assert!(volumes[0].disk.create_dir_all(&path).is_ok(), "a file is at the mount point");
    }

    pub fn faults(&self) -> DiskFaults {
        self.with(|volume| volume.faults.clone())
    }

    pub fn set_faults(&self, faults: DiskFaults) {
        self.with(|volume| volume.faults = faults);
    }

    /// From now on, the model decides how long reads, writes and syncs take.
    pub fn set_model(&self, model: DeviceModel) {
        self.with(|volume| volume.modelled = Some(ModelledDevice::new(model)));
    }

    /// Limits the writes and syncs per second.
    pub fn set_iops(&self, most: u64) {
        self.with(|volume| volume.iops_max = most);
    }

    /// A smaller capacity makes writes fail with ENOSPC.
    pub fn set_capacity(&self, bytes: u64) {
        self.with(|volume| volume.disk.capacity_bytes = bytes);
    }

    pub fn space(&self) -> Space {
        self.with(|volume| volume.disk.space())
    }

    /// The number of writes, syncs and directory changes on all disks of the node since the simulation
    /// began. Each counts twice: when it begins and when it is complete.
    pub fn operations(&self) -> u64 {
        self.sim.inner.state.borrow().nodes[self.device.node].operations
    }

    /// The bytes of all writes to the disks of the node since the simulation began.
    pub fn written_bytes(&self) -> u64 {
        self.sim.inner.state.borrow().nodes[self.device.node].written_bytes
    }

    /// The same for reads, in whole blocks, as direct I/O transfers them.
    pub fn read_bytes(&self) -> u64 {
        self.sim.inner.state.borrow().nodes[self.device.node].read_bytes
    }

    /// The contents of the disk after a crash at this moment. The node continues undisturbed. Only
    /// `seed` decides what survives, so one run can be tested with a crash at each of its steps.
    pub fn after(&self, kind: CrashKind, seed: u64) -> DiskImage {
        let mut rng = fastrand::Rng::with_seed(seed);
        self.with(|volume| DiskImage(volume.disk.after(kind, &mut rng)))
    }

    /// Replaces this disk by a copy of `image`.
    ///
    /// If the node is running and its disk has been used.
    pub fn replace(&self, image: &DiskImage) {
        // A kill does not change a disk without operations in flight, so every copy is the same.
        let copy = image.0.after(CrashKind::Kill, &mut fastrand::Rng::with_seed(0));
        let node = &mut self.sim.inner.state.borrow_mut().nodes[self.device.node];
        assert!(!node.running || node.operations == 0, "the disk of a running node");
        let volume = &mut node.volumes[self.device.number];
        volume.disk = copy;
        assert!(
            volume.disk.create_dir_all(&volume.mount_point).is_ok(),
            "a file is at the mount point"
        );
    }

    /// Creates a directory and its parents durably. False if that fails.
    pub fn create_dir(&self, path: impl AsRef<Path>) -> bool {
        self.with(|volume| volume.disk.create_dir_all(path.as_ref()).is_ok())
    }

    /// Writes a file durably and replaces an existing one. False if its directory does not exist.
    pub fn write_file(&self, path: impl AsRef<Path>, bytes: &[u8]) -> bool {
        let path = path.as_ref();
        self.with(|volume| {
            let dir = path.parent().map_or(Ok(disk::ROOT), |parent| volume.disk.find(parent));
            let name = path.file_name().map(|name| name.to_string_lossy().into_owned());
            let (Ok(dir), Some(name)) = (dir, name) else { return false };
            // The file may not exist.
            let _ = volume.disk.unlink(dir, &name);
            let made = volume.disk.create_file(dir, &name).and_then(|open| {
                volume.disk.write_now(open.inode, 0, bytes)?;
                volume.disk.sync_dir(dir)?;
                volume.disk.tamper(open.inode, |pages| pages.write(0, bytes))
            });
            made.is_ok()
        })
    }

    /// The bytes that a process would read now.
    pub fn read_file(&self, path: impl AsRef<Path>) -> Option<Vec<u8>> {
        self.with(|volume| {
            let inode = volume.disk.find(path.as_ref()).ok()?;
            let len = volume.disk.size(inode).ok()?;
            volume.disk.read(inode, 0, len as usize).ok()
        })
    }

    /// The bytes of a file, with zeros in place of those that cannot be read.
    pub fn salvage_file(&self, path: impl AsRef<Path>) -> Option<Vec<u8>> {
        self.with(|volume| volume.disk.salvage(volume.disk.find(path.as_ref()).ok()?))
    }

    pub fn file_len(&self, path: impl AsRef<Path>) -> Option<u64> {
        self.with(|volume| volume.disk.find(path.as_ref()).and_then(|it| volume.disk.size(it)).ok())
    }

    /// All files, by path.
    pub fn files(&self) -> Vec<PathBuf> {
        self.with(|volume| volume.disk.files_below(disk::ROOT).into_iter().map(|it| it.0).collect())
    }

    /// Bit rot: inverts the bits of `mask` in one byte. False if there is no such byte.
    pub fn flip_bits(&self, path: impl AsRef<Path>, position: u64, mask: u8) -> bool {
        self.tamper(path.as_ref(), |pages| {
            if let [byte] = pages.read(position, 1)[..] {
                pages.write(position, &[byte ^ mask]);
            }
        })
    }

    /// Overwrites bytes without the node's knowledge. False if there is no such file.
    pub fn overwrite(&self, path: impl AsRef<Path>, position: u64, bytes: &[u8]) -> bool {
        self.tamper(path.as_ref(), |pages| pages.write(position, bytes))
    }

    /// From now on every read of the file fails, as with bad sectors. False if there is no such file.
    pub fn spoil_file(&self, path: impl AsRef<Path>) -> bool {
        self.with(|volume| {
            let inode = volume.disk.find(path.as_ref());
            inode.map(|inode| volume.disk.spoil(inode)).is_ok()
        })
    }

    /// Every read that touches a sector of these bytes fails with EIO, until that sector is written
    /// again or truncated. False if there is no such file.
    pub fn spoil_sectors(&self, path: impl AsRef<Path>, position: u64, len: u64) -> bool {
        self.with(|volume| {
            let inode = volume.disk.find(path.as_ref());
            inode.map(|inode| volume.disk.spoil_sectors(inode, position, len)).is_ok()
        })
    }

    /// Truncates a file. False if there is no such file.
    pub fn truncate_file(&self, path: impl AsRef<Path>, len: u64) -> bool {
        self.tamper(path.as_ref(), |pages| pages.set_len(len.min(pages.len())))
    }

    fn tamper(&self, path: &Path, change: impl Fn(&mut pages::Pages)) -> bool {
        self.with(|volume| {
            let inode = volume.disk.find(path);
            inode.is_ok_and(|inode| volume.disk.tamper(inode, change).is_ok())
        })
    }

    /// Removes a file, durably. False if there is no such file.
    pub fn remove_file(&self, path: impl AsRef<Path>) -> bool {
        let path = path.as_ref();
        self.with(|volume| {
            let dir = path.parent().map_or(Ok(disk::ROOT), |parent| volume.disk.find(parent));
            let name = path.file_name().map(|name| name.to_string_lossy().into_owned());
            let (Ok(dir), Some(name)) = (dir, name) else { return false };
            volume.disk.unlink(dir, &name).and_then(|()| volume.disk.sync_dir(dir)).is_ok()
        })
    }
}

/// Runs a future on the only shard of a new simulation, and returns its output.
///
/// If the future panics, can never continue, or takes more than a day of virtual time. The seed is
/// printed.
pub fn run<M, F, T>(seed: u64, main: M) -> T
where
    M: FnOnce(Shard) -> F + 'static,
    F: Future<Output = T> + 'static,
    T: 'static,
{
    let _seed = PrintSeed(seed);
    let sim = Simulation::new(seed, SimOptions::default());
    let output = Rc::new(RefCell::new(None));
    let main = Cell::new(Some(main));
    let slot = Rc::clone(&output);
    sim.add_node("node", 1, move |shard| {
        let body = main.take().map(|main| main(shard));
        let slot = Rc::clone(&slot);
        async move {
            if let Some(body) = body {
                let value = body.await;
                *slot.borrow_mut() = Some(value);
            }
        }
    });
    let done = sim.run_until(|_| output.borrow().is_some(), Duration::from_secs(86_400));
    assert!(done, "the body waits for something that never happens (seed {seed})");
    let value = output.borrow_mut().take();
    match value {
        Some(value) => value,
        None => unreachable!("the condition held"),
    }
}

struct PrintSeed(u64);

impl Drop for PrintSeed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("failed with seed {}", self.0);
        }
    }
}
