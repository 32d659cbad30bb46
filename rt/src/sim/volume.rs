//! The disks of a simulated node: where each is mounted, and whether it responds.
//!
//! Disk 0 holds every path that no other disk is mounted at. A mount point is reached by its path,
//! not by opening subdirectories from above it, and renames and links between disks fail with
//! EXDEV. Each disk has its own capacity, latencies, errors and [`DiskState`]. They outlast a crash
//! of the node, which hits all its disks. `disk` describes the contents.

use std::path::{Path, PathBuf};

use super::disk::Disk;
use super::state::{Event, Node, State};
use super::{DiskFaults, ModelledDevice};

/// Whether a disk responds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskState {
    Working,
    /// Writes, syncs and directory changes wait until the state changes, as after `fsfreeze`.
    WritesHang,
    /// Every operation waits until the state changes.
    Hangs,
    /// Every operation fails with EIO.
    Failed,
}

pub(super) struct Volume {
    pub(super) disk: Disk,
    pub(super) faults: DiskFaults,
    pub(super) mount_point: PathBuf,
    pub(super) is_mounted: bool,
    pub(super) state: DiskState,
    /// The completions of the operations that hang, oldest first.
    pub(super) held: Vec<Event>,
    pub(super) iops_max: u64,
    pub(super) modelled: Option<ModelledDevice>,
    /// The latest period with writes or syncs, and their number.
    period: (u64, u64),
}

impl Volume {
    pub(super) fn new(mount_point: &Path, capacity_bytes: u64, faults: DiskFaults) -> Volume {
        Volume {
            disk: Disk::new(capacity_bytes),
            faults,
            mount_point: mount_point.to_owned(),
            is_mounted: true,
            state: DiskState::Working,
            held: Vec::new(),
            iops_max: u64::MAX,
            modelled: None,
            period: (0, 0),
        }
    }

    /// When a write or sync may begin. As in Linux, each tenth of a second has its share of the limit.
    pub(super) fn admit(&mut self, now: u64) -> u64 {
        const PERIOD_NS: u64 = 100_000_000;
        let (period, used) = self.period.max((now / PERIOD_NS, 0));
        self.period = if used < self.iops_max / 10 { (period, used + 1) } else { (period + 1, 1) };
        now.max(self.period.0 * PERIOD_NS)
    }
}

/// One disk of one node.
#[derive(Clone, Copy)]
pub(super) struct Device {
    pub(super) node: usize,
    pub(super) number: usize,
}

impl Node {
    /// The number of the disk that holds a path.
    pub(super) fn volume_of(&self, path: &Path) -> usize {
        let holds = |it: &Volume| it.is_mounted && path.starts_with(&it.mount_point);
        self.volumes.iter().rposition(holds).unwrap_or(0)
    }
}

impl State {
    pub(super) fn volume(&mut self, device: Device) -> &mut Volume {
        &mut self.nodes[device.node].volumes[device.number]
    }

    /// Completes an operation at `time`, or as soon afterwards as the disk responds.
    pub(super) fn complete_at(
        &mut self,
        time: u64,
        (device, is_change): (Device, bool),
        completion: Event,
    ) {
        self.at(time, completion.owner, move |state, now| {
            let volume = state.volume(device);
            let hangs = volume.state == DiskState::Hangs
                || (volume.state == DiskState::WritesHang && is_change);
            if !hangs {
                return (completion.act)(state, now);
            }
            let owner = completion.owner;
            let again = move |state: &mut State, now| {
                state.complete_at(now, (device, is_change), completion);
            };
            volume.held.push(Event { owner, act: Box::new(again) });
        });
    }

