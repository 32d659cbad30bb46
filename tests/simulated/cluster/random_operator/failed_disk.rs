//! The second disk of one or two nodes fails. They go on without it, and later get it back or get a new one.

use rt::sim::{CrashKind, DiskState};

use super::kinds::FAULTS;
use super::{Operator, SECOND_DISK};

impl Operator {
    pub(super) fn fail_disks(&mut self, node: usize) -> Result<(), String> {
        self.follow_advice()?;
        let mut nodes = vec![node, self.any_node()];
        nodes.dedup();
        let is_member = |it: &usize| self.stage.cluster.disk(*it).file_len("/data/node").is_some();
        let is_eligible = self.settings.borrow().has_second_disk
            && self.ledger.borrow().recovering.is_none()
            && nodes.iter().all(is_member);
        if !is_eligible {
            return Ok(());
        }
        self.note(format!("the second disk of nodes {nodes:?} fails"));
        nodes.iter().for_each(|node| self.restart_with_disk(*node, DiskState::Failed));
        self.stage.run_for(100, 6_000)?;
        let faults: Vec<_> = self.kinds.iter().copied().filter(|it| FAULTS.contains(it)).collect();
        if let Some(fault) = self.pick(&faults) {
            self.inject(fault, self.any_node())?;
        }
        self.stage.run_for(100, 12_000)?;
        if nodes.len() == 1 && self.stage.below(0, 1) == 0 && self.can_lose(node, 3).is_some() {
            self.begin_recovery(node, "gets a new second disk");
            let cluster = &self.stage.cluster;
            cluster.crash(node, CrashKind::Kill);
            let disk = cluster.sim.disk_at(cluster.node(node), SECOND_DISK);
            cluster.replace_with_empty(&disk, SECOND_DISK);
            self.settings.borrow_mut().replaced.insert(node);
        }
        self.note("the disks work again");
        nodes.iter().for_each(|node| self.restart_with_disk(*node, DiskState::Working));
        Ok(())
    }

    fn restart_with_disk(&self, node: usize, state: DiskState) {
        let (cluster, mut settings) = (&self.stage.cluster, self.settings.borrow_mut());
        cluster.crash(node, self.stage.kind());
        cluster.sim.disk_at(cluster.node(node), SECOND_DISK).set_state(state);
        match state {
            DiskState::Failed => settings.offline.insert(node),
            _ => settings.offline.remove(&node),
        };
        drop(settings);
        cluster.restart(node);
    }
}
