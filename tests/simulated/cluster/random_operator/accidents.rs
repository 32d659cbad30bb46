//! The accidents in which a node loses its state, or is lost itself.
//!
//! They happen under load and during any other fault. The harness only skips those that Raft cannot
//! survive: a second one before the cluster has made up for the first, and one that leaves a
//! partition or the metadata without a majority that has its records.

use rt::sim::{CrashKind, DiskImage};

use super::commands::{Placed, View};
use super::corruption::used_length;
use super::kinds::Kind;
use super::{Operator, OTHER, SECOND_DISK};
use crate::cluster::ground::CLONE;

impl Operator {
    /// A view of the cluster, if each partition on a node has and keeps at least `voters` voters.
    /// The records of the other topic do not matter.
    pub(super) fn can_lose(&mut self, node: usize, voters: usize) -> Option<View> {
        let view = self.view()?;
        self.note_recovery(&view);
        let ledger = self.ledger.borrow();
        let has_copies = |it: &Placed| {
            let is_corrupt = |other: &usize| ledger.is_corrupt(&self.stage.cluster.sim, *other, it);
            let count = match &it.target {
                // Only the replicas in sync are known to vote.
                Some(target) => target.len().min(it.in_sync.len()),
                None => it.replicas.len(),
            };
            let corrupt = it.replicas.iter().filter(|other| **other != node && is_corrupt(other));
            let corrupt = corrupt.count();
            count >= voters && (corrupt == 0 || 2 * (corrupt + 1) < count)
        };
        let mut on_it = view.partitions.iter().filter(|it| it.replicas.contains(&node));
        let can_lose = ledger.recovering.is_none()
            && view.voters.len() >= 3
            && on_it.all(|it| it.topic == OTHER || has_copies(it));
        can_lose.then_some(view)
    }

    /// The next accident may happen once the node of the last one has a vote again, or has left.
    pub(super) fn note_recovery(&mut self, view: &View) {
        let Some(node) = self.ledger.borrow().recovering else { return };
        let mut on_it = view.partitions.iter().filter(|it| it.replicas.contains(&node));
        let has_recovered = match self.stage.cluster.is_dead(node) {
            true => !view.members.contains(&node),
            false => {
                self.lost.is_none()
                    && self.healthy().len() + 1 == self.nodes().len()
                    && self.stage.cluster.is_running(node)
                    && view.voters.len() >= self.nodes().len().min(5).saturating_sub(1) | 1
                    && on_it.all(|it| it.target.is_none() && it.in_sync.contains(&node))
            }
        };
        if has_recovered {
            self.note(format!("the cluster has recovered from the loss of node {node}"));
            self.ledger.borrow_mut().recovering = None;
        }
    }

    pub(super) fn begin_recovery(&self, node: usize, accident: &str) {
        self.note(format!("node {node} {accident}"));
        let mut ledger = self.ledger.borrow_mut();
        ledger.recovering = Some(node);
        ledger.losses += 1;
    }

    /// The faults go on before the disk is replaced, by the cluster or by the operator.
    pub(super) fn lose_disk(&mut self, node: usize) {
        if self.can_lose(node, 2).is_some() {
            self.begin_recovery(node, "loses its disks");
            self.lost =
                Some((node, self.stage.cluster.starts_of(node), self.stage.below(0, 1) == 0));
            self.stage.cluster.wipe(node);
        }
    }

    /// A node never returns. The operator decommissions it.
    pub(super) fn lose_node(&mut self, node: usize) {
        let others = self.nodes().len() - 1;
        let has_space = |view: &View| {
            let mut on_it = view.partitions.iter().filter(|it| it.replicas.contains(&node));
            others >= 3 && on_it.all(|it| it.target.is_none() && it.replicas.len() <= others)
        };
        if self.can_lose(node, 3).is_some_and(|view| has_space(&view)) {
            self.begin_recovery(node, "is dead for good");
            self.stage.cluster.destroy(node);
        }
    }

    /// A node starts before one of its disks is mounted, and is restarted with it a little later.
    pub(super) fn start_unmounted(&mut self, node: usize) -> Result<(), String> {
        let is_second = self.settings.borrow().has_second_disk;
        if !is_second && self.can_lose(node, 2).is_none() {
            return Ok(());
        }
        self.follow_advice()?;
        let cluster = &self.stage.cluster;
        // A new node cannot know that a disk is missing. It would use the mount point, and the mount would hide its files.
        if is_second && cluster.disk(node).file_len("/data/layout").is_none() {
            return Ok(());
        }
        self.note(format!("node {node} starts without a disk"));
        cluster.crash(node, CrashKind::Kill);
        let second = || cluster.sim.disk_at(cluster.node(node), SECOND_DISK);
        let directories = || {
            let layout = cluster.disk(node).read_file("/data/layout")?;
            Some(wal::layout::Layout::parse(&layout).ok()?.directories)
        };
        let known_directories = directories();
        let first = (!is_second).then(|| cluster.wipe(node));
        self.ledger.borrow_mut().unmounted = (!is_second).then_some(node);
        is_second.then(|| second().set_mounted(false));
        cluster.restart(node);
        self.stage.run_for(500, 6_000)?;
        cluster.crash(node, CrashKind::Kill);
        // After an interrupted first start, the node has taken the mount point for its new directory.
        // The operator copies those files to the disk, since the mount would hide them.
        if is_second && (known_directories, directories()) == (Some(1), Some(2)) {
            second().replace(&cluster.disk(node).after(CrashKind::Kill, 0));
        }
        match first {
            Some(image) => cluster.replace_disk(node, &image),
            None => second().set_mounted(true),
        }
        self.ledger.borrow_mut().unmounted = None;
        // The operator knows better than the advice of a node that lacks a disk.
        cluster.forget_refusals_of(node);
        cluster.restart(node);
        Ok(())
    }