    pub(super) fn set_disk_state(&mut self, device: Device, new: DiskState, now: u64) {
        self.volume(device).state = new;
        for Event { owner, act } in std::mem::take(&mut self.volume(device).held) {
            self.at(now, owner, act);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::rc::Rc;
    use std::time::Duration;

    use super::DiskState;
    use crate::sim::{CrashKind, NodeId, SimOptions, Simulation};
    use crate::{os_code, FileOptions};

    const SECOND: Duration = Duration::from_secs(1);

    /// The results of a node that replaces a file on each of two disks every 100 ms.
    type Results = Rc<RefCell<[Vec<Option<i32>>; 2]>>;

    fn writers() -> (Simulation, NodeId, Results) {
        let (sim, results) = (Simulation::new(1, SimOptions::default()), Results::default());
        let seen = results.clone();
        let node = sim.add_node("a", 2, move |shard| {
            let (seen, disk) = (seen.clone(), usize::from(shard.id().0));
            async move {
                let dir = shard.create_dir(["/first", "/second/data"][disk]).await.unwrap();
                loop {
                    let error = dir.replace("f.log", b"bytes").await.err();
                    seen.borrow_mut()[disk].push(error.as_ref().and_then(os_code));
                    shard.sleep(SECOND / 10).await;
                }
            }
        });
        sim.disk_at(node, "/second");
        (sim, node, results)
    }

    #[test]
    fn a_second_disk_fails_by_itself() {
        let (sim, node, results) = writers();
        let second = sim.disk_at(node, "/second");
        let last = || {
            sim.run_for(SECOND);
            results.take();
            sim.run_for(SECOND);
            results.take().map(|mut it| it.pop())
        };
        assert_eq!(last(), [Some(None), Some(None)]);
        for (state, result) in [
            (DiskState::WritesHang, None),
            (DiskState::Hangs, None),
            (DiskState::Working, Some(None)),
            (DiskState::Failed, Some(Some(libc::EIO))),
        ] {
            second.set_state(state);
            assert_eq!(last(), [Some(None), result], "{state:?}");
        }
        second.set_state(DiskState::Working);
        second.set_capacity(0);
        assert_eq!(last(), [Some(None), Some(Some(libc::ENOSPC))]);
        assert_eq!(sim.disk(node).file_len("/second/data/f.log"), None);
        sim.crash(node, CrashKind::Kill);
        second.set_mounted(false);
        sim.restart(node);
        assert_eq!(last(), [Some(None), Some(None)]);
        assert_eq!(sim.disk(node).file_len("/second/data/f.log"), Some(5));
    }

    #[test]
    fn a_bad_sector_fails_reads_until_it_is_written() {
        let sim = Simulation::new(1, SimOptions::default());
        let node = sim.add_node("a", 1, |shard| async move {
            let dir = shard.open_dir("/").await.unwrap();
            let file = dir.open_file("f.log", FileOptions::READ_WRITE_DIRECT).await.unwrap();
            assert_eq!(file.read_at(0, 4096).await.unwrap().len(), 4096);
            assert_eq!(os_code(&file.read_at(0, 4097).await.unwrap_err()), Some(libc::EIO));
            let mut block = shard.buffer(4096);
            block.resize_zeroed(4096);
            file.write_at(block, 4096).await.unwrap();
            assert_eq!(file.read_at(0, 8192).await.unwrap().len(), 8192);
            file.set_len(8000).await.unwrap();
            dir.unlink("f.log").await.unwrap();
        });
        let (disk, removed) = (sim.disk(node), Rc::new(RefCell::new(Vec::new())));
        assert!(disk.write_file("/f.log", &[7; 8192]) && disk.spoil_sectors("/f.log", 4100, 1));
        assert_eq!(disk.salvage_file("/f.log").unwrap()[4607..4609], [0, 7]);
        let seen = removed.clone();
        sim.watch_removals("log", move |_, removals| {
            seen.borrow_mut().extend(removals.iter().map(|it| it.bytes.len()));
        });
        assert!(sim.run_until(|sim| !sim.is_running(node), SECOND));
        assert_eq!(removed.take(), [192, 8000]);
    }
}
