//! Machines that must not become part of the cluster: one with a member's id, and a second cluster.
//!
//! Both need a network without faults. A duplicate that has never met the running member looks like
//! its replacement, and two clusters that cannot reach each other have nothing to report.

use std::time::Duration;

use rt::sim::{CrashKind, DiskImage, NodeId};
use shards::config::Options;

use super::{Operator, SECOND_DISK};
use crate::cluster::ground::{CLONE, LIMIT};

/// Longer than the silence after which the cluster lets an empty node replace a member.
const REBOOT_SECONDS: u32 = 36;

impl Operator {
    /// An empty machine keeps starting with the id of a running node, which then reboots slowly.
    pub(super) fn duplicate_id(&mut self, node: usize) -> Result<(), String> {
        if !self.is_undisturbed(node) {
            return Ok(());
        }
        self.note(format!("an empty machine has the id of node {node}"));
        let cluster = &self.stage.cluster;
        let twin = cluster.start_clone(node, self.options_of_clone(node), SECOND_DISK);
        cluster.wipe_machine(twin);
        self.stage.begin_lull();
        self.supervise(twin, 8)?;
        cluster.crash(node, CrashKind::Kill);
        self.supervise(twin, REBOOT_SECONDS)?;
        self.stage.end_lull();
        cluster.sim.crash(twin, CrashKind::Kill);
        cluster.forget_refusals_of(CLONE);
        cluster.restart(node);
        match cluster.starts_of(CLONE) {
            0 => Ok(()),
            _ => Err(format!("ADMITTED: a duplicate has replaced node {node} during its reboot")),
        }
    }

    /// A node starts without its disks and its network, and bootstraps a cluster of its own.
    pub(super) fn second_cluster(&mut self, node: usize) -> Result<(), String> {
        if !self.is_undisturbed(node) {
            return Ok(());
        }
        self.note(format!("node {node} bootstraps a second cluster"));
        let cluster = &self.stage.cluster;
        let (id, starts, disks) = (cluster.id(), cluster.starts_of(node), cluster.disks(node));
        cluster.crash(node, CrashKind::Kill);
        let own: Vec<DiskImage> = disks.iter().map(|it| it.after(CrashKind::Kill, 0)).collect();
        cluster.wipe(node);
        cluster.isolate(node);
        self.settings.borrow_mut().alone = Some(node);
        cluster.restart(node);
        cluster.sim.run_until(|_| cluster.starts_of(node) > starts, LIMIT);
        cluster.sim.heal_all();
        let is_reported = (0..10).any(|_| {
            cluster.sim.run_for(Duration::from_secs(1));
            let mut others = self.nodes().into_iter().filter(|other| *other != node);
            others
                .all(|it| self.http_at(it, "GET", "/health".to_owned()).contains("second_cluster"))
        });
        cluster.crash(node, CrashKind::Kill);
        self.settings.borrow_mut().alone = None;
        disks.iter().zip(&own).for_each(|(disk, image)| disk.replace(image));
        cluster.forget_clusters_other_than(&id);
        cluster.restart(node);
        match is_reported {
            true => Ok(()),
            false => Err(format!("UNTRUE: the second cluster of node {node} is not reported")),
        }
    }

    /// Restarts a machine whenever it has exited, for so many seconds.
    pub(super) fn supervise(&self, machine: NodeId, seconds: u32) -> Result<(), String> {
        (0..seconds).try_for_each(|_| {
            if !self.stage.cluster.sim.is_running(machine) {
                self.stage.cluster.sim.restart(machine);
            }
            self.stage.run_for(1_000, 1_000)
        })
    }

    /// Whether a node is one of at least three members that all serve, without a fault or a decommission.
    fn is_undisturbed(&self, node: usize) -> bool {
        let nodes = self.nodes();
        let is_ready = |it: &usize| {
            self.http_at(*it, "GET", "/health/ready".to_owned()).starts_with("HTTP/1.1 200")
        };
        nodes.len() >= 3
            && self.healthy() == nodes
            && self.ledger.borrow().recovering.is_none()
            && nodes.iter().all(is_ready)
            && !self.http_at(node, "GET", "/cluster/status".to_owned()).contains(r#""leaving":{"#)
            && self.view().is_some_and(|view| {
                view.voters.len() >= 3 && nodes.iter().all(|it| view.members.contains(it))
            })
    }

    /// The options of another machine that runs as `node`.
    pub(super) fn options_of_clone(&self, node: usize) -> Options {
        let mut options = self.settings.borrow().of(node);
        if !self.settings.borrow().is_listed(node) {
            options.cluster.as_mut().expect("a cluster").peers[0].host = "clone".to_owned();
            options.advertised_addr = Some("clone".to_owned());
        }
        options
    }
}