    /// A copy of a running node starts on another machine for a few seconds. If it could not reach
    /// the original, it would look like that node after a move.
    pub(super) fn clone_node(&mut self, node: usize) -> Result<(), String> {
        let is_of_disk =
            |kind: &Kind| matches!(kind, Kind::SlowDisk | Kind::HangingDisk | Kind::FullDisk);
        let is_eligible = self.healthy().contains(&node)
            && self.impaired.values().all(is_of_disk)
            && self.view().is_some_and(|view| {
                let is_in_sync = |it: &Placed| it.target.is_none() && it.in_sync.contains(&node);
                self.stage.nodes > 1 && view.partitions.iter().any(is_in_sync)
            })
            && self.http_at(node, "GET", "/health/ready".to_owned()).starts_with("HTTP/1.1 200");
        if !is_eligible {
            return Ok(());
        }
        self.note(format!("node {node} is cloned"));
        let cluster = &self.stage.cluster;
        let clone = cluster.start_clone(node, self.options_of_clone(node), SECOND_DISK);
        self.stage.run_for(1_000, 4_000)?;
        if self.healthy() == self.nodes() && self.stage.below(0, 1) == 0 {
            self.note(format!("node {node} reboots while its clone keeps starting"));
            cluster.crash(node, CrashKind::Kill);
            self.supervise(clone, 4)?;
            cluster.restart(node);
        }
        cluster.sim.crash(clone, CrashKind::Kill);
        cluster.forget_refusals_of(CLONE);
        match cluster.starts_of(CLONE) {
            0 => Ok(()),
            _ => Err(format!("ADMITTED: a copy of the running node {node} serves clients")),
        }
    }

    /// A node is set back to a snapshot of its disks. The manual forbids it, but says that the others notice.
    pub(super) fn restore(&mut self, node: usize) -> Result<(), String> {
        if self.can_lose(node, 3).is_none() {
            return Ok(());
        }
        let disks = self.stage.cluster.disks(node);
        let copies: Vec<DiskImage> = disks.iter().map(|it| it.after(CrashKind::Kill, 0)).collect();
        self.stage.run_for(100, 3_000)?;
        if self.may_forget(node)? {
            self.begin_recovery(node, "is restored from a copy");
            let disks = self.stage.cluster.disks(node);
            disks.iter().zip(&copies).for_each(|(disk, copy)| disk.replace(copy));
            self.restart_forgetful(node)?;
        }
        Ok(())
    }

    /// A bit flips in the write-ahead log or in the metadata of a node.
    pub(super) fn corrupt_node(&mut self, node: usize) -> Result<(), String> {
        if self.can_lose(node, 3).is_none() || !self.may_forget(node)? {
            return Ok(());
        }
        let mut files = self.files_of(node);
        files.retain(|file| {
            file.starts_with("/data/meta") || file.extension().is_some_and(|it| it == "wal")
        });
        let Some(file) = self.pick(&files) else { return Ok(()) };
        let disk = self.disk_of(node, &file);
        let length = used_length(&disk.salvage_file(&file).unwrap_or_default());
        let position = self.stage.below(0, length.max(1) - 1);
        disk.flip_bits(&file, position, 1 << self.stage.below(0, 7));
        self.begin_recovery(node, &format!("has a flipped bit at {position} of {file:?}"));
        self.restart_forgetful(node)
    }

    /// Kills a node, and says whether all other replicas have got what it had. Only then can it
    /// forget entries unnoticed: it might otherwise elect a replica that lacks them.
    fn may_forget(&mut self, node: usize) -> Result<bool, String> {
        self.note(format!("node {node} is killed"));
        self.stage.cluster.crash(node, CrashKind::Kill);
        if self.healthy().len() + 1 < self.nodes().len() {
            return Ok(false);
        }
        self.stage.run_for(2_000, 2_000)?;
        let is_replicated = |it: &Placed| {
            let mut others = it.replicas.iter().filter(|other| **other != node);
            it.target.is_none() && others.all(|other| it.in_sync.contains(other))
        };
        Ok(self.can_lose(node, 3).is_some_and(|view| {
            let mut on_it = view.partitions.iter().filter(|it| it.replicas.contains(&node));
            on_it.all(|it| it.topic == OTHER || is_replicated(it))
        }))
    }

    /// The node needs a moment to find out what it has lost.
    fn restart_forgetful(&mut self, node: usize) -> Result<(), String> {
        self.stage.cluster.restart(node);
        self.stage.run_for(2_000, 2_000)?;
        self.follow_advice()
    }
}
