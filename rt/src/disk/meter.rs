//! Measures a disk: the latency of its commits, its bandwidth, and how much other work a commit
//! tolerates beside it.
//!
//! Sizes follow the delay that they cause, so they fit a device without a constant for its kind. All
//! shards update the values without a lock. Two updates may overwrite each other, which loses a sample.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use super::queue::{Conditions, Use, STEP_MAX_BYTES, WINDOW_MAX_BYTES};
use super::{Class, ClassStats};
use crate::Instant;

const STEP_MIN_BYTES: u64 = 64 << 10;
const READ_WINDOW_MIN_BYTES: u64 = 256 << 10;
/// The least that a read takes of its window. So 4 to 64 are in flight while producers wait for the
/// disk, and otherwise 256, which keep a fast device busy.
const READ_LEAST_BYTES: u64 = 64 << 10;
const IDLE_READ_LEAST_BYTES: u64 = 16 << 10;
/// A commit is late if it takes this multiple of its usual time: beside a background operation, which
/// should last as long as two commits, and beside reads, for which clients wait too.
const LATE_BESIDE_BACKGROUND: u64 = 3;
const LATE_BESIDE_READS: u64 = 8;
/// Reads that delay a commit by this time, and by its usual time, lose half of their window at once.
/// So they get less than half of a disk that is slow, and soon yield one that has become slow.
const READ_DELAY_MAX_NS: u64 = 100_000_000;
/// For this long after an operation, clients count as using the disk.
const ACTIVE: Duration = Duration::from_millis(200);
/// A commit refutes the usual time if it is faster by this factor. A lower one would react to noise.
const REFUTING: u64 = 2;

/// Times are in nanoseconds.
pub(crate) struct Meter {
    /// The median time of commits that had the disk to themselves; 0 before the first.
    usual: AtomicU64,
    /// The rate of the fastest write; 0 before the first long one.
    bytes_per_second: AtomicU64,
    step_bytes: AtomicU64,
    read_window_bytes: AtomicU64,
    /// [`Use`] of each queued class.
    uses: [SharedUse; 3],
    commits_in_flight: AtomicU64,
    commits_until: AtomicU64,
    saturated_until: AtomicU64,
    committed_bytes: AtomicU64,
    commits_waited: AtomicU64,
    /// In thousandths.
    commit_debt: AtomicU64,
}

#[derive(Default)]
struct SharedUse {
    until: AtomicU64,
    bytes: AtomicU64,
    is_urgent: AtomicBool,
}

impl Default for Meter {
    fn default() -> Meter {
        let zero = AtomicU64::default;
        Meter {
            usual: zero(),
            bytes_per_second: zero(),
            step_bytes: (2 * STEP_MIN_BYTES).into(),
            read_window_bytes: READ_WINDOW_MIN_BYTES.into(),
            uses: Default::default(),
            commits_in_flight: zero(),
            commits_until: zero(),
            saturated_until: zero(),
            committed_bytes: zero(),
            commits_waited: zero(),
            commit_debt: zero(),
        }
    }
}

impl Meter {
    pub(crate) fn note_commit(&self, now: Instant, bytes: u64, took: Duration) {
        self.note_staged(now, bytes);
        self.note_write(bytes, took);
        let took = took.as_nanos() as u64;
        let usual = self.usual.load(Relaxed);
        // A write that has just ended may still be in the device's cache, which this commit flushes.
        let overlaps = |class: &Class| {
            self.use_of(*class).until.as_nanos() > now.as_nanos().saturating_sub(took + usual)
        };
        // On a busy disk no commit runs alone, but other work can only have delayed this one.
        if took < usual / REFUTING {
            self.usual.store(usual - usual / 33, Relaxed);
        }
        let step = self.step_bytes.load(Relaxed);
        let background = [Class::Flush, Class::Maintenance].into_iter().filter(overlaps);
        match background.map(|class| self.use_of(class).bytes).max() {
            _ if usual == 0 => self.usual.store(took, Relaxed),
            _ if overlaps(&Class::Read) && took > usual + usual.max(READ_DELAY_MAX_NS) => {
                let half = self.read_window_bytes.load(Relaxed) / 2;
                self.read_window_bytes.store(half.max(READ_WINDOW_MIN_BYTES), Relaxed);
            }
            _ if overlaps(&Class::Read) => {
                let is_late = took > LATE_BESIDE_READS * usual;
                adapt(&self.read_window_bytes, is_late, READ_WINDOW_MIN_BYTES, WINDOW_MAX_BYTES);
            }
            // A sync or a short write says nothing about the size of a step.
            Some(bytes) if bytes < step / 2 => {}
            Some(_) => adapt(
                &self.step_bytes,
                took > LATE_BESIDE_BACKGROUND * usual,
                STEP_MIN_BYTES,
                STEP_MAX_BYTES,
            ),
            // Equal steps in both directions find the median, which stalls do not move.
            None if took > usual => self.usual.store(usual + usual / 32 + 1, Relaxed),
            None => self.usual.store(usual - usual / 33, Relaxed),
        }
    }

