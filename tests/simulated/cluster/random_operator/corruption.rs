//! Flipped bits and bad sectors at any position of a partition's files, on running nodes too.
//!
//! The harness reads the disks to decide what is survivable. A minority of a partition's replicas
//! may be corrupt anywhere. More of them may be corrupt in closed segments, which take no replica
//! offline, as long as one replica is intact and has the affected segment's records.

use std::path::{Path, PathBuf};

use rt::sim::Disk;

use super::commands::Placed;
use super::deletions::{acknowledged_batches, holds, Flaw};
use super::kinds::Kind;
use super::{Operator, SECOND_DISK};
use crate::cluster::clients::TOPIC;

/// So long after its start, a node has scrubbed its segments and acted on the result.
const SCRUBBED_MS: u64 = 20_000;

/// The length of a file without its trailing zeros, which are preallocated space.
pub(super) fn used_length(bytes: &[u8]) -> u64 {
    let blocks = bytes.chunks(512).rposition(|block| *block != [0; 512][..block.len()]);
    blocks.map_or(0, |last| bytes.len().min((last + 1) * 512) as u64)
}

impl Operator {
    pub(super) fn corrupt(&mut self, kind: Kind) -> Result<(), String> {
        let Some(view) = self.view() else { return Ok(()) };
        self.note_recovery(&view);
        let of_topic: Vec<_> = view.partitions.iter().filter(|it| it.topic == TOPIC).collect();
        let Some(partition) = self.pick(&of_topic) else { return Ok(()) };
        let flaws = self.ledger.borrow().flaws.len();
        for _ in 0..self.stage.below(1, 2) {
            if let Some(node) = self.pick(&partition.replicas) {
                self.corrupt_replica(kind, partition, node);
            }
        }
        // Most faults end before the scrubber finds the corruption.
        let has_other_fault = partition.replicas.iter().any(|it| self.impaired.contains_key(it));
        if self.ledger.borrow().flaws.len() > flaws
            && has_other_fault
            && self.stage.below(0, 1) == 0
        {
            self.stage.run_for(2_000, 2_000)?;
            self.stage.begin_lull();
            self.stage.run_for(SCRUBBED_MS, SCRUBBED_MS)?;
            self.stage.end_lull();
        }
        Ok(())
    }

    fn corrupt_replica(&self, kind: Kind, partition: &Placed, node: usize) {
        let mut files = self.files_of(node);
        // A kept WAL file also has the records of other partitions.
        files.retain(|file| partition.has_file(file) && file.extension() != Some("kept".as_ref()));
        let is_segment = |file: &PathBuf| file.extension().is_some_and(|it| it == "log");
        let active = files.iter().rfind(|file| is_segment(file)).cloned();
        if self.stage.below(0, 2) > 0 {
            files.retain(is_segment);
        }
        let Some(file) = self.pick(&files) else { return };
        let disk = self.disk_of(node, &file);
        let bytes = disk.salvage_file(&file).unwrap_or_default();
        let has_holes = disk.file_len(file.with_extension("holes").join("table")).is_some();
        if has_holes && kind == Kind::FlippedBit && self.flip_kept(partition, node).is_some() {
            return self.restart_at_times(node);
        }
        let closed = (is_segment(&file) && !has_holes && Some(&file) != active.as_ref())
            .then_some(&bytes[..]);
        if used_length(&bytes) == 0 || !self.can_corrupt(partition, node, closed) {
            return;
        }
        let position = self.stage.below(0, used_length(&bytes) - 1);
        let flipped = (kind == Kind::FlippedBit).then(|| {
            let mask = 1 << self.stage.below(0, 7);
            disk.flip_bits(&file, position, mask);
            bytes[position as usize] ^ mask
        });
        if flipped.is_none() {
            disk.spoil_sectors(&file, position, 1);
        }
        self.note(format!("{kind:?} on node {node} at {position} of {file:?}"));
        self.ledger.borrow_mut().flaws.push(Flaw { node, file, position, flipped });
        self.restart_at_times(node);
    }

