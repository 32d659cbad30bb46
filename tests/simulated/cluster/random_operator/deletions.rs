//! Checks at every deletion of a segment that enough copies of its acknowledged records remain.
//!
//! The check reads the disks, and believes nothing that a broker says. Half of the partition's
//! replicas must keep each record: in a segment, in one that was set aside, or in the write-ahead
//! log. Copies that the harness itself has destroyed count, but at least one must be intact.

use std::cell::{Cell, RefCell};
use std::io::BufRead;
use std::path::PathBuf;
use std::rc::Rc;

use bytes::Bytes;
use net::batch::Batch;
use rt::sim::{Disk, NodeId, Removal, Simulation};

use super::commands::Placed;
use crate::cluster::faults::{Stage, PARTITIONS};
use crate::cluster::ground::STAGED_MIN_BYTES;
use crate::cluster::history::{stored, History};

/// The position of a batch's checksum, which covers everything after it.
const CRC_AT: usize = 17;

/// What the harness has done to the disks.
#[derive(Default)]
pub(super) struct Ledger {
    nodes: usize,
    pub flaws: Vec<Flaw>,
    /// The flipped bits in kept WAL files. Each has two entries in `flaws`.
    pub kept_flaws: u64,
    /// The node that has lost its state, until the cluster has made up for that.
    pub recovering: Option<usize>,
    /// The node whose only disk is not mounted, so that the check cannot see its copies.
    pub unmounted: Option<usize>,
    /// The lowest replication factor that each partition was ever given.
    pub replicas_min: [usize; PARTITIONS],
    pub losses: u64,
    /// Of segments with acknowledged records.
    pub deletions: Cell<u64>,
}

/// A flipped bit or a bad sector.
pub(super) struct Flaw {
    pub node: usize,
    pub file: PathBuf,
    pub position: u64,
    /// The value of the byte after the flip.
    pub flipped: Option<u8>,
}

impl Ledger {
    pub fn watch(stage: &Stage) -> Rc<RefCell<Ledger>> {
        let (nodes, history) = (stage.nodes, stage.history.clone());
        let replicas_min = [nodes.min(3); PARTITIONS];
        let ledger = Ledger { nodes, replicas_min, ..Ledger::default() };
        let ledger = Rc::new(RefCell::new(ledger));
        let known = ledger.clone();
        stage.cluster.sim.watch_removals("log", move |sim, removals| {
            let mut history = history.borrow_mut();
            let checked =
                removals.iter().try_for_each(|it| known.borrow().check(sim, &history, it));
            checked.unwrap_or_else(|what| history.violate(what));
        });
        ledger
    }

    fn check(&self, sim: &Simulation, history: &History, removal: &Removal) -> Result<(), String> {
        let remover = usize::from(removal.node.0) + 1;
        let batches = acknowledged_batches(&removal.bytes, history);
        self.deletions.set(self.deletions.get() + u64::from(!batches.is_empty()));
        // Logs have no gaps, so the last batch has the fewest copies.
        for (partition, batch) in [batches.first(), batches.last()].into_iter().flatten() {
            let has =
                |node: &usize| ["log", "kept", "wal"].iter().any(|it| holds(sim, *node, it, batch));
            let holders: Vec<usize> = (1..=self.nodes).filter(has).collect();
            let is_destroyed = |node: &usize| {
                [self.recovering, self.unmounted].contains(&Some(*node))
                    || self.flaws.iter().any(|it| it.node == *node && it.is_present(sim))
            };
            let others = (1..=self.nodes).filter(|it| *it != remover && !holders.contains(it));
            let copies = holders.len() + others.filter(is_destroyed).count();
            // The remover's own write-ahead log has lost its meaning for this replica.
            let is_stale = holders.contains(&remover) && !holds(sim, remover, "log", batch);
            let stale = usize::from(is_stale && self.is_last_file(sim, remover, removal));
            // The other one of two replicas suffices if the disk has no space for a second copy.
            let needed = self.replicas_min[*partition].div_ceil(2);
            if holders.len() == stale || copies - stale < needed {
                return Err(format!(
                    "UNPROVEN: node {remover} deletes {:?}, although only nodes {holders:?} have \
                     one of its acknowledged batches",
                    removal.path
                ));
            }
        }
        Ok(())
    }

