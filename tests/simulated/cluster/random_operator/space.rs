//! Drills beside the bystander in which housekeeping must keep up, and space must come back.
//!
//! The disks are slow, so that the simulator has few bytes to move.

use std::path::{Path, PathBuf};
use std::time::Duration;

use net::builder::BatchBuilder;
use rt::sim::{DeviceModel, DiskFaults};

use super::bystander::{Neighbourhood, SECOND, VICTIM};
use super::returned::{self, in_use};
use crate::cluster::client::{produce_request, ClusterClient};

/// The changelog gets 0.8 MB/s. Writing and compacting that takes two thirds of the disk's time.
const CHANGELOG_DISK_BYTES_PER_SECOND: u64 = 4_000_000;
const CHANGELOG_PARTITIONS: usize = 4;
/// For each partition: the active segment, and three that wait for compaction or are its copy.
const CHANGELOG_SPACE_BYTES: u64 = CHANGELOG_PARTITIONS as u64 * (4 << 20);
/// More than a shard frees at once, and each large enough to be freed in steps.
const MOVED_SEGMENTS: usize = 12;

impl Neighbourhood {
    /// A topic with few keys gets three times as many bytes as the disk has space for.
    pub(super) fn changelog(&self) -> Result<(), String> {
        let configs = [("cleanup.policy", "compact"), ("segment.bytes", "1048576")];
        self.create("changelog", CHANGELOG_PARTITIONS as i32, &[1], &configs);
        let (disk, before) = (self.cluster.disk(1), self.cluster.disk(1).space());
        // The WAL has not reached its budget yet, and is not what is checked.
        let space = CHANGELOG_SPACE_BYTES + self.wal_growth_bytes(1);
        disk.set_capacity(before.total_bytes - before.available_bytes + space);
        disk.set_model(disk_with(CHANGELOG_DISK_BYTES_PER_SECOND));
        self.add_client(async |client| {
            let value = [b'x'; 10_000];
            let keyed = |batch: BatchBuilder, key| batch.record(1, Some(&[key]), Some(&value));
            let records = (0..8).fold(BatchBuilder::new(), keyed).build().expect("a batch").bytes;
            for partition in (0..CHANGELOG_PARTITIONS).cycle() {
                let due = client.shard.now() + SECOND / 10;
                let request = produce_request("changelog", partition, records.clone());
                match requests::produced(&client.call(1, &request, 9).await).0 {
                    0 => client.shard.sleep_until(due).await,
                    code => return Err(format!("OVERGROWN: a changelog gets error {code}")),
                }
            }
            Ok(())
        });
        self.watch(70 * SECOND, || match disk.space().available_bytes {
            bytes if bytes >= 1 << 20 => Ok(()),
            bytes => Err(format!("OVERGROWN: compaction leaves {bytes} of {space} bytes free")),
        })?;
        disk.set_capacity(before.total_bytes);
        disk.set_model(DeviceModel::DATACENTRE_NVME);
        Ok(())
    }

    /// A node starts on a slow disk, which becomes fast while its load stays the same.
    pub(super) fn recovered_disk(&self) -> Result<(), String> {
        self.create("steady", 1, &[VICTIM as i32], &[]);
        self.cluster.stop(VICTIM);
        self.cluster.disk(VICTIM).set_model(disk_with(700_000));
        self.cluster.revive(VICTIM);
        self.add_steady_producer(VICTIM, "steady", 32_000);
        self.run_for(25 * SECOND)?;
        self.note(in_use(&self.cluster, VICTIM, &["chronik_io_saturated"]).join(", "));
        self.cluster.disk(VICTIM).set_model(DeviceModel::DATACENTRE_NVME);
        for _ in 0..12 {
            self.run_for(5 * SECOND)?;
            if in_use(&self.cluster, VICTIM, &["chronik_io_saturated"]).is_empty() {
                return Ok(());
            }
        }
        Err("HELD: a disk that has been fast for a minute counts as saturated".to_owned())
    }

    /// A node restarts while it deletes a replica that was moved away, and after a snapshot of the metadata.
    pub(super) fn moved_replica(&self) -> Result<(), String> {
        self.create("moved", 1, &[VICTIM as i32], &[("segment.bytes", "2300000")]);
        self.fill(VICTIM, "moved", 3 * MOVED_SEGMENTS + 1, 720_000);
        self.run_for(10 * SECOND)?;
        // Without commits, a node frees the files at once.
        self.create("busy", 1, &[VICTIM as i32], &[]);
        self.add_steady_producer(VICTIM, "busy", 100);
        let (directory, disk) = (self.directory("moved"), self.cluster.disk(VICTIM));
        let files = self.stored(VICTIM, &directory).len();
        disk.set_model(disk_with(20_000_000));
        disk.set_faults(DiskFaults { slow_by_ns: 50_000_000, ..DiskFaults::default() });
        self.cluster.ask(async |client| client.assign(1, "moved", 0, &[2]).await);
        for _ in 0..600 {
            if self.stored(VICTIM, &directory).len() == files {
                self.run_for(SECOND / 20)?;
            }
        }
        self.cluster.ask(async |client| change_metadata(&client).await);
        self.run_for(Duration::from_millis(self.cluster.sim.random() % 1_000))?;
        match self.cluster.sim.random() % 3 {
            0 => self.cluster.crash(VICTIM, rt::sim::CrashKind::PowerCut),
            _ => self.cluster.stop(VICTIM),
        }
        self.note(format!("{} of {files} files are left", self.stored(VICTIM, &directory).len()));
        disk.set_faults(DiskFaults::default());
        disk.set_model(DeviceModel::DATACENTRE_NVME);
        self.cluster.revive(VICTIM);
        returned::await_none(&self.cluster, || returned::unowned(&self.cluster, &[VICTIM]))
    }

    fn wal_growth_bytes(&self, node: usize) -> u64 {
        let present: u64 = self.stored(node, Path::new("/data/wal")).iter().sum();
        self.wal_budget_bytes.saturating_sub(present)
    }

    /// Of a topic, on any node.
    pub(super) fn directory(&self, topic: &'static str) -> PathBuf {
        let request = requests::metadata(&[topic]);
        let response = self.cluster.ask(async move |client| client.call(1, &request, 12).await);
        format!("/data/topics/{}", response.topics[0].topic_id).into()
    }

    /// The lengths of the files below a directory.
    pub(super) fn stored(&self, node: usize, directory: &Path) -> Vec<u64> {
        let disk = self.cluster.disk(node);
        let files = disk.files().into_iter().filter(|file| file.starts_with(directory));
        files.filter_map(|file| disk.file_len(file)).collect()
    }
}

fn disk_with(bytes_per_second: u64) -> DeviceModel {
    DeviceModel { bytes_per_second, ..DeviceModel::VIRTUAL_DISK }
}

/// Enough changes for a snapshot.
async fn change_metadata(client: &ClusterClient) {
    for hours in 1..=3 {
        client.set(1, "moved", "segment.ms", &(hours * 3_600_000).to_string()).await;
    }
}