    /// Flips a bit of a partition's own bytes in a kept file that the WAL has retired.
    fn flip_kept(&self, partition: &Placed, node: usize) -> Option<()> {
        let read = |file: &PathBuf| self.disk_of(node, file).salvage_file(file);
        let (mut links, in_wal): (Vec<_>, Vec<_>) = (self.files_of(node).into_iter())
            .filter(|file| file.extension() == Some("kept".as_ref()))
            .partition(|file| file.parent().and_then(Path::extension) == Some("holes".as_ref()));
        let in_wal: Vec<_> = in_wal.iter().map(read).collect();
        links.retain(|link| partition.has_file(link) && !in_wal.contains(&read(link)));
        let link = self.pick(&links).filter(|_| self.can_corrupt(partition, node, None))?;
        // The name gives the span's start and its record in the table, which begins with an extent.
        let name = link.file_stem()?.to_str()?;
        let field = |at: usize| name.split('-').nth(at)?.parse::<u64>().ok();
        let table = read(&link.with_file_name("table"))?;
        let mut extent = wal::Fields::new(table.get(field(3)? as usize..)?);
        let (start, length) = (u64::from(extent.u32().ok()?), u64::from(extent.u32().ok()?));
        let skipped = self.stage.below(0, length.checked_sub(1)?);
        let mask = 1 << self.stage.below(0, 7);
        let byte = read(&link)?.get((start + skipped) as usize)? ^ mask;
        // Filling copies the flaw to the segment, where a zero would look like the hole.
        let segment = link.parent().filter(|_| byte != 0)?.with_extension("log");
        self.disk_of(node, &link).flip_bits(&link, start + skipped, mask);
        self.note(format!("FlippedBit on node {node} at {} of {link:?}", start + skipped));
        let mut ledger = self.ledger.borrow_mut();
        ledger.kept_flaws += 1;
        for (file, start) in [(segment, field(0)?), (link.clone(), start)] {
            ledger.flaws.push(Flaw { node, file, position: start + skipped, flipped: Some(byte) });
        }
        Some(())
    }

    /// A restart empties the cache, makes the scrubber start over, and makes the node forget that
    /// it has just re-replicated the partition after a loss.
    fn restart_at_times(&self, node: usize) {
        if self.ledger.borrow().losses > 0 || self.stage.below(0, 1) == 0 {
            self.stage.cluster.crash(node, self.stage.kind());
            self.stage.cluster.restart(node);
        }
    }

    /// `closed` has the bytes of the file if that is a closed segment.
    fn can_corrupt(&self, partition: &Placed, node: usize, closed: Option<&[u8]>) -> bool {
        let (ledger, sim) = (self.ledger.borrow(), &self.stage.cluster.sim);
        // A node re-replicates a partition only once in ten minutes. A reassignment trusts the
        // copy that it has just made, and has an unknown number of voters.
        let is_repeated =
            ledger.flaws.iter().any(|it| it.node == node && partition.has_file(&it.file));
        if is_repeated || ledger.recovering == Some(node) || partition.target.is_some() {
            return false;
        }
        let others = || partition.replicas.iter().copied().filter(|other| *other != node);
        let is_lost = |other: usize| ledger.recovering == Some(other);
        let intact: Vec<usize> = others()
            .filter(|it| !is_lost(*it) && !ledger.is_corrupt(sim, *it, partition))
            .collect();
        let count = partition.replicas.len();
        if 2 * intact.len() > count || (count, intact.len()) == (2, 1) {
            return true;
        }
        let all_run = !others().any(is_lost)
            && ledger
                .flaws
                .iter()
                .all(|it| !partition.has_file(&it.file) || it.is_in_closed_segment(sim));
        let batches = closed.map(|it| acknowledged_batches(it, &self.stage.history.borrow()));
        let has_records = |other: &usize| {
            batches.iter().flatten().all(|batch| holds(sim, *other, "log", &batch.1))
        };
        all_run && closed.is_some() && intact.iter().any(has_records)
    }

    pub(super) fn files_of(&self, node: usize) -> Vec<PathBuf> {
        self.stage.cluster.disks(node).iter().flat_map(Disk::files).collect()
    }

    pub(super) fn disk_of(&self, node: usize, file: &Path) -> Disk<'_> {
        self.stage.cluster.disks(node).swap_remove(usize::from(file.starts_with(SECOND_DISK)))
    }
}
