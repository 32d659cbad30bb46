//! Detects a slow or hanging disk from the file operations in flight. Each shard watches its own.
//!
//! A node with such a disk transfers its leaderships to healthy nodes, and gets none back until the disk has
//! recovered. It stays a follower. `probe` gives an idle disk an operation now and then.
//!
//! Load can saturate equal disks together, and then no node is a better leader. So nodes also compare their *delay
//! class*: 0 if operations are on time, else 1 + log2 of the samples for which one was pending lately. A disk that keeps
//! completing operations stays below the class of one that hangs.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use log::PartitionIdentity;
use metadata::NodeId;
use rt::{Mutation, ShardId};
use wal::{Backpressure, Pressure};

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
/// From this score on a disk has a delay class, so that it is known when an equal disk is declared slow.
const DELAYED_SCORE: u32 = SLOW_SCORE / 4;
/// The delay class covers the current period of this many samples, and the previous one.
const PERIOD_SAMPLES: u32 = 15;
/// A disk is much slower than another if its class is higher by this: its delays are over four times as long.
const MUCH_SLOWER_CLASSES: u8 = 3;
/// A disk of this class or a higher one has made no progress for more than three seconds.
const HANGING_CLASS: u8 = 6;
const BUSY_SAMPLES_MAX: u64 = (1 << (HANGING_CLASS - 1)) - 1;
/// How often work that waits for a disk checks whether that hangs.
const HANGING_CHECK: Duration = Duration::from_secs(1);

/// The slow disks of the cluster, as one shard knows them.
#[derive(Default)]
pub(crate) struct SlowDisks {
    /// The data directory that each shard of this node has found slow, and the shard's delay class.
    own: RefCell<BTreeMap<ShardId, (Option<String>, u8)>>,
    nodes: RefCell<BTreeSet<NodeId>>,
    delays: RefCell<BTreeMap<NodeId, u8>>,
    /// The data directories whose last probe has failed. Only shard 0 knows them.
    failing: RefCell<BTreeSet<PathBuf>>,
    /// The cordoned data directories that hold nothing. No client waits for their disks.
    vacant: RefCell<Vec<PathBuf>>,
}

impl SlowDisks {
    /// A data directory of this node whose disk is slow.
    pub(crate) fn own(&self) -> Option<String> {
        self.own.borrow().values().find_map(|(directory, _)| directory.clone())
    }

    /// Whether a node, which may be this one, has a slow disk.
    pub(crate) fn includes(&self, node: NodeId) -> bool {
        self.nodes.borrow().contains(&node)
    }

    pub(crate) fn hangs(&self, node: NodeId) -> bool {
        self.includes(node) && self.delay_of(node) >= HANGING_CLASS
    }

    pub(crate) fn delay_of(&self, node: NodeId) -> u8 {
        self.delays.borrow().get(&node).copied().unwrap_or(0)
    }

    /// Whether a slow node is much slower than most of the other replicas. Otherwise commits wait for a disk like its
    /// own, whichever replica leads. A disk that hangs gives way to any that is on time.
    pub(crate) fn stands_out(&self, node: NodeId, others: impl Iterator<Item = NodeId>) -> bool {
        let delay = self.delay_of(node);
        let is_faster =
            |other: u8| other == 0 || other.saturating_add(MUCH_SLOWER_CLASSES) <= delay;
        let others = Vec::from_iter(others.map(|it| self.delay_of(it)));
        let is_most = 2 * others.iter().filter(|it| is_faster(**it)).count() > others.len();
        self.includes(node) && (is_most || (delay >= HANGING_CLASS && others.contains(&0)))
    }

    /// Whether a node's disk hangs, so that even the slow disk of another is better.
    pub(crate) fn hangs_unlike(&self, node: NodeId, other: NodeId) -> bool {
        let much_slower = self.delay_of(other).saturating_add(MUCH_SLOWER_CLASSES);
        self.delay_of(node) >= much_slower.max(HANGING_CLASS)
    }

    /// Whether a node's disk is delayed, and that of another is not clearly worse.
    pub(crate) fn is_no_better(&self, node: NodeId, other: NodeId) -> bool {
        self.delay_of(node) >= self.delay_of(other).saturating_sub(1).max(1)
    }

    pub(crate) fn note(&self, node: NodeId, is_slow: bool, delay: u8) {
        self.delays.borrow_mut().insert(node, delay);
        match is_slow {
            true => self.nodes.borrow_mut().insert(node),
            false => self.nodes.borrow_mut().remove(&node),
        };
    }

    /// Returns whether that is a change.
    pub(super) fn note_failing(&self, directory: &Path, is_failing: bool) -> bool {
        match is_failing {
            true => self.failing.borrow_mut().insert(directory.to_owned()),
            false => self.failing.borrow_mut().remove(directory),
        }
    }

    pub(super) fn note_vacant(&self, directories: Vec<PathBuf>) {
        self.vacant.replace(directories);
    }

    /// A failed probe counts like an operation that is always late.
    fn failed_probe(&self) -> Option<(Rc<PathBuf>, u64)> {
        let (failing, vacant) = (self.failing.borrow(), self.vacant.borrow());
        let directory = failing.iter().find(|it| !vacant.contains(it))?;
        Some((Rc::new(directory.clone()), BUSY_SAMPLES_MAX))
    }

