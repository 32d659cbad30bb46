//! The faults that end: of processes, links, clocks and disks. They may hit any number of nodes at once.

use rt::sim::{Disk, DiskFaults, DiskState};

use super::kinds::Kind;
use super::Operator;

impl Operator {
    pub(super) fn inject(&mut self, kind: Kind, node: usize) -> Result<(), String> {
        self.note(format!("{kind:?}, node {node}"));
        let (stage, cluster) = (&self.stage, &self.stage.cluster);
        match kind {
            Kind::Crash if stage.below(0, 4) == 0 && self.can_stop(node) => cluster.stop(node),
            Kind::Crash => cluster.crash(node, stage.kind()),
            Kind::CrashAll => stage.crash_all()?,
            Kind::CrashAtAnyStep => stage.crash_at_any_moment(node)?,
            Kind::Pause => cluster.sim.pause(cluster.node(node)),
            Kind::Isolate => cluster.isolate(node),
            Kind::BlockLinks => stage.block_links(),
            Kind::FlappingLink => stage.flap()?,
            Kind::SlowNetwork => stage.slow_network(),
            Kind::ClockJump => stage.jump_clock(),
            Kind::SlowDisk => {
                let slow_by_ms = [20, 300, 600, 5_000][stage.below(0, 3) as usize];
                let faults =
                    DiskFaults { slow_by_ns: slow_by_ms * 1_000_000, ..Default::default() };
                self.any_disk(node).set_faults(faults);
                self.note(format!("each operation takes {slow_by_ms} ms"));
            }
            Kind::HangingDisk => {
                let state = [DiskState::WritesHang, DiskState::Hangs][stage.below(0, 1) as usize];
                self.any_disk(node).set_state(state);
            }
            Kind::FullDisk => stage.fill(&self.any_disk(node)),
            _ => unreachable!("{kind:?} is an action"),
        }
        let impaired = match kind {
            Kind::Crash | Kind::CrashAll | Kind::FlappingLink | Kind::ClockJump => Vec::new(),
            Kind::BlockLinks | Kind::SlowNetwork => self.nodes(),
            _ => vec![node],
        };
        self.impaired.extend(impaired.into_iter().map(|node| (node, kind)));
        if kind == Kind::FullDisk {
            self.check_reserve(node)?;
        }
        Ok(())
    }

    fn any_disk(&self, node: usize) -> Disk<'_> {
        let mut disks = self.stage.cluster.disks(node);
        let number = self.stage.below(1, disks.len() as u64) as usize;
        self.note(format!("on disk {number}"));
        disks.swap_remove(number - 1)
    }

    /// A process does not end while its disk hangs.
    pub(super) fn can_stop(&self, node: usize) -> bool {
        let disks = self.stage.cluster.disks(node);
        self.stage.cluster.is_running(node)
            && disks.iter().all(|disk| disk.state() == DiskState::Working)
    }

    /// Ends all faults but stopped nodes and false clocks.
    pub(super) fn heal(&mut self) {
        if !std::mem::take(&mut self.impaired).is_empty() {
            self.note("the faults end");
        }
        self.bucket().inspect(|bucket| bucket.set_faults(Default::default()));
        self.stage.heal();
    }

    /// The nodes that run, have their data, and are affected by no fault.
    pub(super) fn healthy(&self) -> Vec<usize> {
        let recovering = self.ledger.borrow().recovering;
        let is_healthy = |node: &usize| {
            self.stage.cluster.is_running(*node)
                && !self.impaired.contains_key(node)
                && Some(*node) != recovering
        };
        self.nodes().into_iter().filter(is_healthy).collect()
    }
}