    /// Whether a removal has left no file in its directory, and no successor on the node needs the
    /// write-ahead log: the replica is gone.
    fn is_last_file(&self, sim: &Simulation, node: usize, removal: &Removal) -> bool {
        let mut files = disks(sim, node).into_iter().flat_map(|disk| disk.files());
        // The directory of replaced files is named <topic>.<partition>.<replica>.
        let replaced = removal.path.to_str().and_then(|path| path.split_once("damaged/replaced/"));
        let home = replaced.map(|(_, name)| PathBuf::from_iter(name.split('.').take(2)));
        let is_successor = |file: &PathBuf| {
            home.as_ref().is_some_and(|home| file.ancestors().any(|path| path.ends_with(home)))
        };
        files.all(|file| file.parent() != removal.path.parent() && !is_successor(&file))
    }

    /// Whether the files of a replica have a flaw now.
    pub fn is_corrupt(&self, sim: &Simulation, node: usize, partition: &Placed) -> bool {
        let mut own =
            self.flaws.iter().filter(|it| it.node == node && partition.has_file(&it.file));
        own.any(|flaw| flaw.is_present(sim))
    }
}

impl Flaw {
    pub fn is_present(&self, sim: &Simulation) -> bool {
        disks(sim, self.node).iter().any(|disk| match self.flipped {
            Some(byte) => disk
                .salvage_file(&self.file)
                .is_some_and(|bytes| bytes.get(self.position as usize) == Some(&byte)),
            None => disk.file_len(&self.file).is_some() && disk.read_file(&self.file).is_none(),
        })
    }

    /// True if it is gone, too.
    pub fn is_in_closed_segment(&self, sim: &Simulation) -> bool {
        let is_segment = |file: &PathBuf| file.extension().is_some_and(|it| it == "log");
        let mut files = disks(sim, self.node).into_iter().flat_map(|disk| disk.files());
        let is_later = |file: PathBuf| {
            is_segment(&file) && file.parent() == self.file.parent() && file > self.file
        };
        !self.is_present(sim) || is_segment(&self.file) && files.any(is_later)
    }
}

/// Brokers are the first nodes of the simulation.
fn disks(sim: &Simulation, node: usize) -> Vec<Disk<'_>> {
    sim.disks(NodeId(node as u16 - 1))
}

/// The intact batches of a segment that were acknowledged, each with its partition. Staged batches
/// are left out: until a replica has flushed one, its two ends are in the write-ahead log.
pub(super) fn acknowledged_batches(segment: &[u8], history: &History) -> Vec<(usize, Bytes)> {
    let (mut rest, mut found) = (Bytes::copy_from_slice(segment), Vec::new());
    while let Ok(Batch { bytes, .. }) = Batch::split_from(&mut rest) {
        // The batches of other topics have other values.
        let Some(batch) = stored(bytes.clone()).ok().and_then(|mut it| it.pop()) else { continue };
        let Some(sent) = batch.records.first() else { continue };
        let written = &history.writers[sent.writer];
        let is_staged = bytes.len() >= STAGED_MIN_BYTES as usize;
        if !is_staged && written.acknowledged.get(&sent.number) == Some(&batch.base) {
            found.push((written.partition, bytes));
        }
    }
    found
}

/// Whether any file with this extension on a node contains a batch intact.
pub(super) fn holds(sim: &Simulation, node: usize, extension: &str, batch: &[u8]) -> bool {
    has_bytes(sim, node, extension, &batch[CRC_AT..])
}

pub(super) fn has_bytes(sim: &Simulation, node: usize, extension: &str, bytes: &[u8]) -> bool {
    disks(sim, node).iter().any(|disk| {
        let files = disk.files().into_iter();
        let mut files = files.filter(|file| file.extension().is_some_and(|it| it == extension));
        files.any(|file| contains(&disk.salvage_file(file).unwrap_or_default(), bytes))
    })
}

/// `skip_until` is fast without optimisation too.
fn contains(mut bytes: &[u8], wanted: &[u8]) -> bool {
    while bytes.skip_until(wanted[0]).is_ok() && !bytes.is_empty() {
        if bytes.starts_with(&wanted[1..]) {
            return true;
        }
    }
    false
}
