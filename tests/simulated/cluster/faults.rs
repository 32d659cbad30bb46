//! Clusters of three and five nodes under random faults, with clients that go on all the time.
//!
//! A seed decides the faults: nodes are killed, lose their power, are paused, stop in order; all lose their
//! power at once; links are blocked, in one direction, in part, or again and again; disks are slow or full; clocks
//! jump. Afterwards the cluster is left alone: all clients must get their responses, and [`History`] judges
//! every replica.
//! `tests/simulate.sh` runs as many seeds as asked.

use std::future::Future;
use std::time::Duration;

use rt::sim::{assert_revealed, CrashKind, Disk, DiskFaults, DiskState};
use rt::Mutation;

use crate::cluster::client::ClusterClient;
use crate::cluster::clients::{self, TOPIC};
use crate::cluster::ground::Cluster;
use crate::cluster::history::{History, Shared};
use crate::cluster::members::{self, SharedOwners};
use crate::seeds::for_seeds;

pub const PARTITIONS: usize = 3;
const WRITERS: usize = 4;
const DISK_BYTES: u64 = 1 << 30;
const DELAY_NS: (u64, u64) = (20_000, 200_000);
const HOUR_MS: u64 = 3_600_000;
/// Virtual time in which clients must have had their responses when nothing fails any more.
const SETTLE_LIMIT: Duration = Duration::from_secs(90);

/// A cluster, its clients, and what they were told.
pub struct Stage {
    pub cluster: Cluster,
    pub nodes: usize,
    pub history: Shared,
}

impl Stage {
    fn new(seed: u64, mutation: Option<Mutation>) -> Stage {
        let nodes = if seed % 4 == 3 { 5 } else { 3 };
        let cluster = Cluster::new(seed, nodes);
        if let Some(mutation) = mutation {
            cluster.sim.mutate(mutation);
        }
        Stage::on(cluster, nodes, if seed.is_multiple_of(8) { 5.min(nodes) } else { 3 })
    }

    /// Creates the topic with so many replicas, and starts the clients.
    pub fn on(cluster: Cluster, nodes: usize, replicas: usize) -> Stage {
        cluster.await_starts(1);
        cluster.client(move |client| async move {
            client.acquainted(nodes).await;
            assert_eq!(client.create(1, TOPIC, PARTITIONS, replicas as i16).await, 0);
            client.leaders(1, TOPIC).await;
            members::create_group(&client).await;
        });
        let stage = Stage { cluster, nodes, history: History::new(PARTITIONS, WRITERS) };
        stage.add_clients();
        stage
    }

    fn add_clients(&self) {
        for writer in 0..WRITERS {
            self.add_client(move |client, history| clients::write(client, history, writer));
        }
        self.add_client(|client, history| clients::commit(client, history, 0));
        self.history.borrow_mut().clients = WRITERS + 1;
        for _ in 0..2 {
            self.add_client(|client, history| clients::read(client, history, PARTITIONS));
        }
        self.add_client(|client, history| clients::measure(client, history, PARTITIONS));
        self.add_client(|client, history| clients::watch_offsets(client, history, 0));
        let owners = SharedOwners::default();
        for _ in 0..3 {
            let owners = owners.clone();
            self.add_client(move |client, history| members::run(client, history, owners.clone()));
        }
    }

