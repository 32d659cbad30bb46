//! Faults to which the cluster reacts by itself, and checks that its reaction takes no service away.
//!
//! A drill starts from a healthy cluster under load, with whatever assignments, disks and shard counts the seed has
//! left. Other faults would give the cluster good reasons for the actions that are forbidden here.

pub(super) mod forgotten_security;
mod rack_outage;

use rt::sim::{CrashKind, DiskFaults};

use super::commands::{Placed, View};
use super::kinds::{Kind, DRILLS};
use super::service::OUTAGE;
use super::{Operator, PROBE};

const DEAD_NODE_DELAY_MS: u64 = 8_000;
const BATCH_BYTES: usize = 40_000;
/// The size of each partition of the probe topic.
const BALLAST_BYTES: u64 = 3_000_000;
/// The space above the reserve: for none of those partitions, for one, and for all.
const SPARE_BYTES: [u64; 3] = [1_000_000, 4_500_000, 12_000_000];
const SAMPLE_MS: u64 = 20;

impl Operator {
    /// Returns the number of drills.
    pub(super) fn drill(&mut self) -> Result<u64, String> {
        let chosen: Vec<Kind> =
            self.kinds.iter().copied().filter(|it| DRILLS.contains(it)).collect();
        let kind = self.pick(&chosen).filter(|_| self.nodes().len() >= 3);
        let Some(kind) = kind.filter(|_| self.stage.below(0, 1) == 0) else {
            // This one needs no kind of its own, because it suits only seeds with `Kind::Racks`.
            return self.rack_outage().map(u64::from);
        };
        self.note(format!("{kind:?}"));
        match kind {
            Kind::TightDisks => self.with_reassignment(Operator::tight_disks)?,
            Kind::PauseAll => self.with_reassignment(Operator::pause_all)?,
            Kind::BusyDisks => self.busy_disks()?,
            Kind::ChangeAllAddresses => self.change_all_addresses()?,
            Kind::AllowedStops => self.allowed_stops()?,
            Kind::Unregister => self.unregister()?,
            Kind::Balance => drop(self.balance()?),
            _ => unreachable!("{kind:?} is no drill"),
        }
        self.calm().map(|_| 1)
    }

    /// Lets the replicas of a dead node move soon. They never leave a node that is alone in its rack.
    fn with_reassignment(
        &mut self,
        drill: fn(&mut Operator, View) -> Result<(), String>,
    ) -> Result<(), String> {
        self.settings.borrow_mut().racks = Some(1);
        self.nodes().into_iter().for_each(|node| self.stage.cluster.crash(node, CrashKind::Kill));
        let view = self.calm()?;
        self.set_dead_node_delay(DEAD_NODE_DELAY_MS);
        drill(self, view)?;
        self.calm()?;
        self.set_dead_node_delay(900_000);
        Ok(())
    }

    fn set_dead_node_delay(&self, ms: u64) {
        let code = self.ask(move |client, node| async move {
            let key = "dead.node.reassignment.delay.ms";
            Some(client.alter(node, (4, ""), key, &ms.to_string()).await)
        });
        self.note(format!("the delay for dead nodes is {ms} ms: {code:?}"));
    }

