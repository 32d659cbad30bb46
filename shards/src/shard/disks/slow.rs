//! Detects a slow or hanging disk from the file operations in flight. Each shard watches its own.
//!
//! A node with such a disk transfers its leaderships to healthy nodes, and gets none back until the disk has
//! recovered. It stays a follower. Nothing is written for the detection, so an idle disk is judged at its next use.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use metadata::NodeId;
use rt::{Mutation, ShardId};
use wal::{HeldBack, Pressure};

use crate::shard::broker::absolute;
use crate::shard::Broker;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// An operation is late if it was pending in this many earlier samples. The urgent limit applies
/// while producers wait for a disk.
const LATE_SAMPLES_URGENT: u64 = 1;
const LATE_SAMPLES: u64 = 5;
/// A late sample adds two points, and any other removes one. So a disk is slow after two seconds of late samples,
/// or later if more than a third of them are late.
const SLOW_SCORE: u32 = 40;
/// A slow disk has recovered after this many consecutive samples that are not late.
const RECOVERY_SAMPLES: u32 = 100;

/// The slow disks of the cluster, as one shard knows them.
#[derive(Default)]
pub(crate) struct SlowDisks {
    /// The data directory that each shard of this node has found slow.
    own: RefCell<BTreeMap<ShardId, String>>,
    nodes: RefCell<BTreeSet<NodeId>>,
}

impl SlowDisks {
    /// A data directory of this node whose disk is slow.
    pub fn own(&self) -> Option<String> {
        self.own.borrow().values().next().cloned()
    }

    /// Whether a node, which may be this one, has a slow disk.
    pub fn includes(&self, node: NodeId) -> bool {
        self.nodes.borrow().contains(&node)
    }

    pub fn note(&self, node: NodeId, is_slow: bool) {
        match is_slow {
            true => self.nodes.borrow_mut().insert(node),
            false => self.nodes.borrow_mut().remove(&node),
        };
    }

    fn note_own(&self, node: NodeId, shard: ShardId, directory: Option<String>) {
        let mut own = self.own.borrow_mut();
        match directory {
            Some(directory) => own.insert(shard, directory),
            None => own.remove(&shard),
        };
        self.note(node, !own.is_empty());
    }
}

#[derive(Default)]
struct Verdict {
    score: u32,
    is_slow: bool,
}

impl Verdict {
    /// Returns whether the verdict has changed.
    fn count(&mut self, is_late: bool) -> bool {
        self.score = if is_late { self.score + 2 } else { self.score.saturating_sub(1) };
        let is_slow = if self.is_slow { self.score > 0 } else { self.score >= SLOW_SCORE };
        if is_slow && is_late {
            self.score = RECOVERY_SAMPLES;
        }
        std::mem::replace(&mut self.is_slow, is_slow) != is_slow
    }
}

/// Runs for as long as the shard lives.
pub(crate) async fn watch(broker: Broker) {
    let (shard, mut verdict) = (broker.shard(), Verdict::default());
    loop {
        if verdict.score == 0 {
            shard.pending_io().activity().await;
        }
        shard.sleep(SAMPLE_INTERVAL).await;
        let late_samples = if producers_wait(&broker) { LATE_SAMPLES_URGENT } else { LATE_SAMPLES };
        let late = shard.pending_io().sample().filter(|(_, samples)| *samples >= late_samples);
        let late = late.filter(|_| !shard.broken(Mutation::IgnoreSlowDisk));
        if verdict.count(late.is_some()) {
            announce(&broker, late.map(|(path, _)| directory_of(&broker, &path))).await;
        }
    }
}

/// Whether a write of the log or of a staged batch is overdue, or the log rejects records until segments are written.
fn producers_wait(broker: &Broker) -> bool {
    let logs = broker.partition_table().storage().context();
    broker.wal().stats().in_flight.max(logs.staged_in_flight()) >= Some(SAMPLE_INTERVAL)
        || broker.wal().pressure() == Pressure::Refusing
        || logs.held_back() != HeldBack::Nobody
}

fn directory_of(broker: &Broker, file: &Path) -> String {
    let directories = broker.data_folders().map(|it| it.path()).filter(|it| file.starts_with(it));
    absolute(directories.max_by_key(|it| it.as_os_str().len()).unwrap_or(file))
}

async fn announce(broker: &Broker, directory: Option<String>) {
    let (shard, disks) = (broker.shard().id(), broker.nodes().slow_disks());
    let before = disks.own();
    let note = move |broker: Broker| {
        broker.nodes().slow_disks().note_own(broker.node_id(), shard, directory.clone());
        std::future::ready(())
    };
    broker.call_all(note).await;
    match (before, disks.own()) {
        (None, Some(directory)) => tracing::error!(
            "the disk of {directory} is slow or does not respond: other nodes lead this node's partitions where \
             they can; check the disk with `iostat -x 1` and `dmesg`"
        ),
        (Some(directory), None) => tracing::info!("the disk of {directory} responds in time again"),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The samples at which the verdict changes.
    fn changes(is_late: impl Fn(u32) -> bool) -> Vec<u32> {
        let mut verdict = Verdict::default();
        (1..1_000).filter(|sample| verdict.count(is_late(*sample))).collect()
    }

    #[test]
    fn only_lasting_delays_make_a_disk_slow() {
        assert_eq!(changes(|sample| sample <= 50), [20, 150], "it hangs for five seconds");
        assert_eq!(changes(|sample| sample % 6 != 0), [26], "each write takes 0.6 s");
        assert_eq!(changes(|sample| sample % 50 < 15), [0; 0], "it stalls for 1.5 s of every 5");
        assert_eq!(changes(|sample| sample <= 20 || sample % 90 == 0), [20], "it does not flap");
    }
}