    pub fn add_client<F>(&self, body: impl Fn(ClusterClient, Shared) -> F + 'static)
    where
        F: Future<Output = ()> + 'static,
    {
        let history = self.history.clone();
        self.cluster.begin_client(move |client| body(client, history.clone()));
    }

    pub fn below(&self, low: u64, high: u64) -> u64 {
        low + self.cluster.sim.random() % (high - low + 1)
    }

    pub fn any_node(&self) -> usize {
        self.below(1, self.nodes as u64) as usize
    }

    pub fn kind(&self) -> CrashKind {
        if self.below(0, 2) == 0 {
            CrashKind::Kill
        } else {
            CrashKind::PowerCut
        }
    }

    /// Runs for a time, or until a rule is broken.
    pub fn run_for(&self, low_ms: u64, high_ms: u64) -> Result<(), String> {
        let time = Duration::from_millis(self.below(low_ms, high_ms));
        self.cluster.sim.run_until(|_| self.history.borrow().violation.is_some(), time);
        self.history.borrow().violation.clone().map_or(Ok(()), Err)
    }

    /// Slows a light load down further, so that waiting for a timeout of the cluster costs little.
    pub fn begin_lull(&self) {
        self.history.borrow_mut().lull.get_or_insert_with(rt::Notify::new);
    }

    pub fn end_lull(&self) {
        if let Some(lull) = self.history.borrow_mut().lull.take() {
            lull.notify_all();
        }
    }

    pub fn restart_stopped(&self) {
        for node in 1..=self.nodes {
            if !self.cluster.is_running(node) {
                self.cluster.restart(node);
            }
        }
    }

    /// Work, a fault in the middle of it, and what follows; nodes that are down may stay so for a while.
    pub fn round(&self) -> Result<(), String> {
        self.run_for(20, 900)?;
        match self.below(0, 13) {
            0..=2 => self.crash_some()?,
            3 => self.crash_all()?,
            4 => self.crash_at_any_moment(self.any_node())?,
            5 => self.cluster.sim.pause(self.cluster.node(self.any_node())),
            6 => self.cluster.isolate(self.any_node()),
            7..=8 => self.block_links(),
            9 => self.flap()?,
            10 => self.slow_disk(),
            11 => self.fill(&self.cluster.disk(self.any_node())),
            12 => self.slow_network(),
            _ => self.jump_clock(),
        }
        self.run_for(50, 4_000)?;
        if self.below(0, 2) > 0 {
            self.heal();
        }
        self.restart_stopped();
        Ok(())
    }

    fn crash_some(&self) -> Result<(), String> {
        for _ in 0..self.below(1, 2) {
            let node = self.any_node();
            if self.below(0, 4) == 0 && self.cluster.is_running(node) {
                self.cluster.stop(node);
            } else {
                self.cluster.crash(node, self.kind());
            }
            self.run_for(0, 400)?;
        }
        Ok(())
    }

    /// A power cut of the building. The nodes come back one after the other; a majority must be enough.
    pub fn crash_all(&self) -> Result<(), String> {
        let kind = self.kind();
        (1..=self.nodes).for_each(|node| self.cluster.crash(node, kind));
        let first = self.any_node();
        for node in (0..self.nodes).map(|place| 1 + (first + place) % self.nodes) {
            self.cluster.restart(node);
            self.run_for(0, 4_000 / self.nodes as u64)?;
        }
        Ok(())
    }

    /// A crash between any two steps of a node or of its disk, and one while it recovers.
    pub fn crash_at_any_moment(&self, node: usize) -> Result<(), String> {
        for most in [2_000, 200] {
            let id = self.cluster.node(node);
            let at = self.cluster.disk(node).operations() + self.below(1, most / 10);
            match self.below(0, 1) {
                0 => self.cluster.sim.crash_after_polls(id, self.below(0, most), self.kind()),
                _ => self.cluster.sim.crash_at_disk_operation(id, at, self.kind()),
            }
            self.run_for(100, 700)?;
            self.restart_stopped();
        }
        Ok(())
    }

    /// Each direction of each link is blocked with a chance of its own.
    pub fn block_links(&self) {
        let chances = self.below(2, 4);
        for from in 1..=self.nodes {
            for to in (1..=self.nodes).filter(|to| *to != from) {
                if self.below(1, chances) == 1 {
                    self.cluster.block(from, to);
                }
            }
        }
    }

    /// A link that is blocked and healed again and again.
    pub fn flap(&self) -> Result<(), String> {
        let (one, other) = (self.any_node(), self.any_node());
        for _ in 0..self.below(2, 6) {
            self.cluster.block(one, other);
            self.cluster.block(other, one);
            self.run_for(50, 1_500)?;
            self.cluster.sim.heal_all();
            self.run_for(10, 700)?;
        }
        Ok(())
    }

    pub fn slow_disk(&self) {
        let slow_by_ns = [20_000_000, 300_000_000, 5_000_000_000][self.below(0, 2) as usize];
        let faults = DiskFaults { slow_by_ns, ..DiskFaults::default() };
        self.cluster.disk(self.any_node()).set_faults(faults);
    }

    pub fn slow_network(&self) {
        self.cluster.sim.set_network((DELAY_NS.0, 30_000_000), 300);
    }

    /// Leaves a disk about as much free space as the reserve.
    pub fn fill(&self, disk: &Disk<'_>) {
        let space = disk.space();
        let used = space.total_bytes - space.available_bytes;
        disk.set_capacity(used + self.below(300 << 10, 700 << 10));
    }

    pub fn jump_clock(&self) {
        let offset_ms = self.below(0, 2 * HOUR_MS) as i64 - HOUR_MS as i64;
        self.cluster.sim.set_wall_clock(self.cluster.node(self.any_node()), offset_ms);
    }

    /// Sets all clocks to the same time, and none of them back.
    pub fn align_clocks(&self) {
        for node in 1..=self.nodes {
            self.cluster.sim.set_wall_clock(self.cluster.node(node), HOUR_MS as i64);
        }
    }

    /// Ends all faults but stopped nodes and false clocks.
    pub fn heal(&self) {
        let sim = &self.cluster.sim;
        sim.heal_all();
        sim.set_network(DELAY_NS, 0);
        for node in 1..=self.nodes {
            let id = self.cluster.node(node);
            sim.resume(id);
            sim.crash_after_polls(id, u64::MAX / 2, CrashKind::Kill);
            sim.crash_at_disk_operation(id, u64::MAX, CrashKind::Kill);
            for disk in self.cluster.disks(node) {
                disk.set_faults(DiskFaults::default());
                disk.set_capacity(DISK_BYTES);
                disk.set_state(DiskState::Working);
            }
        }
    }

    /// The faults end, and all clients come to their end.
    pub fn settle(&self) -> Result<(), String> {
        self.heal();
        self.restart_stopped();
        self.run_for(500, 500)?;
        self.history.borrow_mut().finish = true;
        let finished = |history: &History| history.finished == history.clients;
        let over = |history: &History| history.violation.is_some() || finished(history);
        self.cluster.sim.run_until(|_| over(&self.history.borrow()), SETTLE_LIMIT);
        if let Some(violation) = &self.history.borrow().violation {
            return Err(violation.clone());
        }
        if !finished(&self.history.borrow()) {
            return Err(self.history.borrow().progress());
        }
        Ok(())
    }

    /// Judges every replica.
    pub fn audit(
        &self,
        audit: impl AsyncFn(&ClusterClient, &Shared) -> Result<(), String> + Clone + 'static,
    ) -> Result<(), String> {
        let history = self.history.clone();
        let done = self.cluster.begin_client(move |client| async move {
            if let Err(what) = audit(&client, &history).await {
                history.borrow_mut().violate(what);
            }
        });
        let read = self.cluster.sim.run_until(|_| done.get(), SETTLE_LIMIT);
        match &self.history.borrow().violation {
            Some(violation) => Err(violation.clone()),
            None if !read => Err("STUCK: not every replica can be read to its end".to_owned()),
            None => Ok(()),
        }
    }
}

/// Runs a seed. Returns how many records were acknowledged, or the rule that was broken.
fn run(seed: u64, mutation: Option<Mutation>) -> Result<usize, String> {
    let stage = Stage::new(seed, mutation);
    for _ in 0..stage.below(3, 6) {
        stage.round()?;
    }
    stage.settle()?;
    stage.audit(async |client, history| clients::audit(client, history, PARTITIONS).await)?;
    let acknowledged = stage.history.borrow().acknowledged();
    Ok(acknowledged)
}

#[test]
fn acknowledged_records_survive_every_fault_of_a_cluster() {
    let acknowledged =
        for_seeds(4, |seed| run(seed, None).unwrap_or_else(|what| panic!("seed {seed}: {what}")));
    println!("records acknowledged: {acknowledged:?}");
}

/// It takes half a minute.
#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_dedupe_window_of_one() {
    let mutation = Mutation::DedupeWindowOfOne;
    assert_revealed(mutation, 60, &["DIVERGED", "DOUBLED"], |seed| {
        run(seed, Some(mutation)).map(drop)
    });
}