    /// A node stays away while the others have nearly full disks of different sizes.
    fn tight_disks(&mut self, before: View) -> Result<(), String> {
        let probes: Vec<&Placed> =
            before.partitions.iter().filter(|it| it.topic == PROBE).collect();
        for partition in &probes {
            for _ in 0..BALLAST_BYTES / BATCH_BYTES as u64 {
                if !(0..5).any(|_| self.accepts_value(partition, OUTAGE, ".".repeat(BATCH_BYTES))) {
                    return Err(format!("UNSERVED: {partition:?} rejects writes without a fault"));
                }
            }
        }
        self.stage.begin_lull();
        self.stage.run_for(6_000, 6_000)?;
        let reserve = self.settings.borrow().of(1).disk_reserve_bytes;
        for node in self.nodes() {
            let spare = self.pick(&SPARE_BYTES).expect("a size");
            self.note(format!("each disk of node {node} has {spare} bytes above the reserve"));
            for disk in self.stage.cluster.disks(node) {
                let used = disk.space().total_bytes - disk.space().available_bytes;
                disk.set_capacity(used + reserve + spare);
            }
        }
        let away = self.pick(&probes[0].replicas).expect("a replica");
        self.note(format!("node {away} stays away"));
        self.stage.cluster.crash(away, CrashKind::Kill);
        let mut cramped = self.nodes();
        for _ in 0..3 * DEAD_NODE_DELAY_MS / SAMPLE_MS {
            self.stage.run_for(SAMPLE_MS, SAMPLE_MS)?;
            // Retention frees space meanwhile.
            cramped.retain(|node| {
                let disks = self.stage.cluster.disks(*node);
                disks.iter().all(|disk| disk.space().available_bytes < reserve + BALLAST_BYTES)
            });
        }
        let Some(after) = self.view() else { return Ok(()) };
        for (old, new) in probes.iter().zip(after.partitions.iter().filter(|it| it.topic == PROBE))
        {
            let has_gained =
                |node: &&usize| new.replicas.contains(node) && !old.replicas.contains(node);
            if let Some(node) = cramped.iter().find(has_gained) {
                return Err(format!("FILLED: node {node} never had room for {new:?}"));
            }
        }
        // The load alone can fill such a disk.
        let is_full = |node: &usize| {
            self.stage.cluster.disks(*node).iter().any(|it| it.space().available_bytes < reserve)
        };
        for partition in after.partitions.iter().filter(|it| it.topic == PROBE) {
            let is_excused =
                || partition.replicas.len() < 3 || partition.replicas.iter().any(is_full);
            if !(0..3).any(|_| is_excused() || self.accepts(partition, OUTAGE)) {
                return Err(format!("UNSERVED: {partition:?} rejects writes without node {away}"));
            }
        }
        Ok(())
    }

    /// All nodes are paused for longer than the delay, and one resumes late, but within the delay.
    fn pause_all(&mut self, before: View) -> Result<(), String> {
        let (cluster, late) = (&self.stage.cluster, self.any_node());
        self.nodes().into_iter().for_each(|node| cluster.sim.pause(cluster.node(node)));
        self.stage.run_for(DEAD_NODE_DELAY_MS, 2 * DEAD_NODE_DELAY_MS)?;
        for node in self.nodes().into_iter().filter(|node| *node != late) {
            cluster.sim.resume(cluster.node(node));
        }
        self.stage.run_for(2_000, DEAD_NODE_DELAY_MS - 3_000)?;
        let after = self.calm()?;
        let is_evicted = |old: &&Placed| {
            let same = after.partitions.iter().find(|it| it.directory == old.directory);
            old.replicas.contains(&late) && same.is_some_and(|it| !it.replicas.contains(&late))
        };
        match before.partitions.iter().find(is_evicted) {
            Some(it) => Err(format!("EVICTED: node {late} resumed late, and has lost {it:?}")),
            None => Ok(()),
        }
    }

    /// All disks become equally slow, those of one node ten seconds after the others.
    fn busy_disks(&mut self) -> Result<(), String> {
        let (before, late) = (self.calm()?, self.any_node());
        let faults = DiskFaults { slow_by_ns: 200_000_000, ..DiskFaults::default() };
        for is_late in [false, true] {
            let nodes = self.nodes().into_iter().filter(|node| (*node == late) == is_late);
            let disks = nodes.flat_map(|node| self.stage.cluster.disks(node));
            disks.for_each(|disk| disk.set_faults(faults.clone()));
            self.stage.run_for(10_000, 10_000)?;
        }
        let Some(after) = self.view() else { return Ok(()) };
        let share = |view: &View| {
            let held = view.partitions.iter().filter(|it| it.replicas.contains(&late));
            let held: Vec<&Placed> = held.filter(|it| it.replicas.len() >= 3).collect();
            (held.iter().filter(|it| it.leader == late).count(), held.len())
        };
        let ((led_before, _), (led, held)) = (share(&before), share(&after));
        match led == held && led >= led_before + 4 {
            true => Err(format!(
                "HERDED: all disks are busy, and node {late} leads all its {held} partitions"
            )),
            false => Ok(()),
        }
    }

    /// A node's first name stays valid, because others join through it. So the second change is the one that counts.
    fn change_all_addresses(&mut self) -> Result<(), String> {
        for _ in 0..2 {
            for node in self.nodes() {
                self.change_address(node);
                // Each name is made from the time.
                self.stage.run_for(1, 1)?;
            }
            self.calm()?;
        }
        Ok(())
    }
}