    pub(crate) fn note_staged(&self, now: Instant, bytes: u64) {
        self.committed_bytes.fetch_add(bytes, Relaxed);
        self.commits_until.store((now + ACTIVE).as_nanos(), Relaxed);
    }

    pub(super) fn begin_commit(&self) {
        self.commits_in_flight.fetch_add(1, Relaxed);
    }

    pub(super) fn end_commit(&self, now: Instant) {
        self.commits_until.store((now + ACTIVE).as_nanos(), Relaxed);
        self.commits_in_flight.fetch_sub(1, Relaxed);
    }

    pub(crate) fn note_commit_wait(&self, waited: Duration, debt: f64) {
        if !waited.is_zero() {
            self.commits_waited.fetch_add(waited.as_nanos() as u64, Relaxed);
        }
        self.commit_debt.store((debt * 1000.0) as u64, Relaxed);
    }

    /// Other operations and a busy shard only make a write seem slower, so the fastest one counts.
    pub(crate) fn note_write(&self, bytes: u64, took: Duration) {
        // A short one says too little by itself, but can show that the disk has become faster.
        if (bytes >= STEP_MIN_BYTES || self.bytes_per_second().is_some()) && !took.is_zero() {
            self.bytes_per_second.fetch_max((bytes as f64 / took.as_secs_f64()) as u64, Relaxed);
        }
    }

    pub(super) fn note_use(&self, class: Class, Use { until, bytes, is_urgent }: Use) {
        let shared = &self.uses[class as usize];
        shared.until.store(until.as_nanos(), Relaxed);
        shared.bytes.store(bytes, Relaxed);
        shared.is_urgent.store(is_urgent, Relaxed);
    }

    pub(crate) fn note_saturation(&self, until: Instant) {
        self.saturated_until.store(until.as_nanos(), Relaxed);
    }

    /// A disk that `lacks_operations` gets fewer and longer ones.
    pub(super) fn conditions(&self, now: Instant, lacks_operations: bool) -> Conditions {
        let has_commits = self.has_commits(now);
        // Producers that wait for a full WAL commit nothing, so only the flush shows that they exist.
        let flush = self.use_of(Class::Flush);
        let has_producers = has_commits || (flush.is_urgent && now < flush.until + ACTIVE);
        let (read_window_bytes, read_least_bytes) = match has_producers {
            true => (self.read_window_bytes.load(Relaxed), READ_LEAST_BYTES),
            false => (WINDOW_MAX_BYTES, IDLE_READ_LEAST_BYTES),
        };
        let last_read = self.use_of(Class::Read).until;
        let step_bytes = self.step_bytes.load(Relaxed) * if lacks_operations { 4 } else { 1 };
        Conditions {
            has_commits,
            has_reads: last_read > Instant::ZERO && now < last_read + ACTIVE,
            step_bytes: if has_commits { step_bytes } else { STEP_MAX_BYTES },
            read_window_bytes,
            read_least_bytes,
        }
    }

    pub(crate) fn is_saturated(&self, now: Instant) -> bool {
        now.as_nanos() < self.saturated_until.load(Relaxed)
    }

    pub(crate) fn bytes_per_second(&self) -> Option<u64> {
        Some(self.bytes_per_second.load(Relaxed)).filter(|rate| *rate > 0)
    }

    pub(crate) fn commit_stats(&self, now: Instant) -> ClassStats {
        let is_current = self.has_commits(now);
        ClassStats {
            bytes: self.committed_bytes.load(Relaxed),
            waited: Duration::from_nanos(self.commits_waited.load(Relaxed)),
            debt: if is_current { self.commit_debt.load(Relaxed) as f64 / 1000.0 } else { 0.0 },
        }
    }

    fn has_commits(&self, now: Instant) -> bool {
        self.commits_in_flight.load(Relaxed) > 0
            || now.as_nanos() < self.commits_until.load(Relaxed)
    }

    fn use_of(&self, class: Class) -> Use {
        let shared = &self.uses[class as usize];
        Use {
            until: Instant::from_nanos(shared.until.load(Relaxed)),
            bytes: shared.bytes.load(Relaxed),
            is_urgent: shared.is_urgent.load(Relaxed),
        }
    }
}

/// A size settles where about one in nine of the commits beside it is late.
fn adapt(bytes: &AtomicU64, is_late: bool, least: u64, most: u64) {
    let before = bytes.load(Relaxed);
    let after = if is_late { before - before / 8 } else { before + before / 64 };
    bytes.store(after.clamp(least, most), Relaxed);
}