    fn note_own(&self, node: NodeId, shard: ShardId, found: (Option<String>, u8)) {
        self.own.borrow_mut().insert(shard, found);
        let delay = self.own.borrow().values().map(|(_, delay)| *delay).max();
        self.note(node, self.own().is_some(), delay.unwrap_or(0));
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

/// The longest delays of the previous and the current period, in samples.
#[derive(Default)]
struct Delays {
    longest: [u64; 2],
    samples: u32,
}

impl Delays {
    /// Takes for how many samples the oldest late operation has been pending, and returns the delay class.
    fn count(&mut self, pending_samples: u64) -> u8 {
        self.samples = (self.samples + 1) % PERIOD_SAMPLES;
        if self.samples == 0 {
            self.longest = [self.longest[1], 0];
        }
        self.longest[1] = self.longest[1].max(pending_samples);
        self.longest[0].max(self.longest[1]).checked_ilog2().map_or(0, |log| log as u8 + 1)
    }
}

/// Runs for as long as the shard lives.
pub(crate) async fn watch(broker: Broker) {
    let (shard, mut verdict) = (broker.shard(), Verdict::default());
    let (mut delays, mut directory, mut delay) = (Delays::default(), None, 0);
    loop {
        if verdict.score == 0 {
            delays = Delays::default();
            shard.pending_io().activity().await;
        }
        shard.sleep(SAMPLE_INTERVAL).await;
        let late_samples = if producers_wait(&broker) { LATE_SAMPLES_URGENT } else { LATE_SAMPLES };
        let disks = broker.nodes().slow_disks();
        let oldest = shard.pending_io().sample(&disks.vacant.borrow());
        let late = oldest.filter(|(_, samples)| *samples >= late_samples).or(disks.failed_probe());
        let late = late.filter(|_| !shard.is_mutated(Mutation::IgnoreSlowDisk));
        let class = delays.count(late.as_ref().map_or(0, |(path, samples)| {
            let hangs = shard.pending_io().hangs_below(path);
            if hangs {
                *samples
            } else {
                BUSY_SAMPLES_MAX.min(*samples)
            }
        }));
        let has_changed = verdict.count(late.is_some());
        if has_changed {
            directory = late.map(|(path, _)| directory_of(&broker, &path));
        }
        let class = if verdict.score >= DELAYED_SCORE { class } else { 0 };
        if std::mem::replace(&mut delay, class) != class || has_changed {
            announce(&broker, (directory.clone(), delay)).await;
        }
    }
}

/// Whether a write of the log or of a staged batch is overdue, or the log rejects records until segments are written.
fn producers_wait(broker: &Broker) -> bool {
    let logs = broker.partition_table().storage().context();
    broker.wal().stats().in_flight.max(logs.staged_in_flight()) >= Some(SAMPLE_INTERVAL)
        || broker.wal().pressure() == Pressure::Refusing
        || logs.backpressure() != Backpressure::Off
        || logs.has_disk_at_limit()
}

/// Runs one replica's part of a task that visits all, so that a hanging disk does not stop it for the
/// other disks. Returns `None` if the replica's disk hangs. Work that has begun then continues by itself.
pub(crate) async fn unless_hanging<T: 'static>(
    broker: &Broker,
    identity: &PartitionIdentity,
    work: impl Future<Output = T> + 'static,
) -> Option<T> {
    let (context, mut work) = (broker.partition_table().storage().context(), Box::pin(work));
    if context.ledgers().len() == 1 {
        return Some(work.await);
    }
    let hangs = || context.disk_hangs(context.known_disk(identity));
    if hangs() {
        return None;
    }
    while !hangs() {
        if let Ok(output) = broker.shard().timeout(HANGING_CHECK, &mut work).await {
            return Some(output);
        }
    }
    broker.shard().spawn(work).detach();
    None
}

pub(crate) fn directory_of(broker: &Broker, file: &Path) -> String {
    let directories =
        broker.directories().iter().map(|it| it.path()).filter(|it| file.starts_with(it));
    absolute(directories.max_by_key(|it| it.as_os_str().len()).unwrap_or(file))
}

async fn announce(broker: &Broker, found: (Option<String>, u8)) {
    let (shard, disks) = (broker.shard().id(), broker.nodes().slow_disks());
    let before = disks.own();
    let note = move |broker: Broker| {
        broker.nodes().slow_disks().note_own(broker.node_id(), shard, found.clone());
        std::future::ready(())
    };
    broker.call_all(note).await;
    match (before, disks.own()) {
        (None, Some(directory)) => tracing::error!(
            "the disk of {directory} is slow or does not respond: other nodes lead this node's partitions if \
             their disks are faster; check the disk with `iostat -x 1` and `dmesg`"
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
    fn only_a_disk_that_is_much_slower_than_most_stands_out() {
        let stands_out = |own: u8, others: &[u8]| {
            let disks = SlowDisks::default();
            for (node, delay) in (0..).map(NodeId).zip([own].iter().chain(others)) {
                disks.note(node, node.0 == 0, *delay);
            }
            disks.stands_out(NodeId(0), (1..=others.len() as i32).map(NodeId))
        };
        assert!(stands_out(1, &[0, 0]) && stands_out(3, &[0]) && stands_out(3, &[0, 0, 0, 3]));
        assert!(!stands_out(3, &[0, 2]) && !stands_out(5, &[3, 3]) && !stands_out(3, &[]));
        assert!(stands_out(6, &[3, 3]), "it hangs, and the others are busy");
    }

    #[test]
    fn only_lasting_delays_make_a_disk_slow() {
        assert_eq!(changes(|sample| sample <= 50), [20, 150], "it hangs for five seconds");
        assert_eq!(changes(|sample| sample % 6 != 0), [26], "each write takes 0.6 s");
        assert_eq!(changes(|sample| sample % 50 < 15), [0; 0], "it stalls for 1.5 s of every 5");
        assert_eq!(changes(|sample| sample <= 20 || sample % 90 == 0), [20], "it does not flap");
    }
}
